//! How long a client's write waits while a pool grows from 8 to 256 PGs.

use super::Args;
use anyhow::ensure;
use nacre_tests::cluster::{Cluster, wait_for};
use nacre_tests::writer::Writer;
use std::time::{Duration, Instant};

const BLOCKS: u64 = 1 << 18;
const CONNECTIONS: u64 = 4;
/// Enough to fill the log of each PG, which a split copies.
const WARM_UP_WRITES: u64 = 12_000;
const LIMIT: Duration = Duration::from_secs(300);

pub fn run(args: &Args) -> anyhow::Result<()> {
    let mut cluster = Cluster::up(&["--osds", "3", "--size", "2G"])?;
    for (key, value) in &args.set {
        cluster.nacre(&["config", "set", "osd", key, value])?;
    }
    cluster.line("pool create rbd --pg-num 8")?;
    cluster.line("image create rbd/bench --size 1G")?;
    let socket = cluster.serve_nbd()?;
    let measure = |what: &str, work: &dyn Fn(&Writer) -> anyhow::Result<()>| {
        let began = Instant::now();
        let writer = Writer::start(socket.clone(), "rbd/bench", BLOCKS, CONNECTIONS, None);
        let worked = work(&writer);
        let known = writer.stop();
        ensure!(known.errors.is_empty(), "{:?}", known.errors);
        println!(
            "{what}: {} writes in {:.1?}, the slowest took {:.0?}",
            known.writes,
            began.elapsed(),
            known.stall_max
        );
        worked
    };
    measure("warm-up", &|writer| writer.wait_writes(WARM_UP_WRITES, LIMIT))?;
    measure("no split", &|_| {
        std::thread::sleep(Duration::from_secs_f64(args.seconds));
        Ok(())
    })?;
    for pg_num in [16, 64, 256] {
        measure(&format!("to {pg_num} PGs"), &|_| {
            cluster.line(&format!("pool set rbd pg_num {pg_num}"))?;
            wait_for("the splits", LIMIT, || {
                // Each look starts a process, which competes with the OSDs.
                std::thread::sleep(Duration::from_secs(1));
                let pgs = cluster.pgs()?;
                Ok(pgs.len() == pg_num && pgs.iter().all(|pg| pg.is("clean")))
            })
        })?;
    }
    Ok(())
}
