//! Everything that was fsynced is read back from every kind of volume and clone.

use crate::csi::kubelet::*;
use anyhow::{Context as _, Result, ensure};
use nacre_csi::proto::*;
use nacre_tests::cluster::says;
use nacre_tests::tool::run;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::{FileExt as _, FileTypeExt as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use tonic::Code;

const BYTES: i64 = 320 * MIB;
const FILES: u8 = 20;
const FILE_BYTES: usize = 8192;

fn is_raw(path: &Path) -> Result<bool> {
    Ok(fs::metadata(path)?.file_type().is_block_device())
}

fn content(batch: u8, index: u8) -> Vec<u8> {
    [batch + 1, index].repeat(FILE_BYTES / 2)
}

fn offset(batch: u8, index: u8) -> u64 {
    u64::from(batch * FILES + index) << 20
}

/// Writes and fsyncs a batch of files, or of blocks on a raw device. No `syncfs`: the metadata
/// stays in the journal.
fn write(path: &Path, batch: u8) -> Result<()> {
    for index in 0..FILES {
        let (file, at): (File, u64) = match is_raw(path)? {
            true => (File::options().write(true).open(path)?, offset(batch, index)),
            false => (File::create(path.join(format!("{batch}-{index}")))?, 0),
        };
        file.write_all_at(&content(batch, index), at)?;
        file.sync_all()?;
    }
    Ok(File::open(path)?.sync_all()?)
}

/// The path must have exactly the first `batches` batches.
fn verify(path: &Path, batches: u8) -> Result<()> {
    for (batch, index) in (0..=batches).flat_map(|one| (0..FILES).map(move |index| (one, index))) {
        let found: Option<Vec<u8>> = if is_raw(path)? {
            let mut bytes: Vec<u8> = vec![0; FILE_BYTES];
            File::open(path)?.read_exact_at(&mut bytes, offset(batch, index))?;
            Some(bytes).filter(|bytes| bytes.iter().any(|byte| *byte != 0))
        } else {
            fs::read(path.join(format!("{batch}-{index}"))).ok()
        };
        let expected: Option<Vec<u8>> = (batch < batches).then(|| content(batch, index));
        let length: Option<usize> = found.as_ref().map(Vec::len);
        ensure!(found == expected, "{batch}-{index} is wrong: {length:?} bytes");
    }
    Ok(())
}

fn verify_read_only(path: &Path, batches: u8) -> Result<()> {
    ensure!(write(path, batches).is_err(), "a read-only volume took a write");
    verify(path, batches)
}

fn size(path: &Path) -> Result<u64> {
    if is_raw(path)? {
        return Ok(std::io::Seek::seek(&mut File::open(path)?, std::io::SeekFrom::End(0))?);
    }
    let space = rustix::fs::statvfs(path)?;
    Ok(space.f_blocks * space.f_frsize)
}

/// A mounted ext4 grows only for a process with `CAP_SYS_RESOURCE`, which some sandboxes drop.
fn can_grow(kind: &str) -> Result<bool> {
    let status: String = fs::read_to_string("/proc/self/status")?;
    let rights = status.lines().find_map(|line| line.strip_prefix("CapEff:")).context("no caps")?;
    Ok(kind != "ext4" || u64::from_str_radix(rights.trim(), 16)? & (1 << 24) != 0)
}

fn every_kind_of_volume(kind: &str) -> Result<()> {
    let Some(site) = Site::up()? else { return Ok(()) };
    let node: Node<'_> = site.node("a")?;
    let (writing, reading) = (usage(kind, RWO), usage(kind, ROX));
    let mut live: Vec<(Volume, PathBuf)> = Vec::new();
    for name in ["first", "second"] {
        let volume: Volume = site.create(name, BYTES, &writing, None)?;
        node.stage(&volume, &writing)?;
        let path: PathBuf = node.publish(&volume, &writing, name, false)?;
        verify(&path, 0)?;
        write(&path, 0)?;
        live.push((volume, path));
    }
    let (first, path): &(Volume, PathBuf) = &live[0];
    // Each source with the number of batches in it. The volumes stay mounted.
    let mut sources: Vec<(ContentSource, u8)> = vec![(site.snapshot(first, "snapshot")?, 1)];
    write(path, 1)?;
    let request: CreateGroupSnapshotRequest = CreateGroupSnapshotRequest {
        name: "group".into(),
        source_volume_ids: live.iter().map(|(volume, _)| volume.volume_id.clone()).collect(),
        parameters: Map::new(),
    };
    let group: GroupSnapshotResponse =
        site.call("GroupController/CreateVolumeGroupSnapshot", request)?;
    for member in group.group_snapshot.context("no group")?.snapshots {
        let batches: u8 = if member.source_volume_id == first.volume_id { 2 } else { 1 };
        sources.push((from_snapshot(member), batches));
    }
    write(path, 2)?;
    sources.push((from_volume(first), 3));
    assert_eq!(sources.len(), 4);

    for (number, (source, batches)) in sources.into_iter().enumerate() {
        let copy: Volume =
            site.create(&format!("ro-{number}"), BYTES, &reading, Some(source.clone()))?;
        node.pod(&copy, &reading, |path| verify_read_only(path, batches))
            .with_context(|| format!("read-only volume from source {number}"))?;
        let copy: Volume = site.create(&format!("rw-{number}"), BYTES, &writing, Some(source))?;
        node.pod(&copy, &writing, |copy| {
            verify(copy, batches)?;
            if kind == "btrfs" {
                assert_ne!(uuid(copy)?, uuid(path)?, "before Linux 6.7 this would not mount");
            }
            write(copy, batches)
        })
        .with_context(|| format!("writable volume from source {number}"))?;
        node.pod(&copy, &reading, |path| verify_read_only(path, batches + 1))?;
    }

    site.expand(first, 2 * BYTES)?;
    if can_grow(kind)? {
        node.expand(first, path)?;
        assert!(size(path)? > BYTES as u64 * 3 / 2);
    } else {
        eprintln!("skipped: growing a mounted ext4 needs CAP_SYS_RESOURCE");
    }
    write(path, 3)?;
    for ((volume, _), (pod, batches)) in live.iter().zip([("first", 4), ("second", 1)]) {
        node.unpublish(volume, pod)?;
        node.unstage(volume)?;
        node.pod(volume, &writing, |path| verify(path, batches))?;
        node.pod(volume, &reading, |path| verify_read_only(path, batches))?;
    }
    assert_eq!(node.devices()?, [Value::Null; 0]);
    site.cluster.assert_no_panic()
}

/// The UUID on the device of a mounted file system.
fn uuid(path: &Path) -> Result<String> {
    let device: String = run(Command::new("findmnt").args(["-nvo", "SOURCE"]).arg(path))?;
    run(Command::new("blkid").args(["-p", "-s", "UUID", "-o", "value", device.trim()]))
}

#[test]
fn ext4_is_read_back_from_every_kind_of_volume() -> Result<()> {
    every_kind_of_volume("ext4")
}

#[test]
fn xfs_is_read_back_from_every_kind_of_volume() -> Result<()> {
    every_kind_of_volume("xfs")
}

#[test]
fn btrfs_is_read_back_from_every_kind_of_volume() -> Result<()> {
    every_kind_of_volume("btrfs")
}

#[test]
fn a_raw_device_is_read_back_from_every_kind_of_volume() -> Result<()> {
    every_kind_of_volume("raw")
}

/// Creates a volume with one batch, and leaves it staged.
fn in_use(site: &Site, node: &Node<'_>, kind: &str) -> Result<Volume> {
    let volume: Volume = site.create(kind, BYTES, &usage(kind, RWO), None)?;
    write(&node.stage(&volume, &usage(kind, RWO))?, 0)?;
    Ok(volume)
}

#[test]
fn several_nodes_stage_a_dirty_volume_at_once() -> Result<()> {
    let Some(site) = Site::up()? else { return Ok(()) };
    let nodes: [Node<'_>; 3] = [site.node("a")?, site.node("b")?, site.node("c")?];
    for kind in FILE_SYSTEMS {
        let source: Volume = in_use(&site, &nodes[0], kind)?;
        if kind == "btrfs" && !Path::new("/sys/fs/btrfs/features/temp_fsid").exists() {
            eprintln!("skipped: before Linux 6.7 nodes that share a kernel cannot share a btrfs");
            continue;
        }
        let reading: VolumeCapability = usage(kind, ROX);
        let copy: Volume =
            site.create(&format!("{kind}-copy"), BYTES, &reading, Some(from_volume(&source)))?;
        let staged: [Result<PathBuf>; 3] = std::thread::scope(|scope| {
            let stages = nodes.each_ref().map(|node| scope.spawn(|| node.stage(&copy, &reading)));
            stages.map(|stage| stage.join().unwrap())
        });
        for path in staged {
            verify_read_only(&path?, 1).context(kind)?;
        }
        nodes.iter().try_for_each(|node| node.unstage(&copy))?;
        site.delete(&copy)?;
        nodes[0].unstage(&source)?;
    }
    Ok(())
}

#[test]
fn a_reader_gets_what_a_crashed_writer_fsynced() -> Result<()> {
    let Some(site) = Site::up()? else { return Ok(()) };
    let (writer, reader) = (site.node("a")?, site.node("b")?);
    let volumes: [Result<Volume>; 3] = FILE_SYSTEMS.map(|kind| in_use(&site, &writer, kind));
    writer.crash();
    for (kind, volume) in FILE_SYSTEMS.into_iter().zip(volumes) {
        reader.pod(&volume?, &usage(kind, ROX), |path| verify_read_only(path, 1)).context(kind)?;
    }
    Ok(())
}

#[test]
fn an_interrupted_replay_is_finished_or_cleaned_up() -> Result<()> {
    let Some(site) = Site::up()? else { return Ok(()) };
    let mut node: Node<'_> = site.node("a")?;
    let source: Volume = in_use(&site, &node, "ext4")?;
    let reading: VolumeCapability = usage("ext4", ROX);
    for (mounted, retried) in [(false, true), (true, true), (true, false)] {
        let name: String = format!("copy-{mounted}-{retried}");
        let copy: Volume = site.create(&name, BYTES, &reading, Some(from_volume(&source)))?;
        // What a daemon leaves that dies before, or during, the replay's mount.
        let purpose: &str = "journal replay for a claim of Kubernetes";
        let options: Value = json!({ "read_only": false, "shared": false, "purpose": purpose });
        let mut control: UnixStream = UnixStream::connect(node.path("state/node.sock"))?;
        writeln!(
            control,
            "{}",
            json!({ "attach": { "volume": copy.volume_id, "options": options }})
        )?;
        let reply: String = BufReader::new(control).lines().next().context("no reply")??;
        let device: Value = serde_json::from_str::<Value>(&reply)?["Ok"][0]["path"].take();
        if mounted {
            fs::create_dir(node.staging_path(&copy))?;
            run(Command::new("mount")
                .arg(device.as_str().context(reply)?)
                .arg(node.staging_path(&copy)))?;
        }
        node.restart()?;
        if retried {
            verify_read_only(&node.stage(&copy, &reading)?, 1)?;
        }
        node.unstage(&copy)?;
        site.delete(&copy)?;
    }
    node.unstage(&source)
}

#[test]
fn a_journal_that_cannot_be_replayed_is_refused() -> Result<()> {
    let Some(site) = Site::up()? else { return Ok(()) };
    let (writer, reader) = (site.node("a")?, site.node("b")?);
    let volume: Volume = in_use(&site, &writer, "ext4")?;
    site.cluster.nacre(&["image", "snap", "create", "rbd/ext4@now"])?;
    let snapshot: Volume = Volume { volume_id: "rbd/ext4@now".into(), ..Volume::default() };
    let message: String = refused(reader.stage(&snapshot, &usage("", ROX)), Code::InvalidArgument)?;
    says(&message, &["journal", "create a volume from it"])?;
    let message: String =
        refused(reader.stage(&volume, &usage("", ROX)), Code::FailedPrecondition)?;
    says(&message, &["journal", "node serve on a"])?;
    assert_eq!(reader.devices()?, [Value::Null; 0]);
    writer.unstage(&volume)
}

#[test]
fn a_snapshot_handle_never_reaches_the_live_image() -> Result<()> {
    let Some(site) = Site::up()? else { return Ok(()) };
    let node: Node<'_> = site.node("a")?;
    let files: VolumeCapability = usage("ext4", RWO);
    let live: Volume = site.create("db", 16 * MIB, &files, None)?;
    node.pod(&live, &files, |path| Ok(fs::write(path.join("day"), "monday")?))?;
    site.cluster.nacre(&["image", "snap", "create", "rbd/db@monday"])?;
    node.pod(&live, &files, |path| Ok(fs::write(path.join("day"), "today")?))?;
    let handle: Volume = Volume { volume_id: "rbd/db@monday".into(), ..Volume::default() };
    for reply in [
        site.delete(&handle),
        site.expand(&handle, 32 * MIB),
        site.snapshot(&handle, "again").map(drop),
        node.stage(&handle, &files).map(drop),
    ] {
        says(&refused(reply, Code::InvalidArgument)?, &["rbd/db@monday", "snapshot"])?;
    }
    let clone: Volume = site.create("clone", 16 * MIB, &files, Some(from_volume(&handle)))?;
    for (volume, day) in [(&clone, "monday"), (&live, "today")] {
        node.pod(volume, &files, |path| {
            assert_eq!(fs::read_to_string(path.join("day"))?, day);
            Ok(())
        })?;
    }
    Ok(())
}
