//! What one block request costs in Nacre and in `floor`, the least program that does the same job.
//!
//! `perf` counts the kernel's events at full speed, and a preloaded library the copied bytes. Then
//! the servers restart under callgrind, which counts instructions and allocations. A short run that
//! is followed by idle time is subtracted from each count, which removes the client's start, its
//! handshakes and the servers' timers.
//! `$NACRE_COUNTS` selects a part, such as `Nacre,Callgrind`.

mod tools;

use super::ageing::LOADS;
use super::side::{IMAGE, Load, Nacre};
use super::{Args, floor, number};
use anyhow::{Context as _, ensure};
use nacre_tests::cluster::wait_for;
use nacre_tests::tool::{self, run};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tools::Tool;

const MARKER: &str = "NACRE_COUNTS_NAMESPACE";
const START_TIMEOUT: Duration = Duration::from_secs(300);
/// The part of the subtracted run that has requests. It must last until the bulk connections are open.
const SHORT_SHARE: f64 = 0.4;
/// At a depth above 1, a count of instructions is the median of so many. One alone depends on how the
/// requests were batched, and can be twice the usual one.
const DEEP_SAMPLES: usize = 5;
/// Under callgrind, an OSD's first reads of its index are as slow as a hard disk's. It then rehearses
/// each request for ten minutes, which it would not do at full speed.
const REHEARSALS_END: Duration = Duration::from_secs(610);
/// The first is the primary's. The namespace has no other user of them.
const FLOOR_PORTS: [&str; 3] = ["7001", "7002", "7003"];
/// The instructions that a 4 KiB request may take, by kind and depth: half of those of release 0.2.0.
const INSTRUCTIONS_MAX: [(&str, u32, f64); 4] = [
    ("randread", 1, 106e3),
    ("randread", 32, 76e3),
    ("randwrite", 1, 408e3),
    ("randwrite", 32, 214e3),
];

/// A server that is killed when this is dropped.
struct Server(Child);

impl Server {
    fn start(tool: Tool, folder: &Path, command: &Command) -> anyhow::Result<Server> {
        let mut command: Command = tool.server(folder, command);
        command.env("NACRE_LOG", "error");
        Ok(Server(command.stdout(Stdio::null()).spawn()?))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Prints a row for each load, and returns those that take more instructions than they may.
fn count(
    name: &str,
    (tool, folder, seconds): (Tool, &Path, f64),
    servers: &[Server],
    client: impl Fn(&Load, f64) -> Command,
) -> anyhow::Result<Vec<String>> {
    let mut failures: Vec<String> = Vec::new();
    let pids: Vec<u32> = servers.iter().map(|server| server.0.id()).collect();
    // Under callgrind, large writes make the OSDs miss their timeouts.
    for load in LOADS.iter().rev().filter(|load| load.block < 1 << 20 || tool != Tool::Callgrind) {
        let turn = |busy: f64, idle: f64| -> anyhow::Result<(f64, Vec<f64>)> {
            let (report, counts) = tool.count(folder, &pids, &client(load, busy), idle)?;
            Ok((number(&serde_json::from_str(&report)?, "/ops")?, counts))
        };
        // The first turn opens the connections between the OSDs and fills the caches. That happens
        // once, so the subtraction could not remove it.
        turn(seconds, 0.0)?;

        // Shorter turns show how long enough requests take.
        let (wanted, mut seconds) = (if load.block < 1 << 20 { 1000.0 } else { 64.0 }, seconds);
        let mut sample = || -> anyhow::Result<Vec<f64>> {
            let (many, all) = loop {
                match turn(seconds, 0.0)? {
                    (many, all) if many >= wanted => break (many, all),
                    (many, _) => seconds *= (1.2 * wanted / many).min(20.0),
                }
            };
            let (few, start) = turn(seconds * SHORT_SHARE, seconds * (1.0 - SHORT_SHARE))?;
            Ok(all.iter().zip(start).map(|(all, start)| (all - start) / (many - few)).collect())
        };

        let count = if tool == Tool::Callgrind && load.depth > 1 { DEEP_SAMPLES } else { 1 };
        let mut samples: Vec<Vec<f64>> = (0..count).map(|_| sample()).collect::<Result<_, _>>()?;
        samples.sort_by(|a, b| a[0].total_cmp(&b[0]));
        let each: &[f64] = &samples[count / 2];

        let mut cells: String = each.iter().map(|count| format!("{count:14.1}")).collect();
        if let [least, .., most] = &samples[..] {
            cells += &format!("   (from {:.0} to {:.0})", least[0], most[0]);
        }
        println!("{name:6}{:30}{cells}", load.name());
        let limit = INSTRUCTIONS_MAX.iter().find(|it| (it.0, it.1) == (load.rw, load.depth));
        if let (Tool::Callgrind, Some(&(.., most))) = (tool, limit)
            && each[0] > most
        {
            failures.push(format!("{} takes more than {most} instructions", load.name()));
        }
    }
    Ok(failures)
}

fn count_nacre(nacre: &Nacre, run: (Tool, &Path, f64)) -> anyhow::Result<Vec<String>> {
    let mut osds: Vec<Server> = Vec::new();
    for osd in 0..3 {
        let mut command: Command = Command::new(tool::nacre());
        command.args(["daemon", "osd", "--dir"]).arg(nacre.0.dir().join(format!("osd.{osd}")));
        osds.push(Server::start(run.0, run.1, &command)?);
    }
    let client = |load: &Load, seconds: f64| {
        let mut command: Command = nacre.0.command(&["image", "bench", IMAGE, "--json"]);
        command.args([format!("--rw={}", load.rw), format!("--bs={}", load.block)]);
        command.args([format!("--qd={}", load.depth), format!("--seconds={seconds}")]);
        command
    };
    // The monitor may still show the PGs of the last start as clean, but a write needs all OSDs.
    wait_for("a write", START_TIMEOUT, || Ok(client(&LOADS[0], 0.0).output()?.status.success()))?;
    nacre.0.wait_clean(START_TIMEOUT)?;

    if run.0 == Tool::Callgrind {
        for load in LOADS.iter().filter(|load| load.block < 1 << 20) {
            tool::run(&mut client(load, run.2))?;
        }
        std::thread::sleep(REHEARSALS_END);
    }
    count("Nacre", run, &osds, client)
}

fn count_floor(floor: &Path, run: (Tool, &Path, f64)) -> anyhow::Result<()> {
    let mut servers: Vec<Server> = Vec::new();
    for port in FLOOR_PORTS.into_iter().rev() {
        let mut command: Command = Command::new(floor);
        command.arg("serve").arg(run.1.join(port)).args(["256", port]);
        command.args(if port == FLOOR_PORTS[0] { &FLOOR_PORTS[1..] } else { &[] });
        servers.push(Server::start(run.0, run.1, &command)?);
        let address: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, port.parse()?);
        wait_for("the floor to listen", START_TIMEOUT, || Ok(TcpStream::connect(address).is_ok()))?;
    }
    count("Floor", run, &servers, |load, seconds| {
        floor::client(floor, FLOOR_PORTS[0], load, seconds)
    })
    .map(drop)
}

pub fn measure(args: &Args) -> anyhow::Result<()> {
    let floor: PathBuf = floor::program()?;
    if std::env::var_os(MARKER).is_none() {
        run(Command::new("unshare").args(["--net", "perf", "stat", "valgrind", "--version"]))
            .context("'perf counts' needs root, and Debian's linux-perf and valgrind")?;
        let mut inside: Command = Command::new("unshare");
        inside.arg("--net").arg(std::env::current_exe()?).args(std::env::args_os().skip(1));
        inside.env(MARKER, "1").env("NACRE_BIN", tool::nacre()).env(floor::VARIABLE, floor);
        inside.env("NACRE_LOCAL_SOCKET", "off");
        return Err(inside.exec().into());
    }
    run(Command::new("ip").args(["link", "set", "lo", "up", "mtu", "1500"]))?;
    let (folder, nacre) = (tempfile::tempdir()?, Nacre::up(&args.size, "4G", &args.set)?);
    for osd in 0..3 {
        nacre.0.dev("stop", &format!("osd.{osd}"))?;
    }
    tools::prepare(folder.path())?;
    let part: String = std::env::var("NACRE_COUNTS").unwrap_or_default();
    let mut failures: Vec<String> = Vec::new();
    let mut rows: usize = 0;
    for tool in [Tool::Perf, Tool::Copies, Tool::Callgrind] {
        let titles: String = tool.titles().iter().map(|title| format!("{title:>14}")).collect();
        println!("{:36}{titles}", "For each request");
        let run = (tool, folder.path(), args.seconds);
        let is_wanted = |name: &str| format!("{name},{tool:?}").contains(&part);
        if is_wanted("Floor") {
            count_floor(&floor, run)?;
        }
        if is_wanted("Nacre") {
            failures.extend(count_nacre(&nacre, run)?);
        }
        rows += usize::from(is_wanted("Floor") || is_wanted("Nacre"));
    }
    ensure!(rows > 0, "NACRE_COUNTS is '{part}': use Nacre or Floor, or Perf, Copies or Callgrind");
    ensure!(failures.is_empty(), "{}", failures.join(", and "));
    Ok(())
}
