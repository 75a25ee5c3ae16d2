//! The S3 workloads. All bodies are incompressible and differ, because Garage deduplicates.

use super::options::Options;
use super::systems::Cluster;
use super::usage::Measurement;
use super::{run_in, sample};
use crate::perf::endpoint::{Connection, Endpoint};
use crate::perf::side::Sample;
use anyhow::{Context as _, ensure};
use nacre_tests::cluster::wait_for;
use nacre_tests::sample::noise;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

const CONNECTIONS: usize = 16;
/// Objects that repeated GETs read, at scale 1.
const WORKING_SET: u64 = 32;
/// A body has a unique stamp at every multiple of this offset, which a GET checks.
const STAMP_INTERVAL: usize = 256 << 10;

#[derive(Clone, Copy, PartialEq)]
pub enum Request {
    Put,
    /// Reads each object of the round once, with an empty page cache.
    ColdGet,
    /// Reads the working set repeatedly.
    Get,
}

/// In bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Size {
    Small = 4 << 10,
    Medium = 1 << 20,
    Large = 256 << 20,
}

pub struct Bucket {
    endpoint: Endpoint,
    /// Number of objects, by size and round.
    stored: BTreeMap<(Size, u32), u64>,
}

impl Bucket {
    /// Returns when the bucket accepts objects.
    pub fn create(name: &'static str, url: &str) -> anyhow::Result<Bucket> {
        let endpoint = Endpoint::parse(name, url)?;
        for (path, body) in [("/perf", &[][..]), ("/perf/first", &noise(1, 1 << 20))] {
            wait_for(path, Duration::from_secs(60), || {
                let (status, reply) = Connection::open(&endpoint)?.ask("PUT", path, "", body)?;
                ensure!(
                    matches!(status, 200 | 409),
                    "{status}: {}",
                    String::from_utf8_lossy(&reply)
                );
                Ok(true)
            })?;
        }
        Ok(Bucket { endpoint, stored: BTreeMap::new() })
    }
}

pub fn measure(
    cluster: &mut Cluster,
    request: Request,
    size: Size,
    round: u32,
    options: &Options,
) -> anyhow::Result<Measurement> {
    let Bucket { endpoint, stored } = cluster.bucket.as_mut().context("no S3 endpoint")?;
    let scale = u64::from(options.scale);
    let (connections, objects, duration) = match size {
        Size::Large => (1, scale, Duration::ZERO),
        _ => (CONNECTIONS, WORKING_SET * scale, options.duration * options.scale),
    };
    let pattern = noise(1, STAMP_INTERVAL.min(size as usize));
    let mut clients = Vec::new();
    for _ in 0..connections {
        let body = pattern.repeat(size as usize / pattern.len());
        clients.push(Client { connection: Connection::open(endpoint)?, body, round });
    }
    let count = match stored.get(&(size, round)) {
        Some(&count) => count,
        None => {
            let puts =
                cluster.daemons.measure(|| run(&mut clients, objects, duration, Client::put))?;
            stored.insert((size, round), puts.sample.ops as u64);
            if request == Request::Put {
                return Ok(puts);
            }
            puts.sample.ops as u64
        }
    };
    if request == Request::ColdGet {
        run_in(cluster.dir.path(), "sync --file-system .")?;
        std::fs::write("/proc/sys/vm/drop_caches", "1").context("cannot drop the page cache")?;
        return cluster.daemons.measure(|| run(&mut clients, count, Duration::ZERO, Client::get));
    }
    let get = |client: &mut Client<'_>, index| client.get(index % objects);
    run(&mut clients, 2 * objects, Duration::ZERO, get)?;
    cluster.daemons.measure(|| run(&mut clients, objects, options.duration, get))
}

/// Sends at least `count` requests, for at least `duration`, numbered from 0 without gaps.
fn run<'a>(
    clients: &mut [Client<'a>],
    count: u64,
    duration: Duration,
    request: impl Fn(&mut Client<'a>, u64) -> anyhow::Result<()> + Sync,
) -> anyhow::Result<Sample> {
    let (began, next) = (Instant::now(), AtomicU64::new(0));
    let advance = |index| (index < count || began.elapsed() < duration).then_some(index + 1);
    let work = &|client: &mut Client<'a>| {
        let mut latencies = Vec::new();
        while let Ok(index) = next.try_update(Ordering::Relaxed, Ordering::Relaxed, advance) {
            let sent = Instant::now();
            request(client, index)?;
            latencies.push(sent.elapsed());
        }
        anyhow::Ok(latencies)
    };
    let latencies: anyhow::Result<Vec<_>> = std::thread::scope(|scope| {
        let threads: Vec<_> =
            clients.iter_mut().map(|client| scope.spawn(move || work(client))).collect();
        threads.into_iter().map(|thread| thread.join().expect("no panic")).collect()
    });
    sample(began, latencies?.concat())
}

struct Client<'a> {
    connection: Connection<'a>,
    body: Vec<u8>,
    round: u32,
}

impl Client<'_> {
    fn path(&self, index: u64) -> String {
        format!("/perf/{}/{}/{index:09}", self.body.len(), self.round)
    }

    fn put(&mut self, index: u64) -> anyhow::Result<()> {
        let path = self.path(index);
        for (number, chunk) in self.body.chunks_mut(STAMP_INTERVAL).enumerate() {
            let stamp = stamp(&path, number);
            chunk[..stamp.len()].copy_from_slice(&stamp);
        }
        let (status, reply) = self.connection.ask("PUT", &path, "", &self.body)?;
        ensure!(status == 200, "PUT {path}: {status} {}", String::from_utf8_lossy(&reply));
        Ok(())
    }

    fn get(&mut self, index: u64) -> anyhow::Result<()> {
        let path = self.path(index);
        self.connection.get_into(&path, &mut self.body)?;
        for (number, chunk) in self.body.chunks(STAMP_INTERVAL).enumerate() {
            ensure!(chunk.starts_with(&stamp(&path, number)), "GET {path} returned wrong data");
        }
        Ok(())
    }
}

fn stamp(path: &str, chunk: usize) -> Vec<u8> {
    format!("{path} {chunk}\n").into_bytes()
}
