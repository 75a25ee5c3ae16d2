//! `cargo xtask perf peers`: block, S3 and file workloads on Nacre and its peers, in turns.
//!
//! Each MTU gets new clusters. A system that fails is reported and left out of that cell; the run
//! continues, and saves its results after every cell.

mod cells;
mod chart;
mod files;
mod namespace;
mod objects;
mod options;
mod report;
mod results;
mod systems;
pub mod usage;

use super::side::{Load, Sample};
use anyhow::{Context as _, ensure};
use cells::{Cell, Workload};
use nacre_tests::tool::run;
use options::Options;
use results::Results;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};
use systems::{Cluster, System};
use usage::Measurement;

/// At scale 1, a cluster is killed if one turn exceeds the longest load by this much.
const TURN_TIMEOUT: Duration = Duration::from_secs(60);

/// A sustained load runs for this many turns before it is measured, and then for as many again.
const SUSTAINED_TURNS: f64 = 8.0;

pub fn main(words: &[&str]) -> anyhow::Result<ExitCode> {
    match words {
        ["--help"] => println!("{}", options::usage()),
        ["--publish", dir] => report::publish(Path::new(dir))?,
        _ if namespace::is_entered() => return compare(&Options::parse(words)?),
        _ => return namespace::run_inside(words, &Options::parse(words)?),
    }
    Ok(ExitCode::SUCCESS)
}

fn compare(options: &Options) -> anyhow::Result<ExitCode> {
    namespace::exit_with_parent();
    let began = Instant::now();
    let mut results = Results::open(options.out.as_deref())?;
    let mut failed = false;
    for &mtu in &options.mtus {
        namespace::set_mtu(mtu)?;
        let mut clusters = start_clusters(options, mtu);
        for cell in &options.cells {
            println!("\n{}, MTU {mtu} (at {} s)", cell.title, began.elapsed().as_secs());
            results.begin(mtu, cell, &options.command());
            let _delay =
                (cell.delay_us > 0).then(|| namespace::Delay::start(cell.delay_us)).transpose()?;
            for (system, rounds) in measure_cell(cell, &mut clusters, options) {
                failed |= rounds.is_err();
                results.record(mtu, cell, system, &rounds);
            }
            print!("{}", report::cell_text(&results, mtu, cell));
            if let Some(dir) = &options.out {
                report::save(&results, dir)?;
            }
        }
    }
    println!("\n{}", report::summary(&results));
    Ok(if failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

type PerSystem<T> = Vec<(System, Result<T, String>)>;

fn start_clusters(options: &Options, mtu: u32) -> PerSystem<Cluster> {
    let start = |system: System| {
        let began = Instant::now();
        let cluster = Cluster::start(system, options).map_err(|error| format!("{error:#}"));
        match &cluster {
            Ok(_) => println!("{} started in {} s", system.title(), began.elapsed().as_secs()),
            Err(error) => println!("{} did not start: {error}", system.title()),
        }
        (system, cluster)
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            options.systems_at(mtu).map(|system| scope.spawn(move || start(system))).collect();
        threads.into_iter().map(|thread| thread.join().expect("no panic")).collect()
    })
}

fn measure_cell(
    cell: &Cell,
    clusters: &mut PerSystem<Cluster>,
    options: &Options,
) -> PerSystem<Vec<Measurement>> {
    let mut turns: Vec<_> = clusters
        .iter_mut()
        .filter(|(system, _)| system.runs(cell))
        .map(|(system, cluster)| {
            let rounds = cluster.as_ref().map(|_| Vec::new()).map_err(String::clone);
            (*system, cluster, rounds)
        })
        .collect();
    let timeout = (TURN_TIMEOUT + options.duration.mul_f64(2.0 * SUSTAINED_TURNS)) * options.scale;
    for round in 0..options.rounds {
        for (_, cluster, rounds) in &mut turns {
            let (Ok(cluster), Ok(measurements)) = (cluster, &mut *rounds) else { continue };
            let daemons = cluster.daemons.clone();
            match daemons.with_timeout(timeout, || take_turn(cell, cluster, round, options)) {
                Ok(measurement) => measurements.push(measurement),
                Err(error) => *rounds = Err(format!("{error:#}")),
            }
        }
        // No system always follows the same one, whose background work may still run.
        turns.reverse();
    }
    turns.into_iter().map(|(system, _, rounds)| (system, rounds)).collect()
}

fn take_turn(
    cell: &Cell,
    cluster: &mut Cluster,
    round: u32,
    options: &Options,
) -> anyhow::Result<Measurement> {
    cluster.daemons.check_alive()?;
    // The round names a turn's files and objects, and a workload runs with several delays.
    let round: u32 = round + cell.delay_us;
    let seconds = options.duration.as_secs_f64();
    let measured = match cell.workload {
        Workload::Block(load) => measure_block(cluster, &load, seconds, options),
        Workload::Sustained(load) => {
            cluster.block_load(&load, seconds * SUSTAINED_TURNS, options)?;
            measure_block(cluster, &load, seconds * SUSTAINED_TURNS, options)
        }
        Workload::Rebuild => measure_rebuild(cluster, options),
        Workload::Objects(request, size) => {
            objects::measure(cluster, request, size, round, options)
        }
        Workload::Files(operation) => {
            files::measure(cluster, &cluster.dir.path().join("mount"), operation, round, options)
        }
        Workload::WriteBehind(operation) => {
            files::measure(cluster, &cluster.write_behind_dir()?, operation, round, options)
        }
    }?;
    if options.is_coded {
        cluster.daemons.wait_until_idle()?;
    }
    Ok(measured)
}

fn measure_rebuild(cluster: &Cluster, options: &Options) -> anyhow::Result<Measurement> {
    let step = |name| run_in(cluster.dir.path(), &format!("bash rebuild {name}"));
    step("fail_osd")?;
    let measured = cluster.daemons.measure(|| {
        let began = Instant::now();
        step("rebuild")?;
        sample(began, vec![began.elapsed(); options.image_mib() as usize])
    });
    step("restore_osd").and(measured)
}

/// Does not count the CPU time that the client program needs to start and connect.
fn measure_block(
    cluster: &mut Cluster,
    load: &Load,
    seconds: f64,
    options: &Options,
) -> anyhow::Result<Measurement> {
    if cluster.client_startup_cpu.is_none() {
        let before = usage::client_cpu()?;
        cluster.block_load(&Load { rw: "read", block: 4096, depth: 1 }, 0.01, options)?;
        cluster.client_startup_cpu = Some(usage::client_cpu()? - before);
    }
    let mut measured = cluster.daemons.measure(|| cluster.block_load(load, seconds, options))?;
    measured.exclude_client_startup(cluster.client_startup_cpu.unwrap_or_default());
    Ok(measured)
}

/// Summarizes the operations that ran since `began`.
fn sample(began: Instant, mut latencies: Vec<Duration>) -> anyhow::Result<Sample> {
    let (seconds, ops) = (began.elapsed().as_secs_f64(), latencies.len() as f64);
    ensure!(ops > 0.0, "no operation completed");
    latencies.sort_unstable();
    let quantile = |q: f64| latencies[(ops * q) as usize].as_secs_f64() * 1e6;
    Ok(Sample { ops, per_second: ops / seconds, p50_us: quantile(0.5), p99_us: quantile(0.99) })
}

/// Runs a command, split at spaces, in `dir`.
fn run_in(dir: &Path, line: &str) -> anyhow::Result<String> {
    let mut words = line.split(' ');
    run(Command::new(words.next().context("empty command")?).args(words).current_dir(dir))
}
