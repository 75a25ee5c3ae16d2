//! A compressed pool by the manual, through overwrites, kills and the loss of a replica.

use super::TIMEOUT;
use anyhow::{Result, ensure};
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::nbd::NbdClient;
use nacre_tests::page::type_page;
use nacre_tests::sample::noise;
use nacre_tests::tool::run;

const PAGE: &str = include_str!("../../../docs/operations/compression.md");
const IMAGE_BYTES: usize = 12 << 20;

fn saved_bytes(cluster: &Cluster) -> Result<u64> {
    Ok(cluster.json(&["df"])?["compressed_pools"][0]["saved_bytes"].as_u64().unwrap_or(0))
}

fn check(cluster: &Cluster, image: &str, expected: &[u8]) -> Result<()> {
    cluster.line(&format!("image export rbd/{image} copy"))?;
    ensure!(std::fs::read(cluster.path("copy"))? == expected, "{image} differs");
    Ok(std::fs::remove_file(cluster.path("copy"))?)
}

#[test]
fn a_pool_saves_space_and_returns_what_was_written() -> Result<()> {
    let _alone = alone();
    let mut cluster = Cluster::up(&["--size", "1G", "--osds", "4"])?;
    cluster.line("pool create rbd --pg-num 1")?;

    // The last third does not compress.
    let mut content = noise(1, IMAGE_BYTES);
    content[..8 << 20].iter_mut().for_each(|byte| *byte = b'a' + *byte % 4);
    std::fs::write(cluster.path("raw"), &content)?;
    cluster.line("image import raw rbd/vm")?;
    cluster.line("image snap create rbd/vm@first")?;
    let first = content.clone();

    cluster.line("pool set rbd compression_algorithm zstd")?;
    cluster.line("pool set rbd compression_mode force")?;
    wait_for("the saving", TIMEOUT, || {
        (0..4)
            .try_for_each(|osd| cluster.line(&format!("osd defragment {osd} --wait")).map(drop))?;
        Ok(saved_bytes(&cluster)? > 4 << 20)
    })?;
    let pool = &cluster.json(&["df"])?["pools"][0]["stats"];
    ensure!(pool["stored"].as_u64() >= Some(IMAGE_BYTES as u64), "{pool}");
    ensure!(pool["bytes_used"].as_u64() < Some(3 * (8 << 20)), "{pool}");
    says(&cluster.line("df")?, &["compression", "zstd"])?;
    ensure!(cluster.json(&["osd", "df"])?["fragmentation"]["osd.0"].is_f64());

    let mut disk = NbdClient::connect(&cluster.serve_nbd()?, "rbd/vm", TIMEOUT)?;
    for (at, length) in [(100, 50), (70_000, 9000), (1 << 20, 200_000)] {
        content[at..at + length].fill(0xee);
        disk.write(at as u64, &content[at..at + length])?;
    }
    drop(disk);
    cluster.kill_everything()?;
    cluster.dev_up(&[])?;

    let primary = cluster.json(&["pg", "ls"])?[0]["acting"][0].to_string();
    cluster.line(&format!("osd out {primary}"))?;
    wait_for("the move", TIMEOUT, || {
        let pg = &cluster.json(&["pg", "ls"])?[0];
        Ok(pg["state"] == "active+clean" && !pg["acting"].to_string().contains(&primary))
    })?;
    check(&cluster, "vm", &content)?;
    check(&cluster, "vm@first", &first)?;

    // The new replica has plain data, and the others do not.
    cluster.line("pg deep-scrub 1.0")?;
    wait_for("the deep scrub", TIMEOUT, || Ok(cluster.pgs()?[0].last_deep_scrub_ms > 0))?;
    ensure!(cluster.pgs()?[0].stat_sum.num_scrub_errors == 0);

    type_page(&cluster, PAGE)?;
    check(&cluster, "vm", &content)?;
    run(cluster.command(&["dev", "down", "--dir"]).arg(cluster.dir()))?;
    (0..4).try_for_each(|osd| cluster.line(&format!("osd fsck --deep cluster/osd.{osd}")).map(drop))
}

#[test]
fn a_compressed_pool_is_converted_to_a_coded_one() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    cluster.line("pool create rbd --pg-num 2")?;
    cluster.line("pool set rbd compression_mode force")?;

    let content = noise(1, 64).repeat(IMAGE_BYTES / 64);
    std::fs::write(cluster.path("raw"), &content)?;
    cluster.line("image import raw rbd/vm")?;
    cluster.line("image snap create rbd/vm@first")?;
    wait_for("the saving", TIMEOUT, || {
        (0..3)
            .try_for_each(|osd| cluster.line(&format!("osd defragment {osd} --wait")).map(drop))?;
        Ok(saved_bytes(&cluster)? > 8 << 20)
    })?;

    cluster.line("pool set rbd compression_mode none")?;
    cluster.line("pool set rbd erasure_idle_seconds 1")?;
    cluster.line("pool set rbd erasure 2+1 --yes-i-really-mean-it")?;
    wait_for("the shards", TIMEOUT, || {
        let used = cluster.json(&["df"])?["pools"][0]["stats"]["bytes_used"].as_u64().unwrap_or(0);
        Ok((18 << 20..19 << 20).contains(&used))
    })?;

    check(&cluster, "vm", &content)?;
    check(&cluster, "vm@first", &content)?;
    run(cluster.command(&["dev", "down", "--dir"]).arg(cluster.dir()))?;
    (0..3).try_for_each(|osd| cluster.line(&format!("osd fsck --deep cluster/osd.{osd}")).map(drop))
}

#[test]
fn what_would_not_compress_is_refused() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    cluster.line("pool create plain --pg-num 1")?;
    cluster.line("pool create coded --erasure 2+1 --pg-num 1")?;
    says(&cluster.line("pool get plain compression_mode")?, &["none"])?;

    cluster.line_fails("pool set plain compression_algorithm snappy", &["lz4 or zstd"])?;
    cluster.line_fails("pool set plain compression_mode passive", &["no hints"])?;
    cluster.line_fails("pool set coded compression_mode force", &["erasure none"])?;
    cluster.line("pool set plain compression_mode aggressive")?;
    cluster.line_fails("pool set plain erasure 2+1", &["compression_mode none"])
}
