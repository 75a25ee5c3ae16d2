//! What is left to be done in a range: writers that are gone, receipts that have run out, and blobs
//! that nothing names any more.

use crate::call::{Done, Forget, GarbageItem, GarbageList, ListGarbage, Sweep, Swept};
use crate::header::Counters;
use crate::keys::{self, Kind};
use crate::record::{Garbage, Intent, Receipt};
use crate::rows::Row;
use crate::table::{Result, Table, decode};

/// So many rows are done at once.
const SWEPT_MAX: usize = 200;

pub(crate) fn sweep(table: &mut Table<'_>, sweep: &Sweep) -> Result<Swept> {
    if table.header.due_ms == 0 || table.now_ms < table.header.due_ms {
        return Ok(Swept::default());
    }
    let (mut next, mut done, mut after) = (0, 0, sweep.after.clone());
    // In the order of their rows: what was done before is passed over.
    for kind in [Kind::Intent, Kind::Receipt] {
        let prefix = [kind as u8];
        loop {
            let (rows, more) = table.scan(&after, &prefix, usize::MAX)?;
            for row in rows {
                let until_ms = deadline(kind, &row)?;
                if table.now_ms < until_ms || is_copy(table, &row) {
                    next = if next == 0 { until_ms } else { until_ms.min(next) };
                } else {
                    done += 1;
                    end(table, kind, &row)?;
                }
                after = row.key;
                if done == SWEPT_MAX {
                    return Ok(Swept { after });
                }
            }
            if !more {
                break;
            }
            if table.affordable() == 0 {
                return Ok(Swept { after });
            }
        }
    }
    // Only who has seen all of them can tell.
    if sweep.after.is_empty() {
        table.header.due_ms = next;
    }
    Ok(Swept::default())
}

/// During a move, a range holds rows of keys that another range answers for. An intent among them
/// may have been committed there, so its blob is not garbage.
fn is_copy(table: &Table<'_>, row: &Row) -> bool {
    keys::split(&row.key).is_some_and(|(key, _)| !table.header.covers(&key))
}

fn deadline(kind: Kind, row: &Row) -> Result<u64> {
    Ok(match kind {
        Kind::Intent => decode::<Intent>(&row.key, &row.value)?.until_ms,
        _ => decode::<Receipt>(&row.key, &row.value)?.until_ms,
    })
}

fn end(table: &mut Table<'_>, kind: Kind, row: &Row) -> Result<()> {
    table.remove_known(row.key.to_vec(), Counters::of(&row.key, &row.value));
    if kind == Kind::Intent {
        let intent: Intent = decode(&row.key, &row.value)?;
        table.discard(intent.blob, false)?;
    }
    Ok(())
}

pub(crate) fn list(table: &Table<'_>, list: &ListGarbage) -> Result<GarbageList> {
    let (rows, more) = table.scan(&list.after, &[Kind::Garbage as u8], usize::MAX)?;
    let after = rows.last().filter(|_| more).map(|row| row.key.clone()).unwrap_or_default();
    let mut items = Vec::new();
    for row in rows {
        let garbage: Garbage = decode(&row.key, &row.value)?;
        if table.now_ms >= garbage.since_ms.saturating_add(list.aged_ms) {
            items.push(GarbageItem { name: row.key, garbage });
        }
    }
    Ok(GarbageList { items, after })
}

pub(crate) fn forget(table: &mut Table<'_>, forget: &Forget) -> Result<Done> {
    for name in &forget.names {
        table.remove(name.to_vec())?;
    }
    table.header.signposts.retain(|range| !forget.signposts.contains(range));
    Ok(Done {})
}
