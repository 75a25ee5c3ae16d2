//! Encrypted content. An object, or each of its parts, is a sequence of chunks:
//!
//! ```text
//! nonce, 12 bytes | up to 64 KiB of content, AES-256-GCM | tag, 16 bytes
//! ```
//!
//! A range needs only its own chunks. Each is bound to its part number and its index, so chunks cannot
//! be swapped. Nonces count up from a random start for each request, so a part that is sent again
//! repeats none.

use super::cipher::{Secret, random};
use bytes::{Buf as _, Bytes, BytesMut};
use ring::aead::{Aad, LessSafeKey, NONCE_LEN, Nonce, Tag};
use std::collections::VecDeque;
use std::ops::Range;

const CHUNK_BYTES: u64 = 64 << 10;
const TAG_BYTES: usize = 16;
const OVERHEAD: u64 = (NONCE_LEN + TAG_BYTES) as u64;

/// The stored length of content of that length.
pub fn stored_length(length: u64) -> u64 {
    length + length.div_ceil(CHUNK_BYTES) * OVERHEAD
}

fn position(part: u32, index: u64) -> Aad<[u8; 16]> {
    Aad::from((u128::from(part) << 64 | u128::from(index)).to_be_bytes())
}

/// Encrypts one object or part.
pub struct Encryptor {
    cipher: LessSafeKey,
    part: u32,
    index: u64,
    first_nonce: u128,
    /// Room for the nonce, and the content of the next chunk so far.
    chunk: BytesMut,
}

impl Encryptor {
    /// `part` is 0 for an object that has no parts. `None` if there is no randomness.
    pub fn new(key: &Secret, part: u32) -> Option<Encryptor> {
        Some(Encryptor {
            cipher: key.cipher(),
            part,
            index: 0,
            first_nonce: u128::from_le_bytes(random()?),
            chunk: BytesMut::new(),
        })
    }

    /// Takes content, and adds the chunks that it completes to `out`.
    pub fn push(&mut self, mut bytes: &[u8], out: &mut VecDeque<Bytes>) {
        const FULL: usize = NONCE_LEN + CHUNK_BYTES as usize;
        while !bytes.is_empty() {
            if self.chunk.is_empty() {
                self.chunk.reserve(FULL + TAG_BYTES);
                self.chunk.resize(NONCE_LEN, 0);
            }
            let (now, rest) = bytes.split_at(bytes.len().min(FULL - self.chunk.len()));
            self.chunk.extend_from_slice(now);
            bytes = rest;
            if self.chunk.len() == FULL {
                self.finish(out);
            }
        }
    }

    /// Adds the last, shorter chunk.
    pub fn finish(&mut self, out: &mut VecDeque<Bytes>) {
        let Some((nonce, content)) = self.chunk.split_first_chunk_mut::<NONCE_LEN>() else {
            return;
        };
        nonce.copy_from_slice(
            &self.first_nonce.wrapping_add(self.index.into()).to_le_bytes()[..NONCE_LEN],
        );
        let (nonce, position) =
            (Nonce::assume_unique_for_key(*nonce), position(self.part, self.index));
        let tag = self
            .cipher
            .seal_in_place_separate_tag(nonce, position, content)
            .expect("a chunk is far below the cipher's limit");
        self.chunk.extend_from_slice(tag.as_ref());
        self.index += 1;
        out.push_back(self.chunk.split().freeze());
    }
}

/// What is left to read of one part.
struct Segment {
    part: u32,
    size: u64,
    wanted: Range<u64>,
}

/// Decrypts a range of an object.
pub struct Decryptor {
    cipher: LessSafeKey,
    segments: VecDeque<Segment>,
    /// The start of a chunk whose rest has not been read yet.
    partial: BytesMut,
}

impl Decryptor {
    pub fn new(key: &Secret) -> Decryptor {
        Decryptor { cipher: key.cipher(), segments: VecDeque::new(), partial: BytesMut::new() }
    }

    /// Notes that `wanted` of a part of that size comes next, and returns the stored bytes to read.
    pub fn expect(&mut self, part: u32, size: u64, wanted: Range<u64>) -> Range<u64> {
        let start = wanted.start / CHUNK_BYTES * CHUNK_BYTES;
        let end = wanted.end.next_multiple_of(CHUNK_BYTES).min(size);
        self.segments.push_back(Segment { part, size, wanted });
        stored_length(start)..stored_length(end)
    }

    /// Takes stored bytes, and returns the content of the chunks that they complete. `None` if a
    /// chunk is damaged or is not the expected one.
    pub fn push(&mut self, mut bytes: Bytes) -> Option<Bytes> {
        let mut out = BytesMut::with_capacity(self.partial.len() + bytes.len());
        while !bytes.is_empty() {
            let segment = self.segments.front()?;
            let start = segment.wanted.start / CHUNK_BYTES * CHUNK_BYTES;
            let missing =
                ((segment.size - start).min(CHUNK_BYTES) + OVERHEAD) as usize - self.partial.len();
            let is_complete = bytes.len() >= missing;
            let mut chunk = bytes.split_to(missing.min(bytes.len()));
            if !is_complete || !self.partial.is_empty() {
                self.partial.extend_from_slice(&chunk);
                if !is_complete {
                    break;
                }
                chunk = self.partial.split().freeze();
            }
            self.open(&chunk, start, &mut out)?;
        }
        Some(out.freeze())
    }

    /// Appends the wanted content of the chunk that begins at `start` of the first segment.
    fn open(&mut self, chunk: &[u8], start: u64, out: &mut BytesMut) -> Option<()> {
        let segment = self.segments.front_mut()?;
        let (nonce, rest) = chunk.split_first_chunk()?;
        let (sealed, tag) = rest.split_last_chunk::<TAG_BYTES>()?;
        let (nonce, position, at) = (
            Nonce::assume_unique_for_key(*nonce),
            position(segment.part, start / CHUNK_BYTES),
            out.len(),
        );
        out.extend_from_slice(sealed);
        self.cipher
            .open_in_place_separate_tag(nonce, position, Tag::from(*tag), &mut out[at..], 0..)
            .ok()?;
        let end = segment.wanted.end.min(start + sealed.len() as u64);
        out.truncate(at + (end - start) as usize);
        // Only the first chunk of a download begins before what is wanted.
        out.advance((segment.wanted.start - start) as usize);
        segment.wanted.start = end;
        if segment.wanted.is_empty() {
            self.segments.pop_front();
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: u64 = 2 * CHUNK_BYTES + 5;

    fn content() -> Vec<u8> {
        (0..SIZE).map(|at| (at % 251) as u8).collect()
    }

    fn encrypted(key: &Secret, part: u32) -> Vec<u8> {
        let (mut encryptor, mut out) = (Encryptor::new(key, part).unwrap(), VecDeque::new());
        content().chunks(50_000).for_each(|piece| encryptor.push(piece, &mut out));
        encryptor.finish(&mut out);
        out.into_iter().flatten().collect()
    }

    fn decrypted(
        key: &Secret,
        part: u32,
        stored: &[u8],
        wanted: Range<u64>,
        piece: usize,
    ) -> Option<Vec<u8>> {
        let mut decryptor = Decryptor::new(key);
        let range = decryptor.expect(part, SIZE, wanted);
        let pieces = stored[range.start as usize..range.end as usize].chunks(piece);
        let out: Option<Vec<Bytes>> =
            pieces.map(|piece| decryptor.push(Bytes::copy_from_slice(piece))).collect();
        Some(out?.concat())
    }

    #[test]
    fn any_range_decrypts_however_it_is_read() {
        let key = Secret::generate().unwrap();
        let stored = encrypted(&key, 3);
        assert_eq!(stored.len() as u64, stored_length(SIZE));
        assert_ne!(stored[..NONCE_LEN], encrypted(&key, 3)[..NONCE_LEN]);
        let edges = [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, CHUNK_BYTES + 1, SIZE - 1, SIZE];
        for (start, end) in edges
            .iter()
            .flat_map(|start| edges.map(|end| (*start, end)))
            .filter(|(start, end)| start < end)
        {
            for piece in [1000, CHUNK_BYTES as usize, usize::MAX] {
                let found = decrypted(&key, 3, &stored, start..end, piece).unwrap();
                assert!(found == content()[start as usize..end as usize], "{start}..{end}");
            }
        }
    }

    #[test]
    fn damaged_or_swapped_chunks_fail() {
        let (key, chunk) = (Secret::generate().unwrap(), stored_length(CHUNK_BYTES) as usize);
        let mut stored = encrypted(&key, 1);
        assert!(decrypted(&key, 2, &stored, 0..1, 1000).is_none());
        assert!(decrypted(&key, 1, &stored[chunk..], 0..1, 1000).is_none());
        stored[100] ^= 1;
        assert!(decrypted(&key, 1, &stored, 0..1, 1000).is_none());
    }
}
