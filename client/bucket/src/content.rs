//! Reading an object's content: from its range, from the pieces of its blob, or from those of the
//! parts that it was put together from. What is missing is an error, never a short success.

use crate::hold::Hold;
use crate::piece_cache::{CacheKey, PieceCache};
use crate::tree::Tree;
use crate::window::Window;
use crate::writer::piece;
use crate::{Bucket, Error, PIECE_BYTES, Result};
use bytes::Bytes;
use nacre_client::{ErrorCode, Pool};
use nacre_index::{Get, Got, SealedPart, part_key};
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

/// So much is read at once,
const READ_BYTES: u64 = 1 << 20;
/// and so many times that ahead of the reader.
const READS_AHEAD: usize = 4;

/// Bytes that follow each other in one place.
enum Extent {
    Blob {
        id: Bytes,
        range: Range<u64>,
    },
    /// A small part, which lies in the upload's range.
    Part {
        number: u32,
        order: u64,
        range: Range<u64>,
    },
}

/// The content of an object, or a part of it, from front to back.
pub struct Content {
    pool: Pool,
    bucket: Tree,
    cache: Option<PieceCache>,
    /// Of the upload, for small parts.
    parts: Option<Tree>,
    /// What is there already.
    ready: Bytes,
    extents: VecDeque<Extent>,
    reading: Window<Bytes>,
    hold: Option<Hold>,
}

impl Bucket {
    /// The content of a version that [`Bucket::get`] answered with.
    pub async fn content(&self, got: &Got, range: Range<u64>) -> Result<Content> {
        self.stored_content(got, range, &mut |_, _, range| range).await
    }

    /// Content that is stored in another form than clients see, such as encrypted. `locate` is
    /// called in order for each part in `range`, with its number, its size and the range within it,
    /// and returns the stored bytes to read. An object that has no parts is part 0.
    pub async fn stored_content(
        &self,
        got: &Got,
        range: Range<u64>,
        locate: &mut dyn FnMut(u32, u64, Range<u64>) -> Range<u64>,
    ) -> Result<Content> {
        let mut content = Content {
            pool: self.store.pool().clone(),
            cache: self.store.shared.pieces.borrow().clone(),
            parts: None,
            bucket: self.tree.clone(),
            ready: Bytes::new(),
            extents: VecDeque::new(),
            reading: Window::new(),
            hold: got.version.blob.as_ref().map(|blob| Hold::new(self.store.anchor(blob).0)),
        };
        if range.is_empty() {
            return Ok(content);
        }
        match &got.version.blob {
            None => {
                let range = locate(0, got.version.object.size, range);
                let part = got.bytes.get(range.start as usize..range.end as usize);
                let part = part.ok_or_else(|| {
                    Error::Gone("the range is beyond the end of the object".into())
                })?;
                content.ready = got.bytes.slice_ref(part);
            }
            Some(blob) if blob.list > 0 => {
                content.parts = Some(self.store.upload_tree(&blob.id));
                let parts = self.store.parts(&blob.id, blob.list).await.map_err(without_upload)?;
                let mut start = 0;
                for part in parts.iter() {
                    let end = start + part.size;
                    let wanted = range.start.max(start)..range.end.min(end);
                    if wanted.start < wanted.end {
                        let inner = wanted.start - start..wanted.end - start;
                        content
                            .extents
                            .push_back(extent(part, locate(part.number, part.size, inner)));
                    }
                    start = end;
                }
            }
            Some(blob) => {
                let range = locate(0, got.version.object.size, range);
                content.extents.push_back(Extent::Blob { id: blob.id.clone(), range });
            }
        }
        Ok(content)
    }

    /// The parts that an object was put together from; none if it came as a whole.
    pub async fn parts(&self, got: &Got) -> Result<Rc<Vec<SealedPart>>> {
        match got.version.blob.as_ref().filter(|blob| blob.list > 0) {
            Some(blob) => self.store.parts(&blob.id, blob.list).await,
            None => Ok(Rc::default()),
        }
    }
}

fn extent(part: &SealedPart, range: Range<u64>) -> Extent {
    match &part.blob {
        Some(blob) => Extent::Blob { id: blob.id.clone(), range },
        None => Extent::Part { number: part.number, order: part.order, range },
    }
}

impl Content {
    /// The next bytes; `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        self.next_within(READS_AHEAD as u64 * READ_BYTES).await
    }

    /// The next bytes, while reading about `window` bytes ahead at most.
    pub async fn next_within(&mut self, window: u64) -> Result<Option<Bytes>> {
        if !self.ready.is_empty() {
            return Ok(Some(std::mem::take(&mut self.ready)));
        }
        if let Some(hold) = &mut self.hold {
            hold.renew().await;
        }
        let (reads, bytes) = ((window / READ_BYTES).max(1), window.clamp(1, READ_BYTES));
        while (self.reading.len() as u64) < reads && self.read_on(bytes).await {}
        self.reading.next().await.transpose()
    }

    /// Begins one more read. `false` if all has been asked for.
    async fn read_on(&mut self, bytes: u64) -> bool {
        match self.extents.front_mut() {
            None => return false,
            Some(Extent::Blob { id, range }) => {
                let number = range.start / PIECE_BYTES;
                let last = range.end.min((number + 1) * PIECE_BYTES);
                // A small remainder, as encryption leaves, is not worth a read of its own.
                let end = if last - range.start <= bytes + bytes / 64 {
                    last
                } else {
                    range.start + bytes
                };
                let object = piece(&self.pool, id, number);
                let (offset, length) = (range.start % PIECE_BYTES, end - range.start);
                let key = id[..].try_into().map(|blob| CacheKey { blob, start: range.start, end });
                let cache = self.cache.clone().zip(key.ok());
                range.start = end;
                let is_over = range.is_empty();
                self.reading
                    .begin(read_through(cache, read(object, self.bucket.clone(), offset, length)))
                    .await;
                if !is_over {
                    return true;
                }
            }
            Some(Extent::Part { number, order, range }) => {
                let get = Get { key: part_key(*number), version: Some(*order), ..Get::default() };
                let (parts, range) = (self.parts.clone(), range.clone());
                self.reading.begin(read_part(parts, get, range)).await;
            }
        }
        self.extents.pop_front();
        true
    }
}

async fn read_through(
    cache: Option<(PieceCache, CacheKey)>,
    read: impl Future<Output = Result<Bytes>>,
) -> Result<Bytes> {
    let Some((cache, key)) = cache else { return read.await };
    match cache.get(key) {
        Some(bytes) => Ok(bytes),
        None => read.await.inspect(|bytes| cache.offer(key, bytes)),
    }
}

async fn read(
    object: nacre_client::Object,
    bucket: Tree,
    offset: u64,
    length: u64,
) -> Result<Bytes> {
    let gone = |why: &str| Error::Gone(format!("object {}: {why}", object.name()));
    let request = nacre_client::ObjectRequest::new().read(offset, length).for_bucket(bucket.name());
    match object.run(request).await.map(|response| response.data(0)) {
        Ok(bytes) if bytes.len() as u64 == length => Ok(bytes),
        Ok(_) => Err(gone("it is too short")),
        Err(error) if error.code == ErrorCode::NotFound => Err(gone("it is not there")),
        Err(error) => Err(error.into()),
    }
}

/// The upload that an object was put together in goes together with the object.
fn without_upload(error: Error) -> Error {
    match error.reason() {
        Some(reason) => Error::Gone(format!("parts of an upload are missing: {reason:?}")),
        None => error,
    }
}

async fn read_part(parts: Option<Tree>, get: Get, range: Range<u64>) -> Result<Bytes> {
    let gone = || Error::Gone("a part of an upload is missing".into());
    let got = parts.ok_or_else(gone)?.ask(&get.key.clone(), get).await.map_err(without_upload)?;
    let part = got.bytes.get(range.start as usize..range.end as usize).ok_or_else(gone)?;
    Ok(got.bytes.slice_ref(part))
}
