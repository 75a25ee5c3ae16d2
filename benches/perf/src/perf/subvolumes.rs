//! The cost of subvolumes: the time of a creation, a snapshot and a clone beside btrfs on a loop
//! file, and the memory that idle ones take in the metadata servers.

use super::meter::resident_mib;
use super::{Args, median};
use anyhow::{Context as _, Result, anyhow, ensure};
use nacre_admin::subvolume::Subvolume;
use nacre_tests::cluster::{Cluster, wait_for};
use nacre_tests::files::{ADMIN, Mounted, TIMEOUT};
use nacre_tests::mounts::Mount;
use nacre_tests::tool::run;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

pub const FEW_FILES: usize = 10;
const FILES_PER_DIRECTORY: usize = 1000;
const THREADS: usize = 4;
const ROWS: [&str; 4] = ["create", "snapshot", "clone", "first read of a clone"];

/// Milliseconds for each of [`ROWS`].
type Round = [f64; ROWS.len()];

pub fn measure(args: &Args) -> Result<()> {
    let cluster = Cluster::up(&["--osds", "3", "--size", "4G", "--fs"])?;
    let (image, btrfs) = (cluster.path("btrfs.img"), cluster.path("btrfs"));
    File::create(&image)?.set_len(4 << 30)?;
    run(Command::new("mkfs.btrfs").arg(&image)).context("the peer needs btrfs-progs")?;
    let peer = Mount::new(&image, &btrfs)?;
    memory(&cluster, args.subvolumes)?;
    println!("whole commands in ms: the median of {} rounds, and the slowest", args.rounds);
    for files in [FEW_FILES, args.files] {
        times(&cluster, &btrfs, files, args.rounds)?;
    }
    peer.unmount()?;
    cluster.assert_alive()
}

fn memory(cluster: &Cluster, count: usize) -> Result<()> {
    let mut servers = cluster.daemons()?;
    servers.retain(|daemon| daemon.starts_with("mds."));
    let report = |when: &str| -> Result<()> {
        let each = servers.iter().map(|server| resident_mib(cluster.pid(server)?));
        let total = each.sum::<Result<f64>>()?;
        println!("resident memory of {} MDSs together, {when}: {total:.0} MiB", servers.len());
        Ok(())
    };
    report("without subvolumes")?;
    in_parallel(count, |number| {
        let name = format!("idle-{number}");
        cluster.line(&format!("fs subvolume create files {name} --size 1G"))?;
        let mount = mount(cluster, &name)?;
        fs::write(mount.path("data"), &name)?;
        mount.unmount()
    })?;
    report(&format!("after mounting, writing and unmounting {count}"))?;
    wait_for("the subvolumes to close", TIMEOUT, || {
        let listed = cluster.json(&["fs", "subvolume", "ls", "files"])?;
        let listed: Vec<Subvolume> = serde_json::from_value(listed)?;
        Ok(listed.iter().filter(|each| !each.open && each.bytes_used > 0).count() == count)
    })?;
    report("when all are idle")
}

fn times(cluster: &Cluster, btrfs: &Path, files: usize, rounds: usize) -> Result<()> {
    let source = format!("source-{files}");
    let nacre = |line: String| cluster.line(&format!("fs subvolume {line}"));
    let peer = |line: String| {
        run(Command::new("btrfs").arg("subvolume").args(line.split(' ')).current_dir(btrfs))
    };
    nacre(format!("create files {source} --size 1G"))?;
    peer(format!("create {source}"))?;
    let mounted = mount(cluster, &source)?;
    fill(&mounted.dir, files)?;
    fill(&btrfs.join(&source), files)?;
    let (mut ours, mut theirs): (Vec<Round>, Vec<Round>) = Default::default();
    for round in 0..rounds {
        let id = format!("{files}-{round}");
        let clone = format!("clone-{id}");
        let change = |root: &Path| fs::write(file(root, files - 1), &id);
        let verify = |root: &Path| {
            ensure!(fs::read_to_string(file(root, files - 1))? == id, "{clone} has old data");
            Ok(())
        };
        change(&mounted.dir)?;
        ours.push([
            milliseconds(|| nacre(format!("create files empty-{id} --size 1G")))?,
            milliseconds(|| nacre(format!("snapshot create files {source} {id}")))?,
            milliseconds(|| nacre(format!("snapshot clone files {source} {id} {clone}")))?,
            {
                let began = Instant::now();
                let cloned = mount(cluster, &clone)?;
                verify(&cloned.dir)?;
                let took = began.elapsed();
                cloned.unmount()?;
                took.as_secs_f64() * 1e3
            },
        ]);
        change(&btrfs.join(&source))?;
        theirs.push([
            milliseconds(|| peer(format!("create empty-{id}")))?,
            milliseconds(|| peer(format!("snapshot -r {source} {id}")))?,
            milliseconds(|| peer(format!("snapshot {id} {clone}")))?,
            milliseconds(|| verify(&btrfs.join(&clone)))?,
        ]);
    }
    for (index, row) in ROWS.into_iter().enumerate() {
        let [ours, theirs] = [&ours, &theirs].map(|rounds| {
            let times: Vec<f64> = rounds.iter().map(|round| round[index]).collect();
            let slowest = times.iter().copied().fold(0.0, f64::max);
            format!("{:7.1} {slowest:7.1}", median(times))
        });
        println!("{files:7} files  {row:22} Nacre {ours}   btrfs {theirs}");
    }
    mounted.unmount()
}

fn mount<'a>(cluster: &'a Cluster, subvolume: &str) -> Result<Mounted<'a>> {
    Mounted::with_credential(cluster, subvolume, ADMIN, &["--subvolume", subvolume])
}

fn file(root: &Path, number: usize) -> PathBuf {
    root.join(format!("{}/{number}", number / FILES_PER_DIRECTORY))
}

/// Creates files, of which one in a hundred has data.
fn fill(root: &Path, files: usize) -> Result<()> {
    in_parallel(files.div_ceil(FILES_PER_DIRECTORY), |directory| {
        fs::create_dir(root.join(directory.to_string()))?;
        for number in (directory * FILES_PER_DIRECTORY..files).take(FILES_PER_DIRECTORY) {
            let length = if number % 100 == 0 { 4096 } else { 0 };
            fs::write(file(root, number), vec![1; length])?;
        }
        Ok(())
    })?;
    run(Command::new("sync").arg("-f").arg(root)).map(drop)
}

fn in_parallel(count: usize, work: impl Fn(usize) -> Result<()> + Sync) -> Result<()> {
    let work = &work;
    std::thread::scope(|scope| {
        let start = |first| scope.spawn(move || (first..count).step_by(THREADS).try_for_each(work));
        let threads: Vec<_> = (0..THREADS).map(start).collect();
        threads.into_iter().try_for_each(|each| each.join().map_err(|_| anyhow!("a panic"))?)
    })
}

fn milliseconds<T>(work: impl FnOnce() -> Result<T>) -> Result<f64> {
    let began = Instant::now();
    work()?;
    Ok(began.elapsed().as_secs_f64() * 1e3)
}
