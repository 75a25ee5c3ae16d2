//! Events for the pods whose volume has failed under them, and their restart.

use super::{Kubernetes, Result};
use nacre_node::Kind;
use serde_json::json;
use std::collections::BTreeMap;

impl Kubernetes {
    /// Gives the pods of `node` that have these UIDs a warning. With `restarts`, it deletes those
    /// that a controller creates again. Returns `NAMESPACE/NAME` by UID for those that exist.
    pub async fn report_dead_mounts(
        &self,
        node: &str,
        uids: &[String],
        restarts: bool,
    ) -> Result<BTreeMap<String, String>> {
        let (pods, mut names) = (self.api.pods_of(node).await?, BTreeMap::new());
        for pod in pods["items"].as_array().into_iter().flatten() {
            let metadata = &pod["metadata"];
            let [namespace, name, uid] =
                ["namespace", "name", "uid"].map(|it| metadata[it].as_str().unwrap_or_default());
            if !uids.iter().any(|dead| dead == uid) {
                continue;
            }
            let mut owners = metadata["ownerReferences"].as_array().into_iter().flatten();
            let restarts = restarts && owners.any(|owner| owner["controller"] == true);
            let remedy = if restarts { "The pod is restarted" } else { "Delete the pod" };
            let message = format!(
                "a volume has failed on {node}, and returns I/O errors. {remedy}: its replacement \
                 gets a new mount, with all data that was synced"
            );
            self.tell(pod, "VolumeMountDead", &message).await;
            if restarts {
                let path = ["api", "v1", "namespaces", namespace, "pods", name];
                match self.api.delete(&path, &json!({"preconditions": {"uid": uid}})).await {
                    Err(refusal) if matches!(refusal.kind, Kind::NotFound | Kind::Exists) => {}
                    deleted => _ = deleted?,
                }
            }
            names.insert(uid.into(), format!("{namespace}/{name}"));
        }
        Ok(names)
    }
}
