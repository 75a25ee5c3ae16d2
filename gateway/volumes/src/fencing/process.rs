//! Finds the process at the other end of a local connection, in `/proc`.

use nacre_gateway::listener::Peer;
use nacre_net::client::process::current;
use std::fs;
use std::path::Path;

/// A process chooses its own name, and the name is stored.
const PROGRAM_CHARS_MAX: usize = 32;
const TCP_LISTEN: &str = "0A";

pub(super) struct Process {
    /// In the form of [`current`], which no other process ever has.
    pub name: String,
    /// The name of its earliest ancestor with the same command line, or else its own.
    pub first_of_forks: String,
    pub program: String,
    pub has_libnbd: bool,
    pub listens_on_tcp: bool,
}

/// `None` if the process is hidden from this one, or has ended.
pub(super) fn of_peer(peer: &Peer) -> Option<Process> {
    let pid = match peer {
        Peer::Unix { pid, .. } => (*pid)?,
        Peer::Tcp { local, remote } => owner_of(&tcp_socket(remote.port(), local.port())?)?,
        _ => return None,
    };
    let command = command_line(pid)?;
    let (name, mut parent) = name_and_parent(pid)?;
    let mut first_of_forks = name.clone();
    while command_line(parent).as_ref() == Some(&command) {
        (first_of_forks, parent) = name_and_parent(parent)?;
    }
    // sshd replaces its command line with "sshd: USER".
    let path = command.split(['\0', ':']).next()?;
    let program = path.rsplit('/').next()?.chars().filter(|letter| !letter.is_control());
    Some(Process {
        name,
        first_of_forks,
        program: program.take(PROGRAM_CHARS_MAX).collect(),
        has_libnbd: has_libnbd(pid),
        listens_on_tcp: listens_on_tcp(pid),
    })
}

fn listens_on_tcp(pid: u32) -> bool {
    let files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    let open: Vec<_> = files.filter_map(|file| fs::read_link(file.path()).ok()).collect();
    let read = |table| fs::read_to_string(format!("/proc/{pid}/net/{table}")).unwrap_or_default();
    (read("tcp") + &read("tcp6")).lines().any(|row| {
        let mut columns = row.split_whitespace();
        columns.nth(3) == Some(TCP_LISTEN)
            && columns
                .nth(5)
                .is_some_and(|inode| open.contains(&format!("socket:[{inode}]").into()))
    })
}

fn has_libnbd(pid: u32) -> bool {
    let maps = fs::read(format!("/proc/{pid}/maps")).unwrap_or_default();
    String::from_utf8_lossy(&maps).contains("/libnbd.so")
}

fn command_line(pid: u32) -> Option<String> {
    let bytes = fs::read(format!("/proc/{pid}/cmdline")).ok().filter(|bytes| !bytes.is_empty())?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

fn name_and_parent(pid: u32) -> Option<(String, u32)> {
    let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
    let stat = String::from_utf8_lossy(&stat);
    // The parent and the start time are fields 4 and 22 of proc_pid_stat(5). Field 2 is free text.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    let (parent, started) = (fields.nth(1)?.parse().ok()?, fields.nth(17)?);
    let own = current();
    let boot_and_namespace = own.rsplitn(3, '/').nth(2)?;
    Some((format!("{boot_and_namespace}/{pid}/{started}"), parent))
}

/// The only TCP socket between these ports, as the link of a file descriptor names it.
fn tcp_socket(from: u16, to: u16) -> Option<String> {
    let read = |table| fs::read_to_string(table).unwrap_or_default();
    let rows = read("/proc/net/tcp") + &read("/proc/net/tcp6");
    let (from, to) = (format!(":{from:04X}"), format!(":{to:04X}"));
    let mut inodes = rows.lines().filter_map(|row| {
        let mut columns = row.split_whitespace();
        let is_meant = columns.nth(1)?.ends_with(&from) && columns.next()?.ends_with(&to);
        // A socket that no process has open any more has the inode 0.
        columns.nth(6).filter(|inode| is_meant && *inode != "0")
    });
    // The kernel can list a socket twice while the table changes.
    let inode = inodes.next()?;
    inodes.all(|other| other == inode).then(|| format!("socket:[{inode}]"))
}

fn owner_of(socket: &str) -> Option<u32> {
    let entries = fs::read_dir("/proc").ok()?.flatten();
    let pids: Vec<u32> = entries.filter_map(|one| one.file_name().to_str()?.parse().ok()).collect();
    // A client is usually among the newest processes.
    pids.into_iter().rev().find(|pid| {
        let mut files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        files.any(|file| fs::read_link(file.path()).is_ok_and(|link| link == Path::new(socket)))
    })
}
