//! Objects that come in parts. An upload has a range of its own, whose keys are the numbers of its
//! parts; so ten thousand parts never touch the bucket's ranges. Completing it makes a list of
//! parts the object's content, and moves no byte.

use crate::id::fresh;
use crate::tree::Tree;
use crate::{Bucket, Error, Page, Place, Result};
use bytes::Bytes;
use nacre_index::{
    AbortUpload, Blob, Choice, Completion, Get, GetSealed, GetUpload, List, Lock, Object, Put,
    Reason, Request, Seal, SealedList, SealedPart, StartUpload, Stored, part_key,
};
use nacre_types::mutant;

/// Parts that one call takes.
const CHOICES_MAX: usize = 400;

/// An upload that goes on.
#[derive(Clone)]
pub struct Upload {
    pub(crate) bucket: Bucket,
    pub key: Bytes,
    pub id: Bytes,
    /// What was said of the object when the upload was begun.
    pub info: nacre_index::Upload,
    parts: Tree,
}

/// Parts that were chosen, and what is known of them.
pub struct Sealed {
    pub list: u32,
    pub head: SealedList,
    pub parts: Vec<SealedPart>,
}

impl Bucket {
    /// Begins an upload, and answers its id.
    pub async fn start_upload(
        &self,
        key: &Bytes,
        object: Object,
        lock: Option<Lock>,
    ) -> Result<Bytes> {
        let upload = fresh(self.store.pool().cluster());
        let blob = Blob { id: upload.clone(), ..Blob::default() };
        Place::Key(self.clone(), key.clone()).intend(blob, None).await?;
        self.store.upload_tree(&upload).create(true).await?;
        let start = StartUpload { key: key.clone(), upload: upload.clone(), object, lock };
        self.ask(key, start).await?;
        Ok(upload)
    }

    /// An upload of a key: `NoUpload` if it is over, or another key's.
    pub async fn upload(&self, key: &Bytes, id: &Bytes) -> Result<Upload> {
        let info = self.ask(key, GetUpload { key: key.clone(), upload: id.clone() }).await?;
        let parts = self.store.upload_tree(id);
        Ok(Upload { bucket: self.clone(), key: key.clone(), id: id.clone(), info, parts })
    }

    /// Ends an upload. Its parts are garbage then.
    pub async fn abort_upload(&self, key: &Bytes, id: &Bytes) -> Result<()> {
        self.ask(key, AbortUpload { key: key.clone(), upload: id.clone() }).await.map(drop)
    }

    /// Makes a list of parts the object. Whoever does it again, with whatever list, gets the first
    /// answer again.
    pub async fn complete_upload(&self, id: &Bytes, list: u32, put: Put) -> Result<Stored> {
        if mutant!(PartsDroppedEarly) {
            self.store.prune(&self.store.upload_tree(id), list).await?;
        }
        self.put(Put { completes: Some(Completion { upload: id.clone(), list }), ..put }).await
    }

    /// The record of a chosen part of the upload `id`, also after the upload was completed.
    pub async fn sealed_part(&self, id: &Bytes, part: &SealedPart) -> Result<Object> {
        let key = part_key(part.number);
        let get = Get { key: key.clone(), version: Some(part.order), head: true, condition: None };
        Ok(unless_ended(self.store.upload_tree(id).ask(&key, get).await)?.version.object)
    }

    /// Whether the request with this invocation has recently put a version of `key`. Changes nothing.
    pub async fn has_served(&self, key: &Bytes, invocation: &Bytes) -> Result<bool> {
        // No upload has this ID, so the put succeeds only as a repetition.
        let upload = crate::id::fresh(self.store.pool().cluster());
        let completes = Some(Completion { upload, list: 1 });
        let put =
            Put { key: key.clone(), invocation: invocation.clone(), completes, ..Put::default() };
        match self.ask(key, put).await {
            Err(error) if error.reason().is_some() => Ok(false),
            result => result.map(|_| true),
        }
    }
}

impl Upload {
    pub(crate) async fn ask<R: Request + Clone>(
        &self,
        key: &[u8],
        request: R,
    ) -> Result<R::Answer> {
        unless_ended(self.parts.ask(key, request).await)
    }

    pub(crate) async fn put(&self, put: Put) -> Result<Stored> {
        unless_ended(self.bucket.put_within_quota(&self.parts, put).await)
    }

    pub(crate) async fn check_room(&self, put: &Put) -> Result<()> {
        unless_ended(self.bucket.check_room(&self.parts, put).await)
    }

    /// The record of a part, by its number and order.
    pub async fn part(&self, number: u32, order: u64) -> Result<Object> {
        let get = Get { key: part_key(number), version: Some(order), head: true, condition: None };
        Ok(self.ask(&part_key(number), get).await?.version.object)
    }

    /// Parts after a number.
    pub async fn list(&self, after: u32, max: u32) -> Result<Page> {
        let after = if after == 0 { Bytes::new() } else { part_key(after) };
        self.parts.list(List { after, max, ..List::default() }).await
    }

    /// Chooses parts, by number and ETag. All but the last have at least `part_bytes_min`.
    pub async fn seal(&self, choices: Vec<Choice>, part_bytes_min: u64) -> Result<Sealed> {
        let (mut list, mut head, mut left) = (0, SealedList::default(), &choices[..]);
        while !left.is_empty() {
            let (now, rest) = left.split_at(left.len().min(CHOICES_MAX));
            let seal = Seal { list, parts: now.to_vec(), last: rest.is_empty(), part_bytes_min };
            let sealed = self.ask(&[], seal).await?;
            (list, head, left) = (sealed.list, sealed.head, rest);
        }
        Ok(Sealed { list, head, parts: sealed(&self.parts, list).await? })
    }
}

fn unless_ended<T>(result: Result<T>) -> Result<T> {
    match result {
        // The upload has ended since it was looked up.
        Err(error) if error.is(Reason::Closed) || error.is(Reason::NoRange) => {
            Err(Error::from(nacre_index::Refused::from(Reason::NoUpload)))
        }
        result => result,
    }
}

/// All parts of a list.
pub(crate) async fn sealed(parts: &Tree, list: u32) -> Result<Vec<SealedPart>> {
    let mut all: Vec<SealedPart> = Vec::new();
    loop {
        let after = all.last().map_or(0, |last| last.number);
        let page = parts.call(0, GetSealed { list, after }).await?;
        let is_stuck = page.parts.is_empty();
        all.extend(page.parts);
        if !page.more || is_stuck {
            return Ok(all);
        }
    }
}
