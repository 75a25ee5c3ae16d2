//! Records the events of a range.
//!
//! **Invariant (s3 B17):** the transaction that makes a subscribed change also writes its event.
//! The event moves with its key, and only its reader removes it.

use crate::call::{Done, Event, EventPage, Put, ReadEvents, Reason, RecordEvents, SettleEvents};
use crate::check::ROWS_MAX;
use crate::keys::{self, Kind};
use crate::record::Version;
use crate::table::{Result, Table, decode};
use prost::Message as _;

const MARKS_MAX: usize = 256;

/// The field of an object's `extra` in which a gateway says that a form or a copy has created it.
#[derive(prost::Message)]
struct Creation {
    #[prost(uint32, tag = "8")]
    kind: u32,
}

impl Table<'_> {
    pub fn announce(&mut self, key: &[u8], kind: u32, version: &Version, account: &str) {
        if self.log.kinds & kind == 0 {
            return;
        }
        let event = Event {
            sequence: self.header.next_order(self.now_ms),
            kind,
            generation: self.log.subscription,
            time_ms: self.now_ms,
            version: (!version.null).then_some(version.order),
            size: version.object.size,
            etag: version.object.etag.clone(),
            account: account.into(),
            ..Event::default()
        };
        self.add(keys::event(key, event.sequence), event.encode_to_vec().into());
    }

    pub fn announce_put(&mut self, put: &Put, version: &Version) {
        if self.log.kinds == 0 {
            return;
        }
        let kind = match Creation::decode(&put.object.extra[..]).map(|it| it.kind) {
            _ if version.marker => Event::MARKED,
            _ if put.completes.is_some() => Event::COMPLETED,
            Ok(kind @ (Event::POSTED | Event::COPIED)) => kind,
            _ => Event::PUT,
        };
        self.announce(&put.key, kind, version, &version.object.owner);
    }
}

pub(crate) fn read(
    table: &Table<'_>,
    ReadEvents { key, sequence }: &ReadEvents,
) -> Result<EventPage> {
    table.header.admit(key)?;
    let (rows, more) =
        table.scan(&keys::event(key, *sequence), &[Kind::Event as u8], usize::MAX)?;
    let mut events = Vec::new();
    for row in &rows {
        let key = keys::split(&row.key).map(|(key, _)| key).unwrap_or_default();
        if table.header.covers(&key) {
            events.push(Event { key, ..decode(&row.key, &row.value)? });
        }
    }
    let (more, high) = (more && events.len() == rows.len(), table.header.high.clone());
    Ok(EventPage { events, more, high, subscription: table.log.subscription })
}

pub(crate) fn switch(table: &mut Table<'_>, record: &RecordEvents) -> Result<Done> {
    crate::log::admit_switch(table, &record.key, &record.high)?;
    if record.subscription > table.log.subscription {
        (table.log.kinds, table.log.subscription) = (record.kinds, record.subscription);
    }
    Ok(Done {})
}

pub(crate) fn settle(
    table: &mut Table<'_>,
    SettleEvents { events }: &SettleEvents,
) -> Result<Done> {
    if events.len() >= ROWS_MAX / 2 {
        return Err(Reason::TooLarge.into());
    }
    events.first().map_or(Ok(()), |first| table.header.admit(&first.key))?;
    for Event { key, sequence, marks, wanted, .. } in events {
        let row = keys::event(key, *sequence);
        let stored = if table.header.covers(key) { table.read::<Event>(&row)? } else { None };
        let Some(mut event) = stored else { continue };
        event.marks.retain(|mark| !marks.contains(mark));
        event.marks.extend(marks);
        if event.marks.len() > MARKS_MAX {
            return Err(Reason::TooLarge.into());
        } else if wanted.iter().all(|mark| event.marks.contains(mark)) {
            table.remove(row)?;
        } else {
            table.set(row, &event)?;
        }
    }
    Ok(Done {})
}
