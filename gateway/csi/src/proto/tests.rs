//! Against bytes that the protocol's own Go library made.

use super::*;
use prost::Message;
use std::fmt::Debug;

#[track_caller]
fn golden(bytes: &str, expected: impl Message + Default + PartialEq + Debug) {
    let pairs = (0..bytes.len()).step_by(2).map(|at| u8::from_str_radix(&bytes[at..at + 2], 16));
    let bytes: Vec<u8> = pairs.collect::<Result<_, _>>().unwrap();
    assert_eq!(expected.encoded_len(), bytes.len());
    assert_eq!(decoded(&bytes, &expected), expected);
}

fn decoded<M: Message + Default>(bytes: &[u8], _: &M) -> M {
    M::decode(bytes).unwrap()
}

fn map(word: &str, value: &str) -> Map {
    Map::from([(word.into(), value.into())])
}

#[test]
fn requests() {
    let mount = MountVolume {
        fs_type: "xfs".into(),
        mount_flags: vec!["noatime".into()],
        volume_mount_group: "7".into(),
    };
    let source = ContentSource::Snapshot(SnapshotSource { snapshot_id: "s".into() });
    golden(
        "0a01611204080110021a171a02080612110a0378667312076e6f6174696d651a013722090a04706f6f6c120170\
         32050a030a017342060a016d12016e",
        CreateVolumeRequest {
            name: "a".into(),
            capacity_range: Some(CapacityRange { required_bytes: 1, limit_bytes: 2 }),
            volume_capabilities: vec![VolumeCapability {
                access_type: Some(AccessType::Mount(mount)),
                access_mode: Some(AccessMode { mode: Mode::SingleNodeSingleWriter as i32 }),
            }],
            parameters: map("pool", "p"),
            volume_content_source: Some(VolumeContentSource { r#type: Some(source) }),
            mutable_parameters: map("m", "n"),
        },
    );
    golden(
        "0a01761a022f7322022f742a061a0208050a003001",
        NodePublishVolumeRequest {
            volume_id: "v".into(),
            staging_target_path: "/s".into(),
            target_path: "/t".into(),
            volume_capability: Some(VolumeCapability {
                access_type: Some(AccessType::Block(BlockVolume {})),
                access_mode: Some(AccessMode { mode: Mode::MultiNodeMultiWriter as i32 }),
            }),
            readonly: true,
        },
    );
}

#[test]
fn answers() {
    golden("0a020801", ProbeResponse { ready: Some(true) });
    let snapshot = Snapshot {
        size_bytes: 5,
        snapshot_id: "s".into(),
        source_volume_id: "v".into(),
        creation_time: Some(Timestamp { seconds: 3, nanos: 4 }),
        ready_to_use: true,
        ..Snapshot::default()
    };
    let snapshot = SnapshotEntry { snapshot: Some(snapshot) };
    golden("0a1008051201731a01762204080310042801", snapshot);
    let usage = VolumeUsage { available: 1, total: 3, used: 2, unit: Unit::Inodes as i32 };
    let condition = VolumeCondition { abnormal: true, message: "x".into() };
    golden(
        "0a08080110031802200212050801120178",
        NodeGetVolumeStatsResponse { usage: vec![usage], volume_condition: Some(condition) },
    );
    let rpc = Some(ControllerRpc { r#type: ControllerRpcType::GetSnapshot as i32 });
    let capabilities = vec![ControllerServiceCapability { rpc }];
    golden("0a040a02080f", ControllerGetCapabilitiesResponse { capabilities });
    let online = VolumeExpansion { r#type: VolumeExpansionType::Online as i32 };
    let online = PluginCapability { r#type: Some(PluginCapabilityType::VolumeExpansion(online)) };
    golden("0a0412020801", GetPluginCapabilitiesResponse { capabilities: vec![online] });
}

proptest::proptest! {
    #[test]
    fn any_bytes_are_a_request_or_an_error(bytes: Vec<u8>) {
        let _ = CreateVolumeRequest::decode(&*bytes);
        let _ = NodeStageVolumeRequest::decode(&*bytes);
        let _ = ValidateVolumeCapabilitiesRequest::decode(&*bytes);
    }
}
