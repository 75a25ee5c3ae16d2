//! `csi.v1.GroupController`: snapshots of several volumes at one moment.

use super::Controller;
use super::snapshots::described;
use crate::proto::*;
use crate::refused::Refused;
use crate::{check, names, words};
use nacre_node::{Groups, Kind, Refusal, Volumes, is_shared};
use std::collections::BTreeSet;
use std::sync::Arc;
use tonic::Code;

impl Controller {
    /// Answers `GroupControllerGetCapabilities`; `Unimplemented` where the volumes have no groups.
    pub async fn group_capabilities(
        self: Arc<Self>,
        _: GroupCapabilitiesRequest,
    ) -> Result<GroupCapabilitiesResponse, Refused> {
        groups(&*self.volumes)?;
        let rpc = Some(GroupRpc { r#type: CREATE_DELETE_GET_VOLUME_GROUP_SNAPSHOT });
        Ok(GroupCapabilitiesResponse { capabilities: vec![GroupCapability { rpc }] })
    }

    /// Answers `CreateVolumeGroupSnapshot`. The group's id follows from its name, so a repeated
    /// call gets the same snapshots.
    pub async fn create_group(
        self: Arc<Self>,
        request: CreateGroupSnapshotRequest,
    ) -> Result<GroupSnapshotResponse, Refused> {
        let (id, mut sources) = (names::group_id(&request.name)?, request.source_volume_ids);
        if sources.is_empty() {
            return Err(Refused::invalid("source_volume_ids is missing"));
        }
        sources.iter().try_for_each(|source| check::text("source_volume_ids", source))?;
        if let Some(shared) = sources.iter().find(|source| is_shared(source)) {
            let text = format!(
                "{shared} is a shared volume, and cannot be part of a group snapshot: take a \
                 snapshot of it alone"
            );
            return Err(Refused::new(Code::FailedPrecondition, text));
        }
        words::of_class(&self.ceph.group_class(&request.parameters)?, &[])?;
        sources.sort();
        let (group, what) = (id.clone(), format!("taking {id} of {}", sources.join(", ")));
        let take = |volumes: Arc<dyn Volumes>| async move {
            groups(&*volumes)?.create_group(group, sources).await
        };
        Ok(whole(&id, self.change(&id, &what, take).await?))
    }

    /// Answers `GetVolumeGroupSnapshot`. If the request lists snapshots, they must be exactly the
    /// group's.
    pub async fn get_group(
        self: Arc<Self>,
        request: GroupSnapshotRequest,
    ) -> Result<GroupSnapshotResponse, Refused> {
        let id = &request.group_snapshot_id;
        check::text("group_snapshot_id", id)?;
        let members = groups(&*self.volumes)?.find_group(id.clone()).await?;
        let named: BTreeSet<&String> = request.snapshot_ids.iter().collect();
        if !named.is_empty() && named != members.iter().map(|one| &one.id).collect() {
            return Err(Refused::invalid(format!("snapshot_ids are not the snapshots of {id}")));
        }
        Ok(whole(id, members))
    }

    /// Answers `DeleteVolumeGroupSnapshot`: removes all snapshots of the group. A group that is
    /// absent counts as removed.
    pub async fn delete_group(
        self: Arc<Self>,
        request: GroupSnapshotRequest,
    ) -> Result<DeleteGroupSnapshotResponse, Refused> {
        let id = request.group_snapshot_id.clone();
        match self.clone().get_group(request).await {
            Err(refused) if refused.code == Code::InvalidArgument => return Err(refused),
            // What is left of a half removed one goes, too.
            _ => {}
        }
        let (key, what) = (id.clone(), format!("removing {id}"));
        let remove =
            |volumes: Arc<dyn Volumes>| async move { groups(&*volumes)?.remove_group(id).await };
        self.change(&key, &what, remove).await?;
        Ok(DeleteGroupSnapshotResponse {})
    }
}

fn groups(volumes: &dyn Volumes) -> Result<&dyn Groups, Refusal> {
    volumes.groups().ok_or_else(|| Refusal::new(Kind::Unsupported, "these volumes have no groups"))
}

fn whole(id: &str, members: Vec<nacre_node::Snapshot>) -> GroupSnapshotResponse {
    let snapshots: Vec<Snapshot> =
        members.into_iter().filter_map(|one| described(one).snapshot).collect();
    let creation_time = snapshots.first().and_then(|one| one.creation_time.clone());
    let group = GroupSnapshot {
        group_snapshot_id: id.into(),
        snapshots,
        creation_time,
        ready_to_use: true,
    };
    GroupSnapshotResponse { group_snapshot: Some(group) }
}
