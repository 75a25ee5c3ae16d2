//! Changed blocks and mirrors, called as the sidecars of Kubernetes and csi-addons call them.

use crate::csi::kubelet::*;
use anyhow::{Context as _, Result};
use nacre_csi::proto::*;
use nacre_tests::cluster::{says, wait_for};
use prost::Message;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;
use tonic::Code;

#[derive(Clone, Message)]
struct Delta(
    #[prost(string, tag = "1")] String,
    #[prost(string, tag = "2")] String,
    #[prost(int64, tag = "3")] i64,
    #[prost(int32, tag = "4")] i32,
);

#[derive(Clone, Message)]
struct Blocks(
    #[prost(int32, tag = "1")] i32,
    #[prost(int64, tag = "2")] i64,
    #[prost(message, repeated, tag = "3")] Vec<Block>,
);

#[derive(Clone, Message)]
struct Block(#[prost(int64, tag = "1")] i64, #[prost(int64, tag = "2")] i64);

#[derive(Clone, Message)]
struct Source(#[prost(message, optional, tag = "1")] Option<String>);

#[derive(Clone, Message)]
struct Enable(
    #[prost(btree_map = "string, string", tag = "2")] Map,
    #[prost(message, optional, tag = "5")] Option<Source>,
);

#[derive(Clone, Message)]
struct Role(#[prost(bool, tag = "2")] bool, #[prost(message, optional, tag = "6")] Option<Source>);

#[derive(Clone, Message)]
struct Info(
    #[prost(message, optional, tag = "1")] Option<Timestamp>,
    #[prost(int32, tag = "4")] i32,
);

#[derive(Clone, Message)]
struct Capabilities(#[prost(bytes = "vec", repeated, tag = "1")] Vec<Vec<u8>>);

/// Replaces blocks of 4 KiB in a pod, after it has checked what they hold.
fn replace(node: &Node<'_>, volume: &Volume, offsets: &[i64], old: u8, new: u8) -> Result<()> {
    node.pod(volume, &usage("raw", RWO), |path| {
        let (device, mut found) = (File::options().read(true).write(true).open(path)?, [0; 4096]);
        for &offset in offsets {
            device.read_exact_at(&mut found, offset as u64)?;
            assert!(found == [old; 4096], "found {}, expected {old}", found[0]);
            device.write_all_at(&[new; 4096], offset as u64)?;
        }
        Ok(device.sync_all()?)
    })
}

fn snapshot(site: &Site, volume: &Volume, name: &str) -> Result<String> {
    let ContentSource::Snapshot(source) = site.snapshot(volume, name)? else { unreachable!() };
    Ok(source.snapshot_id)
}

/// The offsets and lengths in each message.
fn blocks(site: &Site, method: &str, request: impl Reply) -> Result<Vec<Vec<(i64, i64)>>> {
    let replies = site.stream(&format!("SnapshotMetadata/GetMetadata{method}"), request)?;
    let ranges = |Blocks(style, size, blocks)| {
        assert_eq!((style, size), (2, 16 * MIB));
        blocks.iter().map(|block: &Block| (block.0, block.1)).collect()
    };
    Ok(replies.into_iter().map(ranges).collect())
}

#[test]
fn changed_blocks_are_exact_and_outlive_their_volume() -> Result<()> {
    let Some([site]) = Site::small()? else { return Ok(()) };
    let (node, raw) = (site.node("a")?, usage("raw", RWO));
    let volume = site.create("db", 16 * MIB, &raw, None)?;
    replace(&node, &volume, &[0, 4 * MIB], 0, 1)?;
    let old = snapshot(&site, &volume, "old")?;
    replace(&node, &volume, &[4 * MIB], 1, 2)?;
    replace(&node, &volume, &[12 * MIB], 0, 2)?;
    let new = snapshot(&site, &volume, "new")?;
    replace(&node, &volume, &[0], 1, 3)?;
    let delta = |base: &str, target: &str, start, most| {
        blocks(&site, "Delta", Delta(base.into(), target.into(), start, most))
    };
    let [first, second, third] = [0, 4 * MIB, 12 * MIB].map(|offset| (offset, 4096));
    assert_eq!(blocks(&site, "Allocated", old.clone())?, [[first, second]]);
    assert_eq!(delta(&old, &new, 0, 1)?, [[second], [third]]);
    assert_eq!(delta(&old, &new, 4 * MIB + 4096, 0)?, [[third]]);
    assert_eq!(delta(&new, &new, 0, 0)?, [Vec::<(i64, i64)>::new()]);
    refused(delta(&new, &old, 0, 0), Code::InvalidArgument)?;
    refused(delta("", &old, 0, 0), Code::InvalidArgument)?;
    refused(delta(&old, &new, 17 * MIB, 0), Code::OutOfRange)?;
    refused(delta("rbd/db@absent", &new, 0, 0), Code::NotFound)?;

    // The offsets are those of the plaintext, which begins after the header.
    let encrypted = crate::csi::encryption::create(&site, "encrypted", 16, None)?;
    let device = File::options().write(true).open(node.image(&["map", "rbd/encrypted"])?.trim())?;
    [0, 20 << 20].into_iter().try_for_each(|offset| device.write_all_at(&[1; 4096], offset))?;
    device.sync_all().map(|()| drop(device))?;
    node.image(&["unmap", "rbd/encrypted"])?;
    assert_eq!(blocks(&site, "Allocated", snapshot(&site, &encrypted, "header")?)?, [[second]]);

    site.cluster.line("pool create other --size 1 --pg-num 4")?;
    let source = ContentSource::Snapshot(SnapshotSource { snapshot_id: new.clone() });
    let restored = site.create_with(CreateVolumeRequest {
        name: "restored".into(),
        parameters: [("pool".into(), "other".into())].into(),
        volume_capabilities: vec![raw],
        volume_content_source: Some(VolumeContentSource { r#type: Some(source) }),
        ..CreateVolumeRequest::default()
    })?;
    refused(delta(&old, &snapshot(&site, &restored, "other")?, 0, 0), Code::InvalidArgument)?;

    site.cluster.line("image rm rbd/db")?;
    assert_eq!(delta(&old, &new, 0, 0)?, [[second, third]]);
    site.cluster.line("image flatten rbd/old.snapshot")?;
    assert_eq!(delta(&old, &new, 0, 0)?, [[(0, 16 * MIB)]]);
    site.call::<()>("Controller/DeleteSnapshot", new)?;
    replace(&node, &restored, &[4 * MIB, 12 * MIB], 2, 3)
}

/// A `VolumeReplication` on one site.
struct Replication<'a>(&'a Site, &'a Volume);

impl Replication<'_> {
    fn source(&self) -> Option<Source> {
        Some(Source(Some(self.1.volume_id.clone())))
    }

    fn switch(&self, verb: &str, interval: &str) -> Result<()> {
        let request =
            Enable([("schedulingInterval".into(), interval.into())].into(), self.source());
        self.0.call(&format!("/replication.Controller/{verb}VolumeReplication"), request)
    }

    fn role(&self, verb: &str, force: bool) -> Result<bool> {
        self.0.call(&format!("/replication.Controller/{verb}Volume"), Role(force, self.source()))
    }

    fn is_healthy(&self) -> Result<bool> {
        let method = "/replication.Controller/GetVolumeReplicationInfo";
        let Info(synced, status) = self.0.call(method, self.1.volume_id.clone())?;
        Ok(status == 1 && synced.context("a healthy mirror has a time")?.seconds > 0)
    }
}

#[test]
fn a_volume_moves_to_another_cluster_and_back_under_its_handle() -> Result<()> {
    let Some([east, west]) = Site::small()? else { return Ok(()) };
    let limit = Duration::from_secs(180);
    assert_eq!(east.call::<String>("/identity.Identity/GetIdentity", ())?, DRIVER);
    let Capabilities(able) = east.call("/identity.Identity/GetCapabilities", ())?;
    assert_eq!(able, [[0x0a, 2, 8, 1], [0x22, 2, 8, 1]]);
    let token = text(&east.cluster.path("token"));
    east.cluster.nacre(&["mirror", "token", "rbd", "-o", &token])?;
    west.cluster.nacre(&["mirror", "peer", "add", "rbd", &token])?;
    let (east_node, west_node) = (east.node("a")?, west.node("b")?);
    let volume = &east.create("db", 16 * MIB, &usage("raw", RWO), None)?;
    let (here, there) = (Replication(&east, volume), Replication(&west, volume));
    says(&refused(here.switch("Enable", "5"), Code::InvalidArgument)?, &["like 5m"])?;
    let timed = Enable([("schedulingStartTime".into(), "14:00".into())].into(), here.source());
    let timed = east.call::<()>("/replication.Controller/EnableVolumeReplication", timed);
    says(&refused(timed, Code::InvalidArgument)?, &["needs schedulingInterval"])?;
    here.switch("Enable", "1h")?;
    here.role("Promote", false)?;
    wait_for("the first copy", limit, || here.is_healthy())?;
    // The next copy cannot have the image's ID, because the first one keeps that in the trash.
    here.switch("Disable", "1h")?;
    wait_for("the copy's end", limit, || {
        Ok(west.cluster.line("image trash ls rbd")?.contains("db"))
    })?;
    here.switch("Enable", "1h")?;
    wait_for("the second copy", limit, || here.is_healthy())?;

    // A planned move needs no force, although the last write has not been copied yet.
    replace(&east_node, volume, &[0], 0, 1)?;
    there.switch("Enable", "1h")?;
    here.role("Demote", false)?;
    there.role("Promote", false)?;
    replace(&west_node, volume, &[0], 1, 2)?;
    here.switch("Disable", "1h")?;
    east.delete(volume)?;

    // A forced one loses that site's write, but only once a resync is asked for.
    refused(here.role("Promote", false), Code::FailedPrecondition)?;
    here.role("Promote", true)?;
    replace(&east_node, volume, &[MIB], 0, 3)?;
    replace(&west_node, volume, &[MIB], 0, 4)?;
    there.role("Demote", false)?;
    says(&refused(there.role("Promote", false), Code::Unavailable)?, &["resync first"])?;
    assert!(!there.role("Resync", false)?);
    wait_for("the resync", limit, || there.role("Resync", true))?;
    here.role("Demote", false)?;
    there.role("Promote", false)?;
    there.switch("Disable", "1h")?;
    refused(there.is_healthy(), Code::NotFound)?;
    replace(&west_node, volume, &[MIB], 3, 5)?;
    snapshot(&west, volume, "moved")?;
    let source_volume_id = volume.volume_id.clone();
    let request = ListSnapshotsRequest { source_volume_id, ..Default::default() };
    let list: ListSnapshotsResponse = west.call("Controller/ListSnapshots", request)?;
    assert_eq!(list.entries[0].snapshot.clone().unwrap().source_volume_id, volume.volume_id);
    let unmirrored = east.create("local", 16 * MIB, &usage("raw", RWO), None)?;
    says(&refused(west.delete(&unmirrored), Code::InvalidArgument)?, &["another cluster"])?;
    west.delete(volume).and(west.delete(volume))
}
