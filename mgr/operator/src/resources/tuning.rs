//! Settings of the pods, for which the released `ClusterSpec` has no place.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::parse::deserialize;
use super::{Invalid, Resources};

const SECONDS: &str = "tolerationSeconds";

/// CPU and memory of the other containers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct MoreResources {
    /// Of each metadata server whose file system sets none.
    pub mds: Option<Resources>,
    /// Of the dashboard.
    pub dashboard: Option<Resources>,
    /// Of the toolbox.
    pub toolbox: Option<Resources>,
    /// Of the agent on each node.
    pub agent: Option<Resources>,
    /// Of the daemon that serves all I/O of a node's volumes.
    pub csi_node: Option<Resources>,
    /// Of the keeper on each node. It applies when you delete that pod.
    pub csi_keeper: Option<Resources>,
    /// Of the CSI controller.
    pub csi_controller: Option<Resources>,
    /// Of each of the CSI controller's sidecars.
    pub csi_sidecar: Option<Resources>,
}

/// What a `Cluster` says about its pods beyond its `ClusterSpec`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Tuning {
    pub resources: MoreResources,
    /// The position of each toleration that has a time, with that time.
    pub toleration_seconds: Vec<(usize, u32)>,
    pub(crate) layout: super::layout::Layout,
}

/// Removes these fields from a cluster's spec, and returns them.
pub(super) fn take(spec: &mut Value) -> Result<Tuning, Invalid> {
    let (mut tuning, mut own) = (Tuning::default(), Map::new());
    if let Some(Value::Object(all)) = spec.get_mut("resources") {
        (*all, own) =
            std::mem::take(all).into_iter().partition(|(it, _)| it == "mon" || it == "osd");
    }
    for (name, given) in &own {
        let path = format!("spec.resources.{name}");
        super::validate::resources(&path, Some(&deserialize(&path, given.clone())?))?;
    }
    tuning.resources = deserialize("spec.resources", own.into())?;
    tuning.layout = super::layout::take(spec)?;
    let all = spec.pointer_mut("/placement/tolerations").and_then(Value::as_array_mut);
    for (at, toleration) in all.into_iter().flatten().enumerate() {
        let Some(given) = toleration.as_object_mut().and_then(|it| it.remove(SECONDS)) else {
            continue;
        };
        let seconds = given.as_u64().and_then(|it| it.try_into().ok());
        let path = format!("spec.placement.tolerations[{at}].{SECONDS}");
        let invalid = || Invalid::at(&path, "use a whole number, and the effect NoExecute");
        let seconds =
            seconds.filter(|_| toleration["effect"] == "NoExecute").ok_or_else(invalid)?;
        tuning.toleration_seconds.push((at, seconds));
    }
    Ok(tuning)
}

pub(super) fn describe(schema: &mut Value, resources: &Value) {
    let fields = &mut schema["properties"];
    super::crd::add_fields(&mut fields["resources"], resources);
    let text = "Seconds after which a pod leaves a node that has a `NoExecute` taint.";
    fields["placement"]["properties"]["tolerations"]["items"]["properties"][SECONDS] =
        json!({"type": "integer", "description": text});
}
