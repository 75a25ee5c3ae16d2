//! Compression, and packs: `encrypted blobs | their encrypted list | its length in 4 bytes`.

use crate::{Id, Key, PackListing};
use anyhow::{Context as _, Result, ensure};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::io::Read as _;
use zstd::bulk::Compressor;

/// The limit for a blob or a file. A directory of three million entries reaches it.
pub const BLOB_BYTES_MAX: usize = 1 << 30;
/// In a pack's list this is a flag beside the kind. In other files it is the first byte.
const COMPRESSED: u8 = 2;
const ZSTD_LEVEL: i32 = 3;
/// Most of a compressed tree is its hashes, which no level shortens.
const TREE_ZSTD_LEVEL: i32 = 1;
/// A backup has up to six packs in memory.
const PACK_BYTES: usize = 8 << 20;
const PACK_BLOBS_MAX: usize = 10_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BlobKind {
    Data,
    Tree,
}

/// A blob's place in its pack.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Blob {
    pub id: Id,
    #[serde(rename = "type")]
    pub kind: BlobKind,
    pub offset: u32,
    pub length: u32,
    /// It is 0 unless the blob is compressed.
    #[serde(default, skip_serializing_if = "crate::tree::is_default")]
    pub uncompressed_length: u32,
}

impl Blob {
    pub fn within<'a>(&self, pack: &'a [u8]) -> Result<&'a [u8]> {
        let start = self.offset as usize;
        pack.get(start..start + self.length as usize).context("it is truncated")
    }
}

/// For a small file, a new compressor would cost more than the compression.
fn compress(content: &[u8], level: i32) -> std::io::Result<Vec<u8>> {
    thread_local!(static COMPRESSOR: RefCell<Compressor<'static>> = RefCell::default());
    COMPRESSOR.with_borrow_mut(|compressor| {
        compressor.set_compression_level(level)?;
        compressor.compress(content)
    })
}

pub struct Codec {
    pub key: Key,
    /// Version 1 has no compression.
    pub compresses: bool,
}

impl Codec {
    /// Encodes an index, a snapshot or a lock.
    pub fn seal_file(&self, json: &[u8]) -> Result<Vec<u8>> {
        if !self.compresses {
            return self.key.seal(json);
        }
        self.key.seal(&[vec![COMPRESSED], compress(json, ZSTD_LEVEL)?].concat())
    }

    pub fn open_file(&self, sealed: &[u8]) -> Result<Vec<u8>> {
        let content = self.key.open(sealed)?;
        let [COMPRESSED, frame @ ..] = &content[..] else { return Ok(content) };
        let mut json = Vec::new();
        zstd::Decoder::with_buffer(frame)?.take(BLOB_BYTES_MAX as u64).read_to_end(&mut json)?;
        Ok(json)
    }

    pub fn seal_blob(&self, kind: BlobKind, id: Id, content: &[u8]) -> Result<(Blob, Vec<u8>)> {
        ensure!(content.len() < BLOB_BYTES_MAX, "a directory's list exceeds 1 GiB: split it");
        let level = if kind == BlobKind::Tree { TREE_ZSTD_LEVEL } else { ZSTD_LEVEL };
        let frame = self.compresses.then(|| compress(content, level));
        // `restic prune` would repack every tree that is not compressed.
        let pays = |frame: &Vec<u8>| frame.len() < content.len() || kind == BlobKind::Tree;
        let frame = frame.transpose()?.filter(pays);
        let sealed = self.key.seal(frame.as_deref().unwrap_or(content))?;
        let uncompressed_length = frame.map_or(0, |_| content.len() as u32);
        Ok((Blob { id, kind, offset: 0, length: sealed.len() as u32, uncompressed_length }, sealed))
    }

    pub fn open_blob(&self, blob: &Blob, sealed: &[u8]) -> Result<Vec<u8>> {
        let mut content = self.key.open(sealed)?;
        if blob.uncompressed_length > 0 {
            let length = BLOB_BYTES_MAX.min(blob.uncompressed_length as usize);
            content = zstd::bulk::decompress(&content, length)?;
        }
        ensure!(Id::of(&content) == blob.id, "blob {} has other content", blob.id.short());
        Ok(content)
    }

    pub fn open_list(&self, sealed: &[u8]) -> Result<Vec<Blob>> {
        decode_list(&self.key.open(sealed)?).context("its list of blobs is invalid")
    }

    /// Checks every byte of a pack, and returns its list.
    pub fn check_pack(&self, id: Id, pack: &[u8]) -> Result<PackListing> {
        ensure!(Id::of(pack) == id, "its content does not match its name");
        let (rest, length) = pack.split_last_chunk().context("it is truncated")?;
        let start = rest.len().checked_sub(u32::from_le_bytes(*length) as usize);
        let blobs = self.open_list(&rest[start.context("it is truncated")?..])?;
        for blob in &blobs {
            self.open_blob(blob, blob.within(pack)?)?;
        }
        Ok(PackListing { id, blobs })
    }
}

pub(crate) fn decode_list(mut list: &[u8]) -> Option<Vec<Blob>> {
    let (mut blobs, mut offset) = (Vec::new(), 0_u32);
    while let Some(&flags) = list.split_off_first() {
        let kind = *[BlobKind::Data, BlobKind::Tree].get(usize::from(flags & !COMPRESSED))?;
        let mut number = || Some(u32::from_le_bytes(list.split_off(..4)?.try_into().ok()?));
        let length = number()?;
        let uncompressed_length = if flags & COMPRESSED == 0 { 0 } else { number()? };
        let id = Id(list.split_off(..32)?.try_into().ok()?);
        blobs.push(Blob { id, kind, offset, length, uncompressed_length });
        offset = offset.checked_add(length)?;
    }
    Some(blobs)
}

/// A pack that is being filled.
#[derive(Default)]
pub struct Pack {
    bytes: Vec<u8>,
    blobs: Vec<Blob>,
}

impl Pack {
    /// Returns the blob with its offset.
    pub fn push(&mut self, blob: Blob, sealed: &[u8]) -> Blob {
        if self.blobs.is_empty() {
            self.bytes.reserve(PACK_BYTES + PACK_BYTES / 4);
        }
        let blob = Blob { offset: self.bytes.len() as u32, ..blob };
        self.bytes.extend_from_slice(sealed);
        self.blobs.push(blob);
        blob
    }

    pub fn is_full(&self) -> bool {
        self.bytes.len() >= PACK_BYTES || self.blobs.len() >= PACK_BLOBS_MAX
    }

    pub fn finish(self, key: &Key) -> Result<(PackListing, Vec<u8>)> {
        let (Pack { mut bytes, blobs }, mut list) = (self, Vec::new());
        for blob in &blobs {
            let is_compressed = blob.uncompressed_length > 0;
            list.push(blob.kind as u8 | if is_compressed { COMPRESSED } else { 0 });
            list.extend(blob.length.to_le_bytes());
            if is_compressed {
                list.extend(blob.uncompressed_length.to_le_bytes());
            }
            list.extend(blob.id.0);
        }
        let list = key.seal(&list)?;
        bytes.extend_from_slice(&list);
        bytes.extend((list.len() as u32).to_le_bytes());
        Ok((PackListing { id: Id::of(&bytes), blobs }, bytes))
    }
}
