//! Snapshots: what a volume held at one moment, ready as soon as it was asked for.

use super::Controller;
use crate::check;
use crate::names::mapped;
use crate::proto::*;
use crate::refused::Refused;
use crate::words;
use nacre_node::Volumes;
use std::sync::Arc;

impl Controller {
    /// Answers `CreateSnapshot`. The same name for the same volume again gets the same snapshot.
    pub async fn create_snapshot(
        self: Arc<Self>,
        request: CreateSnapshotRequest,
    ) -> Result<SnapshotEntry, Refused> {
        let name = mapped("name", &request.name)?;
        check::text("source_volume_id", &request.source_volume_id)?;
        words::of_class(&self.ceph.snapshot_class(&request.parameters)?, &[])?;
        let (key, volume) = (format!("snapshot {name}"), request.source_volume_id);
        let what = format!("taking snapshot {name} of volume {volume}");
        let take = |volumes: Arc<dyn Volumes>| async move {
            volumes.create_snapshot(&volume, &name).await
        };
        let made = self.change(&key, &what, take).await?;
        Ok(described(made))
    }

    /// Answers `DeleteSnapshot`. A snapshot that is absent counts as removed.
    pub async fn delete_snapshot(
        self: Arc<Self>,
        request: DeleteSnapshotRequest,
    ) -> Result<DeleteSnapshotResponse, Refused> {
        check::text("snapshot_id", &request.snapshot_id)?;
        let id = request.snapshot_id;
        let (key, what) = (id.clone(), format!("removing snapshot {id}"));
        let remove = |volumes: Arc<dyn Volumes>| async move { volumes.remove_snapshot(&id).await };
        self.change(&key, &what, remove).await?;
        Ok(DeleteSnapshotResponse {})
    }

    /// Answers `GetSnapshot`; `NotFound` if none has that id.
    pub async fn get_snapshot(
        self: Arc<Self>,
        request: GetSnapshotRequest,
    ) -> Result<SnapshotEntry, Refused> {
        check::text("snapshot_id", &request.snapshot_id)?;
        Ok(described(self.volumes.find_snapshot(&request.snapshot_id).await?))
    }
}

/// A snapshot in the protocol's words.
pub(super) fn described(snapshot: nacre_node::Snapshot) -> SnapshotEntry {
    let created = Timestamp {
        seconds: check::signed(snapshot.created_ms / 1000),
        nanos: (snapshot.created_ms % 1000) as i32 * 1_000_000,
    };
    SnapshotEntry {
        snapshot: Some(Snapshot {
            size_bytes: check::signed(snapshot.bytes),
            snapshot_id: snapshot.id,
            source_volume_id: snapshot.volume,
            creation_time: Some(created),
            ready_to_use: true,
            group_snapshot_id: snapshot.group.unwrap_or_default(),
        }),
    }
}
