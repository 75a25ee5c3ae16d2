//! The source of a move that does not throttle writers. See [`crate::OfferUnthrottled`].

use super::source;
use crate::call::{ClearBacklog, Done, HandOverBacklog, Notes, OfferUnthrottled};
use crate::check::{BACKLOG_MAX, BYTES_MAX};
use crate::header::MOVER_SILENT_MS;
use crate::keys::Kind;
use crate::table::{Result, Table};
use bytes::Bytes;
use nacre_types::mutant;

/// A page ends with the row that reaches this size. The 64 largest rows fit, as at level 1.
const PAGE_BYTES: usize = BYTES_MAX / 2;

/// Backdates the mover's heartbeat: too old to throttle writers, too recent to replace the mover.
fn unthrottle(table: &mut Table<'_>) {
    if !mutant!(SplitThrottles) {
        table.header.mover_seen_ms = table.now_ms.saturating_sub(MOVER_SILENT_MS);
    }
}

pub(crate) fn offer(table: &mut Table<'_>, call: &OfferUnthrottled) -> Result<Done> {
    source::offer(table, &call.offer)?;
    unthrottle(table);
    Ok(Done {})
}

pub(crate) fn page(table: &Table<'_>) -> Result<Notes> {
    let (mut notes, mut after, mut bytes) = (Vec::new(), Bytes::new(), 0);
    loop {
        let (rows, more) = table.scan(&after, &[Kind::Note as u8], BACKLOG_MAX - notes.len())?;
        for row in &rows {
            if bytes >= PAGE_BYTES {
                return Ok(Notes { notes, more: true });
            }
            let note = source::note(table, row)?;
            bytes += note.change.key.len() + note.change.value.as_ref().map_or(0, Bytes::len);
            notes.push(note);
        }
        match rows.last() {
            Some(last) if more => after = last.key.clone(),
            _ => return Ok(Notes { notes, more }),
        }
    }
}

pub(crate) fn clear(table: &mut Table<'_>, call: &ClearBacklog) -> Result<Done> {
    source::clear(table, &call.clear)?;
    if !call.throttle {
        unthrottle(table);
    }
    Ok(Done {})
}

/// No row grows after the handover, so a backlog that fits one page now always will.
pub(crate) fn hand_over(table: &mut Table<'_>, call: &HandOverBacklog) -> Result<Done> {
    let fits = table.header.counters.notes <= BACKLOG_MAX as u64 && !page(table)?.more;
    source::hand_over_if(table, &call.hand_over, fits)
}
