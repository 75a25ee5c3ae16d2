//! When a machine may be dropped without a fence, so that its subvolume can close.

use super::Mds;
use crate::sessions::Session;
use nacre_admin::text::printable;
use std::collections::BTreeMap;

/// Mounts that a refusal names.
const NAMED_MAX: usize = 5;

impl Mds {
    pub(crate) fn is_mounted(&self) -> bool {
        let is_used = !self.sessions.is_empty() || !self.graces.is_empty();
        is_used && !nacre_types::mutant!(MountedSubvolumeClosed)
    }

    pub(crate) fn all_sessions(&self) -> &BTreeMap<u64, Session> {
        &self.sessions
    }

    /// The first mounts, such as `client.web at h1:/mnt`.
    pub(crate) fn describe_mounts(&self) -> String {
        let sessions = self.sessions.values().take(NAMED_MAX);
        let mut mounts: Vec<String> = sessions
            .map(|one| format!("{} at {}", one.entity, printable(&one.place, 256)))
            .collect();
        if self.sessions.len() > NAMED_MAX {
            mounts.push(format!("and {} more", self.sessions.len() - NAMED_MAX));
        }
        let failed = self.graces.keys().take(NAMED_MAX);
        mounts.extend(failed.map(|id| format!("client {id}, an NFS server in its grace period")));
        mounts.join(", ")
    }

    /// Whether all changes are durable, and no request to the cluster is in flight.
    pub(crate) fn is_quiescent(&self) -> bool {
        self.is_active()
            && self.tasks.is_empty()
            && self.open.is_empty()
            && self.farewells.is_empty()
            && !self.has_snapshot_work()
    }

    /// Whether it has started, and what it wrote at its start, such as a new root, is durable.
    pub(crate) fn is_stored(&self) -> bool {
        self.is_active() && (self.durable > 0 || self.open.is_empty() && self.writing.is_empty())
    }

    /// Whether the next server has no journal to replay.
    pub(crate) fn is_written_back(&self) -> bool {
        self.settling.is_none() && !self.table.has_changes()
    }

    pub(crate) fn set_cache_limit(&mut self, bytes: usize) {
        self.config.cache_bytes_max = bytes;
    }
}
