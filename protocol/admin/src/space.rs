//! Compression and fragmentation in the replies to `df` and `osd df`.

use crate::text::{Table, human_bytes};
use crate::{Answer, Command, osd};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What compression saves in one replica of a pool.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CompressedPool {
    pub pool: String,
    /// `none` if new data is no longer compressed.
    pub algorithm: String,
    /// What the pool would take without compression.
    pub plain_bytes: u64,
    pub saved_bytes: u64,
}

/// The section of `nacre df` for these pools.
pub(crate) fn compression_text(pools: &[CompressedPool]) -> String {
    if pools.is_empty() {
        return String::new();
    }
    let mut table = Table::new(&["POOL", "ALGORITHM", "PLAIN", "ON DISK", "SAVED%"]);
    for one in pools {
        table.row([
            one.pool.clone(),
            one.algorithm.clone(),
            human_bytes(one.plain_bytes),
            human_bytes(one.plain_bytes.saturating_sub(one.saved_bytes)),
            format!("{:.1}", 100.0 * one.saved_bytes as f64 / one.plain_bytes.max(1) as f64),
        ]);
    }
    format!("\ncompression, for one replica:\n{}", table.render())
}

/// All that `nacre osd df` shows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FullOsdDf {}

impl Command for FullOsdDf {
    type Answer = FullOsdSpace;
    const WORDS: &'static str = osd::Df::WORDS;
}

/// The reply to [`FullOsdDf`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FullOsdSpace {
    #[serde(flatten)]
    pub fullness: osd::Fullness,
    /// By the name of each OSD that reports it: the percentage of its free space that lies in runs
    /// of less than 1 MiB.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fragmentation: BTreeMap<String, f64>,
}

impl FullOsdSpace {
    /// The reply with these parts.
    pub fn new(fullness: osd::Fullness, fragmentation: BTreeMap<String, f64>) -> FullOsdSpace {
        FullOsdSpace { fullness, fragmentation }
    }
}

impl Answer for FullOsdSpace {
    fn text(&self) -> String {
        self.fullness.table(&self.fragmentation)
    }
}
