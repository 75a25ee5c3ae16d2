//! An object's full name and its order.
//!
//! Objects sort by pool, then by **bit-reversed hash**, so that every PG is one contiguous range,
//! stays one when it splits, and backfill can walk it with a single mark.
//!
//! A name may consist of a *tag* and a *series*, with [`TAG_END`] between them. Objects of one tag
//! have one hash: they lie in one PG, side by side, and no split parts them. A series is what
//! belongs together across tags, such as the objects of one block image; fences name it.
//!
//! [`TAG_END`]: crate::TAG_END

use crate::hash::{find_byte, find_tag_end, split_tag};
use crate::{PgId, PoolId, SnapId, object_hash, stable_mod};
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};

/// Longest object name, in bytes. Keeps index keys small; longer ones are refused at the client.
pub const NAME_BYTES_MAX: usize = 1024;
/// Longest namespace, in bytes.
pub const NAMESPACE_BYTES_MAX: usize = 256;

/// One object, or one clone of it.
#[derive(Clone, Eq, Debug)]
pub struct ObjectId {
    pub pool: PoolId,
    /// [`object_hash`] of namespace and name; kept because everything asks for it.
    pub hash: u32,
    pub namespace: String,
    pub name: String,
    pub snap: SnapId,
}

/// Why a name and a namespace cannot be an object's.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ObjectIdError {
    #[error("an object name must not be empty")]
    Empty,
    #[error("{what} of {bytes} bytes is too long: at most {max}")]
    TooLong { what: &'static str, bytes: usize, max: usize },
    #[error("{what} must not contain a NUL byte")]
    Nul { what: &'static str },
    #[error(
        "an object name has at most one byte 0x1e, between a tag and a series that are not empty"
    )]
    Tag,
}

impl ObjectId {
    /// The live object of that name, if the name is legal.
    pub fn new(pool: PoolId, namespace: &str, name: &str) -> Result<ObjectId, ObjectIdError> {
        let object = ObjectId::stored(pool, namespace, name)?;
        if object.has_legacy_name() { Err(ObjectIdError::Tag) } else { Ok(object) }
    }

    /// Whether the name has a `TAG_END` but no tag. Only release 869d5aa created such objects.
    pub fn has_legacy_name(&self) -> bool {
        self.series().is_none() && find_tag_end(&self.name).is_some()
    }

    /// Like [`ObjectId::new`], but also for a [legacy name](Self::has_legacy_name).
    pub fn stored(pool: PoolId, namespace: &str, name: &str) -> Result<ObjectId, ObjectIdError> {
        ObjectId::from_names(pool, namespace, name)
    }

    /// The same for names that need no copy.
    #[doc(hidden)]
    pub fn from_names<S: AsRef<str> + Into<String>>(
        pool: PoolId,
        owned_namespace: S,
        owned_name: S,
    ) -> Result<ObjectId, ObjectIdError> {
        let (namespace, name) = (owned_namespace.as_ref(), owned_name.as_ref());
        if name.is_empty() {
            return Err(ObjectIdError::Empty);
        }
        for (what, text, max) in
            [("object name", name, NAME_BYTES_MAX), ("namespace", namespace, NAMESPACE_BYTES_MAX)]
        {
            if text.len() > max {
                return Err(ObjectIdError::TooLong { what, bytes: text.len(), max });
            }
            if find_byte(0, text).is_some() {
                return Err(ObjectIdError::Nul { what });
            }
        }
        let hash = object_hash(namespace, name);
        Ok(ObjectId {
            pool,
            hash,
            namespace: owned_namespace.into(),
            name: owned_name.into(),
            snap: SnapId::HEAD,
        })
    }

    /// The same object at another snapshot.
    pub fn at(&self, snap: SnapId) -> ObjectId {
        ObjectId { snap, ..self.clone() }
    }

    /// The live object of the same name.
    pub fn head(&self) -> ObjectId {
        self.at(SnapId::HEAD)
    }

    /// What the object belongs to with others that lie elsewhere, if its name says so.
    pub fn series(&self) -> Option<&str> {
        split_tag(&self.name).map(|(_, series)| series)
    }

    /// The PG this object belongs to in a pool of `pg_num` PGs.
    #[inline]
    pub fn pg(&self, pg_num: u32) -> PgId {
        let mask = pg_num.next_power_of_two() - 1;
        PgId::new(self.pool, stable_mod(self.hash, pg_num, mask))
    }

    /// A byte key that sorts as the object does: pool, reversed hash, namespace NUL, name NUL,
    /// snap; big-endian.
    pub fn key(&self) -> Vec<u8> {
        self.key_after(&[])
    }

    /// A prefix, and then the key.
    #[doc(hidden)]
    #[inline]
    pub fn key_after(&self, prefix: &[u8]) -> Vec<u8> {
        let names: usize = self.namespace.len() + self.name.len();
        let mut key = Vec::with_capacity(prefix.len() + 18 + names);
        key.extend_from_slice(prefix);
        key.extend_from_slice(&self.pool.0.to_be_bytes());
        key.extend_from_slice(&self.hash.reverse_bits().to_be_bytes());
        key.extend_from_slice(self.namespace.as_bytes());
        key.push(0);
        key.extend_from_slice(self.name.as_bytes());
        key.push(0);
        key.extend_from_slice(&self.snap.0.to_be_bytes());
        key
    }

    /// Reads back what [`ObjectId::key`] wrote; `None` if the bytes are not such a key.
    pub fn from_key(key: &[u8]) -> Option<ObjectId> {
        let (pool, rest) = key.split_first_chunk::<4>()?;
        let (hash, rest) = rest.split_first_chunk::<4>()?;
        let (rest, snap) = rest.split_last_chunk::<8>()?;
        let rest = rest.strip_suffix(&[0])?;
        let nul = rest.iter().position(|&b| b == 0)?;
        let (namespace, name) = (&rest[..nul], &rest[nul + 1..]);
        Some(ObjectId {
            pool: PoolId(u32::from_be_bytes(*pool)),
            hash: u32::from_be_bytes(*hash).reverse_bits(),
            namespace: String::from_utf8(namespace.to_vec()).ok()?,
            name: String::from_utf8(name.to_vec()).ok()?,
            snap: SnapId(u64::from_be_bytes(*snap)),
        })
    }

    /// The half-open range of keys `[first, end)` that holds exactly the objects of `pg` in a pool
    /// of `pg_num`.
    pub fn pg_key_range(pg: PgId, pg_num: u32) -> (Vec<u8>, Vec<u8>) {
        let mask = pg_num.next_power_of_two() - 1;
        let bits = mask.count_ones();
        // A slice whose sibling does not exist yet also holds the sibling's hashes: one bit fewer
        // in the prefix.
        let half = mask.div_ceil(2);
        let unsplit = bits > 0 && pg.seed < half && pg.seed + half >= pg_num;
        let bits = if unsplit { bits - 1 } else { bits };
        let first = u64::from(pg.seed.reverse_bits());
        let end = first + (1_u64 << (32 - bits));
        let key = |at: u64| {
            let at = (u64::from(pg.pool.0) << 32) + at;
            at.to_be_bytes().to_vec()
        };
        (key(first), key(end))
    }

    fn names(&self) -> (Option<&str>, &str) {
        // An empty string points at no page, on which the masked load of AVX-512's memcmp is slow.
        let namespace = Some(&self.namespace[..]).filter(|namespace| !namespace.is_empty());
        (namespace, &self.name)
    }
}

impl PartialEq for ObjectId {
    #[inline]
    fn eq(&self, other: &ObjectId) -> bool {
        (self.hash, self.pool, self.snap) == (other.hash, other.pool, other.snap)
            && self.names() == other.names()
    }
}

impl Hash for ObjectId {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // Not by `self.hash`: clients choose names, and can make it the same for all.
        // Each call of the hasher costs more than its bytes do.
        let lengths: u32 = (self.namespace.len() << 16 | self.name.len()) as u32;
        state.write_u128(
            u128::from(self.snap.0) << 64 | u128::from(self.pool.0) << 32 | u128::from(lengths),
        );
        state.write(self.name.as_bytes());
        if !self.namespace.is_empty() {
            state.write(self.namespace.as_bytes());
        }
    }
}

impl Ord for ObjectId {
    #[inline]
    fn cmp(&self, other: &ObjectId) -> Ordering {
        if std::ptr::eq(self, other) {
            return Ordering::Equal;
        }
        // The lowest bit in which the hashes differ decides the order of the reversed hashes.
        let differing: u32 = self.hash ^ other.hash;
        let lowest: u32 = differing.isolate_lowest_one();
        let by_place = (self.pool, self.hash & lowest).cmp(&(other.pool, other.hash & lowest));
        by_place.then_with(|| (self.names(), self.snap).cmp(&(other.names(), other.snap)))
    }
}

impl PartialOrd for ObjectId {
    fn partial_cmp(&self, other: &ObjectId) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/", self.pool.0)?;
        if !self.namespace.is_empty() {
            write!(f, "{}/", self.namespace)?;
        }
        f.write_str(&self.name)?;
        if !self.snap.is_head() {
            write!(f, "@{}", self.snap)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(name: &str) -> ObjectId {
        ObjectId::new(PoolId(3), "", name).unwrap()
    }

    #[test]
    fn key_order_is_object_order() {
        let mut objects: Vec<ObjectId> = (0..500).map(|i| object(&format!("o{i}"))).collect();
        objects.push(object("o7").at(SnapId(4)));
        let mut keys: Vec<Vec<u8>> = objects.iter().map(ObjectId::key).collect();
        objects.sort();
        keys.sort();
        let back: Vec<ObjectId> = keys.iter().map(|k| ObjectId::from_key(k).unwrap()).collect();
        assert_eq!(back, objects);
    }

    #[test]
    fn every_object_is_in_exactly_its_pgs_range() {
        for pg_num in [1, 2, 3, 5, 8, 12, 13, 32] {
            for i in 0..300 {
                let object = object(&format!("x{i}"));
                let home = object.pg(pg_num);
                for seed in 0..pg_num {
                    let pg = PgId::new(PoolId(3), seed);
                    let (first, end) = ObjectId::pg_key_range(pg, pg_num);
                    let inside = first <= object.key() && object.key() < end;
                    assert_eq!(inside, pg == home, "{object} {pg} of {pg_num}");
                }
            }
        }
    }

    #[test]
    fn names_are_checked() {
        assert_eq!(ObjectId::new(PoolId(1), "", ""), Err(ObjectIdError::Empty));
        assert!(ObjectId::new(PoolId(1), "", &"x".repeat(1025)).is_err());
        assert!(ObjectId::new(PoolId(1), "", "a\0b").is_err());
        for bad in ["\x1e", "a\x1e", "\x1ea", "a\x1eb\x1ec"] {
            assert_eq!(ObjectId::new(PoolId(1), "", bad), Err(ObjectIdError::Tag));
        }
        assert_eq!(object("a\x1eb").series(), Some("b"));
        assert_eq!(object("ab").series(), None);
    }

    #[test]
    fn garbage_is_not_a_key() {
        for bad in [&b""[..], b"abc", &[0; 17], &[255; 40]] {
            assert_eq!(ObjectId::from_key(bad).filter(|o| o.key() != bad), None);
        }
    }

    #[test]
    fn golden_bytes() {
        let key = ObjectId::new(PoolId(1), "ns", "tag\x1eseries").unwrap().at(SnapId(2)).key();
        assert_eq!(
            key.escape_ascii().to_string(),
            r"\x00\x00\x00\x01M\x1f[\x1bns\x00tag\x1eseries\x00\x00\x00\x00\x00\x00\x00\x00\x02"
        );
    }
}
