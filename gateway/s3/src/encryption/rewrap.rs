//! Finds the objects that use an old version of a master key, and moves them to the newest one.

use super::{Envelope, KeyError, MasterKeys, Mode, binding};
use crate::attributes::Attributes;
use futures_util::future::try_join_all;
use nacre_bucket::{Bucket, Error};
use nacre_client::{ErrorCode, OpError};
use nacre_index::{Amend, Get, Item, List, Listing, Reason};
use prost::Message as _;
use std::collections::BTreeMap;

/// The versions of objects that are handled at once.
const PAGE: u32 = 64;

fn is_old(envelope: &Envelope, (name, newest): (&str, u32)) -> bool {
    envelope.mode != Mode::Customer as i32
        && envelope.master() == name
        && envelope.key_version < newest
}

async fn old_uploads(bucket: &Bucket, newest: (&str, u32)) -> Result<usize, Error> {
    let (mut list, mut count) =
        (List { listing: Listing::Uploads as i32, max: PAGE, ..List::default() }, 0);
    loop {
        let page = bucket.list(list.clone()).await?;
        for item in &page.items {
            let extra = match bucket.upload(&item.name, &item.upload).await {
                Err(error) if error.is(Reason::NoUpload) => continue,
                upload => upload?.info.object.extra,
            };
            let envelope = Attributes::decode(extra).ok().and_then(|it| it.envelope);
            count += usize::from(envelope.is_some_and(|it| is_old(&it, newest)));
        }
        match page.items.last().filter(|_| page.more) {
            Some(last) => {
                (list.after, list.after_upload) = (last.name.clone(), last.upload.clone())
            }
            None => return Ok(count),
        }
    }
}

impl MasterKeys {
    /// Counts, by bucket, the objects under an earlier version of the key. With `rewraps`, it
    /// encrypts their data keys with the newest one, which needs level 3.
    pub async fn old_users(
        &self,
        name: &str,
        rewraps: bool,
    ) -> Result<BTreeMap<String, usize>, KeyError> {
        let (key, _) =
            self.store.master_key(name).await?.ok_or_else(|| KeyError::Unknown(name.into()))?;
        let (newest, mut counts) =
            ((name, key.versions.len().saturating_sub(1) as u32), BTreeMap::new());
        for listed in self.store.buckets(None, "", "", usize::MAX).await?.0 {
            let count = match self.walk(&listed.name, newest, rewraps).await {
                Err(KeyError::Store(Error::NoBucket(_))) => 0,
                count => count?,
            };
            counts.extend((count > 0).then_some((listed.name, count)));
        }
        Ok(counts)
    }

    async fn walk(
        &self,
        name: &str,
        newest: (&str, u32),
        rewraps: bool,
    ) -> Result<usize, KeyError> {
        let bucket = self.store.bucket(name).await?;
        // They come first, because one that completes meanwhile is then found as an object.
        let mut count = old_uploads(&bucket, newest).await?;
        if rewraps && count > 0 {
            let text = format!(
                "bucket '{name}' has {count} unfinished uploads under the old key: complete or abort them"
            );
            return Err(KeyError::Store(OpError::new(ErrorCode::Busy, text).into()));
        }
        let mut list = List { listing: Listing::Versions as i32, max: PAGE, ..List::default() };
        loop {
            let page = bucket.list(list.clone()).await?;
            let objects = page.items.iter().filter(|item| !item.marker);
            let were_old =
                try_join_all(objects.map(|item| self.visit(&bucket, item, newest, rewraps)));
            count += were_old.await?.into_iter().filter(|was_old| *was_old).count();
            match page.items.last().filter(|_| page.more) {
                Some(last) => (list.after, list.after_order) = (last.name.clone(), last.order),
                None => return Ok(count),
            }
        }
    }

    /// Returns whether the object had an earlier version of the key.
    async fn visit(
        &self,
        bucket: &Bucket,
        item: &Item,
        (name, newest): (&str, u32),
        rewraps: bool,
    ) -> Result<bool, KeyError> {
        loop {
            let (key, version) = (item.name.clone(), Some(item.order));
            let old = match bucket
                .get(Get { key: key.clone(), version, head: true, ..Get::default() })
                .await
            {
                Err(error) if error.is(Reason::NotFound) => return Ok(false),
                got => got?.version.object.extra,
            };
            let damaged = |_| Error::Gone(format!("the attributes of {key:?} do not decode"));
            let mut attributes = Attributes::decode(old.clone()).map_err(damaged)?;
            let envelope = attributes.envelope.as_mut().filter(|it| is_old(it, (name, newest)));
            let envelope = match envelope {
                Some(envelope) if rewraps => envelope,
                other => return Ok(other.is_some()),
            };
            let (data_key, master) =
                (envelope.open(self, bucket, &key).await?, self.version(name, newest).await?);
            let wrapped =
                master.wrap(&data_key, &binding(&bucket.record.id, &key, &envelope.context));
            (envelope.key_version, envelope.data_key) = (newest, wrapped.ok_or(KeyError::Random)?);
            let amend =
                Amend { key, version, extra: Some(attributes.to_bytes()), ..Amend::default() };
            match bucket.amend_if(amend, old).await {
                Err(error) if error.is(Reason::ConditionFailed) || error.is(Reason::NotFound) => {}
                amended => return Ok(amended.map(|_| true)?),
            }
        }
    }
}
