//! Serves a file system to the kernel.
//!
//! ```text
//!   /dev/fuse ──► next ──► memory ──► a task for each request ──► answer
//!                  │                        ▲
//!                  └─ INTERRUPT, a look ────┘  its caller dies: dropped, EINTR
//!                     now and then
//! ```
//!
//! Whoever waits for an answer can be killed: see [`UnderWay::give_up`] for what that means to each
//! request. An ordinary one is given up only if its caller dies of its signals ([`callers`]).
//!
//! [`callers`]: crate::callers

use crate::callers::{Fate, fate};
use crate::execute::execute;
use crate::handoff::{Handoff, REQUESTS};
use crate::metrics::Pending;
use crate::open_locks::OpenLocks;
use crate::polling::Polling;
use crate::protocol::{
    ALLOW_IDMAP, ASYNC_DIO, ASYNC_READ, AUTO_INVAL_DATA, BIG_WRITES, DIRECT_IO_ALLOW_MMAP,
    DONT_MASK, EXPLICIT_INVAL_DATA, EXPORT_SUPPORT, Errno, FLOCK_LOCKS, HANDLE_KILLPRIV_V2,
    INIT_EXT, Init, InitReply, MAJOR, MAX_PAGES, MINOR_LEAST, Operation, PARALLEL_DIROPS,
    POSIX_ACL, POSIX_LOCKS, READDIRPLUS, READDIRPLUS_AUTO, Request, SETXATTR_EXT,
};
use crate::root::translate;
use crate::{Answer, Connection, Features, FileSystem, WriteBackBarrier};
use bytes::Bytes;
use std::cell::RefCell;
use std::collections::{HashMap, VecDeque};
use std::io;
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::MissedTickBehavior;

/// What a request takes besides its data.
const REQUEST_BYTES: u32 = 16 << 10;
/// More than most machines have threads. Each waits for one lock at most.
const LOCK_WAITS_MAX: usize = 1 << 17;
/// Requests for pages that nobody waits for: read-ahead, write-back, asynchronous I/O.
pub(crate) const BACKGROUND_MAX: u16 = 256;
/// How often callers are looked at that had a signal, or that close a file for so long.
const LOOK_PERIOD: Duration = Duration::from_millis(500);
/// A caller that cannot be seen, and had a signal, gets its `EINTR` after that time.
const UNSEEN_PATIENCE: Duration = Duration::from_secs(5);
/// For requests under way when serving stops.
const STOP_PATIENCE: Duration = Duration::from_secs(10);
/// The same where the next server repeats them. All callers wait meanwhile.
const HANDOFF_PATIENCE: Duration = Duration::from_millis(200);

/// How `serve` treats a mount. The default is a new mount with 256 MiB for its requests.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Of requests and answers under way. Beyond it, requests wait in the kernel, and it must hold
    /// more than what could wait for one of those.
    pub memory_bytes: u32,
    /// Another process served the mount before: the kernel sends again what that one had not
    /// answered (Linux 6.9).
    pub taken_over: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options { memory_bytes: 256 << 20, taken_over: false }
    }
}

/// Why serving ended in order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ended {
    /// There is no mount any more. The kernel has forgotten all nodes and closed all files, without
    /// saying so for each.
    Unmounted,
    /// As was asked for. The mount lives as long as somebody holds the device, and its callers wait
    /// for whoever serves it next.
    Stopped,
}

/// Serves `files` over `device` until the mount is gone or `shutdown` resolves.
///
/// Runs in a [`LocalSet`](tokio::task::LocalSet). It must see the callers' processes: in a
/// container that means the PID namespace of the host. When it returns, no future of the file
/// system runs any more.
pub async fn serve<F: FileSystem>(
    device: OwnedFd,
    files: Rc<F>,
    options: Options,
    shutdown: impl Future<Output = ()>,
) -> io::Result<Ended> {
    run(device, files, options, None, shutdown).await
}

/// Like [`serve`], for a mount that outlives this process. It first repeats the requests that a
/// former server has left in `handoff`. The file system must number its handles in rising order.
pub async fn serve_with_handoff<F: FileSystem>(
    device: OwnedFd,
    files: Rc<F>,
    handoff: Rc<Handoff>,
    shutdown: impl Future<Output = ()>,
) -> io::Result<Ended> {
    run(device, files, Options::default(), Some(handoff), shutdown).await
}

async fn run<F: FileSystem>(
    device: OwnedFd,
    files: Rc<F>,
    options: Options,
    handoff: Option<Rc<Handoff>>,
    shutdown: impl Future<Output = ()>,
) -> io::Result<Ended> {
    let barrier = files.write_back_barrier();
    let ended = serve_requests(device, files, options, handoff, barrier.clone(), shutdown).await;
    // After a stop, the WRITEs that a barrier waits for are still to come, for the next server.
    if let Some(barrier) = barrier.filter(|_| !matches!(ended, Ok(Ended::Stopped))) {
        barrier.end();
    }
    ended
}

async fn serve_requests<F: FileSystem>(
    device: OwnedFd,
    files: Rc<F>,
    options: Options,
    handoff: Option<Rc<Handoff>>,
    barrier: Option<Rc<WriteBackBarrier>>,
    shutdown: impl Future<Output = ()>,
) -> io::Result<Ended> {
    let patience = if handoff.is_some() { HANDOFF_PATIENCE } else { STOP_PATIENCE };
    let left = handoff.iter().flat_map(|handoff| handoff.rows(REQUESTS));
    let mut left: VecDeque<Bytes> = left.map(|(_, message)| message).collect();
    let connection = Connection::new(device)?;
    if options.taken_over && connection.resend().is_err() {
        tracing::warn!(
            "this kernel does not resend requests: those sent to the previous server remain blocked"
        );
    }
    let server = Rc::new(Server {
        connection,
        files,
        locks: handoff.clone().map_or_else(OpenLocks::new, OpenLocks::with_handoff),
        handoff,
        barrier,
        under_way: RefCell::default(),
        polling: Rc::default(),
    });
    // In a set, so that it ends with this function.
    let (mut poller, polling) = (JoinSet::new(), server.polling.clone());
    poller.spawn_local(async move { polling.run().await });
    let memory = Arc::new(Semaphore::new(options.memory_bytes as usize));
    // One that asks for more than there is would wait for ever.
    let bytes = |request: &Request| memory_bytes(request).min(options.memory_bytes);
    let mut tasks = JoinSet::new();
    let mut held: Option<Request> = None;
    // Of the newest request, which is the one that is held.
    let mut is_direct = false;
    let mut look = tokio::time::interval(LOOK_PERIOD);
    look.set_missed_tick_behavior(MissedTickBehavior::Delay);
    tokio::pin!(shutdown);
    loop {
        while tasks.try_join_next().is_some() {}
        let full = held.is_some();
        if let Some(barrier) = &server.barrier {
            barrier.check_queues(|| left.is_empty() && server.connection.is_empty());
        }
        tokio::select! {
            biased;
            () = &mut shutdown => break,
            _ = look.tick(), if !server.under_way.borrow().is_empty() => server.look(full),
            charge = memory.clone().acquire_many_owned(held.as_ref().map_or(0, bytes)), if full => {
                // It is never closed.
                if let (Ok(charge), Some(request)) = (charge, held.take()) {
                    server.start(&mut tasks, request, is_direct, charge);
                }
            }
            next = server.next_message(&mut left), if !full => match next?
                .inspect(|message| is_direct = Request::is_direct_read(message))
                .map(Request::decode)
            {
                None => return Ok(Ended::Unmounted),
                Some(Ok(request)) => {
                    let request = translate(request, server.files.root());
                    server.barrier.iter().for_each(|barrier| barrier.request_arrived(&request));
                    if let Some(request) = server.answer_at_once(request) {
                        match memory.clone().try_acquire_many_owned(bytes(&request)) {
                            Ok(charge) => server.start(&mut tasks, request, is_direct, charge),
                            Err(_) => held = Some(request),
                        }
                    }
                }
                Some(Err(malformed)) => {
                    tracing::error!(unique = malformed.unique, "the kernel sent no request");
                    if let Some(unique) = malformed.unique {
                        server.answer(unique, Err(Errno::INVAL));
                    }
                }
            },
            () = server.check_wanted() => {}
        }
    }
    // A lock may not come before the next server has let somebody go.
    server.under_way.borrow_mut().retain(|_, request| {
        let stays = request.kind != Kind::LockWait;
        if !stays {
            request.task.abort();
        }
        stays
    });
    let rest = async { while tasks.join_next().await.is_some() {} };
    let _ = tokio::time::timeout(patience, rest).await;
    Ok(Ended::Stopped)
}

fn memory_bytes(request: &Request) -> u32 {
    match &request.operation {
        Operation::Read { length, .. } => REQUEST_BYTES.saturating_add(*length),
        Operation::ReadDirectory { room, .. } => REQUEST_BYTES.saturating_add(*room),
        Operation::Write(write) => REQUEST_BYTES + write.data.len() as u32,
        // Else those who wait could keep out the one that lets them go.
        Operation::SetLock { wait: true, .. } => 0,
        _ => REQUEST_BYTES,
    }
}

/// How a request is given up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Ordinary,
    LockWait,
    /// Of close(2), also that of an exiting process, which has no ears for signals any more.
    Flush,
    /// Nobody waits.
    Release,
}

/// A request without an answer.
struct UnderWay {
    kind: Kind,
    caller: u32,
    since: Instant,
    interrupted: Option<Instant>,
    /// Ends a wait for a lock.
    signal: Rc<Notify>,
    task: AbortHandle,
}

struct Server<F> {
    connection: Connection,
    files: Rc<F>,
    locks: OpenLocks,
    handoff: Option<Rc<Handoff>>,
    barrier: Option<Rc<WriteBackBarrier>>,
    under_way: RefCell<HashMap<u64, UnderWay>>,
    polling: Rc<Polling>,
}

impl<F: FileSystem> Server<F> {
    /// What a former server has `left` comes first. `None` when the mount is gone.
    async fn next_message(&self, left: &mut VecDeque<Bytes>) -> io::Result<Option<Bytes>> {
        match (left.pop_front(), &self.handoff) {
            (Some(message), _) => Ok(Some(message)),
            (None, Some(handoff)) => {
                self.connection.receive_with(|device| handoff.receive(device)).await
            }
            (None, None) => self.connection.next_message().await,
        }
    }

    async fn check_wanted(&self) {
        match &self.barrier {
            Some(barrier) => barrier.check_wanted().await,
            None => std::future::pending().await,
        }
    }

    /// What needs no task; the request if it does.
    fn answer_at_once(&self, request: Request) -> Option<Request> {
        match &request.operation {
            Operation::Init(init) => {
                let refused =
                    if self.files.maps_uncached_files() { 0 } else { DIRECT_IO_ALLOW_MMAP };
                let offered = Init { flags: init.flags & !refused, ..*init };
                let answer = agree(offered, self.files.features());
                self.answer(
                    request.unique,
                    answer.map(|reply| Bytes::copy_from_slice(&reply.encode())),
                );
            }
            Operation::Forget(nodes) => {
                for (node, entries) in nodes {
                    self.files.forget(*node, *entries);
                }
            }
            Operation::Interrupt { unique } => self.interrupt(*unique),
            Operation::SetLock { wait: true, .. }
                if self.under_way.borrow().len() >= LOCK_WAITS_MAX =>
            {
                self.answer(request.unique, Err(Errno::NOLCK));
            }
            _ => return Some(request),
        }
        None
    }

    fn start(
        self: &Rc<Self>,
        tasks: &mut JoinSet<()>,
        request: Request,
        is_direct: bool,
        charge: OwnedSemaphorePermit,
    ) {
        self.polling.request_arrived();
        let (unique, caller) = (request.unique, request.caller.pid);
        let kind = match request.operation {
            Operation::SetLock { wait: true, .. } => Kind::LockWait,
            Operation::Flush { .. } => Kind::Flush,
            Operation::Release { .. } | Operation::ReleaseDirectory { .. } => Kind::Release,
            _ => Kind::Ordinary,
        };
        // I/O and releases may have waited in the kernel's background queue.
        let is_io = matches!(request.operation, Operation::Read { .. } | Operation::Write(_));
        // A security module reads a new inode's label before the kernel applies its name.
        let may_be_label = matches!(request.operation, Operation::GetXattr { .. });
        if !is_io && !may_be_label && kind != Kind::Release {
            self.files.thread_continued(caller);
        }
        let (server, signal) = (Rc::clone(self), Rc::new(Notify::new()));
        let heard = signal.clone();
        let (since, pending) = (Instant::now(), Pending::of(&request.operation));
        let task = tasks.spawn_local(async move {
            let _charge = charge;
            let _panic = AnswerPanic { server: &server, unique };
            let (files, node) = (&*server.files, request.node);
            let work =
                std::pin::pin!(execute(files, &server.locks, request, is_direct, heard.notified()));
            let answer = files.run_request(unique, node, work).await;
            pending.record(since.elapsed(), &answer);
            if server.under_way.borrow_mut().remove(&unique).is_some() {
                server.answer(unique, answer);
            }
        });
        let request = UnderWay { kind, caller, since, interrupted: None, signal, task };
        self.under_way.borrow_mut().insert(unique, request);
    }

    fn answer(&self, unique: u64, answer: Answer<Bytes>) {
        if let Some(handoff) = &self.handoff {
            handoff.commit();
        }
        let sent = match answer {
            Ok(answer) => self.connection.answer(unique, &[&answer]),
            Err(errno) => self.connection.refuse(unique, errno.code()),
        };
        if let Err(error) = sent {
            tracing::error!(unique, %error, "the kernel rejected a reply");
        }
        if let Some(handoff) = &self.handoff {
            // It needs no commit of its own: the next server learns from the kernel that it is done.
            handoff.remove((REQUESTS, unique, 0));
        }
        self.barrier.iter().for_each(|barrier| barrier.request_answered(unique));
        self.files.request_answered(unique);
        self.polling.reply_sent(Instant::now());
    }

    /// The caller of a request has a signal. If the request is not known it was answered meanwhile.
    fn interrupt(&self, unique: u64) {
        let given_up = match self.under_way.borrow_mut().get_mut(&unique) {
            Some(request) => {
                request.interrupted.get_or_insert_with(Instant::now);
                request.signal.notify_one();
                request.is_to_be_given_up(Instant::now())
            }
            None => false,
        };
        if given_up {
            self.give_up(unique);
        }
    }

    /// Looks at the callers that may be dying; at all if no request is read, so that no interrupt
    /// is heard either.
    fn look(&self, all: bool) {
        let now = Instant::now();
        let given_up: Vec<u64> = self
            .under_way
            .borrow()
            .iter()
            .filter(|(_, request)| all || request.is_suspect())
            .filter(|(_, request)| request.is_to_be_given_up(now))
            .map(|(unique, _)| *unique)
            .collect();
        for unique in given_up {
            self.give_up(unique);
        }
    }

    fn give_up(&self, unique: u64) {
        let Some(request) = self.under_way.borrow_mut().remove(&unique) else { return };
        if request.kind == Kind::Flush {
            // It runs to its end, and nobody hears of it.
            self.answer(unique, Ok(Bytes::new()));
        } else {
            request.task.abort();
            self.answer(unique, Err(Errno::INTR));
        }
    }
}

impl UnderWay {
    fn is_suspect(&self) -> bool {
        self.interrupted.is_some() || self.kind == Kind::Flush
    }

    fn is_to_be_given_up(&self, now: Instant) -> bool {
        let age = now.saturating_duration_since(self.since);
        match self.kind {
            // Any other signal ends the wait too, but the file system says with which result.
            Kind::LockWait => match fate(self.caller) {
                Fate::Dies => true,
                Fate::Unknown => self.interrupted.is_some_and(|at| now >= at + UNSEEN_PATIENCE),
                Fate::Lives | Fate::Exits => false,
            },
            Kind::Release => false,
            Kind::Flush => {
                age >= LOOK_PERIOD && matches!(fate(self.caller), Fate::Dies | Fate::Exits)
            }
            Kind::Ordinary => match fate(self.caller) {
                Fate::Dies => true,
                Fate::Unknown => self.interrupted.is_some() && age >= UNSEEN_PATIENCE,
                Fate::Lives | Fate::Exits => false,
            },
        }
    }
}

/// Whoever asked for what made the file system panic gets an answer.
struct AnswerPanic<'a, F: FileSystem> {
    server: &'a Server<F>,
    unique: u64,
}

impl<F: FileSystem> Drop for AnswerPanic<'_, F> {
    fn drop(&mut self) {
        if std::thread::panicking()
            && self.server.under_way.borrow_mut().remove(&self.unique).is_some()
        {
            self.server.answer(self.unique, Err(Errno::IO));
        }
    }
}

/// What is asked for of what the kernel offers. Never `FUSE_WRITEBACK_CACHE`: with it the kernel
/// goes by its own idea of a file's size and times, whatever others do to it.
fn agree(init: Init, features: Features) -> Answer<InitReply> {
    if (init.major, init.minor) < (MAJOR, MINOR_LEAST) {
        let version = format_args!("{}.{}", init.major, init.minor);
        tracing::error!(%version, "this kernel's FUSE is too old: Linux 5.4 or later is required");
        return Err(Errno::PROTO);
    }
    let mut flags = ASYNC_READ
        | POSIX_LOCKS
        | BIG_WRITES
        | DONT_MASK
        | FLOCK_LOCKS
        | READDIRPLUS
        | READDIRPLUS_AUTO
        | ASYNC_DIO
        | PARALLEL_DIROPS
        | MAX_PAGES
        | HANDLE_KILLPRIV_V2
        | SETXATTR_EXT
        | DIRECT_IO_ALLOW_MMAP
        | INIT_EXT;
    flags |= if features.invalidates { EXPLICIT_INVAL_DATA } else { AUTO_INVAL_DATA };
    for (is_there, flag) in [
        (features.acls, POSIX_ACL),
        (features.idmapped, ALLOW_IDMAP),
        (features.by_handle, EXPORT_SUPPORT),
    ] {
        if is_there {
            flags |= flag;
        }
    }
    let readahead_bytes_max = init.readahead_bytes_max;
    Ok(InitReply { readahead_bytes_max, flags: flags & init.flags, background_max: BACKGROUND_MAX })
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINUX: Init = Init { major: 7, minor: 45, readahead_bytes_max: 9, flags: u64::MAX };

    #[test]
    fn only_what_is_offered_and_served_is_agreed_on() {
        let all = agree(LINUX, Features::default()).unwrap().flags;
        assert_eq!(all & (POSIX_ACL | ALLOW_IDMAP | EXPORT_SUPPORT | EXPLICIT_INVAL_DATA), 0);
        let writeback_cache = 1 << 16;
        assert_eq!(all & writeback_cache, 0);
        assert_ne!(all & AUTO_INVAL_DATA, 0);
        let features = Features { acls: true, idmapped: true, by_handle: true, invalidates: true };
        let more = agree(LINUX, features).unwrap().flags;
        let expected = POSIX_ACL | ALLOW_IDMAP | EXPORT_SUPPORT | EXPLICIT_INVAL_DATA;
        assert_eq!(more, all & !AUTO_INVAL_DATA | expected);
        let old = Init { flags: ASYNC_READ | POSIX_ACL, minor: 31, ..LINUX };
        assert_eq!(agree(old, features).unwrap().flags, ASYNC_READ | POSIX_ACL);
        assert_eq!(agree(Init { minor: 30, ..LINUX }, features), Err(Errno::PROTO));
    }
}
