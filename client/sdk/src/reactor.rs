//! The thread that owns a connection, and the hand-off of calls to it.
//!
//! The protocol client is single-threaded. A call sends it a closure, which runs there to its
//! end, whether or not the caller still waits. Calls start in the order of
//! submission. Data crosses as `Bytes`, without a copy.

use crate::reply::{Relay, Reply, panicked};
use crate::window::{CALL_BYTES_MIN, Window};
use crate::{Error, ErrorKind, Result};
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use nacre_client::Cluster;
use nacre_net::tls::Credentials;
use std::panic::AssertUnwindSafe;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, PoisonError, mpsc as blocking};
use std::thread::ThreadId;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, watch};

/// Data of all running calls: as much as the protocol client puts on the wire. More calls wait.
pub(crate) const BUDGET_BYTES: usize = 128 << 20;

/// What lives on a connection's thread.
pub(crate) trait State: 'static {
    /// Runs after the last call has ended, before the connection closes.
    async fn finish(&self) -> Result<()>;
}

type Job<S> = Box<dyn FnOnce(Rc<S>) -> LocalBoxFuture<'static, ()> + Send>;

enum Message<S> {
    Run(Job<S>),
    Stop,
}

/// Submits work without backpressure, and does not keep the connection open.
pub(crate) struct Sender<S> {
    messages: mpsc::UnboundedSender<Message<S>>,
    relay: Arc<Relay>,
}

impl<S> Clone for Sender<S> {
    fn clone(&self) -> Sender<S> {
        Sender { messages: self.messages.clone(), relay: self.relay.clone() }
    }
}

impl<S: 'static> Sender<S> {
    pub fn submit<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(Rc<S>) -> Result<T> + Send + 'static,
    ) -> Result<Reply<T>> {
        let (responder, reply) = self.relay.channel();
        let job: Job<S> =
            Box::new(move |state| Box::pin(async move { responder.send(work(state).await) }));
        self.messages.send(Message::Run(job)).map_err(|_| Error::closed("connection"))?;
        Ok(reply)
    }
}

/// Has the result of closing a connection, once it is closed.
pub(crate) type Stopped = watch::Receiver<Option<Result<()>>>;

pub(crate) async fn result_of(mut stopped: Stopped) -> Result<()> {
    let result = stopped.wait_for(Option::is_some).await.ok().and_then(|one| one.clone());
    result.unwrap_or_else(|| Err(panicked()))
}

/// A connection with its thread. Dropping it stops both.
pub(crate) struct Reactor<S> {
    pub sender: Sender<S>,
    pub window: Arc<Window>,
    pub credentials: Credentials,
    pub timeout: Duration,
    budget: Arc<Semaphore>,
    /// The result of [`State::finish`].
    finished: Mutex<blocking::Receiver<Result<()>>>,
    /// The same, once the connection is closed as well.
    pub stopped: Stopped,
    thread: ThreadId,
    /// A caller has received it.
    is_reported: AtomicBool,
}

impl<S: State> Reactor<S> {
    /// Starts a thread, which loads the credentials, connects and runs `setup`.
    pub async fn start(
        credentials: impl FnOnce() -> Result<Credentials> + Send + 'static,
        timeout: Duration,
        setup: impl AsyncFnOnce(Cluster) -> Result<S> + Send + 'static,
    ) -> Result<Reactor<S>> {
        let (sender, messages) = mpsc::unbounded_channel();
        let relay = Arc::new(Relay::default());
        let sender = Sender { messages: sender, relay: relay.clone() };
        let (report_start, mut started) = mpsc::unbounded_channel();
        let (report_finish, finished) = blocking::channel();
        let (report_stop, stopped) = watch::channel(None);
        let thread = move || {
            let run = async {
                let credentials = credentials()?;
                let connection = nacre_net::client::connect(credentials.clone(), timeout)
                    .await?
                    .with_workers()?;
                let state = tokio::select! {
                    state = setup(connection.cluster()) => Rc::new(state?),
                    () = report_start.closed() => {
                        connection.shutdown().await;
                        return Ok(());
                    }
                };
                let _ = report_start.send(Ok(credentials));
                let running = relay.clone();
                tokio::task::spawn_local(async move { running.run().await });
                // A task runs in turn with the protocol's; this future only once they are all idle.
                let served = tokio::task::spawn_local(serve(state.clone(), messages));
                served.await.map_err(|_| panicked())?;
                let result = state.finish().await;
                let _ = report_finish.send(result.clone());
                connection.shutdown().await;
                report_stop.send_replace(Some(result));
                Ok(())
            };
            if let Err(error) = nacre_net::reactor::block_on(run).map_err(no_thread).flatten() {
                let _ = report_start.send(Err(error));
            }
            relay.wake_all();
        };
        let thread = std::thread::Builder::new().name("nacre-client".into()).spawn(thread);
        let thread = thread.map_err(no_thread)?.thread().id();
        let credentials = started.recv().await.ok_or_else(panicked)??;
        Ok(Reactor {
            sender,
            window: Arc::default(),
            credentials,
            timeout,
            budget: Arc::new(Semaphore::new(BUDGET_BYTES)),
            finished: Mutex::new(finished),
            stopped,
            thread,
            is_reported: AtomicBool::new(false),
        })
    }

    /// Runs `work`, which reads or writes `bytes`, once the budget has room for it.
    pub async fn call<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl AsyncFnOnce(Rc<S>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let cost = bytes.clamp(CALL_BYTES_MIN, BUDGET_BYTES) as u32;
        let permit = self.budget.clone().acquire_many_owned(cost).await;
        let permit = permit.map_err(|_| Error::closed("connection"))?;
        let reply = self.sender.submit(async move |state| {
            // Held here, so that a call whose future was dropped still counts.
            let _permit = permit;
            work(state).await
        })?;
        reply.await
    }

    /// Refuses new calls, waits for the running ones, and disconnects.
    pub async fn close(&self) -> Result<()> {
        self.stop();
        let result = result_of(self.stopped.clone()).await;
        self.is_reported.store(true, SeqCst);
        result
    }
}

impl<S> Reactor<S> {
    pub fn is_closed(&self) -> bool {
        self.budget.is_closed()
    }

    pub fn stop(&self) {
        self.budget.close();
        // The thread may have ended already.
        let _ = self.sender.messages.send(Message::Stop);
    }
}

impl<S> Drop for Reactor<S> {
    /// Blocks, because the process may exit next, and would lose writes that were accepted.
    fn drop(&mut self) {
        self.stop();
        // The data of a call may own the last handle.
        if std::thread::current().id() == self.thread {
            return;
        }
        let finished = self.finished.get_mut().unwrap_or_else(PoisonError::into_inner);
        match finished.recv_timeout(self.timeout) {
            Ok(Err(error)) if !*self.is_reported.get_mut() => {
                tracing::error!("closing a dropped connection failed: {error}");
            }
            Err(blocking::RecvTimeoutError::Timeout) => {
                tracing::error!(
                    "a dropped connection has unfinished calls: exiting now loses them"
                );
            }
            _ => {}
        }
    }
}

fn no_thread(error: std::io::Error) -> Error {
    Error::new(ErrorKind::Io, format!("cannot start the connection's thread: {error}"))
}

async fn serve<S>(state: Rc<S>, mut messages: mpsc::UnboundedReceiver<Message<S>>) {
    let mut tasks = FuturesUnordered::new();
    let mut is_stopping = false;
    loop {
        // Not earlier: a running task may still submit the closing of what it has opened.
        if is_stopping && tasks.is_empty() {
            messages.close();
        }
        tokio::select! {
            biased;
            Some(_) = tasks.next() => {}
            message = messages.recv() => match message {
                // A call that panics drops its responder, which reports that.
                Some(Message::Run(job)) => tasks.push(AssertUnwindSafe(job(state.clone())).catch_unwind()),
                Some(Message::Stop) => is_stopping = true,
                None => break,
            },
        }
    }
    while tasks.next().await.is_some() {}
}
