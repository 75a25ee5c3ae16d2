//! One token gives each of two clusters read access to a pool of the other.
//!
//! ```text
//!  A -- token: a credential of A, and a signing request --> B
//!  A <-- inbox: B's certificate for A's key, under the token's MAC -- B
//! ```
//!
//! The token's credential may write the inbox, a namespace of its own, until A has the reply. Other
//! users of the pool can read and write there too, so the reply is authenticated and has no secret.

use crate::peer::{self, Settings, UNPAIRED, entity, job_id};
use anyhow::{Context as _, Result, anyhow, ensure};
use base64_simd::URL_SAFE_NO_PAD as BASE64;
use nacre_admin::auth::{Caps, GetOrCreate, Issued, Renew};
use nacre_admin::job::{GetRemote, Remote};
use nacre_client::{Cluster, ErrorCode, Object, Pool, if_found};
use nacre_net::client::{Connection, connect};
use nacre_net::tls::{Credentials, Identity, MonAddress};
use ring::hmac;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

const PREFIX: &str = "nacre-mirror1.";
const INBOX: &str = "mirror.inbox";
pub(crate) const TOKEN_BYTES_MAX: u64 = 32 << 10;
/// It fits the object numbers of a 64 TiB image. A mirror with a longer listing fails.
const LISTING_BYTES_MAX: u32 = 8 << 20;
const MAC_BYTES: usize = 32;
/// A peer that is silent for this long counts as unreachable.
pub(crate) const PEER_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Serialize, Deserialize)]
pub(crate) struct Token {
    pub settings: Settings,
    credentials: String,
    /// The cluster that its issuer is already paired with.
    peer: Option<String>,
    /// Otherwise, a signing request and the key of the reply's MAC.
    invitation: Option<(String, [u8; MAC_BYTES])>,
}

/// The secret of the remote.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Secret {
    Invited { key: String, mac_key: [u8; MAC_BYTES] },
    Paired { credentials: String },
}

/// A connection to the peer.
pub(crate) struct Session {
    pub pool: Pool,
    pub connection: Connection,
    credentials: Credentials,
}

impl Token {
    pub fn parse(text: &str) -> Result<Token> {
        let bytes = text.trim().strip_prefix(PREFIX).and_then(|it| BASE64.decode_to_vec(it).ok());
        let token = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        token.context("this is not a whole token: copy the file that `nacre mirror token` wrote")
    }
}

fn parse_credentials(text: &str) -> Result<Credentials> {
    Credentials::from_toml(text).map_err(|why| anyhow!("the peer's credential is damaged: {why}"))
}

fn credentials_of(issued: Issued, key_pem: String) -> Result<Credentials> {
    let Issued { entity, fsid, ca: ca_pem, cert, mons } = issued;
    let monitors = mons.into_iter().map(|mon| MonAddress { name: mon.name, address: mon.address });
    let (entity, monitors) = (entity.entity.0, monitors.collect());
    let cert_pem = cert.context("the monitors' reply contains no certificate")?;
    Ok(Credentials { fsid, entity, monitors, ca_pem, cert_pem, key_pem })
}

fn inbox(pool: &Pool) -> Object {
    pool.with_namespace(INBOX).object("reply")
}

async fn load(cluster: &Cluster, pool: &str) -> Result<Option<Secret>> {
    let remote = if_found(cluster.ask(&GetRemote::new(job_id(pool))).await)?;
    let parse = |remote: Remote| serde_json::from_str(&remote.secret).ok();
    remote.map(|it| parse(it).context("the stored peer is damaged: remove it")).transpose()
}

async fn store(cluster: &Cluster, pool: &str, address: &str, secret: &Secret) -> Result<()> {
    let remote = Remote::new(job_id(pool), address.into(), serde_json::to_string(secret)?);
    Ok(cluster.ask(&remote).await?)
}

async fn store_peer(cluster: &Cluster, pool: &str, peer: &Credentials) -> Result<()> {
    store(cluster, pool, &peer.fsid, &Secret::Paired { credentials: peer.to_toml() }).await
}

/// Sets the peer's rights here, and signs a certificate for it.
async fn grant(
    cluster: &Cluster,
    pool: &str,
    invites: bool,
    csr: Option<String>,
) -> Result<Issued> {
    let mut osd = format!("allow r pool={pool}");
    if invites {
        osd += &format!(", allow w pool={pool} namespace={INBOX}");
    }
    let caps = BTreeMap::from([("mon".into(), "allow r".into()), ("osd".into(), osd)]);
    if_found(cluster.ask(&Caps { entity: entity(pool)?.into(), caps: caps.clone() }).await)?;
    Ok(cluster.ask(&GetOrCreate { entity: entity(pool)?.into(), caps: Some(caps), csr }).await?)
}

async fn invite(cluster: &Cluster, pool: &str) -> Result<Secret> {
    let random = ring::rand::generate(&ring::rand::SystemRandom::new());
    let mac_key = random.ok().context("the system gives no random numbers")?.expose();
    let secret = Secret::Invited { key: Identity::generate()?.key_pem(), mac_key };
    store(cluster, pool, UNPAIRED, &secret).await.map(|()| secret)
}

/// Starts this site's job, and returns a token for the peer. Earlier tokens stay valid.
pub async fn token(cluster: &Cluster, settings: &Settings) -> Result<String> {
    settings.check()?;
    let (pool, entity) = (&settings.pool, entity(&settings.pool)?);
    cluster.pool(pool).await?;
    let secret = match load(cluster, pool).await? {
        Some(secret) => secret,
        None => invite(cluster, pool).await?,
    };
    let (peer, invitation) = match secret {
        Secret::Paired { credentials } => (Some(parse_credentials(&credentials)?.fsid), None),
        Secret::Invited { key, mac_key } => {
            (None, Some((Identity::from_pem(&key)?.signing_request(&entity)?, mac_key)))
        }
    };
    let identity = Identity::generate()?;
    let csr = Some(identity.signing_request(&entity)?);
    let issued = grant(cluster, pool, invitation.is_some(), csr).await?;
    let credentials = credentials_of(issued, identity.key_pem())?.to_toml();
    peer::configure(cluster, settings).await?;
    let token = Token { settings: settings.clone(), credentials, peer, invitation };
    Ok(format!("{PREFIX}{}", BASE64.encode_to_string(serde_json::to_vec(&token)?)))
}

/// Pairs with a token's issuer. Returns false if that took no reply, because it has a peer already.
pub async fn add(cluster: &Cluster, settings: &Settings, token: &str) -> Result<bool> {
    settings.check()?;
    let (token, pool) = (Token::parse(token)?, &settings.pool);
    let mut credentials = parse_credentials(&token.credentials)?;
    check_match(cluster, settings, &token, &credentials.fsid).await?;
    // The operator adds the same token again, whose CA the peer may have replaced since.
    if let Some(Secret::Paired { credentials: stored }) = load(cluster, pool).await? {
        let stored = parse_credentials(&stored)?;
        if stored.issuing_ca() > credentials.issuing_ca() {
            credentials = stored;
        }
    }
    let session = Session::open(credentials, pool, PEER_TIMEOUT).await?;
    store_peer(cluster, pool, &session.credentials).await?;
    let (csr, mac_key) = token.invitation.unzip();
    let reply = serde_json::to_vec(&grant(cluster, pool, false, csr).await?)?;
    let mut is_sent = false;
    if let Some(key) = mac_key {
        let mac = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), &reply);
        is_sent = match inbox(&session.pool).write_full([mac.as_ref(), &reply].concat()).await {
            Err(error) if error.code == ErrorCode::NotPermitted => false,
            sent => sent.map(|()| true).context("cannot reach the peer's OSDs")?,
        };
    }
    session.connection.shutdown().await;
    peer::configure(cluster, settings).await.map(|()| is_sent)
}

async fn check_match(cluster: &Cluster, own: &Settings, token: &Token, fsid: &str) -> Result<()> {
    let (theirs, own_fsid) = (&token.settings, cluster.fsid());
    ensure!(
        (&theirs.pool, &theirs.fs) == (&own.pool, &own.fs),
        "the token is for the {} {:?}: both sites must use the same name",
        if theirs.fs.is_some() { "file system" } else { "pool" },
        theirs.name()
    );
    ensure!(fsid != own_fsid, "the token is this cluster's own: add it on the other site");
    ensure!(
        token.peer.as_ref().is_none_or(|peer| *peer == own_fsid),
        "the token's cluster has another peer: run `nacre mirror peer rm` there, and start over"
    );
    cluster.pool(&own.pool).await?;
    if let Some(Secret::Paired { credentials }) = load(cluster, &own.pool).await? {
        let old = parse_credentials(&credentials)?.fsid;
        ensure!(old == fsid, "the peer here is cluster {old}: run `nacre mirror peer rm` first");
    }
    Ok(())
}

/// The credential for the peer. It takes the reply to a token, and is `None` until there is one.
async fn credentials(local: &Pool) -> Result<Option<Credentials>> {
    let (cluster, pool) = (local.cluster(), local.name());
    let reply = if_found(inbox(local).read(0, TOKEN_BYTES_MAX).await)?.unwrap_or_default();
    if reply.is_empty() && peer::find(cluster, pool).await?.is_none_or(|it| it.fsid.is_none()) {
        return Ok(None);
    }
    let (key, mac_key) = match load(cluster, pool).await? {
        Some(Secret::Paired { credentials }) => return parse_credentials(&credentials).map(Some),
        Some(Secret::Invited { key, mac_key }) => {
            (key, hmac::Key::new(hmac::HMAC_SHA256, &mac_key))
        }
        None => return Ok(None),
    };
    let (mac, body) = reply.split_at(MAC_BYTES.min(reply.len()));
    if hmac::verify(&mac_key, body, mac).is_err() {
        return Ok(None);
    }
    let peer = parse_credentials(&credentials_of(serde_json::from_slice(body)?, key)?.to_toml())?;
    grant(cluster, pool, false, None).await?;
    store_peer(cluster, pool, &peer).await?;
    if_found(inbox(local).remove().await)?;
    Ok(Some(peer))
}

impl Session {
    async fn open(credentials: Credentials, pool: &str, timeout: Duration) -> Result<Session> {
        let connection = connect(credentials.clone(), timeout).await?;
        let pool = connection.cluster().pool(pool).await.context("cannot read the peer")?;
        Ok(Session { pool: pool.with_listing_limit(LISTING_BYTES_MAX), connection, credentials })
    }

    /// `None` while the pool has no peer.
    pub async fn to_peer(local: &Pool, timeout: Duration) -> Result<Option<Session>> {
        let Some(credentials) = credentials(local).await? else { return Ok(None) };
        Session::open(credentials, local.name(), timeout).await.map(Some)
    }

    pub fn site(&self, settings: &Settings, namespace: &str) -> nacre_mirroring::Site {
        let connect = crate::mounts::connector(self.credentials.clone());
        settings.site(&self.pool, namespace).connecting(connect)
    }

    /// Stores a certificate of the peer's newest CA, and the CAs that it trusts. Returns whether
    /// this session is outdated by that.
    pub async fn follow_ca(&self, local: &Pool) -> Result<bool> {
        let mut own = self.credentials.clone();
        // Monitors of earlier releases have no such command, and only one CA.
        let Ok(keys) = self.pool.cluster().ask(&nacre_admin::keys::Status {}).await else {
            return Ok(false);
        };
        if !own.trust(&keys.ca) {
            return Ok(false);
        }
        let Some(stored) = credentials(local).await?.filter(|it| it.key_pem == own.key_pem) else {
            return Ok(true);
        };
        let csr = Identity::from_pem(&own.key_pem)?.signing_request(&own.entity)?;
        let cert_pem = self
            .pool
            .cluster()
            .ask(&Renew { csr })
            .await?
            .cert
            .context("the peer sent no certificate")?;
        store_peer(
            local.cluster(),
            local.name(),
            &Credentials { cert_pem, ca_pem: keys.ca, ..stored },
        )
        .await?;
        Ok(true)
    }

    /// Stores the peer's present monitors, unless they are those of `known`.
    pub async fn follow_monitors(&self, local: &Pool, known: &mut Vec<MonAddress>) -> Result<()> {
        let monitors = self.pool.cluster().monitors().into_iter();
        let monitors: Vec<_> =
            monitors.map(|(name, address)| MonAddress { name, address }).collect();
        if *known != monitors
            && let Some(stored) = credentials(local).await?
            && stored.fsid == self.credentials.fsid
            && stored.monitors != monitors
        {
            let moved = Credentials { monitors: monitors.clone(), ..stored };
            store_peer(local.cluster(), local.name(), &moved).await?;
        }
        *known = monitors;
        Ok(())
    }
}
