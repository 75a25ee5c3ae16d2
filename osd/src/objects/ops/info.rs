//! What an OSD keeps beside an object's data: the names of xattrs, and the object info.
//!
//! | xattr | on | holds |
//! |---|---|---|
//! | `_` | every object | [`ObjectInfo`] |
//! | `ss` | heads that ever saw a snapshot | [`SnapSet`](crate::objects::snaps::SnapSet) |
//! | `sc` | heads and clones that follow a clone | [`Common`](crate::objects::snaps::Common) |
//! | `w` | heads that are watched, from level 2 | their watchers; ignored on a clone |
//! | `x` | heads and clones with coded blocks, from level 3 | their stripe map |
//! | `d` | missing heads, from level 4 | the discarded writes that this copy holds |
//! | `lock.NAME` | heads | one advisory lock's holders |
//! | `u.NAME` | heads, clones | a user's xattr NAME |

use bytes::Bytes;
use nacre_types::{EVersion, Epoch};
use nacre_wire::op::Version;
use prost::Message;

/// Xattr of the object info.
pub const INFO_ATTR: &str = "_";
/// Xattr of a head's snapshot set.
pub const SNAPSET_ATTR: &str = "ss";
/// In front of users' xattr names, so that they never meet the OSD's own.
pub const USER_PREFIX: &[u8] = b"u.";
/// In front of lock names.
pub const LOCK_PREFIX: &[u8] = b"lock.";

/// What is known of an object's state as a whole. An object without one does not exist.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ObjectInfo {
    #[prost(uint64, tag = "1")]
    pub epoch: u64,
    #[prost(uint64, tag = "2")]
    pub seq: u64,
    #[prost(uint64, tag = "3")]
    pub modified_ms: u64,
    /// The head was removed but has clones: it exists only to carry their snapshot set.
    #[prost(bool, tag = "4")]
    pub whiteout: bool,
    /// The object has a snapshot set beside this.
    #[prost(bool, tag = "5")]
    pub snapped: bool,
    /// Of a clone: the snapshots it serves, oldest first.
    #[prost(uint64, repeated, tag = "6")]
    pub snaps: Vec<u64>,
    /// How the data is laid out: 0 is replicated as it is. Reserved for erasure coding.
    #[prost(uint32, tag = "7")]
    pub layout: u32,
}

/// A further field of the `_` xattr, which only a write of the watchers adds: the version that
/// clients go on seeing. Any other write encodes the info without it.
#[derive(Clone, PartialEq, Message)]
pub(super) struct UserVersion {
    #[prost(message, optional, tag = "8")]
    version: Option<Version>,
}

impl UserVersion {
    pub fn from_attr(value: &[u8]) -> Option<EVersion> {
        let Version { epoch, seq } = UserVersion::decode(value).ok()?.version?;
        Some(EVersion::new(Epoch(epoch), seq))
    }
}

impl ObjectInfo {
    /// The version of the write that made the object what it is.
    pub fn version(&self) -> EVersion {
        EVersion::new(Epoch(self.epoch), self.seq)
    }

    /// The same object as another version.
    pub fn numbered(self, version: EVersion) -> ObjectInfo {
        ObjectInfo { epoch: version.epoch.0, seq: version.seq, ..self }
    }

    /// Reads an `_` xattr; `None` if it is not one.
    pub fn from_attr(value: &[u8]) -> Option<ObjectInfo> {
        ObjectInfo::decode(value).ok()
    }

    /// The value of the `_` xattr.
    pub fn to_attr(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// The same, for an object that clients see at `user_version`.
    pub(crate) fn to_attr_with(&self, user_version: EVersion) -> Bytes {
        let user = UserVersion { version: Some(wire_version(user_version)) };
        [self.encode_to_vec(), user.encode_to_vec()].concat().into()
    }
}

/// A version as it is encoded.
pub fn wire_version(version: EVersion) -> Version {
    Version { epoch: version.epoch.0, seq: version.seq }
}

/// `prefix` and `name` as one key.
pub(crate) fn prefixed(prefix: &[u8], name: &[u8]) -> Bytes {
    [prefix, name].concat().into()
}
