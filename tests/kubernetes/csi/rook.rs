//! The driver as the operator runs it: under Rook's names, with a read-only credential file, and
//! before any pool exists.

use crate::csi::kubelet::*;
use anyhow::Result;
use nacre_csi::proto::*;
use nacre_tests::cluster::{Cluster, says, wait_for};
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::time::Duration;
use tonic::Code;

const BLOCK: &str = "rook-ceph.rbd.csi.ceph.com";
const FILES: &str = "rook-ceph.cephfs.csi.ceph.com";
const RWX: Mode = Mode::MultiNodeMultiWriter;
const BLOCK_CLASS: &str = "clusterID=rook-ceph pool=blocks imageFormat=2 imageFeatures=layering";
const FILE_CLASS: &str = "clusterID=rook-ceph fsName=files pool=files.data";
const TIMEOUT: Duration = Duration::from_secs(180);

fn map(pairs: &str) -> Map {
    let pairs = pairs.split(' ').filter_map(|pair| pair.split_once('='));
    pairs.map(|(key, value)| (key.into(), value.into())).collect()
}

fn create(site: &Site, class: &str, usage: &VolumeCapability) -> Result<Volume> {
    site.create_with(CreateVolumeRequest {
        name: "claim".into(),
        capacity_range: Some(CapacityRange { required_bytes: 16 * MIB, limit_bytes: 0 }),
        volume_capabilities: vec![usage.clone()],
        parameters: map(class),
        ..CreateVolumeRequest::default()
    })
}

fn static_volume(handle: &str, attributes: &str) -> Volume {
    let volume_context = map(&format!("staticVolume=true {attributes}"));
    Volume { volume_id: handle.into(), volume_context, ..Volume::default() }
}

/// Issues a credential with a new key, and installs it as the kubelet updates a Secret.
fn update_secret(cluster: &Cluster, version: &str, edit: fn(String) -> String) -> Result<()> {
    let (file, link) = (cluster.path(version), cluster.path("link"));
    let caps = ["--cap", "mon=allow r", "--cap", "osd=allow rwx pool=nodes"];
    cluster.nacre(&[&["auth", "get", "client.csi", "-o", &text(&file)][..], &caps].concat())?;
    fs::write(&file, edit(fs::read_to_string(&file)?))?;
    fs::set_permissions(&file, Permissions::from_mode(0o400))?;
    symlink(file, &link)?;
    Ok(fs::rename(link, cluster.path(CREDENTIAL))?)
}

#[test]
fn rooks_classes_and_static_volumes_work_once_their_pools_exist() -> Result<()> {
    // The driver starts with a revoked certificate, and with monitors that do not exist.
    let outdated = |cluster: &Cluster| {
        update_secret(cluster, "old", |text| text.replace("\nname = \"", "\nname = \"gone"))?;
        says(&fs::read_to_string(cluster.path("old"))?, &["name = \"gone"])?;
        cluster.line("auth rm client.csi").map(drop)
    };
    let options = &["--rook", "--nodes-pool", "nodes"];
    let Some(site) = Site::prepared(nacre_tests::tool::nacre(), &["--fs"], options, outdated)?
    else {
        return Ok(());
    };
    let (cluster, mut node) = (&site.cluster, site.node("a")?);
    update_secret(cluster, "new", |text| text)?;
    cluster.line("pool create nodes")?;
    wait_for("the node", TIMEOUT, || Ok(cluster.line("node ls --pool nodes")?.contains("alive")))?;
    for driver in [DRIVER, FILES, BLOCK] {
        site.driver.set(driver);
        node.driver = driver;
        let method = "Identity/GetPluginInfo";
        let replies: [GetPluginInfoResponse; 2] = [site.call(method, ())?, node.call(method, ())?];
        assert_eq!(replies.map(|reply| reply.name), [driver; 2]);
        assert!(node.path(&format!("plugins_registry/{driver}@registration.sock")).exists());
    }
    wait_for("the controller", TIMEOUT, || {
        Ok(refused(create(&site, BLOCK_CLASS, &usage("", RWO)), Code::NotFound).is_ok())
    })?;
    cluster.line("pool create blocks")?;
    let caps = "osd=allow rwx pool=nodes, allow rwx pool=blocks, allow rwx pool=files.data";
    cluster.nacre(&["auth", "caps", "client.csi", "--cap", "mon=allow r", "--cap", caps])?;
    block_volumes(&site, &mut node)?;
    site.driver.set(FILES);
    node.driver = FILES;
    shared_volumes(&site, &mut node)
}

fn block_volumes(site: &Site, node: &mut Node<'_>) -> Result<()> {
    let mount = usage("ext4", RWO);
    for (parameter, message) in [
        ("clusterID=other", "rook-ceph"),
        ("imageFormat=1", "must be \"2\""),
        ("imageFeatures=layering,journaling", "\"journaling\" is not supported"),
        ("encrypted=yes", "must be \"true\""),
        ("encrypted=true encryptionKMSID=vault", "encryptionKMSID is not supported"),
        ("encrypted=true encryptionType=file", "must be \"block\""),
        ("fsName=files", FILES),
    ] {
        let created = create(site, &format!("{BLOCK_CLASS} {parameter}"), &mount);
        says(&refused(created, Code::InvalidArgument)?, &[message])?;
    }
    let volume = create(site, &format!("{BLOCK_CLASS} pool=nodes dataPool=blocks"), &mount)?;
    says(&refused(site.expand(&volume, 9_999_999 << 30), Code::OutOfRange)?, &["all disks"])?;
    node.pod(&volume, &mount, |pod| Ok(fs::write(pod.join("state"), "block")?))?;
    let snapshot = |class| {
        let (source_volume_id, name) = (volume.volume_id.clone(), "snapshot".into());
        let request = CreateSnapshotRequest { source_volume_id, name, parameters: map(class) };
        site.call::<()>("Controller/CreateSnapshot", request)
    };
    refused(snapshot("clusterID=other"), Code::InvalidArgument)?;
    snapshot("clusterID=rook-ceph")?;

    for attributes in ["pool=blocks clusterID=other", "pool=blocks encrypted=true"] {
        refused(node.stage(&static_volume("claim", attributes), &mount), Code::InvalidArgument)?;
    }
    let by_name = static_volume("claim", BLOCK_CLASS);
    node.stage(&by_name, &mount)?;
    node.restart()?;
    let pod = node.publish(&by_name, &mount, "pod", false)?;
    assert_eq!(fs::read_to_string(pod.join("state"))?, "block");
    refused(node.stage(&static_volume("claim", "pool=nodes"), &mount), Code::AlreadyExists)?;
    node.unpublish(&by_name, "pod")?;
    node.unstage(&by_name)?;
    node.driver = DRIVER;
    let old = static_volume(&volume.volume_id, "clusterID=other imageFeatures=journaling");
    node.pod(&old, &mount, |pod| says(&fs::read_to_string(pod.join("state"))?, &["block"]))?;
    assert!(node.devices()?.is_empty());
    site.delete(&volume)
}

fn shared_volumes(site: &Site, node: &mut Node<'_>) -> Result<()> {
    // The class of Rook's Helm chart names this type.
    let mount = usage("ext4", RWX);
    says(
        &refused(create(site, BLOCK_CLASS, &usage("", RWO)), Code::InvalidArgument)?,
        &["fsName"],
    )?;
    let volume = create(site, FILE_CLASS, &mount)?;
    let at = |handle, path| static_volume(handle, &format!("{FILE_CLASS} rootPath={path}"));
    for path in ["", "/home", "/volumes/team/claim", "/volumes/csi/claim/directory"] {
        refused(node.stage(&at("bad", path), &mount), Code::InvalidArgument)?;
    }
    let path = "/volumes/csi/claim";
    let (one, two, root) = (at("one", path), at("two", path), at("root", "/"));
    fs::write(node.stage(&volume, &mount)?.join("state"), "subvolume")?;
    fs::write(node.stage(&root, &mount)?.join("state"), "root")?;
    node.stage(&two, &mount)?;
    node.restart()?;
    for (volume, state) in [(&one, "subvolume"), (&two, "subvolume"), (&root, "root")] {
        node.pod(volume, &mount, |pod| says(&fs::read_to_string(pod.join("state"))?, &[state]))?;
    }
    assert_eq!(fs::read_dir(node.path(&format!("plugins/{FILES}/aliases")))?.count(), 0);
    node.unstage(&volume)?;
    site.delete(&volume)
}
