//! Batches that need the planner are finished on another thread in a large cluster, so that the
//! leader keeps sending heartbeats and answering reads and beacons.
//!
//! A job is a pure function of copies of the state and the reports. Its batch counts as in flight,
//! so the state stays as it was. A leadership that ends discards the result.

use super::{
    CommandWork, Frame, InFlight, Leader, Memory, Origin, Proposal, ReadWork, Work, run_command,
};
use crate::balancer::{Balancer, Task};
use crate::commands::{Failure, Order, reply_of};
use crate::draft::{Draft, DraftOn};
use crate::service::Service;
use nacre_admin::{Change, Question};
use nacre_types::Feature;
use nacre_wire::ErrorCode;
use nacre_wire::messages::CommandReply;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError, channel};

/// A computation that a monitor's driver must run once, on any thread.
pub type PlanningJob = Box<dyn FnOnce() + Send>;

/// See [`crate::Mon::plan_in_background`].
#[derive(Clone)]
pub(crate) struct Background {
    pub pgs_min: u64,
    pub spawn: Arc<dyn Fn(PlanningJob) + Send + Sync>,
}

/// What a batch still lacks.
pub(super) enum Remainder {
    /// Its only command, and the plan for that.
    Command(Box<CommandWork>),
    Plan(Task),
}

pub(super) struct Finished {
    draft: DraftOn<()>,
    balancer: Balancer,
    reply: Option<CommandReply>,
}

/// `Mutex` only keeps the monitor `Sync`.
pub(super) struct Running<T>(std::sync::Mutex<Receiver<T>>);

impl<T> Running<T> {
    /// Panics if the job has panicked.
    fn poll(&mut self) -> Option<T> {
        match self.0.get_mut().expect("it is never locked").try_recv() {
            Err(TryRecvError::Disconnected) => panic!("the planner ended without a result"),
            result => result.ok(),
        }
    }
}

impl Leader {
    /// Whether plans are made in the background, with `more` PGs than the draft has.
    pub(super) fn is_large(&self, draft: &Draft<'_>, more: u64) -> bool {
        let pgs = || draft.pools().map(|(_, pool)| u64::from(pool.pg_num)).sum::<u64>();
        draft.state.osdmap.has(Feature::Balancer)
            && self.background.as_ref().is_some_and(|one| pgs().saturating_add(more) >= one.pgs_min)
    }

    /// Whether this is a command whose handler may plan for a large cluster.
    pub(super) fn is_long_command(&self, draft: &Draft<'_>, work: &Work) -> bool {
        let Work::Command(command) = work else { return false };
        match &command.order {
            Order::Released(Change::PoolCreate(pool), _) => {
                self.is_large(draft, pool.pg_num.map_or(0, Into::into))
            }
            Order::Later(nacre_admin::table::LaterChange::CreateCoded(pool)) => {
                self.is_large(draft, 2 * pool.pg_num.map_or(0, u64::from))
            }
            order => crate::plans::runs_alone(draft.state, order) && self.is_large(draft, 0),
        }
    }

    pub(super) fn start_job(
        &mut self,
        draft: Draft<'_>,
        frame: &Frame<'_>,
        mut flight: InFlight,
        remainder: Remainder,
    ) {
        if let Remainder::Command(command) = &remainder {
            // A resend may change the origin before there is a reply.
            flight.answers.push((command.origin.clone(), CommandReply::default()));
            flight.work.push(Work::Command(command.clone()));
        }
        let (state, draft, mut balancer) = (draft.state, draft.on(()), self.balancer.clone());
        self.in_flight = Some(flight);
        self.job = Some(self.spawn(state, frame, move |state, memory, frame| {
            let (mut draft, mut reply) = (draft.on(state), None);
            match remainder {
                Remainder::Command(command) => {
                    reply = Some(run_command(&mut draft, frame, memory, &command));
                    balancer.run(&mut draft, memory, frame.now, false);
                }
                Remainder::Plan(task) => task.run(&mut draft, memory, frame.now),
            }
            Finished { draft: draft.on(()), balancer, reply }
        }));
    }

    /// Whether the answer needs a plan for a large cluster.
    pub fn is_long_read(&self, state: &Service, read: &ReadWork) -> bool {
        matches!(read.question.released(), Some(Question::HostPlan(_)))
            && self.is_large(&Draft::new(state, 0), 0)
    }

    /// One runs at a time. [`Self::poll_jobs`] returns its answer.
    pub fn start_read(
        &mut self,
        state: &Service,
        frame: &Frame<'_>,
        read: ReadWork,
    ) -> Result<(), Failure> {
        if self.long_read.is_some() {
            return Err(Failure::new(ErrorCode::Busy, "another plan is being made: try again"));
        }
        let (entity, question) = (read.entity.clone(), read.question.clone());
        let job = self.spawn(state, frame, move |state, memory, frame| {
            reply_of(question.answer(state, &frame.context(memory, &entity, None)))
        });
        self.long_read = Some((read, job));
        Ok(())
    }

    fn spawn<T: Send + 'static>(
        &self,
        state: &Service,
        frame: &Frame<'_>,
        job: impl FnOnce(&Service, &Memory, &Frame<'_>) -> T + Send + 'static,
    ) -> Running<T> {
        let (state, memory) = (state.clone(), self.memory.clone());
        let (now, wall_ms, quorum) = (frame.now, frame.wall_ms, frame.quorum.clone());
        let (version, me) = (frame.version.to_string(), frame.me.clone());
        let (sender, receiver) = channel();
        (self.background.as_ref().expect("the cluster is large").spawn)(Box::new(move || {
            let frame = Frame { now, wall_ms, quorum, version: &version, me: &me };
            // The leadership may have ended.
            let _ = sender.send(job(&state, &memory, &frame));
        }));
        Running(receiver.into())
    }

    /// Takes the results of jobs that have ended. Returns the answer to a read.
    pub fn poll_jobs(&mut self) -> Option<(Origin, CommandReply)> {
        if let Some(finished) = self.job.as_mut().and_then(Running::poll) {
            (self.job, self.finished) = (None, Some(finished));
        }
        let reply = self.long_read.as_mut()?.1.poll()?;
        Some((self.long_read.take()?.0.origin, reply))
    }

    pub(super) fn finish_job(&mut self, state: &Service, frame: &Frame<'_>) -> Option<Proposal> {
        let Finished { draft, balancer, reply } = self.finished.take()?;
        let mut flight = self.in_flight.take().expect("a job's batch is in flight");
        if flight.base != state.version {
            self.in_flight = Some(flight);
            self.not_proposed(frame.now, std::time::Duration::ZERO);
            return None;
        }
        if let Some(reply) = reply {
            flight.answers[0].1 = reply;
            // Only once per job, so that commands cannot starve.
            self.queue.make_contiguous().sort_by_key(|work| !blocks_clients(work));
        }
        self.balancer = balancer;
        self.seal(draft.on(state), frame, flight)
    }
}

/// Whether client I/O may be waiting for this change.
fn blocks_clients(work: &Work) -> bool {
    use Work::*;
    matches!(work, Boot(_) | Alive(_) | Stopping(_) | PgTemp(_) | Failed { .. } | Servers)
}
