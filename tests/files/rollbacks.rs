//! Rolling subvolumes back, flattening clones, and the read-only copies of a mirror.

use crate::snapshot_control::{diff, with_small_cluster};
use crate::snapshots::LARGE_XATTRS;
use crate::subvolumes::{as_client, wait_for_purge};
use anyhow::Result;
use nacre_admin::fs_control::Rollback;
use nacre_client::SnapContext;
use nacre_client::fs::layout::{DIRECTORY, ROOT};
use nacre_client::fs::tree::{MIRROR_PLACE, READER_PLACE, Tree};
use nacre_client::fs::{FileSystem, Naming, NewNode, admin, subvolume};
use nacre_tests::cluster::{Cluster, says, wait_for};
use nacre_tests::files::{ADMIN, Mounted, TIMEOUT, restart_mds, with_files};
use nacre_wire::errno::{EIO, EROFS};

const FILL: &str = "mkdir -p d/e; echo 1 > d/e/f; ln d/e/f twin; head -c 5M /dev/urandom > cut
                    for f in holed emptied gone kept; do cp cut $f; done";
const CHANGE: &str = "truncate -s 1M cut; truncate -s 5M cut; fallocate -p -o 3M -l 2M holed
                      echo 2 > emptied; rm -r d gone; mkdir new; echo 3 > new/f; chmod 600 twin";
const DESCRIBE: &str = "find . -printf '%p %m %n %T@\\n' -type f -exec cksum {} + | sort";

fn in_subvolume(cluster: &Cluster, name: &str, script: &str) -> Result<String> {
    let mount = Mounted::subvolume(cluster, name, name)?;
    let printed = mount.sh(script)?;
    mount.unmount().map(|()| printed)
}

fn check_scrub(cluster: &Cluster, name: &str) -> Result<()> {
    as_client(cluster, ADMIN, async |client| {
        let tree = Tree::find(&client, "files", Some(name)).await?;
        let findings = admin::scrub(&client, tree.id(), false).await?.findings;
        assert!(findings.is_empty(), "{findings:?}");
        Ok(())
    })
}

#[test]
fn a_rollback_goes_both_ways_and_keeps_all_snapshots() -> Result<()> {
    with_files(|cluster| {
        cluster.line("fs subvolume create files a")?;
        let mount = Mounted::subvolume(cluster, "a", "a")?;
        let first = mount.sh(&format!("{FILL}; mkdir .snap/first; {DESCRIBE}"))?;
        let second = mount.sh(&format!("{CHANGE}; mkdir .snap/second; {DESCRIBE}; rm kept"))?;
        let back = "fs subvolume snapshot rollback files a first";
        cluster.line_fails(back, &["--yes"])?;
        cluster.line_fails(&format!("{back} --yes"), &["is mounted by client.a"])?;
        mount.unmount()?;
        cluster.line(&format!("{back} --yes"))?;
        let script = format!("{DESCRIBE}; mkdir .snap/third; touch later; mkdir .snap/fourth");
        assert_eq!(in_subvolume(cluster, "a", &script)?, first);
        let mut others = diff(cluster, "first third --subvolume a")?;
        let restored = ["M /cut", "M /emptied", "M /gone", "M /holed", "M /kept"];
        others.retain(|line| !restored.contains(&line.as_str()));
        assert_eq!(others, [""; 0]);
        says(&diff(cluster, "second fourth --subvolume a")?.join(","), &["+ /later", "- /new/f"])?;
        check_scrub(cluster, "a")?;

        // The rename closes it. Its servers are killed as soon as the rollback has begun.
        cluster.line("fs subvolume rename files a b")?;
        as_client(cluster, ADMIN, async |client| {
            let id = Tree::of_id(&client, 2).snapshot(ROOT, "second").await?.id;
            Ok(client.ask(&Rollback::new(2, id, false, 7)).await?)
        })?;
        restart_mds(cluster)?;
        let script = format!("{DESCRIBE}; cd .snap/third; {DESCRIBE}");
        assert_eq!(in_subvolume(cluster, "b", &script)?, second + &first);
        check_scrub(cluster, "b")
    })
}

/// Damages the journal of the first subvolume, but not its snapshots.
fn damage_journal(cluster: &Cluster) -> Result<()> {
    as_client(cluster, ADMIN, async |client| {
        let tree = subvolume::tree(&client, 2).await?;
        let context = SnapContext::of(tree.snapshots.iter().map(|one| one.metadata_snap));
        let pool = client.pool("files.meta").await?.with_namespace("fs2");
        let head = Naming::metadata(&tree).own(&pool.with_snap_context(context), "head");
        Ok(head.write_full(vec![0xff_u8; 64]).await?)
    })
}

#[test]
fn a_rollback_replaces_a_damaged_journal_and_fences_its_mounts() -> Result<()> {
    with_small_cluster(|cluster| {
        cluster.line("fs subvolume create files a")?;
        let first = in_subvolume(cluster, "a", &format!("{FILL}; mkdir .snap/s; {DESCRIBE}"))?;
        let stranded = Mounted::subvolume(cluster, "stranded", "a")?;
        let second = stranded.sh(&format!("{CHANGE}; mkdir .snap/t; {DESCRIBE}"))?;
        ["mds.a", "mds.b"].iter().try_for_each(|server| cluster.dev("kill", server))?;
        damage_journal(cluster)?;
        stranded.signal(libc::SIGSTOP)?;
        let rolled_back = ["mds.a", "mds.b"]
            .iter()
            .try_for_each(|server| cluster.dev("start", server))
            .and_then(|()| cluster.line("fs subvolume snapshot rollback files a s --yes"));
        stranded.signal(libc::SIGCONT).and(rolled_back)?;
        says(&cluster.line("osd blocklist ls")?, &["client.stranded"])?;
        let script = format!("{DESCRIBE}; mkdir later .snap/u; cd .snap/t; {DESCRIBE}");
        assert_eq!(in_subvolume(cluster, "a", &script)?, first + &second);
        // With an inode number of the newer snapshot, this would be a rename.
        says(&diff(cluster, "t u --subvolume a")?.join(","), &["+ /later/", "- /new/,"])?;
        check_scrub(cluster, "a")
    })
}

#[test]
fn a_flattened_clone_outlives_the_objects_of_its_ancestors() -> Result<()> {
    with_small_cluster(|cluster| {
        cluster.line("fs subvolume create files a")?;
        let first = in_subvolume(cluster, "a", &format!("{FILL}; mkdir .snap/s; {DESCRIBE}"))?;
        cluster.line("fs subvolume snapshot clone files a s b")?;
        check_repeated_clones(cluster)?;
        let script = format!("mkdir .snap/new; {CHANGE}; mkdir .snap/s; {DESCRIBE}");
        let second = in_subvolume(cluster, "b", &script)?;
        cluster.line("fs subvolume snapshot clone files b s c")?;
        cluster.line("fs subvolume snapshot rollback files b new --yes")?;
        cluster.line_fails("fs subvolume flatten files b", &["has snapshots"])?;
        cluster.line("fs subvolume snapshot create files c .backup.x.0123456789abcdef")?;
        cluster.line("fs subvolume flatten files c")?;
        assert_eq!(in_subvolume(cluster, "b", &format!("rmdir .snap/*; {DESCRIBE}"))?, first);
        cluster.line("fs subvolume flatten files b")?;
        assert!(!cluster.line("auth ls")?.contains("snap="));
        cluster.line("fs subvolume rm files a --now")?;
        wait_for("the source to go", TIMEOUT, || {
            Ok(cluster.json(&["fs", "trash", "ls", "files"])?[0].is_null())
        })?;
        for (name, expected) in [("b", first), ("c", second)] {
            assert_eq!(in_subvolume(cluster, name, DESCRIBE)?, expected);
            check_scrub(cluster, name)?;
            cluster.line(&format!("fs subvolume rm files {name} --now"))?;
        }
        wait_for_purge(cluster)
    })
}

fn check_repeated_clones(cluster: &Cluster) -> Result<()> {
    let clone = "fs subvolume snapshot clone files a s again";
    for change in ["echo 2 1<> twin", "mv d/e/f d/e/g"] {
        cluster.line(clone)?;
        cluster.line(clone)?;
        let mount = Mounted::with_credential(cluster, "again", ADMIN, &["--subvolume", "again"])?;
        mount.sh("ls -lR; cat twin")?;
        cluster.line(clone)?;
        mount.sh(change)?;
        mount.unmount()?;
        cluster.line_fails(clone, &["has changed since"])?;
        cluster.line("fs subvolume rm files again --now")?;
    }
    Ok(())
}

#[test]
fn metadata_that_an_osd_cannot_clone_is_rolled_back_and_flattened() -> Result<()> {
    with_small_cluster(|cluster| {
        let sh =
            |name, script: &str| in_subvolume(cluster, name, &format!("{LARGE_XATTRS}{script}"));
        let roll_back =
            |to| cluster.line(&format!("fs subvolume snapshot rollback files a {to} --yes"));
        cluster.line("fs subvolume create files a")?;
        sh("a", "touch f; mkdir .snap/small; attrs set .; truncate -s 8T x0; echo end >> x0")?;
        cluster.line("fs subvolume snapshot create files a large")?;
        // This moves all rows from the journal to their object.
        roll_back("large")?;
        cluster.line("fs subvolume snapshot create files a stored")?;
        cluster.line("fs subvolume snapshot clone files a stored b")?;
        roll_back("small")?;
        assert_eq!(sh("a", "attrs check .snap/stored; mkdir .snap/last; ls")?, "f\n");
        assert_eq!(diff(cluster, "stored last --subvolume a")?.len(), 161);
        cluster.line("fs subvolume flatten files b")?;
        assert_eq!(sh("b", "attrs check .; tail -c 4 x0")?, "end\n");
        Ok(())
    })
}

/// The errno of a `mkdir` in a session with this credential and mount place, or 0. After a success,
/// it removes a directory that has a snapshot.
fn mkdir_at(cluster: &Cluster, credential: &str, place: &str) -> Result<u32> {
    as_client(cluster, credential, async |client| {
        let files = FileSystem::open_subvolume(&client, "files", "a", place).await?;
        let session = files.clone();
        tokio::task::spawn_local(async move { session.run().await });
        let node = NewNode { mode: DIRECTORY, ..NewNode::default() };
        let made = files.make(ROOT, &place.to_owned().into(), node).await;
        if made.is_ok() {
            assert_eq!(files.remove(ROOT, &"old".into(), true).await, Ok(()));
        }
        Ok(made.and(files.unmount().await).err().map_or(0, |errno| errno.0))
    })
}

#[test]
fn only_the_mirror_job_writes_a_read_only_subvolume() -> Result<()> {
    with_small_cluster(|cluster| {
        let set = |to| {
            as_client(cluster, ADMIN, async |client| {
                Ok(Tree::of_id(&client, 2).set_read_only(to).await?)
            })
        };
        cluster.line("fs subvolume create files a")?;
        in_subvolume(cluster, "a", "mkdir .snap/s old old/.snap/s")?;
        set(true)?;
        cluster.line_fails("fs subvolume snapshot create files a torn", &["on its primary"])?;
        assert_eq!(mkdir_at(cluster, ADMIN, "host:mnt")?, EIO);
        assert_eq!(mkdir_at(cluster, "a.nacre", MIRROR_PLACE)?, EIO);
        assert_eq!(mkdir_at(cluster, ADMIN, READER_PLACE)?, EROFS);
        assert_eq!(mkdir_at(cluster, ADMIN, MIRROR_PLACE)?, 0);
        cluster.line_fails("fs subvolume snapshot rollback files a s --yes", &["promote it"])?;
        // Neither the tenant's former cap nor the one that is shown changes its rights.
        for (access, more) in [("rw", ""), ("r", ", allow r pool=other")] {
            let osd = format!("--cap=osd=allow {access} pool=files.data namespace=fs2{more}");
            cluster.nacre(&["auth", "caps", "client.a", "--cap=mon=allow r", &osd])?;
            says(&cluster.line("auth ls")?, &["allow r pool=files.data namespace=fs2"])?;
        }
        let osd = "--cap=osd=allow rw pool=files.data namespace=fs2";
        cluster.nacre(&["auth", "get", "client.new", osd, "-o", "new.nacre"])?;
        assert!(!cluster.line("auth ls")?.contains("allow rw pool=files.data"));
        set(false)?;
        assert_eq!(mkdir_at(cluster, ADMIN, MIRROR_PLACE)?, EIO);
        assert_eq!(in_subvolume(cluster, "a", "touch own; ls")?, "mirror job\nown\n");
        Ok(())
    })
}
