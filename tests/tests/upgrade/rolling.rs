//! The manual's upgrade page, line by line, on three machines that serve a writer.

use crate::load::TIMEOUT;
use crate::releases;
use anyhow::{Result, ensure};
use nacre_tests::cluster::{alone, fails, says, wait_for};
use nacre_tests::machines::{Machines, lines_of};
use nacre_tests::node::Process;
use nacre_tests::tool::{nacre, run};
use nacre_tests::writer::{Writer, verify};
use std::time::Duration;

const HOSTS: [&str; 3] = ["1", "2", "3"];

/// Follows the install page with the old release.
fn install(machines: &mut Machines) -> Result<()> {
    for (host, line) in lines_of(include_str!("../../../docs/operations/install.md")) {
        machines.types(host, line)?;
    }
    let mon =
        |host: &str| format!("[[mon]]\nname = \"h{host}\"\naddress = \"127.0.1.{host}:6789\"\n");
    std::fs::write(machines.path("mons.toml"), HOSTS.map(mon).concat())?;
    let lists = "for file in h?/*/keyring.nacre admin1.nacre; do
        sed -i '/^\\[\\[mon\\]\\]/,$d' $file && cat mons.toml >> $file; done";
    machines.types("1", lists)?;
    for host in HOSTS {
        machines.types(
            host,
            &format!("nacre host stop --dir h{host}; nacre host start --dir h{host}"),
        )?;
    }
    wait_for("health", TIMEOUT, || Ok(machines.types("1", "nacre health")?.contains("HEALTH_OK")))
}

/// The longest that a write has waited; `None` if the test is skipped.
fn upgrade_under_load() -> Result<Option<Duration>> {
    let _alone = alone();
    let Some(old) = releases::of_level(1) else { return Ok(None) };
    let mut machines = Machines::new(&old.program, "127.0.1")?;
    install(&mut machines)?;
    std::os::unix::fs::symlink(nacre(), machines.path("nacre"))?;
    let socket = machines.path("nbd.sock");
    let mut serve = machines.shell("1", "exec nacre nbd serve --unix nbd.sock");
    let _gateway = Process::start(&mut serve, &machines.path("nbd.log"))?;
    wait_for("the gateway", TIMEOUT, || Ok(socket.exists()))?;
    let writer = Writer::start(socket.clone(), "rbd/vm1", 16_384, 4, None);
    writer.wait_writes(100, TIMEOUT)?;
    for (host, line) in lines_of(include_str!("../../../docs/operations/upgrade.md")) {
        machines.types(host, line)?;
        writer.wait_writes(10, TIMEOUT)?;
    }
    let known = writer.stop();
    ensure!(known.errors.is_empty(), "{:?}", known.errors);
    verify(&socket, "rbd/vm1", &known)?;
    says(&machines.types("1", "nacre versions")?, &["cluster level 2"])?;
    restarts_take_turns_and_wait_for_a_machine_that_is_down(&mut machines)?;
    println!("the longest of {} writes took {:?}", known.writes, known.stall_max);
    Ok(Some(known.stall_max))
}

fn restarts_take_turns_and_wait_for_a_machine_that_is_down(machines: &mut Machines) -> Result<()> {
    std::thread::scope(|scope| {
        let shells = HOSTS.map(|host| machines.shell(host, "nacre host restart"));
        let all = shells.map(|mut shell| scope.spawn(move || run(&mut shell)));
        all.into_iter().try_for_each(|thread| thread.join().expect("no panic").map(drop))
    })?;
    let (log, mut down) = (machines.types("1", "nacre log 1000")?, 0);
    for line in log.lines().skip_while(|line| !line.contains("upgrade finish")) {
        down += i32::from(line.contains(" goes down")) - i32::from(line.contains(" is up at"));
        ensure!(down <= 1, "two OSDs were down at once:\n{log}");
    }
    machines.types("3", "nacre host stop --dir h3")?;
    let mut by_hand = machines.shell("3", "exec nacre daemon osd --dir $PWD/h3/osd.2");
    let by_hand = Process::start(&mut by_hand, &machines.path("osd.log"))?;
    wait_for("the OSD", TIMEOUT, || {
        let log = std::fs::read_to_string(machines.path("osd.log"))?;
        Ok(log.contains("ready"))
    })?;
    says(&fails(&mut machines.shell("3", "nacre host restart"))?, &["osd.2 was not started by"])?;
    drop(by_hand);
    wait_for("it to be down", TIMEOUT, || {
        Ok(machines.types("1", "nacre health")?.contains("OSD_DOWN"))
    })?;
    let pid = std::fs::read(machines.path("h1/pids/mon.h1"))?;
    says(
        &fails(&mut machines.shell("1", "nacre host restart --wait 2"))?,
        &["gave up", "lack a copy"],
    )?;
    assert_eq!(std::fs::read(machines.path("h1/pids/mon.h1"))?, pid);
    Ok(())
}

#[test]
fn the_upgrade_page_works_and_no_client_sees_an_error() -> Result<()> {
    upgrade_under_load().map(drop)
}

#[test]
#[ignore = "a measurement: needs the release binary and an idle machine"]
fn no_write_waits_for_more_than_two_seconds() -> Result<()> {
    let longest = upgrade_under_load()?.unwrap_or_default();
    ensure!(longest <= Duration::from_secs(2), "a write waited for {longest:?}");
    Ok(())
}
