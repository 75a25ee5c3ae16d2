//! Identifies the process that owns an image, so that another process on the same machine can tell
//! that it has died.

use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};

/// The identity of this process, for `OpenOptions::process`. Empty without `/proc`.
pub fn current() -> String {
    Process::at_work(std::process::id()).map(|process| process.to_string()).unwrap_or_default()
}

/// A process as no other ever was: a machine's run, a namespace of process ids, an id, and when it
/// began.
#[derive(PartialEq, Eq)]
struct Process {
    boot: String,
    namespace: String,
    id: u32,
    began: String,
    /// Nobody has asked yet how it ended. All that it had open is closed.
    has_ended: bool,
}

impl std::fmt::Display for Process {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}/{}/{}", self.boot, self.namespace, self.id, self.began)
    }
}

impl Process {
    /// One that runs here now and that /proc shows.
    fn at_work(id: u32) -> Option<Process> {
        let stat = std::fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
        // After the name, which may hold anything, the 22nd field is the 20th.
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        let (state, began) = (fields.next()?, fields.nth(18)?.to_string());
        let boot =
            std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?.trim().to_string();
        let namespace = std::fs::read_link("/proc/self/ns/pid").ok()?;
        let namespace = namespace.to_str()?.trim_matches(|c: char| !c.is_ascii_digit()).to_string();
        let has_ended = matches!(state, "Z" | "X");
        Some(Process { boot, namespace, id, began, has_ended })
    }

    fn parse(text: &str) -> Option<Process> {
        let mut parts = text.split('/').map(String::from);
        let (boot, namespace, id) = (parts.next()?, parts.next()?, parts.next()?.parse().ok()?);
        Some(Process { boot, namespace, id, began: parts.next()?, has_ended: false })
    }
}

/// Whether a process that told its name is certainly dead: a gateway that was killed and begins
/// anew need not wait for its own lease. Of other machines and containers nothing is known.
pub fn is_over(process: &str) -> bool {
    let me = Process::at_work(std::process::id());
    let (Some(other), Some(me)) = (Process::parse(process), me) else { return false };
    if other.boot != me.boot || other.namespace != me.namespace {
        return false;
    }
    let Some(pid) = i32::try_from(other.id).ok().and_then(Pid::from_raw) else { return false };
    match Process::at_work(other.id) {
        Some(now) => now != other,
        // Others' processes may be hidden in /proc.
        None => test_kill_process(pid) == Err(Errno::SRCH),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dead_processes_of_this_machine_are_over() {
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        let living = Process::at_work(child.id()).unwrap().to_string();
        assert!(!is_over(&living));
        assert!(!is_over(&format!("{living}/\u{1f}17")), "a lock has a stamp after the name");
        child.kill().unwrap();
        // Its end is told before anybody has asked for it.
        while !is_over(&living) {
            std::thread::yield_now();
        }
        child.wait().unwrap();
        assert!(is_over(&living));
        let elsewhere = living.replacen(|c: char| c.is_ascii_hexdigit(), "x", 1);
        assert!(!is_over(&elsewhere) && !is_over("") && !is_over("a/b/c/d"));
        // The id is another process's by now.
        let mut me = Process::at_work(std::process::id()).unwrap();
        me.began = "1".into();
        assert!(is_over(&me.to_string()));
    }
}
