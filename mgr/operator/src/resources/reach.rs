//! Which OSDs a pool uses, for which the released `PoolSpec` has no place.

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::validate::{matches, require};
use super::{Invalid, Kind};

/// The CRUSH types above a host, from the bottom up, each with the label that names it on a node.
pub(crate) const DOMAINS: [(&str, &str); 9] = [
    ("chassis", "topology.rook.io/chassis"),
    ("rack", "topology.rook.io/rack"),
    ("row", "topology.rook.io/row"),
    ("pdu", "topology.rook.io/pdu"),
    ("pod", "topology.rook.io/pod"),
    ("room", "topology.rook.io/room"),
    ("datacenter", "topology.rook.io/datacenter"),
    ("zone", super::layout::ZONE_LABEL),
    ("region", "topology.kubernetes.io/region"),
];

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Reach {
    /// Use only the OSDs below this bucket of the CRUSH map, such as a zone. It cannot be changed.
    pub crush_root: Option<String>,
    /// Use only the OSDs of this class, such as `ssd`. It cannot be changed.
    pub device_class: Option<String>,
    /// The failure domain, if it is above a host.
    #[serde(skip)]
    pub domain: Option<String>,
    /// Whether the spec puts several replicas into one domain, as only a stretch cluster does.
    #[serde(skip)]
    pub is_stretched: bool,
}

/// The places of a spec that describe its metadata pool and its data pool.
fn pointers(kind: Kind) -> [Option<&'static str>; 2] {
    match kind {
        Kind::BlockPool => [None, Some("")],
        Kind::Filesystem => [Some("/metadataPool"), Some("/dataPools/0")],
        Kind::ObjectStore => [None, Some("/dataPool")],
        Kind::Cluster | Kind::ObjectStoreUser => [None; 2],
    }
}

/// Removes these fields from a spec. Returns those of its metadata pool and of its data pool.
pub(super) fn take(kind: Kind, spec: &mut Value) -> Result<[Reach; 2], Invalid> {
    let mut all = <[Reach; 2]>::default();
    for (reach, pointer) in all.iter_mut().zip(pointers(kind)) {
        let Some(Value::Object(pool)) = pointer.and_then(|at| spec.pointer_mut(at)) else {
            continue;
        };
        let path =
            format!("spec{}", pointer.unwrap_or_default().replace("/0", "[0]").replace('/', "."));
        let own = ["crushRoot", "deviceClass"].map(|name| pool.remove_entry(name));
        let own = own.into_iter().flatten().filter(|(_, value)| value != "");
        *reach = super::parse::deserialize(&path, Map::from_iter(own).into())?;
        let mut names = reach.crush_root.iter().chain(&reach.device_class);
        require(
            names.all(|name| matches(r"^[\w.-]{1,63}$", name)),
            &path,
            "name a bucket or class of the CRUSH map",
        )?;
        let domain =
            DOMAINS.iter().find(|(name, _)| pool.get("failureDomain") == Some(&json!(name)));
        if let Some((domain, _)) = domain {
            reach.domain = Some((*domain).into());
            pool.remove("failureDomain");
        }
        if let Some(Value::Object(replicated)) = pool.get_mut("replicated")
            && let Some(count) =
                replicated.remove("replicasPerFailureDomain").filter(|it| *it != 0 && *it != 1)
        {
            let size = replicated.get("size").and_then(Value::as_u64);
            let rule = "only a stretch cluster has this; set it to half of size";
            let is_half = size.is_some() && count.as_u64().and_then(|it| it.checked_mul(2)) == size;
            require(is_half, &format!("{path}.replicated.replicasPerFailureDomain"), rule)?;
            reach.is_stretched = true;
        }
    }
    Ok(all)
}

/// Adds the fields to the schema of a spec.
pub(super) fn describe(kind: Kind, schema: &mut Value, own: &Value) {
    for pointer in pointers(kind).into_iter().flatten() {
        let pointer = pointer.replace('/', "/properties/").replace("/properties/0", "/items");
        let pool = schema.pointer_mut(&pointer).expect("the spec has this pool");
        super::crd::add_fields(pool, own);
        let domains = ["host", "osd"].into_iter().chain(DOMAINS.map(|(name, _)| name));
        pool["properties"]["failureDomain"] = json!({
            "oneOf": Vec::from_iter(domains.map(|name| json!({"const": name}))),
            "default": "host",
            "description": "What no two replicas share: `osd`, `host`, or a domain from the nodes' \
                            labels, such as `rack` or `zone`. It cannot be changed.",
        });
        pool["properties"]["replicated"]["properties"]["replicasPerFailureDomain"] =
            json!({"type": "integer", "description": "In a stretch cluster, half of `size`."});
    }
}
