//! Renews the messenger's certificate in the second half of its life, and finds peers that do not.
//!
//! The key stays. The monitors sign the new certificate, which replaces the old one in the
//! credential file and serves for all later connections. A read-only file is renewed by whichever
//! program maintains it, and its new key, certificate and monitors are adopted.

use super::config::Quic;
use super::{Inner, Messenger, MessengerConfig, Route, explain};
use crate::tls::{CertificateInfo, Credentials, Identity};
use nacre_admin::Command as _;
use nacre_admin::auth::Renew;
use nacre_types::{ClientId, EntityKind, EntityName, Epoch, RequestId};
use nacre_wire::messages::{Command, CommandReply};
use nacre_wire::{Address, ErrorCode, Message, Packet};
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
/// How long a process that ends waits for a certificate that it has asked for.
const SHUTDOWN_WAIT: Duration = Duration::from_secs(1);
const REPORTED_PEERS_MAX: usize = 50;

#[derive(Default)]
pub(super) struct Renewal {
    /// When the certificate in use expires.
    end: Cell<i64>,
    asked: Cell<Option<RequestId>>,
    paused_until: Cell<Option<Instant>>,
    /// What was last adopted from a read-only file.
    reloaded: RefCell<Option<Credentials>>,
}

impl Renewal {
    pub fn new(credentials: &Credentials) -> Renewal {
        Renewal {
            end: Cell::new(credentials.expires_at().unwrap_or(i64::MAX)),
            ..Renewal::default()
        }
    }
}

fn seconds_until(end: i64) -> i64 {
    end.saturating_sub(OffsetDateTime::now_utc().unix_timestamp())
}

pub(super) async fn run(inner: Weak<Inner>) {
    while let Some(inner) = inner.upgrade().filter(|inner| !inner.stopping.get()) {
        // A monitor signs its own.
        if inner.config.credentials.entity.kind() != EntityKind::Mon {
            inner.adopt_replaced_file();
            inner.ask_for_certificate();
        }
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
            let identity = self.connection()?.peer_identity()?;
            let chain = identity.downcast::<Vec<CertificateDer<'static>>>().ok()?;
            self.peer_end.set(Some(CertificateInfo::from_der(chain.first()?).ok()?.not_after));
        }
        self.peer_end.get()
    }
}

impl Inner {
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
        if new.cert_pem != old.cert_pem {
            self.install(Ok(new.cert_pem));
        }
    }

    /// `Some` if the certificate is to be renewed now.
    fn signing_request(&self) -> Option<String> {
        let is_paused = self.renewal.paused_until.get().is_some_and(|until| Instant::now() < until);
        if is_paused || seconds_until(self.renewal.end.get()) > RENEW_SECONDS {
            return None;
        }
        let credentials = self.config.credentials.current();
        if credentials.expires_at() > Some(self.renewal.end.get()) {
            // Another messenger of this process has renewed it.
            self.install(Ok(credentials.cert_pem));
            return None;
        }
        if !credentials.is_renewable() {
            self.renewal.paused_until.set(Some(Instant::now() + RETRY_PAUSE));
            return None;
        }
        Identity::from_pem(&credentials.key_pem).ok()?.signing_request(&credentials.entity).ok()
    }

    fn ask_for_certificate(self: &Rc<Inner>) {
        let Some(csr) = self.signing_request() else { return };
        let random = ring::rand::generate(&ring::rand::SystemRandom::new());
        let Ok(number) = random.map(|bytes| u64::from_le_bytes(bytes.expose())) else { return };
        let request = RequestId { client: ClientId::claimed(number), seq: 1 };
        self.renewal.asked.set(Some(request));
        let command = Command { json: Renew { csr }.to_json(), ..Command::default() };
        self.send(Address::AnyMon, Packet::new(Epoch::ZERO, command).request(request));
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
        let entity = &self.config.credentials.entity;
        self.renewal.paused_until.set(Some(Instant::now() + RETRY_PAUSE));
        let installed = signed.and_then(|cert_pem| {
            let credentials = Credentials { cert_pem, ..self.config.credentials.current() };
            let config = MessengerConfig { credentials, ..self.config.clone() };
            let quic = Quic::new(&config, self.socket_buffer_bytes)?;
            let saved = config.credentials.record_certificate(&config.credentials.cert_pem);
            saved.map_err(|error| format!("cannot write the credential file: {error}"))?;
            *self.quic.borrow_mut() = quic;
            Ok(config.credentials.expires_at().unwrap_or(i64::MAX))
        });
        match installed {
            Err(reason) => tracing::warn!("cannot renew the certificate of {entity}: {reason}"),
            Ok(end) => {
                tracing::info!("renewed the certificate of {entity}");
                if seconds_until(self.renewal.end.replace(end)) < EXPIRY_NOTICE_SECONDS {
                    self.leave_monitor();
                }
            }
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
