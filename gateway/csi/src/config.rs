//! What a driver's process is told at its start.

use crate::Nodes;
use nacre_node::Mounts;
use std::path::PathBuf;
use std::sync::Arc;

/// Longest name of a driver, by the protocol.
const DRIVER_BYTES_MAX: usize = 63;

/// A driver's process: controller, node, or both.
pub struct Config {
    /// What storage classes name as their provisioner, such as `csi.nacre.io`.
    pub driver: String,
    /// The driver's own version, for people.
    pub version: String,
    /// Where the services listen. Its folder is made if it is missing.
    pub socket: PathBuf,
    pub controller: Option<ControllerConfig>,
    pub node: Option<NodeConfig>,
}

/// Serves what the whole cluster needs once: two copies at most, of which one is asked.
#[derive(Default)]
pub struct ControllerConfig {
    /// Words that a storage class may use: those that `Volumes::create` knows.
    pub parameters: Vec<String>,
    /// Words that a class of attributes may use as well, which can be changed later.
    pub changeable: Vec<String>,
    /// Who knows the nodes. Only with it volumes can be published to them, which orchestrators ask
    /// for where the driver's object says `attachRequired: true`.
    pub nodes: Option<Arc<dyn Nodes>>,
}

/// Serves one machine.
pub struct NodeConfig {
    /// Shared with the machine's other doors, so that no two work on one volume at a time.
    pub mounts: Arc<Mounts>,
    /// What the orchestrator calls the machine.
    pub name: String,
    /// Most volumes that the machine can have at once.
    pub volumes_max: u32,
    /// The kubelet's folder `plugins_registry`, where it looks for drivers. It is told the path of
    /// [`Config::socket`], which must be the same for it.
    pub registry: Option<PathBuf>,
}

/// Why a driver refuses to start with the configuration that it was given.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error(
        "the driver's name {0:?} must have 1 to {DRIVER_BYTES_MAX} letters, digits, dots and \
         hyphens, and begin and end with a letter or digit"
    )]
    Driver(String),
    #[error("the node's name must have 1 to 256 bytes")]
    Node,
    #[error("neither controller nor node: there is nothing to serve")]
    Nothing,
}

impl Config {
    pub(crate) fn validate(&self) -> Result<(), ConfigError> {
        let name = self.driver.as_bytes();
        let inner = |c: &u8| c.is_ascii_alphanumeric() || matches!(c, b'-' | b'.');
        let ends = |c: Option<&u8>| c.is_some_and(u8::is_ascii_alphanumeric);
        if name.len() > DRIVER_BYTES_MAX
            || !name.iter().all(inner)
            || !ends(name.first())
            || !ends(name.last())
        {
            return Err(ConfigError::Driver(self.driver.clone()));
        }
        if self.node.as_ref().is_some_and(|node| crate::check::node(&node.name).is_err()) {
            return Err(ConfigError::Node);
        }
        if self.controller.is_none() && self.node.is_none() {
            return Err(ConfigError::Nothing);
        }
        Ok(())
    }
}
