//! What an S3 client with several connections gets: from our gateway, and from another endpoint.

use super::endpoint::{Connection, Endpoint, serve};
use super::versus::mean_ratio;
use super::{Args, median};
use anyhow::{Context as _, ensure};
use nacre_tests::cluster::Cluster;
use nacre_tests::tool;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

const CONNECTIONS: usize = 16;
const BUCKET: &str = "perf";
/// A bucket of our gateway whose default is SSE-S3.
const ENCRYPTED: &str = "perf-encrypted";
const ENCRYPTION: &str = "<ServerSideEncryptionConfiguration><Rule>\
    <ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm>\
    </ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";

/// One kind of request.
#[derive(Clone, Copy)]
pub enum Load {
    Put(usize),
    /// Of those that were put before, each once: no earlier read has left it in a cache.
    FirstGet(usize),
    /// The same again and again.
    Get(usize),
    List,
}

impl Load {
    fn name(self) -> String {
        let size = |bytes: usize| match bytes >> 20 {
            0 => format!("{} KiB", bytes >> 10),
            mib => format!("{mib} MiB"),
        };
        match self {
            Load::Put(bytes) => format!("put {}", size(bytes)),
            Load::Get(bytes) => format!("get {}", size(bytes)),
            Load::FirstGet(bytes) => format!("first get {}", size(bytes)),
            Load::List => "list 1,000 keys".into(),
        }
    }
}

#[derive(Clone, Copy)]
pub struct Sample {
    pub per_second: f64,
    p50_ms: f64,
    p99_ms: f64,
}

pub fn load(
    (endpoint, bucket): (&Endpoint, &str),
    load: Load,
    round: usize,
    puts: &AtomicUsize,
    limit: Duration,
) -> anyhow::Result<Sample> {
    let (began, next) = (Instant::now(), AtomicUsize::new(0));
    let work = || {
        let mut connection = Connection::open(endpoint)?;
        let mut times = Vec::new();
        let body = vec![7; if let Load::Put(bytes) = load { bytes } else { 0 }];
        while began.elapsed() < limit {
            let (at, before) = (next.fetch_add(1, Ordering::Relaxed), Instant::now());
            let key = |bytes: usize, at: usize| format!("/{bucket}/{bytes}/{round}/{at:09}");
            let (status, got) = match load {
                Load::Put(bytes) => connection.ask("PUT", &key(bytes, at), "", &body)?,
                Load::FirstGet(_) if at >= puts.load(Ordering::Relaxed) => break,
                Load::FirstGet(bytes) | Load::Get(bytes) => {
                    let at = at % puts.load(Ordering::Relaxed).max(1);
                    connection.ask("GET", &key(bytes, at), "", &[])?
                }
                Load::List => connection.ask(
                    "GET",
                    &format!("/{bucket}"),
                    "list-type=2&max-keys=1000",
                    &[],
                )?,
            };
            let length = got.len();
            ensure!(status == 200, "{} answered {status}", load.name());
            if let Load::FirstGet(bytes) | Load::Get(bytes) = load {
                ensure!(bytes == length, "{length} bytes came");
            }
            times.push(before.elapsed().as_secs_f64() * 1e3);
        }
        anyhow::Ok(times)
    };
    let times = std::thread::scope(|scope| {
        let running: Vec<_> = (0..CONNECTIONS).map(|_| scope.spawn(work)).collect();
        let join = |thread: std::thread::ScopedJoinHandle<'_, _>| thread.join().expect("no panic");
        running.into_iter().map(join).collect::<anyhow::Result<Vec<_>>>()
    })?;
    let seconds = began.elapsed().as_secs_f64();
    if matches!(load, Load::Put(_)) {
        // The last ones may not all have been put.
        puts.store(next.load(Ordering::Relaxed).saturating_sub(CONNECTIONS), Ordering::Relaxed);
    }
    let mut times = times.concat();
    times.sort_by(f64::total_cmp);
    let part = |of: f64| times.get((times.len() as f64 * of) as usize).copied().unwrap_or_default();
    let per_second = times.len() as f64 / seconds;
    Ok(Sample { per_second, p50_ms: part(0.5), p99_ms: part(0.99) })
}

/// Writes each OSD's file onto itself, so that it behaves as a device does. The first write to a
/// block that is only reserved costs the file system below a commit, and puts make no others.
pub fn write_stores(cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.kill_everything()?;
    for osd in cluster.daemons()?.iter().filter(|name| name.starts_with("osd.")) {
        let copy = "if=data of=data bs=16M iflag=direct oflag=direct conv=notrunc,fsync";
        tool::run(Command::new("dd").args(copy.split(' ')).current_dir(cluster.dir().join(osd)))?;
    }
    cluster.dev_up(&[])
}

pub fn run(args: &Args) -> anyhow::Result<()> {
    let mut cluster = Cluster::up(&["--osds", "3", "--size", "8G"])?;
    write_stores(&mut cluster)?;
    let (_gateway, ours) = serve(&cluster)?;
    let peer = args.peer.as_ref().map(|url| Endpoint::parse("peer", url)).transpose()?;
    let mut sides = vec![(&ours, BUCKET), (&ours, ENCRYPTED)];
    sides.extend(peer.iter().map(|peer| (peer, BUCKET)));
    for (side, bucket) in &sides {
        let made = Connection::open(side)?.ask("PUT", &format!("/{bucket}"), "", &[])?.0;
        ensure!(matches!(made, 200 | 409), "making a bucket was answered {made}");
    }
    let set = Connection::open(&ours)?
        .ask("PUT", &format!("/{ENCRYPTED}"), "encryption=", ENCRYPTION.as_bytes())?
        .0;
    ensure!(set == 200, "setting a bucket's encryption was answered {set}");
    let (small, large) = (4096, 1 << 20);
    let loads = [
        Load::Put(small),
        Load::Get(small),
        Load::List,
        Load::Put(large),
        Load::FirstGet(large),
        Load::Get(large),
    ];
    let puts: Vec<AtomicUsize> = sides.iter().map(|_| AtomicUsize::new(0)).collect();
    let mut samples = vec![vec![Vec::new(); sides.len()]; loads.len()];
    for round in 0..args.rounds {
        for (of_load, &kind) in samples.iter_mut().zip(&loads) {
            let mut turns: Vec<_> = of_load.iter_mut().zip(&sides).zip(&puts).collect();
            // The first turn after another kind of load may meet that load's leftover work.
            if round % 2 == 1 {
                turns.reverse();
            }
            for ((of_side, side), puts) in turns {
                let limit = Duration::from_secs_f64(args.seconds);
                of_side.push(load(*side, kind, round, puts, limit).context(side.0.name)?);
            }
        }
    }
    println!("{CONNECTIONS} connections, medians of {} rounds of {} s", args.rounds, args.seconds);
    for (kind, of_load) in loads.iter().zip(&samples) {
        let middle =
            |samples: &[Sample], of: fn(&Sample) -> f64| median(samples.iter().map(of).collect());
        let rates: Vec<f64> = of_load.iter().map(|s| middle(s, |s| s.per_second)).collect();
        let mut text = format!("{:16}", kind.name());
        for (((side, bucket), samples), rate) in sides.iter().zip(of_load).zip(&rates) {
            let name = if *bucket == ENCRYPTED { "with SSE-S3" } else { side.name };
            let (p50, p99) = (middle(samples, |s| s.p50_ms), middle(samples, |s| s.p99_ms));
            text += &format!("  {name} {rate:.0}/s, p50 {p50:.1} ms, p99 {p99:.1} ms");
        }
        let ratio = rates.get(2).map(|peer| format!("  {:.2} times the peer", rates[0] / peer));
        let pairs = of_load[1].iter().zip(&of_load[0]);
        let pairs: Vec<[f64; 2]> =
            pairs.map(|(with, without)| [with.per_second, without.per_second]).collect();
        let (kept, error) = mean_ratio(&pairs);
        let (cost, error) = (100.0 * (1.0 - kept), 100.0 * kept * error);
        println!("{text}  encryption costs {cost:.0} +- {error:.0} %{}", ratio.unwrap_or_default());
    }
    Ok(())
}
