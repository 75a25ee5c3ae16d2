//! How the CPU time of a busy client process is divided among its threads.
//!
//! The busiest thread limits a process: with a share of 25 %, it can use four cores at most. Shares
//! can be measured on a host with fewer cores, so the thread counts are those of one with eight.

use super::endpoint::{Connection, serve_with};
use super::side::{Load, run_fio};
use super::{Args, library};
use anyhow::{Context as _, ensure};
use nacre_tests::cluster::Cluster;
use nacre_tests::files::Mounted;
use nacre_tests::node::{NodeDaemon, Process, is_root};
use nacre_tests::sample::noise;
use nacre_tests::tool;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

const THREADS: &str = "4";
const VARIABLES: [&str; 2] = ["NACRE_REACTORS", "NACRE_CLIENT_WORKERS"];
/// Images or files that are busy at once.
const VOLUMES: usize = 4;
const S3_CONNECTIONS: usize = 32;
const LOADS: [Load; 4] = [
    Load { rw: "write", block: 1 << 20, depth: 8 },
    Load { rw: "read", block: 1 << 20, depth: 8 },
    Load { rw: "randwrite", block: 4096, depth: 32 },
    Load { rw: "randread", block: 4096, depth: 32 },
];

pub fn run(args: &Args) -> anyhow::Result<()> {
    // Every process that the measurement starts inherits them.
    if let Some(unset) = VARIABLES.iter().find(|name| std::env::var_os(name).is_none()) {
        let mut again = Command::new(std::env::current_exe()?);
        again.args(std::env::args_os().skip(1)).env("NACRE_BIN", tool::nacre());
        return Err(again.env(unset, THREADS).exec().into());
    }
    ensure!(is_root(), "'perf threads' maps images and mounts a file system: run it as root");
    let (program, seconds) = (library::program()?, args.seconds);
    let mut cluster = Cluster::up(&["--osds", "4", "--size", "2G", "--fs"])?;
    for (key, value) in &args.set {
        cluster.nacre(&["config", "set", "osd", key, value])?;
    }
    cluster.line("pool create rbd")?;
    fs::write(cluster.path("data"), noise(1, 64 << 20))?;
    for volume in 0..VOLUMES {
        cluster.line(&format!("image import data {}", image(volume)))?;
    }
    println!("| Process | Load | Busiest thread | Threads with at least 1 % of the CPU time |");
    println!("|---|---|---:|---|");
    measure_library(&cluster, &program, seconds)?;
    measure_mount(&cluster, seconds)?;
    measure_node(&cluster, seconds)?;
    measure_nbd(&mut cluster, seconds)?;
    measure_s3(&cluster, seconds)
}

fn image(volume: usize) -> String {
    format!("rbd/volume{volume}")
}

fn measure_library(cluster: &Cluster, program: &Path, seconds: f64) -> anyhow::Result<()> {
    for load in LOADS {
        let rw = if load.rw.ends_with("read") { "randread" } else { "randwrite" };
        let (mut command, log) = (Command::new(program), cluster.path("library.log"));
        command.env("NACRE_CLUSTER", cluster.dir().join("admin.nacre")).arg(image(0)).arg(rw);
        // Its threads must outlast the sample.
        command.args([load.depth.to_string(), (seconds + 1.0).to_string(), load.block.to_string()]);
        let mut client = Process::start(&mut command, &log)?;
        measure("Library, 1 image", &Load { rw, ..load }.name(), client.0.id(), 1, |_| {
            std::thread::sleep(Duration::from_secs_f64(seconds));
            Ok(())
        })?;
        ensure!(client.0.wait()?.success(), "{}", fs::read_to_string(&log)?);
    }
    Ok(())
}

fn measure_mount(cluster: &Cluster, seconds: f64) -> anyhow::Result<()> {
    let mount = Mounted::new(cluster, "mount")?;
    let mut files = Vec::new();
    for file in 0..VOLUMES {
        mount.sh(&format!("dd if=../data of={file} bs=1M conv=fsync"))?;
        files.push(format!("--filename={}", mount.path(&file.to_string()).display()));
    }
    let pid = mount.process().context("the mount has exited")?.unsigned_abs();
    measure_fio(&format!("Mount, {VOLUMES} files"), pid, "libaio", &files, seconds)?;
    mount.unmount()
}

fn measure_node(cluster: &Cluster, seconds: f64) -> anyhow::Result<()> {
    let node = NodeDaemon::start(&cluster.path("node"), &cluster.dir().join("admin.nacre"), &[])?;
    let map = |volume| Ok(format!("--filename={}", node.map(&image(volume))?.display()));
    let devices: Vec<String> = (0..VOLUMES).map(map).collect::<anyhow::Result<_>>()?;
    let title = format!("Node daemon, {VOLUMES} images");
    measure_fio(&title, node.pids()[0], "libaio", &devices, seconds)
}

fn measure_nbd(cluster: &mut Cluster, seconds: f64) -> anyhow::Result<()> {
    cluster.serve_nbd()?;
    let pid = cluster.gateway_pid().context("no NBD server")?.unsigned_abs();
    let uri = |volume| format!("--uri={}", cluster.uri(&image(volume)));
    let exports: Vec<String> = (0..VOLUMES).map(uri).collect();
    measure_fio(&format!("NBD server, {VOLUMES} images"), pid, "nbd", &exports, seconds)?;
    cluster.stop_gateway()
}

fn measure_fio(
    title: &str,
    pid: u32,
    engine: &str,
    targets: &[String],
    seconds: f64,
) -> anyhow::Result<()> {
    LOADS.iter().try_for_each(|load| {
        measure(title, &load.name(), pid, targets.len(), |target| {
            let mut fio = Command::new("fio");
            fio.args(["--name=perf", "--direct=1", "--ioengine", engine, &targets[target]]);
            run_fio(fio, load, seconds).map(drop)
        })
    })
}

fn measure_s3(cluster: &Cluster, seconds: f64) -> anyhow::Result<()> {
    let (gateway, endpoint) = serve_with(cluster, &["--workers", THREADS])?;
    let (status, _) = Connection::open(&endpoint)?.ask("PUT", "/perf", "", &[])?;
    ensure!(status == 200, "cannot create a bucket: status {status}");
    for (size, bytes) in [("1 MiB", 1 << 20), ("4 KiB", 4096)] {
        for (method, body) in [("PUT", noise(2, bytes)), ("GET", Vec::new())] {
            let load = format!("{method} {size}, {S3_CONNECTIONS} connections");
            measure("S3 gateway", &load, gateway.0.id(), S3_CONNECTIONS, |key| {
                let (mut connection, began) = (Connection::open(&endpoint)?, Instant::now());
                while began.elapsed().as_secs_f64() < seconds {
                    let (status, _) = connection.ask(method, &format!("/perf/{key}"), "", &body)?;
                    ensure!(status == 200, "{method}: status {status}");
                }
                Ok(())
            })?;
        }
    }
    Ok(())
}

/// Runs `jobs` copies of `job` at once, and prints a row for the process `pid`.
fn measure(
    title: &str,
    load: &str,
    pid: u32,
    jobs: usize,
    job: impl Fn(usize) -> anyhow::Result<()> + Sync,
) -> anyhow::Result<()> {
    let (before, job) = (thread_times(pid)?, &job);
    std::thread::scope(|scope| {
        let running: Vec<_> = (0..jobs).map(|number| scope.spawn(move || job(number))).collect();
        running.into_iter().try_for_each(|thread| thread.join().expect("no job panics"))
    })?;
    let mut used = thread_times(pid)?;
    for (id, (_, time)) in &mut used {
        *time -= before.get(id).map_or(0.0, |(_, time)| *time);
    }
    let total: f64 = used.values().map(|(_, time)| time).sum();
    let (mut busiest, mut kinds) = (0.0_f64, BTreeMap::<&str, Vec<String>>::new());
    for (&id, (name, time)) in &used {
        let percent = 100.0 * time / total;
        busiest = busiest.max(percent);
        if percent >= 1.0 {
            let kind = name.trim_end_matches(|c: char| !c.is_alphabetic());
            let kind = if id == pid { "main" } else { kind };
            kinds.entry(kind).or_default().push(format!("{percent:.0}"));
        }
    }
    let shares: Vec<_> =
        kinds.iter().map(|(kind, all)| format!("{kind} {}", all.join(", "))).collect();
    println!("| {title} | {load} | {busiest:.0} % | {} |", shares.join("; "));
    Ok(())
}

/// The name and the nanoseconds on a CPU of each thread, by its id.
fn thread_times(pid: u32) -> anyhow::Result<BTreeMap<u32, (String, f64)>> {
    let read = |thread: fs::DirEntry| {
        let file = |name| fs::read_to_string(thread.path().join(name)).ok();
        let time = file("schedstat")?.split(' ').next()?.parse().ok()?;
        Some((thread.file_name().to_str()?.parse().ok()?, (file("comm")?, time)))
    };
    let threads = fs::read_dir(format!("/proc/{pid}/task"))?;
    let times: BTreeMap<u32, (String, f64)> = threads.flatten().filter_map(read).collect();
    ensure!(!times.is_empty(), "this kernel has no /proc/PID/task/TID/schedstat");
    Ok(times)
}
