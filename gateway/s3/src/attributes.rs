//! What only gateways read of an object, an upload or a part: the content of `Object::extra`.

use crate::encryption::Envelope;
use bytes::Bytes;
use nacre_bucket::Acl;
use nacre_index::{Checksum, Field, Object};
use prost::Message as _;
use s3s::S3Result;

/// It extends [`nacre_bucket::Extra`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Attributes {
    #[prost(message, optional, tag = "1")]
    pub acl: Option<Acl>,
    #[prost(message, optional, tag = "2")]
    pub envelope: Option<Envelope>,
    /// Of an upload, unless release 0.1.0 began it.
    #[prost(message, optional, tag = "3")]
    pub creation: Option<Creation>,
    /// Of a part: the checksum that its request gave, if that is not the upload's kind.
    #[prost(message, optional, tag = "4")]
    pub sent_checksum: Option<Checksum>,
    /// Replication has created the version.
    #[prost(bool, tag = "5")]
    pub replica: bool,
    /// What identifies the version in the store that it was imported from.
    #[prost(string, tag = "6")]
    pub origin: String,
    /// It is a delete marker from a lifecycle rule. The index sets this.
    #[prost(bool, tag = "7")]
    pub expired: bool,
    /// The kind of event that a form or a copy raises. The index reads this.
    #[prost(uint32, tag = "8")]
    pub event: u32,
}

/// The headers of `CreateMultipartUpload` that policies can test. Parts are judged by them.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Creation {
    #[prost(message, repeated, tag = "1")]
    pub headers: Vec<Field>,
}

impl Attributes {
    pub fn of(object: &Object) -> S3Result<Attributes> {
        let decoded = Attributes::decode(object.extra.clone());
        decoded.map_err(|error| {
            crate::error::internal(&format!("an object's attributes do not decode: {error}"))
        })
    }

    pub fn to_bytes(&self) -> Bytes {
        self.encode_to_vec().into()
    }
}
