//! From a dying process to `nacre crash ls`.

use crate::diagnostics::{Background, TIMEOUT, command, nacre};
use anyhow::{Result, ensure};
use nacre_admin::crash::{Crash, Crashes};
use nacre_tests::cluster::{Cluster, alive, alone, says, send_signal, wait_for};
use nacre_tests::tool::run;
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use std::os::unix::process::ExitStatusExt as _;

pub fn crash(pid: i32, signal: i32) -> Result<()> {
    prlimit(Pid::from_raw(pid), Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })?;
    send_signal(pid, signal)?;
    wait_for("the process to die", TIMEOUT, || Ok(!alive(pid)))
}

fn listed(cluster: &Cluster, line: &str) -> Result<Vec<Crash>> {
    Ok(serde_json::from_str::<Crashes>(&nacre(cluster, &format!("{line} --json"))?)?.0)
}

#[test]
fn every_kind_of_process_reports_a_fatal_signal_and_none_a_kill() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G", "--fs"])?;
    let serve = || Background::start(&cluster, "nbd serve --unix nbd.sock");
    let mut gateway = serve()?;
    wait_for("the gateway", TIMEOUT, || Ok(cluster.path("nbd.sock").exists()))?;
    crash(gateway.child.id() as i32, libc::SIGILL)?;
    assert_eq!(gateway.child.wait()?.signal(), Some(libc::SIGILL));
    let deaths = [
        ("osd.0", libc::SIGSEGV),
        ("osd.1", libc::SIGKILL),
        ("mds.a", libc::SIGBUS),
        ("mon.a", libc::SIGABRT),
    ];
    for (daemon, signal) in deaths {
        crash(cluster.pid(daemon)?, signal)?;
    }
    std::fs::write(cluster.dir().join("osd.0/crash/0.json"), "{damaged")?;
    let local = listed(&cluster, "crash ls --local")?;
    let names: Vec<&str> = local.iter().map(|crash| crash.entity_name.as_str()).collect();
    assert_eq!(names, ["client.admin", "osd.0", "mds.a", "mon.a"]);
    let id = &local[1].report.crash_id;
    let shown = nacre(&cluster, &format!("crash show {id} --dir cluster/osd.0"))?;
    says(&shown, &["SIGSEGV", "backtrace:", "osd.0 listens on", env!("CARGO_PKG_VERSION")])?;
    // The release build has line tables, and so names the handler's file instead of its module.
    let handler = ["nacre_telemetry::crash::signals", "mgr/telemetry/src/crash/signals.rs"];
    ensure!(handler.iter().any(|name| shown.contains(name)), "no symbols in: {shown}");

    deaths.iter().rev().try_for_each(|(daemon, _)| cluster.dev("start", daemon))?;
    let _gateway = serve()?;
    wait_for("four reports", TIMEOUT, || Ok(listed(&cluster, "crash ls")?.len() == 4))?;
    assert_eq!(nacre(&cluster, &format!("crash show {id}"))?, shown);
    cluster.fails_saying(&["health", "detail", "--check"], &["4 recent crashes", id])?;
    nacre(&cluster, "health mute RECENT_CRASH")?;
    wait_for("HEALTH_OK", TIMEOUT, || {
        says(&nacre(&cluster, "health --check")?, &["[MUTED]"]).map(|()| true)
    })?;
    nacre(&cluster, &format!("crash archive {id}"))?;
    assert_eq!(listed(&cluster, "crash ls --new")?.len(), 3);
    nacre(&cluster, "crash archive --all")?;
    ensure!(!nacre(&cluster, "health")?.contains("RECENT_CRASH"));
    cluster.assert_alive()
}

#[test]
fn the_service_manager_adds_what_a_process_cannot_see() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G", "--osds", "1"])?;
    let invocation = ("INVOCATION_ID", "0123456789abcdef0123456789abcdef");
    cluster.dev("stop", "osd.0")?;
    run(command(&cluster, "dev start osd.0 --dir cluster").envs([invocation]))?;
    crash(cluster.pid("osd.0")?, libc::SIGABRT)?;
    let record = |result, status| {
        let variables = [invocation, ("SERVICE_RESULT", result), ("EXIT_STATUS", status)];
        run(command(&cluster, "crash record --dir cluster/osd.0").envs(variables))
    };
    for (result, status) in [
        ("watchdog", "ABRT"),
        ("success", "0"),
        ("exit-code", "1"),
        ("signal", "KILL"),
        ("oom-kill", "KILL"),
    ] {
        record(result, status)?;
    }
    let local = listed(&cluster, "crash ls --local")?;
    let found: Vec<_> = local
        .iter()
        .map(|crash| (&crash.report.message[..], crash.report.backtrace.is_empty()))
        .collect();
    assert_eq!(found, [("killed by the watchdog", false), ("killed by the OOM killer", true)]);
    (0..12).try_for_each(|_| record("oom-kill", "KILL").map(drop))?;
    assert_eq!(listed(&cluster, "crash ls --local")?.len(), 10);
    Ok(())
}
