//! What an object was at a snapshot: OSDs read by it, clients compare by it.

use crate::op::{CloneInfo, Rollback, SnapList};
use nacre_types::mutant;

/// Which of an object's stored states serves a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Resolved {
    Head,
    /// The clone of this id.
    Clone(u64),
    Nothing,
}

/// What an object was at `snap`; the head is the last snapshot of all. `seq` is the newest snapshot
/// that a write to the object has known of, `clones` are in ascending order.
pub fn resolve(
    seq: u64,
    clones: &[CloneInfo],
    snap: u64,
    head_exists: bool,
    rollbacks: &[Rollback],
) -> Resolved {
    if snap > seq {
        // No write since that snapshot, but perhaps a rollback. `to` is older, so this ends.
        let since = |one: &&Rollback| seq < one.number && one.number < snap && one.to < one.number;
        return match rollbacks.iter().rfind(since) {
            Some(rollback) if !mutant!(RollbackIgnored) => {
                resolve(seq, clones, rollback.to, head_exists, rollbacks)
            }
            _ if head_exists => Resolved::Head,
            _ => Resolved::Nothing,
        };
    }
    let serving = clones.iter().find(|clone| clone.id >= snap);
    match serving.filter(|clone| clone.snaps.contains(&snap)) {
        Some(clone) => Resolved::Clone(clone.id),
        None => Resolved::Nothing,
    }
}

impl SnapList {
    /// See [`resolve`].
    pub fn resolve(&self, snap: u64, rollbacks: &[Rollback]) -> Resolved {
        resolve(self.seq, &self.clones, snap, self.head_exists, rollbacks)
    }
}
