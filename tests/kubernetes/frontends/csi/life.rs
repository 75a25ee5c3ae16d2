//! A volume's life, as a pod sees it.

use super::client::{BYTES, Driver, files, named, raw, refused};
use nacre_csi::proto::*;
use std::fs;
use std::os::unix::fs::{FileExt as _, FileTypeExt as _};
use tonic::Code;

const RWO: Mode = Mode::SingleNodeWriter;

fn from(source: ContentSource) -> Option<VolumeContentSource> {
    Some(VolumeContentSource { r#type: Some(source) })
}

#[tokio::test]
async fn what_a_pod_writes_is_there_for_the_next_one() {
    let Some(driver) = Driver::mounting().await else { return };
    let volume = driver.create("pvc-1").await;
    assert_eq!(volume.capacity_bytes, BYTES);
    driver.stage(&volume, files(RWO)).await.unwrap();
    driver.publish(&volume, files(RWO), "pod1", false).await.unwrap();
    fs::write(driver.path("pod1/data"), "kept").unwrap();
    driver.unpublish(&volume, "pod1").await.unwrap();
    assert!(!driver.path("pod1").exists());
    driver.unstage(&volume).await.unwrap();
    driver.stage(&volume, files(RWO)).await.unwrap();
    driver.publish(&volume, files(RWO), "pod2", true).await.unwrap();
    assert_eq!(fs::read_to_string(driver.path("pod2/data")).unwrap(), "kept");
    assert!(fs::write(driver.path("pod2/data"), "x").is_err(), "published for reading only");
    let message = refused(driver.delete(&volume).await, Code::FailedPrecondition);
    assert!(message.contains("open for writing by"), "{message}");
    driver.unpublish(&volume, "pod2").await.unwrap();
    driver.unstage(&volume).await.unwrap();
    driver.delete(&volume).await.unwrap();
    driver.stop().await;
}

#[tokio::test]
async fn a_snapshot_holds_what_was_there_and_becomes_a_larger_volume() {
    let Some(driver) = Driver::mounting().await else { return };
    let volume = driver.create("pvc-1").await;
    driver.stage(&volume, files(RWO)).await.unwrap();
    fs::write(driver.path("staged/data"), "old").unwrap();
    rustix::fs::syncfs(fs::File::open(driver.path("staged")).unwrap()).unwrap();
    let request = CreateSnapshotRequest {
        source_volume_id: volume.volume_id.clone(),
        name: "snapshot-1".into(),
        parameters: Map::new(),
    };
    let taken: SnapshotEntry = driver.call("Controller/CreateSnapshot", request).await.unwrap();
    let snapshot = taken.snapshot.unwrap();
    assert!(snapshot.ready_to_use && snapshot.creation_time.unwrap().seconds > 0);
    fs::write(driver.path("staged/data"), "new").unwrap();
    driver.unstage(&volume).await.unwrap();

    let source = ContentSource::Snapshot(SnapshotSource { snapshot_id: snapshot.snapshot_id });
    let request = CreateVolumeRequest {
        capacity_range: Some(CapacityRange { required_bytes: 2 * BYTES, limit_bytes: 0 }),
        volume_content_source: from(source.clone()),
        ..named("pvc-2")
    };
    let restored = driver.make(request).await.unwrap();
    assert_eq!(restored.capacity_bytes, 2 * BYTES);
    assert_eq!(restored.content_source, from(source));
    driver.stage(&restored, files(RWO)).await.unwrap();
    assert_eq!(fs::read_to_string(driver.path("staged/data")).unwrap(), "old");
    driver.unstage(&restored).await.unwrap();
    driver.stop().await;
}

#[tokio::test]
async fn a_raw_device_is_a_file_that_grows_with_its_volume() {
    let Some(driver) = Driver::mounting().await else { return };
    let volume = driver.create("pvc-1").await;
    driver.stage(&volume, raw(RWO)).await.unwrap();
    driver.publish(&volume, raw(RWO), "device", false).await.unwrap();
    let device = fs::File::options().write(true).open(driver.path("device")).unwrap();
    assert!(device.metadata().unwrap().file_type().is_block_device());
    device.write_all_at(b"raw", BYTES as u64 - 3).unwrap();
    assert!(device.write_all_at(b"raw", BYTES as u64).is_err());
    let range = Some(CapacityRange { required_bytes: 2 * BYTES, limit_bytes: 0 });
    let request = ControllerExpandVolumeRequest {
        volume_id: volume.volume_id.clone(),
        capacity_range: range.clone(),
        volume_capability: None,
    };
    let grown: ControllerExpandVolumeResponse =
        driver.call("Controller/ControllerExpandVolume", request).await.unwrap();
    assert_eq!((grown.capacity_bytes, grown.node_expansion_required), (2 * BYTES, true));
    let request = NodeExpandVolumeRequest {
        volume_id: volume.volume_id.clone(),
        volume_path: driver.text("device"),
        capacity_range: range,
        ..NodeExpandVolumeRequest::default()
    };
    let grown: NodeExpandVolumeResponse =
        driver.call("Node/NodeExpandVolume", request).await.unwrap();
    assert_eq!(grown.capacity_bytes, 2 * BYTES);
    device.write_all_at(b"raw", BYTES as u64).unwrap();
    drop(device);
    let seen = driver.stats(&volume, "device").await.unwrap();
    assert_eq!(seen.usage[0].total, 2 * BYTES);
    driver.unpublish(&volume, "device").await.unwrap();
    driver.unstage(&volume).await.unwrap();
    driver.stop().await;
}

#[tokio::test]
async fn the_pods_group_is_left_to_the_kubelet() {
    let Some(driver) = Driver::mounting().await else { return };
    let volume = driver.create("pvc-1").await;
    let mut usage = files(RWO);
    if let Some(AccessType::Mount(mount)) = &mut usage.access_type {
        mount.volume_mount_group = "4711".into();
    }
    let message = refused(driver.stage(&volume, usage).await, Code::InvalidArgument);
    assert!(message.contains("VOLUME_MOUNT_GROUP"), "{message}");
    driver.stop().await;
}

#[tokio::test]
async fn statistics_say_how_full_and_how_well() {
    let Some(driver) = Driver::mounting().await else { return };
    let volume = driver.create("pvc-1").await;
    driver.stage(&volume, files(RWO)).await.unwrap();
    let before = driver.stats(&volume, "staged").await.unwrap();
    fs::write(driver.path("staged/data"), vec![1; 1 << 20]).unwrap();
    rustix::fs::syncfs(fs::File::open(driver.path("staged")).unwrap()).unwrap();
    // The cluster is not asked.
    driver.silence(true);
    let after = driver.stats(&volume, "staged").await;
    driver.silence(false);
    let after = after.unwrap();
    assert!(after.usage[0].used >= before.usage[0].used + (1 << 20), "{after:?}");
    assert_eq!(after.usage[1].used, before.usage[1].used + 1);
    assert!(!after.volume_condition.unwrap().abnormal);
    refused(driver.stats(&volume, "elsewhere").await, Code::NotFound);
    driver.unstage(&volume).await.unwrap();
    driver.stop().await;
}

#[tokio::test]
async fn a_volume_for_one_pod_alone_is_refused_to_the_next() {
    let Some(driver) = Driver::mounting().await else { return };
    let volume = driver.create("pvc-1").await;
    for usage in [files, raw] {
        let alone = || usage(Mode::SingleNodeSingleWriter);
        driver.stage(&volume, alone()).await.unwrap();
        driver.publish(&volume, alone(), "pod1", false).await.unwrap();
        driver.publish(&volume, alone(), "pod1", false).await.unwrap();
        let second = driver.publish(&volume, alone(), "pod2", false).await;
        let message = refused(second, Code::FailedPrecondition);
        assert!(message.contains("pod1"), "{message}");
        driver.unpublish(&volume, "pod1").await.unwrap();
        driver.publish(&volume, alone(), "pod2", false).await.unwrap();
        driver.unpublish(&volume, "pod2").await.unwrap();
        driver.unstage(&volume).await.unwrap();
    }
    driver.stop().await;
}
