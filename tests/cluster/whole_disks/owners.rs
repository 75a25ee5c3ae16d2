//! A disk that two machines reach, and one that other tools have written to.

use crate::whole_disks::{Site, TIMEOUT};
use anyhow::{Result, ensure};
use nacre_tests::cluster::{alone, says, wait_for};
use nacre_tests::mounts::LoopDevice;

/// Prints the exit status of h2's OSD, which must not start.
const START: &str = "timeout 100 nacre daemon osd --dir h2/osd.0 2>&1 || echo status $?";

/// A monitor on h1, and the only OSD on h2, with the disk `a`.
fn one_disk(subnet: &str) -> Result<Option<Site>> {
    let Some(mut site) = Site::new(subnet, &["a"])? else { return Ok(None) };
    site.run("1", "nacre init")?;
    site.machines.types("1", "nacre host add --osds-only --uses 3")?;
    site.run("2", "nacre join TOKEN --disk $a")?;
    site.fill("--size 1 --min-size 1")?;
    Ok(Some(site))
}

/// Runs a line on a machine that does not have the device `hidden`.
fn without(hidden: &str, line: &str) -> String {
    format!("unshare --mount sh -ec 'mount --bind /dev/null ${hidden}; {line}'")
}

#[test]
fn only_the_owner_writes_to_a_disk_that_two_machines_reach() -> Result<()> {
    let _alone = alone();
    let Some(mut site) = one_disk("127.0.94")? else { return Ok(()) };
    site.devices.push(("b".into(), LoopDevice::attach(&site.path("a"))?));
    let on_h2 = |line| without("b", line);
    let on_h3 = |line| without("a", &format!("umount -l h2/osd.0 || true; {line}"));
    site.unchanged("b", || {
        site.refuses("3", &on_h3("nacre device mount $b --dir h3"), &["is running on"])?;
        site.refuses("3", &on_h3("nacre device wipe $b nacre:osd.0"), &["is running on"])
    })?;

    // h2 seems dead, but its kernel still has the index mounted.
    site.machines.power_off("2")?;
    site.run("1", "sync -f h2/osd.0; nacre osd down osd.0")?;
    site.run("3", &on_h3("nacre join TOKEN --disk $b"))?;
    site.run("1", "nacre object put p/later sample")?;
    site.unchanged("a", || {
        site.run("2", "nacre host stop --dir h2")?;
        says(&site.run("2", &on_h2(START))?, &["taken over", "device eject", "status 78"])?;
        site.refuses("2", &on_h2("nacre host start --dir h2"), &["taken over"])?;
        site.refuses("2", &on_h2("nacre osd fsck h2/osd.0"), &["taken over"])?;
        // As if h2 were a clone of h3's system disk.
        site.run("2", "cp -P --remove-destination h3/.osd.0.owner h2/")?;
        says(&site.run("2", &on_h2(START))?, &["is running on", "status 78"])
    })?;

    // h3 is only paused, and must stop when it continues.
    site.run("3", "sync; kill -STOP $(cat h3/pids/osd.0)")?;
    let taken = site.run("2", &on_h2("nacre device mount $a --dir h2"));
    site.run("3", "kill -CONT $(cat h3/pids/osd.0)")?;
    taken?;
    wait_for("h3 to stop", TIMEOUT, || {
        says(&site.run("3", "cat h3/log/osd.0.log")?, &["ran or was paused"]).map(|()| true)
    })?;
    site.run("1", "nacre osd down osd.0")?;
    site.run("2", &on_h2("nacre join TOKEN --disk $a"))?;
    site.run("1", "nacre object get p/later - | cmp - sample")?;
    site.verify()
}

#[test]
fn a_disk_that_other_tools_have_written_to_is_left_alone() -> Result<()> {
    let _alone = alone();
    let Some(site) = one_disk("127.0.95")? else { return Ok(()) };
    says(&site.run("2", "blkid -p $a")?, &["nacre-osd.0"])?;

    // As release 0.2.0 leaves it, with no signature and no owner. No monitor runs.
    site.run("2", "nacre host stop --dir h2; nacre host stop --dir h1; rm h2/.osd.0.owner")?;
    site.run("2", "for at in 2 18 19; do dd if=/dev/zero of=$a bs=4K seek=$at count=1; done")?;
    ensure!(site.run("2", "sync $a; wipefs $a")?.is_empty());
    site.run("2", "nacre device mount $a --start --dir h2; nacre host start --dir h1")?;
    site.verify()?;

    site.run("2", "nacre host stop --dir h2; wipefs --all $a")?;
    site.unchanged("a", || {
        says(&site.run("2", START)?, &["half-erased", "nacre device repair", "status 78"])?;
        site.refuses("3", "nacre join TOKEN --disk $a", &["half-erased"])
    })?;
    site.run("2", "nacre device repair $a; nacre host start --dir h2")?;
    site.verify()?;

    // The index is still mounted when the disk gets a new use.
    site.machines.power_off("2")?;
    // The kernel closes the files of a killed process's io_uring after the process has ended.
    let is_free = || site.run("2", "sync -f h2/osd.0; mkswap $a").map(|_| true);
    nacre_tests::cluster::wait_for("the disk to be free", crate::whole_disks::TIMEOUT, is_free)?;
    site.unchanged("a", || {
        says(&site.run("2", START)?, &["now holds swap", "status 78"])?;
        site.refuses("2", "nacre device repair $a", &["now holds swap"])?;
        site.run("2", "nacre device eject osd.0 --dir h2; test ! -e h2/osd.0").map(drop)
    })
}

#[test]
fn a_disk_that_is_newer_than_a_restored_monitor_halts_it() -> Result<()> {
    let _alone = alone();
    let Some(site) = Site::new("127.0.165", &["a"])? else { return Ok(()) };
    site.run("1", "nacre init; nacre host stop --dir h1; cp -a h1/mon.h1 snapshot")?;
    site.run("1", "nacre host start --dir h1; nacre init --disk $a")?;
    site.fill("--size 1 --min-size 1")?;
    site.run("1", "nacre host stop --dir h1; rm -r h1/mon.h1; mv snapshot h1/mon.h1")?;
    site.run("1", "timeout --foreground 10 nacre host start --dir h1 || true")?;
    wait_for("the halt", TIMEOUT, || {
        Ok(site.run("1", "nacre health detail || true")?.contains("other history: osd.0"))
    })?;
    wait_for("the OSD's second start", TIMEOUT, || {
        Ok(site.run("1", "cat h1/log/osd.0.log")?.matches("osd.0 listens").count() == 2)
    })
}

#[test]
fn a_member_whose_labels_are_erased_is_not_taken_for_blank() -> Result<()> {
    let _alone = alone();
    let Some(site) = one_disk("127.0.166")? else { return Ok(()) };
    site.run("2", "nacre host stop --dir h2; dd if=/dev/zero of=$a bs=1M count=1 conv=fsync")?;
    site.unchanged("a", || site.refuses("1", "nacre init --disk $a", &["half-erased", "osd.0"]))
}
