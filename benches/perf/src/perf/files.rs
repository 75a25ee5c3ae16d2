//! What programs wait for on a file system: ours, and one that is mounted elsewhere, in turns.

use super::{Args, median};
use anyhow::Context as _;
use nacre_tests::cluster::Cluster;
use nacre_tests::sample::tree;
use nacre_tests::tool::run;
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

const ROUNDS: usize = 3;
/// Files of the tree that is unpacked.
const TREE_FILES: usize = 1000;
const WRITE_BYTES: usize = 4096;

/// Files, or writes, a second.
type Figures = Vec<(&'static str, f64)>;

pub fn run_all(args: &Args) -> anyhow::Result<()> {
    let cluster = Cluster::up(&["--osds", "3", "--size", "4G", "--fs"])?;
    let mount = cluster.path("mount");
    fs::create_dir_all(&mount)?;
    cluster.nacre(&["fs", "mount", "files", &mount.to_string_lossy()])?;
    let measured = measure(&cluster, &mount, args);
    cluster.nacre(&["fs", "umount", "--force", &mount.to_string_lossy()])?;
    measured
}

fn measure(cluster: &Cluster, mount: &Path, args: &Args) -> anyhow::Result<()> {
    let archive = cluster.path("tree.tar");
    tree(&cluster.path("tree"), TREE_FILES as u64)?;
    run(Command::new("tar").arg("-cf").arg(&archive).arg("-C").arg(cluster.path("")).arg("tree"))?;
    let mut sides: Vec<(&str, PathBuf, Vec<Figures>)> = vec![("Nacre", mount.into(), Vec::new())];
    sides.extend(args.peer.iter().map(|dir| ("peer", PathBuf::from(dir), Vec::new())));
    for _ in 0..ROUNDS {
        for (_, dir, rounds) in &mut sides {
            rounds.push(round(&dir.join("perf"), &archive, Duration::from_secs_f64(args.seconds))?);
        }
    }
    let names: Vec<&str> = sides[0].2[0].iter().map(|(name, _)| *name).collect();
    for (at, row) in names.into_iter().enumerate() {
        let of = |rounds: &[Figures]| median(rounds.iter().map(|round| round[at].1).collect());
        let figures: Vec<f64> = sides.iter().map(|(.., rounds)| of(rounds)).collect();
        let side = |(side, figure): (&(&str, PathBuf, Vec<Figures>), &f64)| {
            format!("{} {figure:7.0}/s", side.0)
        };
        let text: Vec<String> = sides.iter().zip(&figures).map(side).collect();
        let ratio = figures.get(1).map(|peer| format!("  {:.2} times", figures[0] / peer));
        println!("{row:24} {}{}", text.join("  "), ratio.unwrap_or_default());
    }
    Ok(())
}

/// Does something again and again for so long; how often a second.
fn rate(limit: Duration, mut work: impl FnMut(usize) -> anyhow::Result<()>) -> anyhow::Result<f64> {
    let (began, mut done) = (Instant::now(), 0);
    while began.elapsed() < limit {
        work(done)?;
        done += 1;
    }
    Ok(done as f64 / began.elapsed().as_secs_f64())
}

fn round(dir: &Path, archive: &Path, limit: Duration) -> anyhow::Result<Figures> {
    fs::create_dir_all(dir).with_context(|| dir.display().to_string())?;
    let file = |at: usize| dir.join(format!("file-{at}"));
    let mut made = 0;
    let creates = rate(limit, |at| {
        made = at + 1;
        File::create_new(file(at))?;
        Ok(())
    })?;
    // What the kernel knows of them says nothing of the file system.
    fs::write("/proc/sys/vm/drop_caches", "2")?;
    let began = Instant::now();
    (0..made).try_for_each(|at| fs::metadata(file(at)).map(drop))?;
    let stats = made as f64 / began.elapsed().as_secs_f64();
    let began = Instant::now();
    (0..made).try_for_each(|at| fs::remove_file(file(at)))?;
    let unlinks = made as f64 / began.elapsed().as_secs_f64();

    let log = File::create(dir.join("log"))?;
    let syncs = rate(limit, |at| {
        log.write_all_at(&[at as u8; WRITE_BYTES], (at * WRITE_BYTES) as u64)?;
        Ok(log.sync_data()?)
    })?;
    let began = Instant::now();
    run(Command::new("tar").arg("-xf").arg(archive).arg("-C").arg(dir))?;
    run(Command::new("sync").arg("-f").arg(dir))?;
    let unpacked = TREE_FILES as f64 / began.elapsed().as_secs_f64();
    let began = Instant::now();
    fs::remove_dir_all(dir)?;
    let removed = TREE_FILES as f64 / began.elapsed().as_secs_f64();
    Ok(vec![
        ("create", creates),
        ("stat", stats),
        ("unlink", unlinks),
        ("4 KiB write and fsync", syncs),
        ("untar, files", unpacked),
        ("rm -rf, files", removed),
    ])
}
