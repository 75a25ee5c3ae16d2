//! `nacre explain fs`, and the files in `nacre top`.

use anyhow::{Result, ensure};
use nacre_tests::cluster::{Cluster, says, wait_for};
use nacre_tests::files::{Mounted, TIMEOUT, with_files};
use nacre_tests::page::type_page;
use std::fs::File;
use std::process::Command;

const PAGE: &str = include_str!("../../docs/operations/filesystem-clients.md");

fn wait_for_cause(cluster: &Cluster, cause: &str) -> Result<()> {
    wait_for(cause, TIMEOUT, || {
        let explained = cluster.json(&["explain", "fs", "files", "/db/data"])?;
        ensure!(explained["cause"] == cause, "{explained}");
        Ok(true)
    })
}

fn top_names_a_busy_file(cluster: &Cluster) -> Result<()> {
    cluster.line("fs subvolume create files web")?;
    let tenant = Mounted::subvolume(cluster, "tenant", "web")?;
    wait_for("top to name the file", TIMEOUT, || {
        tenant.sh("mkdir -p logs; dd if=/dev/zero of=logs/hot bs=4k count=100 oflag=sync")?;
        let top = cluster.json(&["top", "--once"])?["filesystems"].take();
        for table in ["trees", "clients", "files"] {
            let row = &top[table][0];
            let rates = ["requests_per_sec", "write_bytes_sec"].map(|rate| row[rate].as_f64());
            ensure!(
                row["filesystem"] == "files/web" && rates.iter().all(|&r| r > Some(0.0)),
                "{top}"
            );
        }
        says(&cluster.line("top --once")?, &["/logs/hot", "(client.tenant at "])?;
        Ok(true)
    })?;
    cluster.line_fails("--cluster tenant.nacre explain fs files /db", &["client.tenant"])?;
    tenant.unmount()
}

#[test]
fn explain_finds_what_blocks_a_file_and_top_finds_the_busiest() -> Result<()> {
    with_files(|cluster| {
        let (one, two) = (Mounted::new(cluster, "one")?, Mounted::new(cluster, "two")?);
        one.sh("mkdir db; seq 900000 > db/data")?;
        wait_for_cause(cluster, "nothing")?;
        cluster
            .line_fails("explain fs files /db/none", &["'/db/none' in 'files' does not exist"])?;
        top_names_a_busy_file(cluster)?;

        let locked = File::open(one.path("db/data"))?;
        locked.lock()?;
        let mut waiter = Command::new("flock").arg(two.path("db/data")).arg("true").spawn()?;
        wait_for_cause(cluster, "lock")?;
        one.sh("setfattr -n ceph.quota.max_files -v 1 db")?;
        let holder = format!("holds a lock in process {}", std::process::id());
        let words = ["mds.", "(client.two at", &holder, "/db uses 1 of 1 files", "3.0.1"];
        says(&type_page(cluster, PAGE)?, &words)?;
        drop(locked);
        ensure!(waiter.wait()?.success());
        wait_for_cause(cluster, "quota")?;

        one.unmount()?;
        two.unmount()?;
        cluster.dev("kill", "osd.0")?;
        cluster.dev("kill", "osd.1")?;
        wait_for_cause(cluster, "osd_process_gone")
    })
}
