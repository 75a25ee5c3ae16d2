//! Rows as this crate sees them: an ordered map of bytes to bytes that somebody else keeps. For an
//! OSD it is the omap of an object, for a test a `BTreeMap`.

use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Bound;

/// One row.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Row {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

/// The rows could not be read. Whoever keeps them knows why.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Unreadable;

/// Rows that can be read.
pub trait Rows {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Unreadable>;

    /// Rows after `after` whose keys begin with `prefix`, in order and at most `rows_max`, and
    /// whether more of them follow.
    fn scan(
        &self,
        after: &[u8],
        prefix: &[u8],
        rows_max: usize,
    ) -> Result<(Vec<Row>, bool), Unreadable>;
}

impl Rows for BTreeMap<Bytes, Bytes> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Unreadable> {
        Ok(BTreeMap::get(self, key).cloned())
    }

    fn scan(
        &self,
        after: &[u8],
        prefix: &[u8],
        rows_max: usize,
    ) -> Result<(Vec<Row>, bool), Unreadable> {
        let start: Bound<&[u8]> =
            if after < prefix { Bound::Included(prefix) } else { Bound::Excluded(after) };
        let mut found = self
            .range::<[u8], _>((start, Bound::Unbounded))
            .take_while(|(key, _)| key.starts_with(prefix))
            .map(|(key, value)| Row { key: key.clone(), value: value.clone() });
        let rows = found.by_ref().take(rows_max).collect();
        Ok((rows, found.next().is_some()))
    }
}
