//! What the kubelet relies on when it creates, stages and publishes volumes.

use crate::csi::kubelet::*;
use anyhow::Result;
use nacre_csi::proto::*;
use nacre_tests::cluster::says;
use nacre_tests::tool::run;
use serde_json::Value;
use std::fs::{self, File};
use std::io::{Seek as _, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::process::Command;
use tonic::Code;

#[test]
fn a_single_pod_volume_is_published_again_beside_the_kubelets_own_mounts() -> Result<()> {
    let Some(site) = Site::up()? else { return Ok(()) };
    let node: Node<'_> = site.node("a")?;
    for kind in ["ext4", "raw"] {
        let alone: VolumeCapability = usage(kind, Mode::SingleNodeSingleWriter);
        let volume: Volume = site.create(kind, 16 * MIB, &alone, None)?;
        node.pod(&volume, &alone, |pod| {
            let own: PathBuf = node.path(kind);
            if kind == "raw" {
                fs::write(&own, "")?
            } else {
                fs::create_dir(&own)?
            }
            run(Command::new("mount").arg("--bind").args([pod, &own]))?;
            node.publish(&volume, &alone, "pod", false)?;
            run(Command::new("umount").arg(&own))?;
            refused(node.publish(&volume, &alone, "other", false), Code::FailedPrecondition)?;
            Ok(())
        })?;
    }
    let reply: NodeGetCapabilitiesResponse = node.call("Node/NodeGetCapabilities", ())?;
    let mut claimed = reply.capabilities.into_iter().filter_map(|capability| capability.rpc);
    assert!(claimed.all(|rpc| rpc.r#type != NodeRpcType::VolumeMountGroup as i32));
    Ok(())
}

#[test]
fn a_raw_device_published_read_only_takes_no_writes() -> Result<()> {
    let Some(site) = Site::up()? else { return Ok(()) };
    let mut node: Node<'_> = site.node("a")?;
    let raw: VolumeCapability = usage("raw", RWO);
    let volume: Volume = site.create("raw", 16 * MIB, &raw, None)?;
    node.stage(&volume, &raw)?;
    let writer: PathBuf = node.publish(&volume, &raw, "writer", false)?;
    let reader: PathBuf = node.publish(&volume, &raw, "reader", true)?;
    let write = |path: &PathBuf, bytes: &[u8]| {
        let file: File = File::options().write(true).open(path)?;
        file.write_all_at(bytes, 0).and_then(|()| file.sync_all())
    };
    write(&writer, b"kept")?;
    assert!(write(&reader, b"lost").is_err());
    node.restart()?;
    node.publish(&volume, &raw, "reader", true)?;
    let mut bytes: [u8; 4] = [0; 4];
    File::open(&reader)?.read_exact_at(&mut bytes, 0)?;
    assert_eq!(&bytes, b"kept");
    site.expand(&volume, 32 * MIB)?;
    node.expand(&volume, &reader)?;
    assert_eq!(File::open(&reader)?.seek(SeekFrom::End(0))?, 32 << 20);
    node.unpublish(&volume, "writer")?;
    refused(node.unstage(&volume), Code::FailedPrecondition)?;
    node.unpublish(&volume, "reader")?;
    node.unstage(&volume)?;
    site.delete(&volume)
}

#[test]
fn a_failed_stage_leaves_nothing_held() -> Result<()> {
    let Some(site) = Site::up()? else { return Ok(()) };
    let node: Node<'_> = site.node("a")?;
    let volume: Volume = site.create("db", 16 * MIB, &usage("ext4", RWO), None)?;
    let mut bad: VolumeCapability = usage("ext4", RWO);
    if let Some(AccessType::Mount(mount)) = &mut bad.access_type {
        mount.mount_flags.push("no-such-option".into());
    }
    for interrupted in [false, true] {
        if interrupted {
            // Attached and not mounted, as by a daemon that died in between.
            node.stage(&volume, &usage("raw", RWO))?;
        }
        refused(node.stage(&volume, &bad), Code::Internal)?;
        assert_eq!(node.devices()?, [Value::Null; 0]);
    }
    site.delete(&volume)
}

#[test]
fn every_volume_that_is_created_can_be_mounted() -> Result<()> {
    let Some(site) = Site::up()? else { return Ok(()) };
    let node: Node<'_> = site.node("a")?;
    for kind in FILE_SYSTEMS {
        let volume: Volume = site.create(kind, 1, &usage(kind, RWO), None)?;
        node.pod(&volume, &usage(kind, RWO), |path| Ok(fs::write(path.join("file"), "data")?))?;
    }
    let request = |limit_bytes: i64, modes: &[Mode]| CreateVolumeRequest {
        name: "refused".into(),
        capacity_range: Some(CapacityRange { required_bytes: MIB, limit_bytes }),
        volume_capabilities: modes.iter().map(|mode| usage("xfs", *mode)).collect(),
        ..CreateVolumeRequest::default()
    };
    says(&refused(site.create_with(request(100 * MIB, &[RWO])), Code::OutOfRange)?, &["300 MiB"])?;
    says(&refused(site.create_with(request(0, &[ROX, RWO])), Code::InvalidArgument)?, &["first"])?;
    site.create_with(request(0, &[RWO, ROX])).map(drop)
}

#[test]
fn a_published_raw_device_is_not_unmapped_by_force() -> Result<()> {
    let Some(site) = Site::up()? else { return Ok(()) };
    let node: Node<'_> = site.node("a")?;
    let raw: VolumeCapability = usage("raw", RWO);
    let volume: Volume = site.create("raw", 16 * MIB, &raw, None)?;
    node.stage(&volume, &raw)?;
    for readonly in [false, true] {
        let pod: PathBuf = node.publish(&volume, &raw, "pod", readonly)?;
        let error: anyhow::Error = node.image(&["unmap", "--force", "rbd/raw"]).unwrap_err();
        says(&format!("{error:#}"), &["delete the pod first"])?;
        File::open(&pod)?.read_exact_at(&mut [0; 4], 0)?;
        node.unpublish(&volume, "pod")?;
    }
    node.image(&["unmap", "--force", "rbd/raw"])?;
    assert_eq!(node.devices()?, [Value::Null; 0]);
    Ok(())
}

#[test]
fn a_published_target_keeps_its_volume_and_stays_read_only() -> Result<()> {
    let Some(site) = Site::up()? else { return Ok(()) };
    let node: Node<'_> = site.node("a")?;
    for kind in ["ext4", "raw"] {
        let wanted: VolumeCapability = usage(kind, RWO);
        let first: Volume = site.create(kind, 16 * MIB, &wanted, None)?;
        let second: Volume = site.create(&format!("{kind}-2"), 16 * MIB, &wanted, None)?;
        node.stage(&first, &wanted)?;
        node.stage(&second, &wanted)?;
        node.publish(&first, &wanted, "pod", true)?;
        refused(node.publish(&first, &wanted, "pod", false), Code::AlreadyExists)?;
        refused(node.publish(&second, &wanted, "pod", true), Code::AlreadyExists)?;
        node.publish(&first, &wanted, "pod", true)?;
        node.unpublish(&first, "pod")?;
        node.unstage(&first)?;
        node.unstage(&second)?;
    }
    Ok(())
}

#[test]
fn a_device_that_died_with_its_daemon_and_keeper_is_replaced_for_the_next_pod() -> Result<()> {
    let Some(site) = Site::up()? else { return Ok(()) };
    let mut node: Node<'_> = site.node("a")?;
    let open = |pod: PathBuf| {
        let path: PathBuf = if pod.is_dir() { pod.join("file") } else { pod };
        File::options().read(true).write(true).create(true).truncate(false).open(path)
    };
    let write = |file: File| file.write_all_at(b"kept", 0).and_then(|()| file.sync_all());
    let mut volumes: Vec<(&str, Volume, VolumeCapability)> = Vec::new();
    for kind in ["ext4", "xfs", "btrfs", "raw"] {
        let usage: VolumeCapability = usage(kind, RWO);
        let volume: Volume = site.create(kind, 320 * MIB, &usage, None)?;
        node.stage(&volume, &usage)?;
        write(open(node.publish(&volume, &usage, kind, false)?)?)?;
        volumes.push((kind, volume, usage));
    }
    node.end_daemon(libc::SIGKILL)?;
    node.restart_keeper()?;
    node.restart()?;
    for (old_pod, volume, usage) in &volumes {
        let early = node.publish(volume, usage, "new", false);
        says(&refused(early, Code::FailedPrecondition)?, &["failed device", "Delete the pods"])?;
        node.unpublish(volume, old_pod)?;
        if *old_pod == "ext4" {
            // An attempt that fails after it has detached the device, and a daemon that forgets it.
            let wrong: VolumeCapability = crate::csi::kubelet::usage("xfs", RWO);
            refused(node.publish(volume, &wrong, "new", false), Code::AlreadyExists)?;
            assert_eq!(node.devices()?.len(), volumes.len() - 1);
            node.restart()?;
        }
        let file: File = open(node.publish(volume, usage, "new", false)?)?;
        let mut bytes: [u8; 4] = [0; 4];
        file.read_exact_at(&mut bytes, 0)?;
        assert_eq!(&bytes, b"kept", "{old_pod}");
        write(file)?;
        node.unpublish(volume, "new")?;
        node.unstage(volume)?;
        refused(node.publish(volume, usage, "new", false), Code::NotFound)?;
        site.delete(volume)?;
    }
    Ok(())
}
