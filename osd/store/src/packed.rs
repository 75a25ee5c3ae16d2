//! Compressed data. Up to 16 blocks are packed into a *unit* of fewer, contiguous disk blocks.
//!
//! An extent map names a packed block by an address that no device has:
//!
//! ```text
//!   bit 62 | first disk block (48 bits) | plain blocks - 1 | stored blocks - 1 | position (4 bits each)
//! ```
//!
//! So clones share packed blocks as they share others. The reference count of the unit's first disk block
//! counts all addresses in it, and the last one frees it. A packed block is never written in place.
//! Checksums stay those of the plain data, and are verified after unpacking.
//!
//! Stored: the algorithm (1 byte), the length of what follows (2 bytes), compressed data, zeroes.

use bytes::Bytes;
use nacre_types::checksum::BLOCK;
use std::ops::Range;

pub(crate) const UNIT_BLOCKS_MAX: usize = 16;
const PACKED: u64 = 1 << 62;
const HEAD_BYTES: usize = 3;
/// Zstandard's default. Higher levels would keep the reactor for too long.
const ZSTD_LEVEL: i32 = 3;

/// How data is compressed. The numbers are stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Algorithm {
    Lz4 = 1,
    Zstd = 2,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Unit {
    pub first: u64,
    pub stored: u64,
    pub plain: u64,
}

pub(crate) fn is_packed(address: u64) -> bool {
    address & PACKED != 0
}

/// The disk blocks that have to be read for an address. The first has its reference count.
pub(crate) fn disk_blocks(address: u64) -> Range<u64> {
    Unit::of(address).map_or(address..address + 1, |(unit, _)| unit.first..unit.first + unit.stored)
}

/// The plain block at an address, from the content of its `disk_blocks`. `None` if that is damaged.
pub(crate) fn block_in(address: u64, stored: Bytes) -> Option<Bytes> {
    let Some((unit, position)) = Unit::of(address) else { return Some(stored) };
    Some(unit.unpack(&stored)?.slice(position * BLOCK..(position + 1) * BLOCK))
}

/// Whether `count` addresses from this one on can be a run of packed blocks.
pub(crate) fn is_valid_run(address: u64, count: usize) -> bool {
    Unit::of(address).is_some_and(|(unit, position)| {
        unit.address(position) == address
            && unit.first > 0
            && unit.stored < unit.plain
            && (position + count) as u64 <= unit.plain
    })
}

impl Unit {
    /// The unit of a packed block, and the block's position in it.
    pub fn of(address: u64) -> Option<(Unit, usize)> {
        let field = |shift: u32| (address >> shift & 15) + 1;
        let unit =
            Unit { first: address >> 12 & ((1 << 48) - 1), plain: field(8), stored: field(4) };
        is_packed(address).then_some((unit, (address & 15) as usize))
    }

    pub fn address(self, position: usize) -> u64 {
        PACKED | self.first << 12 | (self.plain - 1) << 8 | (self.stored - 1) << 4 | position as u64
    }

    pub fn saved_blocks(self) -> i64 {
        (self.plain - self.stored) as i64
    }

    /// All plain blocks. `None` if the stored bytes are damaged in a way that the algorithm notices.
    pub fn unpack(self, stored: &[u8]) -> Option<Bytes> {
        unpack(stored, self.plain as usize * BLOCK).map(Bytes::from)
    }
}

fn unpack(stored: &[u8], length: usize) -> Option<Vec<u8>> {
    let (&[algorithm, low, high], rest) = stored.split_first_chunk::<HEAD_BYTES>()?;
    let compressed = rest.get(..usize::from(u16::from_le_bytes([low, high])))?;
    let mut plain = vec![0; length];
    let written = match algorithm {
        it if it == Algorithm::Lz4 as u8 => {
            lz4_flex::block::decompress_into(compressed, &mut plain).ok()?
        }
        it if it == Algorithm::Zstd as u8 => {
            zstd::bulk::decompress_to_buffer(compressed, &mut plain).ok()?
        }
        _ => return None,
    };
    (written == length).then_some(plain)
}

/// The stored blocks of a unit. `None` unless that saves an eighth, and unpacks to the same bytes.
pub(crate) fn pack(algorithm: Algorithm, plain: &[u8]) -> Option<Vec<u8>> {
    assert!(plain.len() <= UNIT_BLOCKS_MAX * BLOCK && plain.len().is_multiple_of(BLOCK));
    let compressed = match algorithm {
        Algorithm::Lz4 => lz4_flex::block::compress(plain),
        Algorithm::Zstd => zstd::bulk::compress(plain, ZSTD_LEVEL).ok()?,
    };
    let [low, high] = u16::try_from(compressed.len()).ok()?.to_le_bytes();
    let mut stored = [&[algorithm as u8, low, high], &compressed[..]].concat();
    stored.resize(stored.len().next_multiple_of(BLOCK), 0);

    let is_smaller = stored.len() <= plain.len() - plain.len() / 8;
    (is_smaller && unpack(&stored, plain.len())? == plain).then_some(stored)
}

#[cfg(test)]
mod tests {
    use super::*;
    use nacre_types::Rng;

    #[test]
    fn golden_bytes_unpack() {
        let unit = Unit { first: 0x1234, stored: 1, plain: 2 };
        assert_eq!(Unit::of(0x4000_0000_0123_4101), Some((unit, 1)));
        assert_eq!(unit.address(1), 0x4000_0000_0123_4101);

        // One literal and a match that repeats it, then five literals; and one block of a repeated byte.
        let lz4 = [&[1, 43, 0, 0x1f, 7, 1, 0][..], &[255; 32], &[7, 0x50, 7, 7, 7, 7, 7]].concat();
        let zstd = vec![2, 11, 0, 0x28, 0xb5, 0x2f, 0xfd, 0x60, 0x00, 0x1f, 0x03, 0x00, 0x01, 7];
        for stored in [lz4, zstd] {
            assert_eq!(unit.unpack(&stored).as_deref(), Some(&[7; 2 * BLOCK][..]), "{stored:?}");
        }
    }

    #[test]
    fn noise_stays_plain_and_damage_does_not_panic() {
        let (mut rng, mut noise) = (Rng::new(1), vec![0; UNIT_BLOCKS_MAX * BLOCK]);
        rng.fill(&mut noise);
        let text: Vec<u8> = noise.iter().map(|byte| byte % 2).collect();
        for algorithm in [Algorithm::Lz4, Algorithm::Zstd] {
            assert_eq!((pack(algorithm, &noise), pack(algorithm, &[0; BLOCK])), (None, None));
            let stored = pack(algorithm, &text).unwrap();
            for _ in 0..200 {
                let mut damaged = stored.clone();
                damaged[rng.below(3000) as usize] ^= 1 << rng.below(8);
                assert!(unpack(&damaged, text.len()).is_none_or(|plain| plain.len() == text.len()));
            }
        }
    }
}
