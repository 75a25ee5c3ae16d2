//! Documents of a bucket that gateways go by: each as the client sent it, in S3's own form.

use crate::error::{internal, to_s3};
use crate::gateway::Inner;
use nacre_bucket::{Bucket, BucketRecord};
use s3s::dto::{ObjectOwnership, OwnershipControls, PublicAccessBlockConfiguration};
use s3s::xml::{Deserialize, Deserializer, Serialize, Serializer};
use s3s::{S3Result, s3_error};

/// Name of the bucket's policy among its settings; the document is JSON.
pub const POLICY: &str = "policy";
/// Name of the rules that say which sites' pages may ask the bucket.
pub const CORS: &str = "cors";
/// Name of the bucket's own tags, which its objects do not inherit.
pub const TAGS: &str = "tags";
/// The region that its maker said it is in: clients sign for it.
pub const LOCATION: &str = "location";
/// Name of the configuration of object lock. That it is there means that the bucket has locks.
pub const OBJECT_LOCK: &str = "object-lock";
/// Name of the rule that says who owns new objects, and whether ACLs count.
pub const OWNERSHIP: &str = "ownership";
/// Name of the four switches that block public ACLs and policies.
pub const PUBLIC_ACCESS: &str = "public-access";
/// Name of the encryption of objects whose requests ask for none.
pub const ENCRYPTION: &str = "encryption";

impl Inner {
    /// A document that may be stored outside the bucket's record.
    pub async fn setting<T: for<'a> Deserialize<'a>>(
        &self,
        bucket: &Bucket,
        name: &str,
    ) -> S3Result<Option<T>> {
        let document = self.store.document(&bucket.record, name).await.map_err(to_s3)?;
        let parsed =
            document.map(|document| T::deserialize(&mut Deserializer::new(document.as_bytes())));
        parsed.transpose().map_err(|error| {
            internal(&format!(
                "setting '{name}' of bucket '{}' does not parse: {error}",
                bucket.name
            ))
        })
    }
}

/// A document; `None` if the bucket has none of that name.
pub fn read<T: for<'a> Deserialize<'a>>(record: &BucketRecord, name: &str) -> Option<T> {
    let document = record.setting(name)?;
    T::deserialize(&mut Deserializer::new(document.as_bytes())).ok()
}

/// Reads a document, or says what is wrong with it.
pub fn parse<T: for<'a> Deserialize<'a>>(document: &str) -> S3Result<T> {
    T::deserialize(&mut Deserializer::new(document.as_bytes()))
        .map_err(|error| s3_error!(MalformedXML, "the XML is not that of S3: {error}"))
}

/// A document as the XML that is kept in a bucket's record, and that `read` takes.
pub fn write(document: &impl Serialize) -> S3Result<String> {
    let mut bytes = Vec::new();
    let written = document.serialize(&mut Serializer::new(&mut bytes));
    let text = written.ok().and_then(|()| String::from_utf8(bytes).ok());
    text.ok_or_else(|| s3_error!(MalformedXML, "cannot serialize the configuration as XML"))
}

/// What the public is kept from. A document that cannot be read closes all doors.
pub fn public_access(record: &BucketRecord) -> PublicAccessBlockConfiguration {
    match record.setting(PUBLIC_ACCESS) {
        None => PublicAccessBlockConfiguration::default(),
        Some(_) => read(record, PUBLIC_ACCESS).unwrap_or(PublicAccessBlockConfiguration {
            block_public_acls: Some(true),
            block_public_policy: Some(true),
            ignore_public_acls: Some(true),
            restrict_public_buckets: Some(true),
        }),
    }
}

/// Who owns what others put into the bucket: a word of S3, if somebody has said.
pub fn ownership(record: &BucketRecord) -> Option<String> {
    let controls: OwnershipControls = read(record, OWNERSHIP)?;
    controls.rules.first().map(|rule| rule.object_ownership.as_str().into())
}

/// Whether all objects are the bucket owner's, and no ACL counts.
pub fn is_owner_enforced(record: &BucketRecord) -> bool {
    ownership(record).as_deref() == Some(ObjectOwnership::BUCKET_OWNER_ENFORCED)
}
