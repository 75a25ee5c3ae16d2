//! A workload that runs outside the nodes, so that one sequence of steps can use several clients
//! and outlive their crashes. The cluster polls it every [`PERIOD`].

use crate::cluster::SimCluster;
use crate::network::NodeId;
use futures_util::future::LocalBoxFuture;
use nacre_client::Cluster;
use nacre_types::Instant;
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// Far below the 10 ms for which a metadata server delays a journal write.
pub const PERIOD: Duration = Duration::from_millis(1);

type Action = Box<dyn FnOnce(&mut SimCluster)>;

/// A running script. If it returns an error, the run fails.
pub struct Script {
    control: Control,
    future: LocalBoxFuture<'static, Result<(), String>>,
}

/// A script's access to the simulation.
#[derive(Clone)]
pub struct Control {
    now: Rc<Cell<Instant>>,
    actions: Rc<RefCell<Vec<Action>>>,
}

impl Script {
    /// The script starts at the next poll.
    pub fn new(body: impl AsyncFnOnce(Control) -> Result<(), String> + 'static) -> Script {
        let control = Control { now: Rc::new(Cell::new(Instant::ZERO)), actions: Rc::default() };
        Script { control: control.clone(), future: Box::pin(async move { body(control).await }) }
    }

    /// Runs the script until it waits. Returns `None` once it has ended.
    pub fn poll(mut self, cluster: &mut SimCluster) -> Option<Script> {
        self.control.now.set(cluster.world.now);
        loop {
            match self.future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(result) => {
                    result.unwrap_or_else(|why| cluster.world.fail(why));
                    return None;
                }
                Poll::Pending if self.control.actions.borrow().is_empty() => return Some(self),
                Poll::Pending => self.control.actions.take().into_iter().for_each(|a| a(cluster)),
            }
        }
    }
}

impl Control {
    /// The simulated time.
    pub fn now(&self) -> Instant {
        self.now.get()
    }

    /// Lets simulated time pass.
    pub async fn sleep(&self, duration: Duration) {
        let end = self.now() + duration;
        until(|| (self.now() >= end).then_some(())).await;
    }

    /// Acts on the cluster. No simulated time passes.
    pub async fn with<T: 'static>(&self, action: impl FnOnce(&mut SimCluster) -> T + 'static) -> T {
        let result = Rc::new(Cell::new(None));
        let slot = result.clone();
        self.actions.borrow_mut().push(Box::new(move |cluster| slot.set(Some(action(cluster)))));
        until(|| result.take()).await
    }

    /// Runs a task on a client, and waits for its result.
    pub async fn on<T: 'static>(
        &self,
        client: NodeId,
        task: impl AsyncFnOnce(Cluster) -> T + 'static,
    ) -> T {
        let result = Rc::new(Cell::new(None));
        let slot = result.clone();
        let task = async move |handle| slot.set(Some(task(handle).await));
        self.with(move |cluster| cluster.as_client(client, task)).await;
        until(|| result.take()).await
    }

    /// Adds a line to the trace.
    pub async fn note(&self, text: String) {
        self.with(move |cluster| {
            cluster.world.trace.note(cluster.world.now, format_args!("script: {text}"));
        })
        .await;
    }
}

async fn until<T>(ready: impl Fn() -> Option<T>) -> T {
    poll_fn(|_| ready().map_or(Poll::Pending, Poll::Ready)).await
}
