//! How long a new cluster takes to start, and what it uses when idle and after writes.

use super::Args;
use super::meter::{process_cpu, proportional_mib, resident_mib};
use super::side::{Load, Nacre, Side as _};
use nacre_tests::cluster::Cluster;
use nacre_tests::node::unmount_below;
use std::time::{Duration, Instant};

pub fn run(args: &Args) -> anyhow::Result<()> {
    let began = Instant::now();
    let cluster = Cluster::up(&["--osds", "3", "--size", "3G"])?;
    println!("a new cluster starts in {:.1} s", began.elapsed().as_secs_f64());
    for daemon in cluster.daemons()? {
        println!("{daemon}: {:.0} MiB when idle", resident_mib(cluster.pid(&daemon)?)?);
    }
    drop(cluster);
    let demo: Cluster = Cluster::up(&["--demo"])?;
    let measured: anyhow::Result<()> = measure_idle(&demo, args.seconds);
    unmount_below(&demo.path(""));
    measured?;
    drop(demo);
    let nacre = Nacre::up(&args.size, "3G", &args.set)?;
    nacre.load(&Load { rw: "randwrite", block: 4096, depth: 32 }, args.seconds)?;
    for (osd, pid) in nacre.osd_pids()?.into_iter().enumerate() {
        println!("osd.{osd}: {:.0} MiB after {} s of writes", resident_mib(pid)?, args.seconds);
    }
    Ok(())
}

fn measure_idle(cluster: &Cluster, seconds: f64) -> anyhow::Result<()> {
    let pids = cluster.daemons()?.into_iter().map(|daemon| cluster.pid(&daemon));
    let pids: Vec<i32> = pids.collect::<anyhow::Result<_>>()?;
    let total_after_wait = |of: fn(i32) -> anyhow::Result<f64>, seconds: f64| {
        std::thread::sleep(Duration::from_secs_f64(seconds));
        pids.iter().map(|&pid| of(pid)).sum::<anyhow::Result<f64>>()
    };
    let before: f64 = total_after_wait(process_cpu, seconds)?;
    let percent: f64 = (total_after_wait(process_cpu, seconds)? - before) / seconds * 100.0;
    let mib: f64 = total_after_wait(proportional_mib, 0.0)?;
    println!("an idle demo cluster takes {mib:.0} MiB, and {percent:.1} % of a core");
    Ok(())
}
