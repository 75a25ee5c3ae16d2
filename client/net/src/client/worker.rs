//! The threads that encrypt, send and receive for all clients of a process.
//!
//! A [`Link`] is one client's messenger on one of them. A thread starts with its first link and
//! ends after its last.

use crate::messenger::{Messenger, MessengerConfig, MessengerEvent};
use crate::reactor::block_on;
use crate::tls::Credentials;
use nacre_wire::{Address, ErrorCode, OpError, Packet};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::mpsc::{self, Receiver, Sender, UnboundedReceiver, UnboundedSender};

const VARIABLE: &str = "NACRE_CLIENT_WORKERS";
const WORKERS_MAX: usize = 64;
/// With more, the client's own thread is the limit.
const DEFAULT_WORKERS_MAX: usize = 4;
/// With fewer, the workers would take their cores from the application.
const CORES_MIN: usize = 4;
/// Several times what a client has in flight. A link whose worker is so far behind is closed.
const COMMANDS_MAX: usize = 8192;
/// Further events wait in the messenger's inbox, where flow control bounds them.
const EVENTS_MAX: usize = 32;
/// Lets a thread that ends notify the peers of its closed sessions.
const EXIT_DELAY: Duration = Duration::from_millis(100);

/// How many workers a client uses.
pub(super) fn count() -> Result<usize, OpError> {
    let Some(value) = std::env::var_os(VARIABLE).filter(|value| !value.is_empty()) else {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        return Ok(if cores < CORES_MIN { 0 } else { DEFAULT_WORKERS_MAX.min(cores - 1) });
    };
    let value = value.to_string_lossy();
    value.parse().ok().filter(|&count| count <= WORKERS_MAX).ok_or_else(|| {
        let text = format!(
            "invalid {VARIABLE} '{value}': set it to a number of threads from 0 to {WORKERS_MAX}, \
             or unset it"
        );
        OpError::new(ErrorCode::InvalidArgument, text)
    })
}

#[expect(clippy::large_enum_variant, reason = "nearly all commands are packets")]
pub(super) enum Command {
    Send(Address, Packet),
    /// Sends what is queued, then ends the link.
    Shutdown,
}

/// Dropping it closes its sessions and discards what is queued.
pub(super) struct Link {
    commands: Option<Sender<Command>>,
    events: Receiver<MessengerEvent>,
    _thread: UnboundedSender<Job>,
}

/// The worker's end of a link.
pub(crate) struct Job {
    credentials: Credentials,
    commands: Receiver<Command>,
    events: Sender<MessengerEvent>,
}

impl Link {
    /// If the thread or the socket cannot be created, the link ends at once.
    pub fn open(worker: usize, credentials: Credentials) -> Link {
        let (command_sender, commands) = mpsc::channel(COMMANDS_MAX);
        let (events, event_receiver) = mpsc::channel(EVENTS_MAX);
        let thread = thread(worker);
        let _ = thread.send(Job { credentials, commands, events });
        Link { commands: Some(command_sender), events: event_receiver, _thread: thread }
    }

    /// If the command cannot be queued, the link ends.
    pub fn submit(&mut self, command: Command) {
        self.commands.take_if(|commands| commands.try_send(command).is_err());
    }

    /// `None` once the link has ended.
    pub fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Option<MessengerEvent>> {
        self.events.poll_recv(cx)
    }

    pub async fn shutdown(mut self) {
        self.submit(Command::Shutdown);
        while self.events.recv().await.is_some() {}
    }
}

type Threads = BTreeMap<(u32, usize), mpsc::WeakUnboundedSender<Job>>;

pub(crate) fn threads() -> std::sync::MutexGuard<'static, Threads> {
    static THREADS: Mutex<Threads> = Mutex::new(BTreeMap::new());
    THREADS.lock().unwrap_or_else(PoisonError::into_inner)
}

fn thread(worker: usize) -> UnboundedSender<Job> {
    let mut threads = threads();
    // A forked child inherits the table, but not the threads.
    let key = (std::process::id(), worker);
    let running = threads.get(&key).and_then(mpsc::WeakUnboundedSender::upgrade);
    running.filter(|sender| !sender.is_closed()).unwrap_or_else(|| {
        let (sender, jobs) = mpsc::unbounded_channel();
        let builder = std::thread::Builder::new().name(format!("nacre-net-{worker}"));
        let spawned = builder.spawn(|| block_on(run(jobs)).unwrap_or_else(warn));
        spawned.map_or_else(warn, drop);
        threads.insert(key, sender.downgrade());
        sender
    })
}

fn warn(error: impl std::fmt::Display) {
    tracing::warn!("cannot start a network worker, continuing without it: {error}");
}

async fn run(mut jobs: UnboundedReceiver<Job>) {
    while let Some(job) = jobs.recv().await {
        tokio::task::spawn_local(serve(job));
    }
    tokio::time::sleep(EXIT_DELAY).await;
}

async fn serve(Job { credentials, mut commands, events }: Job) {
    let messenger = match Messenger::bind(MessengerConfig::new(credentials, None)) {
        Ok(messenger) => messenger,
        Err(error) => return warn(error),
    };
    let send = async {
        loop {
            match commands.recv().await.filter(|_| !commands.is_closed()) {
                Some(Command::Send(to, packet)) => messenger.send(to, packet),
                last => return last,
            }
        }
    };
    let receive = async { while events.send(messenger.next_event().await).await.is_ok() {} };
    let last = tokio::select! {
        last = send => last,
        () = receive => None,
    };
    if let Some(Command::Shutdown) = last {
        messenger.shutdown().await;
    }
}
