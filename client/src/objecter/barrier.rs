//! The owner's side of a pool's lease barrier. [`crate::image`] has the other side, in `barrier.rs`.
//!
//! Once the barrier has changed, nothing is sent under a stamped lease until it has been confirmed:
//!
//! ```text
//!   renew    the lock is renewed, with the new barrier as its stamp
//!   read     the image's header says which snapshots were taken meanwhile
//!   resume   the waiting requests are sent, except writes that do not name those snapshots
//! ```

use super::call::{Ask, Call};
use super::linger::{Linger, object_ask};
use crate::Response;
use nacre_maps::OsdMap;
use nacre_types::{Epoch, Feature, mutant};
use nacre_wire::op::{Lock, ObjectOpKind};
use nacre_wire::{ErrorCode, OpError};

/// What stands before the stamp in a lock's description, after the name of the owner's process. With
/// the slash, release 0.3.0 ignores the stamp. Otherwise it would take that process for dead.
pub(crate) const STAMP_MARK: &str = "/\u{1f}";

/// The error of a write that lacks a snapshot. An earlier attempt of it may have taken effect.
pub(crate) fn outdated() -> OpError {
    let text = "a snapshot was taken while this client did not respond: try again";
    OpError::new(ErrorCode::TryAgain, text)
}

/// What a lease needs to confirm barriers.
#[derive(Debug)]
pub(crate) struct Stamping {
    /// The lock's description before and after the stamp.
    around: (String, String),
    /// Reads the header, and finds its newest snapshot in the reply.
    read: (ObjectOpKind, fn(&Response) -> Option<u64>),
    /// The pool's barrier by the newest osdmap. `None` while the cluster's level has no barriers.
    barrier: Option<Epoch>,
    confirmed: Epoch,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Idle,
    Renewing(Epoch),
    Reading(Epoch),
}

impl Stamping {
    pub(crate) fn new(
        around: (String, String),
        read: (ObjectOpKind, fn(&Response) -> Option<u64>),
    ) -> Stamping {
        Stamping { around, read, barrier: None, confirmed: Epoch::ZERO, stage: Stage::Idle }
    }

    /// For a lock that is yet to be taken. Its holder reads the header afterwards anyway.
    pub(crate) fn begin(&mut self, map: &OsdMap, pool: nacre_types::PoolId) -> String {
        self.follow(map, pool);
        self.confirmed = self.barrier.unwrap_or_default();
        self.description()
    }

    pub(super) fn follow(&mut self, map: &OsdMap, pool: nacre_types::PoolId) {
        let pool = map.pool(pool).filter(|_| map.has(Feature::LeaseBarrier));
        self.barrier = pool.map(nacre_maps::Pool::lease_barrier);
    }

    fn description(&self) -> String {
        let stamp: Option<String> = self.barrier.map(|at| format!("{STAMP_MARK}{}", at.0));
        format!("{}{}{}", self.around.0, stamp.unwrap_or_default(), self.around.1)
    }

    pub(super) fn is_behind(&self) -> bool {
        self.barrier.is_some_and(|it| it != self.confirmed) && !mutant!(BarrierUnconfirmed)
    }

    /// Stamps a renewal. The stamp is stored before it counts as confirmed, never the other way.
    pub(super) fn stamp(&mut self, lock: &mut Lock) {
        lock.description = self.description();
        self.stage = match self.barrier {
            Some(barrier) if self.is_behind() => Stage::Renewing(barrier),
            _ => Stage::Idle,
        };
    }
}

impl Linger {
    /// A request of this lease has succeeded. Returns the next one, if the confirmation has any.
    pub(super) fn continue_confirmation(&mut self, response: Option<Response>) -> Option<Ask> {
        let stamping: &mut Stamping = self.stamping.as_deref_mut()?;
        match std::mem::replace(&mut stamping.stage, Stage::Idle) {
            Stage::Idle => None,
            Stage::Renewing(barrier) => {
                stamping.stage = Stage::Reading(barrier);
                // The assertion makes the read a part of the lease, which no QoS limit delays.
                let mut ask: Ask = object_ask(&self.object, stamping.read.0.clone());
                if let (Ask::Object { op, .. }, Some(ObjectOpKind::Lock(lock))) =
                    (&mut ask, &self.op.kind)
                {
                    op.ops.push(ObjectOpKind::AssertLocked(lock.clone()).into());
                }
                Some(ask)
            }
            Stage::Reading(barrier) => {
                // An image that is being created or removed has no fields, and no snapshots to miss.
                let newest: Option<u64> = response.as_ref().and_then(stamping.read.1);
                self.shared.newest_snapshot.set(newest.unwrap_or(0));
                stamping.confirmed = barrier;
                None
            }
        }
    }

    /// Whether the request under way reads the header, and so does not extend the lease.
    pub(super) fn is_reading(&self) -> bool {
        self.stamping.as_ref().is_some_and(|it| matches!(it.stage, Stage::Reading(_)))
    }

    /// Whether a call would change the image's data without preserving its newest snapshot.
    pub(super) fn is_outdated(&self, call: &Call) -> bool {
        let Ask::Object { object, op, .. } = &call.ask else { return false };
        let mut kinds = op.ops.iter().filter_map(|op| op.kind.as_ref());

        op.snap_seq < self.shared.newest_snapshot.get()
            && self.shared.checks_snapshots.get()
            && object.series() == self.object.series()
            && *object != self.object
            && kinds.any(ObjectOpKind::is_mutation)
            && !mutant!(MissedSnapshotIgnored)
    }
}
