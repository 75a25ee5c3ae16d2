//! What administrators and backups need of snapshots: listings, limits, differences, stable inode
//! numbers, and the snapshots of ancestors.

use crate::subvolumes::as_client;
use anyhow::{Context as _, Result};
use nacre_admin::fs_snapshots::Listed;
use nacre_client::fs::layout::ROOT;
use nacre_client::fs::tree::Tree;
use nacre_tests::cluster::{Cluster, says, wait_for};
use nacre_tests::files::{ADMIN, Mounted, TIMEOUT, restart_mds, with_options};
use nacre_tests::page::type_page;

const USER: &str = "setpriv --reuid 1500 --regid 1500 --clear-groups";

pub fn with_small_cluster(test: impl FnOnce(&Cluster) -> Result<()>) -> Result<()> {
    with_options(&["--osds", "1"], test)
}

/// The sorted lines of `nacre fs diff files ARGUMENTS`.
pub fn diff(cluster: &Cluster, arguments: &str) -> Result<Vec<String>> {
    let printed = cluster.line(&format!("fs diff files {arguments}"))?;
    let mut lines = Vec::from_iter(printed.lines().map(String::from));
    lines.sort();
    Ok(lines)
}

fn listed(cluster: &Cluster) -> Result<Vec<Listed>> {
    cluster.told(&["fs", "snapshot", "ls", "files", "--usage"])
}

#[test]
fn administrators_list_limit_remove_and_schedule_any_snapshot() -> Result<()> {
    with_small_cluster(|cluster| {
        cluster.line("fs subvolume create files a")?;
        let (own, tenant) = (Mounted::new(cluster, "own")?, Mounted::subvolume(cluster, "t", "a")?);
        for mount in [&own, &tenant] {
            mount.sh("mkdir -p old/ann; head -c 2M /dev/urandom > big; mkdir old/ann/.snap/var
                      rm big; mv old home; sync .")?;
            mount.sh_fails(
                "mkdir .snap/.backup.x || mkdir .snap/.mirror.x",
                &["Invalid argument"],
            )?;
        }
        wait_for("the file to be purged", TIMEOUT, || {
            Ok(listed(cluster)?.iter().all(|one| one.kept_bytes == Some(2 << 20)))
        })?;
        let all = listed(cluster)?;
        let places = all.iter().map(|one| (one.subvolume.as_deref(), one.path.as_deref()));
        assert_eq!(
            Vec::from_iter(places),
            [(None, Some("/home/ann")), (Some("a"), Some("/home/ann"))]
        );

        cluster.line("fs snapshot limit files --max 0")?;
        own.sh_fails("mkdir .snap/more", &["not permitted"])?;
        tenant.sh_fails("mkdir .snap/more", &["not permitted"])?;
        cluster.line("fs snapshot limit files --subvolume a --max 2")?;
        tenant.sh("mkdir .snap/second")?;
        tenant.sh_fails("mkdir .snap/third", &["Too many links"])?;
        check_rights(cluster, all[0].id, all[1].id)?;

        cluster.line("fs snapshot rm files var --path /home/ann")?;
        cluster
            .line_fails(&format!("fs snapshot rm files --id {}", all[1].id), &["--subvolume"])?;
        cluster.line(&format!("fs snapshot rm files --subvolume a --id {}", all[1].id))?;
        assert_eq!(Vec::from_iter(listed(cluster)?.into_iter().map(|one| one.name)), ["second"]);

        cluster.line("fs quota set files /home/ann --max-files 77")?;
        says(&cluster.line("fs quota ls files")?, &["/home/ann", "77"])?;
        check_schedule(&own)?;
        check_renaming(&tenant)?;

        cluster.line("fs snapshot limit files --clear")?;
        check_cap(&own)?;
        let page = include_str!("../../docs/operations/filesystem-snapshots.md");
        says(&type_page(cluster, page)?, &["< /team/plan", "> /team/final", "may take 0"])
    })
}

fn check_rights(cluster: &Cluster, of_own: u64, of_tenant: u64) -> Result<()> {
    for (credential, tree, id) in [("own.nacre", 1, of_own), ("t.nacre", 2, of_tenant)] {
        as_client(cluster, credential, async |client| {
            let tree = Tree::of_id(&client, tree);
            for result in [
                tree.limit_snapshots(None).await,
                tree.create_snapshot(2, "forged").await.map(drop),
                tree.remove_snapshot(id).await,
                tree.rename_snapshot(id, "forged").await,
                tree.rollback(id, false).await,
                tree.set_read_only(true).await,
            ] {
                says(&result.err().context("it was allowed")?.message, &["may not manage"])?;
            }
            Ok(())
        })?;
    }
    let other =
        as_client(cluster, "t.nacre", async |client| Ok(Tree::of_id(&client, 1).quotas().await))?;
    assert_eq!(other.err().map(|error| error.code), Some(nacre_client::ErrorCode::NotPermitted));
    Ok(())
}

fn check_renaming(tenant: &Mounted<'_>) -> Result<()> {
    let cluster = tenant.cluster;
    let rename = |names: &str| format!("fs snapshot rename files --subvolume a {names}");
    for name in ["scheduled-1", ".backup.1"] {
        cluster.line(&format!("fs subvolume snapshot create files a {name}"))?;
    }
    cluster.line(&rename("scheduled-1 kept"))?;
    cluster.line_fails(&rename(".backup.1 other"), &["by its name"])?;
    cluster.line_fails(&rename("kept a/b"), &["not a valid"])?;
    assert_eq!(tenant.sh("cd .snap/second; mv ../second ../mine; ls")?, "home\n");
    tenant.sh_fails("mv -T .snap/mine .snap/kept", &["File exists"])?;
    tenant.sh_fails("mv .snap/kept .snap/other", &["not permitted"])?;
    tenant.sh_fails("mv .snap/mine .snap/scheduled-2", &["cannot move"])?;
    tenant.sh_fails("mv .snap/mine home/.snap/mine", &["Read-only"])?;
    assert_eq!(tenant.sh("ls .snap")?, "kept\nmine\n");
    says(&cluster.line("fs subvolume snapshot ls files a")?, &["kept", "mine"])
}

fn check_cap(own: &Mounted<'_>) -> Result<()> {
    let set = |cap: &str| {
        let others = ["--cap=mon=allow r", "--cap=osd=allow rw pool=files.data"];
        own.cluster.nacre(&["auth", "caps", "client.own", others[0], others[1], "--cap", cap])
    };
    for (cap, advice) in
        [("snapshots=allow r pool=x", "'allow rw'"), ("mds=allow rw path=/a", "authorize")]
    {
        says(&format!("{:#}", set(cap).err().context("it was accepted")?), &[advice])?;
    }
    own.sh("mkdir .snap/mine")?;
    set("snapshots=allow r")?;
    wait_for("the cap to apply", TIMEOUT, || Ok(own.sh("mkdir .snap/x; rmdir .snap/x").is_err()))?;
    for change in ["mkdir .snap/new", "rmdir .snap/mine", "mv .snap/mine .snap/new"] {
        own.sh_fails(change, &["not permitted"])?;
    }
    own.sh("cp -r .snap/mine/people restored")?;
    set("snapshots=allow rw")?;
    wait_for("the cap to apply", TIMEOUT, || Ok(own.sh("rmdir .snap/mine").is_ok()))
}

fn check_schedule(own: &Mounted<'_>) -> Result<()> {
    let (cluster, old) = (own.cluster, "scheduled-2001-01-01-0000Z");
    cluster.line(&format!("fs snapshot create files {old}"))?;
    cluster.line(&format!("fs snapshot create files {old} --path /home"))?;
    cluster.line("schedule add --fs files --path /home --every 4w --keep 1")?;
    wait_for("the old snapshot to expire", TIMEOUT, || {
        Ok(!own.path("home/.snap").join(old).exists())
    })?;
    own.sh(&format!("ls home/.snap/scheduled-*/ann .snap/{old}"))?;
    own.sh_fails("rmdir home/.snap/scheduled-*", &["not permitted"])?;
    own.sh("mv home people")?;
    cluster.line("schedule rm --fs files --path /people").map(drop)
}

#[test]
fn a_diff_names_every_kind_of_change_and_nothing_else() -> Result<()> {
    with_small_cluster(|cluster| {
        let mount = Mounted::new(cluster, "m")?;
        mount.sh("mkdir -p d/sub e many; head -c 5M /dev/urandom > big
                  for f in d/sub/kept same gone mode acl e/twin; do echo 1 > $f; done
                  ln e/twin twin; mkdir .snap/a e/.snap/a")?;
        mount.sh("mv d/sub moved; rm gone; chmod 600 mode; setfacl -m u:7:r acl; echo 2 >> twin
                  echo x | dd of=big bs=4096 seek=1025 conv=notrunc; touch $'e/new\\n\\xff'
                  : >> same; mkdir .snap/b e/.snap/b .snap/c; echo 2 1<> same")?;
        let expected = [
            "+ /e/new\\n\\xff",
            "- /gone",
            "< /d/sub/",
            "> /moved/",
            "M /",
            "M /acl",
            "M /big",
            "M /d/",
            "M /e/",
            "M /e/twin",
            "M /mode",
            "M /twin",
        ];
        assert_eq!(diff(cluster, "a b")?, expected);
        assert_eq!(diff(cluster, "a b --path /e")?, [expected[0], "M /e/", "M /e/twin"]);
        assert_eq!(diff(cluster, "b a")?[0], "+ /gone");
        assert_eq!(cluster.json(&["fs", "diff", "files", "b", "c"])?, serde_json::json!([]));
        cluster.line_fails("fs diff files a none", &["no snapshot 'none'"])?;
        assert_eq!(changed_bytes(cluster, "a", "b")?, [(1025 * 4096, 1026 * 4096)]);

        // These fill several pages. A successor moves them from the journal to their objects.
        mount.sh("cd many; touch $(seq -f '%0250.0f' 1000); sync .")?;
        restart_mds(cluster)?;
        mount.sh("mkdir .snap/d")?;
        let mut lines = diff(cluster, "c d")?;
        assert_eq!(lines.split_off(1000), ["M /many/", "M /same"]);
        assert!(lines.into_iter().eq((1..=1000).map(|at| format!("+ /many/{at:0250}"))));

        write_without_the_inode(&mount)?;
        mount.sh("mkdir .snap/e")?;
        assert_eq!(diff(cluster, "d e")?, ["M /big"]);
        assert_eq!(changed_bytes(cluster, "d", "e")?, [(0, 4096)]);
        Ok(())
    })
}

/// A write that races with a snapshot can get into it like this.
fn write_without_the_inode(mount: &Mounted<'_>) -> Result<()> {
    let ino: u64 = mount.sh("stat -c %i big")?.trim().parse()?;
    as_client(mount.cluster, ADMIN, async |client| {
        let ids = Tree::of_id(&client, 1).snapshots().await?.into_iter().map(|one| one.id);
        let pool = client.pool("files.data").await?.with_namespace("fs1");
        let pool = pool.with_snap_context(nacre_client::SnapContext::of(ids));
        Ok(pool.object(format!("{ino:x}.0.0")).write(0, "raced").await?)
    })
}

/// The changed ranges of `/big`.
fn changed_bytes(cluster: &Cluster, from: &str, to: &str) -> Result<Vec<(u64, u64)>> {
    as_client(cluster, "m.nacre", async |client| {
        let tree = Tree::find(&client, "files", None).await?;
        let (from, to) = (tree.snapshot(ROOT, from).await?, tree.snapshot(ROOT, to).await?);
        let (mut diff, mut ranges) = (tree.diff(&from, &to), Vec::new());
        while let Some(page) = diff.next().await? {
            if let Some(big) = page.iter().find(|one| one.path == "/big") {
                ranges = tree.changed_ranges(&from, &to, big, 0..u64::MAX).await?;
            }
        }
        Ok(ranges.into_iter().map(|range| (range.start, range.end)).collect())
    })
}

#[test]
fn users_and_backups_read_the_snapshots_of_ancestors() -> Result<()> {
    with_small_cluster(|cluster| {
        let all = Mounted::new(cluster, "all")?;
        all.sh("mkdir -p home/ann private/draft; chmod 700 private; echo old > home/ann/f
                echo secret > private/draft/f; mkdir .snap/s later
                rm private/draft/f; mv private/draft public; echo new > home/ann/f")?;
        assert_eq!(all.sh("ls later/.snap; cat public/.snap/_s_1/f")?, "secret\n");
        all.sh_fails(&format!("{USER} cat public/.snap/_s_1/f"), &["Permission denied"])?;

        let ann = Mounted::with_credential(cluster, "ann", ADMIN, &["--path", "/home/ann"])?;
        let read = format!("mkdir .snap/own; ls .snap; {USER} cat .snap/_s_1/f");
        assert_eq!(ann.sh(&read)?, "_s_1\nown\nold\n");
        ann.sh_fails("rmdir .snap/_s_1", &["not permitted"])?;
        ann.sh_fails(": >> .snap/own/f", &["Read-only file system"])?;
        let time = "import os; print(os.getxattr('.snap/_s_1', 'ceph.snap.btime').decode())";
        let ms = listed(cluster)?[0].created_ms;
        says(
            &ann.sh(&format!("python3 -c \"{time}\""))?,
            &[&format!("{}.{:03}", ms / 1000, ms % 1000)],
        )?;

        let named = Mounted::with_credential(cluster, "named", ADMIN, &["--snapdirname", "~past"])?;
        assert_eq!(named.sh("[ ! -e .snap ]; cat ./~past/s/home/ann/f")?, "old\n");
        named.sh_fails("mkdir -p .snap/copied", &["cannot create"])?;
        named.unmount()?;

        // The new mount must not keep the one busy from which it was started.
        let dir = cluster.path("snapshot");
        std::fs::create_dir(&dir)?;
        let snapshot = Mounted { cluster, dir };
        let mount = ["fs", "mount", "files", "../snapshot", "--path", "/.snap/s"];
        nacre_tests::tool::run(cluster.command(&mount).current_dir(&ann.dir))?;
        ann.unmount()?;
        let numbers = "find home -printf '%i %p\\n'; stat -c %i . home/ann/f";
        assert_eq!(snapshot.sh(numbers)?, all.sh(numbers)?);
        snapshot.sh("[ ! -w home/ann/f ]; [ ! -w home ]")?;
        all.sh("rmdir .snap/s")?;
        snapshot.unmount()
    })
}
