//! Coded pools on real processes: conversion, lost OSDs, and the way back to replicas.

use anyhow::{Result, ensure};
use nacre_tests::cluster::{Cluster, alone, data_file, says, wait_for};
use nacre_tests::page::blocks;
use nacre_tests::sample::{assert_same_file, noise};
use std::fs;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

const PAGE: &str = include_str!("../../docs/operations/erasure.md");
const TIMEOUT: Duration = Duration::from_secs(120);
const BYTES: u64 = 12 << 20;

fn with_file(osds: &str) -> Result<Cluster> {
    let cluster = Cluster::up(&["--size", "1G", "--osds", osds])?;
    fs::write(cluster.path("in"), noise(1, BYTES as usize))?;
    Ok(cluster)
}

fn wait_for_space(cluster: &Cluster, bytes: u64) -> Result<()> {
    wait_for("the pool's raw space", TIMEOUT, || {
        let df = cluster.json(&["df"])?;
        let used = df["pools"][0]["stats"]["bytes_used"].as_u64().unwrap_or(0);
        ensure!((bytes..=bytes + bytes / 50).contains(&used), "it is not {bytes}: {df}");
        Ok(true)
    })?;
    cluster.wait_clean(TIMEOUT)
}

fn check(cluster: &Cluster, command: &str) -> Result<()> {
    cluster.line(&format!("{command} out"))?;
    assert_same_file(&cluster.path("in"), &cluster.path("out"))?;
    Ok(fs::remove_file(cluster.path("out"))?)
}

/// The OSDs that have shards of the only PG, but no replica.
fn holders(cluster: &Cluster) -> Result<Vec<String>> {
    let pgs = cluster.pgs()?;
    let others = pgs[1].up.iter().filter(|osd| !pgs[0].up.contains(osd));
    Ok(others.map(|osd| format!("osd.{osd}")).collect())
}

#[test]
fn an_image_is_converted_rebuilt_and_replicated_again() -> Result<()> {
    let (_alone, cluster) = (alone(), with_file("4")?);
    cluster.line("pool create rbd --pg-num 2")?;
    cluster.line("image import in rbd/vm")?;
    wait_for_space(&cluster, 3 * BYTES)?;
    cluster.line("pool set rbd erasure_idle_seconds 1")?;
    cluster.line_fails("pool set rbd erasure 4+2", &["needs 6 failure domains", "finds 4"])?;
    cluster.line("pool set rbd erasure 2+1 --yes-i-really-mean-it")?;
    wait_for_space(&cluster, 3 * BYTES / 2)?;
    cluster.dev("stop", "osd.0")?;
    check(&cluster, "image export rbd/vm")?;
    cluster.line("osd out osd.0")?;
    wait_for("the rebuild", TIMEOUT, || cluster.line("osd safe-to-destroy osd.0").map(|_| true))?;
    cluster.dev("kill", "osd.1")?;
    check(&cluster, "image export rbd/vm")?;
    cluster.dev("start", "osd.1")?;
    cluster.wait_clean(TIMEOUT)?;
    cluster.line("pool set rbd erasure none")?;
    wait_for("the shard pool to go", TIMEOUT, || Ok(cluster.pgs()?.len() == 2))?;
    wait_for_space(&cluster, 3 * BYTES)?;
    check(&cluster, "image export rbd/vm")?;
    cluster.assert_no_panic()
}

#[test]
fn reads_survive_m_lost_osds_and_fail_with_one_more() -> Result<()> {
    let (_alone, cluster) = (alone(), with_file("6")?);
    cluster.line("pool create data --pg-num 1 --erasure 4+2")?;
    cluster.line("pool set data erasure_idle_seconds 1")?;
    cluster.line("object put data/o in")?;
    wait_for_space(&cluster, 3 * BYTES / 2)?;
    let osds = holders(&cluster)?;
    cluster.fails(&["osd", "ok-to-stop", &osds[0], &osds[1], &osds[2]])?;
    osds[..2].iter().try_for_each(|osd| cluster.dev("kill", osd))?;
    check(&cluster, "object get data/o")?;
    cluster.dev("stop", &osds[2])?;
    wait_for("the object to be listed", TIMEOUT, || {
        says(&cluster.line("pg list-unfound 1.0")?, &["1/o"]).map(|()| true)
    })?;
    cluster.line_fails(&format!("osd rm {} --yes-i-really-mean-it", osds[2]), &["last copy"])?;
    for osd in &osds {
        cluster.line(&format!("osd lost {osd} --yes-i-really-mean-it"))?;
    }
    cluster.line_fails("object get data/o out", &["only 3 shards"])?;
    cluster.dev("start", &osds[0])?;
    check(&cluster, "object get data/o")?;
    cluster.assert_no_panic()
}

#[test]
fn three_hosts_with_two_shards_each_survive_the_loss_of_one() -> Result<()> {
    let (_alone, cluster) = (alone(), with_file("3")?);
    for osd in 3..6 {
        let (dir, host) = (cluster.dir().join(format!("osd.{osd}")), osd % 3);
        let place = format!("--dir {} --host dev-{host} --address 127.0.0.1:0", dir.display());
        cluster.line(&format!("osd format --size 1G {place}"))?;
        cluster.dev("start", &format!("osd.{osd}"))?;
    }
    let create = "pool create data --pg-num 2 --erasure 4+2,per_host=2";
    wait_for("six OSDs", TIMEOUT, || cluster.line(create).map(|_| true))?;
    cluster.wait_clean(TIMEOUT)?;
    cluster.line("image import in data/vm")?;
    wait_for_space(&cluster, 3 * BYTES / 2)?;
    says(&cluster.line("df")?, &["4+2,per_host=2"])?;

    ["osd.1", "osd.4"].iter().try_for_each(|osd| cluster.dev("kill", osd))?;
    check(&cluster, "image export data/vm")?;
    cluster.assert_no_panic()
}

/// Damages these blocks of `data` on three OSDs, and has a scrub find that. No repair follows.
fn damage_two_shards(cluster: &Cluster, data: &[u8], blocks: [usize; 2]) -> Result<()> {
    let victims = blocks.map(|block| &data[block * 4096..][..4096]);
    for osd in 0..3 {
        let file = fs::File::options().read(true).write(true).open(data_file(cluster, osd))?;
        let (mut block, mut at) = ([0; 4096], 0);
        while file.read_exact_at(&mut block, at).is_ok() {
            if victims.contains(&&block[..]) {
                file.write_all_at(b"damaged", at)?;
            }
            at += 4096;
        }
        file.sync_all()?;
    }

    cluster.line("osd set norecover")?;
    cluster.line("pg deep-scrub 1.0")?;
    wait_for("both to be found", TIMEOUT, || {
        let logs = ["osd.0", "osd.1", "osd.2"].map(|osd| cluster.log(osd));
        Ok(logs.iter().filter(|log| log.contains("a shard is to be replaced")).count() == 2)
    })
}

#[test]
fn two_shards_that_are_damaged_in_different_rows_are_repaired() -> Result<()> {
    let (_alone, cluster) = (alone(), with_file("3")?);
    let data = noise(2, 1 << 20);
    fs::write(cluster.path("in"), &data)?;
    cluster.line("pool create data --pg-num 1 --erasure 2+1")?;
    cluster.line("pool set data erasure_idle_seconds 1")?;
    cluster.wait_clean(TIMEOUT)?;
    cluster.line("object put data/o in")?;
    wait_for_space(&cluster, 3 << 19)?;
    damage_two_shards(&cluster, &data, [3, 200])?;
    check(&cluster, "object get data/o")?;

    // The stripe has too few intact shards, but every row can be decoded.
    wait_for("the stripe to be counted", TIMEOUT, || {
        Ok(cluster
            .command(&["health", "detail"])
            .output()?
            .stdout
            .windows(7)
            .any(|it| it == b"UNFOUND"))
    })?;
    wait_for("a list without losses", TIMEOUT, || cluster.line("losses").map(|_| true))?;

    cluster.line("osd unset norecover")?;
    wait_for("the repair", TIMEOUT, || {
        Ok(cluster.pg_states()?.iter().all(|it| it == "active+clean"))
    })?;
    cluster.assert_alive()
}

#[test]
fn a_loss_that_only_a_snapshot_has_is_trimmed_to_the_blocks_that_fail() -> Result<()> {
    let (_alone, cluster) = (alone(), with_file("3")?);
    let data = noise(2, 1 << 20);
    fs::write(cluster.path("in"), &data)?;
    cluster.line("pool create data --pg-num 1 --erasure 2+1")?;
    cluster.wait_clean(TIMEOUT)?;
    for line in [
        "image import in data/vm",
        "image snap create data/vm@kept",
        "image snap create data/vm@removed",
        "image bench data/vm --rw write --bs 1M --qd 1 --duration 1s",
        // The clone of both snapshots has the ID of this one.
        "image snap rm data/vm@removed",
    ] {
        cluster.line(line)?;
    }

    // The two blocks are in one row, so neither can be decoded.
    damage_two_shards(&cluster, &data, [3, 131])?;
    wait_for("the loss to be named", TIMEOUT, || {
        let output = cluster.command(&["losses", "--json"]).output()?;
        let all: serde_json::Value = serde_json::from_slice(&output.stdout)?;
        let (loss, ranges) = (&all["losses"][0], serde_json::json!([[3 * 4096, 132 * 4096]]));
        ensure!(loss["ranges"] == ranges && loss["is_earlier"] == true, "{all}");
        Ok(all["losses"][1].is_null())
    })?;
    cluster.line_fails("image export data/vm@kept out", &["cannot be read"])
}

#[test]
fn the_commands_of_the_manual_work() -> Result<()> {
    let (_alone, cluster) = (alone(), with_file("6")?);
    cluster.line("config set mon osd_pool_default_pg_num 2")?;
    for line in ["crush create-rule ssd", "crush create-rule hdd", "pool create rbd"] {
        cluster.line(line)?;
    }
    cluster.line("object put rbd/o in")?;
    for line in blocks(PAGE, "").concat().lines().filter_map(|line| line.split('#').next()) {
        cluster.wait_clean(TIMEOUT)?;
        cluster.line(line.trim().trim_start_matches("nacre "))?;
    }
    says(&cluster.line("pool get rbd erasure")?, &["4+2"])?;
    check(&cluster, "object get rbd/o")
}
