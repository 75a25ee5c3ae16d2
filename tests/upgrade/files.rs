//! A file system that level 1 has written gains totals, quotas, ACLs and snapshots. Its rights stay
//! as they were, and its old mounts work until a feature needs new ones.

use anyhow::{Context as _, Result, ensure};
use nacre_sdk::ConnectOptions;
use nacre_tests::cluster::{Cluster, alone, fails, says, wait_for};
use nacre_tests::files::{ADMIN, Mounted, TIMEOUT, restart_mds, with_options};
use nacre_tests::mounts::can_mount;
use nacre_tests::releases;
use nacre_tests::tool::{installed, nacre, run};
use std::path::Path;
use std::process::Command;

/// Level 1 stores these ACLs and this quota as plain attributes, and ignores them.
const OLD_TREE: &str = "mkdir -p d/e many team old/.snap && echo mine > old/.snap/f
    echo secret > d/e/private && chmod 600 d/e/private && setfacl -m u:61001:rw d/e/private
    echo public > d/public && setfacl -m u:61001:- d/public
    setfacl -d -m u:61001:rwx team && setfattr -n ceph.quota.max_bytes -v 1 team
    ln d/e/private d/link && ln -s e/private d/soft && mkfifo d/pipe && truncate -s 9M d/sparse
    echo moved > first && ln first d/e/second && rm first && touch many/{1..600}";
const RIGHTS: &str = "rm -f team/new && (umask 077 && echo more > team/new)
    for file in d/e/private d/public team/new; do
        stat -c '%n %a' $file
        setpriv --reuid 61001 --regid 61001 --clear-groups cat $file 2>/dev/null || echo denied
    done";
const OLD_RIGHTS: &str = "d/e/private 600\ndenied\nd/public 644\npublic\nteam/new 600\ndenied\n";
const CHANGES: &str = "new=$(mktemp -d d/XXXXXX) && seq 1000 > $new/f && ln $new/f $new/g
    rm $new/f && mv $new d/e && echo more >> d/sparse && sync d/sparse .";
const FEATURES: [&str; 3] = [
    "setfacl -m u:61002:r d/link",
    "setfattr -n ceph.quota.max_files -v 601 many",
    "mkdir .snap/s",
];

/// A mount by a binary that the cluster's daemons no longer run.
fn mount_with(cluster: &Cluster, program: &Path, credential: &str, name: &str) -> Command {
    let mut mount = Command::new(program);
    mount.arg("--cluster").arg(cluster.path(credential)).args(["fs", "mount", name]);
    mount.arg(cluster.path("old")).arg("--log").arg(cluster.path("old.log"));
    mount
}

/// The rows of the metadata pool that level 1 does not know, once the journal is written back.
fn new_rows(cluster: &Cluster, mount: &Mounted<'_>, marker: &str) -> Result<Vec<String>> {
    mount.sh(&format!("mkdir {marker} && sync ."))?;
    restart_mds(cluster)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let options = ConnectOptions::new().credential_file(cluster.path(ADMIN)).timeout(TIMEOUT);
    let client = runtime.block_on(options.connect())?;
    let pool = runtime.block_on(client.pool("files.meta"))?.with_namespace("fs1");
    let rows = async || {
        let (mut rows, mut objects) = (Vec::new(), pool.list());
        while let Some(name) = objects.next_name().await? {
            let mut after = bytes::Bytes::new();
            loop {
                let page = pool.object(&name).omap_list("", &after).await?;
                for (key, _) in page.entries {
                    rows.push((name.clone(), key.clone()));
                    after = key;
                }
                if !page.more {
                    break;
                }
            }
        }
        anyhow::Ok(rows)
    };
    let mut found = Vec::new();
    // The first listing that has the marker may have read other objects before they were written.
    for _ in 0..2 {
        wait_for("the journal to be written back", TIMEOUT, || {
            found = runtime.block_on(rows())?;
            Ok(found.iter().any(|(_, key)| key.ends_with(marker.as_bytes())))
        })?;
    }
    found.retain(|(object, key)| match object.split('.').next() {
        Some("main") => !b"kncsar".contains(&key[0]),
        Some("inodes") => key.get(8).is_some_and(|&kind| kind != b'x'),
        Some("names" | "purge") => false,
        _ => true,
    });
    Ok(found.iter().map(|row| format!("{row:?}")).collect())
}

fn totals_match_find(mount: &Mounted<'_>) -> Result<()> {
    for dir in [".", "d", "many", "team"] {
        let expected = mount.sh(&format!(
            r#"find {dir} -mindepth 1 -printf '%i %y %s\n' | sort -u |
            awk '$2 == "d" {{ d++; next }} {{ b += $3; f++ }} END {{ print b + 0, f + 0, d + 0 }}'"#
        ))?;
        let total = |name| mount.number(dir, &format!("ceph.dir.{name}"));
        let found = format!("{} {} {}\n", total("rbytes")?, total("rfiles")?, total("rsubdirs")?);
        ensure!(found == expected, "the totals of '{dir}' are {found}, and find counts {expected}");
    }
    Ok(())
}

fn at_level_1(cluster: &Cluster, old: &Mounted<'_>, new: &Mounted<'_>) -> Result<()> {
    for mount in [old, new] {
        mount.sh(CHANGES)?;
        assert_eq!(mount.sh(RIGHTS)?, OLD_RIGHTS);
    }
    for (feature, error) in FEATURES.iter().zip(["not supported", "not supported", "No such file"])
    {
        new.sh_fails(feature, &[error])?;
    }
    for line in
        ["subvolume create files v", "quota set files /d --max-files 9", "scrub start files"]
    {
        cluster.line_fails(&format!("fs {line}"), &["upgrade finish"])?;
    }
    assert_eq!(new_rows(cluster, new, "level-1")?, Vec::<String>::new());
    Ok(())
}

fn beside_an_old_mount(cluster: &Cluster, old: &Mounted<'_>, new: &Mounted<'_>) -> Result<()> {
    old.sh(CHANGES)?;
    wait_for("the count", TIMEOUT, || new.number(".", "ceph.dir.rbytes").map(|_| true))?;
    for (feature, error) in FEATURES.iter().zip(["not supported", "busy", "busy"]) {
        new.sh_fails(feature, &[error])?;
    }
    cluster.line_fails("fs quota set files /d --max-files 99", &["earlier release"])?;
    cluster.line("fs subvolume create files v")?;
    let tenant = Mounted::subvolume(cluster, "tenant", "v")?;
    tenant.sh("echo text > f && setfacl -m u:61001:r f && mkdir .snap/s")?;
    for mount in [old, new] {
        mount.sh(CHANGES)?;
        assert_eq!(mount.sh(RIGHTS)?, OLD_RIGHTS);
    }
    totals_match_find(new)?;
    ensure!(!new_rows(cluster, new, "level-2")?.is_empty(), "the check for new rows is blind");
    tenant.unmount()
}

fn with_features(cluster: &Cluster, new: &Mounted<'_>) -> Result<()> {
    for feature in FEATURES {
        wait_for("the old client to be gone", TIMEOUT, || new.sh(feature).map(|_| true))?;
    }
    // The new ACL has a mask, and none of the entries of the ignored one.
    assert_eq!(new.sh(RIGHTS)?, OLD_RIGHTS.replacen("600", "640", 1));
    let read = "setpriv --reuid 61002 --regid 61002 --clear-groups cat d/e/private";
    assert_eq!(new.sh(read)?, "secret\n");
    new.sh_fails("touch many/601 many/602", &["602", "quota exceeded"])?;
    assert_eq!(new.sh("echo new > d/link && cat .snap/s/d/link old/.snap/f")?, "secret\nmine\n");
    assert_eq!(new.sh("cd old && mv .snap x && mkdir .snap/t && cat .snap/t/x/f")?, "mine\n");
    totals_match_find(new)?;
    let scrub = cluster.json(&["fs", "scrub", "start", "files"])?;
    ensure!(scrub["found"] == 0, "{scrub}");
    Ok(())
}

#[test]
#[ignore = "needs a release of level 1"]
fn an_old_tree_keeps_its_rights_and_its_mounts_until_it_uses_new_features() -> Result<()> {
    let _alone = alone();
    if !(can_mount() && ["setfacl", "setfattr"].into_iter().all(installed)) {
        return Ok(());
    }
    let release = releases::of_level(1)?;
    let mut cluster = Cluster::of(release.program.clone(), &["--size", "1G", "--fs"])?;
    let first = Mounted::new(&cluster, "old")?;
    first.sh(OLD_TREE)?;
    says(&first.sh("getfattr -m - d/public team")?, &["posix_acl_access", "posix_acl_default"])?;
    assert_eq!(first.sh(RIGHTS)?, OLD_RIGHTS);
    first.unmount()?;
    cluster.kill_everything()?;
    cluster.use_program(nacre());
    cluster.dev_up(&[])?;

    let old_mount = |credential, name| mount_with(&cluster, &release.program, credential, name);
    run(&mut old_mount("old.nacre", "files"))?;
    let mounted = || Mounted { cluster: &cluster, dir: cluster.path("old") };
    let (old, new) = (mounted(), Mounted::new(&cluster, "new")?);
    at_level_1(&cluster, &old, &new).context("at level 1")?;
    cluster.line("upgrade finish")?;
    beside_an_old_mount(&cluster, &old, &new).context("beside an old mount")?;
    old.unmount()?;

    let is_refused = |credential, name| {
        let _if_not_refused = mounted();
        let words = ["refuses this client", "requires level 2", "upgrade it to Nacre 0.2.0"];
        says(&fails(&mut old_mount(credential, name))?, &words)
    };
    let tenant = Mounted::subvolume(&cluster, "tenant", "v")?;
    is_refused("tenant.nacre", "files/v")?;
    tenant.unmount()?;
    with_features(&cluster, &new)?;
    is_refused("old.nacre", "files")?;
    cluster.assert_alive()
}

/// Such a mount may have read the clone's ancestors before the flattening, and would keep them.
#[test]
fn a_flattened_subvolume_refuses_mounts_of_level_2() -> Result<()> {
    let Some(release) = releases::built().into_iter().find(|release| release.level == 2) else {
        return Ok(());
    };
    with_options(&["--osds", "1"], |cluster| {
        let mount = |name: &str| {
            let mut command = mount_with(cluster, &release.program, ADMIN, "files");
            let mounted = Mounted { cluster, dir: cluster.path("old") };
            run(command.args(["--subvolume", name])).map(|_| mounted)
        };
        std::fs::create_dir(cluster.path("old"))?;
        cluster.line("fs subvolume create files a")?;
        let replace = "echo kept > f; mkdir .snap/s .snap/t; mv -T .snap/s .snap/t";
        mount("a")?.sh_fails(replace, &["mv: cannot"])?;
        cluster.line("fs subvolume snapshot clone files a s b")?;
        mount("b")?.unmount()?;
        cluster.line("fs subvolume flatten files b")?;
        let refusal = mount("b").err().context("it was mounted")?;
        says(&format!("{refusal:#}"), &["a flattened subvolume requires level 3", "upgrade"])?;
        cluster.line("fs subvolume snapshot create files b s")?;
        cluster.line("fs subvolume snapshot clone files b s c")?;
        assert_eq!(mount("c")?.sh("cat f")?, "kept\n");
        Ok(())
    })
}
