//! The journal: batches of changes, appended to segments.
//!
//! A segment is an object of at most [`SEGMENT_BYTES_MAX`]. Each batch begins at a block's border:
//!
//! | 0 | 4 | 8 | 12 | 16 | 24 |
//! |---|---|---|---|---|---|
//! | `NFSB` | crc32 of what follows | bytes of body | crc32 of the batch before | number | body |
//!
//! Replay takes batches as long as each follows from the one before: a gap, a torn write and an old
//! batch all end it. One that follows and does not decode is an error: it was acknowledged.

use crate::place::Place;
use crate::table::Changed;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use nacre_types::BLOCK;
use nacre_types::checksum::crc32;
use prost::Message;

const MAGIC: &[u8; 4] = b"NFSB";
const HEADER_BYTES: usize = 24;
/// A batch that would take its segment beyond so many bytes begins the next one.
pub const SEGMENT_BYTES_MAX: usize = 4 << 20;

/// One segment of one run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Segment {
    pub run: u64,
    pub number: u64,
}

impl Segment {
    /// The segment's object in the metadata pool: `journal.RUN.NUMBER`, both in hex.
    pub fn object_name(self) -> String {
        format!("journal.{:x}.{:x}", self.run, self.number)
    }
}

#[derive(Clone, PartialEq, Message)]
struct Body {
    #[prost(message, repeated, tag = "1")]
    changes: Vec<ChangeBytes>,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct ChangeBytes {
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(uint64, tag = "2")]
    a: u64,
    #[prost(uint32, tag = "3")]
    b: u32,
    #[prost(uint64, tag = "4")]
    c: u64,
    /// Empty: the whole object goes.
    #[prost(bytes = "bytes", tag = "5")]
    key: Bytes,
    #[prost(bytes = "bytes", optional, tag = "6")]
    value: Option<Bytes>,
}

/// What a batch holds: the newest value of each row that changed.
pub type Batch = std::collections::BTreeMap<Place, Changed>;

/// Which batch comes next, and where it goes.
#[derive(Debug)]
pub struct Journal {
    pub segment: Segment,
    offset: usize,
    /// The last batch that was written out.
    pub last: u64,
    crc: u32,
}

/// A batch, ready to be written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Written {
    pub segment: Segment,
    pub offset: u64,
    pub bytes: Bytes,
}

impl Journal {
    /// The empty journal of one run of a server. Its first batch gets number 1, in segment 0.
    pub fn begin(run: u64) -> Journal {
        Journal { segment: Segment { run, number: 0 }, offset: 0, last: 0, crc: 0 }
    }

    /// What comes next lies in a segment of its own.
    pub fn next_segment(&mut self) {
        if self.offset > 0 {
            self.segment.number += 1;
            self.offset = 0;
        }
    }

    /// Numbers and encodes the next batch, padded to whole blocks, and says where it goes. The
    /// caller does the writing.
    pub fn write(&mut self, batch: &Batch) -> Written {
        self.last += 1;
        let bytes = encode(self.last, self.crc, batch);
        self.crc = crc_of(&bytes);
        if self.offset + bytes.len() > SEGMENT_BYTES_MAX {
            self.next_segment();
        }
        let written = Written { segment: self.segment, offset: self.offset as u64, bytes };
        self.offset += written.bytes.len();
        written
    }
}

fn encode(number: u64, before: u32, batch: &Batch) -> Bytes {
    let mut changes = Vec::new();
    for (&place, changed) in batch {
        let (kind, a, b, c) = place.to_numbers();
        let at = ChangeBytes { kind, a, b, c, key: Bytes::new(), value: None };
        match changed {
            Changed::Gone => changes.push(at),
            Changed::Rows(rows) => changes.extend(rows.iter().map(|(key, value)| ChangeBytes {
                key: key.clone(),
                value: value.clone(),
                ..at.clone()
            })),
        }
    }
    let body = Body { changes };
    let length = body.encoded_len();
    let mut out = BytesMut::with_capacity((HEADER_BYTES + length).next_multiple_of(BLOCK));
    out.put_slice(MAGIC);
    out.put_u32_le(0);
    out.put_u32_le(length as u32);
    out.put_u32_le(before);
    out.put_u64_le(number);
    body.encode(&mut out).expect("a BytesMut grows");
    let crc = crc32(&out[8..]);
    out[4..8].copy_from_slice(&crc.to_le_bytes());
    out.resize(out.len().next_multiple_of(BLOCK), 0);
    out.freeze()
}

fn crc_of(batch: &[u8]) -> u32 {
    (&batch[4..8]).get_u32_le()
}

/// Reads one run's segments in turn.
#[derive(Debug, Default)]
pub struct Replay {
    last: Option<(u64, u32)>,
}

impl Replay {
    /// The batches of the next segment. What does not follow ends it, and the run's journal with
    /// it: then the second value is false.
    pub fn segment(&mut self, mut bytes: Bytes) -> Result<(Vec<Batch>, bool), String> {
        let mut batches = Vec::new();
        while !bytes.is_empty() {
            let Some((number, crc, length)) = self.next(&bytes) else {
                return Ok((batches, false));
            };
            let batch = decode(bytes.slice(HEADER_BYTES..length)).ok_or_else(|| {
                format!(
                    "journal batch {number} is from a newer release: upgrade this metadata server"
                )
            })?;
            self.last = Some((number, crc));
            batches.push(batch);
            bytes.advance(length.next_multiple_of(BLOCK).min(bytes.len()));
        }
        Ok((batches, true))
    }

    fn next(&self, bytes: &Bytes) -> Option<(u64, u32, usize)> {
        if bytes.len() < HEADER_BYTES || &bytes[..4] != MAGIC {
            return None;
        }
        let mut header = &bytes[4..HEADER_BYTES];
        let (crc, length) = (header.get_u32_le(), header.get_u32_le() as usize);
        let (before, number) = (header.get_u32_le(), header.get_u64_le());
        let end = HEADER_BYTES.checked_add(length).filter(|&end| end <= bytes.len())?;
        let follows = match self.last {
            Some((last, last_crc)) => number == last + 1 && before == last_crc,
            None => true,
        };
        (follows && crc32(&bytes[8..end]) == crc).then_some((number, crc, end))
    }
}

/// Adds a later batch. Its rows are copied, so that they do not keep their segment in memory.
pub fn merge(changes: &mut Batch, batch: Batch) {
    let copy = |bytes: Bytes| Bytes::copy_from_slice(&bytes);
    for (place, changed) in batch {
        match (changes.entry(place).or_insert_with(|| Changed::Rows(Default::default())), changed) {
            (Changed::Rows(all), Changed::Rows(rows)) => {
                all.extend(rows.into_iter().map(|(key, value)| (copy(key), value.map(copy))));
            }
            (merged, _) => *merged = Changed::Gone,
        }
    }
}

fn decode(body: Bytes) -> Option<Batch> {
    let mut batch = Batch::new();
    for change in Body::decode(body).ok()?.changes {
        let place = Place::from_numbers(change.kind, change.a, change.b, change.c)?;
        if change.key.is_empty() {
            batch.insert(place, Changed::Gone);
        } else if let Changed::Rows(rows) =
            batch.entry(place).or_insert_with(|| Changed::Rows(Default::default()))
        {
            rows.insert(change.key, change.value);
        }
    }
    Some(batch)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn batch(text: &'static str) -> Batch {
        let rows = BTreeMap::from([(Bytes::from(text), Some(Bytes::from("value")))]);
        let names = Place::Names { dir: 5, layer: 1, fragment: 7 };
        BTreeMap::from([(Place::Main, Changed::Rows(rows)), (names, Changed::Gone)])
    }

    #[test]
    fn what_was_written_is_read_until_something_does_not_follow() {
        let mut journal = Journal::begin(3);
        let written: Vec<Written> =
            ["a", "b", "c"].iter().map(|text| journal.write(&batch(text))).collect();
        let all = |skip: Option<usize>, damage: Option<usize>| {
            let mut bytes = Vec::new();
            for (at, batch) in written.iter().enumerate() {
                assert_eq!(batch.offset as usize, at * BLOCK);
                let mut piece = batch.bytes.to_vec();
                if skip == Some(at) {
                    piece.fill(0);
                }
                if damage == Some(at) {
                    piece[40] ^= 1;
                }
                bytes.extend(piece);
            }
            Replay::default().segment(bytes.into()).unwrap()
        };
        assert_eq!(all(None, None), (vec![batch("a"), batch("b"), batch("c")], true));
        assert_eq!(all(Some(1), None), (vec![batch("a")], false));
        assert_eq!(all(None, Some(2)), (vec![batch("a"), batch("b")], false));
        // The next segment has to follow as well.
        journal.next_segment();
        let next = journal.write(&batch("d"));
        assert_eq!((next.segment.number, next.offset), (1, 0));
        let mut replay = Replay::default();
        replay.segment(written[0].bytes.clone()).unwrap();
        assert_eq!(replay.segment(next.bytes), Ok((vec![], false)));
    }

    #[test]
    fn a_whole_batch_of_an_unknown_kind_is_an_error_and_not_the_end() {
        let mut bytes = Journal::begin(3).write(&batch("a")).bytes.to_vec();
        let end = HEADER_BYTES + (&bytes[8..]).get_u32_le() as usize;
        let mut body = Body::decode(&bytes[HEADER_BYTES..end]).unwrap();
        body.changes.last_mut().unwrap().kind = 99;
        bytes[HEADER_BYTES..end].copy_from_slice(&body.encode_to_vec());
        let crc = crc32(&bytes[8..end]);
        bytes[4..8].copy_from_slice(&crc.to_le_bytes());
        assert!(Replay::default().segment(bytes.into()).unwrap_err().contains("upgrade"));
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_are_read(mut bytes: Vec<u8>, honest: bool) {
            if honest && bytes.len() > HEADER_BYTES {
                bytes[..4].copy_from_slice(MAGIC);
                let length = (bytes.len() - HEADER_BYTES) as u32;
                bytes[8..12].copy_from_slice(&length.to_le_bytes());
                let crc = crc32(&bytes[8..]);
                bytes[4..8].copy_from_slice(&crc.to_le_bytes());
            }
            let _ = Replay::default().segment(bytes.into());
        }
    }

    #[test]
    fn golden_bytes() {
        let written = Journal::begin(3).write(&batch("a"));
        assert_eq!(written.segment.object_name(), "journal.3.0");
        assert_eq!(
            format!("{:x}", written.bytes.slice(..56)),
            "4e4653426430f498180000000000000001000000000000000a0c08012a0161320576616c75650a08\
             08031005180120070000000000000000"
        );
    }
}
