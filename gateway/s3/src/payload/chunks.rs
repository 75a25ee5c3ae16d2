//! Bodies in `aws-chunked` framing: `SIZE[;chunk-signature=HEX]`, that many bytes, and so on to a
//! chunk of size 0, then trailing headers. Bytes are passed on as they come, whatever the chunk size.

use crate::signature::ChunkSigner;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use ring::digest;
use s3s::{S3Error, S3Result, s3_error};
use std::collections::VecDeque;

/// Of a chunk's first line, and of all trailing headers.
const TEXT_BYTES_MAX: usize = 1024;

enum At {
    Head,
    /// So many bytes of a chunk are left.
    Data(u64),
    /// This much of the line end after a chunk is left.
    End(&'static [u8]),
    Trailers,
}

/// Decodes one body, in whatever pieces its bytes arrive.
pub struct Chunks {
    at: At,
    /// The line, or the trailers, so far.
    text: Vec<u8>,
    signer: Option<ChunkSigner>,
    signature: String,
    hash: digest::Context,
    /// The value of `x-amz-trailer`.
    declared: String,
}

fn malformed(why: &str) -> S3Error {
    s3_error!(IncompleteBody, "the aws-chunked body is malformed: {why}")
}

fn unsigned() -> S3Error {
    s3_error!(SignatureDoesNotMatch, "the signature of a chunk or of the trailer does not match")
}

impl Chunks {
    pub fn new(signer: Option<ChunkSigner>, declared_trailers: &str) -> Chunks {
        let (hash, declared) =
            (digest::Context::new(&digest::SHA256), declared_trailers.to_ascii_lowercase());
        Chunks { at: At::Head, text: Vec::new(), signer, signature: String::new(), hash, declared }
    }

    /// Takes bytes as they came, and adds the content among them to `out`.
    pub fn decode(&mut self, mut bytes: Bytes, out: &mut VecDeque<Bytes>) -> S3Result<()> {
        while !bytes.is_empty() {
            match self.at {
                At::Head | At::Trailers => {
                    let end = memchr::memchr(b'\n', &bytes).filter(|_| matches!(self.at, At::Head));
                    let part = bytes.split_to(end.map_or(bytes.len(), |end| end + 1));
                    if self.text.len() + part.len() > TEXT_BYTES_MAX {
                        return Err(malformed("a chunk header or the trailer is too long"));
                    }
                    self.text.extend_from_slice(&part);
                    if end.is_some() {
                        self.begin_chunk()?;
                    }
                }
                At::Data(left) => {
                    let part = bytes
                        .split_to(bytes.len().min(usize::try_from(left).unwrap_or(usize::MAX)));
                    if self.signer.is_some() {
                        self.hash.update(&part);
                    }
                    self.at = At::Data(left - part.len() as u64);
                    if left == part.len() as u64 {
                        self.end_chunk(At::End(b"\r\n"))?;
                    }
                    out.push_back(part);
                }
                At::End(left) => {
                    let rest = left.strip_prefix(&bytes.split_to(1)[..]);
                    let rest =
                        rest.ok_or_else(|| malformed("a chunk is longer than its declared size"))?;
                    self.at = if rest.is_empty() { At::Head } else { At::End(rest) };
                }
            }
        }
        Ok(())
    }

    fn begin_chunk(&mut self) -> S3Result<()> {
        let line = String::from_utf8_lossy(&std::mem::take(&mut self.text)).trim_end().to_string();
        let (digits, extension) = line.split_once(';').unwrap_or((&line, ""));
        self.signature = extension.strip_prefix("chunk-signature=").unwrap_or_default().into();
        match u64::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+')) {
            None => Err(malformed("a chunk's size is invalid")),
            Some(0) => self.end_chunk(At::Trailers),
            Some(size) => {
                self.at = At::Data(size);
                Ok(())
            }
        }
    }

    fn end_chunk(&mut self, next: At) -> S3Result<()> {
        self.at = next;
        let Some(signer) = &mut self.signer else { return Ok(()) };
        let hash =
            std::mem::replace(&mut self.hash, digest::Context::new(&digest::SHA256)).finish();
        if signer.has_signed_chunk(hash.as_ref(), &self.signature) {
            Ok(())
        } else {
            Err(unsigned())
        }
    }

    /// The trailing headers of a body that has ended.
    pub fn finish(self) -> S3Result<HeaderMap> {
        if !matches!(self.at, At::Trailers) {
            return Err(malformed("it ends before its last chunk"));
        }
        let (mut trailers, mut signed, mut signature) = (HeaderMap::new(), String::new(), "");
        let text = String::from_utf8_lossy(&self.text);
        for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let (name, value) =
                line.split_once(':').ok_or_else(|| malformed("a trailer has no value"))?;
            let (name, value) = (name.to_ascii_lowercase(), value.trim());
            if name == "x-amz-trailer-signature" {
                signature = value;
                continue;
            }
            if !self.declared.split(',').any(|declared| declared.trim() == name) {
                return Err(s3_error!(
                    InvalidRequest,
                    "the trailer '{name}' is not declared in x-amz-trailer"
                ));
            }
            signed += &format!("{name}:{value}\n");
            let parsed = HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value).ok());
            let (name, value) =
                parsed.ok_or_else(|| malformed("a trailer is not a valid header"))?;
            trailers.insert(name, value);
        }
        let is_forged = |mut signer: ChunkSigner| !signer.has_signed_trailer(&signed, signature);
        if !trailers.is_empty() && self.signer.is_some_and(is_forged) {
            Err(unsigned())
        } else {
            Ok(trailers)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(body: &[u8], piece: usize) -> S3Result<(Vec<u8>, HeaderMap)> {
        let (mut chunks, mut out) = (Chunks::new(None, "x-amz-checksum-crc32"), VecDeque::new());
        for piece in body.chunks(piece) {
            chunks.decode(Bytes::copy_from_slice(piece), &mut out)?;
        }
        Ok((out.into_iter().flatten().collect(), chunks.finish()?))
    }

    #[test]
    fn content_and_trailers_do_not_depend_on_how_bytes_arrive() {
        let body = b"6\r\nhello \r\n5\r\nworld\r\n0\r\nx-amz-checksum-crc32:abc\r\n\r\n";
        for piece in 1..=body.len() {
            let (content, trailers) = decoded(body, piece).unwrap();
            assert_eq!(content, b"hello world");
            assert_eq!(trailers["x-amz-checksum-crc32"], "abc");
        }
    }

    #[test]
    fn malformed_bodies_are_refused() {
        let long = [b'1'; 2000];
        for bad in [
            &b"x\r\n"[..],
            b"5\r\nhello!\r\n",
            b"+0\r\n",
            b"fffffffffffffffff\r\n",
            b"5\r\nhello\r\n",
            b"0\r\nx-amz-acl:private\r\n",
            &long,
        ] {
            assert!(decoded(bad, 4).is_err(), "{}", bad.escape_ascii());
        }
    }
}
