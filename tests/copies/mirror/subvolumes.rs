//! A tree moves over and back, as the kernel's tools see it.

use super::clients::{expect_write, with_peer_reader, with_stalled_job};
use super::*;
use nacre_tests::files::{ADMIN, Mounted};
use nacre_tests::mounts::can_mount;

const CREATE: &str = "
    mkdir -p a/b/c gone/deep limited; seq 500000 > a/b/big; echo 1 > one; echo 2 > two
    echo x > gone/deep/saved; echo y > gone/deep/lost; echo z > a/b/c/single; echo t > becomes-dir
    ln one a/link; ln -s a/b symlink; mkfifo fifo; truncate -s 70M sparse; echo end >> sparse
    setfattr -n user.old -v 1 one; setfacl -d -m u:7:rwx a; chown 5:6 two; chmod 4711 two
    echo s > limited/shared; ln limited/shared shared
    setfattr -n nacre.quota.max_bytes -v 50000000 limited; seq 9000 > limited/cut";
const CHANGE: &str = "
    mv a/b b; mv a b/c/a; mv one swap; mv two one; mv swap two; ln b/c/single second
    mkdir -p new/dir; mv gone/deep/saved new/dir; rm -r gone becomes-dir; mkdir becomes-dir
    echo n > new/file; ln new/file b/c/a/new; truncate -s 10 limited/cut; chmod 700 .
    echo patch | dd of=b/big bs=4096 seek=300 conv=notrunc; fallocate -p -o 8192 -l 8192 b/big
    setfattr -x user.old two; setfattr -n user.new -v 2 b; setfacl -m u:8:r second
    echo more >> shared";
const DESCRIBE: &str = "
    find . -printf '%p %y %m %U %G %n %T@ %l\\n' | sort; find . -type f | sort | xargs cksum
    find . | sort | xargs getfattr -h -d -m -; getfattr -n nacre.quota.max_bytes limited";

/// Runs a script in a subvolume, and returns a description of the whole tree.
fn visit(site: &Cluster, subvolume: &str, script: &str) -> Result<String> {
    let mount = Mounted::with_credential(site, "mnt", ADMIN, &["--subvolume", subvolume])?;
    mount.sh(script)?;
    let description = mount.sh(DESCRIBE)?;
    mount.unmount().map(|()| description)
}

fn expect(site: &Cluster, subvolume: &str, expected: &str) -> Result<()> {
    let found = visit(site, subvolume, "true")?;
    ensure!(found == expected, "found\n{found}\ninstead of\n{expected}");
    Ok(())
}

#[test]
fn a_tree_moves_as_planned_and_by_force() -> Result<()> {
    if !can_mount() {
        return Ok(());
    }
    let options = [&SMALL[..], &["--fs"]].concat();
    let (_alone, east, west) = (alone(), Cluster::up(&options)?, Cluster::up(&options)?);
    east.line("fs subvolume create files home --size 1G")?;
    east.line("fs subvolume authorize files home client.tenant -o tenant")?;
    // The first point is larger than the subvolume's size.
    visit(&east, "home", &format!("{CREATE}; mkdir .snap/large; rm sparse"))?;
    east.line("fs subvolume resize files home 50M")?;
    east.line("fs subvolume snapshot rollback files home large --yes")?;
    east.line("fs quota set files / --subvolume home --max-files 777")?;
    east.line("fs snapshot limit files --subvolume home --max 0")?;
    pair(&east, &west, "--fs files")?;
    east.line("mirror enable --fs files/home")?;
    wait_state(&east, "mirroring")?;
    ensure!(visit(&west, "home", "true").is_err(), "a copy was mounted");
    west.line("fs subvolume rm files home")?;
    wait_says(&west, "fs subvolume snapshot ls files home", &[".mirror."])?;
    wait_state(&west, "mirroring")?;
    let points = west.line("fs subvolume snapshot ls files home")?;
    let point = points.split_whitespace().rfind(|word| word.starts_with(".mirror."));
    for command in ["subvolume snapshot rm files home", "snapshot rm files --subvolume home"] {
        west.line_fails(&format!("fs {command} {}", point.unwrap_or_default()), &["failover"])?;
    }
    for grant in ["tenant -o tenant", "lowered -o lowered", "lowered --read-only"] {
        west.line(&format!("fs subvolume authorize files home client.{grant}"))?;
    }
    expect_write(&west, "tenant", false)?;

    // All changes must fall into one diff.
    pause_job(&west, "files.data")?;
    east.line("fs subvolume resize files home 1G")?;
    let changed = visit(&east, "home", CHANGE)?;
    with_peer_reader(&east, "mirror demote --fs files/home")?;
    east.line_fails("fs subvolume rm files home", &["may still lack the last writes"])?;
    with_stalled_job(&west, "mirror promote --fs files/home")?;
    expect_write(&east, "tenant", false)?;
    expect_write(&west, "tenant", true)?;
    expect_write(&west, "lowered", false)?;
    expect(&west, "home", &changed)?;
    visit(&west, "home", "getfattr -n nacre.quota.max_files . | grep 777 && ! mkdir .snap/own")?;
    let sent = west.json(&["mirror", "status"])?[0]["last_transfer_bytes"].as_u64();
    ensure!(sent.is_some_and(|bytes| bytes < 100_000), "{sent:?} bytes were sent");

    east.line("fs subvolume resize files home 2G")?;
    east.line("mirror promote --fs files/home --force")?;
    ensure!(east.json(&["fs", "subvolume", "info", "files", "home"])?["size"] == 1_u64 << 30);
    expect_write(&east, "tenant", true)?;
    let winner = visit(&east, "home", "echo east > b/c/side")?;
    let loser = visit(&west, "home", "mv b west; echo west > one")?;
    west.line("mirror demote --fs files/home")?;
    west.line("mirror resync --fs files/home")?;
    east.line("mirror demote --fs files/home")?;
    west.line("mirror promote --fs files/home")?;
    expect(&west, "home", &winner)?;
    let snapshots = west.line("fs subvolume snapshot ls files home")?;
    let kept = snapshots.split_whitespace().find(|word| word.starts_with("split-brain-"));
    west.line(&format!("fs subvolume snapshot clone files home {} kept", kept.unwrap_or("none")))?;
    expect(&west, "kept", &loser)?;

    // The rollback of a resync is no write, so a later failover without one is no split brain.
    wait_state(&east, "mirroring")?;
    east.line("mirror promote --fs files/home --force")?;
    visit(&west, "home", "echo lost >> one")?;
    west.line("mirror demote --fs files/home")?;
    west.line("mirror resync --fs files/home")?;
    east.line("mirror demote --fs files/home")?;
    // The winner of the resync must not follow the loser, although that has more writes.
    wait_state(&east, "sending last point")?;
    west.line("mirror promote --fs files/home")?;
    let point = || anyhow::Ok(west.json(&["mirror", "status"])?[0]["point"].clone());
    let before = point()?;
    west.line("job run mirror/files.data")?;
    ensure!(point()? == before, "unchanged data got a new point");

    west.line("job start mirror/files.data")?;
    wait_state(&east, "mirroring")?;
    west.line("fs subvolume rm files home")?;
    wait_says(&east, "mirror status", &["Nothing is mirrored"])?;
    east.line("fs trash restore files home")?;
    expect(&east, "home", &winner)?;
    east.assert_no_panic().and(west.assert_no_panic())
}

/// Waits until a site stores a part of the data of a transfer.
fn wait_stored(site: &Cluster, mebibytes: u64) -> Result<()> {
    wait_for("a part of the transfer", TIMEOUT, || {
        let usage = site.json(&["fs", "subvolume", "info", "files", "home"])?;
        Ok(usage["bytes_used"].as_u64() > Some(mebibytes << 20))
    })
}

#[test]
fn a_removed_point_and_a_full_destination_complete_no_half_copy() -> Result<()> {
    if !can_mount() {
        return Ok(());
    }
    let options = [&SMALL[..], &["--fs"]].concat();
    let (_alone, east, west) = (alone(), Cluster::up(&options)?, Cluster::up(&options)?);
    east.line("fs subvolume create files home")?;
    let fill = "head -c 12M /dev/urandom | split -b 128K -";
    let limit = "mkdir limited; setfattr -n nacre.quota.max_bytes -v 50000000 limited";
    visit(&east, "home", &format!("{limit}; {fill} first"))?;
    pair(&east, &west, "--fs files")?;
    pause_job(&west, "files.data")?;
    west.line("mirror peer set --fs files --rate 256K")?;
    west.line("job start mirror/files.data")?;
    east.line("mirror enable --fs files/home")?;
    wait_stored(&west, 0)?;
    let points = east.line("fs subvolume snapshot ls files home")?;
    let point = points.split_whitespace().find(|word| word.starts_with(".mirror."));
    east.line(&format!("fs subvolume snapshot rm files home {}", point.unwrap_or_default()))?;
    let first = visit(&east, "home", "rm first[bcd]*; echo new | tee -a first*")?;
    west.line_fails("mirror promote --fs files/home --force", &["no complete point"])?;
    west.line("mirror peer set --fs files --rate 0")?;
    east.line("mirror demote --fs files/home")?;
    west.line("mirror promote --fs files/home")?;
    expect(&west, "home", &first)?;

    wait_state(&east, "mirroring")?;
    pause_job(&east, "files.data")?;
    visit(&west, "home", &format!("{fill} second"))?;
    west.line("mirror demote --fs files/home")?;
    east.line("mirror peer set --fs files --rate 256K")?;
    east.line("job start mirror/files.data")?;
    wait_stored(&east, 4)?;
    east.line("pool set files.data quota_max_objects 1")?;
    wait_says(&east, "health", &["MIRROR_FAILED"])?;
    east.line("pool set files.data quota_max_objects 0")?;
    wait_says(&east, "mirror promote --fs files/home --force", &["is the primary"])?;
    expect(&east, "home", &first)
}
