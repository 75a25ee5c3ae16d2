//! Drives the machine as a client of the cluster: packets, time and the ends of tasks go in.

use crate::event::{Answer, Effect, Event};
use crate::machine::{Config, Mds};
use crate::storage::Storage;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use nacre_client::fs::Service;
use nacre_client::{Cluster, Heard};
use nacre_maps::Flag;
use nacre_types::{Instant, Machine as _, Outbox};
use nacre_wire::messages::LogLevel;
use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};

/// Packets taken before other tasks get their turn.
const PACKETS_PER_TURN: usize = 64;

/// What a server has to know besides its file system.
#[derive(Debug)]
pub(crate) struct Term {
    pub config: Config,
    /// Until when it may speak: moved on whenever the monitors say that it still serves.
    pub speaks_until: Rc<Cell<Instant>>,
}

type Running = Pin<Box<dyn Future<Output = (u64, Result<Answer, String>)>>>;

/// Serves a file system until it cannot any more, and says why. Dropping it is a crash, which loses
/// nothing that was answered.
pub(crate) async fn serve(
    cluster: &Cluster,
    storage: &Storage,
    term: Term,
    log: impl Fn(LogLevel, &str),
) -> String {
    // What this server reads tells the OSDs of that epoch.
    if let Err(error) = cluster.wait_for_map(term.config.fenced_in).await {
        return error.to_string();
    }
    let service = Service::open(cluster, term.config.fs);
    let mut mds = Mds::new(term.config, cluster.now()).with_data_pool(storage.data_pool());
    let mut tasks: FuturesUnordered<Running> = FuturesUnordered::new();
    let mut out = Outbox::new();
    let until = |at: Instant| Box::pin(cluster.sleep(at.since(cluster.now())));
    let mut tick_at = cluster.now();
    let mut pause = until(tick_at);
    let tick = || Event::Tick {
        wall_ns: cluster.wall_ns(),
        speaks_until: term.speaks_until.get(),
        is_full: cluster.current_osdmap().is_some_and(|map| map.flags().contains(Flag::Full)),
    };
    let mut events = vec![tick()];
    loop {
        for event in events.drain(..) {
            mds.step(cluster.now(), event, &mut out);
        }
        for effect in out.take() {
            match effect {
                Effect::Send { to, seq, message } => service.send(to, seq, message),
                Effect::Close(session) => service.close(session),
                Effect::Start { task, what } => {
                    let storage = storage.clone();
                    tasks.push(Box::pin(async move { (task, storage.carry_out(what).await) }));
                }
                Effect::Log { level, text } => log(level, &text),
                Effect::Stop(why) => return why,
            }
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
                events.push(event_of(storage, heard));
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

fn event_of(storage: &Storage, heard: Heard) -> Event {
    match heard {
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
