//! Drives an OSD: packets, disk completions, index flushes and time go in; packets and disk
//! requests come out.
//!
//! ```text
//!            +---------------------- turn -----------------------+
//!  disk  --->|  packets, then completions, then flushes, then    |---> messenger
//!  index --->|  time: one step each, its effects carried out     |
//!  peers --->|  before the next                                  |
//!            +---------------------------------------------------+
//!                 | a turn finds nothing: the messenger sends what there is, and looks once more
//!                 v still nothing
//!              gathered: one step, one system call ---> disk
//! ```
//!
//! So packets for others are on their way before the disk gets its share, and a journal record
//! carries all that the sockets held when it began.

use super::reactor::{Alarm, Ended, Rejections, TURNS_IN_A_ROW_MAX, log};
use super::revocation::Revocation;
use crate::clock::Clock;
use crate::disk::DiskRing;
use crate::kv::KvFlushes;
use crate::messenger::{Messenger, MessengerEvent};
use nacre_net::reactor::Woken;
use nacre_osd::{OsdEffect, OsdEvent};
use nacre_types::{Instant, Machine, Outbox};
use nacre_wire::Address;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// Packets taken in one turn.
const PACKETS_PER_TURN: usize = 32;
/// A disk that has not answered a request for this long is dead; the cluster does better without
/// it.
const DISK_SILENCE_MAX: Duration = Duration::from_secs(30);
const DISK_LOOK_EVERY: Duration = Duration::from_secs(1);
/// The messenger shares the thread. After steps of this long it gets its turn, however few they were.
const SOCKETS_LOOK_EVERY: Duration = Duration::from_millis(10);

/// What an OSD's driver works with, besides the machine.
pub struct OsdParts<'a> {
    pub clock: Clock,
    pub messenger: &'a Messenger,
    pub disk: &'a mut DiskRing,
    pub flushes: &'a mut KvFlushes,
}

/// Runs the machine until it stops: in order after `shutdown` resolves, or for a reason of its own.
/// The messenger is left open, so that the caller can say goodbye with it.
pub async fn run_osd<M>(
    machine: &mut M,
    parts: OsdParts<'_>,
    shutdown: impl Future<Output = ()>,
) -> Ended
where
    M: Machine<Event = OsdEvent, Effect = OsdEffect>,
{
    let alarm = Alarm::new(parts.clock);
    let shutdown = pin!(shutdown);
    let mut driver = Driver {
        machine,
        parts,
        shutdown: Some(shutdown),
        woken: Woken::of_this_task().await,
        effects: Outbox::new(),
        gathering: false,
        has_sent: false,
        now: Instant::ZERO,
        rejections: Rejections::default(),
        revocation: Revocation::default(),
        ended: None,
    };
    driver.run(alarm).await
}

struct Driver<'a, 'b, M> {
    machine: &'b mut M,
    parts: OsdParts<'a>,
    /// `None` once it has resolved.
    shutdown: Option<Pin<&'b mut (dyn Future<Output = ()> + 'b)>>,
    /// The waker for `shutdown` and the index's flushes and fetches.
    woken: Arc<Woken>,
    effects: Outbox<OsdEffect>,
    /// The machine has asked for `Gathered`.
    gathering: bool,
    /// Packets were queued since the last wait.
    has_sent: bool,
    /// The time of the last step or alarm.
    now: Instant,
    rejections: Rejections,
    revocation: Revocation,
    ended: Option<Ended>,
}

impl<M: Machine<Event = OsdEvent, Effect = OsdEffect>> Driver<'_, '_, M> {
    async fn run(&mut self, mut alarm: Alarm) -> Ended {
        let mut next_look: Instant = self.parts.clock.now() + DISK_LOOK_EVERY;
        self.tick();
        let (mut turns, mut next_yield) = (0, Instant::ZERO);
        loop {
            // A unit of background work can take as long as thousands of requests, and on a fast disk
            // the next one is ready without a wait. Heartbeats would starve behind a series of them.
            if self.now >= next_yield {
                tokio::task::yield_now().await;
                next_yield = self.parts.clock.now() + SOCKETS_LOOK_EVERY;
            }

            let busy = self.turn();
            if let Some(ended) = self.ended.take() {
                return ended;
            }
            turns += u32::from(busy);
            if busy && turns < TURNS_IN_A_ROW_MAX {
                continue;
            }
            if self.gathering && turns == 0 {
                // One event has ended the wait, and nothing else was there a moment ago.
                if self.has_sent {
                    let_woken_tasks_run().await;
                }
                self.gathered();
                continue;
            }
            if busy || self.gathering {
                tokio::task::yield_now().await;
                if turns < TURNS_IN_A_ROW_MAX && self.turn() {
                    turns += 1;
                    continue;
                }
                if self.gathering {
                    self.gathered();
                }
            }
            turns = 0;
            if busy || self.ended.is_some() {
                continue;
            }
            self.has_sent = false;
            let deadline: Instant =
                self.machine.next_deadline().unwrap_or(next_look).min(next_look);
            let is_disk_busy: bool = !self.parts.disk.is_idle();
            let (messenger, woken) = (self.parts.messenger, &self.woken);
            tokio::select! {
                biased;
                done = self.parts.disk.next_done(), if is_disk_busy => self.step(OsdEvent::Disk(done)),
                event = poll_fn(|cx| messenger.poll_boxed_event(cx)) => self.messenger_event(event),
                () = poll_fn(|cx| match woken.is_set() {
                    true => Poll::Ready(()),
                    false => alarm.poll(cx, Some(deadline)),
                }) => self.now = self.parts.clock.now(),
            }
            if self.now >= next_look {
                next_look = self.now + DISK_LOOK_EVERY;
                self.look_at_disk();
            }
        }
    }

    /// Handles what is ready; false if nothing was.
    fn turn(&mut self) -> bool {
        let mut busy = false;
        if !self.parts.disk.is_idle() {
            self.parts.disk.submit();
        }
        for _ in 0..PACKETS_PER_TURN {
            let Some(event) = self.parts.messenger.try_boxed_event() else { break };
            busy = true;
            self.messenger_event(event);
        }
        while let Some(done) = self.parts.disk.take_done() {
            busy = true;
            self.step(OsdEvent::Disk(done));
        }
        if self.woken.take() {
            busy = true;
            self.poll_rare_events();
        }
        if self.machine.next_deadline().is_some_and(|deadline| deadline <= self.now) {
            busy = true;
            self.tick();
        }
        busy
    }

    #[cold]
    fn poll_rare_events(&mut self) {
        let waker: Waker = self.woken.clone().into();
        let cx = &mut Context::from_waker(&waker);
        let mut flushed = |this: &mut Self| pin!(this.parts.flushes.next_flushed()).poll(cx);
        while let Poll::Ready(done) = flushed(self) {
            self.step(OsdEvent::KvFlushed { token: done.token, result: done.result });
        }
        if self.parts.flushes.fetches.has_ended(&waker) {
            self.tick();
        }
        if self.shutdown.take_if(|shutdown| shutdown.as_mut().poll(cx).is_ready()).is_some() {
            self.step(OsdEvent::Stop);
        }
    }

    /// Nothing more is at hand: the disk gets what the steps since the last time led to.
    fn gathered(&mut self) {
        self.gathering = false;
        self.step(OsdEvent::Gathered);
        self.parts.disk.submit();
    }

    fn tick(&mut self) {
        let wall_ms = self.parts.clock.wall_ms();
        self.step(OsdEvent::Tick { wall_ms });
    }

    fn messenger_event(&mut self, event: Box<MessengerEvent>) {
        if let Some(reason) = self.revocation.note(&event, || self.parts.clock.now()) {
            self.ended = Some(Ended::failed(reason));
        }
        match *event {
            MessengerEvent::Received { from, packet } => {
                self.step(OsdEvent::Received { from, packet })
            }
            MessengerEvent::SessionOpened(_) => {}
            MessengerEvent::SessionClosed { session, .. } => {
                self.step(OsdEvent::SessionClosed(session))
            }
            MessengerEvent::ConnectFailed {
                address: Address::Osd { id, address },
                refused: true,
                ..
            } => {
                self.step(OsdEvent::PeerRefused { osd: id, address });
            }
            MessengerEvent::ConnectFailed { address, rejected: true, reason, .. } => {
                self.rejections.note(&address, &reason);
            }
            // Whoever waits for an answer sends again.
            MessengerEvent::ConnectFailed { .. } => {}
        }
    }

    /// Inlining saves a copy of the event.
    #[inline(always)]
    fn step(&mut self, event: OsdEvent) {
        if self.ended.is_none() {
            self.now = self.parts.clock.now();
            self.machine.step(self.now, event, &mut self.effects);
            self.carry_out();
        }
    }

    fn carry_out(&mut self) {
        for effect in self.effects.drain() {
            match effect {
                OsdEffect::Send { ref to, ref packet } => {
                    self.has_sent = true;
                    self.parts.messenger.send_borrowed(to, packet);
                }
                OsdEffect::Disk(request) => self.parts.disk.push(request),
                OsdEffect::Gather => self.gathering = true,
                OsdEffect::CloseSession(session) => self.parts.messenger.close_session(session),
                OsdEffect::Log { level, text } => log(level, &text),
                OsdEffect::Stopped { reason, failed } => {
                    self.ended = Some(Ended { reason, failed })
                }
            }
        }
    }

    fn look_at_disk(&mut self) {
        let silence = self.parts.disk.oldest_wait().unwrap_or_default();
        let silence = silence.max(self.parts.flushes.fetches.watch());
        if silence > DISK_SILENCE_MAX {
            let reason = format!(
                "the disk has not answered for {} s: {}",
                silence.as_secs(),
                self.parts.disk.describe()
            );
            self.ended = Some(Ended::failed(reason));
        }
    }
}

/// Unlike `yield_now`, this makes no system call to look at the sockets.
async fn let_woken_tasks_run() {
    let mut has_yielded: bool = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
