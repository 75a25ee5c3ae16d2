//! Compatibility with manifests that were written for Rook and ceph-csi: the drivers' names, the
//! parameters of their classes, and the attributes of their static PersistentVolumes.
//!
//! A parameter is accepted only if the volume behaves as it asks.

use crate::encryption;
use crate::proto::Map;
use crate::proto::{AccessType, VolumeCapability};
use crate::refused::Refused;
use crate::usage::Backend;
use nacre_node::NewVolume;

const BLOCK_DRIVER: &str = "rook-ceph.rbd.csi.ceph.com";
const FILE_DRIVER: &str = "rook-ceph.cephfs.csi.ceph.com";
/// The names of Rook's drivers, for block volumes and for shared volumes.
pub const ROOK_DRIVERS: [&str; 2] = [BLOCK_DRIVER, FILE_DRIVER];

pub(crate) const SHARED_ENCRYPTION: &str = "shared volumes cannot be encrypted: use a block volume";

const CLUSTER_ID: &str = "clusterID";
const IMAGE_FORMAT: &str = "imageFormat";
const IMAGE_FEATURES: &str = "imageFeatures";
/// RBD features that a Nacre image needs no switch for.
const FEATURES: [&str; 5] =
    ["layering", "exclusive-lock", "object-map", "fast-diff", "deep-flatten"];

/// Checks ceph-csi's parameters for one driver name.
#[derive(Clone)]
pub(crate) struct Compatibility {
    pub driver: String,
    /// The values of `clusterID` that mean this cluster.
    pub cluster_ids: Vec<String>,
}

impl Compatibility {
    /// Checks the parameters of a snapshot class, and returns those that are left for the driver.
    pub fn snapshot_class(&self, given: &Map) -> Result<Map, Refused> {
        crate::check::map("parameters", given)?;
        let mut rest = given.clone();
        match rest.remove(CLUSTER_ID) {
            Some(id) if !self.cluster_ids.iter().any(|own| own == split_id(&id).0) => {
                Err(Refused::invalid(format!(
                    "{CLUSTER_ID} {id:?} is not the cluster of this driver: omit it, or use one of {:?}",
                    self.cluster_ids
                )))
            }
            _ => Ok(rest),
        }
    }

    /// The same for a group snapshot class. ceph-csi needs a `pool` for the group's own record,
    /// which Nacre does not have.
    pub fn group_class(&self, given: &Map) -> Result<Map, Refused> {
        let mut rest = self.snapshot_class(given)?;
        rest.retain(|name, _| name != "pool" || self.driver != BLOCK_DRIVER);
        Ok(rest)
    }

    /// The same for a StorageClass.
    pub fn storage_class(&self, given: &Map) -> Result<Map, Refused> {
        let mut rest = self.snapshot_class(given)?;
        let is_encrypted = encryption::take_parameters(&mut rest)?;
        rest.extend(is_encrypted.then(|| (NewVolume::ENCRYPTED.into(), "true".into())));
        match (self.driver.as_str(), Backend::of_class(given)) {
            (FILE_DRIVER, Backend::Image) => Err(Refused::invalid(format!(
                "a StorageClass of {FILE_DRIVER} needs the parameter fsName"
            ))),
            (BLOCK_DRIVER, Backend::Subvolume) => Err(Refused::invalid(format!(
                "a StorageClass with fsName needs the provisioner {FILE_DRIVER}"
            ))),
            (_, Backend::Image) => {
                take_data_pool(&mut rest);
                if let Some(namespace) = namespace_of(given) {
                    let pool = rest.get_mut("pool").filter(|pool| !pool.contains('/'));
                    let text =
                        "with the clusterID of a namespace, give only its pool's name as pool";
                    *pool.ok_or_else(|| Refused::invalid(text))? += &format!("/{namespace}");
                }
                take_image_parameters(&mut rest).map(|()| rest)
            }
            (_, Backend::Subvolume) if namespace_of(given).is_some() => {
                Err(Refused::invalid("the clusterID of a namespace is only for block volumes"))
            }
            (_, Backend::Subvolume) if is_encrypted => Err(Refused::invalid(SHARED_ENCRYPTION)),
            (_, Backend::Subvolume) => Ok(rest),
        }
    }

    /// ceph-csi disregards a shared volume's type, and Rook's Helm chart names one in its class.
    pub fn drop_types<'a>(&self, all: impl IntoIterator<Item = &'a mut VolumeCapability>) {
        for capability in all.into_iter().filter(|_| self.driver == FILE_DRIVER) {
            if let Some(AccessType::Mount(mount)) = &mut capability.access_type {
                mount.fs_type.clear();
            }
        }
    }

    /// Release 0.1.0 mounted these whatever their attributes, which cannot be edited.
    pub fn is_lenient(&self, handle: &str, attributes: &Map) -> bool {
        handle.contains([':', '/'])
            && !attributes.contains_key("rootPath")
            && !ROOK_DRIVERS.contains(&self.driver.as_str())
    }

    /// Checks the attributes of a PersistentVolume, and returns the id of the volume that it means.
    pub fn volume_id(&self, handle: &str, attributes: &Map) -> Result<String, Refused> {
        let get = |name: &str| attributes.get(name).map(String::as_str);
        // Every id of this driver has one of these, and needs no attributes.
        let is_id = handle.contains([':', '/']);
        if self.is_lenient(handle, attributes) {
            return Ok(handle.into());
        }
        let mut rest = self.snapshot_class(attributes)?;
        take_image_parameters(&mut rest)?;
        match (get(NewVolume::FS_NAME), get("rootPath"), get("pool")) {
            (Some(file_system), Some(path), _) => shared_id(file_system, path),
            (_, None, _) if is_id => Ok(handle.into()),
            (None, None, Some(pool)) => Ok(match namespace_of(attributes) {
                Some(namespace) => format!("{pool}/{namespace}/{handle}"),
                None => format!("{pool}/{handle}"),
            }),
            (None, None, None) => Ok(handle.into()),
            _ => Err(Refused::invalid(
                "a static shared volume needs both attributes fsName and rootPath, or the \
                 volumeHandle fs:FILESYSTEM/SUBVOLUME",
            )),
        }
    }
}

/// Rook's classes choose a pool's namespace by their `clusterID`, which here is `CLUSTER/NAMESPACE`.
fn split_id(id: &str) -> (&str, Option<&str>) {
    id.split_once('/').map_or((id, None), |(cluster, namespace)| (cluster, Some(namespace)))
}

fn namespace_of(given: &Map) -> Option<&str> {
    split_id(given.get(CLUSTER_ID)?).1
}

/// Any pool can hold a whole image, so `dataPool` takes the place of `pool`. The namespace stays.
fn take_data_pool(given: &mut Map) {
    if let Some(data_pool) = given.remove("dataPool").filter(|name| !name.is_empty()) {
        let pool = given.entry("pool".into()).or_default();
        pool.replace_range(..pool.find('/').unwrap_or(pool.len()), &data_pool);
    }
}

fn take_image_parameters(given: &mut Map) -> Result<(), Refused> {
    if let Some(format) = given.remove(IMAGE_FORMAT).filter(|format| format != "2") {
        return Err(Refused::invalid(format!("{IMAGE_FORMAT} must be \"2\", not {format:?}")));
    }
    let features = given.remove(IMAGE_FEATURES).unwrap_or_default();
    match features.split(',').map(str::trim).find(|one| !one.is_empty() && !FEATURES.contains(one))
    {
        Some(feature) => Err(Refused::invalid(format!(
            "the image feature {feature:?} is not supported: {IMAGE_FEATURES} may list {}",
            FEATURES.join(", ")
        ))),
        None => Ok(()),
    }
}

/// Nacre has no subvolume groups. Only Ceph's default ones are accepted, so that volumes of the same
/// name in two tenants' groups do not become one.
fn shared_id(file_system: &str, path: &str) -> Result<String, Refused> {
    if file_system.contains([':', '/', '@']) {
        return Err(Refused::invalid(format!(
            "fsName {file_system:?} is not a file system's name"
        )));
    }
    let parts: Vec<&str> = path.split_terminator('/').collect();
    match parts[..] {
        [""] => Ok(format!("fs:{file_system}")),
        ["", "volumes", "csi" | "_nogroup", name] => Ok(format!("fs:{file_system}/{name}")),
        _ => Err(Refused::invalid(format!(
            "rootPath must be / or /volumes/csi/SUBVOLUME, not {path:?}: for a directory in \
             either, set subPath in the pod"
        ))),
    }
}
