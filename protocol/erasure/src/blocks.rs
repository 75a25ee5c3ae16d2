//! Sets of the blocks of one window, which is an aligned 4 MiB of an object.

use nacre_types::BLOCK_U64;
use std::ops::{BitAnd, BitOr, Range, Sub};

pub const WINDOW_BLOCKS: usize = 1024;
pub const WINDOW_BYTES: u64 = WINDOW_BLOCKS as u64 * BLOCK_U64;
const WORDS: usize = WINDOW_BLOCKS / 64;
const BITMAP_BYTES: usize = WINDOW_BLOCKS / 8;

/// One bit for each block of a window.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Blocks([u64; WORDS]);

impl Blocks {
    pub fn of(range: Range<usize>) -> Blocks {
        let mut blocks = Blocks::default();
        blocks.insert(range);
        blocks
    }

    fn insert(&mut self, range: Range<usize>) {
        // The bits of one word that stand for blocks before `end`.
        let below = |end: usize, word: usize| match end.saturating_sub(64 * word) {
            64.. => u64::MAX,
            bits => (1 << bits) - 1,
        };
        let words = self.0.iter_mut().enumerate().take(range.end.div_ceil(64));
        for (word, bits) in words.skip(range.start / 64) {
            *bits |= below(range.end, word) & !below(range.start, word);
        }
    }

    /// Those of the blocks `first..end` of an object that lie in a window.
    fn of_object(window: u32, first: u64, end: u64) -> Blocks {
        let size = WINDOW_BLOCKS as u64;
        let local = |block: u64| block.saturating_sub(u64::from(window) * size).min(size) as usize;
        Blocks::of(local(first)..local(end))
    }

    /// The blocks of a window that lie wholly inside one of these byte ranges of the object.
    pub fn inside(window: u32, ranges: impl IntoIterator<Item = (u64, u64)>) -> Blocks {
        ranges.into_iter().fold(Blocks::default(), |all, (start, end)| {
            all | Blocks::of_object(window, start.div_ceil(BLOCK_U64), end / BLOCK_U64)
        })
    }

    /// The blocks of a window that have a byte of this range of the object.
    pub fn touching(window: u32, start: u64, end: u64) -> Blocks {
        let end = if start < end { end.div_ceil(BLOCK_U64) } else { 0 };
        Blocks::of_object(window, start / BLOCK_U64, end)
    }

    pub fn is_empty(&self) -> bool {
        *self == Blocks::default()
    }

    pub fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    pub fn bytes(&self) -> u64 {
        self.len() as u64 * BLOCK_U64
    }

    /// How many blocks of the set precede `block`.
    pub fn rank(&self, block: usize) -> usize {
        (*self & Blocks::of(0..block)).len()
    }

    /// The first block from `from` on that is in the set, or that is not.
    fn next(&self, from: usize, is_in: bool) -> Option<usize> {
        (from / 64..WORDS).find_map(|at| {
            let word = if is_in { self.0[at] } else { !self.0[at] };
            let word = word & u64::MAX << from.saturating_sub(64 * at);
            (word != 0).then(|| 64 * at + word.trailing_zeros() as usize)
        })
    }

    /// The runs of consecutive blocks, ascending.
    pub fn runs(self) -> impl Iterator<Item = Range<usize>> {
        let mut end = 0;
        std::iter::from_fn(move || {
            let start = self.next(end, true)?;
            end = self.next(start, false).unwrap_or(WINDOW_BLOCKS);
            Some(start..end)
        })
    }

    /// The runs as byte ranges of the object.
    pub fn ranges(self, window: u32) -> impl Iterator<Item = (u64, u64)> {
        let byte = move |block: usize| u64::from(window) * WINDOW_BYTES + block as u64 * BLOCK_U64;
        self.runs().map(move |run| (byte(run.start), byte(run.end)))
    }

    /// The start and end of each run as 16-bit numbers if that is shorter, and else the bitmap.
    /// Only a bitmap has `BITMAP_BYTES`, so the length tells the two forms apart.
    pub(crate) fn encode(self) -> Vec<u8> {
        let runs: usize = self.run_count();
        if runs >= BITMAP_BYTES / 4 {
            return self.0.map(u64::to_le_bytes).as_flattened().to_vec();
        }

        let mut bytes: Vec<u8> = Vec::with_capacity(4 * runs);
        for run in self.runs() {
            bytes.extend_from_slice(&(run.start as u16).to_le_bytes());
            bytes.extend_from_slice(&(run.end as u16).to_le_bytes());
        }
        bytes
    }

    /// Counts the blocks whose predecessor is not in the set.
    fn run_count(&self) -> usize {
        let before =
            |at: usize| self.0[at] << 1 | at.checked_sub(1).map_or(0, |it| self.0[it] >> 63);
        (0..WORDS).map(|at| (self.0[at] & !before(at)).count_ones() as usize).sum()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Blocks> {
        if bytes.len() == BITMAP_BYTES {
            let (words, _) = bytes.as_chunks();
            return Some(Blocks(std::array::from_fn(|at| u64::from_le_bytes(words[at]))));
        }

        let (runs, []) = bytes.as_chunks() else { return None };
        let mut blocks = Blocks::default();
        for &[a, b, c, d] in runs {
            let [start, end] = [[a, b], [c, d]].map(u16::from_le_bytes).map(usize::from);
            if start >= end || end > WINDOW_BLOCKS {
                return None;
            }
            blocks.insert(start..end);
        }
        Some(blocks)
    }
}

impl BitOr for Blocks {
    type Output = Blocks;

    fn bitor(self, other: Blocks) -> Blocks {
        Blocks(std::array::from_fn(|at| self.0[at] | other.0[at]))
    }
}

impl BitAnd for Blocks {
    type Output = Blocks;

    fn bitand(self, other: Blocks) -> Blocks {
        Blocks(std::array::from_fn(|at| self.0[at] & other.0[at]))
    }
}

impl Sub for Blocks {
    type Output = Blocks;

    fn sub(self, other: Blocks) -> Blocks {
        Blocks(std::array::from_fn(|at| self.0[at] & !other.0[at]))
    }
}
