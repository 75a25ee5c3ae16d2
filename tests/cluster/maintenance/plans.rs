//! `--plan`, `apply` and `revert` on a running cluster.

use crate::maintenance::TIMEOUT;
use anyhow::Result;
use nacre_admin::plan::Forecast;
use nacre_tests::cluster::{Cluster, alone, says, wait_for};

const OBJECTS: u8 = 48;
const OBJECT_BYTES: usize = 256 << 10;

/// Waits until nothing moves, and returns each PG's acting set.
fn placement(cluster: &Cluster) -> Result<Vec<Vec<u32>>> {
    wait_for("the end of the movement", TIMEOUT, || {
        let status = cluster.json(&["status"])?;
        Ok(status["movement"].is_null()
            && status["pgmap"]["data_bytes"] == usize::from(OBJECTS) * OBJECT_BYTES
            && cluster.pgs()?.iter().all(|pg| pg.is("clean") && pg.up == pg.acting))
    })?;
    Ok(cluster.pgs()?.into_iter().map(|pg| pg.acting).collect())
}

fn sent_bytes(cluster: &Cluster) -> Result<u64> {
    let sent = |osd| Ok(cluster.json(&["osd", "perf", osd])?["recovered_bytes"].as_u64().unwrap());
    ["0", "1", "2", "3"].into_iter().map(sent).sum()
}

#[test]
fn a_change_is_planned_applied_and_reverted() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--osds", "4", "--size", "1G"])?;
    // Its periodic review would make plans stale at a time that the test cannot know.
    cluster.line("balancer off")?;
    cluster.line("pool create data --pg-num 16")?;
    let file = cluster.path("object").display().to_string();
    for at in 0..OBJECTS {
        std::fs::write(&file, vec![at + 1; OBJECT_BYTES])?;
        cluster.nacre(&["object", "put", &format!("data/o{at}"), &file])?;
    }
    let (before, crush) = (placement(&cluster)?, cluster.line("crush export")?);

    let text = cluster.line("osd out 3 --plan")?;
    println!("{text}");
    says(&text, &["osd.3", "PEAK", "least possible", "time:", "nacre apply 1"])?;
    std::fs::write(&file, crush.replace("replicated_rule", "renamed"))?;
    let import = format!("crush import {file}");
    for line in [
        &import,
        "crush reweight osd.0 0",
        "pool set data size 2",
        "pool set data pg_num 32",
        "pg upmap 1.0 0 1 2",
        "osd reweight 1 0.5",
        "balancer on",
    ] {
        says(&cluster.line(&format!("{line} --plan"))?, &["Nothing has changed"])?;
    }
    for (line, words) in [
        ("osd down 0 --plan", "changes placement"),
        ("object rm data/o0 --plan", "changes placement"),
        ("--plan osd out 0", "must follow"),
        ("pool set data min_size 3 --plan", "does not change placement"),
        ("pool set data pg_num 8 --plan", "merge"),
        ("osd out 9 --plan", "no osd.9"),
        ("osd drain 2 3 --plan", "nothing was drained"),
        ("apply 99", "no plan"),
        ("apply first", "invalid value"),
        ("revert", "no change to revert"),
    ] {
        cluster.line_fails(line, &[words])?;
    }
    assert_eq!((&placement(&cluster)?, &cluster.line("crush export")?), (&before, &crush));

    let sent_before = sent_bytes(&cluster)?;
    cluster.line("osd set norebalance")?;
    let plan: Forecast = cluster.told(&["osd", "drain", "3", "--plan"])?;
    cluster.line(&format!("apply {}", plan.id))?;
    says(&cluster.line("status")?, &["moving:  0% done", "norebalance is set"])?;
    let sample = format!("nacre_movement_remaining_bytes{{instance=\"cluster\"}} {}\n", plan.bytes);
    wait_for("the metric", TIMEOUT, || Ok(cluster.line("prometheus metrics")?.contains(&sample)))?;
    cluster.line_fails("apply 1", &["stale", "osd.3 is draining"])?;
    cluster.line("osd unset norebalance")?;
    assert!(!placement(&cluster)?.concat().contains(&3));
    let sent = sent_bytes(&cluster)? - sent_before;
    println!("predicted {} bytes, at least {}, sent {sent}", plan.bytes, plan.least_bytes);
    assert!(
        sent > 0
            && sent.abs_diff(plan.bytes) * 50 <= plan.bytes
            && sent * 100 <= plan.least_bytes * 105
    );

    says(&cluster.line("revert --plan")?, &["osd.3", "Nothing has changed"])?;
    says(&cluster.line("revert")?, &["osd drain", "is reverted"])?;
    assert_eq!(placement(&cluster)?, before);
    // The import's plan is valid again, and has kept its input.
    cluster.line("apply 2")?;
    says(&cluster.line("crush export")?, &["renamed"])?;
    says(&cluster.line("plans")?, &["applied", "reverted", "stale", "client.admin"])?;
    for at in 0..OBJECTS {
        std::fs::remove_file(&file)?;
        cluster.nacre(&["object", "get", &format!("data/o{at}"), &file])?;
        assert!(std::fs::read(&file)? == vec![at + 1; OBJECT_BYTES]);
    }
    cluster.assert_no_panic()
}
