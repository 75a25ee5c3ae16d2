//! Disks that rot or are retired, and values that repair what is on them.

use crate::maintenance::TIMEOUT;
use anyhow::{Context as _, Result, ensure};
use nacre_tests::cluster::{Cluster, alone, data_file, says, wait_for};
use nacre_tests::sample::noise;
use std::fs;
use std::os::unix::fs::FileExt as _;

const MARK: &[u8] = b"ROTS-HERE";

fn typed(cluster: &Cluster, line: &str) -> Result<String> {
    cluster.nacre(&line.split(' ').collect::<Vec<_>>())
}

fn check_status(cluster: &Cluster) -> Result<Option<i32>> {
    Ok(cluster.command(&["--timeout", "5", "health", "--check"]).output()?.status.code())
}

#[test]
fn a_scheduled_scrub_repairs_a_rotting_disk_and_health_names_it_until_it_is_cleared() -> Result<()>
{
    let _alone = alone();
    let mut cluster = Cluster::up(&["--size", "1G"])?;
    typed(&cluster, "pool create rbd --pg-num 2 --application rbd")?;
    fs::write(cluster.path("raw"), [MARK, &noise(1, 1 << 20)].concat())?;
    (0..12).try_for_each(|at| typed(&cluster, &format!("object put rbd/o{at} raw")).map(drop))?;
    cluster.dev("stop", "osd.0")?;
    let (disk, mut head) =
        (fs::File::options().read(true).write(true).open(data_file(&cluster, 0))?, [0; MARK.len()]);
    for offset in (0..disk.metadata()?.len()).step_by(4096) {
        disk.read_exact_at(&mut head, offset)?;
        if head == MARK {
            disk.write_all_at(b"rotten", offset)?;
        }
    }
    cluster.dev("start", "osd.0")?;
    typed(&cluster, "pool set rbd deep_scrub_interval 1")?;
    typed(&cluster, "pool set rbd scrub_min_interval 2")?;
    let names_only_the_disk = |cluster: &Cluster| {
        let health = cluster.json(&["health", "detail"])?;
        says(&health["checks"]["OSD_TOO_MANY_REPAIRS"].to_string(), &["osd.0 on dev-0"])?;
        let is_scrubbed = cluster.pgs()?.iter().all(|pg| pg.last_deep_scrub_ms > 0);
        Ok(is_scrubbed && health["checks"].as_object().is_some_and(|checks| checks.len() == 1))
    };
    wait_for("the repair", TIMEOUT, || names_only_the_disk(&cluster))?;
    typed(&cluster, "pool set rbd noscrub true")?;
    typed(&cluster, "dev down --dir cluster")?;
    assert_eq!(check_status(&cluster)?, Some(2));
    typed(&cluster, "osd fsck cluster/osd.0")?;
    cluster.kill_everything()?;
    cluster.dev_up(&[])?;
    wait_for("the count to be back", TIMEOUT, || names_only_the_disk(&cluster))?;
    assert_eq!(check_status(&cluster)?, Some(1));
    typed(&cluster, "osd clear-errors osd.0")?;
    wait_for("health", TIMEOUT, || Ok(check_status(&cluster)? == Some(0)))
}

#[test]
fn an_empty_osd_a_needed_one_and_the_last_copy_take_different_words() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--osds", "4", "--size", "1G"])?;
    typed(&cluster, "pool create rbd --size 2 --min-size 2 --pg-num 16")?;
    typed(&cluster, "osd out osd.3")?;
    wait_for("the drain", TIMEOUT, || typed(&cluster, "osd safe-to-destroy osd.3").map(|_| true))?;
    cluster.fails_saying(&["osd", "rm", "osd.3"], &["is up"])?;
    cluster.dev("stop", "osd.3")?;
    typed(&cluster, "osd rm osd.3")?;
    cluster.dev("stop", "osd.2")?;
    cluster.fails_saying(&["osd", "rm", "osd.2"], &["lack a replica", "--yes-i-really-mean-it"])?;
    cluster.dev("stop", "osd.1")?;
    let confirmed = ["osd", "rm", "osd.1", "--yes-i-really-mean-it"];
    cluster.fails_saying(&confirmed, &["last copy", "--destroy-last-copy"])?;
    typed(&cluster, "osd rm osd.1 --destroy-last-copy").map(drop)
}

#[test]
fn the_last_copy_is_recognized_while_recovery_waits() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    let put_all = |file: &str| {
        (0..24).try_for_each(|at| typed(&cluster, &format!("object put rbd/{at} {file}")).map(drop))
    };
    typed(&cluster, "pool create rbd --pg-num 8")?;
    put_all("/etc/group")?;
    typed(&cluster, "osd set norecover")?;
    cluster.dev("stop", "osd.1")?;
    put_all("/etc/passwd")?;
    cluster.dev("start", "osd.1")?;
    wait_for("osd.1 to get the logs", TIMEOUT, || {
        Ok(cluster.pgs()?.iter().all(|pg| pg.is("active") && pg.acting.len() == 3))
    })?;
    typed(&cluster, "pool set rbd min_size 1 --yes-i-really-mean-it")?;
    wait_for("the PGs to peer again", TIMEOUT, || {
        typed(&cluster, "osd ok-to-stop osd.1 osd.2")?;
        let both = ["osd", "ok-to-stop", "osd.0", "osd.2"];
        cluster.fails_saying(&both, &["no other OSD is known to have all objects"]).map(|()| true)
    })?;
    cluster.dev("stop", "osd.2")?;
    typed(&cluster, "osd rm osd.2 --yes-i-really-mean-it")?;
    cluster.dev("stop", "osd.0")?;
    let confirmed = ["osd", "rm", "osd.0", "--yes-i-really-mean-it"];
    cluster.fails_saying(&confirmed, &["last copy", "recovery_wait", "--destroy-last-copy"])
}

#[test]
fn ok_to_stop_refuses_an_unknown_osd_and_counts_an_unnoticed_failure() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    typed(&cluster, "pool create rbd --pg-num 4")?;
    cluster.nacre(&["auth", "get", "client.watch", "--cap", "mon=allow r", "-o", "watch"])?;
    cluster.wait_clean(TIMEOUT)?;
    for check in ["ok-to-stop", "safe-to-destroy"] {
        cluster.fails_saying(&["osd", check, "osd.44"], &["there is no osd.44"])?;
    }
    typed(&cluster, "--cluster watch osd ok-to-stop osd.1")?;
    typed(&cluster, "osd set nodown")?;
    cluster.dev("kill", "osd.2")?;
    let check = ["--timeout", "15", "osd", "ok-to-stop", "osd.1"];
    cluster.fails_saying(&check, &["osd.2 does not respond", "would stop serving"])
}

#[test]
fn a_monitor_starts_after_a_torn_write_but_not_with_a_damaged_log() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    let edit_log = |edit: &dyn Fn(&mut Vec<u8>)| -> Result<()> {
        (0..4).try_for_each(|at| {
            typed(&cluster, &format!("config set osd osd_max_backfills {}", at + 1)).map(drop)
        })?;
        cluster.dev("kill", "mon.a")?;
        let files =
            fs::read_dir(cluster.dir().join("mon.a/store"))?.flatten().map(|file| file.path());
        let log = files.filter(|path| path.extension().is_some_and(|end| end == "log")).max();
        let log = log.context("no write-ahead log")?;
        let mut bytes = fs::read(&log)?;
        edit(&mut bytes);
        Ok(fs::write(log, bytes)?)
    };
    // A record whose header reached the disk, and whose body reads as zeroes.
    edit_log(&|bytes| bytes.extend([&[1, 2, 3, 4, 100, 0, 1][..], &[0; 100]].concat()))?;
    cluster.dev("start", "mon.a")?;
    says(&typed(&cluster, "config get osd osd_max_backfills")?, &["4"])?;
    edit_log(&|bytes| bytes[20] ^= 1)?;
    cluster.fails_saying(&["dev", "start", "mon.a", "--dir", "cluster"], &["store is damaged"])
}

#[test]
fn values_are_stored_as_they_are_given_and_a_host_is_not_named_like_the_root() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    typed(&cluster, "pool create rbd --pg-num 1")?;
    let binary = b"\0\xff\r\n";
    fs::write(cluster.path("raw"), binary)?;
    for kind in ["xattr", "omap"] {
        for (given, value) in [("-5", &b"-5"[..]), ("--file=raw", binary)] {
            typed(&cluster, &format!("object {kind} set rbd/o key {given}"))?;
            let read = cluster.command(&["object", kind, "get", "rbd/o", "key"]).output()?.stdout;
            ensure!(read == value || read == [value, b"\n"].concat(), "{kind} {given}: {read:?}");
        }
    }
    let format = "osd format --dir new --size 1G --address 127.0.0.1:0 --host default";
    cluster.fails_saying(&format.split(' ').collect::<Vec<_>>(), &["has a root of that name"])
}
