//! Who is behind a connection, and whether a later one may come from the same client.
//!
//! NBD has no identity, so this goes by the process and the address, unless each client has a TLS
//! certificate of its own. In doubt, two connections are one client: a fence that refuses a new client
//! costs a command, and one that misses costs data.

use super::process::{self, Process};
use nacre_gateway::Ending;
use nacre_gateway::listener::Peer;
use nacre_net::client::process::{current, is_over};
use nacre_net::host::host_name;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Programs that connect for a client elsewhere, which outlives them and their connections.
const RELAYS: &[&str] = &[
    "envoy",
    "haproxy",
    "nbd-client",
    "nbdkit",
    "nc",
    "ncat",
    "nginx",
    "qemu-nbd",
    "qemu-storage-daemon",
    "socat",
    "ssh",
    "sshd",
    "sshd-session",
    "stunnel",
    "stunnel4",
    "systemd-socket-proxyd",
];
/// How the names of QEMU's own clients begin.
const QEMU: &[&str] = &["kvm", "qemu-img", "qemu-io", "qemu-kvm", "qemu-system"];

/// A client that writes to an image through a gateway or a node daemon.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Client {
    /// The socket that a local client connects to, or a remote client's IP address.
    pub(super) address: String,
    /// The gateway's host, if the address means something only there.
    pub(super) host: String,
    pub(super) program: String,
    /// As [`current`] names processes. Empty if unknown.
    pub(super) process: String,
    pub(super) scope: Scope,
    /// It accepts TCP connections, and so may be a relay whatever its name.
    #[serde(default)]
    pub(super) is_server: bool,
    /// The gateway's process.
    pub(super) gateway: String,
    /// The subject of its certificate, if no other client has that. Release 0.3.0 drops this when it
    /// stores the record, and the address then counts again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) subject: Option<String>,
}

/// Which connections are taken for this client's.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Scope {
    /// Those of its process, to any gateway: QEMU reconnects unasked.
    Qemu,
    /// Those of its process. While its gateway runs, a connection to another one is deliberate.
    Process,
    /// All at its address, as its next connection may come from another process.
    Address,
}

impl Client {
    /// Identifies the client of a connection that is still in its handshake.
    pub async fn of_peer(peer: &Peer) -> Client {
        let address = match peer {
            Peer::Unix { path, .. } => path.display().to_string(),
            Peer::Tcp { local, remote } => match remote.ip().to_canonical() {
                ip if ip.is_loopback() => format!("{}:{}", local.ip().to_canonical(), local.port()),
                ip => return Client::at(ip.to_string()),
            },
            _ => "an unknown address".into(),
        };
        let (peer, client) = (peer.clone(), Client { host: host_name(), ..Client::at(address) });
        // Reading /proc can wait for the other process.
        match tokio::task::spawn_blocking(move || process::of_peer(&peer)).await {
            Ok(Some(process)) => client.run_by(process),
            _ => client,
        }
    }

    /// The same client, known by a certificate that is its alone.
    #[doc(hidden)]
    pub fn with_subject(self, subject: String) -> Client {
        Client { subject: Some(subject), ..self }
    }

    /// The devices of a machine's node daemon.
    pub(crate) fn of_node(machine: &str) -> Client {
        Client { program: "nacre node serve".into(), ..Client::at(machine.into()) }
    }

    pub(super) fn at(address: String) -> Client {
        let (host, program, process) = Default::default();
        Client {
            address,
            host,
            program,
            process,
            scope: Scope::Address,
            is_server: false,
            gateway: current(),
            subject: None,
        }
    }

    pub(super) fn run_by(self, process: Process) -> Client {
        let program = process.program;
        if QEMU.iter().any(|name| program.starts_with(name)) {
            return Client { program, process: process.name, scope: Scope::Qemu, ..self };
        }
        // The workers of one program, such as fio's jobs, are one writer.
        let is_alone = process.name == process.first_of_forks;
        let is_direct = is_alone && process.has_libnbd && !RELAYS.contains(&program.as_str());
        let scope = if is_direct { Scope::Process } else { Scope::Address };
        let is_server = process.listens_on_tcp && !process.has_libnbd;
        Client { program, process: process.first_of_forks, scope, is_server, ..self }
    }

    /// The socket of a local client, or the IP address of a remote one.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Equal for the connections that a client has open together.
    pub(crate) fn key(&self) -> &str {
        if self.process.is_empty() { &self.address } else { &self.process }
    }

    /// A socket that is closed without a word proves nothing of a client beyond a tunnel or network.
    pub(crate) fn may_return_after(&self, ending: Ending) -> bool {
        let is_local = !self.process.is_empty() || self.address.starts_with('/');
        match ending {
            Ending::Disconnected => false,
            Ending::Closed => {
                !is_local || self.is_relay() || (self.scope == Scope::Qemu && !self.has_ended())
            }
            _ => true,
        }
    }

    /// Whether `new` may be this client again.
    pub(super) fn may_be(&self, new: &Client) -> bool {
        if self.are_both_certified(new) {
            return self.subject == new.subject;
        }

        let is_same_address = self.is_same_address(new);
        match self.is_same_process(new) {
            Some(true) if self.scope == Scope::Qemu || self.is_relay() => true,
            Some(true) => is_same_address || is_over(&self.gateway),
            Some(false) => is_same_address && !self.is_one_process() && !new.is_one_process(),
            None => is_same_address,
        }
    }

    fn is_same_address(&self, new: &Client) -> bool {
        // A container can get another host name at each start.
        let is_same_host = self.host == new.host || boot(&self.gateway) == boot(&new.gateway);
        self.address == new.address && is_same_host
    }

    fn are_both_certified(&self, new: &Client) -> bool {
        self.subject.is_some() && new.subject.is_some()
    }

    /// Whether this client's cache cannot have lasted until `new`, because it was in the memory of a
    /// kernel other than the one that `new` connects to. Any other program may be a tunnel.
    pub(super) fn is_lost_in_reboot_before(&self, new: &Client) -> bool {
        // A certificate is also recognized on other hosts, whose kernels say nothing about this one.
        if self.are_both_certified(new) && self.host != new.host {
            return false;
        }

        (self.scope == Scope::Qemu || self.program == "nbd-client") && self.has_other_boot_than(new)
    }

    fn has_other_boot_than(&self, new: &Client) -> bool {
        !new.gateway.is_empty() && boot(&self.process) != boot(&new.gateway)
    }

    fn is_relay(&self) -> bool {
        self.is_server || RELAYS.contains(&self.program.as_str())
    }

    /// Returns whether `new` runs elsewhere. If it is another process, narrows this client to its own.
    /// A relay that still runs keeps its whole address: its client can come back through another.
    pub(super) fn tell_from(&mut self, new: &Client) -> bool {
        // Two hosts may share a certificate by mistake, and one must then fence the other.
        if self.are_both_certified(new) && !self.is_same_address(new) {
            return true;
        }

        let differs = self.is_same_process(new) == Some(false);
        let is_relaying =
            self.is_relay() && !self.has_other_boot_than(new) && !is_over(&self.process);
        if differs && self.scope == Scope::Address && !is_relaying {
            self.scope = Scope::Process;
        }
        differs
    }

    /// `None` if either is unknown, or if they were seen from different PID namespaces.
    fn is_same_process(&self, other: &Client) -> Option<bool> {
        let (mut ours, mut theirs) = (self.process.split('/'), other.process.split('/'));
        let is_comparable = ours.next() != theirs.next() || ours.next() == theirs.next();
        let are_known = !self.process.is_empty() && !other.process.is_empty();
        (are_known && is_comparable).then(|| self.process == other.process)
    }

    pub(super) fn is_one_process(&self) -> bool {
        self.scope != Scope::Address
    }

    /// Whether it certainly cannot come back. Only its own machine can tell.
    pub(super) fn has_ended(&self) -> bool {
        self.is_one_process() && is_over(&self.process)
    }

    pub(super) fn has_other_gateway_than(&self, new: &Client) -> bool {
        self.gateway != new.gateway && !is_over(&self.gateway)
    }
}

fn boot(process: &str) -> Option<&str> {
    process.split('/').next()
}

/// `qemu-io (process 812) at /run/nbd.sock on node7`, or `a client at 10.0.0.5`.
impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.program.is_empty() { "a client" } else { &self.program })?;
        if let Some(pid) = self.process.split('/').nth(2) {
            write!(f, " (process {pid})")?;
        }
        if let Some(subject) = &self.subject {
            write!(f, " with the certificate {subject:?}")?;
        }
        write!(f, " at {}", self.address)?;
        if self.host.is_empty() { Ok(()) } else { write!(f, " on {}", self.host) }
    }
}
