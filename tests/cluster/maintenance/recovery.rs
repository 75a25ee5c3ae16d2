//! All monitors are lost for good.

use crate::maintenance::TIMEOUT;
use crate::maintenance::machines::{READ, installed};
use anyhow::Result;
use nacre_tests::cluster::{Cluster, alone, fails, says, wait_for};
use nacre_tests::files::Mounted;
use nacre_tests::mounts::can_mount;
use std::fs;

#[test]
fn a_monitor_is_rebuilt_from_the_osds_and_clients_go_on() -> Result<()> {
    let _alone = alone();
    if !can_mount() {
        return Ok(());
    }
    let cluster = Cluster::up(&["--size", "1G", "--mons", "3", "--fs"])?;
    let typed = |line: &str| cluster.nacre(&line.split(' ').collect::<Vec<_>>());
    let refused =
        |line: &str, words| cluster.fails_saying(&line.split(' ').collect::<Vec<_>>(), words);
    let mount = Mounted::new(&cluster, "mount")?;
    fs::write(mount.path("file"), "before")?;
    typed("pool create rbd --pg-num 4")?;
    typed("config set osd osd_max_backfills 7")?;
    typed("auth get client.leaked -o leaked")?;
    typed("auth rm client.leaked")?;
    cluster.nacre(&["auth", "get", "client.web", "--cap", "mon=allow r", "-o", "web"])?;
    // An OSD's first copy is asked for after all that.
    cluster.dev("stop", "osd.0")?;
    let _ = fs::remove_file(cluster.dir().join("osd.0/recovery"));
    cluster.dev("start", "osd.0")?;
    wait_for("the copy", TIMEOUT, || Ok(cluster.dir().join("osd.0/recovery").exists()))?;
    // These are only in the osdmap.
    typed("pool create late --pg-num 4")?;
    typed("image import /etc/passwd late/disk")?;
    typed("image snap create late/disk@first")?;

    let recover = "recover --from-osds --dir cluster";
    let really = format!("{recover} --yes-i-really-mean-it");
    refused(&really, &["runs, so nothing was changed"])?;
    ["mon.a", "mon.b", "mon.c"].iter().try_for_each(|mon| cluster.dev("kill", mon))?;
    refused(&really, &["intact store", "force-quorum"])?;
    fs::rename(cluster.dir().join("mon.b/recovery.key"), cluster.path("saved"))?;
    fs::remove_dir_all(cluster.dir().join("mon.a/store"))?;
    ["mon.b", "mon.c"].iter().try_for_each(|mon| fs::remove_dir_all(cluster.dir().join(mon)))?;
    says(&typed("--timeout 5 explain mon")?, &["nacre recover --from-osds"])?;
    fs::write(cluster.path("other"), format!("nacre-recovery-1.{}", "0".repeat(64)))?;
    refused(&format!("{really} --key other"), &["of another cluster"])?;
    refused(&format!("{really} --key /etc/passwd"), &["contains no recovery key"])?;
    refused(&format!("{really} --mon z"), &["mon.a at"])?;
    cluster.signal("osd.2", libc::SIGSTOP)?;
    refused(&really, &["do not answer: osd.2 at 127.", "--destroy-last-copy"])?;
    cluster.signal("osd.2", libc::SIGCONT)?;
    refused(&format!("{recover} --key saved"), &["mon.a", "--yes-i-really-mean-it"])?;

    // A machine whose OSD was down at the end: its copy may lack revocations.
    fs::create_dir_all(cluster.path("stale/osd-gone"))?;
    fs::copy(cluster.dir().join("osd.0/recovery"), cluster.path("stale/osd-gone/recovery"))?;
    refused(
        "recover --from-osds --key saved --dir stale --yes-i-really-mean-it",
        &["--accept-old-copy"],
    )?;
    // An emptied directory is no obstacle.
    fs::create_dir(cluster.dir().join("mon.b"))?;
    typed(&really)?;
    cluster.wait_clean(TIMEOUT)?;
    typed("image snap create late/disk@second")?;
    typed("image export late/disk@first copy")?;
    assert!(fs::read(cluster.path("copy"))?.starts_with(&fs::read("/etc/passwd")?));
    says(&typed("config get osd.0 osd_max_backfills")?, &["7"])?;
    typed("--cluster web pool ls")?;
    refused("--cluster leaked pool ls", &["not known"])?;
    fs::write(mount.path("after"), "after")?;
    assert_eq!(fs::read_to_string(Mounted::new(&cluster, "again")?.path("file"))?, "before");
    says(&typed("health detail")?, &["MON_TOO_FEW"])?;
    cluster.assert_no_panic()
}

#[test]
fn recovery_on_all_machines_at_once_makes_one_monitor() -> Result<()> {
    let _alone = alone();
    let mut machines = installed("127.0.22")?;
    let copies =
        ["h1/osd.0", "h2/osd.1", "h3/osd.2"].map(|dir| machines.path(dir).join("recovery"));
    wait_for("the copies", TIMEOUT, || Ok(copies.iter().all(|copy| copy.exists())))?;
    let hosts = ["1", "2", "3"];
    hosts.iter().try_for_each(|host| machines.power_off(host))?;
    machines.types("1", "cp h1/mon.h1/recovery.key saved; rm -r h?/mon.*")?;
    let recover = |host| format!("nacre recover --from-osds --key saved --dir h{host}");
    // A machine that lacks its OSD's address. With another one, the OSD would never be found.
    machines.types("3", "sed -i.old s/127.0.22.3/192.0.2.3/ h3/osd.2/settings.toml")?;
    says(&fails(&mut machines.shell("3", &recover("3")))?, &["lacks its address 192.0.2.3"])?;
    machines.types(
        "3",
        "cd h3/osd.2; grep 192.0.2.3 settings.toml; mv settings.toml.old settings.toml",
    )?;
    for host in hosts {
        assert!(machines.types(host, &recover(host)).is_err());
    }
    let start = |host| machines.shell(host, &(recover(host) + " --yes-i-really-mean-it")).spawn();
    let all = hosts.map(start).map(|child| child.and_then(|mut child| child.wait()));
    assert_eq!(all.map(|status| status.is_ok_and(|status| status.success())), [true, false, false]);
    machines.types("1", READ).map(drop)
}
