//! Stripes, and the map in which an object lists those that hold its blocks.

use crate::{Blocks, WINDOW_BYTES};
use bytes::Bytes;
use nacre_maps::ErasureProfile;
use nacre_types::{BLOCK_U64, ObjectId, OsdId, PoolId, SnapId, TAG_END, checksum};
use nacre_wire::transaction::OBJECT_BYTES_MAX;
use prost::Message;
use std::ops::Range;

/// The xattr of a head or clone that holds its [`StripeMap`].
pub const STRIPES_ATTR: &str = "x";

/// One upload to one OSD. It never changes, and a copy of it gets a new ID.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Shard {
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    #[prost(uint32, tag = "2")]
    pub osd: u32,
    /// The [`digest`] of its content.
    #[prost(fixed32, tag = "3")]
    pub digest: u32,
}

impl Shard {
    pub fn holder(&self) -> OsdId {
        OsdId(self.osd)
    }
}

/// The checksum of a shard, from those of its blocks.
pub fn digest(crcs: &[u32]) -> u32 {
    checksum::crc32(&Vec::from_iter(crcs.iter().flat_map(|crc| crc.to_le_bytes())))
}

/// The store object of a shard that `user` names. It has the same hash as `user`, so that a split
/// moves nothing, and the same name for all objects that can share blocks.
pub fn shard_object(user: &ObjectId, pool: PoolId, id: u64) -> ObjectId {
    // The objects of a series share blocks, so their shards are named after the series' tag.
    let (namespace, name) = match user.series().and(user.name.split_once(TAG_END)) {
        Some((tag, _)) => (String::new(), tag.into()),
        None => (user.namespace.clone(), user.name.clone()),
    };
    ObjectId { pool, hash: user.hash, namespace, name, snap: SnapId(id) }
}

/// Blocks of one window, packed in order, padded with zeroes and cut into `k` equal data shards.
///
/// ```text
///  blocks of the window    0 1 . 3 4 . . 7     (the dots are not in this stripe)
///
///            data shard 0   data shard 1   parity shard
///  row 0          0              4              p
///  row 1          1              7              p
///  row 2          3            zeroes           p
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stripe {
    pub window: u32,
    pub k: usize,
    /// The blocks that were coded. They never change, because they give each block its place.
    pub blocks: Blocks,
    /// The blocks that this object still reads from here. They are holes in its replicas.
    pub used: Blocks,
    /// The data shards, and then the parity shards. They identify the stripe.
    pub shards: Vec<Shard>,
}

/// Consecutive blocks of an object that are consecutive in a shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Piece {
    /// The first byte in the object.
    pub offset: u64,
    pub shard: usize,
    pub rows: Range<usize>,
}

impl Stripe {
    /// The number of blocks in each shard.
    pub fn rows(&self) -> usize {
        self.blocks.len().div_ceil(self.k)
    }

    pub fn has_profile(&self, profile: Option<ErasureProfile>) -> bool {
        profile
            .is_some_and(|it| (it.k as usize, it.width() as usize) == (self.k, self.shards.len()))
    }

    /// Where some of its blocks are, ascending.
    pub fn pieces(&self, blocks: Blocks) -> Vec<Piece> {
        let rows = self.rows();
        let mut pieces = Vec::new();
        for mut run in (blocks & self.blocks).runs() {
            // A run is divided where it continues in the next shard.
            while !run.is_empty() {
                let rank = self.blocks.rank(run.start);
                let (shard, row) = (rank / rows, rank % rows);
                let length = run.len().min(rows - row);
                let offset = u64::from(self.window) * WINDOW_BYTES + run.start as u64 * BLOCK_U64;
                pieces.push(Piece { offset, shard, rows: row..row + length });
                run.start += length;
            }
        }
        pieces
    }
}

/// The stripes of one object. No two use the same block, and each uses some.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StripeMap {
    pub stripes: Vec<Stripe>,
}

#[derive(Clone, PartialEq, Message)]
struct MapRecord {
    #[prost(message, repeated, tag = "1")]
    stripes: Vec<StripeRecord>,
}

#[derive(Clone, PartialEq, Message)]
struct StripeRecord {
    #[prost(message, repeated, tag = "1")]
    shards: Vec<Shard>,
    #[prost(uint32, tag = "2")]
    window: u32,
    #[prost(uint32, tag = "3")]
    k: u32,
    #[prost(bytes = "bytes", tag = "4")]
    blocks: Bytes,
    /// `blocks` without `used`. It is usually empty, and so costs nothing.
    #[prost(bytes = "bytes", tag = "5")]
    unused: Bytes,
}

impl StripeMap {
    /// `None` if the value is damaged. An empty map is never stored.
    pub fn decode(value: Bytes) -> Option<StripeMap> {
        let stripe = |StripeRecord { window, k, blocks, unused, shards }| {
            let k = k as usize;
            let blocks = Blocks::decode(&blocks)?;
            let used = blocks - Blocks::decode(&unused)?;

            // Readers index and divide by these without further checks.
            let is_sane = (1..shards.len()).contains(&k)
                && shards.len() <= ErasureProfile::WIDTH_MAX as usize
                && u64::from(window) * WINDOW_BYTES < OBJECT_BYTES_MAX
                && !used.is_empty();
            is_sane.then_some(Stripe { window, k, blocks, used, shards })
        };

        let records = MapRecord::decode(value).ok()?.stripes;
        let stripes: Vec<Stripe> = records.into_iter().map(stripe).collect::<Option<_>>()?;
        (!stripes.is_empty()).then_some(StripeMap { stripes })
    }

    pub fn encode(&self) -> Bytes {
        let record = |stripe: &Stripe| StripeRecord {
            window: stripe.window,
            k: stripe.k as u32,
            blocks: stripe.blocks.encode().into(),
            unused: (stripe.blocks - stripe.used).encode().into(),
            shards: stripe.shards.clone(),
        };
        MapRecord { stripes: self.stripes.iter().map(record).collect() }.encode_to_vec().into()
    }

    pub fn shards(&self) -> impl Iterator<Item = &Shard> {
        self.stripes.iter().flat_map(|stripe| &stripe.shards)
    }

    /// The byte ranges that are coded, in no order.
    pub fn ranges(&self) -> impl Iterator<Item = (u64, u64)> {
        self.stripes.iter().flat_map(|stripe| stripe.used.ranges(stripe.window))
    }

    pub fn bytes(&self) -> u64 {
        self.stripes.iter().map(|stripe| stripe.used.bytes()).sum()
    }

    /// Each stripe that holds a part of a byte range, with the blocks of that part.
    pub fn touching(&self, start: u64, end: u64) -> impl Iterator<Item = (&Stripe, Blocks)> {
        let all = self.stripes.iter();
        all.map(move |stripe| (stripe, stripe.used & Blocks::touching(stripe.window, start, end)))
            .filter(|(_, blocks)| !blocks.is_empty())
    }

    /// Stops using the blocks that touch a byte range. Returns whether there were any.
    pub fn release(&mut self, start: u64, end: u64) -> bool {
        let has_any = self.touching(start, end).next().is_some();
        self.stripes.retain_mut(|stripe| {
            stripe.used = stripe.used - Blocks::touching(stripe.window, start, end);
            !stripe.used.is_empty()
        });
        has_any
    }
}
