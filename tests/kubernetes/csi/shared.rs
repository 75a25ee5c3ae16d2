//! Shared volumes: subvolumes that several nodes write at once.

use crate::csi::kubelet::*;
use anyhow::{Context as _, Result};
use nacre_csi::proto::*;
use nacre_tests::cluster::{says, wait_for};
use nacre_tests::tool::run;
use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tonic::Code;

const TIMEOUT: Duration = Duration::from_secs(180);

fn rwx(flags: &[&str]) -> VolumeCapability {
    let mount_flags = flags.iter().map(|&flag| flag.into()).collect();
    let mount = MountVolume { mount_flags, ..MountVolume::default() };
    let access_type = Some(AccessType::Mount(mount));
    VolumeCapability { access_type, ..usage("", Mode::MultiNodeMultiWriter) }
}

/// A claim of 8 MiB in a class with `fsName: files` and these parameters.
fn claim(name: &str, class: &[(&str, &str)], from: Option<ContentSource>) -> CreateVolumeRequest {
    let class = [("fsName", "files")].into_iter().chain(class.iter().copied());
    CreateVolumeRequest {
        name: name.into(),
        capacity_range: Some(CapacityRange { required_bytes: 8 * MIB, limit_bytes: 0 }),
        volume_capabilities: vec![rwx(&[])],
        parameters: class.map(|(key, value)| (key.into(), value.into())).collect(),
        volume_content_source: from.map(|one| VolumeContentSource { r#type: Some(one) }),
        ..CreateVolumeRequest::default()
    }
}

/// Total and used bytes; zeroes if the mount was too slow to report them.
fn space(node: &Node<'_>, volume: &Volume, path: &Path) -> Result<(i64, i64)> {
    let request = NodeGetVolumeStatsRequest {
        volume_id: volume.volume_id.clone(),
        volume_path: text(path),
        ..NodeGetVolumeStatsRequest::default()
    };
    let reply: NodeGetVolumeStatsResponse = node.call("Node/NodeGetVolumeStats", request)?;
    reply.usage.first().map(|bytes| (bytes.total, bytes.used)).context("no usage")
}

fn expect_state(node: &Node<'_>, volume: &Volume, expected: &str) -> Result<()> {
    node.pod(volume, &usage("", ROX), |pod| {
        assert_eq!(fs::read_to_string(pod.join("state"))?, expected);
        let refused = fs::write(pod.join("state"), "").unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ReadOnlyFilesystem);
        Ok(())
    })
}

#[test]
fn two_nodes_write_one_volume_within_its_size() -> Result<()> {
    let Some(site) = Site::with_file_system()? else { return Ok(()) };
    let (mut a, b) = (site.node("a")?, site.node("b")?);
    let volume = site.create_with(claim("web", &[("gid", "7"), ("mode", "2770")], None))?;
    let mount = rwx(&["noexec"]);
    for node in [&a, &b, &a] {
        node.stage(&volume, &mount)?;
        node.publish(&volume, &mount, "pod", false)?;
    }
    let (on_a, on_b) = (a.path("pod"), b.path("pod"));
    let root = fs::metadata(&on_b)?;
    assert_eq!((root.gid(), root.mode() & 0o7777), (7, 0o2770));
    refused(a.stage(&volume, &rwx(&[])), Code::AlreadyExists)?;
    refused(a.publish(&volume, &rwx(&["suid"]), "other", false), Code::AlreadyExists)?;
    let reader = a.publish(&volume, &mount, "reader", true)?;
    let line = format!("{} ro,nosuid,nodev,noexec", reader.display());
    says(&fs::read_to_string("/proc/self/mountinfo")?, &[&line])?;

    // With no file open: a child of this process would close it, and wait for the daemon.
    fs::write(on_a.join("log"), "a")?;
    a.restart()?;
    for (pod, mark) in [(&on_a, b"b"), (&on_b, b"c")] {
        File::options().append(true).open(pod.join("log"))?.write_all(mark)?;
    }
    assert_eq!(fs::read_to_string(reader.join("log"))?, "abc");
    fs::write(on_b.join("log"), "")?;

    let fill = || fs::write(on_b.join("large"), vec![1; 12 << 20]);
    assert_eq!(fill().unwrap_err().kind(), ErrorKind::QuotaExceeded);
    site.expand(&volume, 16 * MIB)?;
    site.expand(&volume, MIB)?;
    fill()?;
    wait_for("the statistics", TIMEOUT, || Ok(space(&a, &volume, &on_a)? == (16 * MIB, 12 * MIB)))?;

    says(&refused(site.delete(&volume), Code::FailedPrecondition)?, &["mounted"])?;
    a.unpublish(&volume, "reader")?;
    for node in [&a, &b, &a] {
        node.unpublish(&volume, "pod")?;
        node.unstage(&volume)?;
    }
    site.delete(&volume)?;
    site.delete(&volume)?;
    says(&refused(a.stage(&volume, &mount), Code::NotFound)?, &["fs trash ls"])?;
    site.cluster.line("fs trash restore files web")?;
    let by_name = Volume { volume_id: "fs:files/web".into(), ..Volume::default() };
    a.stage(&by_name, &mount)?;
    a.publish(&by_name, &mount, "old", false)?;

    // The mount dies with both processes. The kubelet only publishes it for the next pod.
    a.end_daemon(libc::SIGKILL)?;
    a.restart_keeper()?;
    a.restart()?;
    let pod = a.publish(&by_name, &mount, "new", false)?;
    assert!(fs::read(pod.join("large"))? == vec![1; 12 << 20]);
    ["old", "new"].iter().try_for_each(|pod| a.unpublish(&by_name, pod))?;

    // An attempt to mount it again can fail after the dead mount is gone.
    run(Command::new("umount").arg(a.staging_path(&by_name)))?;
    assert!(a.publish(&by_name, &mount, "last", false)?.join("large").exists());
    a.unpublish(&by_name, "last")?;
    a.unstage(&by_name)
}

#[test]
fn snapshots_and_clones_outlive_their_volume_and_leave_nothing() -> Result<()> {
    let Some(site) = Site::with_file_system()? else { return Ok(()) };
    let node = site.node("a")?;
    let create = |name, from| site.create_with(claim(name, &[("deletion", "now")], from));
    let volume = create("a name/with é", None)?;
    let staged = node.stage(&volume, &rwx(&[]))?;
    fs::write(staged.join("state"), "monday")?;
    let snapshot = site.snapshot(&volume, "monday")?;
    fs::write(staged.join("state"), "tuesday")?;
    assert_eq!(site.snapshot(&volume, "monday")?, snapshot);
    let clone = create("clone", Some(from_volume(&volume)))?;
    fs::write(staged.join("state"), "wednesday")?;
    assert_eq!(fs::read_dir(staged.join(".snap"))?.count(), 1);
    let removed = fs::remove_dir(staged.join(".snap/monday"));
    assert_eq!(removed.unwrap_err().kind(), ErrorKind::PermissionDenied);
    fs::create_dir(staged.join(".snap/mine"))?;
    refused(site.snapshot(&volume, "mine"), Code::AlreadyExists)?;
    refused(site.snapshot(&clone, "monday"), Code::AlreadyExists)?;
    node.unstage(&volume)?;
    site.delete(&volume)?;
    let trash = || site.cluster.line("--json fs trash ls files");
    wait_for("the purge", TIMEOUT, || Ok(trash()?.contains("retained")))?;

    assert_eq!(create("clone", Some(from_volume(&volume)))?, clone);
    let restored = create("restored", Some(snapshot.clone()))?;
    let ContentSource::Snapshot(SnapshotSource { snapshot_id }) = snapshot.clone() else {
        unreachable!()
    };
    let mistaken = Volume { volume_id: snapshot_id.clone(), ..Volume::default() };
    refused(site.delete(&mistaken), Code::InvalidArgument)?;
    site.call::<()>("Controller/DeleteSnapshot", DeleteSnapshotRequest { snapshot_id })?;
    refused(create("late", Some(snapshot)), Code::NotFound)?;
    for (volume, state) in [(restored, "monday"), (clone, "tuesday")] {
        expect_state(&node, &volume, state)?;
        site.delete(&volume)?;
    }
    wait_for("an empty trash", TIMEOUT, || Ok(!trash()?.contains("\"id\"")))
}

#[test]
fn bad_claims_are_refused_and_lists_have_both_kinds() -> Result<()> {
    let Some(site) = Site::with_file_system()? else { return Ok(()) };
    let image = site.create("image", MIB, &usage("raw", RWO), None)?;
    let one = site.create_with(claim("one", &[("pool", "files.data")], None))?;
    let two = site.create_with(claim("two", &[], None))?;
    let bad = |class| claim("bad", &[class], None);
    let used_as =
        |usage| CreateVolumeRequest { volume_capabilities: vec![usage], ..claim("bad", &[], None) };
    for (request, message) in [
        (bad(("pool", "rbd")), "files.data"),
        (bad(("mode", "888")), "octal"),
        (bad(("uid", "-1")), "user ID"),
        (used_as(usage("raw", RWO)), "not a raw device"),
        (used_as(usage("ext4", RWO)), "cannot be formatted"),
        (used_as(rwx(&["sync"])), "not a mount option"),
        (claim("bad", &[], Some(from_volume(&image))), "source's StorageClass"),
        (CreateVolumeRequest { parameters: Map::new(), ..used_as(rwx(&[])) }, "fsName"),
    ] {
        says(&refused(site.create_with(request), Code::InvalidArgument)?, &[message])?;
    }
    says(
        &refused(site.create_with(bad(("fsName", "nope"))), Code::NotFound)?,
        &["no file system"],
    )?;
    site.cluster.line("fs subvolume create files team --size 8M")?;
    for name in ["team", "one"] {
        refused(site.create_with(claim(name, &[], None)), Code::AlreadyExists)?;
    }
    let group = CreateGroupSnapshotRequest {
        name: "group".into(),
        source_volume_ids: vec![image.volume_id.clone(), one.volume_id.clone()],
        ..CreateGroupSnapshotRequest::default()
    };
    let taken = site.call::<()>("GroupController/CreateVolumeGroupSnapshot", group);
    refused(taken, Code::FailedPrecondition)?;

    let list = |max_entries| {
        let (mut volumes, mut starting_token) = (Vec::new(), String::new());
        loop {
            let request = ListVolumesRequest { max_entries, starting_token };
            let page: ListVolumesResponse = site.call("Controller/ListVolumes", request)?;
            assert!(page.entries.len() <= max_entries as usize);
            volumes.extend(page.entries.into_iter().filter_map(|entry| entry.volume));
            if page.next_token.is_empty() {
                return anyhow::Ok(volumes);
            }
            starting_token = page.next_token;
        }
    };
    let all = [image, one, two];
    for max_entries in 1..=4 {
        assert_eq!(list(max_entries)?, all);
    }

    // Without the right, a deletion must fail rather than count as done.
    let caps = ["--cap", "mon=allow r", "--cap", "osd=allow rwx pool=rbd"];
    site.cluster.nacre(&[&["auth", "caps", "client.kubernetes"][..], &caps].concat())?;
    assert_eq!(list(4)?, all[..1]);
    says(&refused(site.delete(&all[1]), Code::Internal)?, &["client.kubernetes"])
}
