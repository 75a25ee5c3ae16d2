//! Which operations on one object must not overtake each other.

use super::call::{Ask, Call, Owner};
use super::{Objecter, place};
use nacre_wire::op::{ObjectOp, ObjectOpKind};

/// The part of an object that a request reads or writes. Attributes and omap count as all of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Footprint {
    pub(super) mutates: bool,
    start: u64,
    end: u64,
}

impl Footprint {
    /// `None` for requests that order means nothing to: watching, notifying, and calls on an
    /// index. Those are transactions of their own, which other clients send in any order anyway.
    pub(crate) fn of(ops: &[ObjectOp]) -> Option<Footprint> {
        use ObjectOpKind::*;
        let mut all: Option<Footprint> = None;
        for kind in ops.iter().filter_map(|op| op.kind.as_ref()) {
            let (start, end) = match kind {
                Watch(_) | Notify(_) | NotifyAck(_) | AssertLocked(_) | Index(_) => continue,
                Read(e) | Write(e) | Zero(e) | Compare(e) | MapExtents(e) => {
                    (e.offset, e.offset.saturating_add(e.length))
                }
                _ => (0, u64::MAX),
            };
            let mutates = kind.is_mutation();
            all = Some(match all {
                None => Footprint { mutates, start, end },
                Some(f) => Footprint {
                    mutates: f.mutates || mutates,
                    start: f.start.min(start),
                    end: f.end.max(end),
                },
            });
        }
        all
    }

    pub(crate) fn conflicts(&self, other: &Footprint) -> bool {
        (self.mutates || other.mutates) && self.start < other.end && other.start < self.end
    }
}

impl Objecter {
    /// Whether an earlier call on the same object must end first.
    pub(super) fn is_blocked(&self, seq: u64, call: &Call) -> bool {
        let (Ask::Object { object, .. }, Some(footprint)) = (&call.ask, &call.footprint) else {
            return false;
        };
        // A renewal: the earlier calls may be waiting for it.
        if matches!(call.owner, Owner::Linger(_)) {
            return false;
        }
        let near = self.by_object.get(&place(object));
        let earlier = near.into_iter().flatten().take_while(|&&other| other < seq);
        earlier.filter_map(|other| self.calls.get(other)).any(|other| {
            other.footprint.is_some_and(|other| other.conflicts(footprint))
                && matches!(&other.ask, Ask::Object { object: of, .. } if of == object)
        })
    }
}
