//! `cargo xtask perf erasure`: the coded cells of `perf peers`, the space of a 4+2 pool, and the codec.
//! With `full`, it compares overwrites at 50 and at 88 % use, and with Ceph's.

use super::side::{IMAGE, Load, run_image_bench};
use super::{median, number, peers};
use anyhow::{Context as _, ensure};
use nacre_tests::cluster::{Cluster, wait_for};
use nacre_tests::sample::noise;
use nacre_tests::tool::run;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

const IMAGE_BYTES: u64 = 4 << 30;
const OVERWRITES: Load = Load { rw: "randwrite", block: 4096, depth: 32 };
/// The first half lets the space settle.
const OVERWRITE_SECONDS: u32 = 160;
/// For `full`: all disks together. Replaced shards wait about a second for their deletion, so on
/// smaller disks they take much of the room between 88 % and the full ratio.
const FULL_RAW_GIB: u32 = 18;
/// The shares of the image that are overwritten before and while the rate is measured. After the import,
/// all stripes wear at the same pace, and it takes two rounds of recodes to spread their ages.
const SETTLING_SHARE: f64 = 0.2;
const MEASURED_SHARE: f64 = 0.08;
const FULL_TURN_SECONDS: f64 = 10.0;
const CEPH_SECONDS: u32 = 40;
const TIMEOUT: Duration = Duration::from_secs(120);

pub fn main(words: &[&str]) -> anyhow::Result<ExitCode> {
    if words == ["--help"] {
        return peers::main(words);
    }
    if words == ["space"] {
        return space(crate::release::nacre()?).map(|()| ExitCode::SUCCESS);
    }
    if words == ["full"] {
        return full(crate::release::nacre()?).map(|()| ExitCode::SUCCESS);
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

fn import(cluster: &Cluster, bytes: u64) -> anyhow::Result<()> {
    let mut import =
        cluster.command(&["image", "import", "-", IMAGE]).stdin(Stdio::piped()).spawn()?;
    let (mut input, chunk) = (import.stdin.take().context("no pipe")?, noise(1, 1 << 20));
    (0..bytes >> 20).try_for_each(|_| input.write_all(&chunk))?;
    drop(input);
    ensure!(import.wait()?.success(), "the import has failed");
    Ok(())
}

/// The sustained rate of random overwrites of an image that fills the OSDs to this share. A refused
/// write fails the run.
fn overwrite_rate(program: &Path, (k, m): (u32, u32), share: f64) -> anyhow::Result<f64> {
    let [osds, size] = [(k + m).to_string(), format!("{}G", FULL_RAW_GIB / (k + m))];
    let cluster = Cluster::of(program.into(), &["--osds", &osds, "--size", &size])?;
    cluster.line(&format!("pool create rbd --erasure {k}+{m} --pg-num 32"))?;
    cluster.wait_clean(TIMEOUT)?;

    let stats = cluster.json(&["df"])?;
    let raw =
        number(&stats, "/stats/total_bytes")? * share - number(&stats, "/stats/total_used_bytes")?;
    let bytes = raw * f64::from(k) / f64::from(k + m);
    import(&cluster, bytes as u64)?;

    let rate_of = |overwritten: f64| {
        let writes = overwritten * bytes / OVERWRITES.block as f64;
        let mut rates: Vec<f64> = Vec::new();
        while rates.iter().sum::<f64>() * FULL_TURN_SECONDS < writes {
            let turn = run_image_bench(cluster.command(&[]), &OVERWRITES, FULL_TURN_SECONDS)?;
            rates.push(turn.per_second);
        }
        eprintln!("{k}+{m} at {:.0} %, each turn: {rates:.0?}", share * 100.0);
        anyhow::Ok(rates.iter().sum::<f64>() / rates.len() as f64)
    };
    rate_of(SETTLING_SHARE)?;
    rate_of(MEASURED_SHARE)
}

/// The same for Ceph, whose daemons end with their namespaces. Its pool is almost empty, which can only
/// favour it.
fn ceph_rate((k, m): (u32, u32)) -> anyhow::Result<f64> {
    let Load { rw, block, depth } = OVERWRITES;
    let script = format!(
        "ip link set lo up; \"$0\" secure 4K {k} {m} >&2
         CEPH_CONF=ceph.conf fio --name=load --ioengine=rbd --pool=rbd --rbdname=bench --thread \
             --rw={rw} --bs={block} --iodepth={depth} --time_based --ramp_time=10 \
             --runtime={CEPH_SECONDS} --output-format=json --output=load.json"
    );

    let folder = tempfile::tempdir()?;
    let mut command = Command::new("unshare");
    command.args(["--net", "--pid", "--fork", "--mount-proc", "sh", "-ec", &script]);
    command.arg(crate::root().join("benches/peers/ceph")).current_dir(folder.path());
    command.envs([("SERVICES", "block"), ("PORT", "7000"), ("CODED", "true")]);
    command.envs([("STORE_MIB", "2048"), ("IMAGE_MIB", "512"), ("OSDS", &(k + m).to_string())]);
    run(&mut command)?;

    let report = serde_json::from_slice(&std::fs::read(folder.path().join("load.json"))?)?;
    number(&report, "/jobs/0/write/iops")
}

fn full(program: PathBuf) -> anyhow::Result<()> {
    for (k, m) in [(2, 1), (4, 2)] {
        let half = overwrite_rate(&program, (k, m), 0.5)?;
        let full = overwrite_rate(&program, (k, m), 0.88)?;
        println!(
            "Overwrites a second at {k}+{m}: {half:.0} at 50 % use, {full:.0} at 88 %, which is {:.2} \
             of that, target 0.5",
            full / half
        );

        let ceph = ceph_rate((k, m))?;
        println!("Ceph: {ceph:.0}. Nacre at 88 % has {:.2} times that, target 1", full / ceph);
    }
    Ok(())
}

fn space(program: PathBuf) -> anyhow::Result<()> {
    let cluster = Cluster::of(program.canonicalize()?, &["--osds", "6", "--size", "2G"])?;
    cluster.line("pool create rbd --erasure 4+2 --pg-num 32")?;
    cluster.wait_clean(TIMEOUT)?;
    import(&cluster, IMAGE_BYTES)?;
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
