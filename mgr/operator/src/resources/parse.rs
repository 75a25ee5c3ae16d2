//! Turns the `spec` of an object of either API group into a validated, typed spec.

use nacre_maps::ErasureProfile;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::reach::{self, Reach};
use super::scheduling::Scheduling;
use super::{Api, Endpoints, Kind, Mirroring, Tuning, copies, endpoints, erasure, rook, tuning};

/// The spec of one kind of resource.
pub trait Spec: DeserializeOwned {
    /// The kind that has this spec.
    const KIND: Kind;

    /// Checks what the types do not express and what needs no knowledge of the cluster.
    fn validate(&self) -> Result<(), Invalid>;
}

/// A valid spec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parsed<S> {
    /// The spec, with defaults filled in.
    pub spec: S,
    /// Rook's fields that have no effect, each as `PATH: REASON`.
    pub ignored: Vec<String>,
}

/// Why a spec is refused: the field, the reason and what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(pub String);

impl Invalid {
    /// A message can quote the spec, and must fit in a Kubernetes event. Longer ones are truncated.
    const BYTES_MAX: usize = 1000;

    pub(super) fn at(path: &str, reason: &str) -> Self {
        let mut message = format!("{path}: {reason}");
        while message.len() > Self::BYTES_MAX {
            message.pop();
        }
        Self(message)
    }
}

/// Parses the value of an object's `spec`. A null value counts as an absent field.
/// It refuses an erasure profile, for which `S` has no place.
pub fn parse<S: Spec>(api: Api, spec: &Value) -> Result<Parsed<S>, Invalid> {
    match parse_with_erasure(api, spec)? {
        (parsed, None) => Ok(parsed),
        _ => Err(Invalid::at("spec", "erasureCoded needs `parse_with_erasure`")),
    }
}

/// The same as [`parse`], with the erasure profile of the resource's data pool.
pub fn parse_with_erasure<S: Spec>(
    api: Api,
    spec: &Value,
) -> Result<(Parsed<S>, Option<ErasureProfile>), Invalid> {
    match parse_whole(api, spec)? {
        Whole {
            parsed,
            erasure,
            mirroring: None,
            is_encrypted: None | Some(false),
            endpoints,
            tuning,
            reaches,
            scheduling,
        } if (&endpoints, &tuning, &reaches, &scheduling)
            == (
                &Default::default(),
                &Default::default(),
                &Default::default(),
                &Default::default(),
            ) =>
        {
            Ok((parsed, erasure))
        }
        _ => Err(Invalid::at("spec", "a field of a later release needs `parse_whole`")),
    }
}

/// A valid spec, with the fields for which `S` has no place.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Whole<S> {
    pub parsed: Parsed<S>,
    pub erasure: Option<ErasureProfile>,
    pub mirroring: Option<Mirroring>,
    /// Whether a cluster encrypts the disks of new OSDs, if its spec says.
    pub is_encrypted: Option<bool>,
    pub endpoints: Endpoints,
    pub tuning: Tuning,
    /// Of its metadata pool and of its data pool.
    pub(crate) reaches: [Reach; 2],
    /// Of its metadata servers or gateways.
    pub(crate) scheduling: Scheduling,
}

/// The same as [`parse`], for every valid spec.
pub fn parse_whole<S: Spec>(api: Api, spec: &Value) -> Result<Whole<S>, Invalid> {
    let mut all = normalize(api, S::KIND, spec)?;
    let erasure = erasure::take(S::KIND, &mut all)?;
    let is_pool = S::KIND == Kind::BlockPool;
    let mirroring = if is_pool { copies::take_mirroring(&mut all.spec)? } else { None };
    let is_cluster = S::KIND == Kind::Cluster;
    let is_encrypted = if is_cluster { super::encryption::take(&mut all.spec)? } else { None };
    let tuning = if is_cluster { tuning::take(&mut all.spec)? } else { Tuning::default() };
    let is_store = S::KIND == Kind::ObjectStore;
    let endpoints = if is_store { endpoints::take(&mut all.spec)? } else { Endpoints::default() };
    let reaches = reach::take(S::KIND, &mut all.spec)?;
    let scheduling = take_scheduling(S::KIND, &mut all.spec)?;
    if is_cluster {
        all.ignored.extend(tuning.layout.validate(&typed(all.spec.clone())?)?);
    }
    let parsed = Parsed { spec: typed(all.spec)?, ignored: all.ignored };
    Ok(Whole { parsed, erasure, mirroring, is_encrypted, endpoints, tuning, reaches, scheduling })
}

/// The section of a spec that describes its pods.
pub(super) fn pods_section(kind: Kind) -> Option<&'static str> {
    match kind {
        Kind::Filesystem => Some("metadataServer"),
        Kind::ObjectStore => Some("gateway"),
        _ => None,
    }
}

fn take_scheduling(kind: Kind, spec: &mut Value) -> Result<Scheduling, Invalid> {
    let Some(section) = pods_section(kind) else { return Ok(Scheduling::default()) };
    let given = spec.get_mut(section).and_then(|it| it.as_object_mut()?.remove("placement"));
    let path = format!("spec.{section}.placement");
    let scheduling: Scheduling = deserialize(&path, given.unwrap_or(json!({})))?;
    scheduling.validate(&path).map(|()| scheduling)
}

/// The spec as `nacre.io` writes it, not yet validated.
pub(super) fn normalize(api: Api, kind: Kind, spec: &Value) -> Result<Parsed<Value>, Invalid> {
    let mut spec = match spec {
        Value::Null => json!({}),
        Value::Object(_) => spec.clone(),
        _ => return Err(Invalid::at("spec", "must be an object")),
    };
    remove_nulls(&mut spec);
    let ignored = match api {
        Api::Nacre => Vec::new(),
        Api::Rook => rook::translate(kind, &mut spec)?,
    };
    Ok(Parsed { spec, ignored })
}

fn typed<S: Spec>(spec: Value) -> Result<S, Invalid> {
    if spec["dataPools"].as_array().is_some_and(|pools| pools.len() != 1) {
        let reason = "list exactly one data pool, or a replicated and then an erasure-coded one";
        return Err(Invalid::at("spec.dataPools", reason));
    }
    let spec: S = deserialize("spec", spec)?;
    spec.validate()?;
    Ok(spec)
}

pub(super) fn deserialize<T: DeserializeOwned>(path: &str, value: Value) -> Result<T, Invalid> {
    serde_path_to_error::deserialize(value).map_err(|error| {
        Invalid::at(&format!("{path}.{}", error.path()), &error.inner().to_string())
    })
}

pub(super) fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}
