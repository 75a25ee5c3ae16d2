//! What programs do with files.

use super::{Mounted, PATIENCE, PROGRAM, end, run, start};
use rustix::fs::{
    CWD, FallocateFlags, Mode, OFlags, RenameFlags, SeekFrom, XattrFlags, fallocate, getxattr,
    getxattr_query, open, renameat_with, seek, setxattr,
};
use rustix::io::Errno;
use std::collections::HashSet;
use std::fs::{self, File};
use std::io::Write as _;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _};
use std::process::Command;
use std::sync::mpsc;

#[test]
fn shells_and_git_work_and_nothing_stays_known() {
    let mut mounted = Mounted::new(&[]);
    let source = tempfile::tempdir().unwrap();
    let (from, to) = (source.path().to_str().unwrap(), mounted.text("clone"));
    let script = "cd $0 && git init -q && mkdir -p a/b && seq 100000 >a/b/numbers && ln -s b a/c \
        && touch 'with space' && chmod +x 'with space' && git add . \
        && git -c user.name=x -c user.email=x@x commit -qm x";
    run("sh", &["-c", script, from]);
    run("git", &["clone", "-q", "--no-hardlinks", from, &to]);
    run("git", &["-C", &to, "fsck", "--strict"]);
    assert_eq!(run("git", &["-C", &to, "status", "--porcelain"]), "");
    run("diff", &["-r", "--no-dereference", from, &to, "-x", ".git"]);
    run("sh", &["-c", "cd $0 && tar c clone | tar x -C . --one-top-level=copy", &mounted.text("")]);
    run("diff", &["-r", "--no-dereference", &to, &mounted.text("copy/clone")]);
    run("sh", &["-c", "rm -rf $0/*", &mounted.text("")]);
    mounted.await_nodes(1);
}

#[test]
fn twenty_thousand_names_are_listed_once_each() {
    let mounted = Mounted::new(&[]);
    for number in 0..20_000 {
        File::create(mounted.path(&format!("a file with number {number}"))).unwrap();
    }
    let names: Vec<_> = fs::read_dir(mounted.path("")).unwrap().map(|name| name.unwrap()).collect();
    assert_eq!(names.len(), 20_000);
    let different: HashSet<_> = names.iter().map(|name| name.file_name()).collect();
    assert_eq!(different.len(), 20_000);
    assert_eq!(run("sh", &["-c", "ls -l $0 | grep -c '^-rw'", &mounted.text("")]), "20000\n");
}

#[test]
fn appends_of_two_processes_do_not_overwrite_each_other() {
    let mounted = Mounted::new(&[]);
    let script = "for i in $(seq 500); do echo $0 $i; done >>$1";
    let shell =
        |name| Command::new("sh").args(["-c", script, name, &mounted.text("log")]).spawn().unwrap();
    for child in [shell("a"), shell("b")] {
        assert!(end(child).success());
    }
    let log = fs::read_to_string(mounted.path("log")).unwrap();
    assert_eq!(log.lines().collect::<HashSet<_>>().len(), 1000);
}

#[test]
fn holes_stay_holes() {
    let mounted = Mounted::new(&[]);
    let file = File::create_new(mounted.path("sparse")).unwrap();
    file.set_len(1 << 40).unwrap();
    file.write_at(b"data", 1 << 30).unwrap();
    let block = 1 << 30;
    assert_eq!(seek(&file, SeekFrom::Data(0)), Ok(block));
    assert_eq!(seek(&file, SeekFrom::Hole(block)), Ok(block + 4096));
    assert_eq!(seek(&file, SeekFrom::Data(block + 4096)), Err(Errno::NXIO));
    assert_eq!(file.metadata().unwrap().blocks(), 8);
    fallocate(&file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, block, 4096).unwrap();
    assert_eq!((file.metadata().unwrap().blocks(), file.metadata().unwrap().len()), (0, 1 << 40));
    assert_eq!(fallocate(&file, FallocateFlags::COLLAPSE_RANGE, 0, 4096), Err(Errno::OPNOTSUPP));
    file.write_at(b"begins", 0).unwrap();
    file.set_len(5).unwrap();
    file.set_len(6).unwrap();
    assert_eq!(fs::read(mounted.path("sparse")).unwrap(), b"begin\0");
}

#[test]
fn names_are_exchanged_and_not_replaced() {
    let mounted = Mounted::new(&[]);
    let (a, b) = (mounted.file("a", "a"), mounted.file("b", "b"));
    let rename =
        |from, to, flags| renameat_with(CWD, mounted.path(from), CWD, mounted.path(to), flags);
    assert_eq!(rename("a", "b", RenameFlags::NOREPLACE), Err(Errno::EXIST));
    rename("a", "b", RenameFlags::EXCHANGE).unwrap();
    let node = |name| fs::metadata(mounted.path(name)).unwrap().ino();
    assert_eq!((node("a"), node("b")), (b, a));
    assert_eq!(rename("a", "none", RenameFlags::EXCHANGE), Err(Errno::NOENT));
    rename("a", "c", RenameFlags::WHITEOUT).unwrap();
    assert_eq!((node("c"), fs::metadata(mounted.path("a")).unwrap().mode()), (b, 0o020_000));
    rename("b", "c", RenameFlags::empty()).unwrap();
    assert_eq!(node("c"), a);
    let long = "x".repeat(256);
    assert_eq!(rename("c", &long, RenameFlags::empty()), Err(Errno::NAMETOOLONG));
    rename("c", &long[1..], RenameFlags::empty()).unwrap();
}

#[test]
fn xattrs_modes_and_files_without_names() {
    let mut mounted = Mounted::new(&[]);
    mounted.file("file", "");
    let file = mounted.path("file");
    setxattr(&file, "user.a", b"12345", XattrFlags::CREATE).unwrap();
    assert_eq!(setxattr(&file, "user.a", b"", XattrFlags::CREATE), Err(Errno::EXIST));
    assert_eq!(setxattr(&file, "user.b", b"", XattrFlags::REPLACE), Err(Errno::NODATA));
    let get = |name, room| getxattr(&file, name, &mut vec![0_u8; room][..]);
    assert_eq!((getxattr_query(&file, "user.a"), get("user.a", 9)), (Ok(5), Ok(5)));
    assert_eq!((get("user.a", 4), get("user.b", 4)), (Err(Errno::RANGE), Err(Errno::NODATA)));
    let names = rustix::fs::listxattr(&file, &mut [0_u8; 64][..]);
    assert_eq!(names, Ok("user.a\0".len()));

    // Written by somebody without CAP_FSETID, a program loses its setuid.
    fs::set_permissions(&file, fs::Permissions::from_mode(0o6777)).unwrap();
    let script = "echo x >>$0";
    run("setpriv", &["--reuid=65534", "--clear-groups", "sh", "-c", script, &mounted.text("file")]);
    assert_eq!(fs::metadata(&file).unwrap().mode() & 0o7777, 0o777);

    let nodes = mounted.count("nodes");
    let flags = OFlags::TMPFILE | OFlags::RDWR;
    let mut unnamed = File::from(open(mounted.path(""), flags, Mode::RUSR).unwrap());
    unnamed.write_all(b"text").unwrap();
    assert_eq!(unnamed.metadata().unwrap().nlink(), 0);
    let link = format!("/proc/self/fd/{}", unnamed.as_raw_fd());
    let follow = rustix::fs::AtFlags::SYMLINK_FOLLOW;
    rustix::fs::linkat(CWD, link, CWD, mounted.path("named"), follow).unwrap();
    drop(unnamed);
    assert_eq!(fs::read(mounted.path("named")).unwrap(), b"text");
    fs::remove_file(mounted.path("named")).unwrap();
    mounted.await_nodes(nodes);
}

#[test]
fn locks_keep_processes_apart() {
    let mut mounted = Mounted::new(&[]);
    mounted.file("file", "");
    let file = mounted.text("file");
    let (mut first, mut said) = start(PROGRAM, &["lock", &file]);
    assert_eq!(said.next().unwrap().unwrap(), "locked");
    let (mut second, mut said) = start(PROGRAM, &["lock", &file]);
    assert_eq!(mounted.ask("waiting 1"), "done");
    // Locks of flock(2) are others.
    run("flock", &["-n", &file, "true"]);
    first.kill().unwrap();
    end(first);
    assert_eq!(said.next().unwrap().unwrap(), "locked");

    let script = "echo locked; exec cat";
    let (mut holder, mut said) = start("flock", &["--no-fork", &file, "sh", "-c", script]);
    assert_eq!(said.next().unwrap().unwrap(), "locked");
    let refused = Command::new("flock").args(["-n", &file, "true"]).status().unwrap();
    assert!(!refused.success());
    holder.kill().unwrap();
    end(holder);
    // The kernel does not wait for what it says of a closed file.
    run("flock", &[&file, "true"]);
    second.kill().unwrap();
    end(second);
}

/// F_OFD_SETLK, as QEMU locks images.
#[expect(unsafe_code, reason = "there is no safe way to take such a lock")]
fn lock_open_file(file: &File, wait: bool) -> bool {
    let (l_type, l_whence) = (libc::F_WRLCK as i16, libc::SEEK_SET as i16);
    let lock = libc::flock { l_type, l_whence, l_start: 0, l_len: 0, l_pid: 0 };
    let how = if wait { libc::F_OFD_SETLKW } else { libc::F_OFD_SETLK };
    // SAFETY: the descriptor is open, and the lock is only read.
    unsafe { libc::fcntl(file.as_raw_fd(), how, &lock) == 0 }
}

#[test]
fn locks_of_open_files_go_with_them() {
    let mounted = Mounted::new(&[]);
    mounted.file("file", "");
    let open = || File::options().write(true).open(mounted.path("file")).unwrap();
    let (first, second) = (open(), open());
    assert!(lock_open_file(&first, false));
    assert!(!lock_open_file(&second, false));
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || sender.send(lock_open_file(&second, true)));
    drop(first);
    assert_eq!(receiver.recv_timeout(PATIENCE), Ok(true));
}

#[test]
fn an_unanswered_lock_goes_to_the_next_server() {
    let mut mounted = Mounted::new(&[]);
    mounted.file("file", "");
    let (mut first, mut said) = start(PROGRAM, &["lock", &mounted.text("file")]);
    assert_eq!(said.next().unwrap().unwrap(), "locked");
    let (mut second, mut said) = start(PROGRAM, &["lock", &mounted.text("file")]);
    assert_eq!(mounted.ask("waiting 1"), "done");
    assert_eq!(mounted.ask("stop"), "done");
    assert_eq!(mounted.hear(), "Ok(Stopped)");
    assert_eq!(mounted.ask("waiting 0"), "done");
    assert_eq!(mounted.ask("serve"), "done");
    assert_eq!(mounted.ask("waiting 1"), "done");
    first.kill().unwrap();
    end(first);
    assert_eq!(said.next().unwrap().unwrap(), "locked");
    second.kill().unwrap();
    end(second);
}

#[test]
fn acls_are_judged_and_owners_known() {
    let mounted = Mounted::new(&["acls", "idmapped"]);
    mounted.file("file", "text");
    fs::set_permissions(mounted.path("file"), fs::Permissions::from_mode(0o640)).unwrap();
    fs::set_permissions(mounted.path(""), fs::Permissions::from_mode(0o777)).unwrap();
    let as_nobody = |program: &str, name: &str| {
        let who = ["--reuid=65534", "--regid=65534", "--clear-groups"];
        let output =
            Command::new("setpriv").args(who).arg(program).arg(mounted.path(name)).output();
        output.unwrap().status.success()
    };
    assert!(!as_nobody("cat", "file"));
    run("setfacl", &["-m", "u:65534:r", &mounted.text("file")]);
    assert!(as_nobody("cat", "file"));
    assert!(as_nobody("mkdir", "new"));
    let new = fs::metadata(mounted.path("new")).unwrap();
    assert_eq!((new.uid(), new.gid()), (65534, 65534));
}
