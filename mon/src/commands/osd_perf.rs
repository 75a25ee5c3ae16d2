//! `osd perf`: mean latencies by OSD and for the cluster.

use super::Context;
use crate::service::Service;
use nacre_admin::osd_perf::{Latencies, OsdLatency};

pub(super) fn latencies(state: &Service, context: &Context<'_>) -> Latencies {
    let recent = |id| context.memory.latency(context.now, id);
    let sums: Vec<_> = state.osdmap.osds().map(|(id, _)| (id, recent(id))).collect();
    let osds = sums.iter().map(|(id, sums)| OsdLatency {
        id: id.0,
        read_latency_us: mean_us([(sums.reads, sums.read_ns)]),
        write_latency_us: mean_us([(sums.writes, sums.write_ns)]),
        commit_latency_us: mean_us([(sums.commits, sums.commit_ns)]),
    });
    Latencies {
        read_latency_us: mean_us(sums.iter().map(|(_, sums)| (sums.reads, sums.read_ns))),
        write_latency_us: mean_us(sums.iter().map(|(_, sums)| (sums.writes, sums.write_ns))),
        osds: osds.collect(),
    }
}

/// The mean over pairs of an operation count and those operations' total nanoseconds.
fn mean_us(sums: impl IntoIterator<Item = (u64, u64)>) -> Option<u64> {
    let (mut count, mut ns) = (0, 0);
    for sum in sums {
        count += u128::from(sum.0);
        ns += u128::from(sum.1);
    }
    ns.checked_div(count * 1000).and_then(|us| us.try_into().ok())
}
