//! The file workloads: one process on a FUSE mount.

use super::options::Options;
use super::systems::Cluster;
use super::usage::Measurement;
use super::{run_in, sample};
use crate::perf::side::Sample;
use anyhow::ensure;
use nacre_tests::sample::{noise, tree};
use nacre_tests::tool::run;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// At scale 1.
const TREE_FILES: u32 = 1000;

#[derive(Clone, Copy)]
pub enum Operation {
    Untar,
    Stat,
    GitStatus,
    Append,
    Create,
}

pub fn measure(
    cluster: &Cluster,
    mount: &Path,
    operation: Operation,
    round: u32,
    options: &Options,
) -> anyhow::Result<Measurement> {
    let daemons = &cluster.daemons;
    let source = source_tree(TREE_FILES * options.scale)?;
    let unpacked = mount.join("tree-0");
    if matches!(operation, Operation::Stat | Operation::GitStatus) && !unpacked.exists() {
        untar(&source.with_file_name("tree.tar"), &unpacked)?;
    }
    let timed = |step: &mut dyn FnMut(usize) -> anyhow::Result<()>| {
        daemons.measure(|| sample(Instant::now(), repeat(options.duration, step)?))
    };
    match operation {
        Operation::Untar => daemons.measure(|| {
            let (began, ops) = (Instant::now(), f64::from(TREE_FILES * options.scale));
            untar(&source.with_file_name("tree.tar"), &mount.join(format!("tree-{round}")))?;
            let per_second = ops / began.elapsed().as_secs_f64();
            // tar reports no latencies.
            Ok(Sample { ops, per_second, p50_us: f64::NAN, p99_us: f64::NAN })
        }),
        Operation::Stat => {
            let names = run_in(&source, "git ls-files")?;
            let paths: Vec<_> = names.lines().map(|name| unpacked.join(name)).collect();
            let mut stat = |index: usize| Ok(fs::metadata(&paths[index % paths.len()]).map(drop)?);
            (0..paths.len()).try_for_each(stat)?;
            timed(&mut stat)
        }
        Operation::GitStatus => {
            if round == 0 {
                untar(&source.with_file_name("git.tar"), &unpacked)?;
            }
            let mut status = |_| {
                let changes = run_in(&unpacked, "git status --porcelain")?;
                ensure!(changes.is_empty(), "git reports changes: {changes:.200}");
                Ok(())
            };
            // The first call refreshes the index.
            status(0)?;
            timed(&mut status)
        }
        Operation::Append => {
            let (mut log, block) =
                (File::create_new(mount.join(format!("log-{round}")))?, noise(1, 4096));
            timed(&mut |_| Ok(log.write_all(&block).and_then(|()| log.sync_all())?))
        }
        Operation::Create => {
            let dir = mount.join(format!("create-{round}"));
            fs::create_dir(&dir)?;
            daemons.measure(|| {
                let began = Instant::now();
                let latencies = repeat(options.duration * options.scale, &mut |index| {
                    Ok(File::create_new(dir.join(format!("file-{index}"))).map(drop)?)
                })?;
                File::open(&dir)?.sync_all()?;
                sample(began, latencies)
            })
        }
    }
}

fn repeat(
    duration: Duration,
    step: &mut dyn FnMut(usize) -> anyhow::Result<()>,
) -> anyhow::Result<Vec<Duration>> {
    let (began, mut elapsed, mut latencies) = (Instant::now(), Duration::ZERO, Vec::new());
    while elapsed < duration {
        step(latencies.len())?;
        let now = began.elapsed();
        latencies.push(now - elapsed);
        elapsed = now;
    }
    Ok(latencies)
}

fn untar(archive: &Path, dir: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(dir)?;
    run(Command::new("tar").arg("-xf").arg(archive).arg("-C").arg(dir))?;
    Ok(File::open(dir)?.sync_all()?)
}

/// A local Git work tree, with `tree.tar` and `git.tar` beside it. The first call creates them.
fn source_tree(files: u32) -> anyhow::Result<PathBuf> {
    let dir = std::env::temp_dir().join("tree");
    if !dir.with_file_name("git.tar").exists() {
        tree(&dir, files.into())?;
        for line in [
            // With an old time, git need not compare contents on each call.
            "tar -cf ../tree.tar --mtime=2020-01-01 .",
            "git init --template=",
            "git -c core.compression=0 -c core.bigFileThreshold=1 add .",
            "git -c user.name=perf -c user.email=perf@example.com -c gc.auto=0 commit -m tree",
            "git repack -ad --window=0",
            "tar -cf ../git.tar .git",
        ] {
            run_in(&dir, line)?;
        }
    }
    Ok(dir)
}
