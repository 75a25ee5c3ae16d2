//! The change log of a range.
//!
//! **Invariant (s3 B16):** while the log is on, the transaction that creates or amends a version
//! also writes its entry. A version has at most one entry, which moves and is removed with it. So
//! the log is bounded by the index, and never overflows however long its reader is away.

use crate::apply::encoded;
use crate::call::{
    Acknowledge, Done, Enqueue, GetLogged, LogAsk, LogEntry, LogPage, Logged, ReadLog, Reason,
    SwitchLog,
};
use crate::keys::{self, Kind};
use crate::rows::Row;
use crate::table::{Result, Table, decode};
use bytes::Bytes;
use prost::Message as _;

/// More fields of the header's row. All are absent in a range that never had a log.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct LogState {
    #[prost(bool, tag = "23")]
    pub is_on: bool,
    /// Versions may have entries and copies.
    #[prost(bool, tag = "24")]
    pub was_on: bool,
    /// The kinds of event to record.
    #[prost(uint32, tag = "25")]
    pub kinds: u32,
    /// The generation of the subscription that asked for them.
    #[prost(uint64, tag = "26")]
    pub subscription: u64,
}

impl LogState {
    /// The row that carries the state to the target of a move. Movers of earlier releases copy
    /// rows that they do not know, but would drop a new field.
    pub fn export(self, from: &[u8]) -> Option<Row> {
        let key = keys::row(Kind::LogState, from).into();
        (self != LogState::default()).then(|| Row { key, value: self.encode_to_vec().into() })
    }

    pub fn import(&mut self, value: &Bytes) {
        let other = LogState::decode(value.clone()).unwrap_or_default();
        self.is_on |= other.is_on;
        self.was_on |= other.was_on;
        if other.subscription > self.subscription && !nacre_types::mutant!(EventsNotMoved) {
            (self.kinds, self.subscription) = (other.kinds, other.subscription);
        }
    }
}

impl Table<'_> {
    /// Logs what has happened to a version, if the log is on.
    pub fn log(&mut self, key: &[u8], order: u64, events: u32) -> Result<()> {
        if !self.log.is_on || events == 0 {
            return Ok(());
        }
        let row = keys::entry(key, order);
        let first = LogEntry { order, since_ms: self.now_ms, ..LogEntry::default() };
        let mut entry = self.read(&row)?.unwrap_or(first);
        entry.add(events, self.header.next_order(self.now_ms));
        self.set(row, &entry)
    }

    /// Whether the reader has yet to process the version.
    pub fn is_pending(&self, key: &[u8], order: u64) -> Result<bool> {
        Ok(self.log.is_on && self.get(&keys::entry(key, order))?.is_some())
    }

    /// Removes what the log has of a version.
    pub fn unlog(&mut self, key: &[u8], order: u64) -> Result<()> {
        if self.log.was_on {
            self.remove(keys::entry(key, order))?;
            self.remove(keys::copy(key, order))?;
        }
        Ok(())
    }
}

pub(crate) fn run(table: &mut Table<'_>, ask: &LogAsk) -> Result<Bytes> {
    Ok(match ask {
        LogAsk::ReadLog(ask) => encoded(read(table, ask)?),
        LogAsk::GetLogged(ask) => encoded(get(table, ask)?),
        LogAsk::SwitchLog(ask) => encoded(switch(table, ask)?),
        LogAsk::ReadEvents(ask) => encoded(crate::events::read(table, ask)?),
        LogAsk::RecordEvents(ask) => encoded(crate::events::switch(table, ask)?),
        LogAsk::SettleEvents(ask) => encoded(crate::events::settle(table, ask)?),
        LogAsk::Enqueue(ask) => encoded(enqueue(table, ask)?),
        LogAsk::Acknowledge(ask) => encoded(acknowledge(table, ask)?),
        LogAsk::AmendIfExtra(ask) => {
            table.header.admit(&ask.amend.key)?;
            if table
                .version(&ask.amend.key, ask.amend.version)?
                .is_some_and(|it| it.object.extra != ask.extra)
            {
                return Err(Reason::ConditionFailed.into());
            }
            encoded(crate::amend::amend(table, &ask.amend, false)?)
        }
        LogAsk::AmendReplica(ask) => encoded(crate::amend::amend(table, &ask.amend, false)?),
    })
}

fn read(table: &Table<'_>, ReadLog { key, order }: &ReadLog) -> Result<LogPage> {
    table.header.admit(key)?;
    let (rows, more) = table.scan(&keys::entry(key, *order), &[Kind::Entry as u8], usize::MAX)?;
    let mut entries = Vec::new();
    for row in &rows {
        let key = keys::split(&row.key).map(|(key, _)| key).unwrap_or_default();
        if table.header.covers(&key) {
            entries.push(LogEntry { key, ..decode(&row.key, &row.value)? });
        }
    }
    let more = more && entries.len() == rows.len();
    Ok(LogPage { entries, more, high: table.header.high.clone(), is_on: table.log.is_on })
}

fn get(table: &Table<'_>, GetLogged { key, order }: &GetLogged) -> Result<Logged> {
    table.header.admit(key)?;
    let entry: Option<LogEntry> = table.read(&keys::entry(key, *order))?;
    let newest = table.first(&keys::row(Kind::Copied, key))?;
    let newest = newest.and_then(|row| row.key.last_chunk().copied());
    Ok(Logged {
        entry: entry.map(|entry| LogEntry { key: key.clone(), ..entry }),
        copy: table.read(&keys::copy(key, *order))?.unwrap_or_default(),
        newest_copied: newest.map_or(0, |inverted| !u64::from_be_bytes(inverted)),
    })
}

/// Refuses a change of the state unless it applies to the keys that its sender means.
pub(crate) fn admit_switch(table: &Table<'_>, key: &[u8], high: &[u8]) -> Result<()> {
    table.header.admit(key)?;
    if table.header.high != high {
        return Err(Reason::Overtaken.into());
    }
    // The target of a move may have taken over the old state already.
    if table.header.is_moving() { Err(Reason::NotNow.into()) } else { Ok(()) }
}

fn switch(table: &mut Table<'_>, switch: &SwitchLog) -> Result<Done> {
    admit_switch(table, &switch.key, &switch.high)?;
    table.log.is_on = switch.is_on;
    table.log.was_on |= switch.is_on;
    Ok(Done {})
}

fn enqueue(table: &mut Table<'_>, Enqueue { key, order }: &Enqueue) -> Result<Done> {
    table.header.admit(key)?;
    if !table.log.is_on {
        return Err(Reason::NotNow.into());
    }
    if let Some(version) = table.version(key, Some(*order))? {
        table.remove(keys::copy(key, version.order))?;
        table.log(key, version.order, LogEntry::ENQUEUED)?;
    }
    Ok(Done {})
}

fn acknowledge(table: &mut Table<'_>, Acknowledge { entry, copy }: &Acknowledge) -> Result<Done> {
    table.header.admit(&entry.key)?;
    let row = keys::entry(&entry.key, entry.order);
    let Some(stored) = table.read::<LogEntry>(&row)? else { return Ok(Done {}) };
    if !copy.is_empty() {
        table.set(keys::copy(&entry.key, entry.order), copy)?;
    }
    match entry.failed {
        _ if stored.sequence != entry.sequence => {}
        true => table.set(row, &LogEntry { failed: true, ..stored })?,
        false => table.remove(row)?,
    }
    Ok(Done {})
}
