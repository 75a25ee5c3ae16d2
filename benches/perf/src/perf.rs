//! `cargo xtask perf`: what takes a cluster and minutes to measure. It prints figures and ratios;
//! nothing here fails on a clock.

mod ageing;
mod backup;
mod balancer;
mod buckets;
mod clones;
mod console;
mod counts;
mod dashboard;
mod delayed_disk;
mod endpoint;
mod erasure;
mod files;
mod floor;
mod images;
mod keys;
mod latency;
mod library;
mod meter;
mod metrics;
mod monitors;
mod peers;
mod qos;
mod recovery;
mod side;
mod split;
mod startup;
mod subvolumes;
mod teams;
mod threads;
mod versus;

use anyhow::{Context as _, bail, ensure};
use serde_json::Value;
use std::process::ExitCode;

const USAGE: &str = "\
usage:
  cargo xtask perf peers    [--help]
      block, file and S3 workloads beside Ceph, MinIO, Garage and SeaweedFS, which it starts
  cargo xtask perf erasure  [space | the options of peers]
      coded pools beside Ceph's and MinIO's; without --cells, also their space and the codec beside ISA-L
  cargo xtask perf images   --peer DIR/ceph.conf [--seconds S] [--size 1G] [--rounds N]
      block loads beside Ceph's image rbd/bench, natively and over NBD; prints JSON for `plot`
  cargo xtask perf ageing   [--seconds S] [--size 1G] [--snapshots N]
      the same loads on a fresh image, after overwriting it twice at random, and with N snapshots
  cargo xtask perf backup   [--seconds S] [--size 1G] [--files N]
      backups and restores beside restic, mirroring beside rbd-mirror, their memory, and clients' p99
  cargo xtask perf balancer
      planning time and map size at 10,000 OSDs, and evenness beside `osdmaptool --upmap`
  cargo xtask perf build    [--base COMMIT] [--only head] [--ci]
      times of `./x up`, an edit and `./x test` from empty caches, beside an earlier commit
  cargo xtask perf clones
      how long a clone of 100 GiB takes, and the first write to each of its objects
  cargo xtask perf counts   [--seconds S] [--size 1G]
      CPU time, system calls, packets, instructions and allocations of a block request, beside their floor
  cargo xtask perf recovery [--seconds S] [--size 1G] [--peer DIR/ceph.conf]
      how fast a member that was away, and one that is new, is filled, and how a client fares meanwhile
  cargo xtask perf qos      [--seconds S] [--size 1G] [--rounds N]
      how exactly limits hold, a quiet tenant beside a busy one here and on Ceph, and the cost of QoS
  cargo xtask perf split    [--seconds S]
      the slowest write while a pool grows from 8 to 256 PGs, and without a split
  cargo xtask perf movement [--seconds S] [--size 1G]
      clients' p99 on twelve OSDs, idle and while three are drained or refilled
  cargo xtask perf slow-disk [--seconds S] [--size 1G]
      the same with one disk delayed by 200 ms; needs FUSE, nbdfuse and qemu-nbd
  cargo xtask perf monitors [--seconds S] [--subscribers N]
      changes of the map a second, and how long an epoch takes to N clients
  cargo xtask perf files    [--seconds S] [--peer DIR]
      files made, looked at, written, unpacked and removed, also in DIR of another file system
  cargo xtask perf subvolumes [--rounds N] [--files N] [--subvolumes N]
      subvolumes, snapshots and clones of 10 and 100,000 files beside btrfs; MDS memory with 1,000 idle ones
  cargo xtask perf s3       [--seconds S] [--rounds N] [--peer http://ACCESS_KEY:SECRET_KEY@HOST:PORT]
      objects put, read and listed, also at another endpoint
  cargo xtask perf keys     [--keys N]
      lists of 1,000 keys in a bucket of ten thousand, and in one of N, ten million unless given
  cargo xtask perf teams    [--seconds S] [--rounds N]
      small PUTs and GETs of a user with ten policies and notifications, beside an account's without
  cargo xtask perf console  [--keys N]
      how long Chromium takes to open a folder among N keys, a million unless given
  cargo xtask perf library  [--seconds S] [--size 1G] [--rounds N]
      4 KiB random reads and writes through the Rust library, in turns with `nacre image bench`
  cargo xtask perf threads  [--seconds S]
      each thread's share of the CPU time of a library client, mount, node daemon, NBD server and S3 gateway
  cargo xtask perf dashboard [--seconds S] [--rounds N] [--views N]
      with 1,000 OSDs and 10,000 images: page times, commands beside 64 viewers, memory after N views
  cargo xtask perf metrics  [--seconds S] [--size 1G] [--rounds N]
      4 KiB writes with and without scraping, and the CPU time of one scrape
  cargo xtask perf startup  [--seconds S] [--size 1G]
      the start of a new cluster, its memory and CPU when idle, and memory after random writes
  cargo xtask perf versus   --peer PROGRAM [--seconds S] [--size 1G] [--rounds N]
      the same loads on this build and on another one
  --set KEY=VALUE   a setting of our OSDs, as `nacre config set osd` takes it";

pub struct Args {
    /// Of one measurement.
    seconds: f64,
    /// Of the image.
    size: String,
    snapshots: u32,
    subscribers: u32,
    keys: u64,
    views: u32,
    files: usize,
    subvolumes: usize,
    rounds: usize,
    peer: Option<String>,
    /// Settings of our OSDs.
    set: Vec<(String, String)>,
}

pub fn main(words: &[&str]) -> anyhow::Result<ExitCode> {
    let Some((&what, words)) = words.split_first() else { bail!(USAGE) };
    if what == "peers" {
        return peers::main(words);
    }
    if what == "erasure" {
        return erasure::main(words);
    }
    if what == "balancer" {
        ensure!(words.is_empty(), "'balancer' takes no options");
        return balancer::run().map(|()| ExitCode::SUCCESS);
    }
    let mut args = Args {
        seconds: 6.0,
        size: "1G".into(),
        snapshots: 100,
        subscribers: 100,
        keys: if what == "console" { 1_000_000 } else { 10_000_000 },
        views: 100_000,
        files: 100_000,
        subvolumes: 1000,
        rounds: if what == "s3" { 5 } else { 10 },
        peer: None,
        set: Vec::new(),
    };
    let mut words = words.iter();
    while let Some(&word) = words.next() {
        let value = *words.next().with_context(|| format!("{word} needs a value"))?;
        match word {
            "--seconds" => args.seconds = value.parse().context("--seconds")?,
            "--size" => args.size = value.into(),
            "--snapshots" => args.snapshots = value.parse().context("--snapshots")?,
            "--subscribers" => args.subscribers = value.parse().context("--subscribers")?,
            "--keys" => args.keys = value.parse().context("--keys")?,
            "--views" => args.views = value.parse().context("--views")?,
            "--files" => args.files = value.parse().context("--files")?,
            "--subvolumes" => args.subvolumes = value.parse().context("--subvolumes")?,
            "--rounds" => args.rounds = value.parse().context("--rounds")?,
            "--peer" => args.peer = Some(value.into()),
            "--set" => {
                let (key, value) = value.split_once('=').context("--set wants KEY=VALUE")?;
                args.set.push((key.into(), value.into()));
            }
            _ => bail!("'{word}' is not an option of 'perf'\n{USAGE}"),
        }
    }
    ensure!(args.seconds >= 1.0, "--seconds must be at least 1");
    ensure!((1..=4000).contains(&args.subscribers), "--subscribers must be 1 to 4000");
    ensure!(args.keys >= keys::FEW, "--keys must be at least {}", keys::FEW);
    ensure!(args.rounds >= 2, "--rounds must be at least 2");
    ensure!(args.files > subvolumes::FEW_FILES, "--files must exceed {}", subvolumes::FEW_FILES);
    let has_peer = matches!(what, "images" | "recovery" | "files" | "s3" | "versus");
    ensure!(has_peer || args.peer.is_none(), "'{what}' has no peer");
    let has_settings = !matches!(what, "monitors" | "dashboard" | "subvolumes");
    ensure!(has_settings || args.set.is_empty(), "'{what}' takes no settings of OSDs");
    nacre_tests::tool::use_binary(crate::release::nacre()?);
    match what {
        "ageing" => ageing::run(&args),
        "backup" => backup::measure(&args),
        "clones" => clones::run(&args),
        "console" => console::run(&args),
        "counts" => counts::measure(&args),
        "dashboard" => dashboard::run(&args),
        "metrics" => metrics::run(&args),
        "qos" => qos::measure(&args),
        "split" => split::run(&args),
        "startup" => startup::run(&args),
        "subvolumes" => subvolumes::measure(&args),
        "recovery" => recovery::run(&args),
        "movement" => latency::movement(&args),
        "slow-disk" => latency::slow_disk(&args),
        "monitors" => monitors::run(&args),
        "files" => files::run_all(&args),
        "images" => images::run(&args),
        "keys" => keys::run(&args),
        "library" => library::run(&args),
        "teams" => teams::run(&args),
        "threads" => threads::run(&args),
        "versus" => versus::run(&args),
        "s3" => buckets::run(&args),
        _ => bail!("there is no measurement '{what}'\n{USAGE}"),
    }?;
    Ok(ExitCode::SUCCESS)
}

/// A figure that a program told in JSON.
fn number(told: &Value, pointer: &str) -> anyhow::Result<f64> {
    told.pointer(pointer)
        .and_then(Value::as_f64)
        .with_context(|| format!("no number {pointer} in {told}"))
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or_default()
}
