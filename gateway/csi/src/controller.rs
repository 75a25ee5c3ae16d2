//! `csi.v1.Controller`: volumes and snapshots in the cluster.
//!
//! Nothing is kept here: names and ids lead to what there is, and every call may be repeated, by
//! several processes at once. Nothing is attached here either. A volume is taken by the node that
//! stages it, and the cluster, not the orchestrator, decides whether it may.

mod groups;
mod lists;
mod publish;
mod snapshots;
mod volumes;

use crate::ceph::Compatibility;
use crate::proto::*;
use crate::refused::Refused;
use crate::{ControllerConfig, Nodes};
use nacre_node::{Joined, Kind, Refusal, Volumes};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// Changes under way at once, those included that nobody waits for any more.
const CHANGES_MAX: usize = 1000;

/// The controller service.
pub(crate) struct Controller {
    pub volumes: Arc<dyn Volumes>,
    pub nodes: Option<Arc<dyn Nodes>>,
    /// Words that a storage class may use, and those that may be changed later.
    pub parameters: Vec<String>,
    pub changeable: Vec<String>,
    ceph: Compatibility,
    changes: Joined,
    places: Arc<Semaphore>,
}

impl Controller {
    /// A controller over the cluster's `volumes`, with no change under way.
    pub fn new(
        volumes: Arc<dyn Volumes>,
        config: ControllerConfig,
        ceph: Compatibility,
    ) -> Controller {
        Controller {
            volumes,
            nodes: config.nodes,
            parameters: config.parameters,
            changeable: config.changeable,
            ceph,
            changes: Joined::default(),
            places: Arc::new(Semaphore::new(CHANGES_MAX)),
        }
    }

    /// Changes something in the cluster, or joins whoever is at the very same. `key` says of what
    /// there is one change at a time, `what` all that it is to do, after "still".
    pub async fn change<T, F>(
        &self,
        key: &str,
        what: &str,
        work: impl FnOnce(Arc<dyn Volumes>) -> F,
    ) -> Result<T, Refusal>
    where
        T: Clone + Send + Sync + 'static,
        F: Future<Output = Result<T, Refusal>> + Send + 'static,
    {
        let start = |_| {
            let (place, work) =
                (self.places.clone().try_acquire_owned(), work(self.volumes.clone()));
            async move {
                let text = format!("{CHANGES_MAX} changes are in progress: try again later");
                let _place = place.map_err(|_| Refusal::new(Kind::Unavailable, text))?;
                work.await
            }
        };
        self.changes.run(key, what, start).await
    }

    /// Answers `ControllerGetCapabilities`. Publishing is offered only if the nodes are known, and
    /// modifying only if some parameter can be changed.
    pub async fn capabilities(
        self: Arc<Self>,
        _: ControllerGetCapabilitiesRequest,
    ) -> Result<ControllerGetCapabilitiesResponse, Refused> {
        use ControllerRpcType::*;
        let mut able = vec![
            CreateDeleteVolume,
            ListVolumes,
            GetCapacity,
            CreateDeleteSnapshot,
            ListSnapshots,
            CloneVolume,
            ExpandVolume,
            GetVolume,
            SingleNodeMultiWriter,
            GetSnapshot,
        ];
        if self.nodes.is_some() {
            able.extend([PublishUnpublishVolume, PublishReadonly]);
        }
        if !self.changeable.is_empty() {
            able.push(ModifyVolume);
        }
        let capability = |r#type| ControllerServiceCapability {
            rpc: Some(ControllerRpc { r#type: r#type as i32 }),
        };
        let capabilities = able.into_iter().map(capability).collect();
        Ok(ControllerGetCapabilitiesResponse { capabilities })
    }
}
