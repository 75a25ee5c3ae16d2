//! How long a new cluster takes to start, and its resident memory when idle and after writes.

use super::Args;
use super::meter::resident_mib;
use super::side::{Load, Nacre, Side as _};
use nacre_tests::cluster::Cluster;
use std::time::Instant;

pub fn run(args: &Args) -> anyhow::Result<()> {
    let began = Instant::now();
    let cluster = Cluster::up(&["--osds", "3", "--size", "3G"])?;
    println!("a new cluster starts in {:.1} s", began.elapsed().as_secs_f64());
    for daemon in cluster.daemons()? {
        println!("{daemon}: {:.0} MiB when idle", resident_mib(cluster.pid(&daemon)?)?);
    }
    drop(cluster);
    let nacre = Nacre::up(&args.size, "3G", &args.set)?;
    nacre.load(&Load { rw: "randwrite", block: 4096, depth: 32 }, args.seconds)?;
    for (osd, pid) in nacre.osd_pids()?.into_iter().enumerate() {
        println!("osd.{osd}: {:.0} MiB after {} s of writes", resident_mib(pid)?, args.seconds);
    }
    Ok(())
}
