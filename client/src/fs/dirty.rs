//! What was written to a file and is not at the OSDs yet.

use bytes::{Bytes, BytesMut};
use std::collections::BTreeMap;

/// Pieces that do not overlap, by their offsets. No piece lies in two objects.
#[derive(Debug, Default)]
pub(super) struct Dirty {
    pieces: BTreeMap<u64, BytesMut>,
    bytes: usize,
    object_bytes: u64,
}

impl Dirty {
    pub(super) fn new(object_bytes: u64) -> Dirty {
        Dirty { pieces: BTreeMap::new(), bytes: 0, object_bytes }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Where the last piece ends.
    pub(super) fn end(&self) -> u64 {
        self.pieces.last_key_value().map_or(0, |(&at, piece)| at + piece.len() as u64)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    /// Puts bytes over what is there.
    pub(super) fn write(&mut self, mut offset: u64, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let room = (self.object_bytes - offset % self.object_bytes) as usize;
            let (now, later) = bytes.split_at(room.min(bytes.len()));
            self.write_within(offset, now);
            offset += now.len() as u64;
            bytes = later;
        }
    }

    fn write_within(&mut self, offset: u64, bytes: &[u8]) {
        let end = offset + bytes.len() as u64;
        // Mostly a file grows at its end, or the same place is written again.
        if let Some((&start, piece)) = self.pieces.range_mut(..=offset).next_back() {
            let at = (offset - start) as usize;
            if at + bytes.len() <= piece.len() {
                piece[at..at + bytes.len()].copy_from_slice(bytes);
                return;
            }
            let same_object = start / self.object_bytes == offset / self.object_bytes;
            if at == piece.len() && same_object {
                let follows = self.pieces.range(offset..end).next().is_some();
                if !follows {
                    let piece = self.pieces.get_mut(&start).expect("it was just seen");
                    piece.extend_from_slice(bytes);
                    self.bytes += bytes.len();
                    return;
                }
            }
        }
        self.remove(offset, end);
        self.pieces.insert(offset, BytesMut::from(bytes));
        self.bytes += bytes.len();
    }

    /// Forgets what lies in a range.
    pub(super) fn remove(&mut self, from: u64, to: u64) {
        let first = self.pieces.range(..from).next_back().map(|(&start, _)| start);
        let starts: Vec<u64> =
            first.into_iter().chain(self.pieces.range(from..to).map(|(&start, _)| start)).collect();
        for start in starts {
            let Some(mut piece) = self.pieces.remove(&start) else { continue };
            self.bytes -= piece.len();
            let end = start + piece.len() as u64;
            if end > to {
                let after = piece.split_off((to.max(start) - start) as usize);
                self.bytes += after.len();
                self.pieces.insert(to.max(start), after);
            }
            if start < from {
                piece.truncate((from - start) as usize);
                self.bytes += piece.len();
                self.pieces.insert(start, piece);
            }
        }
    }

    pub(super) fn overlaps(&self, from: u64, to: u64) -> bool {
        let before = self.pieces.range(..from).next_back().filter(|_| from < to);
        before.is_some_and(|(&start, piece)| start + piece.len() as u64 > from)
            || self.pieces.range(from..to).next().is_some()
    }

    /// Copies of what lies in a range, with their offsets.
    pub(super) fn copy(&self, from: u64, to: u64) -> Vec<(u64, Bytes)> {
        let before = self.pieces.range(..from).next_back();
        let part = |(&start, piece): (&u64, &BytesMut)| {
            let (first, end) = (start.max(from), (start + piece.len() as u64).min(to));
            let part = piece.get((first - start) as usize..(end - start) as usize)?;
            (!part.is_empty()).then(|| (first, Bytes::copy_from_slice(part)))
        };
        before.into_iter().chain(self.pieces.range(from..to)).filter_map(part).collect()
    }

    /// Takes everything out.
    pub(super) fn take(&mut self) -> BTreeMap<u64, BytesMut> {
        self.bytes = 0;
        std::mem::take(&mut self.pieces)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nacre_types::Rng;

    #[test]
    fn pieces_are_what_was_written_last() {
        let mut rng = Rng::new(7);
        for _ in 0..300 {
            let mut dirty = Dirty::new(64);
            let mut model = vec![None; 300];
            for value in 1..=30 {
                let from = rng.below(250);
                let length = rng.below(50);
                let range = from as usize..(from + length) as usize;
                if rng.chance(1, 5) {
                    dirty.remove(from, from + length);
                    model[range].fill(None);
                } else {
                    dirty.write(from, &vec![value; length as usize]);
                    model[range].fill(Some(value));
                }
                let written = model.iter().flatten().count();
                assert_eq!(dirty.bytes(), written);
                let (a, b) = (rng.below(300), rng.below(300));
                let (a, b) = (a.min(b), a.max(b));
                let any = model[a as usize..b as usize].iter().any(Option::is_some);
                assert_eq!(dirty.overlaps(a, b), any);
                let mut copied = vec![None; (b - a) as usize];
                for (start, piece) in dirty.copy(a, b) {
                    for (at, byte) in piece.iter().enumerate() {
                        copied[(start - a) as usize + at] = Some(*byte);
                    }
                }
                assert_eq!(copied, model[a as usize..b as usize]);
            }
            let mut seen = vec![None; 300];
            for (start, piece) in dirty.take() {
                let end = start + piece.len() as u64;
                assert_eq!(start / 64, (end - 1) / 64, "no piece lies in two objects");
                for (at, byte) in piece.iter().enumerate() {
                    assert_eq!(seen[start as usize + at].replace(*byte), None);
                }
            }
            assert_eq!(seen, model);
            assert!(dirty.is_empty());
        }
    }
}
