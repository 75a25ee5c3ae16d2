//! `erasureCoded`. A coded pool is a replicated pool with a profile, so the field is taken out of a
//! spec before the rest is parsed. The released spec types could not gain it.

use nacre_maps::ErasureProfile;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Invalid, Kind, Parsed, Replicated};

const FIELD: &str = "erasureCoded";

/// Erasure coding. Adding, changing or removing it converts the data while the pool is in use.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct ErasureCoded {
    /// Number of data shards, at least 2. Each shard needs its own failure domain.
    data_chunks: Option<u32>,
    /// Number of parity shards, and of failure domains that may be lost. Metadata and recent writes
    /// have `replicated.size` replicas: by default one more than this, and at least 3.
    coding_chunks: Option<u32>,
}

/// Removes the profile of the resource's data pool from a spec of `nacre.io`, and returns it.
pub(super) fn take(kind: Kind, all: &mut Parsed<Value>) -> Result<Option<ErasureProfile>, Invalid> {
    let spec = &mut all.spec;
    if let Some(metadata) = spec.get_mut("metadataPool")
        && take_from("spec.metadataPool", metadata)?.is_some()
    {
        let reason = "metadata is always replicated; remove the field";
        return Err(Invalid::at("spec.metadataPool.erasureCoded", reason));
    }
    match kind {
        Kind::BlockPool => take_from("spec", spec),
        Kind::ObjectStore => {
            spec.get_mut("dataPool").map_or(Ok(None), |pool| take_from("spec.dataPool", pool))
        }
        Kind::Filesystem => match spec.get_mut("dataPools") {
            Some(Value::Array(pools)) => take_from_list(pools, &mut all.ignored),
            _ => Ok(None),
        },
        Kind::Cluster | Kind::ObjectStoreUser => Ok(None),
    }
}

/// A coded store keeps its metadata as replicas in the data pool, so those must be as safe as
/// Rook's `metadataPool` asks.
pub(super) fn cover_metadata_pool(spec: &mut Value) -> Result<(), Invalid> {
    let (metadata, chunks) = (&spec["metadataPool"], &spec["dataPool"][FIELD]);
    let mut data = json!({
        FIELD: {"dataChunks": chunks["dataChunks"], "codingChunks": chunks["codingChunks"]},
        "replicated": spec["dataPool"]["replicated"],
    });
    // Parsing reports a wrong profile later.
    let Ok(Some(_)) = take_from("spec.dataPool", &mut data) else { return Ok(()) };
    let domain = |pool: &Value| pool["failureDomain"].as_str().unwrap_or("host").to_owned();
    if metadata.is_object()
        && !["osd".into(), domain(&spec["dataPool"])].contains(&domain(metadata))
    {
        let reason = "metadata is stored in the data pool; give both the same failure domain";
        return Err(Invalid::at("spec.metadataPool.failureDomain", reason));
    }
    let sizes = [metadata, &data].map(|pool| pool["replicated"]["size"].as_u64());
    if let [Some(wanted), Some(size)] = sizes
        && wanted > size
    {
        spec["dataPool"]["replicated"]["size"] = json!(wanted);
    }
    Ok(())
}

/// Ceph needs a replicated data pool ahead of a coded one. Here the coded one is enough.
fn take_from_list(
    pools: &mut Vec<Value>,
    ignored: &mut Vec<String>,
) -> Result<Option<ErasureProfile>, Invalid> {
    let take = |(at, pool)| take_from(&format!("spec.dataPools[{at}]"), pool);
    let profiles: Vec<_> = pools.iter_mut().enumerate().map(take).collect::<Result<_, _>>()?;
    if let [None, Some(_)] = profiles[..] {
        pools.remove(0);
        if pools[0]["name"].is_null() {
            pools[0]["name"] = json!("data1");
        }
        let reason = "only the erasure-coded pool is created, so all volumes are coded, \
                      and a StorageClass cannot name this one";
        ignored.push(format!("spec.dataPools[0]: {reason}"));
    }
    Ok(profiles.last().copied().flatten())
}

fn take_from(path: &str, pool: &mut Value) -> Result<Option<ErasureProfile>, Invalid> {
    let Some(field) = pool.as_object_mut().and_then(|it| it.remove(FIELD)) else { return Ok(None) };
    let invalid = |reason: String| Invalid::at(&format!("{path}.{FIELD}"), &reason);
    let given = ErasureCoded::deserialize(field).map_err(|error| invalid(error.to_string()))?;
    // Rook writes zeroes into the one of the two sections that a pool does not use.
    let profile: ErasureProfile =
        match [given.data_chunks, given.coding_chunks].map(Option::unwrap_or_default) {
            [0, 0] => return Ok(None),
            [k, m] => format!("{k}+{m}").parse().map_err(invalid)?,
        };
    let (replicated, least) = (&mut pool["replicated"], profile.m + 1);
    let is_unset = replicated["size"].is_null() || replicated["size"] == 0;
    if is_unset && (replicated.is_null() || replicated.is_object()) {
        replicated["size"] = json!(least.max(Replicated::default().size));
    } else if replicated["size"].as_u64().is_some_and(|size| size < least.into()) {
        return Err(invalid(format!("{profile} needs a replicated.size of {least} or more")));
    }
    Ok(Some(profile))
}

/// Adds the field to the schema of a spec.
pub(super) fn describe(kind: Kind, spec: &mut Value, field: Value) {
    let pool = match kind {
        Kind::BlockPool => spec,
        Kind::ObjectStore => &mut spec["properties"]["dataPool"],
        Kind::Filesystem => {
            let list = &mut spec["properties"]["dataPools"];
            list["maxItems"] = json!(2);
            &mut list["items"]
        }
        Kind::Cluster | Kind::ObjectStoreUser => return,
    };
    pool["properties"][FIELD] = field;
}
