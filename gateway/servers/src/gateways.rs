//! What each kind of gateway pushes, and under which name.

use nacre_client::Cluster;
use nacre_metrics::{Samples, Source, table};
use nacre_net::host::host_name;
use nacre_node::{Condition, Devices as _, NodeGroup};

use nacre_telemetry::metrics::Pusher;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// `HOST:PORT` of the first address, or else `HOST:PATH`.
fn name(addresses: &[SocketAddr], path: Option<&Path>) -> String {
    let port = addresses.first().map(|address| address.port().to_string());
    let path = || Some(std::path::absolute(path?).ok()?.display().to_string());
    format!("{}:{}", host_name(), port.or_else(path).unwrap_or_default())
}

pub fn s3(
    cluster: Cluster,
    listen: &[SocketAddr],
    pool: &str,
    collect: impl Fn(&mut Samples) + 'static,
) -> Pusher {
    let pool = pool.to_owned();
    Pusher::start(cluster, Source::S3, &name(listen, None), move |samples| {
        samples.add(table::ceph_rgw_metadata, &[&host_name(), &pool], 1);
        collect(samples);
    })
}

pub fn nbd(
    cluster: Cluster,
    listen: &[SocketAddr],
    sockets: &[PathBuf],
    server: nacre_nbd::Server,
) -> Pusher {
    let name = name(listen, sockets.first().map(PathBuf::as_path));
    Pusher::start(cluster, Source::Nbd, &name, move |samples| {
        let stats = server.stats();
        for (metric, value) in [
            (table::nacre_nbd_connections, stats.connections),
            (table::nacre_nbd_connections_refused_total, stats.connections_refused),
            (table::nacre_nbd_requests_in_flight, stats.requests_in_flight),
            (table::nacre_nbd_request_errors_total, stats.failures),
            (table::nacre_nbd_read_bytes_total, stats.read_bytes),
            (table::nacre_nbd_written_bytes_total, stats.written_bytes),
        ] {
            samples.add_u64(metric, &[], value);
        }
        for (operation, count) in [
            ("read", stats.reads),
            ("write", stats.writes),
            ("flush", stats.flushes),
            ("trim", stats.trims),
            ("zero", stats.zeroes),
            ("other", stats.others),
        ] {
            samples.add_u64(table::nacre_nbd_requests_total, &[operation], count);
        }
        nacre_volumes::collect_metrics(samples);
    })
}

pub fn node(cluster: Cluster, name: Option<String>, node: NodeGroup) -> Pusher {
    let name = name.unwrap_or_else(host_name);
    Pusher::start_async(cluster, Source::Node, &name, async move |samples| {
        let (mut good, mut waiting, mut lost) = (0, 0, 0);
        for device in node.list().await.unwrap_or_default() {
            match device.condition {
                Condition::Good => good += 1,
                Condition::Waiting { .. } => waiting += 1,
                Condition::Lost { .. } => lost += 1,
            }
        }
        for (state, count) in [("good", good), ("waiting", waiting), ("lost", lost)] {
            samples.add(table::nacre_node_devices, &[state], count);
        }
        nacre_volumes::collect_metrics(samples);
        nacre_csi::collect_metrics(samples);
    })
}

/// Named by its pool, because a controller's pod moves between hosts.
pub fn csi(cluster: Cluster, pool: &str) -> Pusher {
    Pusher::start(cluster, Source::Csi, pool, nacre_csi::collect_metrics)
}

pub fn mount(cluster: Cluster, dir: &Path, fs: &str, evictions: u64) -> Pusher {
    let fs = fs.to_owned();
    Pusher::start(cluster, Source::Mount, &name(&[], Some(dir)), move |samples| {
        samples.add_u64(table::nacre_mount_evictions_total, &[&fs], evictions);
        nacre_fuse::collect_metrics(samples);
    })
}
