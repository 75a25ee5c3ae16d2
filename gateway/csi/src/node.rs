//! `csi.v1.Node`: a volume on this machine, from its device to the folders of pods.
//!
//! What is attached and mounted is asked of the kernel each time. Only aliases are stored.

mod aliases;
mod keys;
mod publish;
mod restage;
mod stage;
mod statistics;

use crate::NodeConfig;
use crate::ceph::Compatibility;
use crate::proto::*;
use crate::refused::Refused;
use nacre_node::{Joined, Mounts, Passphrases};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

pub(crate) use stage::{CLAIM, READ_ONLY};

/// The node service.
pub(crate) struct Node {
    name: String,
    volumes_max: u32,
    mounts: Arc<Mounts>,
    /// Work of the node's own, by volume: beside that of `mounts`, which it contains.
    works: Joined,
    ceph: Compatibility,
    /// The directory of the aliases.
    aliases: PathBuf,
    /// The passphrases of the staged volumes, for replacing a lost device.
    keys: Mutex<BTreeMap<String, Passphrases>>,
}

impl Node {
    /// The service for the machine that `config` describes. Registering with the kubelet is not its
    /// business.
    pub fn new(config: NodeConfig, ceph: Compatibility, aliases: PathBuf) -> Node {
        let NodeConfig { name, volumes_max, mounts, .. } = config;
        Node {
            name,
            volumes_max,
            mounts,
            works: Joined::default(),
            ceph,
            aliases,
            keys: Mutex::default(),
        }
    }

    /// Answers `NodeGetCapabilities`, with the same list on every machine.
    pub async fn capabilities(
        self: Arc<Self>,
        _: NodeGetCapabilitiesRequest,
    ) -> Result<NodeGetCapabilitiesResponse, Refused> {
        use NodeRpcType::*;
        let able = [
            StageUnstageVolume,
            GetVolumeStats,
            ExpandVolume,
            VolumeCondition,
            SingleNodeMultiWriter,
        ];
        let capability =
            |r#type| NodeServiceCapability { rpc: Some(NodeRpc { r#type: r#type as i32 }) };
        Ok(NodeGetCapabilitiesResponse { capabilities: able.map(capability).into() })
    }

    /// Answers `NodeGetInfo`: the machine's name and how many volumes it takes. There is no
    /// topology.
    pub async fn info(
        self: Arc<Self>,
        _: NodeGetInfoRequest,
    ) -> Result<NodeGetInfoResponse, Refused> {
        Ok(NodeGetInfoResponse {
            node_id: self.name.clone(),
            max_volumes_per_node: self.volumes_max.into(),
            accessible_topology: None,
        })
    }
}
