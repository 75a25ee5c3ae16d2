//! The fire drill: a cluster is backed up under load and destroyed, and the manual brings it back.

use super::{PATIENCE, Running, gateway, sh, shell, small_cluster, wait_for_jobs};
use anyhow::{Result, ensure};
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::files::Mounted;
use nacre_tests::nbd::NbdClient;
use nacre_tests::page::{blocks, section};
use nacre_tests::tool::{installed, run};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

const PAGE: &str = include_str!("../../../docs/operations/backup.md");

const CREATE: &str = r#"
nacre config set osd osd_max_backfills 3
nacre crush create-rule spread --type osd
nacre pool create rbd --pg-num 4 --rule spread
nacre pool create s3 --pg-num 4
nacre pool set rbd nodelete true
nacre pool set rbd quota_max_objects 5000
head -c 9000448 /dev/urandom > disk
nacre image import disk rbd/db
nacre image snap create rbd/db@gold
nacre image snap protect rbd/db@gold
nacre image clone rbd/db@gold rbd/clone
nacre image meta set rbd/db owner alice
nacre image namespace create rbd/team
nacre image create rbd/team/thin --size 3M
nacre image group create rbd/pair
for one in first second; do
  nacre image create rbd/$one --size 1M
  nacre image group add rbd/pair rbd/$one
done
nacre object put rbd/plain disk
nacre object xattr set rbd/plain colour red
nacre object omap set rbd/plain key value
nacre fs subvolume create files web --size 1G
nacre fs quota set files / --subvolume web --max-files 7777
nacre fs subvolume create files busy
nacre fs subvolume create files away
nacre fs subvolume authorize files away client.web -o away.nacre
nacre mirror token --fs files -o token
nacre mirror enable --fs files/away; nacre mirror demote --fs files/away
nacre mirror peer rm --fs files
nacre fs subvolume authorize files web client.web -o web.nacre
nacre schedule add --subvolume files/web --every 4w --keep 3
nacre s3 user create alice --json > alice.json
nacre s3 kms create main
"#;

const DESCRIBE: &str = r#"
nacre config get osd osd_max_backfills
for var in rule nodelete quota_max_objects; do nacre pool get rbd $var | grep -v pool_id; done
for image in db db@gold db@small clone clone@own team/thin; do
  nacre image export rbd/$image - | md5sum
done
nacre image meta ls rbd/db
nacre image meta ls rbd/clone
nacre image children rbd/db@gold | grep clone
nacre image group info rbd/pair | grep -o 'first\|second' | sort
nacre object get rbd/plain - | md5sum
nacre object xattr ls rbd/plain
nacre object omap ls rbd/plain
nacre fs subvolume info files web --json | grep '"size"'
getfattr --only-values -n nacre.quota.max_files $WEB
nacre schedule ls --json | grep '"name"\|"keep"\|"every_minutes"'
"#;

fn manual(home: &Path, heading: &str) -> String {
    blocks(section(PAGE, heading), "").concat().replace("/mnt/backup", &home.to_string_lossy())
}

/// A cluster with its gateway and mounts.
struct Site<'a> {
    cluster: &'a Cluster,
    home: &'a Path,
    /// The subvolumes `web` and `busy`, and the file system itself.
    mounts: [Mounted<'a>; 3],
    gateway: (Running, String),
}

impl<'a> Site<'a> {
    fn open(cluster: &'a Cluster, home: &'a Path) -> Result<Site<'a>> {
        let (tenant, admin) = (home.join("web.nacre"), cluster.dir().join("admin.nacre"));
        let mount = |name, credential: &Path, options: &[&str]| {
            Mounted::with_credential(cluster, name, &credential.to_string_lossy(), options)
        };
        let mounts = [
            mount("web", &tenant, &["--subvolume", "web"])?,
            mount("busy", &admin, &["--subvolume", "busy"])?,
            mount("root", &admin, &[])?,
        ];
        Ok(Site { cluster, home, mounts, gateway: gateway(cluster)? })
    }

    fn command(&self, script: &str) -> std::process::Command {
        let mut command = shell(Some(self.cluster), self.home, script);
        let paths = self.mounts.iter().map(|mount| mount.path(""));
        command.envs(["WEB", "BUSY", "ROOT"].into_iter().zip(paths));
        command.env("S3", &self.gateway.1).env("NBD", self.cluster.path("nbd.sock"));
        command
    }

    fn sh(&self, script: &str) -> Result<String> {
        run(&mut self.command(script))
    }

    fn describe(&self) -> Result<String> {
        let data = "python3 data.py describe_files $WEB; python3 data.py describe_files $ROOT
            python3 data.py describe_buckets $S3";
        let quota = self.mounts[0].number("quota", "ceph.quota.max_bytes")?;
        Ok(format!("{}{}{quota}", self.sh(DESCRIBE)?, self.sh(data)?))
    }

    /// Each writer counts in one place and then in another, so a torn backup shows.
    fn under_load(&self, work: impl FnOnce() -> Result<String>) -> Result<String> {
        let _others = Running(self.command("exec python3 data.py load $S3 $BUSY").spawn()?);
        wait_for("the load", PATIENCE, || Ok(self.mounts[1].path("second").metadata()?.len() > 0))?;
        let open = |image| NbdClient::connect(&self.cluster.path("nbd.sock"), image, PATIENCE);
        let (mut disks, is_over) =
            ([open("rbd/first")?, open("rbd/second")?], AtomicBool::new(false));
        let mut write = |count: u64| {
            disks.iter_mut().try_for_each(|disk| disk.write(0, format!("{count:4096}").as_bytes()))
        };
        write(1)?;
        std::thread::scope(|scope| {
            let writer =
                scope.spawn(|| (2..).take_while(|_| !is_over.load(Relaxed)).try_for_each(write));
            let result = work();
            is_over.store(true, Relaxed);
            writer.join().expect("the writer does not panic").and(result)
        })
    }
}

/// Returns the descriptions of the cluster and of the subvolume `web` at the last backup.
fn before_the_fire(home: &Path) -> Result<(String, String)> {
    let mut cluster = small_cluster()?;
    cluster.dev_up(&["--fs"])?;
    sh(&cluster, home, CREATE)?;
    cluster.serve_nbd()?;
    let site = Site::open(&cluster, home)?;
    site.sh("python3 data.py create_files $WEB; python3 data.py create_buckets $S3
        mkdir $ROOT/home; echo top > $ROOT/top; ln $ROOT/top $ROOT/home/link")?;
    site.sh(&manual(home, "Back up"))?;
    wait_for_jobs(&cluster)?;
    site.sh(r#"nacre job pause backup/nightly; nacre job pause verify/vault
        python3 data.py change_files $WEB; python3 data.py change_buckets $S3
        nacre image resize rbd/db --size 7680K --allow-shrink
        nacre image snap create rbd/db@small
        nacre image resize rbd/db --size 10M
        change() { qemu-io -f raw -d unmap -c "$1" "nbd+unix:///rbd/clone?socket=$NBD"; }
        change 'discard 4M 4M'; nacre image snap create rbd/clone@own; change 'write 1M 4k'"#)?;
    let saved = site.under_load(|| site.sh("nacre backup run vault --json"))?;
    says(&saved, &["the snapshots of subvolume:files/web are not backed up"])?;
    let read = serde_json::from_str::<serde_json::Value>(&saved)?["read_bytes"].as_u64();
    ensure!(read.is_some_and(|bytes| bytes < 18 << 20), "it is not incremental: {saved}");
    cluster.line_fails("restore vault --all", &["not empty"])?;
    Ok((site.describe()?, site.sh("python3 data.py describe_files $WEB")?))
}

fn assert_same(expected: &str, found: &str) {
    expected.lines().zip(found.lines()).for_each(|(expected, found)| assert_eq!(expected, found));
    assert_eq!(expected, found);
}

#[test]
fn the_manual_brings_back_a_destroyed_cluster() -> Result<()> {
    if !installed("restic") || !nacre_tests::mounts::can_mount() {
        return Ok(());
    }
    let (_alone, folder) = (alone(), tempfile::tempdir()?);
    let home = folder.path();
    std::fs::write(home.join("data.py"), include_str!("data.py"))?;
    let (everything, files) = before_the_fire(home)?;

    let outside = |script: &str| run(&mut shell(None, home, script));
    outside(&manual(home, "Restore without Nacre"))?;
    assert_same(
        &files,
        &outside("python3 data.py describe_files restored/subvolumes/files/web/files")?,
    );
    says(&everything, &[&outside("md5sum < restored/images/rbd/clone/disk")?])?;
    assert_eq!(outside("cat restored/buckets/s3/photos/*/current/kms")?, "kms".repeat(50_000));
    outside(
        "restic -r nacre -p password forget --keep-last 1 --prune --max-unused 0; rm web.nacre",
    )?;

    let cluster = small_cluster()?;
    cluster.dev_up(&["--fs"])?;
    says(&sh(&cluster, home, &manual(home, "Restore the whole cluster"))?, &["nightly is paused"])?;
    let site = Site::open(&cluster, home)?;
    assert_same(&everything, &site.describe()?);
    site.sh("python3 data.py check_load $S3 $BUSY
        count() { nacre image export rbd/$1 - | tr -dc 0-9; }
        echo $(($(count first) - $(count second))) | grep -x '[01]'")?;
    cluster.line_fails("image snap rm rbd/db@gold", &["protected"])?;
    let tenant = format!("--cluster {}", home.join("web.nacre").display());
    let visible = cluster.line(&format!("{tenant} fs subvolume ls files"))?;
    ensure!(visible.contains("web") && !visible.contains("busy"), "{visible}");
    site.sh("chmod 701 $ROOT")?;
    let resumed = cluster.line("restore vault --all --resume")?;
    says(&resumed, &["bucket:photos exists", "fs:files keeps its root"])?;
    assert_eq!(site.sh("stat -c %a $ROOT")?, "701\n");
    cluster
        .line_fails("restore vault subvolume:files/web --path a --to .snap/a", &["read-only"])?;
    interrupt_a_restore(&cluster, home)?;
    restore_single_things(&site)
}

fn interrupt_a_restore(cluster: &Cluster, home: &Path) -> Result<()> {
    // At this rate, it would take three minutes.
    let slow = "restore vault subvolume:files/web --to files/half --rate-limit 64K";
    let mut restore = Running(cluster.command(&Vec::from_iter(slow.split(' '))).spawn()?);
    let list = || sh(cluster, home, "nacre fs subvolume ls files 2>&1");
    wait_for("the restore", PATIENCE, || Ok(list()?.contains(".restoring.")))?;
    assert!(!sh(cluster, home, "nacre fs subvolume ls files")?.contains(".restoring."));
    sh(cluster, home, &format!("kill {}", restore.0.id()))?;
    assert!(!restore.0.wait()?.success());
    let left = list()?;
    ensure!(!left.contains(".restoring.") && !left.contains("half"), "{left}");
    Ok(())
}

fn restore_single_things(site: &Site<'_>) -> Result<()> {
    site.sh(&manual(site.home, "Restore one thing"))?;
    site.sh("cmp $WEB/site/index.{html,old}; grep -x 2026/cat.jpg cat.jpg
        nacre image export rbd/db-old@gold - | cmp disk
        rm -r $WEB/moved; nacre restore vault subvolume:files/web --path moved
        cmp $WEB/moved/c/deep $WEB/site/linked")?;
    let attributes = |name: &str| {
        site.sh(&format!("python3 data.py describe_files $WEB | grep {name} | cut -d' ' -f2-"))
    };
    assert_eq!(attributes("index.html")?, attributes("index.old")?);
    let object = "restore vault bucket:busy --path hot";
    site.sh("python3 data.py expire $S3 2020")?;
    site.cluster.line_fails(object, &["lifecycle rule \"old\"", "--output"])?;
    site.sh("python3 data.py expire $S3 2200")?;
    says(&site.cluster.line(object)?, &["expires it in"])?;
    for taken in [
        "subvolume:files/web",
        "subvolume:files/web --path same",
        "fs:files",
        "bucket:photos",
        "objects:rbd",
    ] {
        site.cluster.line_fails(&format!("restore vault {taken}"), &["already exists"])?;
    }
    site.mounts[2].sh("truncate -s 1 kept; mkdir -p $(printf 'd/%.0s' {1..260})")?;
    for _ in 0..2 {
        site.cluster
            .line_fails("backup run vault fs:files", &["incomplete", "'/d/d/", "nested"])?;
    }
    says(&site.cluster.line("restore vault fs:files --path kept --to copy")?, &["lacks"])?;
    site.sh("nacre restore vault fs:files --path d --to e; ls $ROOT/e$(printf '/d%.0s' {1..250})")?;
    site.sh(&manual(site.home, "Verify and prune")).map(drop)
}
