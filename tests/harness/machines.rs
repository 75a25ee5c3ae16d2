//! Three machines on this one, for the pages of the manual that are typed on `h1`, `h2` and `h3`.

use crate::claim::Claim;
use crate::cluster::{alive, send_signal, wait_for};
use crate::tool::run;
use anyhow::Context as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(120);

/// The lines of a page that begin with a prompt such as `h1# `, each with its machine's number.
pub fn lines_of(page: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = page.lines().filter_map(|line| line.strip_prefix('h')?.split_once("# "));
    lines.filter(|(host, _)| matches!(*host, "1" | "2" | "3"))
}

/// Three machines that share this one: each has an address, a folder and a disk of its own.
pub struct Machines {
    folder: tempfile::TempDir,
    hosts: usize,
    pub token: String,
    /// The daemons have fixed ports, so two tests with the same subnet must take turns.
    _subnet: Claim,
}

impl Machines {
    /// Their addresses begin with `subnet`, such as `127.0.0`. They run `program` until a line
    /// installs another one as `/usr/bin/nacre`.
    pub fn new(program: &Path, subnet: &str) -> anyhow::Result<Machines> {
        Machines::with_hosts(program, subnet, 3)
    }

    /// The same with another number of machines.
    pub fn with_hosts(program: &Path, subnet: &str, hosts: usize) -> anyhow::Result<Machines> {
        let (_subnet, folder) = (Claim::wait(subnet)?, tempfile::tempdir()?);
        let machines = Machines { folder, hosts, token: String::new(), _subnet };
        for host in 1..=hosts {
            std::fs::File::create(machines.path(&format!("h{host}.disk")))?.set_len(2 << 30)?;
            std::fs::create_dir(machines.path(&format!("bin{host}")))?;
            // What tells the machines apart that are one.
            let own = format!("--name h{host} --address {subnet}.{host} --dir h{host}");
            let installed = machines.path(&format!("bin{host}/installed"));
            std::os::unix::fs::symlink(program, &installed)?;
            let script = format!(
                "#!/bin/sh\ncase $1 in\ninit) exec {nacre} \"$@\" {own} --output admin{host}.nacre ;;\n\
                 join) exec {nacre} \"$@\" {own} ;;\nesac\n\
                 [ \"$1 $2\" != 'host restart' ] || set -- \"$@\" --dir h{host}\n\
                 exec {nacre} \"$@\"\n",
                nacre = installed.display()
            );
            let program = machines.path(&format!("bin{host}/nacre"));
            std::fs::write(&program, script)?;
            std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755))?;
        }
        Ok(machines)
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn shell(&self, host: &str, line: &str) -> Command {
        let path = format!(
            "{}:{}",
            self.path(&format!("bin{host}")).display(),
            std::env::var("PATH").unwrap()
        );
        let line =
            line.replace("/dev/nvme1n1", &format!("h{host}.disk")).replace("TOKEN", &self.token);
        let line = line.replace("/usr/bin/nacre", &format!("bin{host}/installed"));
        let mut command = Command::new("sh");
        command.args(["-ec", &line]).env("PATH", path).env("NACRE_CLUSTER", "admin1.nacre");
        command.current_dir(self.folder.path());
        command
    }

    pub fn types(&mut self, host: &str, line: &str) -> anyhow::Result<String> {
        let said = run(&mut self.shell(host, line)).with_context(|| format!("h{host}# {line}"))?;
        if let Some(token) = said.split_whitespace().find(|word| word.starts_with("nacre1.")) {
            self.token = token.into();
        }
        Ok(said)
    }

    /// Kills the daemons of a machine.
    pub fn power_off(&self, host: &str) -> anyhow::Result<()> {
        let mut pids = Vec::new();
        for file in std::fs::read_dir(self.path(&format!("h{host}/pids")))? {
            let text = std::fs::read_to_string(file?.path())?;
            let pid: i32 = text.split_whitespace().next().context("no process id")?.parse()?;
            send_signal(pid, libc::SIGKILL)?;
            pids.push(pid);
        }
        for pid in pids {
            // A zombie keeps its disk and its locks until its other threads have ended.
            let threads =
                || std::fs::read_dir(format!("/proc/{pid}/task")).map_or(0, Iterator::count);
            wait_for("a daemon to end", TIMEOUT, || Ok(!alive(pid) && threads() <= 1))?;
        }
        Ok(())
    }

    /// Waits until all OSDs are up, all PGs are clean, and health has no other finding than a
    /// pool without an application.
    pub fn wait_healthy(&self) -> anyhow::Result<()> {
        wait_for("health", TIMEOUT, || {
            let said = run(&mut self.shell("1", "nacre status --json"))?;
            let status: serde_json::Value = serde_json::from_str(&said)?;
            let mut codes = status["health"]["checks"].as_object().context("no checks")?.keys();
            let mut states = status["pgmap"]["pgs_by_state"].as_array().context("no PGs")?.iter();
            let is_clean = states.all(|state| state["state_name"] == "active+clean");
            anyhow::ensure!(is_clean && codes.all(|code| code == "POOL_APP_NOT_ENABLED"), "{said}");
            Ok(true)
        })
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for host in 1..=self.hosts {
            let _ =
                self.shell(&host.to_string(), &format!("nacre host stop --dir h{host}")).output();
        }
    }
}
