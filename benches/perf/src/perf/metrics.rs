//! What scraping costs: 4 KiB writes with and without it, and the CPU time of one scrape.
//!
//! The counters are always on. `perf versus` with a build that lacks them measures their cost.

use super::Args;
use super::side::{Load, Nacre, Side as _};
use super::versus::print_ratio;
use anyhow::{Context as _, ensure};
use nacre_tests::cluster::Cluster;
use nacre_tests::tool;
use serde_json::Value;
use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

const LOAD: Load = Load { rw: "randwrite", block: 4096, depth: 32 };
/// That of `nacre prometheus config`.
const INTERVAL_SECONDS: f64 = 15.0;
/// Between scrapes under load. A monitor would answer much closer ones from its last result.
const PAUSE: Duration = Duration::from_secs(1);
const IDLE_SCRAPES: u32 = 12;

pub fn run(args: &Args) -> anyhow::Result<()> {
    let nacre = Nacre::up(&args.size, "4G", &args.set)?;
    let config = nacre.0.json(&["prometheus", "config"])?;
    let series = scrape(&config)?;
    let scrape_seconds = scrape_cpu_seconds(&nacre.0, &config)?;
    let (mut pairs, mut load_cpu) = (vec![[0.0; 2]; args.rounds], 0.0);
    let seconds = args.seconds / 2.0;
    for (round, pair) in pairs.iter_mut().enumerate() {
        for side in [round % 2, 1 - round % 2] {
            if side == 0 {
                pair[0] = rate_while_scraped(&nacre, &config, seconds)?;
            } else {
                let before = daemons_cpu_seconds(&nacre.0)?;
                pair[1] = nacre.load(&LOAD, seconds)?.per_second;
                load_cpu += daemons_cpu_seconds(&nacre.0)? - before;
            }
        }
    }
    println!(
        "{} rounds of {seconds} s: scraped every second by curl on this machine, not scraped, \
         ratio with standard error",
        args.rounds
    );
    print_ratio(&LOAD, &pairs);
    let cores = load_cpu / (seconds * args.rounds as f64);
    println!(
        "one scrape of {series} series takes the daemons {:.2} ms of CPU. Every \
         {INTERVAL_SECONDS} s, that is {:.3} % of the {cores:.2} cores that they use for this load",
        scrape_seconds * 1e3,
        scrape_seconds / INTERVAL_SECONDS / cores * 100.0
    );
    Ok(())
}

/// Returns the number of series.
fn scrape(config: &Value) -> anyhow::Result<usize> {
    let job = &config["scrape_configs"][0];
    let field =
        |pointer: &'static str| job.pointer(pointer).and_then(Value::as_str).context(pointer);
    let text = tool::run(
        Command::new("curl")
            .args(["-fsS", "--noproxy", "*", "--cacert", field("/tls_config/ca_file")?])
            .args(["--oauth2-bearer", field("/authorization/credentials")?])
            .arg(field("/http_sd_configs/0/url")?.replace("/sd", "/metrics")),
    )?;
    ensure!(text.matches("\nceph_osd_op_w{").count() == 3, "the scrape lacks an OSD");
    Ok(text.lines().filter(|line| !line.starts_with('#')).count())
}

fn rate_while_scraped(nacre: &Nacre, config: &Value, seconds: f64) -> anyhow::Result<f64> {
    let (stop, stopped) = channel::<()>();
    std::thread::scope(|scope| {
        let scraper = scope.spawn(move || {
            loop {
                scrape(config)?;
                if stopped.recv_timeout(PAUSE) != Err(RecvTimeoutError::Timeout) {
                    return anyhow::Ok(());
                }
            }
        });
        let sample = nacre.load(&LOAD, seconds);
        drop(stop);
        scraper.join().expect("the scraper does not panic")?;
        Ok(sample?.per_second)
    })
}

/// The median over scrapes of an idle cluster, including whatever else it does meanwhile.
fn scrape_cpu_seconds(cluster: &Cluster, config: &Value) -> anyhow::Result<f64> {
    let mut costs = Vec::new();
    for _ in 0..IDLE_SCRAPES {
        std::thread::sleep(PAUSE);
        let before = daemons_cpu_seconds(cluster)?;
        scrape(config)?;
        costs.push(daemons_cpu_seconds(cluster)? - before);
    }
    Ok(super::median(costs))
}

/// From the scheduler's statistics, because `/proc/PID/stat` counts in steps of 10 ms.
fn daemons_cpu_seconds(cluster: &Cluster) -> anyhow::Result<f64> {
    let mut ns = 0.0;
    for daemon in cluster.daemons()? {
        for thread in std::fs::read_dir(format!("/proc/{}/task", cluster.pid(&daemon)?))? {
            // The thread may have exited.
            if let Ok(stat) = std::fs::read_to_string(thread?.path().join("schedstat")) {
                ns += stat.split(' ').next().unwrap_or_default().parse::<f64>()?;
            }
        }
    }
    ensure!(ns > 0.0, "this kernel has no /proc/PID/schedstat");
    Ok(ns / 1e9)
}
