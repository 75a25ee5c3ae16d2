//! Keys of rows: one byte that says what the row holds, the S3 key it belongs to, and what tells
//! several rows of one key apart.
//!
//! An S3 key is any bytes. It is written with 00 as 00 ff, and ends with 00 01: so rows sort as
//! their S3 keys do, and no row's key begins another's.

use bytes::Bytes;

/// Longest key, as in S3.
pub const KEY_BYTES_MAX: usize = 1024;
/// Ids of blobs and uploads: never used again.
pub const ID_BYTES: usize = 16;

/// What a row holds, by the first byte of its key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(u8)]
pub enum Kind {
    /// The range itself.
    Header = b'h',
    /// KEY: the newest version, if it is an object.
    Object = b'o',
    /// KEY ~ORDER: every other version, and all delete markers, newest first.
    Version = b'v',
    /// KEY: the order of the null version, where that is one of `v`.
    Null = b'n',
    /// KEY ORDER: the bytes of a small object.
    Data = b'd',
    /// KEY UPLOAD: an open multipart upload.
    Upload = b'u',
    /// KEY UPLOAD: how an upload was completed.
    Receipt = b'r',
    /// KEY BLOB REFERENCE: a blob that is being written.
    Intent = b'i',
    /// BLOB REFERENCE REST: a blob that nothing names any more.
    Garbage = b'g',
    /// The key of another row, which was changed since it was offered to another range.
    Note = b'm',
    /// LIST PART: a part that a completion chose; LIST alone: the list.
    Sealed = b's',
    /// KEY ORDER: a version's entry in the change log.
    Entry = b'p',
    /// KEY ~ORDER: where a version has been copied to.
    Copied = b'q',
    /// KEY: whether the change log is on. It is only sent in a move, and never stored.
    LogState = b'c',
    /// KEY SEQUENCE: an event that has not been delivered.
    Event = b'w',
}

impl Kind {
    /// Those that belong to an S3 key, and move with it; in the order of their rows.
    pub const OF_KEYS: [Kind; 10] = [
        Kind::Data,
        Kind::Intent,
        Kind::Null,
        Kind::Object,
        Kind::Entry,
        Kind::Copied,
        Kind::Receipt,
        Kind::Upload,
        Kind::Version,
        Kind::Event,
    ];

    /// What the row of this key holds; `None` if the key is empty or its first byte is no kind's.
    pub fn of(row: &[u8]) -> Option<Kind> {
        use Kind::*;
        let all = [Header, Object, Version, Null, Data, Upload, Receipt, Intent, Garbage, Note];
        all.into_iter()
            .chain([Sealed, Entry, Copied, LogState, Event])
            .find(|kind| row.first() == Some(&(*kind as u8)))
    }

    /// Whether rows of this kind belong to an S3 key, and so move with it to another range.
    pub fn is_of_keys(self) -> bool {
        Kind::OF_KEYS.contains(&self)
    }
}

fn escape(out: &mut Vec<u8>, key: &[u8]) {
    for &byte in key {
        out.push(byte);
        if byte == 0 {
            out.push(0xff);
        }
    }
}

/// Before all rows of that kind with this S3 key or a later one; and what the rows of all S3 keys
/// that begin with it begin with.
pub fn from(kind: Kind, key: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(key.len() + 16);
    out.push(kind as u8);
    escape(&mut out, key);
    out
}

/// After all rows of that kind whose S3 keys begin with `prefix`; `None` if nothing can be there.
pub fn past(kind: Kind, prefix: &[u8]) -> Option<Vec<u8>> {
    let mut out = from(kind, prefix);
    while out.len() > 1 && out.last() == Some(&0xff) {
        out.pop();
    }
    // A row's key cannot be this one: 00 is followed by ff or 01, and never by what 00 becomes
    // here.
    let last = out.last_mut().filter(|_| prefix.iter().any(|&byte| byte != 0xff))?;
    *last += 1;
    Some(out)
}

/// The row of an S3 key, or what all rows of that kind and key begin with.
pub fn row(kind: Kind, key: &[u8]) -> Vec<u8> {
    let mut out = from(kind, key);
    out.extend_from_slice(&[0, 1]);
    out
}

/// The key of a version's row. The order is inverted, so that newer versions sort first.
pub fn version(key: &[u8], order: u64) -> Vec<u8> {
    [&row(Kind::Version, key)[..], &(!order).to_be_bytes()].concat()
}

/// The key of the row that holds the bytes of a small object's version.
pub fn data(key: &[u8], order: u64) -> Vec<u8> {
    [&row(Kind::Data, key)[..], &order.to_be_bytes()].concat()
}

/// The key of a version's entry in the change log. Older versions sort first.
pub fn entry(key: &[u8], order: u64) -> Vec<u8> {
    [&row(Kind::Entry, key)[..], &order.to_be_bytes()].concat()
}

/// The key of the row that says where a version's copy is. Newer versions sort first.
pub fn copy(key: &[u8], order: u64) -> Vec<u8> {
    [&row(Kind::Copied, key)[..], &(!order).to_be_bytes()].concat()
}

/// The key of an event's row. Older events sort first.
pub fn event(key: &[u8], sequence: u64) -> Vec<u8> {
    [&row(Kind::Event, key)[..], &sequence.to_be_bytes()].concat()
}

/// An upload's own row, or its receipt.
pub fn upload(kind: Kind, key: &[u8], upload: &[u8]) -> Vec<u8> {
    [&row(kind, key)[..], upload].concat()
}

/// The key of the row that announces one reference to a blob that is being written.
pub fn intent(key: &[u8], blob: &[u8], reference: u64) -> Vec<u8> {
    [&row(Kind::Intent, key)[..], blob, &reference.to_be_bytes()].concat()
}

/// `rest`: of an upload, what its completed object does not consist of.
pub fn garbage(blob: &[u8], reference: u64, rest: bool) -> Vec<u8> {
    [&[Kind::Garbage as u8], blob, &reference.to_be_bytes(), &[u8::from(rest)]].concat()
}

/// Length of the key of every garbage row: kind, blob, reference, and the `rest` byte.
pub const GARBAGE_BYTES: usize = 1 + ID_BYTES + 8 + 1;

/// The key of the note that says that `row` has changed since it was offered.
pub fn note(row: &[u8]) -> Vec<u8> {
    [&[Kind::Note as u8], row].concat()
}

/// A sealed list, or one of its parts.
pub fn sealed(list: u32, part: Option<u32>) -> Vec<u8> {
    let mut out = vec![Kind::Sealed as u8];
    out.extend_from_slice(&list.to_be_bytes());
    out.extend(part.into_iter().flat_map(u32::to_be_bytes));
    out
}

/// The S3 key of a row that belongs to one, and what follows it.
pub fn split(row: &[u8]) -> Option<(Bytes, &[u8])> {
    let mut rest = row.get(1..)?;
    let mut key = Vec::with_capacity(rest.len());
    loop {
        match rest {
            [0, 1, after @ ..] => return Some((key.into(), after)),
            [0, 0xff, after @ ..] => {
                key.push(0);
                rest = after;
            }
            [0, ..] | [] => return None,
            [byte, after @ ..] => {
                key.push(*byte);
                rest = after;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nasty() -> Vec<Vec<u8>> {
        let mut keys: Vec<Vec<u8>> = vec![vec![]];
        for _ in 0..4 {
            let longer = keys
                .iter()
                .flat_map(|key| [0, 1, b'/', 0xfe, 0xff].map(|byte| [&key[..], &[byte]].concat()));
            keys = longer.chain(keys.clone()).collect();
        }
        keys.push(vec![0; KEY_BYTES_MAX]);
        keys.push(vec![0xff; KEY_BYTES_MAX]);
        keys.sort();
        keys.dedup();
        keys
    }

    #[test]
    fn rows_sort_as_their_keys_do_and_tell_them() {
        let keys = nasty();
        let rows: Vec<Vec<u8>> = keys.iter().map(|key| row(Kind::Object, key)).collect();
        assert!(rows.is_sorted());
        for (key, row) in keys.iter().zip(&rows) {
            assert_eq!(split(row), Some((Bytes::copy_from_slice(key), &[][..])));
            assert!(from(Kind::Object, key) < *row);
        }
        assert!(rows.windows(2).all(|two| !two[1].starts_with(&two[0])));
    }

    #[test]
    fn a_seek_past_a_prefix_leaves_out_what_begins_with_it_and_nothing_else() {
        let keys = nasty();
        for prefix in keys.iter().filter(|key| key.len() < 4 && !key.is_empty()) {
            let end = past(Kind::Object, prefix);
            for key in &keys {
                let row = row(Kind::Object, key);
                let follows = end.as_ref().is_some_and(|end| row > *end);
                assert_ne!(end.as_ref(), Some(&row));
                assert_eq!(follows, key > prefix && !key.starts_with(prefix), "{prefix:?} {key:?}");
            }
        }
    }

    #[test]
    fn broken_rows_have_no_key() {
        for row in [&b""[..], b"o", b"oabc", b"oabc\0", b"oabc\0\x02", b"oa\0\0\x01"] {
            assert_eq!(split(row), None, "{row:?}");
        }
    }
}
