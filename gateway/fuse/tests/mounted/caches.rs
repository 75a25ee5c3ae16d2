//! What the kernel remembers, and how it is made to forget.

use super::{Mounted, end};
use rustix::fs::{Advice, fadvise};
use rustix::mm::{MapFlags, ProtFlags, mmap};
use std::cell::Cell;
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::process::{Command, Stdio};

/// The first page of a file, as long as the process lives.
#[expect(unsafe_code, reason = "there is no safe way to map a file")]
fn map(file: &File) -> &'static [Cell<u8>] {
    let (access, how) = (ProtFlags::READ | ProtFlags::WRITE, MapFlags::SHARED);
    // SAFETY: the page is never unmapped, and cells may change at any time.
    unsafe {
        let start = mmap(std::ptr::null_mut(), 4096, access, how, file, 0).unwrap();
        std::slice::from_raw_parts(start.cast(), 4096)
    }
}

fn text(page: &[Cell<u8>]) -> String {
    page[..4].iter().map(|byte| char::from(std::hint::black_box(byte).get())).collect()
}

/// Ends a stall. The invalidation that it held has its own thread, and so may reply first.
fn release_and_await_invalidation(mounted: &mut Mounted) {
    let mut replies = [mounted.ask("stall"), mounted.hear()];
    replies.sort();
    assert_eq!(replies, ["done", "inval Ok(())"]);
}

#[test]
fn pages_that_are_taken_back_are_written_first() {
    let mut mounted = Mounted::new(&["invalidates"]);
    let node = mounted.file("file", "text, and more");
    let file = File::options().read(true).write(true).open(mounted.path("file")).unwrap();
    let page = map(&file);
    assert_eq!(text(page), "text");
    for round in 0..50 {
        // The kernel may write it back by itself, or not have come to it.
        page[0].set(b'A' + round % 26);
        assert_eq!(mounted.ask(&format!("inval {node}")), "inval Ok(())");
        let reads = mounted.count("read");
        assert_eq!(fs::read(mounted.path("file")).unwrap()[0], b'A' + round % 26);
        assert_eq!(mounted.count("read"), reads + 1);
    }
    page[0].set(b'T');
    assert_eq!(mounted.ask(&format!("inval {node}")), "inval Ok(())");
    assert_eq!(text(page), "Text");

    // Somebody else writes. What is cached stays until it is taken back, in the mapping as well.
    mounted.ask(&format!("write-below {node} 0 TEXt"));
    assert_eq!(text(page), "Text");
    let reads = mounted.count("read");
    assert_eq!(fs::read(mounted.path("file")).unwrap(), b"Text, and more");
    assert_eq!(mounted.count("read"), reads);
    assert_eq!(mounted.ask(&format!("inval {node}")), "inval Ok(())");
    assert_eq!(text(page), "TEXt");
    assert_eq!(fs::read(mounted.path("file")).unwrap(), b"TEXt, and more");
}

/// The kernel waits for the page that a read is to fill, and the server answers others meanwhile.
#[test]
fn a_page_that_is_read_is_waited_for() {
    let mut mounted = Mounted::new(&["invalidates"]);
    let node = mounted.file("file", "text");
    let other = mounted.file("other", "");
    assert_eq!(mounted.ask(&format!("inval {node}")), "inval Ok(())");
    mounted.ask("stall read");
    let reader =
        Command::new("cat").arg(mounted.path("file")).stdout(Stdio::piped()).spawn().unwrap();
    assert_eq!(mounted.ask("waiting 1"), "done");
    mounted.say(&format!("inval {node}"));
    // That one would have come first if the kernel had not to wait.
    assert_eq!(mounted.ask(&format!("inval {other}")), "inval Ok(())");
    assert_eq!(fs::metadata(mounted.path("other")).unwrap().ino(), other);
    release_and_await_invalidation(&mut mounted);
    assert_eq!(reader.wait_with_output().unwrap().stdout, b"text");
}

/// The unmount waits for the dropping of pages, that for a read, and new notifications for the unmount.
#[test]
fn invalidating_attributes_does_not_deadlock_with_an_unmount() {
    let mut mounted = Mounted::new(&["invalidates"]);
    let node = mounted.file("file", "text");
    assert_eq!(mounted.ask(&format!("inval {node}")), "inval Ok(())");
    mounted.ask("stall read");
    fadvise(File::open(mounted.path("file")).unwrap(), 0, None, Advice::WillNeed).unwrap();
    assert_eq!(mounted.ask("waiting 1"), "done");
    mounted.say(&format!("inval {node}"));
    let invalidate = format!("inval-attributes {node}");
    assert_eq!(mounted.ask(&invalidate), "done");

    let path = mounted.folder.path();
    let mut unmount = Command::new("umount").arg("--lazy").arg(path).spawn().unwrap();
    let stat = format!("/proc/{}/stat", unmount.id());
    // If it overtakes the notification, the server ends and its replies are of no interest.
    let mut input = mounted.server.stdin.take().unwrap();
    let mut blocked = 0;
    while blocked < 10 && unmount.try_wait().unwrap().is_none() {
        blocked += u32::from(fs::read_to_string(&stat).unwrap().contains(") D "));
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
    let _ = writeln!(input, "{invalidate}\nstall");
    assert!(end(unmount).success());
}

#[test]
fn changed_files_are_seen_without_being_told() {
    let mounted = Mounted::new(&[]);
    mounted.file("file", "text");
    let file = File::options().read(true).write(true).open(mounted.path("file")).unwrap();
    let page = map(&file);
    file.write_at(b"T", 0).unwrap();
    assert_eq!(text(page), "Text");
    page[3].set(b'T');
    assert_eq!(fs::read(mounted.path("file")).unwrap(), b"TexT");
    file.set_len(1).unwrap();
    assert_eq!(fs::read(mounted.path("file")).unwrap(), b"T");
}

#[test]
fn a_name_that_is_taken_back_is_looked_up_again() {
    let mut mounted = Mounted::new(&[]);
    fs::create_dir(mounted.path("directory")).unwrap();
    let directory = fs::metadata(mounted.path("directory")).unwrap().ino();
    let node = mounted.file("directory/a", "text");
    mounted.ask(&format!("rename-below {directory} a b"));
    assert!(!mounted.path("directory/a").exists());
    assert_eq!(fs::metadata(mounted.path("directory/b")).unwrap().ino(), node);
}

/// So a truncation may not wait for whoever waits for the pages.
#[test]
fn a_truncation_holds_back_mapped_pages() {
    let mut mounted = Mounted::new(&["invalidates"]);
    let node = mounted.file("file", "text, and more");
    let other = mounted.file("other", "");
    let file = File::options().read(true).write(true).open(mounted.path("file")).unwrap();
    let page = map(&file);
    mounted.ask("stall truncate");
    let truncation = std::thread::spawn(move || file.set_len(4));
    assert_eq!(mounted.ask("waiting 1"), "done");
    page[0].set(b'T');
    mounted.say(&format!("inval {node}"));
    // That one would have come first if the kernel had not to wait.
    assert_eq!(mounted.ask(&format!("inval {other}")), "inval Ok(())");
    release_and_await_invalidation(&mut mounted);
    truncation.join().unwrap().unwrap();
    assert_eq!(fs::read(mounted.path("file")).unwrap(), b"Text");
}

#[test]
fn what_is_appended_goes_behind_what_others_have_appended() {
    let mut mounted = Mounted::new(&["invalidates"]);
    let node = mounted.file("log", "one ");
    let mut file = File::options().read(true).append(true).open(mounted.path("log")).unwrap();
    let mut text = String::new();
    file.read_to_string(&mut text).unwrap();
    mounted.ask(&format!("write-below {node} 4 other"));
    file.write_all(b" two").unwrap();
    assert_eq!(mounted.count("moved"), 1);
    assert_eq!(mounted.ask(&format!("inval {node}")), "inval Ok(())");
    assert_eq!(fs::read(mounted.path("log")).unwrap(), b"one other two");
}
