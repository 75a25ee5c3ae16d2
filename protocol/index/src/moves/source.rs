//! The range that has the keys. It serves them until it hands them over; its rows stay until the
//! other range is open.

use crate::call::{
    Change, ClearNotes, Done, ExportRows, HandOver, Note, Notes, OfferKeys, Page, Reason, Tidied,
    Tidy, Withdraw,
};
use crate::check::NOTES_MAX;
use crate::header::{Counters, Moved, Offer};
use crate::keys::{self, Kind};
use crate::rows::Row;
use crate::table::{Result, Table};
use bytes::Bytes;
use nacre_types::mutant;

pub(crate) fn offer(table: &mut Table<'_>, offer: &OfferKeys) -> Result<Done> {
    let header = &mut table.header;
    header.mover_seen_ms = table.now_ms;
    if header.offer.is_some() {
        return Ok(Done {});
    }
    header.admit(&offer.at)?;
    if header.is_moving() || header.closed || header.of_upload {
        return Err(Reason::NotNow.into());
    }
    let (at, to) = (offer.at.clone(), offer.to);
    header.offer = Some(Offer { number: header.next_number(), at, to });
    Ok(Done {})
}

/// Rows are read here even after they were handed over: the other range may need the last ones.
pub(crate) fn export(table: &Table<'_>, export: &ExportRows) -> Result<Page> {
    let mut page = Page::default();
    if export.after.is_empty() {
        page.rows.extend(table.log.export(&export.from));
    }
    for kind in Kind::OF_KEYS {
        let mut after = keys::from(kind, &export.from).max(export.after.to_vec());
        loop {
            let (rows, more) = table.scan(&after, &[kind as u8], usize::MAX)?;
            page.rows.extend(rows);
            match page.rows.last() {
                _ if !more => break,
                Some(last) if table.affordable() > 0 => after = last.key.to_vec(),
                _ => return Ok(Page { more: true, ..page }),
            }
        }
    }
    Ok(page)
}

pub(crate) fn notes(table: &Table<'_>) -> Result<Notes> {
    // Every mover opens the target with this one reply.
    if table.header.moved.is_some() && !mutant!(BacklogTruncated) {
        return super::backlog::page(table);
    }
    let (rows, more) = table.scan(&[], &[Kind::Note as u8], NOTES_MAX / 2)?;
    let notes = rows.iter().map(|row| note(table, row)).collect::<Result<_>>()?;
    Ok(Notes { notes, more })
}

pub(super) fn note(table: &Table<'_>, row: &Row) -> Result<Note> {
    let key = row.key.slice(1..);
    Ok(Note { number: number(&row.value), change: Change { value: table.get(&key)?, key } })
}

fn number(value: &[u8]) -> u64 {
    value.try_into().map_or(0, u64::from_be_bytes)
}

pub(crate) fn clear(table: &mut Table<'_>, clear: &ClearNotes) -> Result<Done> {
    let offer = table.header.offer.as_ref();
    if offer.is_none_or(|offer| offer.number != clear.offer) {
        return Err(Reason::Overtaken.into());
    }
    table.header.mover_seen_ms = table.now_ms;
    for seen in &clear.notes {
        let row = keys::note(&seen.row);
        if table.get(&row)?.is_some_and(|value| number(&value) == seen.number) {
            table.remove(row)?;
        }
    }
    Ok(Done {})
}

pub(crate) fn hand_over(table: &mut Table<'_>, hand_over: &HandOver) -> Result<Done> {
    let notes_fit = table.header.counters.notes <= (NOTES_MAX / 2) as u64;
    hand_over_if(table, hand_over, notes_fit)
}

pub(super) fn hand_over_if(
    table: &mut Table<'_>,
    hand_over: &HandOver,
    notes_fit: bool,
) -> Result<Done> {
    let now_ms = table.now_ms;
    let header = &mut table.header;
    if header.moved.as_ref().is_some_and(|moved| moved.offer.number == hand_over.offer) {
        return Ok(Done {});
    }
    let Some(offer) = header.offer.take_if(|offer| offer.number == hand_over.offer) else {
        return Err(Reason::Overtaken.into());
    };
    // The other range takes them over in one call.
    if !notes_fit {
        return Err(Reason::NotNow.into());
    }
    // All of them go to the left: whoever looks after this range's garbage has to know of it there.
    let merges = offer.at == header.low;
    let signposts = if merges { std::mem::take(&mut header.signposts) } else { Vec::new() };
    header.merged_ms = if merges { now_ms } else { 0 };
    header.moved = Some(Moved {
        high: std::mem::replace(&mut header.high, offer.at.clone()),
        next: std::mem::replace(&mut header.next, offer.to),
        last_order: header.last_order,
        quota_epochs: header.quota_epochs,
        signposts,
        offer,
    });
    (header.top, header.at_top) = (Bytes::new(), 0);
    Ok(Done {})
}

/// Gives up an offer, or a range that was to be filled.
pub(crate) fn withdraw(table: &mut Table<'_>, withdraw: &Withdraw) -> Result<Done> {
    let header = &mut table.header;
    let offer = header.offer.take_if(|offer| offer.number == withdraw.number).is_some();
    let filling = header.filling.take_if(|filling| filling.token == withdraw.number).is_some();
    if !offer && !filling {
        return Err(Reason::Overtaken.into());
    }
    header.untidy = true;
    Ok(Done {})
}

/// Removes rows that are dead: those past the range's end, and all notes.
pub(crate) fn tidy(table: &mut Table<'_>, tidy: &Tidy) -> Result<Tidied> {
    let header = &table.header;
    let moved = header.moved.as_ref().is_some_and(|moved| moved.offer.number == tidy.offer);
    if !moved && !header.untidy {
        return Ok(Tidied { more: false });
    }
    let high = header.high.clone();
    for kind in Kind::OF_KEYS.into_iter().chain([Kind::Note]) {
        let mut after = match kind {
            Kind::Note => vec![kind as u8],
            _ if high.is_empty() => continue,
            _ => keys::from(kind, &high),
        };
        loop {
            let (rows, more) = table.scan(&after, &[kind as u8], usize::MAX)?;
            for row in &rows {
                table.remove_known(row.key.to_vec(), Counters::of(&row.key, &row.value));
            }
            match rows.last() {
                _ if !more => break,
                Some(last) if table.affordable() > 0 => after = last.key.to_vec(),
                _ => return Ok(Tidied { more: true }),
            }
        }
    }
    if moved {
        table.header.moved = None;
    }
    table.header.untidy = false;
    Ok(Tidied { more: false })
}
