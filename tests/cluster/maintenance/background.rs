//! Trimming, deep scrubs and rewrites of an image with many snapshots, by the manual's commands.

use super::TIMEOUT;
use anyhow::{Result, ensure};
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::page::type_page;
use nacre_tests::sample::noise;
use nacre_tests::tool::run;
use serde_json::Value;
use std::process::Command;

const PAGE: &str = include_str!("../../../docs/operations/background.md");
const IMAGE_BYTES: u64 = 8 << 20;
const SNAPSHOTS: u64 = 12;

fn work(cluster: &Cluster, field: &str) -> Result<Vec<Value>> {
    let status = cluster.json(&["background", "status"])?;
    Ok(status["osds"].as_array().into_iter().flatten().map(|osd| osd[field].clone()).collect())
}

fn sum(cluster: &Cluster, field: &str) -> Result<u64> {
    Ok(work(cluster, field)?.iter().filter_map(Value::as_u64).sum())
}

fn read_bytes(cluster: &Cluster) -> Result<u64> {
    Ok(cluster.json(&["osd", "status", "0"])?["read_bytes"].as_u64().unwrap_or(u64::MAX))
}

#[test]
fn an_image_with_snapshots_is_scrubbed_defragmented_and_trimmed() -> Result<()> {
    let _alone = alone();
    let mut cluster = Cluster::up(&["--size", "1G"])?;
    std::fs::write(cluster.path("raw"), noise(1, IMAGE_BYTES as usize))?;
    cluster.line("pool create rbd --pg-num 1")?;
    cluster.nacre(&["image", "import", &cluster.path("raw").to_string_lossy(), "rbd/vm"])?;
    cluster.serve_nbd()?;
    for day in 0..SNAPSHOTS {
        cluster.line(&format!("image snap create rbd/vm@day{day}"))?;
        let write = format!("write -P {day} {} 4k", day * 80 * 1024);
        run(Command::new("qemu-io").args(["-f", "raw", "-c", &write, &cluster.uri("rbd/vm")]))?;
    }

    says(&cluster.line("background pause --for 2h")?, &["paused until"])?;
    wait_for("the pause", TIMEOUT, || {
        Ok(work(&cluster, "restriction")?.iter().all(Value::is_string))
    })?;
    let before = read_bytes(&cluster)?;
    cluster.line("pg deep-scrub 1.0")?;
    wait_for("the deep scrub", TIMEOUT, || {
        Ok(cluster.pgs()?.iter().any(|pg| pg.last_deep_scrub_ms > 0))
    })?;
    let read = read_bytes(&cluster)? - before;
    ensure!(read > IMAGE_BYTES / 2 && read < IMAGE_BYTES * 11 / 10, "it has read {read} bytes");
    ensure!(cluster.pgs()?.iter().all(|pg| pg.stat_sum.num_scrub_errors == 0));

    let content = |image: &str| {
        let path = cluster.path(image);
        cluster.nacre(&["image", "export", &format!("rbd/{image}"), &path.to_string_lossy()])?;
        let bytes = std::fs::read(&path)?;
        std::fs::remove_file(path)?;
        anyhow::Ok(bytes)
    };
    let (before, osds) = ([content("vm")?, content("vm@day5")?], ["0", "1", "2"]);
    for expected in [1 << 20, 0] {
        for osd in osds {
            let done = cluster.json(&["osd", "defragment", osd, "--wait"])?;
            ensure!(done["rewritten_bytes"] == expected, "osd.{osd}: {done}");
        }
    }
    ensure!(before == [content("vm")?, content("vm@day5")?], "the rewrite has changed the image");

    for day in 0..SNAPSHOTS {
        cluster.line(&format!("image snap rm rbd/vm@day{day}"))?;
    }
    wait_for("the backlog", TIMEOUT, || Ok(sum(&cluster, "trimming_snaps")? == SNAPSHOTS))?;
    says(
        &cluster.line("background status")?,
        &["paused until", "12 snapshots left, 0 clones done"],
    )?;
    says(&cluster.line("explain pg 1.0")?, &["paused until", "nacre background status"])?;
    cluster.line("background resume")?;
    wait_for("trimming", TIMEOUT, || Ok(sum(&cluster, "trimming_pgs")? == 0))?;
    ensure!(sum(&cluster, "clones_trimmed")? >= SNAPSHOTS);

    type_page(&cluster, PAGE)?;
    cluster.line_fails("config set osd osd_background_paused_until 9999999999", &["7 days"])?;
    ensure!(!cluster.line("config dump")?.contains("osd_background_paused_until"));
    cluster.line("config set osd.1 osd_background_end_hour 3")?;
    says(&cluster.line("background hours 22-6")?, &["22:00 to 06:00 UTC"])?;
    ensure!(cluster.line("config get osd.1 osd_background_end_hour")?.trim() == "6");
    cluster.line_fails("background hours 22-25", &["whole hours"])?;
    cluster.line_fails("background pause --for 8d", &["at most"])?;
    cluster.line_fails("config set osd osd_background_begin_hour 24", &["0 to 23"])
}
