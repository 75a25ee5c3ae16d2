//! TLS 1.3 record protection (RFC 8446, section 5.2), with the keys of a rustls handshake.
//!
//! rustls copies each record twice in each direction, and allocates for it. Here a record is sealed
//! in the buffer that is sent, and opened in the buffer that received it. Only application data is
//! accepted. There are no key updates: a connection is replaced before its keys wear out.

use bytes::{Buf as _, Bytes};
use ring::aead::{self, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use rustls::ConnectionTrafficSecrets as Secrets;
use std::io::{self, Error};

const HEADER_BYTES: usize = 5;
const TAG_BYTES: usize = 16;
const CONTENT_BYTES_MAX: usize = 1 << 14;
const APPLICATION_DATA: u8 = 23;
/// The longest record: its header, content, content type and tag.
pub(super) const RECORD_BYTES_MAX: usize = HEADER_BYTES + CONTENT_BYTES_MAX + 1 + TAG_BYTES;
/// Half of the 2^24 records that one AES-GCM key may protect (section 5.5).
const RECORDS_MAX: u64 = 1 << 23;

/// The key and sequence number of one direction.
pub(super) struct Keys {
    key: LessSafeKey,
    iv: [u8; NONCE_LEN],
    sequence: u64,
}

fn header(length: usize) -> [u8; HEADER_BYTES] {
    let [high, low] = (length as u16).to_be_bytes();
    [APPLICATION_DATA, 3, 3, high, low]
}

impl Keys {
    pub fn new((sequence, secrets): (u64, Secrets)) -> io::Result<Keys> {
        let (algorithm, key, iv) = match &secrets {
            Secrets::Aes128Gcm { key, iv } => (&aead::AES_128_GCM, key, iv),
            Secrets::Aes256Gcm { key, iv } => (&aead::AES_256_GCM, key, iv),
            Secrets::Chacha20Poly1305 { key, iv } => (&aead::CHACHA20_POLY1305, key, iv),
            _ => return Err(Error::other("the cipher is not supported")),
        };
        let key = UnboundKey::new(algorithm, key.as_ref()).map_err(|_| Error::other("bad key"))?;
        let iv = iv.as_ref().try_into().map_err(Error::other)?;
        Ok(Keys { key: LessSafeKey::new(key), iv, sequence })
    }

    /// Whether the connection must be replaced after the current batch.
    pub fn is_worn(&self) -> bool {
        self.sequence >= RECORDS_MAX
    }

    #[cfg(test)]
    pub fn wear(&mut self, records_left: u64) {
        self.sequence = RECORDS_MAX - records_left;
    }

    fn next_nonce(&mut self) -> Nonce {
        let mut nonce: [u8; NONCE_LEN] = self.iv;
        for (byte, counter) in nonce[4..].iter_mut().zip(self.sequence.to_be_bytes()) {
            *byte ^= counter;
        }
        self.sequence += 1;
        Nonce::assume_unique_for_key(nonce)
    }

    /// Moves the first bytes of `chunks` into one record at the end of `out`.
    pub fn seal(&mut self, chunks: &mut &mut [Bytes], out: &mut Vec<u8>) {
        let start: usize = out.len() + HEADER_BYTES;
        out.resize(start, 0);
        while let (Some(chunk), room @ 1..) =
            (chunks.first(), start + CONTENT_BYTES_MAX - out.len())
        {
            let length: usize = chunk.len().min(room);
            out.extend_from_slice(&chunk[..length]);
            advance(chunks, length);
        }
        out.push(APPLICATION_DATA);
        let (header, nonce) = (header(out.len() - start + TAG_BYTES), self.next_nonce());
        out[start - HEADER_BYTES..start].copy_from_slice(&header);
        let tag = self.key.seal_in_place_separate_tag(nonce, Aad::from(header), &mut out[start..]);
        out.extend_from_slice(tag.expect("a record is short enough for each cipher").as_ref());
    }

    /// Decrypts the complete records in `bytes`, and joins their content at its start. Returns the
    /// length of that content, and where the first incomplete record begins.
    pub fn open(&mut self, bytes: &mut [u8]) -> io::Result<(usize, usize)> {
        let (mut content, mut next) = (0, 0);
        while let Some(&found) = bytes[next..].first_chunk::<HEADER_BYTES>() {
            let length: usize = u16::from_be_bytes([found[3], found[4]]).into();
            if found != header(length) || HEADER_BYTES + length > RECORD_BYTES_MAX {
                return Err(Error::other("a TLS record has an invalid header"));
            }
            let start: usize = next + HEADER_BYTES;
            let Some(record) = bytes.get_mut(content..start + length) else { break };
            let nonce: Nonce = self.next_nonce();
            let inner = self.key.open_within(nonce, Aad::from(found), record, start - content..);
            let inner = inner.map_err(|_| Error::other("a TLS record is damaged"))?;
            match inner.iter().rposition(|&byte| byte != 0) {
                Some(end) if inner[end] == APPLICATION_DATA => content += end,
                _ => return Err(Error::other("a TLS record contains no application data")),
            }
            next = start + length;
        }
        Ok((content, next))
    }
}

/// Drops the first `bytes` of `chunks`, and frees each chunk that they use up.
pub(super) fn advance(chunks: &mut &mut [Bytes], mut bytes: usize) {
    while let Some(chunk) = chunks.first_mut() {
        if bytes < chunk.len() {
            return chunk.advance(bytes);
        }
        bytes -= std::mem::take(chunk).len();
        chunks.split_off_first_mut();
    }
}

#[cfg(test)]
mod tests;
