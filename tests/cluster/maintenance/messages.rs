//! What commands say when they cannot do all that the operator expects.

use crate::maintenance::TIMEOUT;
use anyhow::{Context as _, Result};
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::tool::{nacre, run};
use std::fs;
use std::process::Command;

#[test]
fn commands_name_what_stands_in_the_way() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    let words = |line: &'static str| line.split(' ').collect::<Vec<_>>();
    let typed = |line| cluster.nacre(&words(line));
    typed("pool create rbd --pg-num 4")?;
    typed("image create rbd/vm --size 1M")?;
    says(&typed("image ls")?, &["vm"])?;
    cluster.fails_saying(&words("object stat rbd/1/absent"), &[" rbd/1/absent: "])?;
    cluster.fails_saying(&words("object bench rbd --seconds nan"), &["number of seconds"])?;
    cluster.fails_saying(&words("osd set-full-ratio nan"), &["give a number"])?;
    typed("pool set rbd quota_max_bytes 50M")?;
    cluster.fails_saying(&words("pool set rbd quota_max_bytes 50X"), &["not a size"])?;
    cluster.fails_saying(&words("pool set rbd quota_max_bytes 0.1"), &["less than one byte"])?;
    assert_eq!(cluster.json(&words("pool get rbd"))?["quota_max_bytes"], 50 << 20);
    typed("host add")?;
    says(&typed("host ls")?, &["EXPIRES"])?;
    cluster.fails_saying(&words("mon add b=[::1]:6789 --dir b"), &["the monitors use IPv4"])?;

    cluster.wait_clean(TIMEOUT)?;
    let before = cluster.pgs()?;
    says(&typed("pg deep-scrub --osd 1")?, &["of 4 PGs started"])?;
    wait_for("the scrubs", TIMEOUT, || {
        Ok(cluster
            .pgs()?
            .iter()
            .zip(&before)
            .all(|(new, old)| new.last_deep_scrub_ms > old.last_deep_scrub_ms))
    })?;
    says(&typed("pg repair --pool rbd")?, &["of 4 PGs started"])?;
    cluster.fails_saying(&words("pg scrub --osd 9"), &["no PG matches"])?;

    let map = typed("crush export")?.replace("step emit", "").replacen(
        "item osd.1 ",
        "item osd.0 weight 1\nitem osd.1 ",
        1,
    );
    fs::write(cluster.path("map"), map)?;
    let tested = cluster.command(&words("crush test --map map --rule 0 --num-rep 3")).output()?;
    says(&String::from_utf8(tested.stderr)?, &["no `step emit`", "osd.0 is in several buckets"])?;

    cluster.nacre(&["auth", "get", "client.web", "--cap", "mon=allow r", "-o", "web"])?;
    let changed =
        cluster.command(&["auth", "caps", "client.web", "--cap", "osd=allow r"]).output()?;
    says(&String::from_utf8(changed.stderr)?, &["replaced: --cap 'mon=allow r'"])?;
    let file = fs::read_to_string(cluster.path("web"))?;
    let head = file.split("address = ").next().unwrap_or_default();
    fs::write(cluster.path("web"), format!("{head}address = \"127.0.0.1\"\n"))?;
    cluster.fails_saying(&words("--cluster web status"), &["has no port"])?;

    says(&typed("osd out osd.0")?, &["nowhere to move"])?;
    cluster.fails(&words("osd safe-to-destroy osd.0"))?;
    typed("osd in osd.0")?;
    says(&typed("pool set rbd min_size 3")?, &["one failed OSD stops I/O"])?;
    cluster.wait_clean(TIMEOUT)?;
    cluster.dev("stop", "osd.2")?;
    wait_for("the margin", TIMEOUT, || {
        Ok(typed("status")?.contains("4 PGs have too few OSDs already"))
    })?;
    wait_for("the advice", TIMEOUT, || {
        let put = words("--timeout 2 object put rbd/o /etc/passwd");
        cluster.fails_saying(&put, &["`nacre explain pg 1."]).map(|()| true)
    })
}

#[test]
fn explain_names_the_crush_tries_that_uneven_hosts_need() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    let typed = |line: &str| cluster.nacre(&line.split(' ').collect::<Vec<_>>());
    typed("pool create rbd --pg-num 32")?;
    let map = typed("crush export")?.replace("choose_total_tries 200", "choose_total_tries 3");
    fs::write(cluster.path("map"), &map)?;
    typed("crush import map --yes-i-really-mean-it")?;
    // The balancer finds the OSDs that CRUSH misses, but it leaves a nested rule to CRUSH.
    assert!(cluster.pgs()?.iter().all(|pg| pg.up.len() == 3));
    let nested = "choose firstn 0 type host\nstep choose firstn 2 type osd";
    fs::write(cluster.path("map"), map.replace("chooseleaf firstn 0 type host", nested))?;
    typed("crush import map --yes-i-really-mean-it")?;
    let mut said = String::new();
    wait_for("a PG that lacks a copy", TIMEOUT, || {
        let Some(pg) = cluster.pgs()?.into_iter().find(|pg| pg.up.len() == 2) else {
            return Ok(false);
        };
        said = typed(&format!("explain pg {}", pg.pgid.0))?;
        says(&said, &["choose_total_tries = 3"]).map(|()| true)
    })?;
    let start = said.find("nacre crush export").context("no advice")?;
    let advice = said[start..].lines().next().context("no advice")?;
    let script = format!("nacre() {{ \"$PROGRAM\" \"$@\"; }}; {advice}");
    run(Command::new("sh")
        .args(["-ec", &script])
        .env("PROGRAM", nacre())
        .env("NACRE_CLUSTER", cluster.dir().join("admin.nacre"))
        .current_dir(cluster.path("")))?;
    wait_for("three copies", TIMEOUT, || Ok(cluster.pgs()?.iter().all(|pg| pg.up.len() == 3)))
}
