//! Rewrites Rook's manifests for an operator that runs under Nacre's own names.

use serde_json::{Value, json};

use super::companions::{Companion as _, Group};
use super::crd::to_yaml;
use super::parse::normalize;
use super::rook::{NO_MIRROR_DAEMON, unneeded_pool};
use super::spec::Any;
use super::{Api, Invalid, Kind, Parsed, RBD_MIRROR, check_rbd_mirror};

/// Why manifests cannot be converted.
#[derive(Debug, thiserror::Error)]
pub enum ConvertError {
    /// The text is not YAML, or a value has no YAML form.
    #[error("invalid YAML: {0}")]
    Yaml(String),
    /// The text has no document.
    #[error("the input has no Kubernetes object")]
    Empty,
    /// One object has no equivalent.
    #[error("document {number}: {reason}")]
    Object {
        /// The position of the object, from 1.
        number: usize,
        /// What is wrong with it.
        reason: Invalid,
    },
}

/// Converts Rook's resources and the classes of its CSI drivers, with a comment for each dropped
/// field. Other objects keep their content. Comments of the input are lost.
pub fn convert(yaml: &str) -> Result<String, ConvertError> {
    // Kubernetes reads YAML 1.1, in which a file mode such as 0400 is octal.
    let options = serde_saphyr::options! { legacy_octal_numbers: true };
    let objects: Vec<Value> = serde_saphyr::from_multiple_with_options(yaml, options)
        .map_err(|error| ConvertError::Yaml(error.to_string()))?;
    let mut documents = Vec::new();
    for (mut object, number) in objects.into_iter().filter(|object| !object.is_null()).zip(1..) {
        let notes =
            rewrite(&mut object).map_err(|reason| ConvertError::Object { number, reason })?;
        let mut lines: Vec<String> = notes.iter().map(|note| format!("# {note}")).collect();
        lines.push(if object.is_null() { String::new() } else { to_yaml(&object)? });
        documents.push(lines.join("\n"));
    }
    if documents.is_empty() {
        return Err(ConvertError::Empty);
    }
    Ok(documents.join("---\n"))
}

fn rewrite(object: &mut Value) -> Result<Vec<String>, Invalid> {
    match (object["apiVersion"].as_str(), object["kind"].as_str()) {
        (None, _) | (_, None) => {
            Err(Invalid("a Kubernetes object needs apiVersion and kind".into()))
        }
        (_, Some("List")) => Err(Invalid::at("kind", "write each item of the List as a document")),
        (_, Some(RBD_MIRROR)) => {
            check_rbd_mirror(&object.take()["spec"])?;
            Ok(vec![format!("Dropped a {RBD_MIRROR}: {NO_MIRROR_DAEMON}")])
        }
        (_, Some("CephBlockPool")) if let Some(why) = unneeded_pool(&object["spec"]) => {
            Ok(vec![format!("Dropped the pool {}: {why}", object.take()["metadata"]["name"])])
        }
        (_, Some(Group::KIND)) => {
            Group::parse(&object.take()["spec"])?;
            Ok(vec![format!("Dropped a {}: subvolumes have no groups", Group::KIND)])
        }
        (Some(version), _) if version == Api::Rook.api_version() => resource(object),
        (_, Some("StorageClass")) => class(object, "provisioner"),
        (_, Some("VolumeSnapshotClass" | "VolumeGroupSnapshotClass")) => class(object, "driver"),
        _ => Ok(Vec::new()),
    }
}

fn resource(object: &mut Value) -> Result<Vec<String>, Invalid> {
    let kind = Kind::ALL.into_iter().find(|kind| object["kind"] == kind.name(Api::Rook));
    let kind = kind.ok_or_else(|| {
        Invalid::at("kind", &format!("Nacre has no equivalent of {}; remove it", object["kind"]))
    })?;
    let Parsed { spec, ignored } = normalize(Api::Rook, kind, &object["spec"])?;
    let unused = Any::parse(Api::Nacre, kind, &spec)?.ignored;
    let mut notes: Vec<String> = ignored.iter().map(|field| format!("Dropped {field}")).collect();
    notes.extend(unused.iter().map(|field| format!("Unused {field}")));
    // An object exported from Kubernetes also has a status, a UID and Rook's finalizer.
    let mut metadata = object["metadata"].as_object().cloned().unwrap_or_default();
    metadata
        .retain(|key, _| ["name", "namespace", "labels", "annotations"].contains(&key.as_str()));
    if object["metadata"]["namespace"] == "rook-ceph" {
        metadata.insert("namespace".into(), json!("nacre"));
        notes.push("Changed metadata.namespace: it must be the operator's namespace".into());
    }
    *object = json!({
        "apiVersion": Api::Nacre.api_version(),
        "kind": kind.name(Api::Nacre),
        "metadata": metadata,
        "spec": spec,
    });
    Ok(notes)
}

fn class(object: &mut Value, driver_field: &str) -> Result<Vec<String>, Invalid> {
    let driver = object[driver_field].as_str().unwrap_or_default();
    let shared = driver.ends_with("cephfs.csi.ceph.com");
    if !shared && !driver.ends_with("rbd.csi.ceph.com") {
        return Ok(Vec::new());
    }
    object[driver_field] = json!("csi.nacre.io");
    let snapshots = driver_field == "driver";
    let mut notes = Vec::new();
    let Some(Value::Object(parameters)) = object.get_mut("parameters") else { return Ok(notes) };
    parameters.retain(|key, value| key != "encrypted" || value != "false");
    let is_encrypted = !shared && !snapshots && parameters.contains_key("encrypted");
    if is_encrypted {
        notes.push("Kept the node's Secret: it must exist, and have encryptionPassphrase".into());
    }
    for (key, value) in std::mem::take(parameters) {
        let is_for_luks = matches!(key.as_str(), "encrypted" | "encryptionType")
            || key.starts_with("csi.storage.k8s.io/node-stage-secret-name")
            || key.starts_with("csi.storage.k8s.io/node-publish-secret-name");
        if is_encrypted && is_for_luks {
            parameters.insert(key, value);
            continue;
        }
        let path = format!("parameters.{}", key.escape_debug());
        let reason = match key.as_str() {
            "clusterID" if value.as_str().is_some_and(|id| id.contains('/')) => {
                return Err(Invalid::at(&path, "remove it, and write pool as POOL/NAMESPACE"));
            }
            "clusterID" => "the driver serves one cluster",
            "imageFormat" | "imageFeatures" | "mounter" => "Nacre has no such choice",
            "pool" | "dataPool" | "fsName" if snapshots => "a snapshot is stored with its volume",
            "dataPool" if shared => "a file system has one data pool",
            "pool"
            | "dataPool"
            | "fsName"
            | "topologyConstrainedPools"
            | "csi.storage.k8s.io/fstype" => {
                parameters.insert(key, value);
                continue;
            }
            key if key.starts_with("csi.storage.k8s.io/") && key.contains("-secret-name") => {
                "the driver has its own credential"
            }
            _ => return Err(Invalid::at(&path, "Nacre's driver has no equivalent; remove it")),
        };
        notes.push(format!("Dropped {path}: {reason}"));
    }
    Ok(notes)
}
