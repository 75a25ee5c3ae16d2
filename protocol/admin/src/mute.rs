//! Muting health checks.

use serde::{Deserialize, Serialize};

/// Excludes a failing check from the cluster's health, until it gets worse or passes, or time is up.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Mute {
    pub code: String,
    pub seconds: u64,
}

/// Ends a mute.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Unmute {
    pub code: String,
}
