//! Which pack has which blob: as stored, and in memory at 56 bytes a blob.

use crate::text::or_default;
use crate::{Blob, BlobKind, Id};
use anyhow::Result;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub struct PackListing {
    pub id: Id,
    #[serde(deserialize_with = "or_default")]
    pub blobs: Vec<Blob>,
}

impl PackListing {
    /// The size that the pack's file must have.
    pub fn file_bytes(&self) -> u64 {
        let listed = |blob: &Blob| if blob.uncompressed_length > 0 { 41 } else { 37 };
        self.blobs.iter().map(|blob| u64::from(blob.length) + listed(blob)).sum::<u64>() + 36
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct IndexFile {
    #[serde(deserialize_with = "or_default")]
    pub packs: Vec<PackListing>,
}

impl IndexFile {
    pub fn encode(&self) -> Result<Vec<u8>> {
        Ok(serde_json::to_vec(self)?)
    }

    pub fn decode(json: &[u8]) -> Result<IndexFile> {
        Ok(serde_json::from_slice(json)?)
    }
}

#[derive(Clone, Copy)]
pub struct Location {
    pub blob: Blob,
    /// A position in [`Index::packs`].
    pub pack: u32,
    /// A walk of the snapshots has reached it.
    pub is_used: bool,
}

/// The first known copy of each blob. A hash map would need three times the memory while it grows.
pub struct Index {
    pub packs: Vec<Id>,
    by_prefix: Vec<Vec<Location>>,
}

impl Default for Index {
    fn default() -> Index {
        Index { packs: Vec::new(), by_prefix: vec![Vec::new(); 1 << 16] }
    }
}

impl Index {
    pub fn find(&mut self, kind: BlobKind, id: Id) -> Option<&mut Location> {
        let list = &mut self.by_prefix[usize::from(id.prefix())];
        list.iter_mut().find(|one| one.blob.id == id && one.blob.kind == kind)
    }

    /// Returns the pack's position.
    pub fn add_pack(&mut self, id: Id, blobs: &[Blob]) -> u32 {
        let pack = self.packs.len() as u32;
        self.packs.push(id);
        blobs.iter().for_each(|blob| self.add(pack, *blob));
        pack
    }

    pub fn add(&mut self, pack: u32, blob: Blob) {
        if self.find(blob.kind, blob.id).is_none() {
            let list = &mut self.by_prefix[usize::from(blob.id.prefix())];
            if list.len() == list.capacity() {
                list.reserve_exact(2 + list.len() / 8);
            }
            list.push(Location { blob, pack, is_used: false });
        }
    }

    /// The stored bytes of the used blobs in each pack.
    pub fn used_bytes(&self) -> Vec<u64> {
        let mut used = vec![0; self.packs.len()];
        for one in self.by_prefix.iter().flatten().filter(|one| one.is_used) {
            used[one.pack as usize] += u64::from(one.blob.length);
        }
        used
    }
}
