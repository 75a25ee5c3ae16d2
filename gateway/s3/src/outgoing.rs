//! An object's content on its way to a client or into a copy. If it breaks off, so does the
//! connection: a download is never a short success.

use crate::encryption::{Decryptor, Secret};
use crate::error::{internal, to_s3};
use crate::memory::{Charge, FREE_BYTES, WIDE_HEADROOM};
use bytes::Bytes;
use futures_util::stream::{LocalBoxStream, Stream, StreamExt as _, try_unfold};
use nacre_bucket::{Bucket, Content};
use nacre_index::Got;
use s3s::stream::{ByteStream, RemainingLength};
use s3s::{S3Result, StdError};
use send_wrapper::SendWrapper;
use std::collections::VecDeque;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// How far a download reads ahead, and the headroom in the memory budget that this needs. Stalled
/// downloads keep what they have read, so they stop short of what the account's uploads may use.
const WINDOWS: [(u64, usize); 3] = [(16 << 20, WIDE_HEADROOM), (4 << 20, 3), (1 << 20, 2)];

/// Bytes that stay charged until the connection has written them.
struct Charged {
    bytes: Bytes,
    _charge: Charge,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

struct Download {
    content: Content,
    decryptor: Option<Decryptor>,
    /// What has been read and decrypted.
    ready: VecDeque<Bytes>,
    left: u64,
    charge: Charge,
}

impl Download {
    async fn next(&mut self) -> S3Result<Option<Bytes>> {
        while self.left > 0 {
            if let Some(bytes) = self.ready.pop_front() {
                self.left = self.left.saturating_sub(bytes.len() as u64);
                let _charge = self.charge.split(bytes.len());
                return Ok(Some(Bytes::from_owner(Charged { _charge, bytes })));
            }
            let mut windows = WINDOWS.into_iter();
            let window = windows.find(|(window, headroom)| {
                self.charge.try_grow((*window).min(self.left) as usize, *headroom)
            });
            let next = self
                .content
                .next_within(window.map_or(FREE_BYTES as u64, |(window, _)| window))
                .await;
            let bytes = next
                .map_err(to_s3)?
                .ok_or_else(|| internal("an object's content is shorter than its size"))?;
            match &mut self.decryptor {
                Some(decryptor) => decryptor
                    .push(bytes, &mut self.ready)
                    .ok_or_else(|| internal("an object's content does not decrypt"))?,
                None => self.ready.push_back(bytes),
            }
        }
        Ok(None)
    }
}

/// A range of a version's content, decrypted with `key`.
pub async fn read(
    bucket: &Bucket,
    got: &Got,
    range: Range<u64>,
    key: Option<&Secret>,
    charge: Charge,
) -> S3Result<LocalBoxStream<'static, S3Result<Bytes>>> {
    let (mut decryptor, left) = (key.map(Decryptor::new), range.end - range.start);
    let mut locate = |part, size, wanted| match &mut decryptor {
        Some(decryptor) => decryptor.expect(part, size, wanted),
        None => wanted,
    };
    let content = bucket.stored_content(got, range, &mut locate).await.map_err(to_s3)?;
    let step = |mut download: Download| async move {
        Ok(download.next().await?.map(|bytes| (bytes, download)))
    };
    let download = Download { content, decryptor, ready: VecDeque::new(), left, charge };
    Ok(try_unfold(download, step).boxed_local())
}

/// Content as the body of a reply.
pub struct Outgoing {
    first: Option<Bytes>,
    rest: SendWrapper<LocalBoxStream<'static, S3Result<Bytes>>>,
    left: u64,
}

impl Outgoing {
    /// Waits for the first bytes, so that content that cannot be read at all gets an error status.
    pub async fn new(
        mut content: LocalBoxStream<'static, S3Result<Bytes>>,
        length: u64,
    ) -> S3Result<Outgoing> {
        Ok(Outgoing {
            first: content.next().await.transpose()?,
            rest: SendWrapper::new(content),
            left: length,
        })
    }
}

impl Stream for Outgoing {
    type Item = Result<Bytes, StdError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = match self.first.take() {
            Some(first) => Some(Ok(first)),
            None => ready!((*self.rest).poll_next_unpin(cx)),
        };
        if let Some(Ok(bytes)) = &next {
            self.left = self.left.saturating_sub(bytes.len() as u64);
        }
        Poll::Ready(next.map(|next| next.map_err(Into::into)))
    }
}

impl ByteStream for Outgoing {
    fn remaining_length(&self) -> RemainingLength {
        RemainingLength::new_exact(usize::try_from(self.left).unwrap_or(usize::MAX))
    }
}
