//! The definition of a metric.

use serde::{Deserialize, Serialize};

/// One row of the [table](crate::table).
#[derive(Debug)]
pub struct Metric {
    pub name: &'static str,
    pub kind: Kind,
    pub source: Source,
    /// Without those that identify the process.
    pub labels: &'static [&'static str],
    pub help: &'static str,
}

/// Prometheus's metric types.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Counter,
    Gauge,
    Histogram,
}

/// What a metric describes, and so which process may report it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Source {
    Cluster,
    /// What the exporting monitor knows about another process.
    Exporter,
    Process,
    Mon,
    Osd,
    Mds,
    S3,
    Nbd,
    Image,
    Node,
    Csi,
    Mount,
}

impl Source {
    /// The first part of `ceph_daemon` for processes that push their samples; `None` for the rest.
    pub fn push_prefix(self) -> Option<&'static str> {
        match self {
            Source::Mds => Some("mds"),
            Source::S3 => Some("rgw"),
            Source::Nbd => Some("nbd"),
            Source::Node => Some("node"),
            Source::Csi => Some("csi"),
            Source::Mount => Some("mount"),
            _ => None,
        }
    }

    pub(crate) fn may_report(self, metric: &Metric) -> bool {
        use Source::{Csi, Image, Nbd, Node, Process};
        metric.source == self
            || matches!((self, metric.source), (_, Process) | (Nbd | Node, Image) | (Node, Csi))
    }
}

impl Metric {
    /// The type in the text format. Prometheus reserves `_total` for counters and requires it of
    /// them, so Ceph's names that break this rule are `untyped`. Queries do not depend on the type.
    pub fn exposed_type(&self) -> &'static str {
        match (self.kind, self.name.ends_with("_total")) {
            (Kind::Counter, true) => "counter",
            (Kind::Gauge, false) => "gauge",
            (Kind::Histogram, _) => "histogram",
            _ => "untyped",
        }
    }
}
