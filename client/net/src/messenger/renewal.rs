//! Renews the messenger's certificate in the second half of its life or for a new CA, and finds
//! peers that do not.
//!
//! The monitors sign the new certificate, which replaces the old one in the
//! credential file and serves for all later connections. A read-only file is renewed by whichever
//! program maintains it, and its new key, certificate and monitors are adopted.

use super::config::Quic;
use super::{Inner, Messenger, MessengerConfig, Route, explain};
use crate::tls::{self, CertificateInfo, Credentials, Identity};
use nacre_admin::Command as _;
use nacre_admin::auth::Renew;
use nacre_admin::keys::Presented;
use nacre_types::{ClientId, EntityKind, EntityName, Epoch, RequestId};
use nacre_wire::messages::{Command, CommandReply};
use nacre_wire::{Address, ErrorCode, Message, Packet};
use quinn::Connection;
use rustls::pki_types::CertificateDer;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;
use time::OffsetDateTime;
use tokio::time::{Instant, sleep};

/// A certificate is renewed when it has less than this left: half of what the monitors give.
const RENEW_SECONDS: i64 = 5 * 365 * 86_400;
/// A certificate that has less than this left is reported.
pub const EXPIRY_NOTICE_SECONDS: i64 = 90 * 86_400;
const PERIOD: Duration = Duration::from_secs(10);
/// After a refusal, such as that of monitors of 0.1.0, or a file that cannot be written.
const RETRY_PAUSE: Duration = Duration::from_secs(3600);
/// The same while the CA is being replaced.
const SHORT_PAUSE: Duration = Duration::from_secs(25);
/// How long a process that ends waits for a certificate that it has asked for.
const SHUTDOWN_WAIT: Duration = Duration::from_secs(1);
pub(super) const RETIRED_REASON: &str = "the CA of this connection was replaced";
const REPORTED_PEERS_MAX: usize = 50;

pub(super) struct Renewal {
    /// What new connections present and trust.
    in_use: RefCell<Credentials>,
    /// The Unix time from which `in_use` is to be renewed. Parsing it is most of an idle client's work.
    due_at: Cell<Option<i64>>,
    /// The file lacks the CAs that are in use.
    is_unsaved: Cell<bool>,
    asked: Cell<Option<RequestId>>,
    /// The key of the last signing request.
    asked_key: RefCell<String>,
    paused_until: Cell<Option<Instant>>,
    /// What was last adopted from a read-only file.
    reloaded: RefCell<Option<Credentials>>,
}

impl Renewal {
    pub fn new(credentials: &Credentials) -> Renewal {
        Renewal {
            in_use: RefCell::new(credentials.clone()),
            due_at: Cell::default(),
            is_unsaved: Cell::default(),
            asked: Cell::default(),
            asked_key: RefCell::default(),
            paused_until: Cell::default(),
            reloaded: RefCell::default(),
        }
    }
}

fn seconds_until(end: i64) -> i64 {
    end.saturating_sub(OffsetDateTime::now_utc().unix_timestamp())
}

fn seconds_left(credentials: &Credentials) -> i64 {
    seconds_until(credentials.expires_at().unwrap_or(i64::MAX))
}

pub(super) fn peer_certificate(connection: &Connection) -> Option<CertificateDer<'static>> {
    connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?.into_iter().next()
}

pub(super) async fn run(inner: Weak<Inner>) {
    while let Some(inner) = inner.upgrade().filter(|inner| !inner.stopping.get()) {
        inner.maintain_credentials();
        drop(inner);
        sleep(PERIOD).await;
    }
}

impl Messenger {
    /// Lets a short command finish its renewal. Other events are dropped meanwhile.
    pub(super) async fn finish_renewal(&self) {
        let deadline = Instant::now() + SHUTDOWN_WAIT;
        while self.inner.renewal.asked.get().is_some() && Instant::now() < deadline {
            while self.try_event().is_some() {}
            sleep(Duration::from_millis(5)).await;
        }
    }

    /// For a monitor: renews its certificate if that is due. `sign` gets a signing request.
    pub fn renew_certificate(&self, sign: impl FnOnce(&str) -> Result<String, String>) {
        if let Some(csr) = self.inner.signing_request() {
            self.inner.install(sign(&csr));
        }
    }

    /// For a monitor, which receives no monmap: the certificates of the CAs to trust.
    pub fn learn_cas(&self, ca_pem: &str) {
        self.inner.learn_cas(ca_pem);
    }

    /// The certificate in use, and then those of the peers that have connected here.
    #[doc(hidden)]
    pub fn certificates(&self) -> Vec<Presented> {
        let describe = |entity: &EntityName, at: std::net::SocketAddr, der: &[u8]| Presented {
            entity: entity.to_string(),
            host: at.ip().to_canonical().to_string(),
            ca: tls::issuer_generation(der),
            issue_number: tls::issue_number(der),
        };
        let (own, sessions) = (self.inner.renewal.in_use.borrow(), self.inner.sessions.borrow());
        let peers = sessions.values().filter_map(|session| {
            let (peer, connection) = (session.peer()?, session.connection()?);
            Some(describe(&peer, connection.remote_address(), &peer_certificate(&connection)?))
        });
        let der = tls::der_from_pem(&own.cert_pem);
        der.iter().map(|der| describe(&own.entity, self.local_addr(), der)).chain(peers).collect()
    }

    /// Clients and metadata servers that are connected with a certificate that expires soon, and
    /// the Unix seconds at which it does.
    pub fn expiring_peers(&self) -> BTreeMap<EntityName, i64> {
        let sessions = self.inner.sessions.borrow();
        let ends =
            sessions.values().filter_map(|session| Some((session, session.certificate_end()?)));
        let soon = ends.filter(|(_, end)| seconds_until(*end) < EXPIRY_NOTICE_SECONDS);
        let named = soon.filter_map(|(session, end)| Some((session.peer()?, end)));
        let clients =
            named.filter(|(peer, _)| matches!(peer.kind(), EntityKind::Client | EntityKind::Mds));
        clients.take(REPORTED_PEERS_MAX).collect()
    }
}

impl super::Session {
    fn certificate_end(&self) -> Option<i64> {
        if self.peer_end.get().is_none() {
            let certificate = peer_certificate(&self.connection()?)?;
            self.peer_end.set(Some(CertificateInfo::from_der(&certificate).ok()?.not_after));
        }
        self.peer_end.get()
    }
}

impl Inner {
    fn maintain_credentials(self: &Rc<Inner>) {
        let is_monitor = self.config.credentials.entity.kind() == EntityKind::Mon;
        if !is_monitor {
            self.adopt_replaced_file();
            self.renewal.in_use.borrow().look_for_successor();
        }
        if self.renewal.is_unsaved.take() && self.config.credentials.is_renewable() {
            self.renewal
                .is_unsaved
                .set(self.renewal.in_use.borrow().record_certificates().is_err());
        }
        self.refresh_credentials("");
        // A monitor signs its own.
        if !is_monitor {
            self.ask_for_certificate();
        }
    }

    pub(super) fn learn_cas(self: &Rc<Inner>, ca_pem: &str) {
        if self.renewal.in_use.borrow().clone().trust(ca_pem) {
            self.refresh_credentials(ca_pem);
            self.renewal.is_unsaved.set(true);
            self.renewal.paused_until.set(None);
            self.maintain_credentials();
        }
    }

    /// Switches to the newest certificate and CAs that this process has, or to `ca_pem` if later.
    pub(super) fn refresh_credentials(&self, ca_pem: &str) {
        let (mut new, old) =
            (self.config.credentials.current(), self.renewal.in_use.borrow().clone());
        new.trust(&old.ca_pem);
        if !ca_pem.is_empty() {
            new.trust(ca_pem);
        }
        if (&new.cert_pem, &new.ca_pem) == (&old.cert_pem, &old.ca_pem) {
            return;
        }
        match self.quic_with(&new) {
            Ok(quic) => *self.quic.borrow_mut() = quic,
            Err(why) => return self.log.warn(|| format!("cannot use the new credential: {why}")),
        }
        self.renewal.in_use.replace(new.clone());
        self.renewal.due_at.set(None);
        if new.cert_pem != old.cert_pem {
            tracing::info!("renewed the certificate of {}", new.entity);
            let is_other = new.key_pem != old.key_pem || new.issuing_ca() != old.issuing_ca();
            if is_other || seconds_left(&old) < EXPIRY_NOTICE_SECONDS {
                self.leave_monitor();
            }
        }
        if new.ca_pem != old.ca_pem {
            let sessions = Vec::from_iter(self.sessions.borrow().values().cloned());
            for session in sessions {
                if session.connection().is_some_and(|it| self.is_of_retired_ca(&it)) {
                    self.forget_route(&session);
                    session.end(explain::CODE_NORMAL, RETIRED_REASON);
                }
            }
        }
    }

    /// Whether the peer's certificate was accepted under a CA that is no longer trusted.
    pub(super) fn is_of_retired_ca(&self, connection: &Connection) -> bool {
        let own = self.renewal.in_use.borrow();
        let is_trusted = || {
            let identity = connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>();
            let (chain, cas) = (identity.ok()?, tls::all_from_pem(&own.ca_pem));
            let (leaf, links) = chain.split_first()?;
            let links = links.iter().filter(|link| tls::is_signed_by(link, &cas)).cloned();
            Some(
                tls::is_signed_by(leaf, &cas)
                    || tls::is_signed_by(
                        leaf,
                        &Vec::from_iter(links.filter(|link| tls::ca_subject(link).is_ok())),
                    ),
            )
        };
        own.newest_ca() > 0 && is_trusted() != Some(true)
    }

    fn quic_with(&self, credentials: &Credentials) -> Result<Quic, String> {
        let config = MessengerConfig { credentials: credentials.clone(), ..self.config.clone() };
        Quic::new(&config, self.socket_buffer_bytes)
    }

    fn adopt_replaced_file(&self) {
        let Some(new) = self.config.credentials.reload() else { return };
        let old = self.renewal.reloaded.replace(Some(new.clone()));
        let old = old.as_ref().unwrap_or(&self.config.credentials);
        if new.monitors != old.monitors {
            // The file may be older than the monmap, so only the next monmap removes addresses.
            let mut monitors = self.monitors.borrow_mut();
            monitors.retain(|known| !new.monitors.contains(known));
            monitors.extend(new.monitors);
            self.config.credentials.record_monitors(&monitors);
        }
    }

    /// `Some` if the certificate is to be renewed now.
    fn signing_request(&self) -> Option<String> {
        let is_paused = self.renewal.paused_until.get().is_some_and(|until| Instant::now() < until);
        let credentials = self.renewal.in_use.borrow();
        let due_at: i64 = self.renewal.due_at.get().unwrap_or_else(|| {
            let is_of_old_ca: bool = credentials.issuing_ca() < credentials.newest_ca();
            let end: i64 = credentials.expires_at().unwrap_or(i64::MAX);
            if is_of_old_ca { i64::MIN } else { end.saturating_sub(RENEW_SECONDS) }
        });
        self.renewal.due_at.set(Some(due_at));
        if is_paused || seconds_until(due_at) > 0 {
            return None;
        }
        if !credentials.is_renewable() {
            self.renewal.paused_until.set(Some(Instant::now() + RETRY_PAUSE));
            return None;
        }
        // A daemon shows its certificate to anyone, which would make a leaked key valid again.
        let needs_key = credentials.entity.kind() != EntityKind::Client
            && credentials.issuing_ca() < credentials.newest_ca();
        let key = if needs_key {
            Identity::generate().ok()?.key_pem()
        } else {
            credentials.key_pem.clone()
        };
        self.renewal.asked_key.replace(key.clone());
        Identity::from_pem(&key).ok()?.signing_request(&credentials.entity).ok()
    }

    fn ask_for_certificate(self: &Rc<Inner>) {
        let Some(csr) = self.signing_request() else { return };
        let random = ring::rand::generate(&ring::rand::SystemRandom::new());
        let Ok(number) = random.map(|bytes| u64::from_le_bytes(bytes.expose())) else { return };
        let request = RequestId { client: ClientId::claimed(number), seq: 1 };
        self.renewal.asked.set(Some(request));
        let command = Command { json: Renew { csr }.to_json(), ..Command::default() };
        self.send(&Address::AnyMon, &Packet::new(Epoch::ZERO, command).request(request));
    }

    /// Handles a monitor's packet if it answers the request for a certificate.
    pub(super) fn take_certificate(&self, packet: &Packet) -> bool {
        let is_answer = |asked: RequestId| asked.client.number == packet.request.client.number;
        let (Message::CommandReply(reply), true) =
            (&packet.message, self.renewal.asked.get().is_some_and(is_answer))
        else {
            return false;
        };
        self.renewal.asked.set(None);
        let passing = [ErrorCode::NoQuorum, ErrorCode::TimedOut, ErrorCode::TryAgain];
        if !passing.iter().any(|&code| reply.code == code as i32) {
            self.install(certificate_in(reply));
        }
        true
    }

    fn install(&self, signed: Result<String, String>) {
        let old = self.renewal.in_use.borrow().clone();
        let pause = if old.issuing_ca() < old.newest_ca() { SHORT_PAUSE } else { RETRY_PAUSE };
        self.renewal.paused_until.set(Some(Instant::now() + pause));
        let installed = signed.and_then(|cert_pem| {
            let new =
                Credentials { cert_pem, key_pem: self.renewal.asked_key.take(), ..old.clone() };
            self.quic_with(&new)?;
            new.record_certificates()
                .map_err(|error| format!("cannot write the credential file: {error}"))
        });
        match installed {
            Err(why) => tracing::warn!("cannot renew the certificate of {}: {why}", old.entity),
            Ok(()) => self.refresh_credentials(""),
        }
    }

    /// A monitor reports the old certificate for as long as its session lasts.
    fn leave_monitor(&self) {
        let id = self.routes.borrow().get(&Route::AnyMon).copied();
        if let Some(session) = id.and_then(|id| self.sessions.borrow().get(&id).cloned()) {
            self.forget_route(&session);
            session.end(explain::CODE_NORMAL, "the certificate was renewed");
        }
    }
}

fn certificate_in(reply: &CommandReply) -> Result<String, String> {
    let issued = Renew::answer(&reply.json).ok().filter(|_| reply.code == ErrorCode::Ok as i32);
    issued.and_then(|issued| issued.cert).ok_or_else(|| reply.message.clone())
}
