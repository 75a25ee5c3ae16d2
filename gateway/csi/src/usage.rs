//! How a volume is to be used, as far as this driver can give it.
//!
//! | | raw device | file system |
//! |---|---|---|
//! | one node writes (RWO, RWOP) | yes | yes |
//! | many nodes read (ROX) | yes | yes, opened read-only |
//! | many nodes write (RWX) | yes, for what is made for it | refused: they would destroy it |
//! | one writes, others read | refused | refused: readers would see half of a write |
//!
//! That is for images. A shared volume is a file system in every access mode, and never a device.

use crate::proto::{AccessType, Map, Mode, MountVolume, VolumeCapability};
use crate::refused::Refused;
use nacre_node::mounts::{FileSystem, ShareOptions};
use nacre_node::{NewVolume, is_shared};

/// The protocol's limit for all mount flags together.
const FLAGS_BYTES_MAX: usize = 4096;
/// The `fs_type` of shared volumes.
const SHARED_TYPE: &str = "nacre";

/// What stores a volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Backend {
    Image,
    Subvolume,
}

impl Backend {
    pub fn of_volume(id: &str) -> Backend {
        if is_shared(id) { Backend::Subvolume } else { Backend::Image }
    }

    pub fn of_class(parameters: &Map) -> Backend {
        if parameters.contains_key(NewVolume::FS_NAME) {
            Backend::Subvolume
        } else {
            Backend::Image
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Usage {
    pub access: Access,
    /// Nobody writes.
    pub read_only: bool,
    /// Several nodes write.
    pub shared: bool,
    /// At one place of the node only.
    pub alone: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Access {
    Block,
    Mount(Mounted),
    Shared(ShareOptions),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Mounted {
    /// `None`: what is there, or the usual one if nothing is.
    pub file_system: Option<FileSystem>,
    pub flags: Vec<String>,
}

impl Usage {
    /// Reads a capability. `InvalidArgument` if it is incomplete, or asks for a usage that this
    /// driver does not offer.
    pub fn of(capability: &VolumeCapability, backend: Backend) -> Result<Usage, Refused> {
        let subvolume = backend == Backend::Subvolume;
        let access = match &capability.access_type {
            Some(AccessType::Block(_)) if subvolume => {
                return Err(Refused::invalid(
                    "a shared volume is not a raw device: for volumeMode: Block, use a \
                     StorageClass without fsName",
                ));
            }
            Some(AccessType::Mount(mount)) if subvolume => Access::Shared(share_options(mount)?),
            Some(AccessType::Block(_)) => Access::Block,
            Some(AccessType::Mount(mount)) => Access::Mount(mounted(mount)?),
            None => {
                let text = "volume_capability must specify block or mount";
                return Err(Refused::invalid(text));
            }
        };
        let mode = capability.access_mode.as_ref().map(|mode| mode.mode());
        let block = access == Access::Block;
        let (read_only, shared) = match mode.unwrap_or(Mode::Unknown) {
            Mode::Unknown => return Err(Refused::invalid("the access mode is missing or unknown")),
            Mode::SingleNodeWriter | Mode::SingleNodeSingleWriter | Mode::SingleNodeMultiWriter => {
                (false, false)
            }
            Mode::SingleNodeReaderOnly | Mode::MultiNodeReaderOnly => (true, false),
            Mode::MultiNodeMultiWriter | Mode::MultiNodeSingleWriter if subvolume => (false, true),
            Mode::MultiNodeMultiWriter if block => (false, true),
            Mode::MultiNodeMultiWriter => {
                return Err(Refused::invalid(
                    "a file system that several nodes write (ReadWriteMany) needs a StorageClass with the parameter fsName. With this one, use ReadWriteOnce or a raw device (volumeMode: Block)",
                ));
            }
            Mode::MultiNodeSingleWriter => {
                return Err(Refused::invalid(
                    "one node that writes while others read is not supported: readers would see partial writes",
                ));
            }
        };
        let read_only = read_only || matches!(access, Access::Shared(options) if options.read_only);
        let alone = mode == Some(Mode::SingleNodeSingleWriter);
        Ok(Usage { access, read_only, shared, alone })
    }

    /// Of a volume that is to do for all of them.
    pub fn all(capabilities: &[VolumeCapability], backend: Backend) -> Result<Vec<Usage>, Refused> {
        if capabilities.is_empty() {
            return Err(Refused::invalid("volume_capabilities are missing"));
        }
        capabilities.iter().map(|capability| Usage::of(capability, backend)).collect()
    }

    /// Of the one that a call names.
    pub fn wanted(capability: Option<&VolumeCapability>, volume: &str) -> Result<Usage, Refused> {
        capability
            .ok_or_else(|| Refused::invalid("volume_capability is missing"))
            .and_then(|capability| Usage::of(capability, Backend::of_volume(volume)))
    }
}

fn mounted(mount: &MountVolume) -> Result<Mounted, Refused> {
    let file_system = match mount.fs_type.as_str() {
        "" => None,
        name => Some(name.parse().map_err(Refused::from)?),
    };
    check_mount(mount)?;
    Ok(Mounted { file_system, flags: mount.mount_flags.clone() })
}

fn share_options(mount: &MountVolume) -> Result<ShareOptions, Refused> {
    if !["", SHARED_TYPE].contains(&mount.fs_type.as_str()) {
        return Err(Refused::invalid(format!(
            "a shared volume cannot be formatted with {:?}: omit csi.storage.k8s.io/fstype, or \
             set it to {SHARED_TYPE}",
            mount.fs_type
        )));
    }
    check_mount(mount)?;
    Ok(ShareOptions::parse(&mount.mount_flags)?)
}

fn check_mount(mount: &MountVolume) -> Result<(), Refused> {
    if mount.mount_flags.iter().map(String::len).sum::<usize>() > FLAGS_BYTES_MAX {
        let text = format!("mount_flags have more than {FLAGS_BYTES_MAX} bytes");
        return Err(Refused::invalid(text));
    }
    if !mount.volume_mount_group.is_empty() {
        return Err(Refused::invalid(
            "volume_mount_group is not supported: this driver does not have the capability \
             VOLUME_MOUNT_GROUP, and leaves fsGroup to the kubelet",
        ));
    }
    Ok(())
}
