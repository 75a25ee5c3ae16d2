//! An OSD's side: it answers a monitor's request for its samples.

use nacre_admin::osd_daemon::perf::{Counters, LATENCY_BOUNDS_US, Perf};
use nacre_metrics::{Histogram, Samples, table};
use nacre_osd::{Osd, OsdEffect, OsdEvent};
use nacre_store::ObjectStore;
use nacre_telemetry::metrics::process;
use nacre_telemetry::metrics::protocol::OSD_COMMAND;
use nacre_types::{Epoch, Instant, Outbox};
use nacre_wire::messages::PgAdminReply;
use nacre_wire::{Address, Message, Packet};
use rustix::fs::{major, minor};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;

/// Replies if the event is a monitor's request, and returns whether it was.
#[inline]
pub fn serve(
    osd: &Osd<impl ObjectStore>,
    now: Instant,
    event: &OsdEvent,
    constant: &Samples,
    out: &mut Outbox<OsdEffect>,
) -> bool {
    let OsdEvent::Received { from, packet } = event else { return false };
    let is_request: bool = matches!(&packet.message, Message::PgAdmin(it) if it.command == OSD_COMMAND)
        && osd.is_monitor(&from.entity);
    if is_request {
        let reply: PgAdminReply = reply(&osd.perf(now, &Perf::default()), constant.clone());
        let packet = Packet::new(Epoch::ZERO, reply).request(packet.request);
        out.push(OsdEffect::Send { to: Address::Session(from.session), packet });
    }
    is_request
}

/// Adds what only the process knows to the OSD's counters.
#[cold]
fn reply(counters: &Counters, mut samples: Samples) -> PgAdminReply {
    process::collect(&mut samples);
    collect(counters, &mut samples);
    let json = serde_json::to_string(&samples).expect("it has no maps");
    PgAdminReply { json, ..PgAdminReply::default() }
}

fn collect(counters: &Counters, samples: &mut Samples) {
    let Counters { client, store, queues, .. } = counters;
    for (metric, value) in [
        (table::ceph_osd_op, client.reads + client.writes),
        (table::ceph_osd_op_r, client.reads),
        (table::ceph_osd_op_r_out_bytes, client.read_bytes),
        (table::ceph_osd_op_r_latency_count, client.reads),
        (table::ceph_osd_op_w, client.writes),
        (table::ceph_osd_op_w_in_bytes, client.write_bytes),
        (table::ceph_osd_op_w_latency_count, client.writes),
        (table::ceph_osd_op_wip, queues.ops),
        (table::ceph_osd_recovery_ops, counters.recovered_objects),
        (table::ceph_osd_recovery_bytes, counters.recovered_bytes),
        (table::nacre_osd_op_errors_total, counters.failed_ops),
        (table::nacre_osd_queued_bytes, queues.bytes),
        (table::nacre_osd_store_transactions_total, store.transactions),
        (table::nacre_osd_store_journal_bytes_total, store.journal_bytes),
        (table::nacre_osd_store_flushes_total, store.flushes),
        (table::nacre_osd_store_read_bytes_total, store.read_bytes),
    ] {
        samples.add_u64(metric, &[], value);
    }
    samples.add_u64(table::ceph_daemon_health_metrics, &["SLOW_OPS"], queues.slow_ops);
    let (reads, writes) = (counters.read_latency_buckets, counters.write_latency_buckets);
    for (operation, sum, sum_ns, counts) in [
        ("read", table::ceph_osd_op_r_latency_sum, client.read_latency_ns, reads),
        ("write", table::ceph_osd_op_w_latency_sum, client.write_latency_ns, writes),
    ] {
        let sum_seconds = sum_ns as f64 / 1e9;
        samples.add(sum, &[], sum_seconds);
        let bounds_seconds = LATENCY_BOUNDS_US.map(|us| us as f64 / 1e6).into();
        let histogram = Histogram { bounds_seconds, counts: counts.into(), sum_seconds };
        samples.add_histogram(table::nacre_osd_op_duration_seconds, &[operation], histogram);
    }
}

/// The samples that join an OSD to the node exporter's series of its disk, if it has one.
pub fn disk_occupation(host: &str, data: &Path) -> Samples {
    let mut samples = Samples::default();
    if let Some(disk) = disk_of(data) {
        samples.add(table::ceph_disk_occupation, &[host, &disk], 1);
        samples.add(table::ceph_disk_occupation_human, &[host, &disk], 1);
    }
    samples
}

/// The whole disk of a device or a file. The node exporter leaves partitions out.
fn disk_of(path: &Path) -> Option<String> {
    let file = path.metadata().ok()?;
    let number = if file.file_type().is_block_device() { file.rdev() } else { file.dev() };
    let link = format!("/sys/dev/block/{}:{}", major(number), minor(number));
    let mut device = std::fs::canonicalize(link).ok()?;
    if device.join("partition").exists() {
        device.pop();
    }
    Some(format!("/dev/{}", device.file_name()?.display()))
}
