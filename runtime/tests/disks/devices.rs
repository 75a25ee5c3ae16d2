//! Devices, small file systems, and who has them open.

use crate::LoopDevice;
use bytes::Bytes;
use nacre_runtime::disk::{DiskRing, FileDisk, OpenDiskError, create_file};
use nacre_runtime::private::check_private;
use nacre_store::{DiskDone, DiskError, DiskRequest, DiskSync};
use nacre_types::Rng;
use std::io::BufRead as _;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

fn scratch() -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data");
    (dir, path)
}

fn on_reactor<T>(work: impl AsyncFnOnce() -> T) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work())
}

fn pattern(seed: u64, length: usize) -> Vec<u8> {
    let mut rng = Rng::new(seed);
    (0..length.div_ceil(8)).flat_map(|_| rng.next_u64().to_le_bytes()).take(length).collect()
}

/// A small tmpfs, unmounted when dropped; `None` without the right to mount.
struct SmallFileSystem(tempfile::TempDir);

impl SmallFileSystem {
    fn mount() -> Option<SmallFileSystem> {
        let dir = tempfile::tempdir().unwrap();
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", "size=1m", "none"])
            .arg(dir.path())
            .stderr(Stdio::null())
            .status();
        if !mounted.is_ok_and(|status| status.success()) {
            eprintln!("skipped: only root can mount");
            return None;
        }
        Some(SmallFileSystem(dir))
    }
}

impl Drop for SmallFileSystem {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg(self.0.path()).status();
    }
}

#[test]
fn a_full_file_system_is_no_space() {
    let Some(small) = SmallFileSystem::mount() else { return };
    let path = small.0.path().join("data");
    assert!(matches!(create_file(&path, 4 << 20), Err(OpenDiskError::NoSpace { .. })));
    // A file with holes, as somebody may have made it.
    std::fs::File::create(&path).unwrap().set_len(4 << 20).unwrap();
    on_reactor(async || {
        let mut ring = DiskRing::start(FileDisk::open(&path).unwrap()).unwrap();
        for token in 0..4 {
            let segments = vec![Bytes::from(vec![9; 512 << 10])];
            ring.push(DiskRequest::Write { token, offset: token << 20, segments });
        }
        let mut full = 0;
        for _ in 0..4 {
            match ring.next_done().await.result {
                Ok(_) => {}
                Err(DiskError::NoSpace) => full += 1,
                Err(other) => panic!("{other}"),
            }
        }
        assert!(full >= 2);
    });
}

#[test]
fn a_block_device_gives_back_what_is_discarded_and_nothing_else() {
    let (_dir, path) = scratch();
    create_file(&path, 8 << 20).unwrap();
    let Some(device) = LoopDevice::attach(&path) else { return };
    let mut disk = FileDisk::open(&device.0).unwrap();
    if disk.discard_granularity().is_none() {
        eprintln!("skipped: this loop device has no discard");
        return;
    }
    let data = pattern(9, 4 << 20);
    disk.write_at(0, &data).unwrap();
    disk.flush().unwrap();
    on_reactor(async || {
        let mut ring = DiskRing::start(disk).unwrap();
        ring.push(DiskRequest::Discard { token: 1, offset: 1 << 20, length: 1 << 20 });
        ring.push(DiskRequest::Discard { token: 2, offset: 2 << 20, length: 64 << 10 });
        assert!(!ring.is_idle(), "a discard is under way until it has ended");
        for token in 1..3 {
            assert_eq!(ring.next_done().await, DiskDone { token, result: Ok(Bytes::new()) });
        }
        assert!(ring.is_idle());
        ring.push(DiskRequest::Discard { token: 3, offset: 8 << 20, length: 64 << 10 });
        assert!(matches!(ring.next_done().await.result, Err(DiskError::OutOfRange { .. })));
        ring.push(DiskRequest::Discard { token: 4, offset: 3 << 20, length: 64 << 10 });
    });
    // The thread has let go of the device.
    let mut disk = FileDisk::open(&device.0).expect("the device is free again");
    let mut expected = data;
    for at in [1 << 20..(2 << 20) + (64 << 10), 3 << 20..(3 << 20) + (64 << 10)] {
        expected[at].fill(0);
    }
    assert_eq!(disk.read_at(0, expected.len()).unwrap(), expected);
}

/// A process that keeps a file locked.
fn lock_elsewhere(path: &Path) -> Child {
    let mut command = Command::new("flock");
    command.args(["--no-fork", "--exclusive"]).arg(path).args([
        "sh",
        "-c",
        "echo locked; exec sleep 600",
    ]);
    let mut holder = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut said = String::new();
    std::io::BufReader::new(holder.stdout.take().unwrap()).read_line(&mut said).unwrap();
    assert_eq!(said, "locked\n");
    holder
}

#[test]
fn who_has_a_file_is_named_and_a_killed_process_is_waited_for() {
    let (_dir, path) = scratch();
    create_file(&path, 1 << 20).unwrap();
    let mut holder = lock_elsewhere(&path);
    let refused = FileDisk::open(&path).err().unwrap().to_string();
    assert!(refused.contains(&format!("in use by process {} (", holder.id())), "{refused}");
    holder.kill().unwrap();
    // Nobody has waited for the process yet, so it has its number and its name still.
    FileDisk::open(&path).unwrap();
    holder.wait().unwrap();
}

#[test]
fn a_closed_disk_is_free_though_children_are_being_started() {
    let (_dir, path) = scratch();
    create_file(&path, 8 << 20).unwrap();
    let device = LoopDevice::attach(&path);
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !stop.load(Ordering::Relaxed) {
                assert!(Command::new("true").status().unwrap().success());
            }
        });
        let opened = (0..300).try_for_each(|_| {
            if let Some(device) = &device {
                drop(FileDisk::open(&device.0)?);
            }
            FileDisk::open(&path).map(drop)
        });
        stop.store(true, Ordering::Relaxed);
        opened.unwrap();
    });
}

#[test]
fn the_command_that_an_error_names_makes_a_path_private() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("it's mine");
    std::fs::write(&path, "key").unwrap();
    for path in [path.as_path(), folder.path()] {
        std::fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap();
        let refused = check_private(path).unwrap_err();
        assert!(
            Command::new("sh").args(["-c", &refused.remedy()]).status().unwrap().success(),
            "{refused}"
        );
        check_private(path).unwrap();
    }
}
