//! Applies a [`Tuning`] to rendered workloads.

use serde_json::{Value, json};

use super::COMPONENT_LABEL;
use crate::resources::Tuning;

/// Changes a Deployment or DaemonSet as the cluster's spec says. Other objects stay as they are.
pub fn tune(object: &mut Value, Tuning { resources, toleration_seconds, .. }: &Tuning) {
    let component = object["metadata"]["labels"][COMPONENT_LABEL].clone();
    let Some(pod) = object.pointer_mut("/spec/template/spec") else { return };
    let (first, others) = match component.as_str().unwrap_or_default() {
        "dashboard" => (&resources.dashboard, &None),
        "tools" => (&resources.toolbox, &None),
        "agent" => (&resources.agent, &None),
        "csi-node" => (&resources.csi_node, &None),
        "csi-keeper" => (&resources.csi_keeper, &None),
        "csi-controller" => (&resources.csi_controller, &resources.csi_sidecar),
        _ => (&None, &None),
    };
    let containers = pod["containers"].as_array_mut().into_iter().flatten();
    for (container, given) in containers.zip([first].into_iter().chain(std::iter::repeat(others))) {
        given.iter().for_each(|given| container["resources"] = json!(given));
    }
    // These two tolerate everything. In all other pods, the spec's tolerations come first.
    if component != "csi-node" && component != "csi-keeper" {
        for (at, seconds) in toleration_seconds {
            if let Some(toleration) = pod["tolerations"].get_mut(at) {
                toleration["tolerationSeconds"] = json!(seconds);
            }
        }
    }
}
