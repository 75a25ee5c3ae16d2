//! Shared volumes while their node daemon is killed, stopped, or away for too long.

use crate::csi::kubelet::*;
use anyhow::{Context as _, Result, ensure};
use libc::{SIGKILL, SIGTERM};
use nacre_csi::proto::*;
use nacre_tests::cluster::{says, wait_for};
use nacre_tests::files::{TIMEOUT, restart_mds};
use nacre_tests::node::Process;
use nacre_tests::tool::{installed, run};
use serde_json::Value;
use std::fs;
use std::io::{ErrorKind, Read as _, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// `restarts.py` on the pods of two nodes.
struct Workload(Process);

impl Workload {
    fn start(mode: &str, first: &Node<'_>, second: &Node<'_>) -> Result<Workload> {
        let mut python = Command::new("python3");
        python.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/kubernetes/csi/restarts.py")).arg(mode);
        python.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/harness"));
        python.args([first.path("pod"), second.path("pod")]);
        Ok(Workload(Process(python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?)))
    }

    fn advance(&mut self) -> Result<()> {
        let child = &mut self.0.0;
        child.stdin.as_mut().context("no input")?.write_all(b"\n")?;
        let output = child.stdout.as_mut().context("no output")?;
        output.read_exact(&mut [0; 3]).context("the workload has failed")
    }

    fn finish(mut self) -> Result<()> {
        ensure!(self.0.0.wait()?.success(), "the workload's last checks have failed");
        Ok(())
    }
}

fn volume() -> Volume {
    Volume { volume_id: "fs:files/shared".into(), ..Volume::default() }
}

fn start_pod(node: &Node<'_>) -> Result<()> {
    let shared = usage("", Mode::MultiNodeMultiWriter);
    node.stage(&volume(), &shared)?;
    node.publish(&volume(), &shared, "pod", false).map(drop)
}

fn end_pod(node: &Node<'_>) -> Result<()> {
    node.unpublish(&volume(), "pod")?;
    node.unstage(&volume())
}

/// Runs a test with a pod on each of two nodes. Afterwards nothing may be left of their mounts.
fn with_pods(test: impl FnOnce(&Site, &mut Node<'_>, &Node<'_>) -> Result<()>) -> Result<()> {
    if !installed("fio") || !installed("python3") {
        return Ok(());
    }
    let Some(site) = Site::with_file_system()? else { return Ok(()) };
    site.cluster.line("fs subvolume create files shared --size 200M")?;
    let (mut first, second) = (site.node("a")?, site.node("b")?);
    [&first, &second].into_iter().try_for_each(start_pod)?;
    test(&site, &mut first, &second).with_context(|| log(&site))?;
    for node in [&first, &second] {
        end_pod(node)?;
        let is_empty = || Ok(fs::read_dir(node.path("state/shares"))?.count() == 0);
        wait_for("the share to end", TIMEOUT, is_empty)?;
    }
    ensure!(!log(&site).contains("panicked"), "{}", log(&site));
    site.cluster.assert_no_panic()
}

fn log(site: &Site) -> String {
    fs::read_to_string(site.cluster.path("log")).unwrap_or_default()
}

/// One restart in four is planned.
fn restart(node: &mut Node<'_>, round: u32) -> Result<()> {
    node.end_daemon(if round % 4 == 3 { SIGTERM } else { SIGKILL })?;
    node.restart()
}

/// Writes and verifies two files. Returns the longest time that a read or write took.
fn fio(directory: &Path, pass: u32, more: &[&str]) -> Result<Duration> {
    let options = format!(
        "--output-format=json --rw=randwrite --size=24M --verify=pattern --verify_fatal=1 \
         --verify_pattern=%o0x{pass:08x} --verify_state_save=0 --verify_backlog=256 \
         --name=cached --bs=4k --name=direct --bs=64k --direct=1 --ioengine=libaio --iodepth=8"
    );
    let mut fio = Command::new("fio");
    fio.arg("--directory").arg(directory).args(more).args(options.split(' '));
    let report: Value = serde_json::from_str(&run(&mut fio)?)?;
    let mut longest_ns = 0;
    for job in report["jobs"].as_array().context("no jobs")? {
        ensure!(job["error"] == 0 && job["read"]["io_bytes"] != 0, "{job}");
        for kind in ["read", "write"] {
            longest_ns = longest_ns.max(job[kind]["lat_ns"]["max"].as_u64().context("no latency")?);
        }
    }
    Ok(Duration::from_nanos(longest_ns))
}

/// Prints the longest stall. Each pass writes its own pattern, so an old block does not verify.
fn restart_under_fio(restarts: u32, first: &mut Node<'_>, second: &Node<'_>) -> Result<()> {
    let (pod, is_over) = (first.path("pod"), AtomicBool::new(false));
    let passes = || -> Result<(u32, Duration)> {
        let (mut pass, mut longest) = (0, Duration::ZERO);
        while pass == 0 || !is_over.load(Ordering::Relaxed) {
            pass += 1;
            longest = longest.max(fio(&pod, pass, &[])?);
        }
        Ok((pass, longest))
    };
    let mut outage = Duration::ZERO;
    let (pass, stall) = std::thread::scope(|scope| {
        let running = scope.spawn(passes);
        let restarted = (0..restarts).try_for_each(|round| {
            // Not while fio starts.
            let written = || fs::metadata(pod.join("cached.0.0")).and_then(|file| file.modified());
            let before = written().ok();
            let is_writing = || Ok(running.is_finished() || Some(written()?) != before);
            wait_for("fio to write", TIMEOUT, is_writing)?;
            let began = Instant::now();
            restart(first, round)?;
            // Unlike `stat`, this always needs the daemon.
            fs::File::open(&pod)?;
            outage = outage.max(began.elapsed());
            anyhow::Ok(())
        });
        is_over.store(true, Ordering::Relaxed);
        if restarted.is_err() {
            // Ends the mount, for which fio would wait forever.
            let _ = first.end_daemon(SIGKILL);
            first.restart_keeper()?;
        }
        restarted.and(running.join().expect("fio's thread does not panic"))
    })?;
    fio(&second.path("pod"), pass, &["--verify_only"])?;
    println!(
        "{restarts} restarts in {pass} passes of fio: longest stall {stall:.2?}, longest time from \
         the signal to an open {outage:.2?}"
    );
    Ok(())
}

#[test]
fn a_restart_of_the_node_daemon_is_only_a_pause() -> Result<()> {
    with_pods(|site, first, second| {
        restart_under_fio(4, first, second)?;
        let mut load = Workload::start("load", first, second)?;
        for round in 0..8 {
            load.advance()?;
            restart(first, round)?;
        }
        load.advance()?;
        first.restart_keeper()?;
        wait_for("the keeper", TIMEOUT, || Ok(log(site).contains("the keeper is back")))?;
        restart(first, 0)?;
        load.advance()?;
        load.finish()
    })
}

#[test]
fn volumes_on_several_reactors_survive_restarts() -> Result<()> {
    let Some(site) = Site::with_file_system()? else { return Ok(()) };
    let (mut node, shared) = (site.node("a")?, usage("", Mode::MultiNodeMultiWriter));
    let mut pods = Vec::new();
    for name in ["one", "two", "three"] {
        site.cluster.line(&format!("fs subvolume create files {name} --size 20M"))?;
        let volume = Volume { volume_id: format!("fs:files/{name}"), ..Volume::default() };
        node.stage(&volume, &shared)?;
        node.publish(&volume, &shared, name, false)?;
        pods.push((name, volume));
    }
    for round in [2, 3] {
        for (name, _) in &pods {
            fs::write(node.path(name).join(round.to_string()), name)?;
        }
        restart(&mut node, round)?;
    }
    for (name, volume) in &pods {
        for file in ["2", "3"] {
            assert_eq!(fs::read_to_string(node.path(name).join(file))?, *name);
        }
        node.stage(volume, &shared)?;
        node.unpublish(volume, name)?;
        node.unstage(volume)?;
    }
    let is_empty = || Ok(fs::read_dir(node.path("state/shares"))?.count() == 0);
    wait_for("the shares to end", TIMEOUT, is_empty)
}

#[test]
#[ignore = "takes minutes"]
fn a_hundred_restarts_under_fio() -> Result<()> {
    with_pods(|_, first, second| restart_under_fio(100, first, second))
}

#[test]
#[ignore = "takes minutes"]
fn a_hundred_restarts_under_names_locks_and_mappings() -> Result<()> {
    with_pods(|site, first, second| {
        let mut load = Workload::start("load", first, second)?;
        for round in 0..100 {
            load.advance().with_context(|| format!("before round {round}"))?;
            if round % 25 == 24 {
                restart_mds(&site.cluster)?;
            }
            restart(first, round)?;
            // Also in the middle of a takeover.
            if round % 5 == 0 {
                std::thread::sleep(Duration::from_millis(u64::from(round) * 2));
                restart(first, 0)?;
            }
        }
        load.advance()?;
        load.finish()
    })
}

#[test]
fn others_go_on_without_a_lost_node_and_it_recovers() -> Result<()> {
    with_pods(|site, first, second| {
        let mut stages = Workload::start("evicted", first, second)?;
        stages.advance()?;
        first.end_daemon(SIGKILL)?;
        let began = Instant::now();
        stages.advance()?;
        println!("the other node had the lock and the file after {:.1?}", began.elapsed());
        // The second daemon must not bring the lost handles back.
        for _ in 0..2 {
            first.restart()?;
            stages.advance()?;
        }
        stages.finish()?;
        says(&log(site), &["evicted", "open files return EIO"])?;

        first.end_daemon(SIGKILL)?;
        first.restart_keeper()?;
        first.restart()?;
        let file = first.path("pod/file");
        assert_eq!(fs::read(&file).unwrap_err().kind(), ErrorKind::NotConnected);
        end_pod(first)?;
        says(&log(site), &["the node daemon and its keeper were both down"])?;
        start_pod(first)?;
        assert_eq!(fs::read(&file)?, b"second");
        Ok(())
    })
}
