//! What the CSI controller tells the monitors. It needs `rwx` on the pool with the list of nodes.

use serde::{Deserialize, Serialize};

/// The pods whose volume has failed. The active controller repeats it while there are any.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReportDead {
    pub pool: String,
    pub mounts: Vec<String>,
}
