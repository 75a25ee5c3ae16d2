//! Monitors that are sealed by a passphrase, a TPM or a key server.

use crate::growth::clients::TIMEOUT;
use crate::maintenance::interrupted::{is_killed, killer};
use anyhow::Result;
use nacre_tests::cluster::{alone, fails, says, wait_for};
use nacre_tests::machines::{Machines, lines_of};
use nacre_tests::node::Process;
use nacre_tests::page::section;
use nacre_tests::tool::{installed, nacre, run};
use std::os::unix::net::UnixDatagram;
use std::process::Command;

const SEARCH: &str = "grep -rlE 'PRIVATE KEY|nacre-recovery-1' h1/mon.h1";
const STOP: &str = "nacre host stop mon.h1 --dir h1";
const START: &str = "nacre host start --dir h1";
const SEAL: &str = "nacre mon seal --dir h1/mon.h1";
const UNLOCK: &str = "nacre mon unlock --dir h1/mon.h1 --passphrase-file";
const TPM: &str = "--tpm swtpm:host=127.0.92.1,port=2321";
const READ: &str = "nacre config get osd.0 osd_max_backfills | grep 7";

fn host() -> Result<Machines> {
    let mut host = Machines::with_hosts(&nacre(), "127.0.92", 1)?;
    host.types("1", "nacre init --disk h1.disk; nacre config set osd osd_max_backfills 7")?;
    host.types("1", SEARCH).map(|_| host)
}

#[test]
fn a_passphrase_hides_all_keys_and_outlasts_a_new_ca() -> Result<()> {
    let _alone = alone();
    let mut host = host()?;
    host.types("1", "echo 'a long pässphrase' > passphrase; echo 'another passphrase' > wrong")?;
    says(
        &fails(&mut host.shell("1", &format!("{SEAL} --passphrase-file passphrase")))?,
        &["stop the monitor"],
    )?;
    let page = include_str!("../../../docs/operations/encryption.md");
    for (_, line) in lines_of(section(page, "Seal the monitors")) {
        let folder = if line.contains(" host ") { " --dir h1" } else { "" };
        host.types("1", &(line.replace("/var/lib/nacre", "h1") + folder))?;
    }
    host.types(
        "1",
        &format!("nacre ca rotate; nacre ca rotate --finish; {STOP}; {START}; ! {SEARCH}"),
    )?;
    says(&fails(&mut host.shell("1", &format!("{UNLOCK} wrong")))?, &["passphrase is wrong"])?;
    fails(&mut host.shell("1", "nacre --timeout 1 pool ls"))?;
    host.types("1", &format!("sed 's/$/\\r/' passphrase | {UNLOCK} /dev/stdin; {READ}")).map(drop)
}

/// Seals with a key that `server` keeps, through a kill at every step, and restarts without it.
fn unattended(
    host: &mut Machines,
    server: Process,
    environment: &[(&str, &str)],
    method: &str,
) -> Result<()> {
    let killer = killer(&host.path(""))?;
    host.types("1", STOP)?;
    // Step 0 kills nothing. Without the kernel's resource manager, a TPM runs out of sessions.
    for step in u32::from(!method.starts_with("--tpm")).. {
        let seal = SEAL.replace("nacre", "bin1/installed");
        let line =
            format!("exec env LD_PRELOAD={} KILL_AT_SYNC={step} {seal} {method}", killer.display());
        if !is_killed(host.shell("1", &line).envs(environment.iter().copied()))? {
            break;
        }
        host.types("1", &format!("{SEAL} --off"))?;
    }
    host.types("1", &format!("{START}; {READ}"))?;
    drop(server);
    if !method.starts_with("--tpm") {
        wait_for("the warning", TIMEOUT, || {
            Ok(host.types("1", "nacre health")?.contains("MON_SEAL_FAILING"))
        })?;
    }
    host.types("1", &format!("{STOP}; ! {SEARCH}"))?;
    says(&fails(&mut host.shell("1", &format!("{SEAL} --off")))?, &["cannot decrypt"])
}

fn has_tpm() -> Result<bool> {
    if !installed("swtpm") || !installed("systemd-creds") {
        return Ok(false);
    }
    let has_library = run(Command::new("/sbin/ldconfig").arg("-p"))?.contains("libtss2-tcti-swtpm");
    if !has_library {
        eprintln!("skipped: libtss2-tcti-swtpm is not installed");
    }
    Ok(has_library)
}

fn start_tpm(host: &Machines) -> Result<Process> {
    let line = "exec swtpm socket --tpm2 --tpmstate dir=. --flags not-need-init,startup-clear --pid file=tpm.pid \
        --server type=tcp,port=2321,bindaddr=127.0.92.1 --ctrl type=tcp,port=2322,bindaddr=127.0.92.1";
    let tpm = Process::start(&mut host.shell("1", line), &host.path("tpm.log"))?;
    wait_for("the TPM", TIMEOUT, || Ok(std::net::TcpStream::connect("127.0.92.1:2321").is_ok()))?;
    Ok(tpm)
}

#[test]
fn a_tpm_unseals_unattended() -> Result<()> {
    let _alone = alone();
    if !has_tpm()? {
        return Ok(());
    }
    let mut host = host()?;
    let tpm = start_tpm(&host)?;
    unattended(&mut host, tpm, &[], TPM)
}

#[test]
fn a_tpm_that_has_lost_power_or_hangs_delays_only_its_monitor() -> Result<()> {
    let _alone = alone();
    if !has_tpm()? {
        return Ok(());
    }
    let mut hosts = Machines::new(&nacre(), "127.0.92")?;
    hosts.types("1", "nacre init --disk h1.disk")?;
    for host in ["2", "3"] {
        hosts.types("1", "nacre host add")?;
        hosts.types(host, "nacre join TOKEN")?;
    }
    let tpm = start_tpm(&hosts)?;
    hosts.types("1", &format!("{STOP}; {SEAL} {TPM}; {START}"))?;

    // The host loses power with its TPM, which then hangs.
    hosts.power_off("1")?;
    hosts.types("1", "kill -KILL $(cat tpm.pid)")?;
    drop(tpm);
    let _tpm = start_tpm(&hosts)?;
    hosts.types("1", "kill -STOP $(cat tpm.pid)")?;
    let mut mark_down = hosts.shell("2", "nacre osd down osd.0");
    wait_for("a new leader", TIMEOUT, || run(&mut mark_down).map(|_| true))?;

    // systemd starts the OSDs once the monitor has reported.
    let systemd = UnixDatagram::bind(hosts.path("notify"))?;
    systemd.set_read_timeout(Some(TIMEOUT))?;
    let mut monitor = hosts.shell("1", "exec nacre daemon mon --dir h1/mon.h1");
    monitor.env("NOTIFY_SOCKET", hosts.path("notify"));
    let monitor = Process::start(&mut monitor, &hosts.path("monitor.log"))?;
    wait_for("the monitor's report", TIMEOUT, || {
        let mut report = [0; 256];
        let length = systemd.recv(&mut report)?;
        Ok(report[..length].starts_with(b"READY=1"))
    })?;
    assert!(!std::fs::read_to_string(hosts.path("monitor.log"))?.contains("stays sealed"));
    drop(monitor);

    // The command would fail if it started the OSD only after giving up on the monitor.
    let mut start = hosts.shell("1", START).spawn()?;
    let is_up = || Ok(run(&mut hosts.shell("2", "nacre status"))?.contains("1 up"));
    let waited = wait_for("the OSD", TIMEOUT, is_up);
    hosts.types("1", "kill -CONT $(cat tpm.pid)")?;
    assert!(start.wait()?.success());
    waited
}

#[test]
fn a_key_server_unseals_unattended() -> Result<()> {
    let _alone = alone();
    if !installed("vault") {
        return Ok(());
    }
    let mut host = host()?;
    let line = "exec vault server -dev -dev-no-store-token -dev-root-token-id=root \
        -dev-listen-address=127.0.92.1:8200";
    let server = Process::start(&mut host.shell("1", line), &host.path("vault.log"))?;
    let environment = [("VAULT_ADDR", "http://127.0.92.1:8200"), ("VAULT_TOKEN_FILE", "token")];
    let mut enable = host.shell("1", "echo root > token; vault secrets enable transit");
    enable.envs(environment).env("VAULT_TOKEN", "root");
    wait_for("the key server", TIMEOUT, || run(&mut enable).map(|_| true))?;
    unattended(&mut host, server, &environment, "--vault-key transit/nacre")
}
