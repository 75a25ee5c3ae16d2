//! Measures the loss, the delay and the speed of an OSD's links to OSDs on other hosts.
//!
//! The probes are QUIC datagrams, which are not resent, and which the peer sends straight back.
//! An OSD has one budget for all its peers, so the cost does not grow with the cluster. Peers of
//! release 0.3.0 accept no datagrams, and get none. The monitors judge the results.

mod meter;
mod traffic;

use super::config::is_near;
use super::session::Session;
use super::{Inner, Messenger, Route, explain};
use bytes::Bytes;
use meter::Meter;
use nacre_extension::{LinkReport, LinkSample};
use nacre_types::{EntityKind, OsdId};
use quinn::Connection;
use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::rc::{Rc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use traffic::Traffic;

/// What a connection buffers of datagrams that have arrived: a train, and room to spare.
pub(super) const BUFFER_BYTES: usize = 256 << 10;

/// The time between two single probes, and the same while a link is under suspicion.
const SINGLE_GAP: Duration = Duration::from_millis(250);
const SINGLE_GAP_ALERT: Duration = Duration::from_millis(40);
/// Of this many trains, all but one go to the link that is nearest to being proven slow.
const TRAIN_TURNS: u32 = 3;
/// An OSD without a peer on another host looks for one this often.
const IDLE_GAP: Duration = Duration::from_secs(1);

/// What a messenger's probes share.
#[derive(Default)]
pub(super) struct Probes {
    traffic_mbit: Cell<u32>,
    /// Tests set it, because they have only this machine.
    pub includes_near: Cell<bool>,
}

/// A session's measurements. Only one that this OSD has dialed to another host has any.
pub(super) type Slot = RefCell<Option<Box<Meter>>>;

/// The trains that an OSD has sent.
#[derive(Default)]
struct Trains {
    last: Option<Instant>,
    turn: u32,
}

/// A session that is being measured.
struct Target {
    osd: OsdId,
    session: Rc<Session>,
    connection: Connection,
}

impl Target {
    fn with<T>(&self, work: impl FnOnce(&mut Meter) -> T) -> T {
        let mut slot = self.session.meter.borrow_mut();
        work(slot.get_or_insert_with(|| Box::new(Meter::new(Instant::now()))))
    }

    fn send(&self, datagram: Bytes) {
        // This fails only once the connection has ended, and its meter ends with it.
        let _ = self.connection.send_datagram(datagram);
    }
}

fn targets(inner: &Inner) -> Vec<Target> {
    let own = inner.endpoint.local_addr().ok().map(|address| address.ip());
    let sessions = inner.sessions.borrow();

    let target = |(route, id): (&Route, &_)| {
        let (Route::Osd(osd) | Route::Replica(osd)) = *route else { return None };
        let session: Rc<Session> = sessions.get(id)?.clone();
        let connection: Connection = session.connection()?;
        let is_far = !is_near(connection.remote_address().ip(), connection.local_ip().or(own));
        let takes_probes = connection.max_datagram_size() >= Some(meter::PROBE_BYTES);
        let is_far = is_far || inner.probes.includes_near.get();
        (is_far && takes_probes).then_some(Target { osd, session, connection })
    };
    inner.routes.borrow().iter().filter_map(target).collect()
}

/// Sends the probes of an OSD until its messenger ends.
pub(super) async fn run(inner: Weak<Inner>) {
    let (mut traffic, mut trains) = (Traffic::default(), Trains::default());
    loop {
        let Some(inner) = inner.upgrade().filter(|inner| !inner.stopping.get()) else { return };
        let all: Vec<Target> = targets(&inner);
        let mut gap: Duration = IDLE_GAP;
        if !all.is_empty() {
            gap = take_turn(&all, &mut trains);
            inner.probes.traffic_mbit.set(traffic.peak_mbit(Instant::now()));
        }

        drop((inner, all));
        sleep(gap).await;
    }
}

/// Sends a train or a single probe. Returns the time until the next turn.
fn take_turn(all: &[Target], trains: &mut Trains) -> Duration {
    let now: Instant = Instant::now();
    for target in all {
        target.with(|meter| meter.look(now, target.session.path.get().lost_packets()));
    }
    let is_watched = |target: &&Target| target.with(|meter| meter.is_watched(now));
    let is_alert: bool = all.iter().any(|target| is_watched(&target));

    // One train is out at a time, so that an OSD does not slow its own trains down.
    let is_confirming: bool = all.iter().any(|target| target.with(|meter| meter.is_confirming()));
    let train_gap = if is_confirming { meter::TRAIN_GAP_ALERT } else { meter::TRAIN_GAP };
    let due = all.iter().filter_map(|target| Some((target.with(|it| it.train_due(now))?, target)));
    let oldest = |target: &&Target| target.with(|meter| meter.last_single());

    // With many peers, taking turns evenly would leave each link with too few trains for minutes.
    let lead = |target: &Target| if trains.turn == 0 { 0 } else { target.with(|it| it.lead()) };

    if trains.last.is_none_or(|last| now >= last + train_gap)
        && let Some((_, target)) = due.min_by_key(|(since, target)| (Reverse(lead(target)), *since))
    {
        *trains = Trains { last: Some(now), turn: (trains.turn + 1) % TRAIN_TURNS };
        target.session.path.update(super::path::Path::excuse_train);
        target.with(|meter| meter.train(now)).into_iter().for_each(|one| target.send(one));
    } else {
        // Links under suspicion get the extra probes, and the others keep their usual rate.
        let others = || all.iter().filter(|target| !is_watched(target));
        let is_others_turn = others().all(|target| oldest(&target) + SINGLE_GAP <= now);
        let next = others().min_by_key(oldest).filter(|_| is_others_turn || !is_alert);
        if let Some(target) = next.or_else(|| all.iter().filter(is_watched).min_by_key(oldest)) {
            target.send(target.with(|meter| meter.single(now)));
        }
    }

    if is_alert { SINGLE_GAP_ALERT } else { SINGLE_GAP }
}

/// Returns the probes of a session's peer, and takes the echoes of this end's own.
pub(super) async fn serve(session: Rc<Session>, connection: Connection) {
    let is_osd: bool = session.peer().is_some_and(|peer| peer.kind() == EntityKind::Osd);
    while let Ok(datagram) = connection.read_datagram().await {
        if !is_osd {
            return session.end(explain::CODE_PROTOCOL, "only OSDs may send datagrams");
        }

        // Only the dialer probes, so no datagram can go back and forth.
        if session.route().is_none() {
            let _ = connection.send_datagram(datagram);
        } else if let Some(meter) = &mut *session.meter.borrow_mut() {
            meter.on_echo(Instant::now(), &datagram);
        }
    }
}

impl Messenger {
    /// What the probes have shown since the last call. It is empty unless this is an OSD.
    #[doc(hidden)]
    pub fn take_link_report(&self) -> LinkReport {
        let sample = |target: Target| {
            let is_cluster_network: bool = target.session.is_on_cluster_network.get();
            let sample: LinkSample = target.session.meter.borrow_mut().as_mut()?.take_sample()?;
            Some(LinkSample { osd: target.osd.0, is_cluster_network, ..sample })
        };
        LinkReport {
            samples: targets(&self.inner).into_iter().filter_map(sample).collect(),
            traffic_mbit: self.inner.probes.traffic_mbit.get(),
        }
    }
}
