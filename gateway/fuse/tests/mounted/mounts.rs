//! Mounts that come, go and die.

use super::{Mounted, PATIENCE, PROGRAM, end, run, start};
use nacre_fuse::{Unmount, unmount};
use std::fs;
use std::io::ErrorKind;
use std::os::fd::AsFd as _;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

#[test]
fn a_mount_ends_in_order() {
    let mut mounted = Mounted::new(&[]);
    mounted.file("file", "text");
    let open = fs::File::open(mounted.path("file")).unwrap();
    let busy = unmount(mounted.folder.path(), Unmount::Unused).unwrap_err();
    assert_eq!(busy.kind(), ErrorKind::ResourceBusy);
    drop(open);
    // A child of another test has a copy of the descriptor until its exec.
    let deadline = Instant::now() + PATIENCE;
    while let Err(error) = unmount(mounted.folder.path(), Unmount::Unused) {
        assert!(error.kind() == ErrorKind::ResourceBusy && Instant::now() < deadline, "{error}");
        std::thread::sleep(Duration::from_millis(10));
    }
    assert_eq!(mounted.hear(), "Ok(Unmounted)");
    assert!(mounted.server.wait().unwrap().success());
    let nothing = unmount(mounted.folder.path(), Unmount::Unused).unwrap_err();
    assert_eq!(nothing.kind(), ErrorKind::NotFound);
}

#[test]
fn a_mount_whose_server_died_is_replaced_and_others_are_not() {
    let mut mounted = Mounted::new(&[]);
    mounted.file("file", "text");
    let folder = mounted.text("");
    let second = Command::new(PROGRAM).args(["mount", &folder]).output().unwrap();
    let said = String::from_utf8(second.stderr).unwrap();
    assert!(said.contains("memory is mounted on") && said.contains("unmount it first"), "{said}");
    mounted.server.kill().unwrap();
    mounted.server.wait().unwrap();
    assert_eq!(fs::read_dir(&folder).unwrap_err().kind(), ErrorKind::NotConnected);
    (mounted.server, mounted.lines) = Mounted::serve(mounted.folder.path(), &[]);
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
    let table = fs::read_to_string("/proc/mounts").unwrap();
    let path = folder.trim_end_matches('/');
    assert_eq!(table.lines().filter(|line| line.split(' ').nth(1) == Some(path)).count(), 1);
}

#[test]
fn nobody_hangs_after_a_forced_unmount() {
    let mut mounted = Mounted::new(&[]);
    mounted.file("file", "text");
    mounted.ask("stall read");
    let reader =
        Command::new("cat").arg(mounted.path("file")).stderr(Stdio::null()).spawn().unwrap();
    assert_eq!(mounted.ask("waiting 1"), "done");
    unmount(mounted.folder.path(), Unmount::Force).unwrap();
    assert!(!end(reader).success());
    assert_eq!(mounted.hear(), "Ok(Unmounted)");
}

#[test]
fn a_notification_fails_only_while_there_is_a_mount() {
    let folder = tempfile::tempdir().unwrap();
    let device = nacre_fuse::mount(folder.path(), &Default::default()).unwrap();
    let invalid = std::io::Error::from(rustix::io::Errno::INVAL);
    let while_mounted = nacre_fuse::fail_if_mounted(device.as_fd(), invalid);

    unmount(folder.path(), Unmount::Force).unwrap();
    assert!(while_mounted.is_err());
    let notifier = nacre_fuse::Notifier::new(device.as_fd()).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(notifier.inval_attributes(1)).unwrap();
}

/// With `fusermount3`, which is setuid, and fusectl, where each connection belongs to its user.
#[test]
fn people_who_are_not_root_mount_as_well() {
    const NOBODY: u32 = 65534;
    // As udev and systemd have it. Some small machines have neither.
    run("chmod", &["666", "/dev/fuse"]);
    if !fs::read_to_string("/proc/mounts").unwrap().contains(" fusectl ") {
        run("mount", &["-t", "fusectl", "fusectl", "/sys/fs/fuse/connections"]);
    }
    let folder = tempfile::tempdir().unwrap();
    chown(folder.path(), Some(NOBODY), Some(NOBODY)).unwrap();
    // What nobody may start, wherever the tests were built.
    let program = tempfile::tempdir().unwrap();
    run("chmod", &["755", program.path().to_str().unwrap()]);
    let copy = program.path().join("fuse-memory");
    // In another process: a child of this one could inherit the open file, which means ETXTBSY.
    run("install", &["-m", "755", PROGRAM, copy.to_str().unwrap()]);
    let as_nobody = |arguments: &[&str]| {
        let mut command = Command::new(arguments[0]);
        command.args(&arguments[1..]).uid(NOBODY).gid(NOBODY).current_dir("/");
        command
    };
    let serve = ["--reuid=65534", "--regid=65534", "--clear-groups", copy.to_str().unwrap()];
    let arguments = [&serve[..], &["mount", folder.path().to_str().unwrap(), "private"]].concat();
    let (server, lines) = start("setpriv", &arguments);
    let mut mounted = Mounted { folder, server, lines };
    assert_eq!(mounted.hear(), "ready");
    let path = mounted.folder.path().to_str().unwrap().to_owned();
    let path = path.as_str();
    let script = "echo text >$0/file && cat $0/file";
    let output = as_nobody(&["sh", "-c", script, path]).output().unwrap();
    assert_eq!(output.stdout, b"text\n");
    assert_eq!(fs::read_dir(path).unwrap_err().kind(), ErrorKind::PermissionDenied);

    mounted.ask("stall lookup");
    let reader = as_nobody(&["sh", "-c", script, path]).stderr(Stdio::null()).spawn().unwrap();
    assert_eq!(mounted.ask("waiting 1"), "done");
    let unmount = as_nobody(&[copy.to_str().unwrap(), "unmount", path]).output().unwrap();
    assert!(unmount.status.success(), "{unmount:?}");
    assert!(!end(reader).success());
    assert_eq!(mounted.hear(), "Ok(Unmounted)");
    assert!(mounted.server.wait().unwrap().success());
}
