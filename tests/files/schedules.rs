//! Snapshot schedules, as the monitors run them.

use anyhow::{Result, ensure};
use nacre_admin::schedule::{Schedule, Schedules};
use nacre_tests::cluster::{Cluster, says, wait_for};
use nacre_tests::files::{Mounted, with_files};
use nacre_tests::page::{section, type_page};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(180);

fn wait_until(cluster: &Cluster, name: &str, holds: impl Fn(&Schedule) -> bool) -> Result<()> {
    wait_for(name, TIMEOUT, || {
        let Schedules(all) = cluster.told(&["schedule", "ls"])?;
        ensure!(all.iter().any(|one| one.rules.name == name && holds(one)), "{all:?}");
        Ok(true)
    })
}

#[test]
fn the_guide_works_and_only_old_scheduled_snapshots_go() -> Result<()> {
    with_files(|cluster| {
        let guide = section(include_str!("../../docs/guide/snapshots.md"), "Schedules");
        let printed = type_page(cluster, guide)?;
        says(&printed, &["24 newest, 7 daily", "Removed the schedule of image rbd/db"])?;
        cluster.line("image create rbd/a --size 1G")?;
        cluster.line("fs subvolume create files a")?;
        for name in ["scheduled-2001-01-01-0000Z", "scheduled-2002-01-01-0000Z", "mine"] {
            cluster.line(&format!("image snap create rbd/a@{name}"))?;
            cluster.line(&format!("fs subvolume snapshot create files a {name}"))?;
        }
        let mount = Mounted::subvolume(cluster, "a", "a")?;
        mount.sh("echo saved > file")?;
        for (target, list) in [
            ("image rbd/a", "image snap ls rbd/a"),
            ("subvolume files/a", "fs subvolume snapshot ls files a"),
        ] {
            cluster.line(&format!("schedule add --{target} --every 4w --keep 2"))?;
            wait_until(cluster, target, |one| one.last_snapshot_ms.is_some())?;
            let left = cluster.line(list)?;
            ensure!(left.matches("scheduled-").count() == 2 && !left.contains("-2001-"), "{left}");
            says(&left, &["mine"])?;
        }
        says(&mount.sh("rm file; cat .snap/scheduled-*/file")?, &["saved"])?;
        mount.sh_fails("rmdir .snap/scheduled-*", &["not permitted"])?;
        for (rest, why) in [
            ("--image rbd/none --every 1h --keep 1", "none"),
            ("--subvolume a --every 1h --keep 1", "FS/NAME"),
            ("--image rbd/a --every 90s --keep 1", "whole number of minutes"),
            ("--image rbd/a --every 0m --keep 1", "between 1 minute"),
            ("--image rbd/a --every 1h --keep 0", "at least its newest"),
            ("--image rbd/a --every 1h --keep 1 --keep-daily 200", "at most 200"),
        ] {
            cluster.line_fails(&format!("schedule add {rest}"), &[why])?;
        }
        mount.unmount()
    })
}

#[test]
fn a_schedule_follows_its_image_and_not_the_name() -> Result<()> {
    with_files(|cluster| {
        cluster.line("pool create rbd")?;
        for name in ["a", "gone"] {
            cluster.line(&format!("image create rbd/{name} --size 1G"))?;
            cluster.line(&format!("schedule add --image rbd/{name} --every 1m --keep 5"))?;
            wait_until(cluster, &format!("image rbd/{name}"), |one| !one.due)?;
        }
        cluster.line("image rename rbd/a rbd/b")?;
        cluster.line("image create rbd/a --size 1G")?;
        cluster.line("image trash mv rbd/gone")?;
        cluster.dev("kill", "mon.a")?;
        cluster.dev("start", "mon.a")?;
        wait_until(cluster, "image rbd/b", |one| one.problem.is_none())?;
        wait_until(cluster, "image rbd/gone", |one| one.target_missing)?;
        ensure!(cluster.line("image snap ls rbd/b")?.matches("scheduled-").count() >= 2);
        ensure!(!cluster.line("image snap ls rbd/a")?.contains("scheduled-"));
        cluster.line_fails("schedule rm --image rbd/a", &["has no schedule"])?;
        cluster.line("schedule rm --image rbd/gone").map(drop)
    })
}
