//! The envelopes of objects that leave or enter a bucket without a request.

use super::{
    DEFAULT_KEY, Envelope, KeyError, MasterKeys, Mode, Secret, binding, key_name, mode_of,
};
use bytes::Bytes;
use nacre_bucket::{Bucket, BucketRecord, unhex};
use s3s::S3Result;

/// The setting with the IDs of the buckets from which objects under SSE-C were restored.
pub const FORMER_IDS: &str = "former-ids";

/// The IDs that a data key in this bucket can be bound to, its own first.
pub fn bound_ids(record: &BucketRecord) -> impl Iterator<Item = Bytes> {
    let former = record.setting(FORMER_IDS).unwrap_or_default().split(' ').filter_map(unhex);
    std::iter::once(record.id.clone()).chain(former)
}

impl Envelope {
    /// An envelope that has no data key before [`Envelope::renew`].
    pub fn requested(algorithm: &str, key_id: &str) -> S3Result<Envelope> {
        let key_id = if key_id.is_empty() { DEFAULT_KEY } else { key_id }.into();
        Ok(Envelope { mode: mode_of(algorithm)? as i32, key_id, ..Envelope::default() })
    }

    pub fn is_of_kms(&self) -> bool {
        self.mode == Mode::Kms as i32
    }

    /// The name of its master key.
    pub fn master(&self) -> &str {
        key_name(&self.key_id)
    }

    pub(super) fn open_with(&self, outer: &Secret, bucket: &Bucket, key: &[u8]) -> Option<Secret> {
        let open = |id: Bytes| outer.unwrap(&self.data_key, &binding(&id, key, &self.context));
        bound_ids(&bucket.record).find_map(open)
    }

    /// The data key of an object under a master key.
    pub async fn open(
        &self,
        keys: &MasterKeys,
        bucket: &Bucket,
        key: &[u8],
    ) -> Result<Secret, KeyError> {
        let master = keys.version(self.master(), self.key_version).await?;
        self.open_with(&master, bucket, key).ok_or_else(|| KeyError::Damaged(self.master().into()))
    }

    /// Generates a data key, and wraps it with this pool's master key of the same name.
    pub async fn renew(
        &mut self,
        keys: &MasterKeys,
        bucket: &Bucket,
        key: &[u8],
    ) -> Result<Secret, KeyError> {
        let (version, master) = keys.newest(self.master()).await?;
        let data_key = Secret::generate().ok_or(KeyError::Random)?;
        let wrapped = master.wrap(&data_key, &binding(&bucket.record.id, key, &self.context));
        (self.key_version, self.data_key) = (version, wrapped.ok_or(KeyError::Random)?);
        Ok(data_key)
    }
}
