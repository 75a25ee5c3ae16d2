//! Clients' tail latency on twelve OSDs: undisturbed, while data moves, and with one slow disk.

use super::Args;
use super::delayed_disk::DelayedDisk;
use super::side::{Load, Nacre, Sample, Side as _};
use anyhow::{Context as _, ensure};
use nacre_tests::cluster::{Cluster, data_file, wait_for};
use std::time::{Duration, Instant};

const LOADS: [Load; 3] = [
    Load { rw: "randwrite", block: 4096, depth: 32 },
    Load { rw: "randread", block: 4096, depth: 32 },
    Load { rw: "randwrite", block: 4096, depth: 4 },
];
const DELAY_MS: u64 = 200;
/// The move that runs beside each load.
const MOVES: [&str; 3] =
    ["osd drain osd.1 osd.2 osd.3", "osd undrain osd.1 osd.2 osd.3", "osd drain osd.4 osd.5 osd.6"];
const SAMPLE_SECONDS: f64 = 1.0;
const LIMIT: Duration = Duration::from_secs(300);

/// Twelve OSDs with a filled image, and each load's latency on them.
fn start(args: &Args) -> anyhow::Result<(Nacre, Vec<Sample>)> {
    let nacre = Nacre::on(Cluster::up(&["--osds", "12", "--size", "1G"])?, &args.size, &args.set)?;
    wait_for("a balanced cluster", LIMIT, || is_at_rest(&nacre))?;
    // The first small writes after the fill are much slower than later ones.
    nacre.load(&LOADS[0], args.seconds)?;
    let mut idle = Vec::new();
    for load in &LOADS {
        let sample =
            typical(&nacre, load, |count| Ok(count as f64 * SAMPLE_SECONDS < args.seconds))?;
        report("idle", load, &sample, &sample);
        idle.push(sample);
    }
    Ok((nacre, idle))
}

pub fn movement(args: &Args) -> anyhow::Result<()> {
    let (nacre, idle) = start(args)?;
    for ((load, idle), command) in LOADS.iter().zip(&idle).zip(MOVES) {
        // The monitors start more moves at once if they find the clients idle.
        nacre.load(load, args.seconds)?;
        nacre.0.line(command)?;
        let (start, queued) = (Instant::now(), queued_pgs(&nacre)?);
        let sample = typical(&nacre, load, |count| {
            Ok(count as f64 * SAMPLE_SECONDS <= args.seconds && !is_at_rest(&nacre)?)
        })?;
        report(command, load, &sample, idle);
        println!("queued PGs: {queued}, and {} after {:.1?}", queued_pgs(&nacre)?, start.elapsed());
        wait_for("the moves", LIMIT, || is_at_rest(&nacre))?;
        println!("moved in {:.1?}", start.elapsed());
    }
    Ok(())
}

pub fn slow_disk(args: &Args) -> anyhow::Result<()> {
    let (nacre, idle) = start(args)?;
    let cluster = &nacre.0;
    cluster.dev("stop", "osd.0")?;
    let disk = DelayedDisk::wrap(&data_file(cluster, 0), &cluster.path("delayed"))?;
    let result = measure_delayed(&nacre, &disk, &idle, args);
    disk.set_delay_ms(0);
    result.and(cluster.dev("kill", "osd.0"))
}

fn measure_delayed(
    nacre: &Nacre,
    disk: &DelayedDisk,
    idle: &[Sample],
    args: &Args,
) -> anyhow::Result<()> {
    let is_up = || anyhow::Ok(nacre.0.json(&["status"])?["osdmap"]["num_up_osds"] == 12);
    nacre.start_osd(0)?;
    wait_for("osd.0", LIMIT, || Ok(is_up()? && is_at_rest(nacre)?))?;
    disk.set_delay_ms(DELAY_MS);
    let start = Instant::now();
    let sample = typical(nacre, &LOADS[0], |_| Ok(is_up()? && start.elapsed() < LIMIT))?;
    report("one disk delayed", &LOADS[0], &sample, &idle[0]);
    let health = nacre.0.json(&["health", "detail"])?;
    println!("after {:.1?}: {}", start.elapsed(), health["checks"]["OSD_SLOW"]["detail"]);
    for (load, idle) in LOADS.iter().zip(idle) {
        let sample =
            typical(nacre, load, |count| Ok(count as f64 * SAMPLE_SECONDS < args.seconds))?;
        report("that disk isolated", load, &sample, idle);
    }
    Ok(())
}

fn is_at_rest(nacre: &Nacre) -> anyhow::Result<bool> {
    Ok(nacre.is_clean()? && queued_pgs(nacre)? == 0)
}

fn queued_pgs(nacre: &Nacre) -> anyhow::Result<u64> {
    nacre.0.json(&["balancer", "status"])?["queued_pgs"].as_u64().context("no queued_pgs")
}

/// The sample with the median p99, of those taken while `goes_on`, which gets their number so far.
fn typical(
    nacre: &Nacre,
    load: &Load,
    goes_on: impl Fn(usize) -> anyhow::Result<bool>,
) -> anyhow::Result<Sample> {
    let mut samples = Vec::new();
    while goes_on(samples.len())? {
        samples.push(nacre.load(load, SAMPLE_SECONDS)?);
    }
    ensure!(!samples.is_empty(), "it was over before the first sample: use a larger --size");
    println!(
        "  p99 of each sample, us: {:?}",
        samples.iter().map(|one| one.p99_us as u64).collect::<Vec<_>>()
    );
    samples.sort_by(|a, b| a.p99_us.total_cmp(&b.p99_us));
    Ok(samples[samples.len() / 2])
}

fn report(what: &str, load: &Load, sample: &Sample, idle: &Sample) {
    println!(
        "{what:30} {:30} {:6.0}/s, p99 {:7.1} ms, {:.2} times idle",
        load.name(),
        sample.per_second,
        sample.p99_us / 1000.0,
        sample.p99_us / idle.p99_us
    );
}
