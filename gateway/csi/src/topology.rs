//! `topologyConstrainedPools`: stores a volume in a pool near its first pod.
//!
//! Every node reaches every pool, so the volume is not tied to that zone afterwards.

use crate::kubernetes::{Account, Kubernetes};
use crate::proto::Map;
use crate::refused::Refused;
use serde_json::Value;

pub(crate) const PARAMETER: &str = "topologyConstrainedPools";

/// The first of the listed pools whose segments are all among the labels of `node`.
fn choose(list: &str, node: &Value) -> Result<String, Refused> {
    let pools: Vec<Value> = serde_json::from_str(list).unwrap_or_default();
    let is_valid = |pool: &Value| pool["poolName"].is_string() && pool["domainSegments"].is_array();
    if pools.is_empty() || !pools.iter().all(is_valid) {
        let form =
            r#"[{"poolName": "a", "domainSegments": [{"domainLabel": "zone", "value": "a"}]}]"#;
        return Err(Refused::invalid(format!("write {PARAMETER} as JSON, such as {form}")));
    }
    let labels = &node["metadata"]["labels"];
    let has = |segment: &Value| {
        let label = segment["domainLabel"].as_str().unwrap_or_default();
        let keys = ["", "topology.kubernetes.io/", "topology.rook.io/", "kubernetes.io/"];
        keys.iter().any(|start| labels.get(format!("{start}{label}")) == Some(&segment["value"]))
    };
    let is_near = |pool: &&Value| pool["domainSegments"].as_array().into_iter().flatten().all(has);
    let pool = pools.iter().find(is_near).ok_or_else(|| {
        let name = &node["metadata"]["name"];
        Refused::invalid(format!("no entry of {PARAMETER} matches the labels of the node {name}"))
    })?;
    let data_pool = pool["dataPool"].as_str().filter(|name| !name.is_empty());
    Ok(data_pool.or(pool["poolName"].as_str()).unwrap_or_default().into())
}

/// Replaces the parameter by the `dataPool` for the claim's node.
pub(crate) async fn resolve(parameters: &mut Map) -> Result<(), Refused> {
    let Some(list) = parameters.remove(PARAMETER) else { return Ok(()) };
    let (account, claim) =
        Account::of_pod().zip(crate::words::claim(parameters)).ok_or_else(|| {
            let needs = "a controller in a pod, and a provisioner with --extra-create-metadata";
            Refused::invalid(format!("{PARAMETER} needs {needs}"))
        })?;
    let node = Kubernetes::open(&account, "")?.node_of_claim(&claim).await?;
    parameters.insert("dataPool".into(), choose(&list, &node)?);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_pool_of_the_nodes_zone_is_chosen() {
        let pool = |zone| json!({"poolName": zone, "domainSegments": [{"domainLabel": "zone", "value": zone}]});
        let list = json!([pool("a"), pool("b")]).to_string();
        let node = |zone| json!({"metadata": {"labels": {"topology.kubernetes.io/zone": zone}}});
        assert_eq!(choose(&list, &node("b")).unwrap(), "b");
        assert!(choose(&list, &node("c")).unwrap_err().message.contains("no entry"));
        assert!(choose("[{}]", &node("a")).unwrap_err().message.contains("as JSON"));
    }
}
