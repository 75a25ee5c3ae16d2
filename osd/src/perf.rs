//! Cumulative performance counters: for the OSD, for each pool, and for a bounded number of images.
//!
//! Counting an operation reads no clock, and allocates only for a new pool or image. Latency sums
//! wrap at 2^64 ns, which a monitoring system takes for a restart.

#[cfg(test)]
mod tests;

use nacre_admin::osd_daemon::perf::{Counters, IMAGES_MAX, ImageIo, Io, LATENCY_BOUNDS_US, PoolIo};
use nacre_types::{Instant, ObjectId, PoolId};
use nacre_wire::ErrorCode;
use nacre_wire::messages::LatencySums;
use std::collections::BTreeMap;
use std::time::Duration;

/// A full table drops the images that were idle for this long, which is many scrape intervals.
const IMAGE_IDLE: Duration = Duration::from_secs(600);
/// Clients choose object names. A longer ID is not a real image's, and gets no row.
const IMAGE_ID_BYTES_MAX: usize = 64;

/// A client operation that has ended.
pub(crate) struct CompletedOp<'a> {
    pub object: &'a ObjectId,
    pub write: bool,
    pub bytes: u64,
    pub latency: Duration,
    pub code: ErrorCode,
}

#[derive(Debug, Default)]
pub(crate) struct PerfCounters {
    /// Without pools and images.
    totals: Counters,
    pools: BTreeMap<PoolId, PoolCounters>,
    image_count: usize,
    last_generation: u64,
}

#[derive(Debug, Default)]
struct PoolCounters {
    io: Io,
    other_images: Io,
    /// By namespace, then ID, so that a lookup needs no owned key.
    images: BTreeMap<String, BTreeMap<String, ImageCounters>>,
}

#[derive(Debug)]
struct ImageCounters {
    generation: u64,
    last_op: Instant,
    io: Io,
}

impl PerfCounters {
    pub fn client_op(&mut self, now: Instant, op: &CompletedOp<'_>) {
        use ErrorCode::{Internal, Io as IoError, NoSpace, QuotaExceeded};
        let totals = &mut self.totals;
        op.add_to(&mut totals.client);
        totals.failed_ops +=
            u64::from(matches!(op.code, IoError | Internal | NoSpace | QuotaExceeded));
        let buckets = match op.write {
            true => &mut totals.write_latency_buckets,
            false => &mut totals.read_latency_buckets,
        };
        let ns = op.latency.as_nanos() as u64;
        buckets[LATENCY_BOUNDS_US.partition_point(|us| us * 1000 < ns)] += 1;

        let pool = self.pools.entry(op.object.pool).or_default();
        op.add_to(&mut pool.io);
        let Some(id) = op.image_id() else { return };
        let namespace = &op.object.namespace;
        if let Some(image) = pool.images.get_mut(namespace).and_then(|images| images.get_mut(id)) {
            image.last_op = now;
            op.add_to(&mut image.io);
        } else if self.image_count < IMAGES_MAX && id.len() <= IMAGE_ID_BYTES_MAX {
            self.image_count += 1;
            self.last_generation += 1;
            let mut image =
                ImageCounters { generation: self.last_generation, last_op: now, io: Io::default() };
            op.add_to(&mut image.io);
            pool.images.entry(namespace.clone()).or_default().insert(id.into(), image);
        } else {
            op.add_to(&mut pool.other_images);
        }
    }

    /// A write became durable on this OSD.
    pub fn committed(&mut self, latency: Duration) {
        let totals = &mut self.totals;
        totals.commits += 1;
        totals.commit_latency_ns = totals.commit_latency_ns.wrapping_add(latency.as_nanos() as u64);
    }

    pub fn object_recovered(&mut self) {
        self.totals.recovered_objects += 1;
    }

    pub fn recovery_sent(&mut self, bytes: u64) {
        self.totals.recovered_bytes += bytes;
    }

    /// Drops removed pools and, if the table is full, idle images.
    pub fn prune(&mut self, now: Instant, pool_exists: impl Fn(PoolId) -> bool) {
        self.pools.retain(|&pool, _| pool_exists(pool));
        if self.image_count >= IMAGES_MAX {
            for pool in self.pools.values_mut() {
                pool.images.retain(|_, images| {
                    images.retain(|_, image| now.since(image.last_op) < IMAGE_IDLE);
                    !images.is_empty()
                });
            }
        }
        self.image_count =
            self.pools.values().flat_map(|pool| pool.images.values()).map(BTreeMap::len).sum();
    }

    /// The part that the monitors receive.
    pub fn latency_sums(&self) -> LatencySums {
        let Counters { client, commits, commit_latency_ns, .. } = self.totals;
        LatencySums {
            reads: client.reads,
            read_ns: client.read_latency_ns,
            writes: client.writes,
            write_ns: client.write_latency_ns,
            commits,
            commit_ns: commit_latency_ns,
        }
    }

    /// Everything that is counted here. The caller adds identity, queues and store.
    pub fn snapshot(&self, with_images: bool) -> Counters {
        let mut counters = self.totals.clone();
        for (&PoolId(pool), counted) in &self.pools {
            counters.pools.push(PoolIo {
                pool,
                io: counted.io,
                other_images: counted.other_images,
            });
            for (namespace, images) in counted.images.iter().filter(|_| with_images) {
                counters.images.extend(images.iter().map(|(id, image)| ImageIo {
                    pool,
                    namespace: namespace.clone(),
                    id: id.clone(),
                    generation: image.generation,
                    io: image.io,
                }));
            }
        }
        counters
    }
}

impl CompletedOp<'_> {
    fn add_to(&self, io: &mut Io) {
        let (ops, bytes, ns) = match self.write {
            true => (&mut io.writes, &mut io.write_bytes, &mut io.write_latency_ns),
            false => (&mut io.reads, &mut io.read_bytes, &mut io.read_latency_ns),
        };
        *ops += 1;
        *bytes += self.bytes;
        *ns = ns.wrapping_add(self.latency.as_nanos() as u64);
    }

    /// Lock renewals and other operations on the header are not an image's I/O.
    fn image_id(&self) -> Option<&str> {
        self.object.series().filter(|_| !self.object.name.starts_with("header."))
    }
}
