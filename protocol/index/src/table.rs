//! The rows of a range as one call sees them: those that are stored, with the call's own changes
//! over them. Counters and notes follow by themselves.

use crate::call::{Reason, Refused};
use crate::check::{BYTES_MAX, ROW_BYTES_MAX, ROWS_MAX};
use crate::header::{Counters, Header};
use crate::keys::{self, Kind};
use crate::log::LogState;
use crate::rows::{Row, Rows, Unreadable};
use bytes::Bytes;
use prost::Message;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Bound;

/// Why a call came to nothing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Stop {
    Refused(Refused),
    Unreadable,
    /// A row does not decode.
    Damaged(String),
}

impl From<Refused> for Stop {
    fn from(refused: Refused) -> Stop {
        Stop::Refused(refused)
    }
}

impl From<Reason> for Stop {
    fn from(reason: Reason) -> Stop {
        Stop::Refused(reason.into())
    }
}

impl From<Unreadable> for Stop {
    fn from(_: Unreadable) -> Stop {
        Stop::Unreadable
    }
}

pub(crate) type Result<T> = std::result::Result<T, Stop>;

/// Decodes what a row holds.
pub(crate) fn decode<M: Message + Default>(row: &[u8], value: &Bytes) -> Result<M> {
    M::decode(value.clone())
        .map_err(|error| Stop::Damaged(format!("row '{}': {error}", row.escape_ascii())))
}

pub(crate) struct Table<'a> {
    rows: &'a dyn Rows,
    pub now_ms: u64,
    pub header: Header,
    /// As it is stored; `None` if there is no range yet.
    stored: Option<Header>,
    pub log: LogState,
    stored_log: LogState,
    changes: BTreeMap<Bytes, Option<Bytes>>,
    /// What was read of single rows, so that none is read twice.
    read: RefCell<BTreeMap<Vec<u8>, Option<Bytes>>>,
    /// Rows and bytes that were read.
    spent: Cell<(usize, usize)>,
}

impl<'a> Table<'a> {
    /// Reads the range's header for one call. Where there is none, `exists` is false.
    pub fn load(rows: &'a dyn Rows, now_ms: u64) -> Result<Table<'a>> {
        let row = [Kind::Header as u8];
        let (stored, log) = match rows.get(&row)? {
            Some(value) => (Some(decode::<Header>(&row, &value)?), decode(&row, &value)?),
            None => (None, LogState::default()),
        };
        Ok(Table {
            rows,
            now_ms,
            header: stored.clone().unwrap_or_default(),
            stored,
            log,
            stored_log: log,
            changes: BTreeMap::new(),
            read: RefCell::default(),
            spent: Cell::new((1, 0)),
        })
    }

    /// Whether there is a range.
    pub fn exists(&self) -> bool {
        self.stored.is_some()
    }

    fn spend(&self, rows: usize, bytes: usize) {
        let (before, read) = self.spent.get();
        self.spent.set((before + rows, read + bytes));
    }

    /// So many more rows may be read, however large they are.
    pub fn affordable(&self) -> usize {
        let (rows, bytes) = self.spent.get();
        let rows = ROWS_MAX.saturating_sub(rows);
        rows.min(BYTES_MAX.saturating_sub(bytes) / ROW_BYTES_MAX)
    }

    /// A stored row.
    fn base(&self, row: &[u8]) -> Result<Option<Bytes>> {
        if let Some(known) = self.read.borrow().get(row) {
            return Ok(known.clone());
        }
        let value = self.rows.get(row)?;
        self.spend(1, value.as_ref().map_or(0, Bytes::len));
        self.read.borrow_mut().insert(row.to_vec(), value.clone());
        Ok(value)
    }

    /// A row's value as the call's own changes leave it; `None` if there is no such row.
    pub fn get(&self, row: &[u8]) -> Result<Option<Bytes>> {
        match self.changes.get(row) {
            Some(changed) => Ok(changed.clone()),
            None => self.base(row),
        }
    }

    /// A row's value as `get` finds it, decoded; `Stop::Damaged` if it does not decode.
    pub fn read<M: Message + Default>(&self, row: &[u8]) -> Result<Option<M>> {
        self.get(row)?.map(|value| decode(row, &value)).transpose()
    }

    /// A page of stored rows: not what the call changed. Short, with more to follow, where the call
    /// has read enough.
    pub fn scan(&self, after: &[u8], prefix: &[u8], rows_max: usize) -> Result<(Vec<Row>, bool)> {
        let most = rows_max.min(self.affordable());
        if most == 0 {
            return Ok((Vec::new(), true));
        }
        let (rows, more) = self.rows.scan(after, prefix, most)?;
        self.spend(rows.len(), rows.iter().map(|row| row.key.len() + row.value.len()).sum());
        Ok((rows, more))
    }

    /// The first row that begins with `prefix`, the call's own changes included.
    pub fn first(&self, prefix: &[u8]) -> Result<Option<Row>> {
        let from = (Bound::Included(prefix), Bound::Unbounded);
        let mine = self.changes.range::<[u8], _>(from);
        let mut mine = mine.take_while(|(key, _)| key.starts_with(prefix));
        let mine =
            mine.find_map(|(key, value)| Some(Row { key: key.clone(), value: value.clone()? }));
        let mut after = Bytes::new();
        loop {
            let (mut rows, _) = self.rows.scan(&after, prefix, 1)?;
            let Some(row) = rows.pop() else { return Ok(mine) };
            self.spend(1, row.key.len() + row.value.len());
            if mine.as_ref().is_some_and(|mine| mine.key <= row.key) {
                return Ok(mine);
            }
            if !self.changes.contains_key(&row.key) {
                return Ok(Some(row));
            }
            after = row.key;
        }
    }

    fn change(&mut self, row: Vec<u8>, value: Option<Bytes>) -> Result<()> {
        if let Some(before) = self.get(&row)? {
            self.header.counters.take(Counters::of(&row, &before));
        }
        if let Some(value) = &value {
            self.header.counters.add(Counters::of(&row, value));
        }
        self.changes.insert(row.into(), value);
        Ok(())
    }

    /// Writes a row with this value as it is. Reads the old one, to keep the counters right.
    pub fn set_bytes(&mut self, row: Vec<u8>, value: Bytes) -> Result<()> {
        self.change(row, Some(value))
    }

    /// Writes a row with this value encoded. Reads the old one, to keep the counters right.
    pub fn set(&mut self, row: Vec<u8>, value: &impl Message) -> Result<()> {
        self.change(row, Some(value.encode_to_vec().into()))
    }

    /// Writes a row that cannot exist yet, and so is not read.
    pub fn add(&mut self, row: Vec<u8>, value: Bytes) {
        self.header.counters.add(Counters::of(&row, &value));
        self.changes.insert(row.into(), Some(value));
    }

    /// Removes a row and takes it off the counters; one that is not there is no error.
    pub fn remove(&mut self, row: Vec<u8>) -> Result<()> {
        if self.get(&row)?.is_some() {
            self.change(row, None)?;
        }
        Ok(())
    }

    /// Removes a row that was read by a page, or of which the length is known: it is not read.
    pub fn remove_known(&mut self, row: Vec<u8>, counts: Counters) {
        self.header.counters.take(counts);
        self.changes.insert(row.into(), None);
    }

    /// What is to be written. Rows of keys that are offered to another range are noted.
    /// `may_wait`: the caller asks again if it is told that the mover is behind.
    pub fn finish(mut self, may_wait: bool) -> Result<Vec<(Bytes, Option<Bytes>)>> {
        if self.changes.is_empty()
            && self.stored.as_ref() == Some(&self.header)
            && self.stored_log == self.log
        {
            return Ok(Vec::new());
        }
        if let Some(offer) = self.header.offer.clone() {
            let is_offered = |row: &Bytes| {
                let kind = Kind::of(row).filter(|kind| kind.is_of_keys());
                kind.is_some_and(|kind| row[..] >= keys::from(kind, &offer.at)[..])
            };
            let rows: Vec<Bytes> =
                self.changes.keys().filter(|row| is_offered(row)).cloned().collect();
            if may_wait && !rows.is_empty() && self.header.is_mover_behind(self.now_ms) {
                return Err(Reason::Moving.into());
            }
            let number = self.header.next_number();
            for row in rows {
                self.set_bytes(keys::note(&row), number.to_be_bytes().to_vec().into())?;
            }
        }
        let mut header = self.header.encode_to_vec();
        header.extend(self.log.encode_to_vec());
        self.changes.insert(Bytes::from_static(b"h"), Some(header.into()));
        Ok(self.changes.into_iter().collect())
    }
}
