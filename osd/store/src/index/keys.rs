//! The index's key layout: one keyspace, a prefix byte per kind.
//!
//! ```text
//! A                      applied position           C   checkpoint       I   identity
//! E                      says that `F`, `G`, `L` and `U` are complete
//! F segment              free blocks of a segment
//! G object-key           the slice that is charged for a temporary object
//! K omap-number key      an omap pair
//! L record               blocks that a journal record has allocated and freed
//! M pg key               PG metadata; `OSD_META` and `OBJECT_INDEX` are PGs of no pool
//! O object-key           onode, in `ObjectId::key` order
//! R block/64             reference counts of shared blocks
//! S number shard [gen]   extent map shard
//! T number shard [gen]   the users of that shard beyond the first
//! U slice                blocks, omap bytes and saved blocks of a slice of the key space
//! ```
//!
//! Numbers are big-endian and never reused: what lies under a dead number is garbage whatever order
//! it goes in.

use nacre_types::{ObjectId, PgId};

pub(crate) const APPLIED: &[u8] = b"A";
pub(crate) const CHECKPOINTED: &[u8] = b"C";
pub(crate) const IDENTITY: &[u8] = b"I";
pub(crate) const SPACE_MARKER: &[u8] = b"E";

fn prefixed(prefix: u8, number: u64, rest: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(9 + rest.len());
    key.push(prefix);
    key.extend_from_slice(&number.to_be_bytes());
    key.extend_from_slice(rest);
    key
}

pub(crate) fn onode(object: &ObjectId) -> Vec<u8> {
    object.key_after(b"O")
}

pub(crate) fn onode_raw(object_key: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(1 + object_key.len());
    key.push(b'O');
    key.extend_from_slice(object_key);
    key
}

/// All onodes.
pub(crate) const ONODES: (&[u8], &[u8]) = (b"O", b"P");
/// All shards.
pub(crate) const SHARDS: (&[u8], &[u8]) = (b"S", b"T");
/// All reference counts.
pub(crate) const REFERENCES: (&[u8], &[u8]) = (b"R", b"S");
/// All omap pairs.
pub(crate) const OMAPS: (&[u8], &[u8]) = (b"K", b"L");
/// All PG metadata.
pub(crate) const METAS: (&[u8], &[u8]) = (b"M", b"N");

/// All counts of shards' users.
pub(crate) const USERS: (&[u8], &[u8]) = (b"T", b"U");
/// All segments of the free map.
pub(crate) const SEGMENTS: (&[u8], &[u8]) = (b"F", b"G");
/// All temporary objects that another slice is charged for.
pub(crate) const GUESTS: (&[u8], &[u8]) = (b"G", b"H");
/// The whole log of the free map.
pub(crate) const SPACE_LOG: (&[u8], &[u8]) = (b"L", b"M");
/// All sums of usage.
pub(crate) const SUMS: (&[u8], &[u8]) = (b"U", b"V");

/// The key of a numbered row in one of the ranges above.
pub(crate) fn row(range: (&[u8], &[u8]), number: u64) -> Vec<u8> {
    prefixed(range.0[0], number, &[])
}

/// Names a shard, which several objects may use.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct ShardKey {
    pub number: u64,
    pub index: u32,
    pub generation: u64,
}

impl ShardKey {
    /// The generation of a shard that was written before its object had a family. It is left out
    /// of the key, which is then that of the earlier levels.
    pub const FIRST: u64 = 1;

    fn with_prefix(self, prefix: u8) -> Vec<u8> {
        let mut key = prefixed(prefix, self.number, &self.index.to_be_bytes());
        if self.generation != ShardKey::FIRST {
            key.extend_from_slice(&self.generation.to_be_bytes());
        }
        key
    }

    /// The key of the shard itself.
    pub fn shard(self) -> Vec<u8> {
        self.with_prefix(b'S')
    }

    /// The key of its count of users.
    pub fn users(self) -> Vec<u8> {
        self.with_prefix(b'T')
    }

    /// Reads either key.
    pub fn parse(key: &[u8]) -> Option<ShardKey> {
        let (number, rest) = key.get(1..)?.split_first_chunk::<8>()?;
        let (index, rest) = rest.split_first_chunk::<4>()?;
        let generation = match rest {
            [] => ShardKey::FIRST,
            _ => {
                Some(u64::from_be_bytes(rest.try_into().ok()?)).filter(|&n| n > ShardKey::FIRST)?
            }
        };
        let (number, index) = (u64::from_be_bytes(*number), u32::from_be_bytes(*index));
        Some(ShardKey { number, index, generation })
    }
}

impl std::fmt::Display for ShardKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "shard {} of object {}", self.index, self.number)
    }
}

pub(crate) fn references(chunk: u64) -> Vec<u8> {
    prefixed(b'R', chunk, &[])
}

/// The number with which a key begins.
pub(crate) fn parse_number(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(*key.get(1..)?.first_chunk()?))
}

pub(crate) fn omap(number: u64, key: &[u8]) -> Vec<u8> {
    prefixed(b'K', number, key)
}

/// The range of one object's omap.
pub(crate) fn omap_range(number: u64) -> (Vec<u8>, Vec<u8>) {
    let end = number.checked_add(1).map_or(OMAPS.1.to_vec(), |next| omap(next, &[]));
    (omap(number, &[]), end)
}

pub(crate) fn meta(pg: PgId, key: &[u8]) -> Vec<u8> {
    prefixed(b'M', pg.as_u64(), key)
}

/// The end of a PG's metadata.
pub(crate) fn meta_end(pg: PgId) -> Vec<u8> {
    match pg.as_u64().checked_add(1) {
        Some(next) => prefixed(b'M', next, &[]),
        None => METAS.1.to_vec(),
    }
}

/// The PGs that have metadata, with one seek for each. `scan` is like `Kv::scan`.
pub(crate) fn meta_pgs<E>(
    scan: impl Fn(&[u8], &[u8], &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), E>,
) -> Result<Vec<PgId>, E> {
    let mut found = Vec::new();
    let mut first = METAS.0.to_vec();
    loop {
        let mut next = None;
        scan(&first, METAS.1, &mut |key, _| {
            next = parse_number(key);
            false
        })?;
        let Some(pg) = next.map(PgId::from_u64) else { return Ok(found) };
        found.push(pg);
        first = meta_end(pg);
    }
}

/// Bytes before the user's part of an `M` or `K` key.
pub(crate) const HEAD_BYTES: usize = 9;

#[cfg(test)]
mod tests {
    use super::*;
    use nacre_types::PoolId;

    #[test]
    fn ranges_hold_their_keys_and_nothing_else() {
        let (first, end) = omap_range(7);
        assert!(first <= omap(7, &[]) && omap(7, &[0xff; 40]) < end && end <= omap(8, &[]));
        let pg = PgId::new(PoolId(1), 2);
        assert!(meta(pg, &[0xff; 9]) < meta_end(pg));
        let last = PgId::new(PoolId(u32::MAX), u32::MAX);
        assert!(meta(last, &[0xff; 9]) < meta_end(last));
        for key in [1, 5].map(|generation| ShardKey { number: 9, index: 4, generation }) {
            assert_eq!([key.shard(), key.users()].map(|key| ShardKey::parse(&key)), [Some(key); 2]);
        }
        assert_eq!(ShardKey::parse(b"S12"), None);
        assert_eq!(parse_number(&references(77)), Some(77));
    }

    #[test]
    fn golden_bytes() {
        let pg = PgId::new(PoolId(1), 2);
        let shard = |generation| ShardKey { number: 3, index: 4, generation };
        let keys = [shard(2).shard(), shard(1).users(), row(SUMS, 7)];
        assert_eq!(
            format!("{:x}", bytes::Bytes::from(keys.concat())),
            "53000000000000000300000004000000000000000254000000000000000300000004550000000000000007"
        );
        let keys =
            [onode_raw(b"o"), shard(1).shard(), references(5), omap(6, b"k"), meta(pg, b"m")];
        assert_eq!(
            format!("{:x}", bytes::Bytes::from(keys.concat())),
            "4f6f530000000000000003000000045200000000000000054b00000000000000066b4d0000000100\
             0000026d"
        );
    }
}
