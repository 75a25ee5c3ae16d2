//! `nacre losses` names exactly what users then fail to read.

use anyhow::{Context as _, Result, ensure};
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::daemon::free_port;
use nacre_tests::files::{Mounted, with_options};
use nacre_tests::node::Process;
use nacre_tests::sample::noise;
use nacre_tests::tool::run;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(120);
const NAMES: u32 = 12;
const MIB: u64 = 1 << 20;

/// Waits until all could be examined, and something is lost.
fn losses(cluster: &Cluster, is_complete: bool) -> Result<Vec<Value>> {
    let mut all = Value::Null;
    wait_for("the losses to be known", TIMEOUT, || {
        let output = cluster.command(&["losses", "--json"]).output()?;
        all = serde_json::from_slice(&output.stdout)?;
        let is_known = all["unknown"][0].is_null() == is_complete && all["losses"][0].is_object();
        ensure!(is_known && !output.status.success(), "{all}");
        Ok(true)
    })?;
    all["losses"].as_array().cloned().context("no list")
}

fn paths(losses: &[Value], name: &str) -> BTreeSet<String> {
    let own = losses.iter().filter(|loss| loss["name"] == name);
    own.filter_map(|loss| Some(loss["path"].as_str()?.trim_start_matches('/').to_owned())).collect()
}

/// The OSDs that hold shards of a PG, and no replica.
fn holders(cluster: &Cluster) -> Result<Vec<String>> {
    let pgs = cluster.pgs()?;
    let others = pgs[1].up.iter().filter(|osd| !pgs[0].up.contains(osd));
    Ok(others.map(|osd| format!("osd.{osd}")).collect())
}

#[test]
#[ignore = "takes a minute"]
fn the_files_and_keys_that_fail_are_those_that_are_named() -> Result<()> {
    with_options(&["--osds", "5"], |cluster| {
        let account = cluster.json(&["s3", "user", "create", "u"])?;
        for pool in ["s3", "files.data"] {
            let line = format!("pool set {pool} erasure 2+1 --yes-i-really-mean-it");
            wait_for("the conversion", TIMEOUT, || cluster.line(&line).map(|_| true))?;
        }
        cluster.wait_clean(TIMEOUT)?;

        let address = format!("127.0.0.1:{}", free_port()?);
        let mut serve = cluster.command(&["s3", "serve", "--listen", &address]);
        let _gateway = Process::start(&mut serve, &cluster.path("s3.log"))?;
        let [key, secret] =
            ["access_key", "secret_key"].map(|it| account[it].as_str().unwrap_or(""));
        let curl = |more: &str| {
            let line = format!(
                "curl -sSf --aws-sigv4 aws:amz:us-east-1:s3 --user '{key}:{secret}' \
                 -H x-amz-content-sha256:UNSIGNED-PAYLOAD http://{address}/photos{more}"
            );
            run(Command::new("sh").args(["-c", &line]).current_dir(cluster.path("")))
        };

        let content = noise(1, MIB as usize);
        fs::write(cluster.path("in"), &content)?;
        wait_for("a bucket", TIMEOUT, || curl(" -X PUT").map(|_| true))?;
        let mount = Mounted::new(cluster, "m")?;
        for number in 0..NAMES {
            curl(&format!("/k{number} -T in"))?;
            mount.sh(&format!(
                "dd if={} of=f{number} bs=1M conv=fsync",
                cluster.path("in").display()
            ))?;
        }
        mount.unmount()?;

        cluster.line("fs subvolume create files source")?;
        let mount = Mounted::subvolume(cluster, "s", "source")?;
        (0..NAMES).try_for_each(|number| fs::write(mount.path(&format!("s{number}")), &content))?;
        mount.unmount()?;
        cluster.line("fs subvolume snapshot create files/source first")?;
        cluster.line("fs subvolume snapshot clone files/source first files/clone")?;

        for osd in ["osd.3", "osd.4"] {
            cluster.dev("stop", osd)?;
            cluster.line(&format!("osd out {osd}"))?;
            cluster.line(&format!("osd lost {osd} --yes-i-really-mean-it"))?;
        }
        wait_for("health to say so", TIMEOUT, || {
            says(&cluster.line("status")?, &["HEALTH_ERR", "nacre losses"]).map(|()| true)
        })?;
        let named = losses(cluster, true)?;

        let mount = Mounted::new(cluster, "m")?;
        let failing = |prefix: char, read: &dyn Fn(&str) -> Option<Vec<u8>>| {
            let names = (0..NAMES).map(|number| format!("{prefix}{number}"));
            let fails = |name: &String| read(name).inspect(|it| assert!(*it == content)).is_none();
            BTreeSet::from_iter(names.filter(fails))
        };
        let files = failing('f', &|name| fs::read(mount.path(name)).ok());
        let keys = failing('k', &|name| {
            curl(&format!("/{name} -o out")).ok()?;
            fs::read(cluster.path("out")).ok()
        });
        assert_eq!((&files, &keys), (&paths(&named, "files"), &paths(&named, "s3/photos")));
        ensure!(files.len() + keys.len() > 0, "nothing was lost");

        let clone = Mounted::subvolume(cluster, "c", "clone")?;
        let inherited = failing('s', &|name| fs::read(clone.path(name)).ok());
        assert_eq!(inherited, paths(&named, "files/clone"));
        ensure!(!inherited.is_empty(), "the clone has lost nothing");

        let scrub = cluster.command(&["fs", "scrub", "start", "files", "--json"]).output()?;
        let report: Value = serde_json::from_slice(&scrub.stdout)?;
        let result = (&report["found"], scrub.status.success());
        assert_eq!(result, (&files.len().into(), files.is_empty()), "{report}");

        // The data of deleted keys is no loss that a restore could help.
        keys.iter().try_for_each(|name| curl(&format!("/{name} -X DELETE")).map(drop))?;
        let text = String::from_utf8(cluster.command(&["losses"]).output()?.stdout)?;
        assert_eq!(text.contains("s3 gc --now --pool s3"), !keys.is_empty(), "{text}");
        ensure!(!text.contains("objects:s3"), "{text}");

        cluster.line("s3 gc --now --pool s3")?;
        wait_for("those losses to end", TIMEOUT, || {
            Ok(losses(cluster, true)?.iter().all(|loss| loss["name"] != "s3"))
        })
    })
}

#[test]
#[ignore = "takes a minute"]
fn more_than_m_restored_hosts_end_in_an_error_that_names_the_image() -> Result<()> {
    let (_alone, cluster) = (alone(), Cluster::up(&["--size", "1G", "--osds", "6"])?);
    cluster.line("pool create data --pg-num 1 --erasure 4+2")?;
    cluster.wait_clean(TIMEOUT)?;
    fs::write(cluster.path("in"), noise(1, 4 * MIB as usize))?;
    cluster.line("image import in data/old")?;

    let osds = holders(&cluster)?;
    let copy = |from, to| run(Command::new("cp").args(["-aT", "--sparse=always"]).args([from, to]));
    for osd in &osds {
        cluster.dev("stop", osd)?;
        copy(cluster.dir().join(osd), cluster.path(osd))?;
        cluster.dev("start", osd)?;
    }
    cluster.wait_clean(TIMEOUT)?;
    cluster.line("image import in data/new")?;

    for osd in &osds {
        cluster.dev("kill", osd)?;
        fs::remove_dir_all(cluster.dir().join(osd))?;
        copy(cluster.path(osd), cluster.dir().join(osd))?;
    }
    osds.iter().try_for_each(|osd| cluster.dev("start", osd))?;
    let is_error = || says(&cluster.line("status")?, &["HEALTH_ERR", "nacre losses"]);
    wait_for("health to say so", TIMEOUT, || is_error().map(|()| true))?;
    let named = losses(&cluster, true)?;
    ensure!(
        named.iter().all(|it| it["name"] == "data/new" && it["may_return"] == false),
        "{named:?}"
    );
    cluster.line_fails("image export data/new out", &["cannot be read"])?;
    cluster.line("image export data/old out")?;

    cluster.line("pg deep-scrub 1.0")?;
    std::thread::sleep(Duration::from_secs(10));
    is_error()?;
    cluster.line("image rm data/new --yes")?;
    wait_for("the error to end", TIMEOUT, || cluster.line("losses").map(|_| is_error().is_err()))?;
    cluster.assert_no_panic()
}

#[test]
#[ignore = "takes a minute"]
fn clones_and_rollbacks_are_named_while_they_use_lost_data() -> Result<()> {
    let (_alone, cluster) = (alone(), Cluster::up(&["--size", "1G", "--osds", "6"])?);
    cluster.line("pool create data --pg-num 1 --erasure 4+2")?;
    cluster.wait_clean(TIMEOUT)?;
    fs::write(cluster.path("in"), noise(1, 4 * MIB as usize))?;
    for line in [
        "image import in data/base",
        "image snap create data/base@s",
        "image clone data/base@s data/child",
        "image clone data/base@s data/rewritten",
        "image import in data/back",
        "image snap create data/back@s",
        // From here on, writes stay replicated, and so survive.
        "pool set data erasure_min_bytes 4194304",
        "osd set norecover",
        "image bench data/rewritten --rw write --bs 4M --qd 1 --duration 1s",
        "image bench data/back --rw write --bs 4M --qd 1 --duration 1s",
        "image snap rollback data/back@s",
    ] {
        cluster.line(line)?;
    }

    for osd in holders(&cluster)? {
        cluster.dev("stop", &osd)?;
        cluster.line(&format!("osd out {osd}"))?;
        cluster.line(&format!("osd lost {osd} --yes-i-really-mean-it"))?;
    }
    let named = losses(&cluster, true)?;

    for (image, is_lost) in [("base", true), ("child", true), ("rewritten", false), ("back", true)]
    {
        let name = format!("data/{image}");
        let is_named = named.iter().any(|it| it["name"] == *name && it["is_earlier"] == false);
        let fails = cluster.line(&format!("image export {name} {image}.raw")).is_err();
        assert_eq!((is_named, fails), (is_lost, is_lost), "{image}: {named:?}");
    }
    Ok(())
}

#[test]
fn an_image_is_named_with_the_ranges_of_a_replicated_pg_that_is_down() -> Result<()> {
    let (_alone, cluster) = (alone(), Cluster::up(&["--size", "1G"])?);
    cluster.line("config set global mon_allow_pool_size_one true")?;
    cluster.line("pool create rbd --pg-num 8 --size 1")?;
    cluster.line("image create rbd/vm --size 256M")?;
    cluster.wait_clean(TIMEOUT)?;
    says(&cluster.line("losses")?, &["no data"])?;

    // The OSD must have neither the image's header nor the directory.
    let names = cluster.line("object ls rbd")?;
    let primary =
        |name: &str| anyhow::Ok(cluster.json(&["osd", "map", "rbd", name])?["acting"][0].take());
    let needed: Vec<Value> = names.lines().map(primary).collect::<Result<_>>()?;
    let osd = (0..3).find(|osd| !needed.contains(&Value::from(*osd))).context("no OSD is free")?;
    cluster.dev("stop", &format!("osd.{osd}"))?;

    let [loss] = &losses(&cluster, false)?[..] else { panic!("more than the image is named") };
    assert_eq!((&loss["name"], &loss["may_return"]), (&"rbd/vm".into(), &true.into()));
    assert_eq!(loss["restore"], "nacre restore REPO image:rbd/vm --to rbd/vm-restored");
    ensure!(loss["ranges"].as_array().is_some_and(|all| all.len() > 1), "{loss}");
    Ok(())
}
