//! The free blocks of one segment of the device: a list of runs, or a bitmap if that is smaller.
//!
//! Stored: a byte for the form, then each run's first block and end, or the bitmap, little-endian.

use bytes::Bytes;

const RUNS: u8 = 0;
const BITS: u8 = 1;

#[derive(Clone, Debug)]
enum Form {
    /// (first, end), in order, and none touches the next.
    Runs(Vec<(u16, u16)>),
    Bits(Box<[u64]>),
}

/// Blocks count from the segment's start.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    form: Form,
    blocks: u16,
    free: u16,
}

impl Segment {
    /// A segment without free blocks. Its size is a multiple of 64.
    pub fn used(blocks: u16) -> Segment {
        Segment { form: Form::Runs(Vec::new()), blocks, free: 0 }
    }

    pub fn free_blocks(&self) -> u16 {
        self.free
    }

    /// The first block from `at` on that is free, or that is not. The segment's end if none is.
    pub fn next(&self, at: u16, is_free: bool) -> u16 {
        match &self.form {
            Form::Runs(runs) => {
                match (runs.get(runs.partition_point(|run| run.1 <= at)), is_free) {
                    (Some(run), true) => run.0.max(at),
                    (None, true) => self.blocks,
                    (Some(run), false) if run.0 <= at => run.1,
                    (_, false) => at,
                }
            }
            Form::Bits(words) => {
                let mut mask = u64::MAX << (at % 64);
                for index in at / 64..self.blocks / 64 {
                    let word = words[usize::from(index)];
                    let found = mask & if is_free { word } else { !word };
                    if found != 0 {
                        return index * 64 + found.trailing_zeros() as u16;
                    }
                    mask = u64::MAX;
                }
                self.blocks
            }
        }
    }

    /// Where the free blocks just before `end` begin.
    pub fn run_start(&self, end: u16) -> u16 {
        match &self.form {
            Form::Runs(runs) => {
                runs.get(runs.partition_point(|run| run.1 < end)).map_or(end, |run| run.0.min(end))
            }
            Form::Bits(words) => {
                let mut at = end;
                while at > 0 {
                    let (index, bit) = ((at - 1) / 64, (at - 1) % 64);
                    let ones = (words[usize::from(index)] << (63 - bit)).leading_ones() as u16;
                    at -= ones;
                    if ones <= bit {
                        break;
                    }
                }
                at
            }
        }
    }

    /// Makes `first..end` free or used. Returns the number of blocks that were not so before.
    pub fn set(&mut self, first: u16, end: u16, is_free: bool) -> u16 {
        assert!(first < end && end <= self.blocks, "a run lies within its segment");
        let was_free = match &mut self.form {
            Form::Runs(runs) => set_runs(runs, first, end, is_free),
            Form::Bits(words) => set_bits(words, first, end, is_free),
        };
        self.free = self.free - was_free + if is_free { end - first } else { 0 };

        match &self.form {
            Form::Runs(runs) if runs.len() > self.runs_max() => {
                let mut words = vec![0; usize::from(self.blocks / 64)];
                runs.iter().for_each(|&(first, end)| _ = set_bits(&mut words, first, end, true));
                self.form = Form::Bits(words.into());
            }
            Form::Bits(_) if self.free == 0 || self.free == self.blocks => {
                self.form = Form::Runs(self.runs().collect());
            }
            _ => {}
        }
        if is_free { end - first - was_free } else { was_free }
    }

    /// So many runs take as much memory as the bitmap.
    fn runs_max(&self) -> usize {
        usize::from(self.blocks / 32)
    }

    pub fn runs(&self) -> impl Iterator<Item = (u16, u16)> {
        let mut end = 0;
        std::iter::from_fn(move || {
            let first = Some(self.next(end, true)).filter(|&first| first < self.blocks)?;
            end = self.next(first, false);
            Some((first, end))
        })
    }

    pub fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        match &self.form {
            Form::Bits(words) if self.runs().nth(self.runs_max()).is_some() => {
                out.push(BITS);
                out.extend(words.iter().flat_map(|word| word.to_le_bytes()));
            }
            _ => {
                out.push(RUNS);
                out.extend(self.runs().flat_map(<[u16; 2]>::from).flat_map(u16::to_le_bytes));
            }
        }
        out.into()
    }

    /// Reads what `encode` wrote for a segment of this size. `None` if it is malformed.
    pub fn decode(value: &[u8], blocks: u16) -> Option<Segment> {
        match value.split_first()? {
            (&BITS, bytes) if bytes.len() == usize::from(blocks / 8) => {
                let words: Box<[u64]> =
                    bytes.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word)).collect();
                let free = words.iter().map(|word| word.count_ones() as u16).sum();
                Some(Segment { form: Form::Bits(words), blocks, free })
            }
            (&RUNS, bytes) if bytes.len() % 4 == 0 => {
                let run = |&[a, b, c, d]: &[u8; 4]| {
                    (u16::from_le_bytes([a, b]), u16::from_le_bytes([c, d]))
                };
                let runs: Vec<(u16, u16)> = bytes.as_chunks().0.iter().map(run).collect();
                let is_ordered = runs.iter().all(|&(first, end)| first < end && end <= blocks)
                    && runs.array_windows().all(|[one, next]| one.1 < next.0);
                let free = is_ordered.then(|| runs.iter().map(|(first, end)| end - first).sum())?;
                Some(Segment { form: Form::Runs(runs), blocks, free })
            }
            _ => None,
        }
    }
}

/// Returns the number of those blocks that were free.
fn set_runs(runs: &mut Vec<(u16, u16)>, first: u16, end: u16, is_free: bool) -> u16 {
    let touched =
        runs.partition_point(|run| run.1 < first)..runs.partition_point(|run| run.0 <= end);
    let old = &runs[touched.clone()];
    let was_free = old.iter().map(|run| run.1.min(end).saturating_sub(run.0.max(first))).sum();

    let start = old.first().map_or(first, |run| run.0.min(first));
    let stop = old.last().map_or(end, |run| run.1.max(end));
    let new = if is_free { [(start, stop), (0, 0)] } else { [(start, first), (end, stop)] };
    runs.splice(touched, new.into_iter().filter(|run| run.0 < run.1));
    was_free
}

/// Returns the number of those blocks that were free.
fn set_bits(words: &mut [u64], first: u16, end: u16, is_free: bool) -> u16 {
    let mut was_free = 0;
    for index in first / 64..end.div_ceil(64) {
        let (low, high) = (first.saturating_sub(index * 64), (end - index * 64).min(64));
        let (word, mask) = (&mut words[usize::from(index)], u64::MAX >> (64 - (high - low)) << low);
        was_free += (*word & mask).count_ones() as u16;
        *word = if is_free { *word | mask } else { *word & !mask };
    }
    was_free
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_bytes() {
        let mut segment = Segment::used(64);
        segment.set(3, 20, true);
        assert_eq!(segment.encode()[..], [RUNS, 3, 0, 20, 0]);
        segment.set(30, 31, true);
        segment.set(63, 64, true);
        assert_eq!(segment.encode()[..], [BITS, 0xf8, 0xff, 0x0f, 0x40, 0, 0, 0, 0x80]);
    }

    #[test]
    fn malformed_rows_are_refused() {
        let rows: [&[u8]; 6] = [
            &[],
            &[2],
            &[BITS, 0],
            &[RUNS, 3, 0, 3, 0],
            &[RUNS, 3, 0, 65, 0],
            &[RUNS, 3, 0, 9, 0, 9, 0, 12, 0],
        ];
        assert!(rows.iter().all(|row| Segment::decode(row, 64).is_none()));
    }
}
