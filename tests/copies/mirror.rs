//! Mirroring between two real clusters. The protocol's own traps are in `client/mirroring`.

mod clients;
mod subvolumes;

use anyhow::{Result, ensure};
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::nbd::NbdClient;
use nacre_tests::page::type_page;
use nacre_tests::sample::noise;
use serde_json::Value;
use std::fs;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(180);
const SMALL: [&str; 6] = ["--osds", "2", "--mons", "1", "--size", "1G"];

fn site() -> Result<Cluster> {
    let cluster = Cluster::up(&SMALL)?;
    cluster.line("pool create rbd --size 2")?;
    Ok(cluster)
}

fn pair(east: &Cluster, west: &Cluster, place: &str) -> Result<()> {
    east.line(&format!("mirror token {place} --every 2s -o token"))?;
    fs::copy(east.path("token"), west.path("token"))?;
    west.line(&format!("mirror peer add {place} token")).map(drop)
}

/// Waits for the state of a site's only mirror, and returns its status.
fn wait_state(site: &Cluster, state: &str) -> Result<Value> {
    let mut status = Value::Null;
    wait_for(state, TIMEOUT, || {
        status = site.json(&["mirror", "status"])?[0].clone();
        ensure!(status["state"] == state, "{}", site.line("mirror status")?);
        Ok(true)
    })?;
    Ok(status)
}

fn pause_job(site: &Cluster, pool: &str) -> Result<()> {
    site.line(&format!("job pause mirror/{pool}"))?;
    let child = format!("\nPPid:\t{}\n", site.pid("mon.a")?);
    wait_for("the end of the job's process", TIMEOUT, || {
        let status = |entry: fs::DirEntry| fs::read_to_string(entry.path().join("status")).ok();
        Ok(!fs::read_dir("/proc")?
            .flatten()
            .filter_map(status)
            .any(|it| it.contains(&child) && !it.contains("zombie")))
    })
}

fn wait_says(site: &Cluster, line: &str, words: &[&str]) -> Result<()> {
    wait_for(line, TIMEOUT, || says(&site.line(line)?, words).map(|()| true))
}

fn write(site: &mut Cluster, offset: u64, data: &[u8]) -> Result<()> {
    NbdClient::connect(&site.serve_nbd()?, "rbd/db", TIMEOUT)?.write(offset, data)?;
    site.stop_gateway()
}

fn export(site: &Cluster, image: &str) -> Result<Vec<u8>> {
    site.line(&format!("image export {image} exported"))?;
    let bytes = fs::read(site.path("exported"))?;
    fs::remove_file(site.path("exported"))?;
    Ok(bytes)
}

#[test]
fn the_manual_works_and_a_peer_can_only_read() -> Result<()> {
    let (_alone, east, west) = (alone(), site()?, site()?);
    for (site, name) in [(&east, "east.nacre"), (&west, "west.nacre")] {
        fs::copy(site.dir().join("admin.nacre"), east.path(name))?;
    }
    let page = include_str!("../../docs/operations/mirroring.md");
    let page = page.replace("sleep 1;", "sleep 1; test $SECONDS -lt 300;");
    says(&type_page(&east, &page)?, &["both directions", "has no split brain"])?;
    wait_says(&west, "image trash ls rbd", &["db"])?;
    for site in [&east, &west] {
        let caps = "client.mirror-rbd\n    mon: allow r\n    osd: allow r pool=rbd\n";
        says(&(site.line("auth ls")? + "\n"), &[caps])?;
    }
    east.line("mirror token rbd -o own")?;
    fs::write(east.path("cut"), &fs::read(east.path("own"))?[..500])?;
    for (line, why) in [
        ("peer add rbd own", "this cluster's own"),
        ("peer add rbd cut", "not a whole token"),
        ("peer add other own", "same name"),
        ("peer set rbd --every 0s", "1s to 30d"),
        ("enable other/db", "has no peer"),
        ("enable rbd/none", "no image 'none'"),
        ("promote rbd/db", "not mirrored"),
        ("disable rbd", "--yes"),
    ] {
        east.line_fails(&format!("mirror {line}"), &[why])?;
    }
    east.line("mirror peer rm rbd")?;
    ensure!(!east.line("auth ls")?.contains("mirror-rbd"));
    east.assert_no_panic().and(west.assert_no_panic())
}

#[test]
fn a_site_dies_and_returns_with_a_split_brain() -> Result<()> {
    let (_alone, mut east, mut west) = (alone(), site()?, site()?);
    let mut data = noise(1, 9 << 20);
    fs::write(east.path("disk"), &data)?;
    east.line("image import disk rbd/db")?;
    east.line_fails("image snap create rbd/db@.backup.x.0123456789abcdef", &["reserved"])?;
    pair(&east, &west, "rbd")?;
    east.line("mirror enable rbd")?;
    wait_state(&east, "mirroring")?;
    west.line_fails("image resize rbd/db --size 1G", &["read-only mirror"])?;
    west.line_fails("mirror promote rbd/db", &["nacre mirror demote"])?;

    west.kill_everything()?;
    write(&mut east, 0, &[1; 8192])?;
    let loser = export(&east, "rbd/db")?;
    east.kill_everything()?;
    west.dev_up(&[])?;
    west.line("mirror promote rbd --force")?;
    ensure!(export(&west, "rbd/db")? == data, "the forced primary is not the last point");
    data[5 << 20..][..4096].fill(2);
    write(&mut west, 5 << 20, &[2; 4096])?;

    east.dev_up(&[])?;
    east.line("mirror demote rbd/db")?;
    wait_says(&east, "mirror status", &["split brain", "8 KiB changed", "4 KiB changed"])?;
    wait_says(&east, "status", &["MIRROR_SPLIT_BRAIN"])?;
    east.line("mirror resync rbd/db")?;
    let status = wait_state(&east, "mirroring")?;
    ensure!(status["last_transfer_bytes"] == 4096, "{status}");
    pause_job(&east, "rbd")?;
    west.line("image create rbd/late --size 1M")?;
    west.line("mirror demote rbd")?;
    says(&east.line("mirror promote rbd")?, &["rbd/late is the primary"])?;
    ensure!(export(&east, "rbd/db")? == data, "failback lost data");
    let snapshots = east.line("image snap ls rbd/db")?;
    let kept = snapshots.split_whitespace().find(|word| word.starts_with("split-brain-"));
    ensure!(export(&east, &format!("rbd/db@{}", kept.unwrap_or_default()))? == loser);
    east.assert_no_panic().and(west.assert_no_panic())
}
