//! How a machine without any certificate gets its first: it shows a token that an administrator
//! made.
//!
//! ```text
//!  administrator ── nacre host add ──> monitors keep id, SHA-256 of the secret
//!  new machine   ── TLS over TCP: id, secret, signing request ──> any monitor ──> certificate
//! ```
//!
//! The token names the monitors and the cluster's CA by its hash, so the machine knows whom it
//! talks to. Its private key never leaves it. This is the one place where somebody without a
//! certificate is listened to: it takes one request of a few KiB from 16 peers at a time, for ten
//! seconds each.

mod pinned;
mod shared_port;

pub use shared_port::{Joins, is_join};

use crate::tls::{Credentials, Identity, MonAddress};
use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use nacre_types::{EntityName, Shares};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::fmt;
use std::fs::File;
use std::future::Future;
use std::io::{self, Read as _};
use std::net::IpAddr;
use std::rc::Rc;
use std::str::FromStr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector};

const PREFIX: &str = "nacre1.";
const CA_BYTES: usize = 16;
const ID_BYTES: usize = 4;
const SECRET_BYTES: usize = 16;
const PEERS_MAX: u64 = 16;
const PEER_TIMEOUT: Duration = Duration::from_secs(10);
/// Of a request or its answer.
const MESSAGE_BYTES_MAX: u64 = 32 << 10;
/// Between attempts to accept when the system has no more to give.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// What a machine shows to join. Whoever sees it can use it first.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// `ip:port` of each.
    pub monitors: Vec<String>,
    /// The first bytes of the SHA-256 of the CA's certificate.
    ca: [u8; CA_BYTES],
    id: [u8; ID_BYTES],
    secret: [u8; SECRET_BYTES],
}

/// Why a machine could not join.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    #[error("no random numbers from the system: {0}")]
    Random(io::Error),
    #[error("{0}")]
    Credentials(String),
    /// A monitor said so.
    #[error("{0}")]
    Refused(String),
    #[error("no monitor in the token is reachable: {0}")]
    Unreachable(String),
}

/// What a machine sends a monitor to join: its token's id and secret, the entity it wants to be,
/// and a certificate signing request in PEM.
#[derive(Serialize, Deserialize)]
pub struct JoinRequest {
    id: String,
    secret: String,
    pub host: String,
    pub entity: String,
    pub csr: String,
}

/// What the monitors answer. `error` alone if they refuse.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct JoinAnswer {
    pub error: Option<String>,
    pub fsid: String,
    pub ca: String,
    pub cert: String,
    pub mons: Vec<MonAddress>,
}

/// What monitors keep of a secret.
fn proof(secret: &[u8]) -> String {
    HEXLOWER.encode(ring::digest::digest(&ring::digest::SHA256, secret).as_ref())
}

impl JoinToken {
    /// A new one for the cluster of that CA. Nobody knows it yet.
    pub fn new(ca_pem: &str) -> Result<JoinToken, JoinError> {
        let ca = pinned::pin_of_pem(ca_pem).map_err(JoinError::Credentials)?;
        let (mut id, mut secret) = ([0; ID_BYTES], [0; SECRET_BYTES]);
        let mut random = File::open("/dev/urandom").map_err(JoinError::Random)?;
        random
            .read_exact(&mut id)
            .and_then(|()| random.read_exact(&mut secret))
            .map_err(JoinError::Random)?;
        Ok(JoinToken { monitors: Vec::new(), ca, id, secret })
    }

    /// The name under which monitors keep the token, in hexadecimal digits. It is no secret.
    pub fn id(&self) -> String {
        HEXLOWER.encode(&self.id)
    }

    /// What monitors keep in place of the secret: the SHA-256 of its hexadecimal digits.
    pub fn proof(&self) -> String {
        proof(HEXLOWER.encode(&self.secret).as_bytes())
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = [&self.ca[..], &self.id, &self.secret].concat();
        write!(f, "{PREFIX}{}.{}", self.monitors.join(","), HEXLOWER.encode(&all))
    }
}

impl fmt::Debug for JoinToken {
    /// Never shows the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinToken({})", self.id())
    }
}

impl FromStr for JoinToken {
    type Err = String;

    fn from_str(text: &str) -> Result<JoinToken, String> {
        let refuse = || {
            "this is not a join token: copy the whole line that `nacre host add` printed"
                .to_string()
        };
        let (monitors, rest) = text
            .trim()
            .strip_prefix(PREFIX)
            .and_then(|text| text.rsplit_once('.'))
            .ok_or_else(refuse)?;
        let bytes = HEXLOWER_PERMISSIVE.decode(rest.as_bytes()).map_err(|_| refuse())?;
        let all: [u8; CA_BYTES + ID_BYTES + SECRET_BYTES] =
            bytes.try_into().map_err(|_| refuse())?;
        let (ca, rest) = all.split_first_chunk().ok_or_else(refuse)?;
        let (id, rest) = rest.split_first_chunk().ok_or_else(refuse)?;
        let (secret, _) = rest.split_first_chunk().ok_or_else(refuse)?;
        let monitors: Vec<String> = monitors.split(',').map(String::from).collect();
        if monitors.iter().any(|address| address.parse::<std::net::SocketAddr>().is_err()) {
            return Err(refuse());
        }
        Ok(JoinToken { monitors, ca: *ca, id: *id, secret: *secret })
    }
}

impl JoinRequest {
    /// The id of the token that the machine shows, unchecked.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The hash of the secret that the machine shows, to be compared with the token's proof.
    pub fn proof(&self) -> String {
        proof(self.secret.as_bytes())
    }
}

async fn read_all(stream: impl AsyncRead + Unpin) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    stream.take(MESSAGE_BYTES_MAX).read_to_end(&mut bytes).await?;
    Ok(bytes)
}

async fn reply<F: Future<Output = JoinAnswer>>(
    mut stream: tokio_rustls::server::TlsStream<TcpStream>,
    answer: &impl Fn(JoinRequest) -> F,
) -> io::Result<()> {
    let request = read_all(&mut stream).await?;
    let reply = match serde_json::from_slice(&request) {
        Ok(request) => answer(request).await,
        Err(error) => {
            JoinAnswer { error: Some(format!("no request to join: {error}")), ..Default::default() }
        }
    };
    stream.write_all(&serde_json::to_vec(&reply)?).await?;
    stream.shutdown().await
}

/// Listens to machines that join, for as long as it is polled. `answer` asks the monitors. Must run
/// inside a `LocalSet`.
pub async fn serve<F>(
    listener: TcpListener,
    credentials: &Credentials,
    answer: impl Fn(JoinRequest) -> F + 'static,
) -> Result<(), JoinError>
where
    F: Future<Output = JoinAnswer> + 'static,
{
    // For each connection, because the certificate may have been renewed.
    let acceptor = || pinned::server_config(&credentials.current()).map(TlsAcceptor::from);
    acceptor().map_err(JoinError::Credentials)?;
    let answer = Rc::new(answer);
    // By host: one that holds connections open leaves places for others.
    let places = Rc::new(RefCell::new(Shares::<IpAddr>::new(PEERS_MAX)));
    loop {
        let Ok((stream, from)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        if !places.borrow_mut().take(&from.ip(), 1) {
            continue;
        }
        let places = places.clone();
        let (acceptor, answer) = (acceptor().map_err(JoinError::Credentials)?, answer.clone());
        tokio::task::spawn_local(async move {
            let talk = async { reply(acceptor.accept(stream).await?, &*answer).await };
            match timeout(PEER_TIMEOUT, talk).await {
                Ok(Ok(())) => tracing::info!("answered a machine at {from} that wants to join"),
                Ok(Err(error)) => tracing::debug!("{from} did not ask to join: {error}"),
                Err(_) => tracing::debug!("{from} is too slow to join"),
            }
            places.borrow_mut().give_back(&from.ip(), 1);
        });
    }
}

/// Shows a token to its monitors, one after the other; the credentials of the entity made for this
/// machine.
pub async fn join(
    token: &JoinToken,
    host: &str,
    entity: EntityName,
) -> Result<Credentials, JoinError> {
    let broken = |error: crate::tls::CaError| JoinError::Credentials(error.to_string());
    let identity = Identity::generate().map_err(broken)?;
    let request = JoinRequest {
        id: token.id(),
        secret: HEXLOWER.encode(&token.secret),
        host: host.into(),
        entity: entity.to_string(),
        csr: identity.signing_request(&entity).map_err(broken)?,
    };
    let mut why = Vec::new();
    for address in &token.monitors {
        let answer = match timeout(PEER_TIMEOUT, ask(token, address, &request)).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(error)) => {
                why.push(format!("{address}: {error}"));
                continue;
            }
            Err(_) => {
                why.push(format!(
                    "{address} does not answer: check that the firewall allows TCP to that port"
                ));
                continue;
            }
        };
        if let Some(error) = answer.error {
            return Err(JoinError::Refused(error));
        }
        let credentials = Credentials {
            fsid: answer.fsid,
            entity,
            monitors: answer.mons,
            ca_pem: answer.ca,
            cert_pem: answer.cert,
            key_pem: identity.key_pem(),
        };
        credentials.check().map_err(JoinError::Credentials)?;
        return Ok(credentials);
    }
    Err(JoinError::Unreachable(why.join("; ")))
}

async fn ask(token: &JoinToken, address: &str, request: &JoinRequest) -> io::Result<JoinAnswer> {
    let stream = TcpStream::connect(address).await?;
    let connector = TlsConnector::from(pinned::client_config(token.ca));
    let mut stream = connector.connect(pinned::server_name(), stream).await?;
    stream.write_all(&serde_json::to_vec(request)?).await?;
    stream.shutdown().await?;
    Ok(serde_json::from_slice(&read_all(&mut stream).await?)?)
}

#[cfg(test)]
mod tests;
