//! `cargo xtask perf erasure`: the coded cells of `perf peers`, the space of a 4+2 pool, and the codec.

use super::side::{IMAGE, Load, run_image_bench};
use super::{median, number, peers};
use anyhow::{Context as _, ensure};
use nacre_tests::cluster::{Cluster, wait_for};
use nacre_tests::sample::noise;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

const IMAGE_BYTES: u64 = 4 << 30;
const OVERWRITES: Load = Load { rw: "randwrite", block: 4096, depth: 32 };
/// The first half lets the space settle.
const OVERWRITE_SECONDS: u32 = 160;
const TIMEOUT: Duration = Duration::from_secs(120);

pub fn main(words: &[&str]) -> anyhow::Result<ExitCode> {
    if words == ["--help"] {
        return peers::main(words);
    }
    if words == ["space"] {
        return space(crate::release::nacre()?).map(|()| ExitCode::SUCCESS);
    }
    let status = peers::main(&[&["--pools", "coded", "--mtu", "1500"], words].concat())?;
    if !words.contains(&"--cells") {
        let given = words.chunks(2).find(|pair| pair[0] == "--nacre");
        space(given.map_or_else(crate::release::nacre, |pair| Ok(pair[1].into()))?)?;
        let codec = "run --quiet --release --package nacre-reed-solomon --example codec_speed";
        let ran = Command::new("cargo").args(codec.split(' ')).current_dir(crate::root()).status();
        ensure!(ran?.success(), "the codec's benchmark has failed");
    }
    Ok(status)
}

fn space(program: PathBuf) -> anyhow::Result<()> {
    let cluster = Cluster::of(program.canonicalize()?, &["--osds", "6", "--size", "2G"])?;
    cluster.line("pool create rbd --erasure 4+2 --pg-num 32")?;
    cluster.wait_clean(TIMEOUT)?;
    let mut import =
        cluster.command(&["image", "import", "-", IMAGE]).stdin(Stdio::piped()).spawn()?;
    let (mut input, chunk) = (import.stdin.take().context("no pipe")?, noise(1, 1 << 20));
    (0..IMAGE_BYTES >> 20).try_for_each(|_| input.write_all(&chunk))?;
    drop(input);
    ensure!(import.wait()?.success(), "the import has failed");
    let times = || {
        let used = number(&cluster.json(&["df"])?, "/pools/0/stats/bytes_used")?;
        anyhow::Ok(used / IMAGE_BYTES as f64)
    };
    wait_for("the OSDs' reports", TIMEOUT, || Ok(times()? >= 1.5))?;
    std::thread::sleep(Duration::from_secs(3));
    println!("Space at 4+2 after sequential writes: {:.2} times the data, target 1.55", times()?);
    let bench = cluster.command(&[]);
    let load =
        std::thread::spawn(move || run_image_bench(bench, &OVERWRITES, OVERWRITE_SECONDS.into()));
    let mut samples = Vec::new();
    while !load.is_finished() {
        samples.push(times()?);
        std::thread::sleep(Duration::from_secs(1));
    }
    let rate = load.join().expect("no panic")?.per_second;
    let settled = samples.split_off(samples.len() / 2);
    let most = settled.iter().copied().fold(0.0, f64::max);
    println!(
        "Under {rate:.0} random overwrites a second: {:.2} times, at most {most:.2}, target 1.85",
        median(settled)
    );
    Ok(())
}
