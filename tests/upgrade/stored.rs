//! A cluster that a release has filled, killed under load, is read whole by this one.

use crate::load::{FileWriter, Gateway, TIMEOUT, verify_files};
use anyhow::{Context as _, Result, ensure};
use nacre_tests::cluster::{Cluster, alone, fails, says, wait_for};
use nacre_tests::files::Mounted;
use nacre_tests::mounts::can_mount;
use nacre_tests::nbd::NbdClient;
use nacre_tests::node::Process;
use nacre_tests::releases::{self, Release};
use nacre_tests::sample::noise;
use nacre_tests::tool::{nacre, run};
use nacre_tests::writer::{Known, Writer, verify};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Command;

const IMAGE_BYTES: usize = 13 << 20;
const FILES_MADE: &str = "mkdir -p d/e && echo text > d/e/f && ln d/e/f hard && ln -s d/e/f soft
    mkfifo pipe && setfattr -n user.a -v b hard && chmod 640 hard && touch -d @1000000000 hard
    truncate -s 9M sparse && echo end >> sparse && sync hard sparse d/e d .";
const FILES_READ: &str = "stat -c '%N %F %a %h %s %Y %i' d/e/f hard soft pipe sparse
    getfattr -d hard && cat soft && sha256sum sparse";

/// What was stored, to compare with.
#[derive(Default)]
struct Stored {
    images: Vec<(&'static str, Vec<u8>)>,
    written: Option<Known>,
    has_s3: bool,
    /// What `FILES_READ` printed, and the number of files of the load.
    files: Option<(String, u64)>,
}

fn typed(cluster: &Cluster, line: &str) -> Result<String> {
    cluster.nacre(&line.split(' ').collect::<Vec<_>>())
}

fn shell(mount: &Mounted<'_>, script: &str) -> Result<String> {
    run(Command::new("sh").args(["-ec", script]).current_dir(&mount.dir))
}

fn fill(release: &Release) -> Result<(Cluster, Stored)> {
    let options: &[&str] =
        if release.level > 0 { &["--size", "1G", "--fs"] } else { &["--size", "1G"] };
    let mut cluster = Cluster::of(release.program.clone(), options)?;
    let mut stored = Stored::default();
    let mut content = noise(1, IMAGE_BYTES);
    fs::write(cluster.path("raw"), &content)?;
    for line in [
        "pool create rbd --pg-num 8",
        "object put rbd/o raw",
        "object xattr set rbd/o name value",
        "object omap set rbd/o key entry",
        "config set osd osd_max_backfills 3",
        "image import raw rbd/disk",
        "image create rbd/load --size 1T",
    ] {
        typed(&cluster, line)?;
    }
    let caps = ["--cap", "mon=allow r", "--cap", "osd=allow rwx pool=rbd"];
    cluster.nacre(&[&["auth", "get", "client.app", "-o", "app.nacre"][..], &caps].concat())?;
    for (snapshot, at) in [("rbd/disk@a", 4_190_000), ("rbd/disk@b", 8192)] {
        cluster.nacre(&["image", "snap", "create", snapshot])?;
        stored.images.push((snapshot, content.clone()));
        let mut client = NbdClient::connect(&cluster.serve_nbd()?, "rbd/disk", TIMEOUT)?;
        content[at..at + 70_000].fill(7);
        client.write(at as u64, &[7; 70_000])?;
        drop(client);
        wait_for("the image to be closed", TIMEOUT, || {
            typed(&cluster, "image resize rbd/disk --size 13M").map(|_| true)
        })?;
        cluster.stop_gateway()?;
    }
    stored.images.push(("rbd/disk", content));
    if release.level > 0 {
        fill_level_1(&cluster, &mut stored)?;
    }
    let writer = Writer::start(cluster.serve_nbd()?, "rbd/load", 2048, 2, None);
    writer.wait_writes(200, TIMEOUT)?;
    if release.level > 0 && can_mount() {
        let mount = Mounted::new(&cluster, "old")?;
        shell(&mount, FILES_MADE)?;
        let (read, files) = (shell(&mount, FILES_READ)?, FileWriter::start(mount.dir.clone()));
        files.wait_progress()?;
        for daemon in cluster.daemons()? {
            cluster.signal(&daemon, libc::SIGSTOP)?;
        }
        mount.signal(libc::SIGKILL)?;
        stored.files = Some((read, files.stop().0));
    }
    cluster.kill_everything()?;
    stored.written = Some(writer.stop());
    Ok((cluster, stored))
}

fn fill_level_1(cluster: &Cluster, stored: &mut Stored) -> Result<()> {
    for line in [
        "image clone rbd/disk@b rbd/clone",
        "image clone rbd/disk@a rbd/trashed",
        "image trash mv rbd/trashed",
        "image namespace create rbd/team",
        "image import raw rbd/team/own",
    ] {
        typed(cluster, line)?;
    }
    let (a, b) = (stored.images[0].1.clone(), stored.images[1].1.clone());
    stored.images.extend([("rbd/clone", b), ("rbd/trashed", a.clone()), ("rbd/team/own", a)]);
    let gateway = Gateway::start(cluster)?;
    run(&mut gateway.client("fill")?)?;
    stored.has_s3 = true;
    Ok(())
}

fn read_all(cluster: &mut Cluster, stored: &Stored) -> Result<()> {
    if stored.has_s3 {
        typed(cluster, "image trash restore rbd/trashed")?;
    }
    says(&typed(cluster, "image ls rbd")?, &["disk", "load"])?;
    for (image, content) in &stored.images {
        cluster.nacre(&["--cluster", "app.nacre", "image", "export", image, "copy"])?;
        ensure!(fs::read(cluster.path("copy"))? == *content, "{image} differs");
    }
    typed(cluster, "object get rbd/o copy")?;
    ensure!(fs::read(cluster.path("copy"))? == stored.images[0].1, "the object differs");
    says(&typed(cluster, "object xattr get rbd/o name")?, &["value"])?;
    says(&typed(cluster, "object omap get rbd/o key")?, &["entry"])?;
    says(&typed(cluster, "config get osd osd_max_backfills")?, &["3"])?;
    verify(&cluster.serve_nbd()?, "rbd/load", stored.written.as_ref().context("no load")?)?;
    cluster.stop_gateway()?;
    if stored.has_s3 {
        typed(cluster, "image trash mv rbd/trashed")?;
        let gateway = Gateway::start(cluster)?;
        run(&mut gateway.client("check")?)?;
    }
    if let Some((read, count)) = &stored.files {
        let mount = Mounted::new(cluster, "new")?;
        assert_eq!(shell(&mount, FILES_READ)?, *read);
        verify_files(&mount.dir, *count)?;
        mount.unmount()?;
    }
    Ok(())
}

fn stop_and_check(cluster: &Cluster, release: &Release) -> Result<()> {
    cluster.assert_alive()?;
    run(cluster.command(&["dev", "down", "--dir"]).arg(cluster.dir()))?;
    for (kind, name) in [("mon", "mon.a"), ("osd", "osd.0"), ("osd", "osd.2")] {
        let dir = cluster.dir().join(name);
        assert_eq!(fs::metadata(&dir)?.permissions().mode() & 0o777, 0o700, "{name}");
        if release.is_below_newest_level() {
            let mut old = Command::new("timeout");
            old.arg("60").arg(&release.program).args(["daemon", kind, "--dir"]).arg(&dir);
            let advice = match release.level {
                2.. => "install the newer version",
                _ => "version that wrote it",
            };
            says(&fails(&mut old)?, &["this version", advice])?;
        }
    }
    run(cluster.command(&["osd", "fsck", "--deep"]).arg(cluster.dir().join("osd.0"))).map(drop)
}

#[test]
fn everything_that_a_release_stored_is_read_before_and_after_finish() -> Result<()> {
    let _alone = alone();
    for release in releases::built() {
        let (mut cluster, stored) = fill(&release).context(release.commit)?;
        cluster.use_program(nacre());
        cluster.dev_up(&[])?;
        read_all(&mut cluster, &stored).context(release.commit)?;
        typed(&cluster, "upgrade finish")?;
        cluster.wait_clean(TIMEOUT)?;
        cluster.kill_everything()?;
        cluster.dev_up(&[])?;
        read_all(&mut cluster, &stored).context(release.commit)?;
        stop_and_check(&cluster, &release)?;
        if !release.is_below_newest_level() {
            // The level is unchanged, so the release must read all that this build has written.
            cluster.use_program(release.program);
            cluster.dev_up(&[])?;
            read_all(&mut cluster, &stored).context("after a downgrade")?;
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs a release of level 1"]
fn s3_features_of_level_2_wait_for_finish_and_leave_old_data_readable() -> Result<()> {
    let _alone = alone();
    let old = releases::of_level(1)?;
    let mut cluster = Cluster::of(old.program, &["--size", "1G"])?;
    let act = |cluster: &Cluster, action| {
        let gateway = Gateway::start(cluster)?;
        run(&mut gateway.client(action)?)
    };
    act(&cluster, "fill")?;
    cluster.kill_everything()?;
    cluster.use_program(nacre());
    cluster.dev_up(&[])?;
    act(&cluster, "too-early")?;
    for line in ["s3 kms create k", "s3 quota set --user alice --size 1G"] {
        cluster.fails_saying(&line.split(' ').collect::<Vec<_>>(), &["upgrade finish"])?;
    }
    typed(&cluster, "upgrade finish")?;
    act(&cluster, "encrypt")?;
    cluster.assert_alive()
}

/// `rbd/disk` has snapshots, so its migration needs space.
fn a_migration_that_may_not_fit_is_not_started_unasked(cluster: &Cluster) -> Result<()> {
    cluster.wait_clean(TIMEOUT)?;
    let stored = cluster.json(&["df"])?["pools"][0]["stats"]["stored"].as_u64().context("no df")?;
    typed(cluster, &format!("pool set rbd quota_max_bytes {}", stored + (4 << 20)))?;
    says(&cluster.fails(&["image", "info", "rbd/disk"])?, &["Make room", "Nothing is lost"])?;
    says(&cluster.fails(&["image", "migrate", "rbd"])?, &["Make room"])?;
    typed(cluster, "pool set rbd quota_max_bytes 0").map(drop)
}

#[test]
#[ignore = "needs the release of level 0"]
fn objects_of_level_0_with_a_stray_separator_are_recovered_read_and_removed() -> Result<()> {
    let _alone = alone();
    let first = releases::of_level(0)?;
    let mut cluster = Cluster::of(first.program, &["--size", "1G"])?;
    typed(&cluster, "pool create rbd --pg-num 4")?;
    cluster.wait_clean(TIMEOUT)?;
    cluster.dev("stop", "osd.2")?;
    let names = ["rbd/a\x1e", "rbd/\x1ea", "rbd/a\x1eb\x1ec"];
    for name in names {
        fs::write(cluster.path("raw"), name)?;
        cluster.nacre(&["object", "put", name, "raw"])?;
    }
    cluster.kill_everything()?;
    cluster.use_program(nacre());
    cluster.dev_up(&[])?;
    cluster.wait_clean(TIMEOUT)?;
    cluster.fails_saying(&["object", "rm", names[0]], &["upgrade finish"])?;
    typed(&cluster, "upgrade finish")?;
    cluster.dev("stop", "osd.0")?;
    assert_eq!(cluster.json(&["object", "ls", "rbd"])?.to_string().matches("u001e").count(), 4);
    for name in names {
        assert_eq!(cluster.nacre(&["object", "get", name, "-"])?, name);
        cluster.fails_saying(&["object", "put", name, "raw"], &["0x1e"])?;
        cluster.nacre(&["object", "rm", name])?;
    }
    cluster.dev("start", "osd.0")?;
    cluster.wait_clean(TIMEOUT)?;
    cluster.assert_alive()
}

#[test]
#[ignore = "needs the releases of levels 0 and 1"]
fn images_that_level_1_has_lost_come_back_through_killed_migrations() -> Result<()> {
    let _alone = alone();
    let (first, next) = (releases::of_level(0)?, releases::of_level(1)?);
    let (mut cluster, stored) = fill(&first)?;
    run(Command::new("chmod").args(["-R", "go="]).arg(cluster.dir()))?;
    cluster.use_program(next.program);
    cluster.dev_up(&[])?;
    assert_eq!(cluster.json(&["image", "ls", "rbd"])?, serde_json::json!([]));
    cluster.kill_everything()?;
    cluster.use_program(nacre());
    for daemon in cluster.daemons()? {
        // The others wait for the monitor, which comes first.
        cluster.dev("start", &daemon)?;
    }
    a_migration_that_may_not_fit_is_not_started_unasked(&cluster)?;
    let mut interrupted = 0;
    for objects in 1..=4 {
        let mut migrate = cluster.command(&["image", "migrate", "rbd"]);
        let mut process = Process::start(&mut migrate, &cluster.path("migrate.log"))?;
        wait_for("the migration to get on", TIMEOUT, || {
            let listed = cluster.json(&["object", "ls", "rbd"])?.to_string();
            Ok(listed.matches("\\u001e").count() >= objects || process.0.try_wait()?.is_some())
        })?;
        process.0.kill()?;
        interrupted += u32::from(process.0.wait()?.signal().is_some());
    }
    ensure!(interrupted > 0, "every migration ended before it was killed");
    cluster.kill_everything()?;
    cluster.dev_up(&[])?;
    read_all(&mut cluster, &stored)?;
    for line in ["image snap rm rbd/disk@a", "image snap rm rbd/disk@b", "object rm rbd/o"] {
        typed(&cluster, line)?;
    }
    for image in ["rbd/disk", "rbd/load"] {
        wait_for("the removal", TIMEOUT, || cluster.nacre(&["image", "rm", image]).map(|_| true))?;
    }
    wait_for("the old clones to be trimmed", TIMEOUT, || {
        Ok(cluster.pgs()?.iter().all(|pg| pg.stat_sum.num_bytes == 0))
    })
}

#[test]
#[ignore = "needs the release of level 0"]
fn a_client_of_level_0_removes_no_name_and_a_lost_name_is_restored() -> Result<()> {
    let _alone = alone();
    let first = releases::of_level(0)?;
    let cluster = Cluster::up(&["--size", "1G"])?;
    typed(&cluster, "pool create rbd --pg-num 4")?;
    for line in ["create rbd/disk --size 1M", "create rbd/gone --size 1M", "trash mv rbd/gone"] {
        typed(&cluster, &format!("image {line}"))?;
    }
    let mut old_list = Command::new(&first.program);
    old_list.args(["image", "ls", "rbd", "--cluster"]).arg(cluster.dir().join("admin.nacre"));
    says(&fails(&mut old_list)?, &["upgrade it to Nacre 0.2.0"])?;
    typed(&cluster, "image info rbd/disk")?;
    typed(&cluster, "object omap rm rbd/image_directory name.disk")?;
    assert_eq!(
        cluster.json(&["image", "migrate", "rbd"])?["migrated"],
        serde_json::json!(["disk"])
    );
    typed(&cluster, "image info rbd/disk").map(drop)
}
