//! A connection to the cluster, with its thread and the thread for the program's callbacks.
//!
//! Both block all signals. The child of a `fork` has neither, so there every call on an inherited
//! connection fails with `ENOTCONN`, and new connections work.

use crate::allocator::ALLOCATOR;
use futures_util::future::LocalBoxFuture;
use nacre_ceph::config::Config;
use nacre_ceph::{Error, Result};
use nacre_client::Cluster;
use nacre_net::tls::Credentials;
use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// The futures of long calls are large. Only the pages that are touched take memory.
const STACK_BYTES: usize = 8 << 20;
const TRIM_PERIOD: Duration = Duration::from_secs(5);

/// How many forks lie between the first process and this one.
static FORKS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    static IS_OURS: Cell<bool> = const { Cell::new(false) };
    static HELD_FOR_FORK: Cell<Option<Box<dyn Any>>> = const { Cell::new(None) };
}

type Job = Box<dyn FnOnce(Rc<Session>) -> LocalBoxFuture<'static, ()> + Send>;

/// A lock that a panic does not poison.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether the caller is a thread of the library, such as in a callback.
pub fn is_library_thread() -> bool {
    IS_OURS.get()
}

/// Queues closures for the callback thread, which runs them in order.
#[derive(Clone)]
pub struct Callbacks(mpsc::Sender<Box<dyn FnOnce() + Send>>);

impl Callbacks {
    pub fn run(&self, callback: impl FnOnce() + Send + 'static) {
        let _ = self.0.send(Box::new(callback));
    }

    /// Waits for the callbacks that are queued, unless the caller is one.
    pub fn flush(&self) {
        if !is_library_thread() {
            let (done, wait) = mpsc::channel::<()>();
            self.run(move || drop(done));
            let _ = wait.recv();
        }
    }
}

/// Names a value that lives on the connection's thread.
pub struct Key<T>(pub u64, PhantomData<fn() -> T>);

impl<T> Key<T> {
    /// Any number is safe: one that names no `T` gives `EBADF`.
    pub fn new(number: u64) -> Key<T> {
        Key(number, PhantomData)
    }
}

impl<T> Copy for Key<T> {}

impl<T> Clone for Key<T> {
    fn clone(&self) -> Key<T> {
        *self
    }
}

/// The state on the connection's thread.
pub struct Session {
    pub cluster: Cluster,
    pub callbacks: Callbacks,
    values: RefCell<BTreeMap<u64, Rc<dyn Any>>>,
    last_key: Cell<u64>,
}

impl Session {
    pub fn insert<T: 'static>(&self, value: Rc<T>) -> Key<T> {
        self.last_key.update(|key| key + 1);
        self.values.borrow_mut().insert(self.last_key.get(), value);
        Key::new(self.last_key.get())
    }

    pub fn get<T: 'static>(&self, key: Key<T>) -> Result<Rc<T>> {
        let value = self.values.borrow().get(&key.0).cloned();
        Ok(value.and_then(|value| value.downcast().ok()).ok_or(libc::EBADF)?)
    }

    pub fn remove<T: 'static>(&self, key: Key<T>) -> Result<Rc<T>> {
        self.get(key).inspect(|_| drop(self.values.borrow_mut().remove(&key.0)))
    }
}

/// Dropping it disconnects, and cancels what still runs.
pub struct Connection {
    running: Option<Running>,
    forks: u64,
    pub fsid: String,
}

struct Running {
    jobs: UnboundedSender<Job>,
    callbacks: Callbacks,
    threads: [JoinHandle<()>; 2],
}

impl Connection {
    pub fn start(config: Config) -> Result<Arc<Connection>> {
        watch_forks();
        let (callbacks, queued) = mpsc::channel::<Box<dyn FnOnce() + Send>>();
        let caller =
            spawn("nacre-callback", move || queued.iter().for_each(|callback| callback()))?;
        let ((jobs, received), (report, started)) = (unbounded_channel(), mpsc::channel());
        let (own, callbacks) = (Callbacks(callbacks.clone()), Callbacks(callbacks));
        let client = spawn("nacre-client", move || {
            let served = nacre_net::reactor::block_on(async {
                let connection = config.connect().await?;
                let (cluster, (values, last_key)) = (connection.cluster(), Default::default());
                let _ = report.send(Ok(cluster.fsid()));
                let session = Rc::new(Session { cluster, callbacks: own, values, last_key });
                serve(session, received).await;
                connection.shutdown().await;
                Ok(())
            });
            if let Err(error) = served.map_err(Error::from).flatten() {
                let _ = report.send(Err(error));
            }
        })?;
        let running = Some(Running { jobs, callbacks, threads: [client, caller] });
        let mut connection =
            Connection { running, forks: FORKS.load(Relaxed), fsid: String::new() };
        connection.fsid = started.recv().map_err(|_| libc::EIO)?.map_err(|error: Error| {
            nacre_ceph::warn_once(&format!("cannot connect: {error}"));
            error.errno
        })?;
        Ok(Arc::new(connection))
    }

    fn running(&self) -> Result<&Running> {
        Ok(self
            .running
            .as_ref()
            .filter(|_| self.forks == FORKS.load(Relaxed))
            .ok_or(libc::ENOTCONN)?)
    }

    pub fn callbacks(&self) -> Result<&Callbacks> {
        Ok(&self.running()?.callbacks)
    }

    /// Starts `work` on the connection's thread. Calls start in the order of their submission.
    pub fn spawn(&self, work: impl AsyncFnOnce(Rc<Session>) + Send + 'static) -> Result<()> {
        let job: Job = Box::new(move |session| Box::pin(work(session)));
        Ok(self.running()?.jobs.send(job).map_err(|_| libc::ESHUTDOWN)?)
    }

    /// Like [`Connection::spawn`], and waits for the result.
    pub fn call<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(Rc<Session>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (reply, result) = mpsc::sync_channel::<Box<dyn Any + Send>>(1);
        self.spawn(async move |session| drop(reply.send(Box::new(work(session).await))))?;
        // The box saves compiling a channel for each type.
        *result.recv().ok().and_then(|any| any.downcast::<Result<T>>().ok()).ok_or(libc::EIO)?
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if self.running().is_err() {
            // Closing the channel would wake the parent's thread through the inherited descriptor.
            return std::mem::forget(self.running.take());
        }
        let threads = self.running.take().map(|running| running.threads);
        for thread in threads.into_iter().flatten().filter(|_| !is_library_thread()) {
            let _ = thread.join();
        }
        ALLOCATOR.trim();
    }
}

async fn serve(session: Rc<Session>, mut jobs: UnboundedReceiver<Job>) {
    tokio::task::spawn_local(async {
        loop {
            tokio::time::sleep(TRIM_PERIOD).await;
            ALLOCATOR.trim();
        }
    });
    while let Some(job) = jobs.recv().await {
        tokio::task::spawn_local(job(session.clone()));
    }
    drop(session.values.take());
}

/// Starts a thread that blocks all signals, as do the threads that it starts.
fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>> {
    // SAFETY: zeroes are a valid set, and both sets outlive the calls.
    let old = unsafe {
        let (mut all, mut old) = std::mem::zeroed();
        libc::sigfillset(&mut all);
        libc::pthread_sigmask(libc::SIG_SETMASK, &all, &mut old);
        old
    };
    let thread =
        std::thread::Builder::new().name(name.into()).stack_size(STACK_BYTES).spawn(|| {
            IS_OURS.set(true);
            work();
        });
    // SAFETY: the set outlives the call.
    unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, &old, std::ptr::null_mut()) };
    Ok(thread?)
}

fn watch_forks() {
    extern "C" fn before() {
        let _ = HELD_FOR_FORK.try_with(|held| held.set(Some(Credentials::lock_for_fork())));
    }
    extern "C" fn in_parent() {
        let _ = HELD_FOR_FORK.try_with(Cell::take);
    }
    extern "C" fn in_child() {
        in_parent();
        FORKS.fetch_add(1, Relaxed);
    }
    static REGISTERED: Once = Once::new();
    // SAFETY: the handlers stay valid, because the library is never unloaded.
    REGISTERED.call_once(|| unsafe {
        libc::pthread_atfork(Some(before), Some(in_parent), Some(in_child));
    });
}
