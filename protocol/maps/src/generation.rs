//! Generations of monitors. Each forced quorum, and each recovery from the OSDs, begins a new one.
//!
//! No field records the generation. The epochs of the monmap and the authmap skip ahead by
//! [`GENERATION_EPOCHS`], so every `Maps` message of a monitor shows which one it belongs to.

use crate::MonMap;
use nacre_types::{Epoch, mutant};
use std::cmp::Ordering;

/// More changes than a surviving monitor can have missed.
pub const GENERATION_EPOCHS: u64 = 1 << 24;

impl MonMap {
    /// How often the quorum was forced before this map.
    pub fn generation(&self) -> u64 {
        self.epoch.0 / GENERATION_EPOCHS
    }

    /// Whether this map proves that a forced quorum has removed the monitor `raft_id` of `older`.
    pub fn supersedes(&self, older: &MonMap, raft_id: u64) -> bool {
        self.fsid == older.fsid
            && self.generation() > older.generation()
            && self.name_of(raft_id).is_none()
    }
}

/// Decides which monitors' maps a daemon or a client follows. It never returns to an older
/// generation.
#[derive(Clone, Copy, Debug, Default)]
pub struct MonFollower {
    generation: u64,
    monmap_epoch: Epoch,
}

impl MonFollower {
    /// Whether a monitor's `Maps` with these epochs is the announcement of a forced quorum, which has
    /// no osdmap. It is an operator's decision, and replaces all that a follower knows.
    pub fn is_announcement(newest_osdmap: u64, auth_epoch: u64) -> bool {
        newest_osdmap == 0 && auth_epoch >= GENERATION_EPOCHS
    }

    /// Compares the generation of a monitor that has this authmap epoch with the newest so far.
    /// `Less`: leave that monitor. `Greater`: leave all others.
    pub fn meet(&mut self, auth_epoch: u64) -> Ordering {
        let generation = auth_epoch / GENERATION_EPOCHS;
        let order = generation.cmp(&self.generation);
        self.generation = self.generation.max(generation);
        order
    }

    /// Whether the monitors of `map` are the ones to dial from now on.
    pub fn adopt(&mut self, map: &MonMap) -> bool {
        let is_newer = map.epoch > self.monmap_epoch && !map.mons.is_empty();
        if is_newer {
            self.monmap_epoch = map.epoch;
        }
        is_newer && !mutant!(MonmapIgnored)
    }
}
