//! Copies within the store. Small content is put again; the rest is shared, and no byte of it
//! moves.

use crate::id::fresh_number;
use crate::references::{Anchor, adopt};
use crate::writer::{Place, piece};
use crate::{Bucket, Error, Result};
use bytes::Bytes;
use nacre_index::{Blob, BlobName, Got, Put, Reason, Refused, Share, Stored};

impl Bucket {
    /// Puts the content of a version of `source` under `key`, with whatever else `put` says of it.
    /// `got` is what [`Bucket::get`] answered for it. `NotFound`: that version is gone by now.
    pub async fn copy(
        &self,
        source: (&Bucket, &Bytes),
        got: &Got,
        key: Bytes,
        put: Put,
    ) -> Result<Stored> {
        let place = Place::Key(self.clone(), key);
        if got.version.blob.is_none() {
            return place.put(Put { bytes: got.bytes.clone(), ..put }).await;
        }
        let (bucket, from) = source;
        let share = Share { key: from.clone(), order: got.version.order };
        let gone = || Error::from(Refused::from(Reason::NotFound));
        let shared = bucket.ask(from, share).await?.blob.ok_or_else(gone)?;
        let reference = fresh_number(self.store.pool().cluster());
        let blob = Blob { reference, shared: true, ..shared };
        let name = BlobName { id: blob.id.clone(), reference };
        place.intend(blob.clone(), put.condition.clone()).await?;
        let (object, anchor) = self.store.anchor(&blob);
        let copied = match adopt(&object, anchor, reference).await {
            Ok(true) => place.put(Put { blob: Some(name.clone()), ..put }).await,
            Ok(false) => Err(gone()),
            Err(error) => Err(error),
        };
        if copied.is_err() {
            place.abandon(name).await?;
        }
        copied
    }
}

impl crate::Store {
    /// The object that tells who has a reference to a blob.
    pub(crate) fn anchor(&self, blob: &Blob) -> (nacre_client::Object, Anchor) {
        match blob.list {
            0 if blob.pieces > 0 => (piece(self.pool(), &blob.id, 0), Anchor::FirstPiece),
            _ => (self.upload_tree(&blob.id).range(0), Anchor::Upload),
        }
    }
}
