//! Cuts streams into blocks, assigns them to lanes, and pads their ends.

use crate::lanes::{self, Block, LANES};
use crate::single::compress;
use fearless_simd::Level;
use std::array::from_fn;

const BLOCK_BYTES: usize = size_of::<Block>();

/// The MD5 of one stream so far.
pub struct Md5 {
    state: [u32; 4],
    length: u64,
    /// Begins with the bytes after the last whole block.
    partial: Block,
}

impl Default for Md5 {
    fn default() -> Md5 {
        let state = [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476];
        Md5 { state, length: 0, partial: [0; BLOCK_BYTES] }
    }
}

impl Md5 {
    /// Hashes the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        let blocks = self.buffer(bytes);
        compress(&mut self.state, blocks);
    }

    /// The digest of all bytes.
    pub fn finalize(mut self) -> [u8; 16] {
        let bits = self.length.wrapping_mul(8).to_le_bytes();
        self.update(&[0x80]);
        let zeros = (2 * BLOCK_BYTES - bits.len() - self.partial_bytes()) % BLOCK_BYTES;
        self.update(&[0; BLOCK_BYTES][..zeros]);
        self.update(&bits);
        from_fn(|at| self.state[at / 4].to_le_bytes()[at % 4])
    }

    fn partial_bytes(&self) -> usize {
        (self.length % BLOCK_BYTES as u64) as usize
    }

    /// Takes the unaligned ends of `bytes`. The caller compresses the blocks between them.
    fn buffer<'a>(&mut self, mut bytes: &'a [u8]) -> &'a [Block] {
        let filled = self.partial_bytes();
        self.length += bytes.len() as u64;
        if filled > 0 {
            let (head, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - filled));
            self.partial[filled..filled + head.len()].copy_from_slice(head);
            if filled + head.len() == BLOCK_BYTES {
                compress(&mut self.state, &[self.partial]);
            }
            bytes = rest;
        }
        let (blocks, tail) = bytes.as_chunks();
        self.partial[..tail.len()].copy_from_slice(tail);
        blocks
    }
}

/// As [`Md5::update`] for each stream. Lengths may differ.
pub fn update_all(streams: Vec<(&mut Md5, &[u8])>) {
    update_all_at(Level::new(), streams);
}

fn update_all_at(level: Level, streams: Vec<(&mut Md5, &[u8])>) {
    let mut left: Vec<_> =
        streams.into_iter().map(|(md5, bytes)| (md5.buffer(bytes), &mut md5.state)).collect();
    while left.len() > 1 {
        let count = left.iter().take(LANES).map(|(blocks, _)| blocks.len()).min().unwrap_or(0);
        // Spare lanes repeat a stream, and their results are dropped.
        let mut states = from_fn(|word| from_fn(|lane| left[lane % left.len()].1[word]));
        lanes::compress(level, &mut states, from_fn(|lane| &left[lane % left.len()].0[..count]));
        for (lane, (blocks, state)) in left.iter_mut().take(LANES).enumerate() {
            (*blocks, **state) = (&blocks[count..], states.map(|word| word[lane]));
        }
        left.retain(|(blocks, _)| !blocks.is_empty());
    }
    for (blocks, state) in left {
        compress(state, blocks);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use md5::Digest as _;

    #[test]
    fn any_number_length_and_alignment_of_streams_matches_the_reference() {
        let noise: Vec<u8> = (0..=255).flat_map(|at| md5::Md5::digest([at])).collect();
        for level in [Level::new(), Level::baseline()] {
            for (count, base) in (0..20).flat_map(|count| (0..200).map(move |at| (count, at))) {
                let part = |stream: usize, round: usize| {
                    &noise[100 * stream + round..][..(base + 53 * stream) * (2 * round + 1) % 700]
                };
                let mut streams: Vec<_> = (0..count).map(|_| Md5::default()).collect();
                for round in 0..3 {
                    let parts = (0..count).map(|stream| part(stream, round));
                    update_all_at(level, streams.iter_mut().zip(parts).collect());
                }
                for (stream, found) in streams.into_iter().enumerate() {
                    let expected = md5::Md5::digest([0, 1, 2].map(|at| part(stream, at)).concat());
                    assert_eq!(found.finalize(), expected[..], "{stream} of {count}, {base}");
                }
            }
        }
    }
}
