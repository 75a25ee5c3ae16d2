//! A place among the rows of one kind, which can jump over all keys with a common prefix.

use crate::keys::{self, Kind};
use crate::rows::Row;
use crate::table::{Result, Table};
use bytes::Bytes;
use std::collections::VecDeque;

pub(super) struct Cursor {
    kind: Kind,
    /// All rows begin with it.
    prefix: Vec<u8>,
    after: Vec<u8>,
    rows: VecDeque<Row>,
    /// So many rows the next look-up asks for: few where it may have to jump soon.
    page: usize,
    jumps: bool,
    ended: bool,
}

/// What comes next.
pub(super) enum Peek {
    Key(Bytes),
    End,
    /// The call has read enough.
    Unknown,
}

impl Cursor {
    /// `jumps`: common prefixes are looked for.
    pub fn new(kind: Kind, prefix: &[u8], jumps: bool) -> Cursor {
        Cursor {
            kind,
            prefix: keys::from(kind, prefix),
            after: Vec::new(),
            rows: VecDeque::new(),
            page: 1,
            jumps,
            ended: false,
        }
    }

    /// Goes on behind that row, if it is not there already.
    pub fn seek(&mut self, row: Vec<u8>) {
        while self.rows.front().is_some_and(|next| next.key[..] <= row[..]) {
            self.rows.pop_front();
        }
        self.after = std::mem::take(&mut self.after).max(row);
    }

    /// Goes on behind all keys that begin with `prefix`.
    pub fn skip(&mut self, prefix: &[u8]) {
        match keys::past(self.kind, prefix) {
            Some(row) => self.seek(row),
            None => (self.ended, self.rows) = (true, VecDeque::new()),
        }
        self.page = 1;
    }

    /// The S3 key of the next row, which stays where it is. Reads a page if none is at hand:
    /// `wanted` is how many more items the listing can take.
    pub fn peek(&mut self, table: &Table<'_>, wanted: usize) -> Result<Peek> {
        if self.rows.is_empty() && !self.ended {
            let most = if self.jumps { self.page.min(wanted + 1) } else { wanted + 1 };
            let (rows, more) = table.scan(&self.after, &self.prefix, most)?;
            if rows.is_empty() && more {
                return Ok(Peek::Unknown);
            }
            self.page *= 2;
            self.ended = !more;
            if let Some(last) = rows.last() {
                self.after = last.key.to_vec();
            }
            self.rows = rows.into();
        }
        let key = self.rows.front().and_then(|row| keys::split(&row.key));
        Ok(key.map_or(Peek::End, |(key, _)| Peek::Key(key)))
    }

    /// Takes the row that `peek` has shown; reads nothing.
    pub fn take(&mut self) -> Option<Row> {
        self.rows.pop_front()
    }
}
