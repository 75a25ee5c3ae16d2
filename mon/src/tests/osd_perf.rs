//! `osd perf`: means are recent, weighted by operations, and absent where nothing is known.

use super::harness::World;
use super::risks::{report, world};
use nacre_wire::messages::{LatencySums, OsdStats};
use serde_json::{Value, json};
use std::time::Duration;

/// Three seconds later, osd.0 and osd.1 report these totals of writes and milliseconds.
fn after_writes(world: &mut World, totals: [(u64, u64); 2]) -> Value {
    world.run(Duration::from_secs(3));
    for (osd, (writes, ms)) in (0..).zip(totals) {
        let write_ns = ms * 1_000_000;
        let sums = LatencySums {
            writes,
            write_ns,
            commits: writes * 2,
            commit_ns: write_ns,
            ..LatencySums::default()
        };
        report(world, OsdStats { osd, latency: Some(sums), ..OsdStats::default() });
    }
    report(world, OsdStats { osd: 2, ..OsdStats::default() });
    world.ok(json!({"prefix": "osd perf"}))
}

#[test]
fn means_cover_the_last_window_only() {
    let world = &mut world(&["h1", "h2", "h3"]);
    let unknown = after_writes(world, [(1000, 90_000), (0, 0)]);
    assert_eq!(unknown["write_latency_us"], Value::Null, "a first report has no window");
    let osd = |id: u32, write: Option<u64>, commit: Option<u64>| json!({"id": id, "read_latency_us": null, "write_latency_us": write, "commit_latency_us": commit});
    let osds = [osd(0, Some(1000), Some(500)), osd(1, Some(5000), Some(2500)), osd(2, None, None)];
    assert_eq!(
        after_writes(world, [(1030, 90_030), (10, 50)]),
        json!({"read_latency_us": null, "write_latency_us": 2000, "osds": osds})
    );
    assert_eq!(after_writes(world, [(1030, 90_030), (10, 50)]), unknown, "idle");
    assert_eq!(after_writes(world, [(1031, 1), (5, 60)]), unknown, "sums fell");
    assert_eq!(after_writes(world, [(1032, 8), (5, 60)])["write_latency_us"], 7000);
    world.run(Duration::from_secs(10));
    assert_eq!(world.ok(json!({"prefix": "osd perf"})), unknown, "stale");
}
