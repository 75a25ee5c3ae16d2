//! A majority of the monitors is lost for good.

use crate::maintenance::TIMEOUT;
use crate::maintenance::machines::{READ, installed};
use anyhow::{Context as _, Result};
use nacre_mon::{RecoveryKey, StateCopy};
use nacre_tests::cluster::{Cluster, alone, fails, says, wait_for};
use nacre_tests::files::Mounted;
use nacre_tests::machines::Machines;
use nacre_tests::mounts::can_mount;
use nacre_tests::node::Process;
use std::fs;

#[test]
fn a_survivor_that_was_behind_becomes_the_only_monitor_and_nothing_stored_is_lost() -> Result<()> {
    let _alone = alone();
    if !can_mount() {
        return Ok(());
    }
    let cluster = Cluster::up(&["--size", "1G", "--mons", "3", "--fs"])?;
    let typed = |line: &str| cluster.nacre(&line.split(' ').collect::<Vec<_>>());
    let mount = Mounted::new(&cluster, "mount")?;
    let force = ["mon", "force-quorum", "--dir", "cluster/mon.c", "--yes-i-really-mean-it"];
    cluster.fails_saying(&force, &["in use"])?;
    wait_for("mon.c to know the mount", TIMEOUT, || Ok(typed("mon stat")?.contains("a,b,c")))?;
    cluster.dev("stop", "mon.c")?;
    cluster.fails_saying(&force, &["have a quorum"])?;

    // What the survivor misses: a pool, a snapshot, and a change of metadata servers.
    typed("pool create late --pg-num 4")?;
    typed("image import /etc/passwd late/disk")?;
    typed("image snap create late/disk@first")?;
    for server in ["mds.a", "mds.b"] {
        cluster.dev("stop", server)?;
        cluster.dev("start", server)?;
    }
    fs::write(mount.path("file"), "before")?;
    for lost in ["mon.a", "mon.b"] {
        cluster.dev("kill", lost)?;
    }
    cluster.fails_saying(&force[..4], &["It was behind", "--yes-i-really-mean-it"])?;
    says(&cluster.nacre(&force)?, &["mon.c becomes the only monitor"])?;
    cluster.dev("start", "mon.c")?;
    cluster.wait_clean(TIMEOUT)?;

    typed("image snap create late/disk@second")?;
    typed("image export late/disk@first copy")?;
    assert!(fs::read(cluster.path("copy"))?.starts_with(&fs::read("/etc/passwd")?));
    fs::write(mount.path("after"), "after")?;
    assert_eq!(fs::read_to_string(Mounted::new(&cluster, "again")?.path("file"))?, "before");
    wait_for("the single monitor to be the only finding", TIMEOUT, || {
        let health = typed("health detail")?;
        says(&health, &["[WRN] MON_TOO_FEW"])?;
        Ok(health.lines().filter(|line| line.starts_with('[')).count() == 1)
    })?;
    typed("mon add d=127.0.0.1:1 --dir new")?;
    cluster.assert_no_panic()
}

#[test]
fn osds_that_may_have_later_writes_are_given_up_only_in_so_many_words() -> Result<()> {
    let _alone = alone();
    let mut machines = installed("127.0.14")?;
    machines.types("1", "nacre host add")?;
    machines.power_off("3")?;
    machines.types("1", "nacre object put rbd/late /etc/passwd")?;
    ["1", "2"].iter().try_for_each(|host| machines.power_off(host))?;
    let start = |machines: &Machines, daemon: &str| {
        let line = format!("exec bin3/installed daemon {daemon} 2>/dev/null");
        machines.shell("3", &line).spawn().map(Process)
    };
    let _osd = start(&machines, "osd --dir h3/osd.2")?;

    let force = |words: &str| format!("bin3/installed mon force-quorum --dir h3/mon.h3 {words}");
    let refusal = fails(&mut machines.shell("3", &force("--yes-i-really-mean-it")))?;
    says(&refusal, &["removed: osd.0, osd.1", "older contents", "--destroy-last-copy"])?;
    machines.types("3", &force("--destroy-last-copy"))?;
    let _mon = start(&machines, "mon --dir h3/mon.h3")?;
    let tree = machines.types("1", "nacre osd tree")?;
    assert!(tree.contains("osd.2") && !tree.contains("osd.0") && !tree.contains("osd.1"), "{tree}");
    let join = "bin3/installed join TOKEN --name h4 --address 127.0.14.4 --dir h4";
    says(&fails(&mut machines.shell("3", join))?, &["token"])?;
    machines.types("1", "nacre pool set rbd min_size 1 --yes-i-really-mean-it")?;
    machines.types("1", READ).map(drop)
}

#[test]
fn removed_monitors_remember_it_and_osds_stop_dialing_them() -> Result<()> {
    let _alone = alone();
    let mut machines = installed("127.0.24")?;
    let stop = |host| format!("nacre host stop mon.h{host} --dir h{host}");
    let start = |host| format!("nacre host start mon.h{host} --dir h{host}");
    (1..=3).try_for_each(|host| machines.types("1", &stop(host)).map(drop))?;
    machines.types("3", "nacre mon force-quorum --dir h3/mon.h3 --yes-i-really-mean-it")?;
    wait_for("the OSDs to list only the survivor", TIMEOUT, || {
        let lists = machines.types("1", "grep -h '^name' h?/osd.?/keyring.nacre | sort -u")?;
        Ok(lists.trim() == r#"name = "h3""#)
    })?;

    // One runs before the survivor, and learns from it. The other is refused by `host start`.
    machines.types("2", &start(2))?;
    machines.types("3", &start(3))?;
    wait_for("mon.h2 to stop", TIMEOUT, || {
        Ok(fs::read_to_string(machines.path("h2/log/mon.h2.log"))?.contains("must never run again"))
    })?;
    machines.types("1", READ)?;
    says(&fails(&mut machines.shell("1", &start(1)))?, &["nacre join"])?;
    machines.types("3", &stop(3))?;
    for host in [1, 2] {
        machines.types("1", &stop(host))?;
        says(&fails(&mut machines.shell("1", &start(host)))?, &["a forced quorum has removed"])?;
    }
    machines.types("3", &start(3))?;
    machines.types("1", READ).map(drop)
}

#[test]
fn a_repeated_force_quorum_tells_the_osds_that_the_first_did_not() -> Result<()> {
    let _alone = alone();
    let mut machines = installed("127.0.61")?;
    let force = "nacre mon force-quorum --dir h3/mon.h3 --yes-i-really-mean-it";
    let names = "grep '^name' h1/osd.0/keyring.nacre";
    for host in 1..=3 {
        machines.types("1", &format!("nacre host stop mon.h{host} --dir h{host}"))?;
    }
    machines.types("1", "cp -p h1/osd.0/keyring.nacre untold")?;
    machines.types("3", force)?;
    machines.types("1", "nacre host stop --dir h1 && mv untold h1/osd.0/keyring.nacre")?;
    assert!(machines.types("1", names)?.contains("h1"));
    let start = "exec bin1/installed daemon osd --dir h1/osd.0 2>/dev/null";
    let _osd = machines.shell("1", start).spawn().map(Process)?;
    wait_for("osd.0 to list only the survivor", TIMEOUT, || {
        says(&fails(&mut machines.shell("3", force))?, &["the only monitor already"])?;
        Ok(machines.types("1", names)?.trim() == r#"name = "h3""#)
    })
}

#[test]
fn osds_find_a_survivor_whose_new_address_was_never_in_the_monmap() -> Result<()> {
    let _alone = alone();
    let mut machines = installed("127.0.63")?;
    for host in 1..=3 {
        machines.types("1", &format!("nacre host stop mon.h{host} --dir h{host}"))?;
    }
    let edit = r"sed -i 's/127\.0\.63\.3:/127.0.63.9:/' h3/mon.h3/*.toml h3/mon.h3/keyring.nacre admin1.nacre";
    machines.types("3", edit)?;
    machines.types("3", "nacre mon force-quorum --dir h3/mon.h3 --yes-i-really-mean-it")?;
    machines.types("3", "nacre host start mon.h3 --dir h3")?;
    // Only OSDs that have found the monitor learn of a new pool.
    machines.types("1", "nacre pool create late --pg-num 4")?;
    machines.types("1", "nacre --timeout 120 object put late/o /etc/passwd")?;
    machines.types("1", READ).map(drop)
}

#[test]
fn a_monitor_that_was_removed_while_it_was_down_cannot_be_forced() -> Result<()> {
    let _alone = alone();
    let mut machines = installed("127.0.25")?;
    let force =
        |host| format!("nacre mon force-quorum --dir h{host}/mon.h{host} --yes-i-really-mean-it");
    machines.types("1", "nacre host stop mon.h3 --dir h3 && nacre mon rm h3")?;
    // The OSDs have the authmap of a client that they serve.
    machines.types(
        "1",
        "nacre auth get client.late --cap 'mon=allow r' --cap 'osd=allow rwx' -o late",
    )?;
    machines.types("1", "nacre --cluster late object put rbd/late /etc/passwd")?;
    says(&fails(&mut machines.shell("3", &force(3)))?, &["runs and refuses this one"])?;
    machines.types("1", "nacre host stop mon.h1 --dir h1 && nacre host stop mon.h2 --dir h2")?;
    says(&fails(&mut machines.shell("3", &force(3)))?, &["says that mon.h3 was removed"])?;

    // Nor one that missed a forced quorum, whose monitor is then lost.
    says(&machines.types("2", &force(2))?, &["repeat recent revocations"])?;
    machines.types("2", "nacre host start mon.h2 --dir h2")?;
    let key = RecoveryKey::find(&fs::read_to_string(machines.path("h2/mon.h2/recovery.key"))?)
        .context("no key")?;
    wait_for("a new copy", TIMEOUT, || {
        let copy = StateCopy::open(&fs::read(machines.path("h1/osd.0/recovery"))?, &key)?;
        Ok(copy.monmap().generation() == 1)
    })?;
    machines.types("2", "nacre host stop mon.h2 --dir h2")?;
    says(
        &fails(&mut machines.shell("1", &force(1)))?,
        &["an earlier forced quorum", "nacre recover"],
    )
}
