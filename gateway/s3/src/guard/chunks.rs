//! Bodies in Amazon's own chunks: `SIZE[;chunk-signature=..]`, that many bytes, and so on to a
//! chunk of size 0. s3s gathers each chunk before it hands it on, and some SDKs send all of a body
//! as one. Where chunks are not signed they are cut anew, as the bytes come; where they are, large
//! ones are refused.

use super::body::BodyError;
use bytes::Bytes;
use std::collections::VecDeque;

/// Of a chunk that is signed. SDKs send 64 KiB to 1 MiB.
const SIGNED_BYTES_MAX: u64 = 16 << 20;
const HEAD_BYTES_MAX: usize = 1024;

#[derive(Debug)]
enum At {
    Head(Vec<u8>),
    /// So many bytes of a chunk are left.
    Data(u64),
    /// And so many of the line's end behind it.
    End(u8),
    /// Trailers.
    Rest,
}

/// Follows the chunks of one body, in whatever pieces its bytes arrive.
#[derive(Debug)]
pub struct Chunks {
    is_signed: bool,
    at: At,
}

impl Chunks {
    /// Stands before a body's first chunk. Signed chunks are handed on as they are, up to 16 MiB
    /// each.
    pub fn new(is_signed: bool) -> Chunks {
        Chunks { is_signed, at: At::Head(Vec::new()) }
    }

    /// Takes bytes as they came, and adds what is handed on.
    pub fn pass(&mut self, mut bytes: Bytes, out: &mut VecDeque<Bytes>) -> Result<(), BodyError> {
        if self.is_signed {
            out.push_back(bytes.clone());
        }
        while !bytes.is_empty() {
            match &mut self.at {
                At::Head(head) => {
                    let end = bytes.iter().position(|byte| *byte == b'\n');
                    let part = bytes.split_to(end.map_or(bytes.len(), |end| end + 1));
                    head.extend_from_slice(&part);
                    if head.len() > HEAD_BYTES_MAX {
                        return Err(BodyError::Chunk("its header is too long"));
                    }
                    if end.is_some() {
                        let size = size(head).ok_or(BodyError::Chunk("its size is invalid"))?;
                        if self.is_signed && size > SIGNED_BYTES_MAX {
                            return Err(BodyError::Chunk("it exceeds 16 MiB"));
                        }
                        if size == 0 && !self.is_signed {
                            out.push_back(Bytes::from_static(b"0\r\n"));
                        }
                        self.at = if size == 0 { At::Rest } else { At::Data(size) };
                    }
                }
                At::Data(left) => {
                    let now = bytes.len().min(usize::try_from(*left).unwrap_or(usize::MAX));
                    let part = bytes.split_to(now);
                    *left -= part.len() as u64;
                    if *left == 0 {
                        self.at = At::End(2);
                    }
                    if !self.is_signed {
                        out.push_back(format!("{:x}\r\n", part.len()).into());
                        out.push_back(part);
                        out.push_back(Bytes::from_static(b"\r\n"));
                    }
                }
                At::End(left) => {
                    let expected = if *left == 2 { b'\r' } else { b'\n' };
                    if bytes.split_to(1)[0] != expected {
                        return Err(BodyError::Chunk("it is longer than its declared size"));
                    }
                    *left -= 1;
                    if *left == 0 {
                        self.at = At::Head(Vec::new());
                    }
                }
                At::Rest => {
                    let rest = std::mem::take(&mut bytes);
                    if !self.is_signed {
                        out.push_back(rest);
                    }
                }
            }
        }
        Ok(())
    }

    /// Whether the chunk of size 0 has come.
    pub fn has_ended(&self) -> bool {
        matches!(self.at, At::Rest)
    }
}

/// The size in a chunk's first line.
fn size(head: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(head).ok()?;
    let digits = text.split([';', '\r']).next()?;
    let is_hex = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hex.then(|| u64::from_str_radix(digits, 16).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is handed on of a body that comes in pieces of that size.
    fn passed(is_signed: bool, body: &[u8], piece: usize) -> Result<(Vec<u8>, bool), BodyError> {
        let (mut chunks, mut out) = (Chunks::new(is_signed), VecDeque::new());
        for piece in body.chunks(piece) {
            chunks.pass(Bytes::copy_from_slice(piece), &mut out)?;
        }
        Ok((out.into_iter().flatten().collect(), chunks.has_ended()))
    }

    #[test]
    fn chunks_are_cut_anew_where_nobody_signed_them() {
        let body = b"b\r\nhello world\r\n0\r\nx-amz-checksum-crc32:abc\r\n\r\n";
        for piece in 1..body.len() + 1 {
            let (out, ended) = passed(false, body, piece).unwrap();
            let mut text = String::new();
            let mut rest = std::str::from_utf8(&out).unwrap();
            while let Some((size, after)) = rest.split_once("\r\n")
                && size != "0"
            {
                let size = usize::from_str_radix(size, 16).unwrap();
                text += &after[..size];
                rest = &after[size + 2..];
            }
            assert_eq!((text.as_str(), ended), ("hello world", true), "{piece}");
            assert_eq!(rest, "0\r\nx-amz-checksum-crc32:abc\r\n\r\n");
        }
    }

    #[test]
    fn signed_chunks_stay_as_they_are_and_are_not_large() {
        let body = b"5;chunk-signature=00\r\nhello\r\n0;chunk-signature=00\r\n\r\n";
        assert_eq!(passed(true, body, 3).unwrap(), (body.to_vec(), true));
        assert!(!passed(true, &body[..30], 3).unwrap().1);
        assert!(passed(true, b"1000001;chunk-signature=00\r\n", 9).is_err());
        assert!(passed(false, b"1000001\r\n", 9).is_ok());
    }

    #[test]
    fn nonsense_is_refused() {
        let long = [b'1'; 2000];
        for bad in [&b"x\r\n"[..], b"5\r\nhello!\r\n", b"-1\r\n", b"fffffffffffffffff\r\n", &long] {
            assert!(passed(false, bad, 4).is_err(), "{bad:?}");
        }
    }
}
