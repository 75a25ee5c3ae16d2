//! Snapshots of shared volumes. Each is a managed snapshot of the subvolume's root, so a pod can
//! read it under `.snap` but cannot remove it. It is retained when its volume is deleted.

use super::create::TEMPORARY;
use super::handle::{Handle, SnapshotKey, volume_id};
use super::{SharedVolumes, is_kind, optional};
use crate::volumes::catalogue::{Result, invalid};
use crate::volumes::notes::{KIND, SNAPSHOT};
use crate::volumes::refusal;
use nacre_admin::subvolume::{self, Metadata, Subvolume, by_id};
use nacre_node::{Kind, Refusal, Snapshot};

impl SharedVolumes<'_> {
    pub async fn create_snapshot(self, volume: &str, name: &str) -> Result<Snapshot> {
        let Subvolume { id, filesystem, .. } = self.locate(volume).await?;
        let namesakes = self.of(&filesystem).all_snapshots(Some(name)).await.map_err(refusal)?;
        if namesakes.iter().any(|one| one.tree != id && is_kind(&one.metadata, SNAPSHOT)) {
            let text = format!("there is a snapshot '{name}' already, of another volume");
            return Err(Refusal::new(Kind::Exists, text));
        }
        let taken = self.take_snapshot(&filesystem, &by_id(id), name, SNAPSHOT).await?;
        Ok(Snapshot { volume: volume.into(), ..self.describe_snapshot(&filesystem, &taken) })
    }

    /// Takes a snapshot or finds it, but never passes off a user's older one of the same name.
    pub(super) async fn take_snapshot(
        self,
        file_system: &str,
        subvolume: &str,
        name: &str,
        kind: &str,
    ) -> Result<subvolume::Snapshot> {
        let metadata = Metadata::from([(KIND.into(), kind.into())]);
        let taken = self.of(file_system).create_snapshot(subvolume, name, metadata).await;
        let taken = taken.map_err(refusal)?;
        if !is_kind(&taken.metadata, kind) {
            let text = format!("a snapshot '{name}' was taken manually: remove it first");
            return Err(Refusal::new(Kind::Exists, text));
        }
        Ok(taken)
    }

    pub async fn find_snapshot(self, id: &str) -> Result<Snapshot> {
        let (file_system, found) = self.locate_snapshot(id).await?;
        Ok(Snapshot { id: id.into(), ..self.describe_snapshot(file_system, &found) })
    }

    pub async fn remove_snapshot(self, id: &str) -> Result<()> {
        let Some((file_system, found)) = optional(self.locate_snapshot(id).await)? else {
            return Ok(());
        };
        if !is_kind(&found.metadata, SNAPSHOT) {
            return invalid(format!(
                "{id} was not taken by this driver: use 'nacre fs subvolume snapshot rm'"
            ));
        }
        self.discard(file_system, &found).await
    }

    /// Returns whether the driver has snapshots that must outlive a subvolume. If so, removes
    /// those of interrupted clones, which would be retained with them.
    pub(super) async fn prepare_snapshots_for_removal(self, of: &Subvolume) -> Result<bool> {
        let all = self.of(&of.filesystem).snapshots(&by_id(of.id)).await.map_err(refusal);
        let all = optional(all)?.unwrap_or_default();
        if !all.iter().any(|one| is_kind(&one.metadata, SNAPSHOT)) {
            return Ok(false);
        }
        for snapshot in all.iter().filter(|one| is_kind(&one.metadata, TEMPORARY)) {
            self.discard(&of.filesystem, snapshot).await?;
        }
        Ok(true)
    }

    /// Removes a snapshot if it still exists.
    pub(super) async fn discard(self, file_system: &str, one: &subvolume::Snapshot) -> Result<()> {
        let removed = self.of(file_system).remove_snapshot(&by_id(one.tree), &one.name).await;
        optional(removed.map_err(refusal)).map(drop)
    }

    /// A snapshot, and the name of its file system.
    pub(super) async fn locate_snapshot(self, id: &str) -> Result<(&str, subvolume::Snapshot)> {
        let absent = || Refusal::new(Kind::NotFound, format!("there is no snapshot {id}"));
        let Handle { file_system, subvolume, snapshot } = Handle::parse(id, &self.cluster.fsid())?;
        let key = snapshot.ok_or_else(absent)?;
        let all = self.of(file_system).snapshots(&subvolume).await.map_err(refusal)?;
        let found = all.into_iter().find(|one| match key {
            SnapshotKey::Id(id) => one.id == id,
            SnapshotKey::Name(name) => one.name == name,
        });
        Ok((file_system, found.ok_or_else(absent)?))
    }

    pub(super) fn describe_snapshot(
        self,
        file_system: &str,
        one: &subvolume::Snapshot,
    ) -> Snapshot {
        let volume = volume_id(&self.cluster.fsid(), file_system, one.tree);
        Snapshot {
            id: format!("{volume}:{}", one.id),
            name: one.name.clone(),
            volume,
            bytes: one.size.max(one.bytes_used),
            created_ms: one.created_ms,
            group: None,
        }
    }
}
