//! Snapshots of directories and clones of subvolumes, compared with local copies.

use nacre_admin::status::Space;
use nacre_sdk::ConnectOptions;
use nacre_tests::cluster::{Cluster, says, wait_for};
use nacre_tests::files::{ADMIN, Mounted, TIMEOUT, restart_mds, with_files};
use nacre_tests::page::{section, type_page};

/// Takes a snapshot on another mount while writes are only in a buffer and in a mapping.
const UNFLUSHED: &str = r#"python3 - <<'END'
import mmap, os
buffered = os.open("d/buffered", os.O_CREAT | os.O_WRONLY)
mapped = os.open("d/mapped", os.O_CREAT | os.O_RDWR)
os.ftruncate(mapped, 6)
page = mmap.mmap(mapped, 6)
page[:] = b"before"
os.write(buffered, b"before")
os.mkdir("../b/d/.snap/open")
page[:] = b"after!"
os.pwrite(buffered, b"afterwards", 0)
END"#;

/// Defines `attrs set|check DIR`. 160 such attributes are more than an OSD clones.
pub const LARGE_XATTRS: &str = r#"attrs() { python3 - "$@" <<'END'
import os, sys
value = b"v" * 60000
for path in (f"{sys.argv[2]}/x{at}" for at in range(160)):
    if sys.argv[1] == "set":
        open(path, "a").close()
        os.setxattr(path, "user.large", value)
    assert os.getxattr(path, "user.large") == value, path
END
}
"#;

/// The names of the file system's metadata objects, one in each line.
fn metadata_objects(cluster: &Cluster) -> anyhow::Result<String> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let client = ConnectOptions::new().credential_file(cluster.path(ADMIN)).connect().await?;
        let mut listing = client.pool("files.meta").await?.with_namespace("fs1").list();
        let mut names = Vec::new();
        while let Some(name) = listing.next_name().await? {
            names.push(name);
        }
        client.close().await?;
        Ok(names.join("\n"))
    })
}

fn wait_for_empty_data_pool(cluster: &Cluster) -> anyhow::Result<()> {
    wait_for("an empty data pool", TIMEOUT, || {
        let pools = cluster.told::<Space>(&["df"])?.pools;
        Ok(pools.iter().any(|pool| pool.name == "files.data" && pool.stats.objects == 0))
    })
}

#[test]
fn a_snapshot_keeps_what_all_mounts_wrote() -> anyhow::Result<()> {
    with_files(|cluster| {
        let (a, b) = (Mounted::new(cluster, "a")?, Mounted::new(cluster, "b")?);
        a.sh("mkdir -p d/sub; cd d; for f in cut emptied gone changed; do
                  head -c 5M /dev/urandom > $f; done
              ln cut sub/link; ln -s cut symlink; cp -a . ../../copy")?;
        b.sh("ls d/.snap; mkdir d/.snap/first")?;
        a.sh(UNFLUSHED)?;
        a.sh("cd d; truncate -s 100 cut; echo new > emptied; mv sub ..; chmod 600 changed")?;
        restart_mds(cluster)?;
        b.sh("cd d; rm gone; echo x 1<> changed; fallocate -p -o 1M -l 8M changed")?;
        for mount in [&a, &b] {
            mount.sh("diff -r --no-dereference ../copy d/.snap/first
                      list() { find $1 -printf '%P %m %n %T@\\n' | sort; }
                      diff <(list ../copy) <(list d/.snap/first)")?;
            assert_eq!(mount.sh("cat d/.snap/open/{buffered,mapped}")?, "beforebefore");
            assert_eq!(mount.sh("ls d/.snap; ls .snap; find . -name .snap")?, "first\nopen\n");
        }
        assert_eq!(a.number("d/.snap/first", "ceph.dir.rbytes")?, (20 << 20) + 3);
        check_refusals(&a)?;
        check_listing_rights(&a, &b)?;
        a.sh("rm d/*; mkdir empty")?;
        a.sh_fails("rmdir d", &["not empty"])?;
        a.sh_fails("mv -T empty d", &["not empty"])?;
        let read_removed = "exec < d/.snap/open/gone; rmdir ../b/d/.snap/*; ls d/.snap; wc -l";
        a.sh_fails(read_removed, &["Stale file handle"])?;
        a.sh("rm -r d sub")?;
        wait_for_empty_data_pool(cluster)?;

        let guide = section(include_str!("../../docs/guide/snapshots.md"), "File system snapshots");
        let page = type_page(cluster, guide)?;
        says(&page, &["monday", "first draft"])
    })
}

fn check_refusals(mount: &Mounted<'_>) -> anyhow::Result<()> {
    for change in [
        "echo >> cut",
        "touch new",
        "touch cut",
        "rm cut",
        "chmod 0 cut",
        "truncate -s 0 cut",
        "ln cut ../../out",
        "mv cut ../../out",
        "mkdir .snap",
        "touch ../file",
        "mv ../first ../../second",
    ] {
        mount.sh_fails(&format!("cd d/.snap/first; {change}"), &["Read-only file system"])?;
    }
    mount.sh_fails("mkdir d/.snap/first", &["File exists"])?;
    mount.sh_fails("mkdir d/.snap/$'\\xff'", &["Invalid argument"])?;
    mount.sh_fails("mv -T sub d/.snap", &["not permitted"])?;
    let user = "setpriv --reuid 1000 --regid 1000 --clear-groups";
    mount.sh_fails(&format!("chmod 777 d; {user} rmdir d/.snap/first"), &["Permission denied"])?;
    mount.sh(&format!("chown 1000 d; {user} mkdir d/.snap/own; {user} rmdir d/.snap/own"))?;
    Ok(())
}

fn check_listing_rights(owner: &Mounted<'_>, other: &Mounted<'_>) -> anyhow::Result<()> {
    let user = "setpriv --reuid 1234 --regid 1234 --clear-groups";
    for (change, may_list) in [
        ("chmod 711 d", false),
        ("chmod 770 d; setfacl -m u:1234:rwx d", true),
        ("setfacl -m u:1234:x d", false),
        ("chmod 775 d", false),
        ("setfacl -b d", true),
    ] {
        owner.sh(change)?;
        assert_eq!(other.sh(&format!("{user} ls d/.snap")).is_ok(), may_list, "{change}");
        other.sh(&format!("{user} ls d/.snap/first"))?;
        other.sh_fails(&format!("{user} mkdir d/.snap/new"), &["Permission denied"])?;
    }
    Ok(())
}

#[test]
fn clones_of_clones_change_independently() -> anyhow::Result<()> {
    let changes = [
        "mkdir -p d/e; echo 1 > d/e/f; for f in a b c gone; do cp ../random $f; done",
        "truncate -s 1M a; truncate -s 9M a; fallocate -p -o 3M -l 5M b; rm -r d/e gone",
        ": > c; truncate -s 9M c; echo 2 1<> b; mkdir d/e; echo 3 >> a",
    ];
    with_files(|cluster| {
        cluster.line("fs subvolume create files v0")?;
        let mut mounts = Vec::new();
        for (at, change) in changes.iter().enumerate() {
            let mount = Mounted::subvolume(cluster, &format!("m{at}"), &format!("v{at}"))?;
            mount.sh(&format!(
                "head -c 9M /dev/urandom > ../random; mkdir -p ../local; diff -r ../local .
                 {change}; cd ../local; {change}; cp -a . ../copy{at}"
            ))?;
            cluster.line(&format!("fs subvolume snapshot create files v{at} s"))?;
            cluster.line(&format!("fs subvolume snapshot clone files v{at} s v{}", at + 1))?;
            mount.sh(&format!("diff -r ../copy{at} .; echo late 1<> a; rm -r b c d"))?;
            mounts.push(mount);
        }
        restart_mds(cluster)?;
        for (at, mount) in mounts.iter().enumerate() {
            assert_eq!(
                mount.sh(&format!("diff -r ../copy{at} .snap/s; ls"))?.lines().next(),
                Some("a")
            );
            mount.sh_fails("rmdir .snap/s", &["not permitted"])?;
            cluster.line(&format!("fs subvolume snapshot rm files v{at} s"))?;
            mount.sh("test ! -e d; rm *")?;
        }
        Mounted::subvolume(cluster, "last", "v3")?.sh("diff -r ../local .").map(drop)
    })
}

#[test]
fn metadata_that_is_too_large_for_an_osd_to_clone_is_preserved() -> anyhow::Result<()> {
    with_files(|cluster| {
        let mount = Mounted::new(cluster, "m")?;
        let sh = |script: &str| mount.sh(&format!("{LARGE_XATTRS}{script}"));
        let objects = || metadata_objects(cluster);
        // A successor stores the rows of the journal at once, and then removes the journal.
        let store_rows = || {
            let before = objects()?;
            let is_old =
                |name: &str| name.starts_with("journal.") && before.lines().any(|old| old == name);
            restart_mds(cluster)?;
            wait_for("the rows to be stored", TIMEOUT, || Ok(!objects()?.lines().any(is_old)))
        };
        sh("attrs set .")?;
        store_rows()?;
        sh("mkdir .snap/one; echo new > x0")?;
        store_rows()?;
        says(&objects()?, &["inodes.0~"])?;
        sh("mkdir .snap/two .snap/three; rmdir .snap/three")?;
        restart_mds(cluster)?;
        sh("attrs check .snap/one; test ! -s .snap/one/x0; rmdir .snap/one")?;
        assert!(!objects()?.lines().any(|name| name == "inodes.0"));
        assert_eq!(sh("attrs check .; cat x0 .snap/two/x0")?, "new\nnew\n");
        Ok(())
    })
}
