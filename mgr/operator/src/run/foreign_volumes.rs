//! Keeps the operator from taking a blank volume that another driver has attached to a node.
//!
//! Once a pod has such a volume, it has a file system or the kubelet holds it, which the OSD's pod
//! sees. Before and after that, only Kubernetes knows of it, and not which disk it is. So no disk of
//! a node is taken while any volume is on its way there.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail};
use serde_json::Value;

use super::api::{Type, annotation, is_deleting, items, name, text};
use super::round::Round;
use crate::planner::{Action, Observed, Plan};
use crate::render::csi;
use crate::report::{Disk, DiskState};

/// The kinds of volume in a pod that never are a disk. Claims are looked up.
const HARMLESS: [&str; 8] =
    ["configMap", "downwardAPI", "emptyDir", "hostPath", "image", "nfs", "projected", "secret"];

/// Whether a pod still waits for a volume that may be a disk, and is not one of `own_claims`.
fn awaits_disk(pod: &Value, own_claims: &BTreeSet<[String; 2]>) -> bool {
    let conditions = items(&pod["status"]["conditions"]);
    let is_mounted =
        |it: &Value| it["type"] == "PodReadyToStartContainers" && it["status"] == "True";
    let may_be_disk = |volume: &Value| {
        let own_name = format!("{}-{}", name(pod), text(&volume["name"]));
        let claim = volume["persistentVolumeClaim"]["claimName"].as_str().unwrap_or(&own_name);
        let key = [text(&pod["metadata"]["namespace"]), claim].map(Into::into);
        HARMLESS.iter().all(|kind| volume[kind].is_null()) && !own_claims.contains(&key)
    };
    !conditions.iter().any(is_mounted) && items(&pod["spec"]["volumes"]).iter().any(may_be_disk)
}

/// Whether the path of a local volume may lead to a device. Kubernetes formats that at its first
/// use, also without an `fsType`. Only a provisioner that creates volumes is known to make directories.
fn may_be_device(volume: &Value) -> bool {
    let (spec, maker) = (&volume["spec"], annotation(volume, "pv.kubernetes.io/provisioned-by"));
    let is_static = maker.is_empty() || maker.starts_with("local-volume-provisioner");
    spec["volumeMode"] == "Block"
        || spec["hostPath"]["type"] == "BlockDevice"
        || !spec["local"]["fsType"].is_null()
        || is_static && spec["hostPath"].is_null()
}

/// A refusal that lasts as long as a PersistentVolume does.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Taken(String);

impl Round<'_> {
    /// Marks the disks that a plan would take, and that are PersistentVolumes, as in use. Otherwise
    /// the pools would wait for their OSDs. Returns whether there are any.
    pub async fn mark_volumes(&self, plan: &Plan, seen: &mut Observed) -> bool {
        let mut has_marked = false;
        for action in &plan.actions {
            let Action::CreateOsd { node, disk } = action else { continue };
            let Some(report) = seen.nodes.get_mut(node).and_then(|it| it.report.as_mut()) else {
                continue;
            };
            let Some(at) = report.disks.iter().position(|it| it.id == *disk) else { continue };
            let checked = self.check_not_foreign(node, &report.disks[at], &report.disks).await;
            if let Err(Ok(Taken(why))) = checked.map_err(anyhow::Error::downcast) {
                (report.disks[at].state, has_marked) = (DiskState::InUse(why), true);
            }
        }
        has_marked
    }

    /// Fails unless `disk`, one of the `disks` of `node`, is certainly no other driver's.
    pub async fn check_not_foreign(&self, node: &str, disk: &Disk, disks: &[Disk]) -> Result<()> {
        let (all, drivers) = (self.objects.kubernetes.within(""), csi::drivers(self.context.rook));
        let labels =
            self.labels.get(node).with_context(|| format!("{node} is not a known node"))?;
        let (mut own_claims, mut local, mut linked) = (BTreeSet::new(), None, None);
        let mut read_volume = |volume: &Value| {
            let spec = &volume["spec"];
            let path = spec["local"]["path"].as_str().unwrap_or(text(&spec["hostPath"]["path"]));
            let is_here = serde_json::from_value(serde_json::json!({"nodeAffinity": {
                crate::resources::scheduling::REQUIRED: spec["nodeAffinity"]["required"],
            }}))
            .is_ok_and(|rules: crate::resources::scheduling::Scheduling| {
                rules.selects(node, &labels)
            });
            let has_path = |it: &Disk| it.path == path || it.links.iter().any(|link| link == path);
            if drivers.contains(&text(&spec["csi"]["driver"])) {
                own_claims
                    .insert(["namespace", "name"].map(|it| text(&spec["claimRef"][it]).into()));
            } else if is_here && has_path(disk) {
                local = Some(name(volume).to_owned());
            } else if is_here
                && !path.is_empty()
                && !disks.iter().any(has_path)
                && may_be_device(volume)
            {
                linked = Some(name(volume).to_owned());
            }
        };
        all.list(Type::PersistentVolume, "", &mut read_volume).await?;
        if let Some(volume) = local {
            bail!(Taken(format!("it is the PersistentVolume {volume}")));
        }
        let is_named = self.context.spec.storage.named_disks(node).next().is_some();
        if let Some(volume) = linked.filter(|_| !is_named) {
            bail!(Taken(format!(
                "it may be the PersistentVolume {volume}, whose path can be a link: list the disks of {node} in `devices`"
            )));
        }
        let mut waiting = None;
        let mut read_pod = |pod: &Value| {
            if awaits_disk(pod, &own_claims) {
                waiting =
                    Some(format!("the pod {}/{}", text(&pod["metadata"]["namespace"]), name(pod)));
            }
        };
        all.list_by(
            Type::Pod,
            &format!("spec.nodeName={node},status.phase=Pending"),
            &mut read_pod,
        )
        .await?;
        let status = all.get(Type::Node, node).await?.context("the node is gone")?["status"].take();
        let mut attached = 0;
        let mut read_attachment = |it: &Value| {
            if it["spec"]["nodeName"] == node {
                attached += 1;
                let is_used = items(&status["volumesAttached"])
                    .iter()
                    .all(|one| items(&status["volumesInUse"]).contains(&one["name"]));
                if is_deleting(it) || !is_used || attached > items(&status["volumesInUse"]).len() {
                    waiting = Some(format!("the VolumeAttachment {}", name(it)));
                }
            }
        };
        all.list(Type::VolumeAttachment, "", &mut read_attachment).await?;
        match waiting {
            Some(user) => bail!(
                "it may be another driver's volume, because {user} is attaching or detaching one there"
            ),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_a_provisioned_directory_is_certainly_no_device() {
        let made_by = |maker| json!({"metadata": {"annotations": {"pv.kubernetes.io/provisioned-by": maker}}});
        assert!(may_be_device(&json!({"spec": {"volumeMode": "Filesystem"}})));
        assert!(may_be_device(&made_by("local-volume-provisioner-node-1")));
        assert!(!may_be_device(&json!({"spec": {"hostPath": {"path": "/srv"}}})));
        assert!(!may_be_device(&made_by("rancher.io/local-path")));
    }

    #[test]
    fn only_a_pod_that_waits_for_another_drivers_volume_counts() {
        let own = [["db".into(), "ours".into()]].into();
        let pod = |volume: Value, is_mounted: &str| {
            let conditions = json!([{"type": "PodReadyToStartContainers", "status": is_mounted}]);
            json!({"metadata": {"namespace": "db"}, "spec": {"volumes": [volume]}, "status": {"conditions": conditions}})
        };
        let claim = |name| json!({"persistentVolumeClaim": {"claimName": name}});
        assert!(awaits_disk(&pod(claim("theirs"), "False"), &own));
        assert!(awaits_disk(&pod(json!({"csi": {}}), "False"), &own));
        assert!(!awaits_disk(&pod(claim("theirs"), "True"), &own));
        assert!(!awaits_disk(&pod(claim("ours"), "False"), &own));
        assert!(!awaits_disk(&pod(json!({"secret": {}}), "False"), &own));
    }
}
