//! What the index keeps per object, apart from its extent map's shards and its omap.

use crate::index::keys::ShardKey;
use bytes::Bytes;
use nacre_wire::transaction::{OBJECT_BYTES_MAX, Pair};
use prost::Message as _;

/// An onode beyond this is damage, not an object: far above the largest that a transaction may
/// make.
const SIZE_MAX: u64 = 8 * OBJECT_BYTES_MAX;

/// An object's size, xattrs, and the numbers under which the rest is found.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Onode {
    /// Names the shards. Changes when the object is removed and created again, not when it is
    /// renamed.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    #[prost(uint64, tag = "2")]
    pub size: u64,
    /// Mapped blocks, shared ones included.
    #[prost(uint64, tag = "3")]
    pub blocks: u64,
    /// Names the omap; zero if there never was one.
    #[prost(uint64, tag = "4")]
    pub omap: u64,
    /// In key order.
    #[prost(message, repeated, tag = "5")]
    pub attrs: Vec<Pair>,
    /// How the data is laid out: zero is plain replication; erasure-coded layouts will have ids.
    #[prost(uint32, tag = "6")]
    pub layout: u32,
    /// The algorithm with which the rewriter has tried all of the data. A write resets it to zero.
    #[prost(uint32, tag = "7")]
    pub compression: u32,
    /// Reserved: id of the key the data is encrypted with.
    #[prost(uint32, tag = "8")]
    pub encryption_key: u32,
    /// Bytes of the omap's keys and values. Absent without an omap, and for one of level 1.
    #[prost(uint64, optional, tag = "9")]
    pub omap_bytes: Option<u64>,
    /// The number that names the shards of an object and of its clones, in place of `number`. Zero
    /// for an object that has never shared a shard.
    #[prost(uint64, tag = "10")]
    pub family: u64,
    /// In a family, the generation of each shard. It is zero or absent where there is none.
    #[prost(uint64, repeated, tag = "11")]
    pub generations: Vec<u64>,
}

impl Onode {
    /// Decodes an onode's value in the index; `None` if it is damaged or its size cannot be.
    pub fn load(bytes: &[u8]) -> Option<Onode> {
        Onode::decode(bytes).ok().filter(|onode| onode.size <= SIZE_MAX)
    }

    /// The onode's value for the index, which `load` reads.
    pub fn store(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// The number in the keys of its shards.
    pub fn shard_number(&self) -> u64 {
        if self.family == 0 { self.number } else { self.family }
    }

    /// Where a shard is. `None` if it is known that there is none.
    pub fn shard_key(&self, index: u32) -> Option<ShardKey> {
        let generation = match self.family {
            0 => ShardKey::FIRST,
            _ => *self.generations.get(index as usize).filter(|&&generation| generation != 0)?,
        };
        Some(ShardKey { number: self.shard_number(), index, generation })
    }

    /// Names another shard for a position, or with zero none.
    pub fn set_generation(&mut self, index: u32, generation: u64) {
        self.generations.resize(self.generations.len().max(index as usize + 1), 0);
        self.generations[index as usize] = generation;
    }

    /// The value of an xattr; `None` if the object has none of that name.
    pub fn attr(&self, name: &[u8]) -> Option<&Bytes> {
        let at = self.attrs.binary_search_by(|p| p.key.as_ref().cmp(name)).ok()?;
        Some(&self.attrs[at].value)
    }

    /// Sets an xattr in place of one of the same name, keeping them in key order.
    /// It is copied, because the cache must not keep the frame that brought it.
    pub fn copy_attr(&mut self, name: &[u8], value: &[u8]) {
        let value: Bytes = Bytes::copy_from_slice(value);
        match self.attrs.binary_search_by(|p| p.key.as_ref().cmp(name)) {
            Ok(at) => self.attrs[at].value = value,
            Err(at) => self.attrs.insert(at, Pair { key: Bytes::copy_from_slice(name), value }),
        }
    }

    /// Removes an xattr, if the object has it.
    pub fn remove_attr(&mut self, name: &[u8]) {
        if let Ok(at) = self.attrs.binary_search_by(|p| p.key.as_ref().cmp(name)) {
            self.attrs.remove(at);
        }
    }
}
