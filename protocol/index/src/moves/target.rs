//! The range that gets the keys: a new one, or the left neighbour of one that is given up. It is
//! filled by one mover at a time, and answers for the keys once it has all of them.

use crate::call::{Change, Done, FillRange, ImportRows, OpenRange, Reason};
use crate::header::{Filling, SIGNPOSTS_MAX};
use crate::keys::Kind;
use crate::table::{Result, Table};
use nacre_types::mutant;

/// Gives a token to a mover. Those of earlier ones are worth nothing from here on.
pub(crate) fn fill(table: &mut Table<'_>, fill: &FillRange) -> Result<Filling> {
    let is_filling = |filling: &Filling| (filling.from, filling.offer) == (fill.from, fill.offer);
    let begun = table.header.filling.as_ref().is_some_and(is_filling);
    if table.header.covers(&fill.at) && table.exists() || fill.handed_over && !begun {
        // Somebody has finished the move.
        return Err(Reason::Overtaken.into());
    }
    if !table.exists() {
        (table.header.low, table.header.high) = (fill.at.clone(), fill.at.clone());
    }
    let header = &mut table.header;
    let fits = header.high == fill.at;
    let free = match &header.filling {
        // Of an offer that was withdrawn: what it brought has to go first.
        Some(_) => begun,
        None => {
            // A range that gave all its keys away is a signpost for ever.
            let is_new = header.low == header.high && header.next == 0;
            (is_new || header.low != header.high && header.next == fill.from)
                && !header.is_moving()
                && !header.closed
                && header.signposts.len() < SIGNPOSTS_MAX
        }
    };
    if !fits || !free {
        return Err(Reason::NotNow.into());
    }
    let filling = Filling { token: header.next_number(), from: fill.from, offer: fill.offer };
    header.filling = Some(filling.clone());
    Ok(filling)
}

fn take_over(table: &mut Table<'_>, token: u64, rows: &[Change]) -> Result<()> {
    let filling = table.header.filling.as_ref();
    if filling.is_none_or(|filling| filling.token != token) {
        return Err(Reason::Overtaken.into());
    }
    for row in rows {
        match &row.value {
            Some(value) if Kind::of(&row.key) == Some(Kind::LogState) => table.log.import(value),
            Some(value) => table.set_bytes(row.key.to_vec(), value.clone())?,
            None => table.remove(row.key.to_vec())?,
        }
    }
    Ok(())
}

pub(crate) fn import(table: &mut Table<'_>, import: &ImportRows) -> Result<Done> {
    take_over(table, import.token, &import.rows)?;
    Ok(Done {})
}

pub(crate) fn open(table: &mut Table<'_>, open: &OpenRange) -> Result<Done> {
    take_over(table, open.token, if mutant!(LastNotesLost) { &[] } else { &open.rows })?;
    let (header, moved) = (&mut table.header, &open.moved);
    if header.high != moved.offer.at {
        return Err(Reason::NotNow.into());
    }
    let from = header.filling.take().map_or(0, |filling| filling.from);
    if header.low != header.high {
        header.signposts.extend(moved.signposts.iter().copied().chain([from]));
    }
    header.high = moved.high.clone();
    header.next = moved.next;
    // Versions that are still to come are newer than those that came along.
    header.last_order = header.last_order.max(moved.last_order);
    if let Some(epochs) = moved.quota_epochs.filter(|_| !mutant!(QuotaEpochsNotMoved)) {
        header.raise_quota_epochs(epochs);
    }
    // Intents and receipts came along with their deadlines.
    header.due_ms = 1;
    Ok(Done {})
}
