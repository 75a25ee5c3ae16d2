//! What becomes of a thread that waits for an answer.
//!
//! The kernel says that a signal has come, not which, and says it once. If the caller handles the
//! signal, a file system must go on as if nothing had happened: no program expects `EINTR` of
//! stat(2). If it dies, it must get an answer, or it cannot. The difference is in `/proc`.

use std::fs;

/// Signals that by themselves end nobody. In `/proc`, signal 1 is bit 0.
const HARMLESS: u64 = {
    use libc::{SIGCHLD, SIGCONT, SIGSTOP, SIGTSTP, SIGTTIN, SIGTTOU, SIGURG, SIGWINCH};
    let stops = 1 << SIGSTOP | 1 << SIGTSTP | 1 << SIGTTIN | 1 << SIGTTOU;
    (stops | 1 << SIGCHLD | 1 << SIGCONT | 1 << SIGURG | 1 << SIGWINCH) >> 1
};
const CAP_SYS_ADMIN: u64 = 1 << 21;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fate {
    Lives,
    /// Of a signal that has come, as soon as it has its answer.
    Dies,
    /// Already: it closes its files.
    Exits,
    /// It cannot be seen from here.
    Unknown,
}

/// Of the thread `pid`.
pub(crate) fn fate(pid: u32) -> Fate {
    if pid == 0 {
        return Fate::Unknown;
    }
    match fs::read_to_string(format!("/proc/{pid}/status")) {
        Ok(status) => read(&status),
        Err(_) => Fate::Unknown,
    }
}

/// Whether a thread that waits for a truncation has asked for it, or is in a write. `None` if that
/// cannot be seen from here.
pub fn is_in_ftruncate(pid: u32) -> Option<bool> {
    use libc::{SYS_io_submit, SYS_pwrite64, SYS_pwritev, SYS_pwritev2, SYS_write, SYS_writev};
    const WRITES: [libc::c_long; 6] =
        [SYS_write, SYS_pwrite64, SYS_writev, SYS_pwritev, SYS_pwritev2, SYS_io_submit];
    // A thread shows its call only once it has gone to sleep.
    for _ in 0..100 {
        let text = fs::read_to_string(format!("/proc/{pid}/syscall")).ok()?;
        if let Ok(call) = text.split(' ').next()?.parse() {
            let is_asked = [libc::SYS_ftruncate, libc::SYS_openat].contains(&call);
            return (is_asked || WRITES.contains(&call)).then_some(is_asked);
        }
        std::thread::sleep(std::time::Duration::from_micros(100));
    }
    None
}

/// Whether the [thread](crate::protocol::Caller::pid) is known to have `CAP_SYS_ADMIN`.
pub fn has_sys_admin(pid: u32) -> bool {
    capabilities(pid).is_some_and(|capabilities| capabilities & CAP_SYS_ADMIN != 0)
}

/// Whether the thread `pid` is known not to have `CAP_SYS_ADMIN`.
pub(crate) fn lacks_sys_admin(pid: u32) -> bool {
    capabilities(pid).is_some_and(|capabilities| capabilities & CAP_SYS_ADMIN == 0)
}

/// Whether the [thread](crate::protocol::Caller::pid) is known to have `CAP_FSETID`, so that its
/// changes to a file keep the setuid and setgid bits.
pub fn has_fsetid(pid: u32) -> bool {
    const CAP_FSETID: u64 = 1 << 4;
    capabilities(pid).is_some_and(|capabilities| capabilities & CAP_FSETID != 0)
}

/// Whether the [thread](crate::protocol::Caller::pid) runs as the user `uid`, or has a capability
/// that lets it change other users' files. `None` if it is in another PID or user namespace.
pub fn acts_as_owner(pid: u32, uid: u32) -> Option<bool> {
    const CAP_CHOWN_OR_FOWNER: u64 = 1 | 1 << 3;
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let users = status.lines().find_map(|line| line.strip_prefix("Uid:"))?;
    // The fourth is the one for file access.
    if users.split_whitespace().nth(3)?.parse() == Ok(uid) {
        return Some(true);
    }
    shares_user_namespace(pid).then_some(capabilities(pid)? & CAP_CHOWN_OR_FOWNER != 0)
}

/// Whether the [thread](crate::protocol::Caller::pid) is in the group `gid`, or has a capability
/// that stands in for that. `None` if it is in another PID or user namespace.
pub fn acts_for_group(pid: u32, gid: u32) -> Option<bool> {
    const CAP_CHOWN_OR_FSETID: u64 = 1 | 1 << 4;
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let ids = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        line.unwrap_or_default().split_whitespace()
    };
    if ids("Gid:").nth(3).into_iter().chain(ids("Groups:")).any(|id| id.parse() == Ok(gid)) {
        return Some(true);
    }
    shares_user_namespace(pid).then_some(capabilities(pid)? & CAP_CHOWN_OR_FSETID != 0)
}

fn shares_user_namespace(pid: u32) -> bool {
    let users = |process: &str| fs::read_link(format!("/proc/{process}/ns/user")).ok();
    users(&pid.to_string()) == users("self")
}

/// The effective capabilities of a thread in this process's user namespace.
fn capabilities(pid: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    // Any user has all capabilities in a user namespace that they have created.
    if !shares_user_namespace(pid) {
        return Some(0);
    }
    let digits = status.lines().find_map(|line| line.strip_prefix("CapEff:"))?;
    u64::from_str_radix(digits.trim(), 16).ok()
}

fn read(status: &str) -> Fate {
    let field = |name: &str| status.lines().find_map(|line| line.strip_prefix(name));
    let signals =
        |name: &str| field(name).and_then(|digits| u64::from_str_radix(digits.trim(), 16).ok());
    let (Some(own), Some(shared), Some(blocked), Some(ignored), Some(caught)) = (
        signals("SigPnd:"),
        signals("ShdPnd:"),
        signals("SigBlk:"),
        signals("SigIgn:"),
        signals("SigCgt:"),
    ) else {
        return Fate::Unknown;
    };
    if (own | shared) & !(blocked | ignored | caught | HARMLESS) != 0 {
        return Fate::Dies;
    }
    // The first thing that an exiting thread gives up is its memory. Threads of the kernel have
    // none.
    let exits = field("VmSize:").is_none() && field("Kthread:").is_none_or(|is| is.trim() == "0");
    if exits { Fate::Exits } else { Fate::Lives }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(own: u64, shared: u64, caught: u64, memory: &str) -> String {
        format!(
            "Name:\ta\nKthread:\t0\n{memory}SigPnd:\t{own:016x}\nShdPnd:\t{shared:016x}\n\
             SigBlk:\t0000000000000000\nSigIgn:\t0000000000000000\nSigCgt:\t{caught:016x}\n"
        )
    }

    #[test]
    fn only_deadly_signals_count() {
        let (int, kill, quit, child) = (1 << 1, 1 << 8, 1 << 2, 1 << 16);
        let memory = "VmSize:\t 1 kB\n";
        for (own, shared, caught, expected) in [
            (0, 0, 0, Fate::Lives),
            (0, child, 0, Fate::Lives),
            (kill, 0, int, Fate::Dies),
            (0, quit, 0, Fate::Dies),
            (0, int, int, Fate::Lives),
            (kill, int, int, Fate::Dies),
        ] {
            assert_eq!(read(&status(own, shared, caught, memory)), expected);
        }
        assert_eq!(read(&status(0, 0, 0, "")), Fate::Exits);
        assert_eq!(read("nothing of that kind"), Fate::Unknown);
    }

    #[test]
    fn whoever_runs_lives() {
        assert_eq!(fate(std::process::id()), Fate::Lives);
        assert_eq!(fate(0), Fate::Unknown);
    }
}
