//! A second record of a subvolume's mounts, from which a rollback fences them if the journal is lost.
//!
//! The object `mounts` has a line `ENTITY:NUMBER` for each session. It is written beside the batch
//! that begins a session, so it is durable before the mount gets its reply.

use super::{Storage, found};
use crate::sessions::Session;
use bytes::Bytes;
use nacre_client::{Object, OpError};
use nacre_maps::Fence;
use nacre_types::{EntityName, Feature};
use std::collections::BTreeMap;

const BYTES_MAX: u64 = 4 << 20;

#[derive(Debug, Default)]
pub(super) struct MountList {
    /// The number of sessions and the newest ID. IDs only grow, so any change shows in these.
    version: Option<(usize, Option<u64>)>,
    changes: u64,
    unstored: Option<Bytes>,
}

impl Storage {
    fn mount_list(&self) -> Object {
        self.metadata_naming.own(&self.metadata(), "mounts")
    }

    /// Sets what the next journal write stores.
    pub(crate) fn note_mounts(&self, sessions: &BTreeMap<u64, Session>) {
        let version = Some((sessions.len(), sessions.keys().next_back().copied()));
        let mut list = self.mounts.borrow_mut();
        if self.is_subvolume
            && list.version != version
            && self.cluster.current_osdmap().is_some_and(|map| map.has(Feature::SnapshotControl))
        {
            let line = |one: &Session| format!("{}\n", Fence::run(one.entity.clone(), one.client));
            let lines = String::from_iter(sessions.values().map(line));
            *list = MountList { version, changes: list.changes + 1, unstored: Some(lines.into()) };
        }
    }

    pub(super) async fn store_mounts(&self) -> Result<(), OpError> {
        let Some(lines) = self.mounts.borrow().unstored.clone() else { return Ok(()) };
        let changes = self.mounts.borrow().changes;
        Box::pin(self.mount_list().write_full(lines)).await?;
        let mut list = self.mounts.borrow_mut();
        if list.changes == changes {
            list.unstored = None;
        }
        Ok(())
    }

    pub(super) async fn listed_mounts(&self) -> Result<Vec<(EntityName, u64)>, OpError> {
        let lines = found(self.mount_list().read(0, BYTES_MAX).await)?.unwrap_or_default();
        let lines = String::from_utf8_lossy(&lines);
        let fences = lines.lines().filter_map(|line| line.parse::<Fence>().ok());
        Ok(fences.filter_map(|fence| Some((fence.entity, fence.run?))).collect())
    }
}
