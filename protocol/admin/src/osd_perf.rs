//! `osd perf`: recent mean latencies, from the OSDs' reports to the leading monitor.

use crate::Answer;
use crate::text::Table;
use serde::{Deserialize, Serialize};

/// `osd perf`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Perf {}

/// The answer to `osd perf`: means over the last few seconds, from a request's arrival at the
/// primary to the reply. A mean is `None` without operations, or without a fresh report.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Latencies {
    /// Over the operations of all OSDs.
    pub read_latency_us: Option<u64>,
    pub write_latency_us: Option<u64>,
    /// Every OSD of the osdmap, by ID.
    pub osds: Vec<OsdLatency>,
}

/// One OSD's latencies. OSDs of release 0.1.0 report none.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct OsdLatency {
    pub id: u32,
    pub read_latency_us: Option<u64>,
    /// Includes the wait for the replicas.
    pub write_latency_us: Option<u64>,
    /// Until a write is durable on this OSD's own device, as primary or replica.
    pub commit_latency_us: Option<u64>,
}

impl Answer for Latencies {
    fn text(&self) -> String {
        let ms = |us: Option<u64>| us.map_or("-".into(), |us| format!("{:.2}", us as f64 / 1000.0));
        let mut table = Table::new(&["OSD", "READ (ms)", "WRITE (ms)", "COMMIT (ms)"]);
        for osd in &self.osds {
            let cells = [osd.read_latency_us, osd.write_latency_us, osd.commit_latency_us].map(ms);
            table.row([format!("osd.{}", osd.id)].into_iter().chain(cells));
        }
        table.row(["all".into(), ms(self.read_latency_us), ms(self.write_latency_us)]);
        table.render()
    }
}
