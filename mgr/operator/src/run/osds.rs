//! Creating, restarting and removing OSDs, and the `noout` flag during a drain.
//!
//! The cluster is consulted again right before each step that stops or removes an OSD.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use nacre_admin::osd;
use nacre_types::OsdId;
use serde_json::json;

use super::api::{Type, annotation};
use super::credentials::keyring;
use super::round::Round;
use super::secrets::random_uuid;
use super::storage::has_noout;
use crate::planner::{Observed, Storage, Workload};
use crate::render::{DISK_ANNOTATION, NODE_ANNOTATION, UUID_ANNOTATION};

/// Marks the OSDs that the operator has created, even if it was killed before it recorded them.
pub const UUID_PREFIX: &str = nacre_admin::growth::OPERATOR_UUID_PREFIX;
/// On the administrator's Secret during a drain: who has set `noout`.
pub const NOOUT_ANNOTATION: &str = "nacre.io/noout-set-by";
/// On an OSD's Secret: the nodes that have a copy of its disk, separated by commas.
pub const COPIES_ANNOTATION: &str = "nacre.io/copies-on";
const OPERATOR: &str = "operator";
/// The OSD encrypts its disk if it has yet to format it.
pub const ENCRYPT_ANNOTATION: &str = "nacre.io/encrypt";

impl Round<'_> {
    async fn find_osd(&self, id: u32, uuid: &str) -> Result<Option<osd::Osd>> {
        let map = self.cluster()?.ask(&osd::Dump::default()).await?;
        Ok(map.osds.into_iter().find(|osd| osd.osd == id && osd.uuid == uuid))
    }

    pub async fn create_osd(&mut self, node: &str, disk: &str, seen: &Observed) -> Result<()> {
        let disks = &seen.nodes[node].report.as_ref().context("its node has no report")?.disks;
        let wanted = disks.iter().find(|it| it.id == disk).context("it is gone")?;
        self.check_not_foreign(node, wanted, disks).await?;
        let uuid = random_uuid(UUID_PREFIX)?;
        let id = self.cluster()?.ask(&osd::New { uuid: uuid.clone(), id: None }).await?.osdid;
        self.place_osd(id, &uuid, node, disk, None).await
    }

    pub async fn place_osd(
        &mut self,
        id: u32,
        uuid: &str,
        node: &str,
        disk: &str,
        claim: Option<&str>,
    ) -> Result<()> {
        let found = self.find_osd(id, uuid).await?;
        ensure!(found.is_some_and(|osd| osd.up == 0), "it is up, or is not in the osdmap");
        let credentials = self.issue(&format!("osd.{id}"), None).await?;
        self.delete(&Workload::Osd(id)).await?;
        let mut metadata = json!({
            "name": self.context.name(&format!("osd-{id}")),
            "labels": self.context.daemon_labels("osd", &id.to_string()),
            "annotations": {UUID_ANNOTATION: uuid, NODE_ANNOTATION: node, DISK_ANNOTATION: disk},
        });
        if let Some(claim) = claim {
            metadata["annotations"][super::claims::CLAIM_ANNOTATION] = claim.into();
        }
        if self.is_encrypted {
            metadata["annotations"][ENCRYPT_ANNOTATION] = "true".into();
        }
        self.objects.put_secret(metadata, keyring(&credentials)).await
    }

    pub async fn record_copies(&mut self, id: u32, nodes: &BTreeSet<String>) -> Result<()> {
        let secret =
            self.objects.require(Type::Secret, &self.context.name(&format!("osd-{id}")))?;
        let nodes = nodes.iter().cloned().reduce(|all, node| format!("{all},{node}"));
        let patch = json!({"metadata": {"annotations": {COPIES_ANNOTATION: nodes}}});
        self.objects.merge(Type::Secret, &secret, patch).await
    }

    async fn check_stoppable(&self, osds: Vec<OsdId>) -> Result<()> {
        let ids = osds.iter().map(|&id| id.into()).collect();
        self.administration.check_stoppable(self.admin()?, osds).await?;
        Ok(self.cluster()?.ask(&osd::OkToStop { ids }).await.map(drop)?)
    }

    /// The cordoned nodes on which an OSD has stopped, and all others may stop too.
    pub async fn stoppable_nodes(
        &self,
        observed: &Observed,
        storage: &Storage,
    ) -> BTreeSet<String> {
        let is_running = |id: &OsdId| {
            storage.osds[&id.0].is_up
                && observed.workloads.get(&Workload::Osd(id.0)).is_some_and(|state| state.is_ready)
        };
        let mut nodes = BTreeSet::new();
        for (name, _) in observed.nodes.iter().filter(|(_, node)| node.is_cordoned) {
            let own = observed
                .osds
                .iter()
                .filter(|(id, osd)| osd.node == *name && storage.osds.contains_key(id));
            let osds: Vec<_> = own.map(|(&id, _)| OsdId(id)).collect();
            if !osds.iter().all(is_running) && self.check_stoppable(osds).await.is_ok() {
                nodes.insert(name.clone());
            }
        }
        nodes
    }

    pub async fn restart_osd(&mut self, id: u32) -> Result<()> {
        self.check_stoppable(vec![OsdId(id)]).await?;
        self.apply(&Workload::Osd(id)).await
    }

    pub async fn mark_out(&self, id: u32) -> Result<()> {
        Ok(self.cluster()?.ask(&osd::Out { ids: vec![OsdId(id).into()] }).await?)
    }

    pub async fn remove_osd(&mut self, id: u32, uuid: &str) -> Result<()> {
        if let Some(found) = self.find_osd(id, uuid).await? {
            let (cluster, ids) = (self.cluster()?, vec![OsdId(id).into()]);
            let is_unused = found.up_from == 0;
            if !is_unused {
                cluster.ask(&osd::SafeToDestroy { ids: ids.clone() }).await?;
            }
            // The client library refuses this if the OSD may have the last copy of data.
            cluster.ask(&osd::Rm { ids, force: is_unused }).await?;
        }
        let workload = Workload::Osd(id);
        // A new OSD may have the id already.
        if self
            .placement(&workload)
            .is_ok_and(|placed| annotation(&placed, UUID_ANNOTATION) == uuid)
        {
            self.delete(&workload).await?;
            self.objects.delete(Type::Secret, &self.context.name(&format!("osd-{id}"))).await?;
        }
        Ok(())
    }

    /// The annotation is written first and removed last, so that the flag is never left behind.
    pub async fn begin_maintenance(&mut self) -> Result<()> {
        let cluster = self.cluster()?;
        let was_set = has_noout(&cluster.ask(&osd::Dump::default()).await?);
        self.record_noout(Some(if was_set { "administrator" } else { OPERATOR })).await?;
        Ok(cluster.ask(&osd::Set { key: "noout".into() }).await?)
    }

    pub async fn end_maintenance(&mut self) -> Result<()> {
        if annotation(&self.admin_secret()?, NOOUT_ANNOTATION) == OPERATOR {
            self.cluster()?.ask(&osd::Unset { key: "noout".into() }).await?;
        }
        self.record_noout(None).await
    }

    pub async fn record_noout(&mut self, set_by: Option<&str>) -> Result<()> {
        let secret = self.admin_secret()?;
        let patch = json!({"metadata": {"annotations": {NOOUT_ANNOTATION: set_by}}});
        self.objects.merge(Type::Secret, &secret, patch).await
    }
}
