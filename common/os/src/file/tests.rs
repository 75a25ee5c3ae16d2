//! Tests of atomic file replacement, in temporary directories.

use super::*;
use std::os::unix::fs::{chown, symlink};
use std::process::Command;
use tempfile::{TempDir, tempdir};

/// A directory with one file that contains `old`.
fn old_file() -> (TempDir, PathBuf) {
    let dir = tempdir().unwrap();
    let path = dir.path().join("file");
    fs::write(&path, "old").unwrap();
    (dir, path)
}

fn names(dir: &TempDir) -> Vec<OsString> {
    let entries = fs::read_dir(dir).unwrap();
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    names
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().mode() & 0o7777
}

fn start(path: &Path, content: &str) -> Replacement {
    let new = Replacement::create(path, Access::Private).unwrap();
    new.file().write_all(content.as_bytes()).unwrap();
    new
}

#[test]
fn the_content_changes_only_at_the_commit() {
    let (dir, path) = old_file();
    drop(start(&path, "dropped"));
    start(&path, "unwanted").commit_if(|| Ok(false)).unwrap();
    start(&path, "failed").commit_if(|| Err(ErrorKind::Other.into())).unwrap_err();
    assert_eq!(names(&dir), ["file"]);
    let new = start(&path, "new");
    assert_eq!(fs::read(&path).unwrap(), b"old");
    new.commit().unwrap();
    assert_eq!(fs::read(&path).unwrap(), b"new");
    assert_eq!(names(&dir), ["file"]);
}

#[test]
fn the_mode_is_final_before_anything_is_written() {
    let (_dir, path) = old_file();
    let by_umask = mode(&path);
    fs::set_permissions(&path, Permissions::from_mode(0o440)).unwrap();
    let old = fs::metadata(&path).unwrap();
    for (access, wanted) in [
        (Access::Private, 0o600),
        (Access::Umask, by_umask),
        (Access::Mode(0o666), 0o666),
        (Access::Like(&old), 0o440),
    ] {
        let new = Replacement::create(&path, access).unwrap();
        assert_eq!(mode(&new.temporary), wanted, "{access:?}");
        new.commit().unwrap();
        assert_eq!(mode(&path), wanted, "{access:?}");
    }
}

#[test]
fn the_owner_is_kept() {
    let (_dir, path) = old_file();
    // Only root can give a file away. For other users the test covers their own IDs.
    let _ = chown(&path, Some(1234), Some(5678));
    let old = fs::metadata(&path).unwrap();
    replace(&path, b"new", Access::Like(&old)).unwrap();
    let new = fs::metadata(&path).unwrap();
    assert_eq!((new.uid(), new.gid()), (old.uid(), old.gid()));
    assert_ne!(new.ino(), old.ino());
}

#[test]
fn a_symbolic_link_is_not_followed() {
    let (dir, path) = old_file();
    let link = dir.path().join("link");
    symlink(&path, &link).unwrap();
    replace(&link, b"new", Access::Private).unwrap();
    assert!(!link.is_symlink());
    assert_eq!(fs::read(&path).unwrap(), b"old");
}

#[test]
fn a_failed_rename_leaves_no_temporary_file() {
    let dir = tempdir().unwrap();
    let path = dir.path().join("directory");
    fs::create_dir(&path).unwrap();
    for write in [replace, replace_unsynced] {
        let error = write(&path, b"new", Access::Private).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::IsADirectory);
        assert_eq!(names(&dir), ["directory"]);
    }
}

/// A file size limit fails a write halfway, as a full disk does. It applies to a whole process, so
/// the test runs itself again under the limit.
#[test]
fn a_failed_write_leaves_the_old_content() {
    const LIMITED: &str = "NACRE_TEST_FILE_SIZE_IS_LIMITED";
    if std::env::var_os(LIMITED).is_none() {
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"trap '' XFSZ; ulimit -f 1; exec "$0" --exact "$1""#]);
        shell.arg(std::env::current_exe().unwrap());
        shell.arg("file::tests::a_failed_write_leaves_the_old_content").env(LIMITED, "1");
        let output = String::from_utf8(shell.output().unwrap().stdout).unwrap();
        assert!(output.contains("ok. 1 passed"), "{output}");
        return;
    }
    let (dir, path) = old_file();
    for write in [replace, replace_unsynced] {
        let error = write(&path, &[0; 4096], Access::Private).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::FileTooLarge);
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert_eq!(names(&dir), ["file"]);
    }
}

#[test]
fn only_the_files_of_killed_writers_are_removed() {
    let (dir, path) = old_file();
    let others = [".file.1.new", ".other.0123456789abcdef.new", "file.new"];
    for name in others.iter().chain(&[".file.0123456789abcdef.new"]) {
        fs::write(dir.path().join(name), "").unwrap();
    }
    let slow = start(&path, "slow");
    replace(&path, b"fast", Access::Private).unwrap();
    slow.commit().unwrap();
    assert_eq!(fs::read(&path).unwrap(), b"slow");
    assert_eq!(names(&dir), [others[0], others[1], "file", others[2]]);
}

#[test]
fn concurrent_writers_all_succeed_and_never_mix() {
    let (dir, path) = old_file();
    std::thread::scope(|scope| {
        for writer in 0..4 {
            let path = &path;
            scope.spawn(move || {
                for _ in 0..200 {
                    replace_unsynced(path, &[writer; 10_000], Access::Private).unwrap();
                    let read = fs::read(path).unwrap();
                    assert!(read == [read[0]; 10_000]);
                }
            });
        }
    });
    assert_eq!(names(&dir), ["file"]);
}

#[test]
fn every_legal_name_works() {
    let dir = tempdir().unwrap();
    for name in [&[b'a'; 255][..], "€".repeat(85).as_bytes(), &[0xff; 255], b".a"] {
        let path = dir.path().join(OsStr::from_bytes(name));
        replace(&path, b"new", Access::Private).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
    }
    assert_eq!(directory(Path::new("file")), Path::new("."));
    let error = replace(&dir.path().join(".."), b"", Access::Private).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
}
