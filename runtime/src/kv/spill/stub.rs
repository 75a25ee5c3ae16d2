//! The file that stands in the index's directory for a table in data blocks.
//!
//! ```text
//! "NACSTUB1" | table number | length in bytes | (first block, count)... | CRC-32 of all before
//! ```
//!
//! Numbers have 64 bits, and are little-endian.

use super::ledger::Run;
use nacre_types::checksum::BLOCK_U64;

const MAGIC: &[u8; 8] = b"NACSTUB1";

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Stub {
    pub(super) number: u64,
    pub(super) bytes: u64,
    pub(super) runs: Vec<Run>,
}

impl Stub {
    pub(super) fn encode(&self) -> Vec<u8> {
        let runs = self.runs.iter().flat_map(|&(first, count)| [first, count]);
        let words = [self.number, self.bytes].into_iter().chain(runs);

        let mut encoded = MAGIC.to_vec();
        encoded.extend(words.flat_map(u64::to_le_bytes));
        encoded.extend(crc32fast::hash(&encoded).to_le_bytes());
        encoded
    }

    /// Accepts only an intact stub of table `number`, within a disk of `disk_blocks`. The error
    /// completes a sentence that begins with the file's name.
    pub(super) fn decode(
        encoded: &[u8],
        number: u64,
        disk_blocks: u64,
    ) -> Result<Stub, &'static str> {
        let (covered, crc) = encoded.split_last_chunk().ok_or("was truncated")?;
        if crc32fast::hash(covered) != u32::from_le_bytes(*crc) {
            return Err("has a wrong checksum");
        }

        let body = covered.strip_prefix(MAGIC).filter(|body| body.len().is_multiple_of(16));
        let words = body.ok_or("has an unknown format")?.as_chunks::<8>().0;
        let mut pairs = words
            .as_chunks()
            .0
            .iter()
            .map(|&[first, second]| (u64::from_le_bytes(first), u64::from_le_bytes(second)));
        let (found, bytes) = pairs.next().ok_or("has an unknown format")?;
        if found != number {
            return Err("belongs to another table");
        }

        let runs: Vec<Run> = pairs.collect();
        let is_on_disk = |&(first, count): &Run| {
            count > 0 && first.checked_add(count).is_some_and(|end| end <= disk_blocks)
        };
        if !runs.iter().all(is_on_disk) {
            return Err("lists blocks outside the disk");
        }
        let blocks = runs.iter().try_fold(0_u64, |sum, run| sum.checked_add(run.1));
        if blocks != Some(bytes.div_ceil(BLOCK_U64)) {
            return Err("lists blocks that do not match its length");
        }
        Ok(Stub { number, bytes, runs })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Stub {
        Stub { number: 7, bytes: 3 * BLOCK_U64 - 1, runs: vec![(90, 2), (40, 1)] }
    }

    #[test]
    fn the_format_is_fixed() {
        let words = [7_u64, 12287, 90, 2, 40, 1].map(u64::to_le_bytes);
        let covered = [b"NACSTUB1", words.as_flattened()].concat();
        let golden = [&covered[..], &crc32fast::hash(&covered).to_le_bytes()].concat();
        assert_eq!(sample().encode(), golden);
        assert_eq!(Stub::decode(&golden, 7, 92), Ok(sample()));
    }

    #[test]
    fn every_flipped_bit_and_every_truncation_is_refused() {
        let encoded = sample().encode();
        for bit in 0..encoded.len() * 8 {
            let mut damaged = encoded.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(Stub::decode(&damaged, 7, 100).is_err(), "bit {bit}");
            assert!(Stub::decode(&encoded[..bit / 8], 7, 100).is_err(), "{} bytes", bit / 8);
        }
    }

    #[test]
    fn a_right_checksum_does_not_excuse_wrong_contents() {
        let refusal = |stub: Stub| Stub::decode(&stub.encode(), 7, 100).unwrap_err();
        assert_eq!(refusal(Stub { number: 8, ..sample() }), "belongs to another table");
        assert!(refusal(Stub { bytes: 1, ..sample() }).contains("its length"));
        for run in [(98, 3), (u64::MAX, 3), (5, 0)] {
            assert!(refusal(Stub { runs: vec![run], ..sample() }).contains("outside the disk"));
        }
    }
}
