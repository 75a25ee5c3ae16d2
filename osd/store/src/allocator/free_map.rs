//! The free blocks of a device, by segment. However fragmented they are, they take at most one bit
//! for each block, which is 31 MB for each TB.

use super::segment::Segment;
use std::ops::Range;

/// A segment has 64 MiB. On a device of less than 1 GiB it is smaller, so that small stores, as in
/// the simulator, also have many.
const SEGMENT_SHIFT_MAX: u32 = 14;
const SEGMENT_SHIFT_MIN: u32 = 6;

#[derive(Clone, Debug)]
pub(crate) struct FreeMap {
    segments: Vec<Segment>,
    shift: u32,
    total: u64,
}

impl FreeMap {
    /// A map of the blocks before `end`, none of which is free.
    pub fn used(end: u64) -> FreeMap {
        let shift = (end / 16).max(1).ilog2().clamp(SEGMENT_SHIFT_MIN, SEGMENT_SHIFT_MAX);
        let segments = vec![Segment::used(1 << shift); end.div_ceil(1 << shift) as usize];
        FreeMap { segments, shift, total: 0 }
    }

    pub fn total(&self) -> u64 {
        self.total
    }

    pub fn segment_blocks(&self) -> u64 {
        1 << self.shift
    }

    pub fn segments(&self) -> &[Segment] {
        &self.segments
    }

    /// The end of the last segment.
    pub fn end(&self) -> u64 {
        (self.segments.len() as u64) << self.shift
    }

    pub fn replace(&mut self, index: usize, segment: Segment) {
        self.total += u64::from(segment.free_blocks());
        self.total -=
            u64::from(std::mem::replace(&mut self.segments[index], segment).free_blocks());
    }

    /// Divides blocks among their segments, as (segment, first, end). What lies beyond is left out.
    pub fn parts(&self, blocks: Range<u64>) -> impl Iterator<Item = (usize, u16, u16)> + use<> {
        let (shift, first, end) = (self.shift, blocks.start, blocks.end.min(self.end()));
        let last = if first < end { end.div_ceil(1 << shift) } else { 0 };
        (first >> shift..last).map(move |index| {
            let start = index << shift;
            (
                index as usize,
                first.saturating_sub(start) as u16,
                (end - start).min(1 << shift) as u16,
            )
        })
    }

    /// Makes blocks free or used. Returns the number of those that were not so before.
    pub fn set(&mut self, blocks: Range<u64>, is_free: bool) -> u64 {
        let mut changed = 0;
        for (index, first, end) in self.parts(blocks) {
            changed += u64::from(self.segments[index].set(first, end, is_free));
        }
        self.total = if is_free { self.total + changed } else { self.total - changed };
        changed
    }

    fn find(&self, blocks: Range<u64>, is_free: bool) -> Option<u64> {
        self.parts(blocks).find_map(|(index, first, end)| {
            let found = self.segments[index].next(first, is_free);
            (found < end).then(|| ((index as u64) << self.shift) + u64::from(found))
        })
    }

    /// Where the free blocks from `first` on end, or `first + enough` if that comes earlier.
    pub fn run_end(&self, first: u64, enough: u64) -> u64 {
        let end = first.saturating_add(enough).min(self.end()).max(first);
        self.find(first..end, false).unwrap_or(end)
    }

    /// Where the free blocks just before `end` begin, or `end - enough` if that comes later.
    pub fn run_start(&self, end: u64, enough: u64) -> u64 {
        let (first, mut at) = (end.saturating_sub(enough), end);
        while at > first {
            let start = (at - 1) >> self.shift << self.shift;
            let within =
                self.segments[(start >> self.shift) as usize].run_start((at - start) as u16);
            at = start + u64::from(within);
            if within > 0 {
                break;
            }
        }
        at.max(first)
    }

    /// The first free run that begins in `blocks`, as (first, end), cut to `enough` blocks.
    pub fn next_run(&self, blocks: Range<u64>, enough: u64) -> Option<(u64, u64)> {
        self.find(blocks, true).map(|first| (first, self.run_end(first, enough)))
    }

    pub fn contains(&self, first: u64, count: u64) -> bool {
        self.run_end(first, count) - first == count
    }

    /// All free runs, as (first, end).
    pub fn iter(&self) -> impl Iterator<Item = (u64, u64)> {
        let next = |at: u64| self.next_run(at..u64::MAX, u64::MAX);
        std::iter::successors(next(0), move |&(_, end)| next(end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nacre_types::{RangeSet, Rng};

    #[test]
    fn it_agrees_with_a_set_of_ranges_in_both_forms_and_when_stored() {
        let mut rng = Rng::new(1);
        for end in [100, 3000, 20_000, 300_000] {
            let (mut map, mut model) = (FreeMap::used(end), RangeSet::new());
            for step in 0..6000 {
                // Half of the changes meet in a small area, which then needs a bitmap.
                let area = if step % 2 == 0 { end } else { end.min(6000) };
                let first = rng.below(area);
                let length = if step % 2000 == 0 { end / 3 } else { 1 + rng.below(3) };
                let (stop, is_free, before) =
                    (end.min(first + length), rng.chance(1, 2), model.total());
                if is_free {
                    model.insert(first, stop)
                } else {
                    model.remove(first, stop)
                }
                assert_eq!(map.set(first..stop, is_free), before.abs_diff(model.total()));

                let at = rng.below(area);
                assert_eq!(map.next_run(at..end, end), model.next_from(at));
                let start = map.run_start(at, end);
                assert!(
                    model.contains(start, at) && (start == 0 || !model.contains(start - 1, at))
                );
            }

            let mut stored = FreeMap::used(end);
            for (index, segment) in map.segments().iter().enumerate() {
                let blocks = map.segment_blocks() as u16;
                assert!(segment.encode().len() <= 1 + usize::from(blocks / 8));
                stored.replace(index, Segment::decode(&segment.encode(), blocks).unwrap());
            }
            assert!(stored.iter().eq(model.iter()) && stored.total() == model.total());
        }
    }
}
