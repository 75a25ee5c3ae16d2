//! A daemon that dies and one that takes over, with a real keeper on a real socket.

use super::*;
use rustix::fs::{MemfdFlags, memfd_create};

#[test]
fn what_was_left_is_found_by_the_next() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("keep.sock");
    let (ready, listening) = std::sync::mpsc::channel();
    let at = path.clone();
    std::thread::spawn(move || keep(&at, || ready.send(()).unwrap()).map(|never| match never {}));
    listening.recv().unwrap();
    let file = memfd_create("kept", MemfdFlags::CLOEXEC).unwrap();
    rustix::io::write(&file, b"hel").unwrap();
    let (first, found) = Keeper::connect(&path).unwrap();
    assert!(found.is_empty());
    first.write(file.as_fd(), b"lo").unwrap().unwrap();
    let directory = std::fs::File::open(folder.path()).unwrap();
    let refused = first.write(directory.as_fd(), b"x").unwrap().unwrap_err();
    assert_eq!(Errno::from_io_error(&refused), Some(Errno::BADF));
    first.keep("one", file.as_fd()).unwrap();
    first.keep("two", file.as_fd()).unwrap();
    first.forget("two").unwrap();
    drop((first, file));
    let (_second, found) = Keeper::connect(&path).unwrap();
    assert_eq!(found.keys().collect::<Vec<_>>(), ["one"]);
    let mut buffer = [0; 5];
    rustix::io::pread(&found["one"], &mut buffer, 0).unwrap();
    assert_eq!(&buffer, b"hello");
    let error = keep(&path, || ()).map(|never| match never {}).unwrap_err();
    assert!(matches!(error, KeepError::InUse { .. }), "{error}");
}
