//! Calls on a mount that fail or are killed halfway must not destroy other data.

use anyhow::Result;
use nacre_tests::cluster::{Cluster, wait_for};
use nacre_tests::files::{Mounted, restart_mds, with_files};
use std::fs::{self, File};
use std::io::Write as _;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

fn signal_osds(cluster: &Cluster, signal: i32) -> Result<()> {
    (0..3).try_for_each(|id| cluster.signal(&format!("osd.{id}"), signal))
}

/// Stops the OSDs, and kills a command that then waits for them. The OSDs stay stopped.
fn kill_halfway(cluster: &Cluster, command: &[&str], path: &Path) -> Result<()> {
    signal_osds(cluster, libc::SIGSTOP)?;
    let status =
        Command::new("timeout").args(["--signal=KILL", "1"]).args(command).arg(path).status();
    assert!(!status?.success());
    Ok(())
}

#[test]
fn a_killed_truncation_does_not_undo_a_later_write() -> Result<()> {
    with_files(|cluster| {
        let (one, other) = (Mounted::new(cluster, "one")?, Mounted::new(cluster, "two")?);
        let mut file = File::options().create(true).append(true).open(one.path("big"))?;
        file.write_all(&vec![1; 9 << 20])?;
        file.sync_all()?;
        kill_halfway(cluster, &["truncate", "--size=1M"], &one.path("big"))?;
        let append =
            std::thread::spawn(move || file.write_all(b"x").and_then(|()| file.sync_all()));
        std::thread::sleep(Duration::from_millis(500));
        signal_osds(cluster, libc::SIGCONT)?;
        append.join().expect("no panic")?;
        let content = fs::read(other.path("big"))?;
        assert!([(1 << 20) + 1, (9 << 20) + 1].contains(&content.len()));
        assert_eq!(content.last(), Some(&b'x'));
        Ok(())
    })
}

#[test]
fn a_killed_hole_punch_does_not_bring_old_data_back() -> Result<()> {
    with_files(|cluster| {
        let (one, other) = (Mounted::new(cluster, "one")?, Mounted::new(cluster, "two")?);
        let (file, at) = (File::create(one.path("file"))?, 5 << 20);
        file.write_all_at(&vec![b'a'; 9 << 20], 0)?;
        file.sync_all()?;
        file.write_all_at(b"b", at)?;
        kill_halfway(cluster, &["fallocate", "-p", "-o", "4096", "-l", "8M"], &one.path("file"))?;
        signal_osds(cluster, libc::SIGCONT)?;
        file.sync_all()?;
        assert_ne!(fs::read(other.path("file"))?[at as usize], b'a');
        Ok(())
    })
}

#[test]
fn a_failed_direct_write_does_not_cut_off_another_mounts_data() -> Result<()> {
    with_files(|cluster| {
        let (one, other) = (Mounted::new(cluster, "one")?, Mounted::new(cluster, "two")?);
        let mut options = File::options();
        let file =
            options.write(true).create(true).custom_flags(libc::O_DIRECT).open(one.path("f"))?;
        fs::write(other.path("f"), vec![7; 2 << 20])?;
        cluster.nacre(&["pool", "set", "files.data", "quota_max_bytes", "1048576"])?;
        wait_for("the pool to be full", Duration::from_secs(60), || {
            Ok(fs::write(one.path("probe"), "x").is_err())
        })?;
        assert!(file.write_all_at(&[1; 4096], 1 << 30).is_err());
        assert_eq!(fs::metadata(other.path("f"))?.len(), 2 << 20);
        file.set_len(0)?;
        assert_eq!(fs::metadata(other.path("f"))?.len(), 0);
        Ok(())
    })
}

#[test]
#[allow(unsafe_code)]
fn a_direct_write_from_a_bad_buffer_does_not_cut_off_another_mounts_data() -> Result<()> {
    with_files(|cluster| {
        let (one, other) = (Mounted::new(cluster, "one")?, Mounted::new(cluster, "two")?);
        let mut options = File::options();
        let file =
            options.write(true).create(true).custom_flags(libc::O_DIRECT).open(one.path("f"))?;
        fs::write(other.path("f"), [7; 8192])?;
        // SAFETY: the kernel checks the address, and nothing is mapped there.
        let written = unsafe { libc::pwrite(file.as_raw_fd(), std::ptr::null(), 4096, 1 << 20) };
        assert_eq!((written, fs::metadata(other.path("f"))?.len()), (-1, 8192));
        fs::write(other.path("f"), [7; 9000])?;
        file.set_len(8192)?;
        assert_eq!(fs::metadata(other.path("f"))?.len(), 8192);
        Ok(())
    })
}

#[test]
fn a_refused_write_is_not_read_back() -> Result<()> {
    with_files(|cluster| {
        let mount = Mounted::new(cluster, "one")?;
        fs::write(mount.path("f"), [b'a'; 8192])?;
        let file = File::options().read(true).write(true).open(mount.path("f"))?;
        cluster.nacre(&["pool", "set", "files.data", "quota_max_bytes", "1"])?;
        wait_for("the pool to be full", Duration::from_secs(60), || {
            Ok(fs::write(mount.path("probe"), "x").is_err())
        })?;
        assert!(file.write_all_at(&[b'b'; 8192], 0).is_err());
        let mut read = [0; 8192];
        file.read_exact_at(&mut read, 0)?;
        assert!(read == [b'a'; 8192]);
        Ok(())
    })
}

#[test]
fn synced_and_closed_files_survive_their_mount_and_the_mds() -> Result<()> {
    with_files(|cluster| {
        cluster.line("fs subvolume create files a --size 1G")?;
        let writer = Mounted::subvolume(cluster, "writer", "a")?;
        let mut log = File::options().create(true).append(true).open(writer.path("log"))?;
        let records: Vec<u8> = (0..50_000).map(|at| (at % 251) as u8).collect();
        for record in records.chunks(1000) {
            log.write_all(record)?;
            log.sync_all()?;
        }
        fs::write(writer.path("closed"), "closed")?;
        let modified = log.metadata()?.modified()?;
        writer.kill()?;
        restart_mds(cluster)?;

        // The snapshot is the first to need these files.
        cluster.line("fs subvolume snapshot create files a s")?;
        cluster.line("fs subvolume snapshot clone files a s b")?;
        for (name, subvolume) in [("source", "a"), ("clone", "b")] {
            let mount = Mounted::subvolume(cluster, name, subvolume)?;
            assert_eq!(mount.number(".", "nacre.dir.rbytes")?, 50_006, "{name}");
            assert!(fs::read(mount.path("log"))? == records, "{name}");
            assert_eq!(fs::metadata(mount.path("log"))?.modified()?, modified, "{name}");
            mount.sh("truncate -s 8 closed; printf x >> closed")?;
            assert_eq!(fs::read(mount.path("closed"))?, b"closed\0\0x", "{name}");
        }
        cluster.line("fs scrub start files --all").map(drop)
    })
}
