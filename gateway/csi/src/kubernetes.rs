//! What the driver asks of Kubernetes itself when a machine is lost: whether its kubelet is silent,
//! too, that nothing new is placed there, and that its pods begin anew elsewhere.

mod api;
mod dead_mounts;
mod zones;

pub use api::Account;
use api::Api;
use nacre_node::{Kind, Refusal};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Keeps pods from a machine whose volumes are shut out.
pub const TAINT: &str = "nacre.io/lost";
/// Why an event was written.
const REASON: &str = "NodeLost";

type Result<T> = std::result::Result<T, Refusal>;

/// The API server, by the account of this pod.
pub struct Kubernetes {
    api: Api,
    /// The driver's name: only pods with volumes of it are moved.
    driver: String,
    /// Further names of the same driver.
    aliases: Vec<String>,
}

/// A pod's claims, by the names that they have in its namespace.
fn claims(pod: &Value) -> Vec<String> {
    let name = pod["metadata"]["name"].as_str().unwrap_or_default();
    let claim = |volume: &Value| {
        let claim = volume["persistentVolumeClaim"]["claimName"].as_str().map(str::to_owned);
        // One that is made and removed with its pod is called after both.
        let own = || Some(format!("{name}-{}", volume["name"].as_str()?));
        claim.or_else(|| volume["ephemeral"].is_object().then(own).flatten())
    };
    pod["spec"]["volumes"].as_array().into_iter().flatten().filter_map(claim).collect()
}

/// Whether somebody makes a pod anew that is deleted, and may do so on another machine.
fn moves(pod: &Value) -> bool {
    let owners = pod["metadata"]["ownerReferences"].as_array();
    owners
        .into_iter()
        .flatten()
        .any(|owner| owner["controller"] == true && owner["kind"] != "DaemonSet")
}

impl Kubernetes {
    /// Prepares requests under `account`, without connecting yet. `Invalid` if its address or its
    /// CA certificate is of no use.
    pub fn open(account: &Account, driver: &str) -> Result<Kubernetes> {
        Ok(Kubernetes { api: Api::open(account)?, driver: driver.into(), aliases: Vec::new() })
    }

    /// Also moves the pods that have volumes of these drivers.
    pub fn with_aliases(self, aliases: &[&str]) -> Kubernetes {
        Kubernetes { aliases: aliases.iter().map(|&name| name.into()).collect(), ..self }
    }

    /// What the lease of a machine's kubelet says of its last renewal. One that has none never
    /// renews it.
    pub async fn renewed(&self, node: &str) -> Result<String> {
        let path = ["apis", "coordination.k8s.io", "v1", "namespaces", "kube-node-lease", "leases"];
        match self.api.get(&[&path[..], &[node]].concat()).await {
            Ok(lease) => Ok(lease["spec"]["renewTime"].as_str().unwrap_or_default().into()),
            Err(refusal) if refusal.kind == Kind::NotFound => Ok(String::new()),
            Err(refusal) => Err(refusal),
        }
    }

    /// Whether Kubernetes has a `Node` of this name.
    pub async fn has_node(&self, node: &str) -> Result<bool> {
        match self.api.get(&["api", "v1", "nodes", node]).await {
            Err(refusal) if refusal.kind == Kind::NotFound => Ok(false),
            found => found.map(|_| true),
        }
    }

    /// Has nothing new placed on a machine, or allows it again. Says whether that is a change.
    pub async fn taint(&self, node: &str, lost: bool) -> Result<bool> {
        let path = ["api", "v1", "nodes", node];
        let found = match self.api.get(&path).await {
            // It was taken out of the cluster.
            Err(refusal) if refusal.kind == Kind::NotFound => return Ok(false),
            found => found?,
        };
        let mut taints = found["spec"]["taints"].as_array().cloned().unwrap_or_default();
        let before = taints.len();
        taints.retain(|taint| taint["key"] != TAINT);
        if (taints.len() < before) == lost {
            return Ok(false);
        }
        if lost {
            taints.push(json!({"key": TAINT, "effect": "NoSchedule"}));
        }
        // Refused if somebody else has changed the machine since: then the next look does it.
        let version = &found["metadata"]["resourceVersion"];
        let patch = json!({"metadata": {"resourceVersion": version}, "spec": {"taints": taints}});
        self.api.patch(&path, &patch).await?;
        Ok(true)
    }

    /// Deletes the pods of a lost machine that use volumes of this driver and that somebody makes
    /// anew. Answers with their names.
    pub async fn move_pods(&self, node: &str) -> Result<Vec<String>> {
        let pods = self.api.pods_of(node).await?;
        let (mut moved, mut known) = (Vec::new(), BTreeMap::new());
        for pod in pods["items"].as_array().into_iter().flatten().filter(|pod| moves(pod)) {
            let text = |field: &str| pod["metadata"][field].as_str().unwrap_or_default();
            let (namespace, name, uid) = (text("namespace"), text("name"), text("uid"));
            let mut ours = false;
            for claim in claims(pod) {
                let key = (namespace.to_owned(), claim);
                if !known.contains_key(&key) {
                    let is_ours = self.is_ours(&key.0, &key.1).await?;
                    known.insert(key.clone(), is_ours);
                }
                ours |= known[&key];
            }
            if !ours {
                continue;
            }
            let message = format!(
                "node {node} is lost: it responds to neither Nacre nor Kubernetes. It is fenced from its volumes, and the pod restarts on another node"
            );
            self.tell(pod, REASON, &message).await;
            // By its id: a pod that was made anew meanwhile may be called the same.
            let options = json!({"gracePeriodSeconds": 0, "preconditions": {"uid": uid}});
            match self
                .api
                .delete(&["api", "v1", "namespaces", namespace, "pods", name], &options)
                .await
            {
                Err(refusal) if matches!(refusal.kind, Kind::NotFound | Kind::Exists) => {}
                done => done.map(|_| moved.push(format!("{namespace}/{name}")))?,
            }
        }
        Ok(moved)
    }

    async fn is_ours(&self, namespace: &str, claim: &str) -> Result<bool> {
        let absent = |answer: Result<Value>| match answer {
            Err(refusal) if refusal.kind == Kind::NotFound => Ok(Value::Null),
            answer => answer,
        };
        let path = ["api", "v1", "namespaces", namespace, "persistentvolumeclaims", claim];
        let claim = absent(self.api.get(&path).await)?;
        let Some(volume) = claim["spec"]["volumeName"].as_str() else { return Ok(false) };
        let volume = absent(self.api.get(&["api", "v1", "persistentvolumes", volume]).await)?;
        let driver = &volume["spec"]["csi"]["driver"];
        Ok(self.aliases.iter().chain([&self.driver]).any(|name| driver == name.as_str()))
    }

    /// An event that `kubectl describe` shows. It is for people: nothing depends on it.
    async fn tell(&self, pod: &Value, reason: &str, message: &str) {
        let now =
            OffsetDateTime::now_utc().replace_nanosecond(0).unwrap_or(OffsetDateTime::UNIX_EPOCH);
        let now = now.format(&Rfc3339).unwrap_or_default();
        let namespace = pod["metadata"]["namespace"].as_str().unwrap_or_default();
        let event = json!({
            "metadata": {"generateName": "nacre-", "namespace": namespace},
            "involvedObject": {
                "apiVersion": "v1", "kind": "Pod", "namespace": namespace,
                "name": pod["metadata"]["name"], "uid": pod["metadata"]["uid"],
            },
            "type": "Warning", "reason": reason, "message": message, "count": 1,
            "source": {"component": self.driver}, "firstTimestamp": now, "lastTimestamp": now,
        });
        if let Err(refusal) =
            self.api.post(&["api", "v1", "namespaces", namespace, "events"], &event).await
        {
            tracing::warn!("cannot write an event: {refusal}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_of_all_kinds_are_found() {
        let pod = json!({"metadata": {"name": "db-0"}, "spec": {"volumes": [
            {"name": "data", "persistentVolumeClaim": {"claimName": "data-db-0"}},
            {"name": "scratch", "ephemeral": {"volumeClaimTemplate": {}}},
            {"name": "token", "projected": {}},
        ]}});
        assert_eq!(claims(&pod), ["data-db-0", "db-0-scratch"]);
        assert!(claims(&json!({})).is_empty());
    }

    #[test]
    fn pods_that_nobody_makes_anew_stay() {
        let owned = |owners: Value| moves(&json!({"metadata": {"ownerReferences": owners}}));
        assert!(owned(json!([{"kind": "StatefulSet", "controller": true}])));
        assert!(!owned(json!([{"kind": "DaemonSet", "controller": true}])));
        assert!(!owned(json!([{"kind": "Thing"}])));
        assert!(!owned(Value::Null));
    }
}
