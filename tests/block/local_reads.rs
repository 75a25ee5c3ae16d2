//! Reads from the nearest replica, with and without Unix sockets.

use anyhow::{Result, ensure};
use nacre_tests::cluster::{Cluster, alone, says};
use nacre_tests::tool::run;

#[test]
fn a_client_on_a_storage_host_reads_the_newest_data_also_when_that_hosts_osd_dies() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    cluster.nacre(&["pool", "create", "rbd"])?;
    for (round, socket) in [(1_u32, "on"), (2, "off"), (3, "on")] {
        let content: Vec<u8> =
            (0..6 << 20).flat_map(|at: u32| (at * round).to_le_bytes()).collect();
        std::fs::write(cluster.path("in"), &content)?;
        let (image, out) = (format!("rbd/{round}"), format!("out{round}"));
        cluster.nacre(&["image", "import", "in", &image])?;
        if round == 3 {
            cluster.dev("kill", "osd.1")?;
        }
        let near = |words: &[&str]| {
            let variables =
                [("NACRE_CRUSH_LOCATION", "host=dev-1"), ("NACRE_LOCAL_SOCKET", socket)];
            run(cluster.command(words).envs(variables))
        };
        near(&["image", "bench", &image, "--rw", "randread", "--seconds", "1"])?;
        near(&["image", "export", &image, &out])?;
        ensure!(std::fs::read(cluster.path(&out))? == content, "round {round} differs");
    }
    for (name, value) in [("NACRE_CRUSH_LOCATION", "dev-1"), ("NACRE_LOCAL_SOCKET", "no")] {
        let refusal = cluster.command(&["status"]).env(name, value).output()?;
        ensure!(!refusal.status.success(), "{name}={value} is accepted");
        says(&String::from_utf8_lossy(&refusal.stderr), &[name, value, "set it to"])?;
    }
    Ok(())
}
