//! One scrape: a monitor's own samples, and on the exporter those of all other processes.

use super::liveness::{self, Liveness};
use super::reports;
use crate::web::MonHandle;
use bytes::Bytes;
use nacre_metrics::{Exposition, Samples, Source};
use nacre_mon::Mon;
use nacre_runtime::messenger::{BindError, Messenger, MessengerConfig, MessengerEvent};
use nacre_runtime::tls::Credentials;
use nacre_telemetry::metrics::process;
use nacre_telemetry::metrics::protocol::{Command, LastReport, OSD_COMMAND, PeerReply, Received};
use nacre_types::{ClientId, EntityName, Epoch, Feature, Level, RequestId};
use nacre_wire::messages::{self, PgAdmin};
use nacre_wire::{Address, Message, Packet};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

/// Requests that arrive up to this long after a scrape share its result.
const SHARED_FOR: Duration = Duration::from_millis(500);
/// Many times an OSD's real reply.
const OSD_REPLY_BYTES_MAX: usize = 32 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// This monitor's part. Together, the monitors' parts have each series once.
    Part,
    All,
}

pub struct Gatherer {
    mon: MonHandle,
    credentials: Credentials,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Kept while this monitor is the exporter, which saves a handshake with each OSD.
    messenger: Option<Messenger>,
    round: u64,
    last: Option<(Scope, Instant, Bytes)>,
}

impl Gatherer {
    pub fn new(mon: MonHandle, credentials: Credentials) -> Gatherer {
        Gatherer { mon, credentials, state: Mutex::default() }
    }

    /// This monitor's own and cluster-wide samples, without reports.
    pub async fn local(&self) -> PeerReply {
        let read = |mon: &Mon, now| (mon.own_samples(), mon.cluster_samples(now));
        let (mut own, cluster) = self.mon.with(read).await;
        process::collect(&mut own);
        PeerReply { own, cluster, ..PeerReply::default() }
    }

    /// The metrics as text. Daemons that do not reply within `timeout` are left out.
    pub async fn text(
        &self,
        scope: Scope,
        timeout: Duration,
        liveness: &RefCell<Liveness>,
        reports: impl FnOnce() -> Vec<Received>,
    ) -> Result<Bytes, BindError> {
        let arrived = Instant::now();
        let state = &mut *self.state.lock().await;
        if let Some((last_scope, at, text)) = &state.last
            && *last_scope == scope
            && arrived < *at + SHARED_FOR
        {
            return Ok(text.clone());
        }
        let mut exposition = Exposition::default();
        expose_monitor(&mut exposition, &self.credentials.entity, &self.local().await);
        let (is_exporter, mut targets) = self.mon.with(targets).await;
        let with_samples = is_exporter || scope == Scope::All;
        targets.retain(|daemon, _| with_samples || matches!(daemon, EntityName::Mon(_)));
        let bind = || Messenger::bind(MessengerConfig::new(self.credentials.clone(), None));
        let messenger = state.messenger.take().map_or_else(bind, Ok)?;
        let (now, mut pushed) = (Instant::now(), reports());
        state.round += 1;
        let question = Command::Peer { with_monitor: scope == Scope::All, with_samples };
        let replies = ask(&messenger, state.round, targets, &question, timeout).await;
        state.messenger = is_exporter.then_some(messenger);
        for report in expose_replies(&mut exposition, replies, &mut pushed) {
            liveness.borrow_mut().record(now, report);
        }
        if with_samples {
            liveness.borrow_mut().expose(now, &mut exposition);
            reports::expose(&mut exposition, pushed);
        }
        let text = Bytes::from(exposition.finish());
        state.last = Some((scope, Instant::now(), text.clone()));
        Ok(text)
    }
}

/// Whether this monitor is the exporter, and the daemons that an exporter asks.
fn targets(mon: &Mon, now: nacre_types::Instant) -> (bool, BTreeMap<EntityName, Address>) {
    let peers = mon.responsive_peers(now);
    let is_exporter = match mon.leader_name() {
        Some(leader) => leader == mon.name(),
        None => peers.iter().all(|(name, _)| name.as_str() > mon.name()),
    };
    let mut targets = BTreeMap::new();
    for (name, address) in peers {
        targets.insert(EntityName::Mon(name.clone()), Address::Mon { name, address });
    }
    for (id, info) in mon.osdmap().osds() {
        if info.up && Level::split_version(&info.version).1.has(Feature::DaemonMetrics) {
            targets.insert(EntityName::Osd(id), Address::Osd { id, address: info.address.clone() });
        }
    }
    (is_exporter, targets)
}

/// Each target's reply as JSON; empty if it gave none.
async fn ask(
    messenger: &Messenger,
    round: u64,
    mut pending: BTreeMap<EntityName, Address>,
    for_monitors: &Command,
    timeout: Duration,
) -> BTreeMap<EntityName, Bytes> {
    // Events since the last round.
    while messenger.try_event().is_some() {}
    let request = RequestId { client: ClientId::claimed(1), seq: round };
    for address in pending.values() {
        let message: Message = if let Address::Osd { .. } = address {
            PgAdmin { command: OSD_COMMAND.into(), json: String::new() }.into()
        } else {
            let json = for_monitors.to_json();
            messages::Command { json, input: Bytes::new() }.into()
        };
        messenger.send(address.clone(), Packet::new(Epoch::ZERO, message).request(request));
    }
    let mut replies: BTreeMap<_, _> = pending.keys().map(|to| (to.clone(), Bytes::new())).collect();
    let deadline = Instant::now() + timeout;
    while !pending.is_empty()
        && let Ok(event) = timeout_at(deadline, messenger.next_event()).await
    {
        match event {
            MessengerEvent::Received { from, packet } if packet.request.seq == round => {
                let json = match packet.message {
                    Message::PgAdminReply(reply) => reply.json.into(),
                    Message::CommandReply(reply) => reply.output,
                    _ => Bytes::new(),
                };
                if pending.remove(&from.entity).is_some() {
                    replies.insert(from.entity, json);
                }
            }
            MessengerEvent::ConnectFailed { address, .. } => pending.retain(|_, to| *to != address),
            _ => {}
        }
    }
    replies
}

/// Returns the other monitors' liveness entries.
fn expose_replies(
    exposition: &mut Exposition,
    replies: BTreeMap<EntityName, Bytes>,
    pushed: &mut Vec<Received>,
) -> Vec<LastReport> {
    let mut last_reports = Vec::new();
    for (daemon, json) in replies {
        if let EntityName::Osd(_) = daemon {
            let json = Some(json).filter(|json| json.len() <= OSD_REPLY_BYTES_MAX);
            let samples = json.and_then(|json| serde_json::from_slice::<Samples>(&json).ok());
            let samples = samples.filter(|samples| samples.validate(Source::Osd).is_ok());
            expose_daemon(exposition, &daemon, &liveness::sample(samples.is_some()));
            expose_daemon(exposition, &daemon, &samples.unwrap_or_default());
        } else if let Ok(reply) = serde_json::from_slice::<PeerReply>(&json) {
            expose_monitor(exposition, &daemon, &reply);
            pushed.extend(reply.reports);
            last_reports.extend(reply.liveness);
        }
    }
    last_reports
}

fn expose_monitor(exposition: &mut Exposition, monitor: &EntityName, reply: &PeerReply) {
    expose_daemon(exposition, monitor, &reply.own);
    exposition.add(&[("instance", "cluster")], &reply.cluster);
}

fn expose_daemon(exposition: &mut Exposition, daemon: &EntityName, samples: &Samples) {
    let name = daemon.to_string();
    exposition.add(&[("ceph_daemon", &name), ("instance", &name)], samples);
}
