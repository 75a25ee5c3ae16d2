//! What peers exchange to move a lane to a bulk connection and back, without losing its order.
//!
//! After [`Marker::OPEN`] in the lane's QUIC stream, the receiver reads ordinary frames from the bulk
//! connection. After [`Marker::Close`] there, it continues with the stream. Only release 0.2.0 sends
//! batches of a stated length.

use crate::frame::{Frame, FrameDecoder, FrameError, Header};
use bytes::Bytes;

/// The frame kind of a marker. No message has it.
const MARKER_KIND: u16 = 0xff00;

/// A frame that consists of a header, whose `seq` is the length of the batch, or 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Marker {
    /// The lane continues with this many bytes of the bulk connection, at least one.
    Batch(u64),
    /// The sender no longer uses the bulk connection.
    Close,
}

/// Why a marker or batch is invalid. The session cannot continue.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BulkError {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("a bulk marker has unexpected fields")]
    Marker,
    #[error("a bulk connection contains a misplaced marker")]
    Nested,
}

impl Marker {
    /// The lane continues on the bulk connection until that carries [`Marker::Close`].
    pub const OPEN: Marker = Marker::Batch(u64::MAX);

    /// The marker as it is sent.
    pub fn encode(self) -> Bytes {
        self.to_frame().encode().expect("an empty frame is within all limits")
    }

    /// The marker that `frame` is, or `None` for a frame of another kind.
    pub fn from_frame(frame: &Frame) -> Result<Option<Marker>, BulkError> {
        let marker = match frame.header {
            Header { kind: MARKER_KIND, seq: 0, .. } => Marker::Close,
            Header { kind: MARKER_KIND, seq, .. } => Marker::Batch(seq),
            _ => return Ok(None),
        };
        if marker.to_frame() == *frame { Ok(Some(marker)) } else { Err(BulkError::Marker) }
    }

    fn to_frame(self) -> Frame {
        let seq = match self {
            Marker::Batch(bytes) => bytes,
            Marker::Close => 0,
        };
        Frame { header: Header { kind: MARKER_KIND, seq, ..Header::default() }, ..Frame::default() }
    }
}

/// Decodes the frames of one batch. It allocates for bytes that arrive, not for the batch's length.
#[derive(Debug)]
pub struct BatchDecoder {
    frames: FrameDecoder,
    missing_bytes: u64,
}

impl BatchDecoder {
    /// A decoder for the batch of `Marker::Batch(bytes)`.
    pub fn new(bytes: u64) -> BatchDecoder {
        BatchDecoder { frames: FrameDecoder::new(), missing_bytes: bytes }
    }

    /// Takes the part of `chunk` that belongs to this batch and returns its length. Then call
    /// [`BatchDecoder::next_frame`] until it returns `None`.
    pub fn feed(&mut self, chunk: &[u8]) -> usize {
        let length = self.missing_bytes.min(chunk.len() as u64);
        self.missing_bytes -= length;
        self.frames.feed(&chunk[..length as usize]);
        length as usize
    }

    /// The next complete frame. A batch that ends inside a frame is an error.
    pub fn next_frame(&mut self) -> Result<Option<Frame>, BulkError> {
        match self.frames.next_frame()? {
            Some(frame) if frame.header.kind == MARKER_KIND => Err(BulkError::Nested),
            None if self.is_complete() => Ok(self.frames.finish().map(|()| None)?),
            next => Ok(next),
        }
    }

    /// Whether every byte of the batch has been fed.
    pub fn is_complete(&self) -> bool {
        self.missing_bytes == 0
    }

    /// See [`FrameDecoder::announced_bytes`].
    pub fn announced_bytes(&self) -> usize {
        self.frames.announced_bytes()
    }
}

#[cfg(test)]
mod tests;
