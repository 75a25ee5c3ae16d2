//! The link between a monitor's thread and its web thread.

use super::viewers::{Incarnation, Viewers};
use crate::share_maps::ShareMaps;
use nacre_admin::keys::LIST_CERTIFICATES;
use nacre_mon::{Mon, MonEffect, MonEvent};
use nacre_runtime::clock::Clock;
use nacre_runtime::messenger::Messenger;
use nacre_types::{Instant, Machine, Outbox, RequestId};
use nacre_wire::messages::{Command, CommandReply};
use nacre_wire::{Address, ErrorCode, Message, Packet, Peer};
use serde::Deserialize;
use std::cell::RefCell;
use tokio::sync::{mpsc, oneshot};

/// Of each direction. The web thread waits for room; the monitor refuses commands instead.
const QUEUE_MAX: usize = 64;
/// Larger commands go to the monitor, which does not know them.
const LOCAL_BYTES_MAX: usize = 1 << 20;

type Job = Box<dyn FnOnce(&Mon, Instant, &Messenger) + Send>;

/// Reads a running monitor's state from another thread.
#[derive(Clone)]
pub struct MonHandle(mpsc::Sender<Job>);

impl MonHandle {
    /// Runs `read` on the monitor's thread, which it must not hold up. Never returns once the
    /// monitor has stopped, because the process is exiting then.
    pub async fn with<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Mon, Instant) -> T + Send + 'static,
    ) -> T {
        let (sender, result) = oneshot::channel();
        let _ = self.0.send(Box::new(|mon, now, _| drop(sender.send(read(mon, now))))).await;
        match result.await {
            Ok(result) => result,
            Err(_) => std::future::pending().await,
        }
    }

    pub(super) async fn reply(&self, to: LocalCommand, reply: CommandReply) {
        let send: Job = Box::new(move |mon, _, messenger| {
            let packet = Packet::new(mon.osdmap().epoch(), reply).request(to.request);
            messenger.send(Address::Session(to.from.session), packet);
        });
        let _ = self.0.send(send).await;
    }
}

/// A command whose prefix starts with `local `. The web thread answers it, without a quorum.
pub struct LocalCommand {
    pub from: Peer,
    /// At the time when the sender's certificate was valid.
    pub incarnation: Incarnation,
    pub prefix: String,
    pub command: Command,
    request: RequestId,
}

pub fn refusal(code: ErrorCode, message: impl Into<String>) -> CommandReply {
    CommandReply { code: code as i32, message: message.into(), ..CommandReply::default() }
}

/// A monitor that its reactor and the web thread's jobs use in turn.
pub struct SharedMon<'a> {
    mon: RefCell<ShareMaps<'a>>,
    viewers: Viewers,
    commands: mpsc::Sender<LocalCommand>,
}

/// What the web thread gets of a [`SharedMon`].
pub struct WebSide {
    pub(super) mon: MonHandle,
    pub(super) viewers: Viewers,
    pub(super) commands: mpsc::Receiver<LocalCommand>,
}

pub struct Jobs(mpsc::Receiver<Job>);

impl<'a> SharedMon<'a> {
    pub fn new(mon: ShareMaps<'a>) -> (SharedMon<'a>, Jobs, WebSide) {
        let (jobs, commands) = (mpsc::channel(QUEUE_MAX), mpsc::channel(QUEUE_MAX));
        let viewers = Viewers::default();
        let web =
            WebSide { mon: MonHandle(jobs.0), viewers: viewers.clone(), commands: commands.1 };
        (SharedMon { mon: RefCell::new(mon), viewers, commands: commands.0 }, Jobs(jobs.1), web)
    }

    /// Runs one job for each turn of the reactor. Never returns.
    pub async fn run_jobs(&self, mut jobs: Jobs, clock: Clock, messenger: &Messenger) -> ! {
        loop {
            match jobs.0.recv().await {
                Some(job) => job(self.mon.borrow().mon(), clock.now(), messenger),
                None => std::future::pending().await,
            }
            tokio::task::yield_now().await;
        }
    }

    /// Hands a local command to the web thread, or returns its reply. `None` for other packets.
    fn divert(&self, from: &Peer, packet: &Packet) -> Option<Result<(), CommandReply>> {
        #[derive(Deserialize)]
        struct Head {
            prefix: String,
        }
        let Message::Command(command) = &packet.message else { return None };
        if command.json.len() + command.input.len() > LOCAL_BYTES_MAX
            || !command.json.contains("\"local ")
        {
            return None;
        }
        let head = serde_json::from_str::<Head>(&command.json).ok();
        let Head { prefix } = head.filter(|head| head.prefix.starts_with("local "))?;
        let Some(incarnation) = Incarnation::of(self.mon.borrow().mon().authmap(), &from.entity)
        else {
            let text = format!(
                "{} is not known here: it was removed, or this monitor is behind",
                from.entity
            );
            return Some(Err(refusal(ErrorCode::NotPermitted, text)));
        };
        if prefix == LIST_CERTIFICATES {
            return Some(Err(self.mon.borrow().certificates(&from.entity)));
        }
        let (from, command, request) = (from.clone(), command.clone(), packet.request);
        let local = LocalCommand { from, incarnation, prefix, command, request };
        let busy = |_| refusal(ErrorCode::Busy, "this monitor's HTTPS server is busy: try again");
        Some(self.commands.try_send(local).map_err(busy))
    }
}

impl Machine for &SharedMon<'_> {
    type Event = MonEvent;
    type Effect = MonEffect;

    fn step(&mut self, now: Instant, event: MonEvent, out: &mut Outbox<MonEffect>) {
        if let MonEvent::Received { from, packet } = &event
            && let Some(diverted) = self.divert(from, packet)
        {
            if let Err(reply) = diverted {
                let epoch = self.mon.borrow().mon().osdmap().epoch();
                let packet = Packet::new(epoch, reply).request(packet.request);
                out.push(MonEffect::Send { to: Address::Session(from.session), packet });
            }
            return;
        }
        self.mon.borrow_mut().step(now, event, out);
        let mon = self.mon.borrow();
        self.viewers.follow(mon.mon().authmap(), mon.mon().authority().map_or("", |(cas, _)| cas));
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.mon.borrow().next_deadline()
    }

    fn check(&self) {
        self.mon.borrow().check();
    }
}
