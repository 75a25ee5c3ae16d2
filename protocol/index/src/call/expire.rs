//! The call by which lifecycle rules delete. It needs level 2.

use crate::record::Field;
use bytes::Bytes;

/// What a version must still be when it expires.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
#[repr(i32)]
pub enum Expiring {
    /// The key's current object. It is deleted as by a request without a version ID.
    Current = 0,
    /// Older than all of `newer`. It is removed.
    Noncurrent = 1,
    /// A delete marker that is the key's only version. It is removed.
    LoneMarker = 2,
}

/// Expires a version if all that made it due still holds; refused with `ConditionFailed` if not.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Expire {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(uint64, tag = "2")]
    pub order: u64,
    #[prost(enumeration = "Expiring", tag = "3")]
    pub expiring: i32,
    /// Tags that the version must have.
    #[prost(message, repeated, tag = "4")]
    pub tags: Vec<Field>,
    /// Orders of newer versions that must all exist: the current one, and those that a rule keeps.
    #[prost(uint64, repeated, tag = "5")]
    pub newer: Vec<u64>,
    #[prost(enumeration = "super::Versioning", tag = "6")]
    pub versioning: i32,
    /// Of a new delete marker.
    #[prost(string, tag = "7")]
    pub owner: String,
    /// The caller's time. A retention must have ended by it and by the range's own clock.
    #[prost(uint64, tag = "8")]
    pub now_ms: u64,
}
