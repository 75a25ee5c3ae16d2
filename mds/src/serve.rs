//! Drives the machine as a client of the cluster: packets, time and the ends of tasks go in.

use crate::budget::CacheBudget;
use crate::event::{Answer, Effect, Event, Task};
use crate::machine::{Config, Mds};
use crate::queries::Queries;
use crate::report::Reporter;
use crate::storage::Storage;
use crate::subvolume::{Control, refuses_place};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use nacre_admin::fs_tree::{Tree, Update};
use nacre_client::fs::Service;
use nacre_client::{Cluster, Heard};
use nacre_types::{Instant, Machine as _, Outbox};
use nacre_wire::errno::{EAGAIN, EPERM, ESTALE};
use nacre_wire::messages::FsAttached;
use nacre_wire::{Message, Packet, SessionId};
use std::cell::Cell;
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

/// Packets taken before other tasks get their turn.
const PACKETS_PER_TURN: usize = 64;
/// Connections of old clients that are remembered as having the reason for their refusal.
const WARNED_MAX: usize = 64;
/// How often the machine's problems are collected.
const PROBLEMS_PERIOD: Duration = Duration::from_secs(1);
/// Pause before a metadata write that failed is repeated.
const WRITE_RETRY: Duration = Duration::from_secs(1);

/// What a server has to know besides its file system.
#[derive(Clone, Debug)]
pub(crate) struct Term {
    /// The file system's name.
    pub name: String,
    pub config: Config,
    /// Until when it may speak: moved on whenever the monitors say that it still serves.
    pub speaks_until: Rc<Cell<Instant>>,
    pub cache: Rc<CacheBudget>,
}

type Running<'a> = Pin<Box<dyn Future<Output = (u64, Result<Answer, String>)> + 'a>>;

/// Serves a tree. It returns the command that closes an unused subvolume, or why the tree cannot be
/// loaded. Dropping it is a crash, which loses nothing that was answered.
pub(crate) async fn serve(
    cluster: &Cluster,
    storage: &Storage,
    term: &Term,
    tree: &Tree,
    is_read_only: bool,
    reporter: &Reporter,
) -> Result<Update, String> {
    let service = Service::open(cluster, term.config.fs);
    let mut mds = Mds::new(term.config.clone(), cluster.now())
        .with_names(&term.name, storage.data_pool())
        .with_tree(tree);
    let size = tree.subvolume.as_ref().map(|layout| layout.size);
    let mut control =
        size.map(|size| Control::new(cluster, storage, &service, term, size, &mut mds));
    let mut queries = Queries::new(cluster, storage, &service);
    let mut cache = term.cache.join();
    let (mut was_active, mut problems_at) = (false, cluster.now());
    let mut tasks: FuturesUnordered<Running<'_>> = FuturesUnordered::new();
    let mut out = Outbox::new();
    let until = |at: Instant| Box::pin(cluster.sleep(at.since(cluster.now())));
    let mut tick_at = cluster.now();
    let mut pause = until(tick_at);
    let pools = [storage.metadata().id(), storage.data().id()];
    let tick = || Event::Tick {
        wall_ns: cluster.wall_ns(),
        speaks_until: term.speaks_until.get(),
        is_full: cluster
            .current_osdmap()
            .is_some_and(|map| pools.iter().any(|&pool| map.lacks_space(pool))),
    };
    let mut events = vec![tick()];
    let mut warned = VecDeque::new();
    loop {
        if let Some(map) = cluster.current_osdmap() {
            mds.raise_level(map.level());
        }
        for event in events.drain(..) {
            reporter.metrics.count_event(&event);
            mds.step(cluster.now(), event, &mut out);
        }
        storage.note_mounts(mds.all_sessions());
        for effect in out.take() {
            match effect {
                Effect::Send { to, seq, message } => service.send(to, seq, message),
                Effect::Close(session) => service.close(session),
                Effect::Start { task, what } => {
                    reporter.metrics.count_task(&what);
                    let keys = mds.wanted_keys(task).map(<[Bytes]>::to_vec);
                    let work = carry_out(cluster, storage, term, reporter, what, keys);
                    tasks.push(Box::pin(async move { (task, work.await) }));
                }
                Effect::Log { level, text } => reporter.log(level, &text),
                Effect::ClusterLog { level, text } => reporter.cluster_log(level, &text),
                Effect::Stop(why) => return Err(why),
            }
        }
        if let Some(close) = control.as_mut().and_then(|control| control.review(&mds)) {
            return Ok(close);
        }
        mds.set_cache_limit(cache.update(mds.cache().cache_bytes()));
        if mds.is_active() && !std::mem::replace(&mut was_active, true) {
            reporter.recover(term.config.fs);
        }
        if cluster.now() >= problems_at {
            problems_at = cluster.now() + PROBLEMS_PERIOD;
            reporter.set_problems(term.config.fs, mds.problems());
            reporter.metrics.update(term.config.fs, &term.name, &mds);
        }
        if let Some(at) = mds.next_deadline().filter(|&at| at < tick_at) {
            (tick_at, pause) = (at, until(at));
        }
        let next = |cx: &mut Context<'_>| {
            while let Poll::Ready(Some((task, result))) = tasks.poll_next_unpin(cx) {
                events.push(Event::Done { task, result });
            }
            while events.len() < PACKETS_PER_TURN
                && let Poll::Ready(heard) = service.poll_next(cx)
            {
                if let Heard::Packet { from, packet } = &heard {
                    mds.deny_snapshots(&from.entity, storage.denies_snapshots(&from.entity));
                    if packet.message.fs_attachment().is_some() {
                        mds.set_client_level(from.session, packet.level);
                    }
                }
                if control.as_mut().is_some_and(|control| control.intercepts(&heard, &mut mds))
                    || queries.intercepts(&heard, &mds)
                {
                    events.push(tick());
                    continue;
                }
                match refusal(storage, is_read_only, &heard, &mut warned) {
                    Some((session, seq, refused)) => service.send(session, seq, refused.into()),
                    None => events.push(event_of(storage, heard)),
                }
            }
            queries.poll(cx);
            if let Some(control) = &mut control {
                control.poll(cx, &mut mds);
            }
            if tick_at < Instant::MAX && pause.as_mut().poll(cx).is_ready() {
                tick_at = Instant::MAX;
                events.push(tick());
            }
            if events.is_empty() { Poll::Pending } else { Poll::Ready(()) }
        };
        pin!(poll_fn(next)).await;
    }
}

/// Runs a task. A metadata write that fails is reported and repeated: the file system waits for
/// it, and the server's other file systems go on.
async fn carry_out(
    cluster: &Cluster,
    storage: &Storage,
    term: &Term,
    reporter: &Reporter,
    task: Task,
    keys: Option<Vec<Bytes>>,
) -> Result<Answer, String> {
    // If this fails, the read of all rows tries again and reports the cause.
    if let (Task::Load(place), Some(keys)) = (&task, keys)
        && let Ok(rows) = storage.object(*place).omap_get(keys).await
    {
        return Ok(Answer::Rows(rows));
    }

    let mut has_failed = false;
    loop {
        match storage.carry_out(&task).await {
            Err(why) if task.is_metadata_write() => {
                reporter.fail(term.config.fs, &term.name, cluster.now(), &why);
                has_failed = true;
                cluster.sleep(WRITE_RETRY).await;
            }
            result => {
                if has_failed {
                    reporter.recover(term.config.fs);
                }
                return result;
            }
        }
    }
}

/// The reply to a client that may not attach, and where it goes.
fn refusal(
    storage: &Storage,
    is_read_only: bool,
    heard: &Heard,
    warned: &mut VecDeque<SessionId>,
) -> Option<(SessionId, u64, FsAttached)> {
    let Heard::Packet { from, packet } = heard else { return None };
    let place = &packet.message.fs_attachment()?.place;
    if let Some(message) = refuses_place(storage, is_read_only, &from.entity, place) {
        let refused = FsAttached { errno: EPERM, message, ..FsAttached::default() };
        return Some((from.session, packet.request.seq, refused));
    }
    // The server before may have fenced it, and died before it had recorded the eviction.
    let (mut errno, message) = match storage.is_fenced(&from.entity, packet.request.client) {
        true => (ESTALE, "this client is on the blocklist".into()),
        false => (EPERM, storage.refuses_level(&from.entity, packet.level)?),
    };
    // Release 0.1.0 exits without printing the reason of a refusal, but prints that of a delay.
    if errno == EPERM && !warned.contains(&from.session) {
        warned.push_front(from.session);
        warned.truncate(WARNED_MAX);
        errno = EAGAIN;
    }
    let refused = FsAttached { errno, message, ..FsAttached::default() };
    Some((from.session, packet.request.seq, refused))
}

fn event_of(storage: &Storage, heard: Heard) -> Event {
    match heard {
        Heard::Packet {
            from,
            packet: Packet { message: Message::FsAdmin(admin), request, .. },
        } => {
            let (rights, is_admin) = (storage.rights(&from.entity), storage.is_admin(&from.entity));
            Event::Admin { from, seq: request.seq, rights, is_admin, json: admin.json }
        }
        Heard::Packet { from, packet } => Event::Received {
            rights: storage.rights(&from.entity),
            from,
            seq: packet.request.seq,
            client: packet.request.client.number,
            message: packet.message,
        },
        Heard::Closed(session) => Event::Closed(session),
    }
}
