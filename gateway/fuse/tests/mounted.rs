//! A file system that the kernel mounts and programs use.
//!
//! Needs root and FUSE. The file system is `fuse-memory`, a process of its own: one that served
//! itself could not be killed.

#[path = "mounted/caches.rs"]
mod caches;
#[path = "mounted/files.rs"]
mod files;
#[path = "mounted/mounts.rs"]
mod mounts;
#[path = "mounted/signals.rs"]
mod signals;

use nacre_fuse::{Unmount, unmount};
use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// For what takes milliseconds. Only a test that fails waits for so long.
const PATIENCE: Duration = Duration::from_secs(60);

const PROGRAM: &str = env!("CARGO_BIN_EXE_fuse-memory");

struct Mounted {
    folder: tempfile::TempDir,
    server: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

/// Starts a program of which the tests read what it says.
fn start(program: &str, arguments: &[&str]) -> (Child, Lines<BufReader<ChildStdout>>) {
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect(program);
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    (child, lines)
}

impl Mounted {
    fn new(options: &[&str]) -> Mounted {
        let folder = tempfile::tempdir().unwrap();
        let (server, lines) = Mounted::serve(folder.path(), options);
        Mounted { folder, server, lines }
    }

    fn serve(folder: &Path, options: &[&str]) -> (Child, Lines<BufReader<ChildStdout>>) {
        let arguments = [&["mount", folder.to_str().unwrap()][..], options].concat();
        let (server, mut lines) = start(PROGRAM, &arguments);
        assert_eq!(lines.next().expect("it is mounted").unwrap(), "ready");
        (server, lines)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn text(&self, name: &str) -> String {
        self.path(name).to_str().unwrap().to_owned()
    }

    /// A file with that content, and its node.
    fn file(&self, name: &str, content: &str) -> u64 {
        std::fs::write(self.path(name), content).unwrap();
        std::fs::metadata(self.path(name)).unwrap().ino()
    }

    fn say(&mut self, line: &str) {
        writeln!(self.server.stdin.as_mut().unwrap(), "{line}").unwrap();
    }

    fn hear(&mut self) -> String {
        self.lines.next().expect("the server lives").unwrap()
    }

    fn ask(&mut self, line: &str) -> String {
        self.say(line);
        self.hear()
    }

    /// No call waits for the FORGET and RELEASE requests that free a node.
    fn await_nodes(&mut self, expected: u64) {
        let deadline = Instant::now() + PATIENCE;
        while self.count("nodes") != expected && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(10));
        }
        assert_eq!(self.count("nodes"), expected);
    }

    fn count(&mut self, what: &str) -> u64 {
        self.ask(&format!("count {what}")).parse().unwrap()
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
        let _ = unmount(self.folder.path(), Unmount::Force);
    }
}

/// The end of a process, which must come.
fn end(mut child: Child) -> ExitStatus {
    let (sender, receiver) = mpsc::channel();
    let id = child.id();
    std::thread::spawn(move || sender.send(child.wait().unwrap()));
    receiver.recv_timeout(PATIENCE).unwrap_or_else(|_| panic!("process {id} does not end"))
}

fn run(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output().expect(program);
    let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program} {arguments:?}: {said}");
    said.into_owned()
}
