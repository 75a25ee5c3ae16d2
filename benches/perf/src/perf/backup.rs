//! Backups and restores beside restic, which works on a mount of the same data, and mirroring
//! beside `rbd-mirror`.

use super::side::{IMAGE, Load, run_image_bench};
use super::{Args, median, number};
use anyhow::{Context as _, Result};
use nacre_tests::cluster::{Cluster, wait_for};
use nacre_tests::files::Mounted;
use nacre_tests::mounts::NbdFuse;
use nacre_tests::nbd::NbdClient;
use nacre_tests::sample::noise;
use nacre_tests::tool::{nacre, run};
use std::ffi::OsStr;
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

const MIB: u64 = 1 << 20;
const MIRRORED_MIB: u64 = 1024;
const FILE_BYTES: usize = 4096;
const FILES_PER_DIRECTORY: usize = 1000;
const RESTIC: &str = "restic -q -r theirs -p password --cache-dir cache";

pub fn measure(args: &Args) -> Result<()> {
    backups(args)?;
    mirrors()
}

fn mirrors() -> Result<()> {
    let figures = |system: &str, argument: &OsStr| -> Result<serde_json::Value> {
        let folder = tempfile::tempdir()?;
        let mut script = Command::new(crate::root().join("benches/peers/mirrors"));
        script.arg(system).arg(argument).env("IMAGE_MIB", MIRRORED_MIB.to_string());
        Ok(serde_json::from_str(&run(script.current_dir(&folder))?)?)
    };
    let (ours, theirs) = (figures("nacre", nacre().as_ref())?, figures("ceph", "secure".as_ref())?);
    let (seconds, its_seconds) = (number(&ours, "/ms")? / 1e3, number(&theirs, "/ms")? / 1e3);
    println!(
        "mirror, first copy of {MIRRORED_MIB} MiB: {seconds:.1} s in {:.0} MiB, \
         rbd-mirror {its_seconds:.1} s in {:.0} MiB: {:.1} times as fast",
        number(&ours, "/kib")? / 1024.0,
        number(&theirs, "/kib")? / 1024.0,
        its_seconds / seconds
    );
    println!("mirror, longest lag under writes at a 10 s interval: {} s", ours["lag"]);
    Ok(())
}

fn backups(args: &Args) -> Result<()> {
    let mebibytes = nacre_types::parse_size(&args.size).map_err(anyhow::Error::msg)? / MIB;
    let disks = format!("{}M", 1024 + mebibytes * 5 / 4 + args.files as u64 / 25);
    let mut cluster = Cluster::up(&["--osds", "3", "--size", &disks, "--fs"])?;
    for (key, value) in &args.set {
        cluster.nacre(&["config", "set", "osd", key, value])?;
    }
    cluster.line("pool create rbd")?;
    cluster.serve_nbd()?;
    fs::write(cluster.path("password"), "bench")?;
    timed(&cluster, &format!("{RESTIC} init"))?;
    add_repository(&cluster, "ours")?;
    image(&cluster, mebibytes)?;
    latency(&cluster, args.seconds)?;
    files(&cluster, args.files)
}

fn add_repository(cluster: &Cluster, name: &str) -> Result<String> {
    let place = cluster.path(name);
    cluster.line(&format!("backup repo add {name} {} --password-file password", place.display()))
}

/// Returns the seconds of a script, and the peak memory of its largest process in MiB.
fn timed(cluster: &Cluster, script: &str) -> Result<(f64, u64)> {
    let began = Instant::now();
    run(Command::new("time")
        .args(["-o", "peak", "-f", "%M", "bash", "-eo", "pipefail", "-c", script])
        .env("NACRE", nacre())
        .env("NACRE_CLUSTER", cluster.dir().join("admin.nacre"))
        .current_dir(cluster.path("")))?;
    let seconds = began.elapsed().as_secs_f64();
    Ok((seconds, fs::read_to_string(cluster.path("peak"))?.trim().parse::<u64>()? / 1024))
}

fn compare(cluster: &Cluster, what: &str, ours: &str, theirs: &str) -> Result<()> {
    let ours = timed(cluster, &format!("\"$NACRE\" {ours}"))?;
    report(what, ours, timed(cluster, &format!("{RESTIC} {theirs}"))?);
    Ok(())
}

fn report(what: &str, (seconds, memory): (f64, u64), (its_seconds, its_memory): (f64, u64)) {
    println!(
        "{what}: {seconds:.1} s in {memory} MiB, restic {its_seconds:.1} s in {its_memory} MiB: \
         {:.1} times as fast",
        its_seconds / seconds
    );
}

fn image(cluster: &Cluster, mebibytes: u64) -> Result<()> {
    cluster.line(&format!("image create {IMAGE} --size {mebibytes}M"))?;
    for (what, step) in [("image, first backup", 1), ("image, every 100th MiB changed", 100)] {
        let mut disk =
            NbdClient::connect(&cluster.path("nbd.sock"), IMAGE, Duration::from_secs(60))?;
        for at in (0..mebibytes).step_by(step) {
            disk.write(at * MIB, &noise(at + step as u64 * mebibytes, MIB as usize))?;
        }
        drop(disk);
        let _file = NbdFuse::mount(&cluster.path("disk"), &cluster.uri(IMAGE))?;
        compare(cluster, what, &format!("backup run ours image:{IMAGE}"), "backup --force disk")?;
    }
    // The disks have room for one such image.
    let restore = |script: String| {
        cluster.line(&format!("image rm {IMAGE} --yes"))?;
        wait_for("the image's space", Duration::from_secs(300), || {
            let used = number(&cluster.json(&["df"])?, "/stats/total_used_bytes")?;
            Ok(used < (mebibytes * MIB) as f64)
        })?;
        timed(cluster, &script)
    };
    let ours = restore(format!("\"$NACRE\" restore ours image:{IMAGE}"))?;
    let theirs = format!("{RESTIC} dump latest /disk/nbd | \"$NACRE\" image import - {IMAGE}");
    report("image, restore", ours, restore(theirs)?);
    Ok(())
}

fn files(cluster: &Cluster, count: usize) -> Result<()> {
    cluster.line("fs subvolume create files tree")?;
    let mount = Mounted::subvolume(cluster, "tree", "tree")?;
    for (what, step) in [("files, first backup", 1), ("files, every 100th changed", 100)] {
        for number in (0..count).step_by(step) {
            let directory = mount.path(&(number / FILES_PER_DIRECTORY).to_string());
            fs::create_dir_all(&directory)?;
            let content = noise(!(number + step * count) as u64, FILE_BYTES);
            fs::write(directory.join(number.to_string()), content)?;
        }
        mount.sh("sync -f .")?;
        // A mount that has not written the files has none of them cached.
        let reader = Mounted::subvolume(cluster, "reader", "tree")?;
        compare(cluster, what, "backup run ours subvolume:files/tree", "backup reader")?;
        reader.unmount()?;
    }
    let theirs = "restore latest --target tree/restored; sync -f tree";
    compare(cluster, "files, restore", "restore ours subvolume:files/tree --to files/ours", theirs)
}

/// The backup has the priority of a job, and a new repository, so that it sends everything.
fn latency(cluster: &Cluster, seconds: f64) -> Result<()> {
    let load = Load { rw: "randwrite", block: 4096, depth: 1 };
    let p99 = || run_image_bench(cluster.command(&[]), &load, 1.0).map(|sample| sample.p99_us);
    add_repository(cluster, "second")?;
    let idle = median((0..seconds as usize).map(|_| p99()).collect::<Result<_>>()?);
    let script = "nice \"$NACRE\" backup run second image:rbd/bench --background";
    let (busy, took) = std::thread::scope(|scope| {
        let backup = scope.spawn(|| timed(cluster, script));
        let mut samples = vec![p99()?];
        while !backup.is_finished() {
            samples.push(p99()?);
        }
        backup
            .join()
            .ok()
            .context("the backup's thread panicked")?
            .map(|it| (median(samples), it.0))
    })?;
    let (name, ratio) = (load.name(), busy / idle);
    println!(
        "p99 of {name}: {idle:.0} us, in a backup of {took:.0} s {busy:.0} us: {ratio:.2} times"
    );
    Ok(())
}
