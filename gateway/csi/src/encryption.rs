//! Encrypted volumes, with ceph-csi's parameters and the passphrase in the node-stage Secret.

use crate::proto::Map;
use crate::refused::Refused;
use bytes::Bytes;
use nacre_node::{NewVolume, Passphrases};
use prost::Message;

const PASSPHRASE: &str = "encryptionPassphrase";
const PREVIOUS: &str = "previousEncryptionPassphrase";

/// Removes ceph-csi's parameters for encryption, and returns whether they ask for it.
pub(crate) fn take_parameters(given: &mut Map) -> Result<bool, Refused> {
    let mut take = |name: &str| given.remove(name).filter(|value| !value.is_empty());
    let (kms, kind) = (take("encryptionKMSID"), take("encryptionType"));
    match given.remove(NewVolume::ENCRYPTED).map(|value| value.to_lowercase()).as_deref() {
        Some("true" | "t" | "1") => {}
        Some("false" | "f" | "0") => return Ok(false),
        None if kms.is_none() && kind.is_none() => return Ok(false),
        _ => return Err(Refused::invalid("encrypted must be \"true\" or \"false\"")),
    }
    if kms.is_some_and(|id| id != "default") {
        return Err(Refused::invalid(format!(
            "encryptionKMSID is not supported: remove it, and put {PASSPHRASE} into the node-stage Secret"
        )));
    }
    match kind.filter(|kind| kind != "block") {
        Some(kind) => {
            Err(Refused::invalid(format!("encryptionType must be \"block\", not {kind:?}")))
        }
        None => Ok(true),
    }
}

/// The secrets of a `NodeStageVolumeRequest`, which stay apart from all that can be printed.
#[derive(Message)]
#[prost(skip_debug)]
struct Secrets {
    #[prost(btree_map = "string, string", tag = "5")]
    all: Map,
}

/// Reads the passphrases from an encoded `NodeStageVolumeRequest`.
pub(crate) fn passphrases(request: Bytes) -> Result<Passphrases, Refused> {
    let damaged = |_| Refused::invalid("the values of the node-stage Secret must be UTF-8");
    of_secret(&Secrets::decode(request).map_err(damaged)?.all)
}

/// Whether the request has a passphrase, even one that is unusable.
pub(crate) fn has_passphrase(request: Bytes) -> bool {
    Secrets::decode(request).map_or(true, |secrets| secrets.all.contains_key(PASSPHRASE))
}

#[derive(Message)]
#[prost(skip_debug)]
struct Publication {
    #[prost(btree_map = "string, string", tag = "7")]
    secrets: Map,
    #[prost(btree_map = "string, string", tag = "8")]
    attributes: Map,
}

/// The passphrases in an encoded `NodePublishVolumeRequest`, which need not have any.
pub(crate) fn published_passphrases(request: Bytes) -> Option<Passphrases> {
    let Publication { secrets, mut attributes } = Publication::decode(request).ok()?;
    take_parameters(&mut attributes).ok()?.then(|| of_secret(&secrets).ok())?
}

fn of_secret(secrets: &Map) -> Result<Passphrases, Refused> {
    let current = secrets.get(PASSPHRASE).ok_or_else(|| {
        Refused::invalid(format!(
            "an encrypted volume needs {PASSPHRASE} in the Secret that its StorageClass names in \
             csi.storage.k8s.io/node-stage-secret-name, or its PersistentVolume in nodeStageSecretRef"
        ))
    })?;
    Ok(Passphrases::new(current, secrets.get(PREVIOUS).map(String::as_str))?)
}
