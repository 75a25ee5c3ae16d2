//! QoS limits from a StorageClass and a VolumeAttributesClass.

use crate::csi::kubelet::*;
use anyhow::Result;
use nacre_admin::qos::Limit;
use nacre_csi::proto::*;
use nacre_tests::cluster::says;

fn map(pairs: &[(&str, &str)]) -> Map {
    pairs.iter().map(|&(name, value)| (name.into(), value.into())).collect()
}

#[test]
fn classes_set_and_change_the_limits_of_both_kinds_of_volume() -> Result<()> {
    let Some(site) = Site::with_file_system()? else { return Ok(()) };
    let rates = || {
        let all: Vec<Limit> = site.cluster.told(&["qos", "ls"])?;
        anyhow::Ok(Vec::from_iter(all.iter().map(|it| (it.iops, it.bytes_per_second))))
    };
    for kind in [("deletion", "trash"), ("fsName", "files")] {
        let create = |iops| {
            site.create_with(CreateVolumeRequest {
                name: kind.1.into(),
                volume_capabilities: vec![usage("", RWO)],
                parameters: map(&[kind, ("iops", iops)]),
                ..CreateVolumeRequest::default()
            })
        };
        says(&format!("{:#}", create("0").unwrap_err()), &["would allow nothing"])?;
        let volume = create("500")?;
        assert_eq!(rates()?, [(500, 0)]);
        for (change, expected) in [(("bandwidth", "8Mi"), 500), (("iops", "none"), 0)] {
            let request = ControllerModifyVolumeRequest {
                volume_id: volume.volume_id.clone(),
                mutable_parameters: map(&[change]),
            };
            site.call::<()>("Controller/ControllerModifyVolume", request)?;
            assert_eq!(rates()?, [(expected, 8 << 20)]);
        }
        site.delete(&volume)?;
        assert_eq!(rates()?, []);
    }
    Ok(())
}
