//! Removing versions, and hiding keys under delete markers.

use crate::call::{Delete, Deleted, Deletion, Event, LogEntry, Reason, Target, Versioning};
use crate::condition;
use crate::lock;
use crate::put::{remember, served_before};
use crate::record::{Object, Version};
use crate::table::{Result, Stop, Table};

/// Rows that one target reads at most, and somewhat more.
const ROWS_OF_ONE: usize = 8;

pub(crate) fn delete(table: &mut Table<'_>, delete: &Delete) -> Result<Deleted> {
    // Parts go with their upload.
    if table.header.of_upload {
        return Err(Reason::NotNow.into());
    }
    // The first one tells whether this is the right range.
    if let Some(first) = delete.targets.first() {
        table.header.admit(&first.key)?;
    }
    let mut deleted = Deleted::default();
    for target in &delete.targets {
        let one = if !table.header.covers(&target.key) {
            (Deletion::Elsewhere, 0)
        } else if table.affordable() < ROWS_OF_ONE {
            (Deletion::Later, 0)
        } else {
            match delete_one(table, delete, target, LogEntry::CREATED) {
                Ok(done) => done,
                Err(Stop::Refused(refused)) => match Reason::try_from(refused.reason) {
                    Ok(Reason::NotFound) => (Deletion::NotFound, 0),
                    Ok(Reason::Locked) => (Deletion::Locked, 0),
                    _ => (Deletion::ConditionFailed, 0),
                },
                Err(other) => return Err(other),
            }
        };
        deleted.outcomes.push(one.0 as i32);
        deleted.orders.push(one.1);
    }
    Ok(deleted)
}

/// Refuses before it has changed anything, or does all of it. A new marker is logged as `event`.
pub(crate) fn delete_one(
    table: &mut Table<'_>,
    delete: &Delete,
    target: &Target,
    event: u32,
) -> Result<(Deletion, u64)> {
    let key = &target.key;
    let (removed, marked) = match event {
        LogEntry::EXPIRED => (Event::EXPIRED, Event::MARKED_EXPIRED),
        _ => (Event::DELETED, Event::MARKED),
    };
    if target.version.is_some() {
        let version = table.version(key, target.version)?.ok_or(Reason::NotFound)?;
        condition::allows(&target.condition, Some(&version))?;
        lock::may_remove(&version, table.now_ms, delete.bypass)?;
        table.take_out(key, std::slice::from_ref(&version))?;
        table.announce(key, removed, &version, &delete.owner);
        return Ok(match version.marker {
            true => (Deletion::RemovedMarker, version.order),
            false => (Deletion::Removed, 0),
        });
    }
    let newest = table.newest(key)?;
    if let Some(first) = served_before(newest.as_ref(), &delete.invocation, table.now_ms)
        && newest.as_ref().is_some_and(|newest| newest.marker)
    {
        return Ok((Deletion::Marked, first.order));
    }
    condition::allows(&target.condition, newest.as_ref())?;
    if delete.versioning == Versioning::Off as i32 {
        let Some(newest) = &newest else { return Ok((Deletion::NotFound, 0)) };
        if newest.marker {
            return Ok((Deletion::NotFound, 0));
        }
        // Without versions nothing is left of a key. Were there any, the marker keeps them from
        // coming back.
        if newest.null && is_alone(table, key)? {
            lock::may_remove(newest, table.now_ms, false)?;
            table.take_out(key, std::slice::from_ref(newest))?;
            table.announce(key, removed, newest, &delete.owner);
            return Ok((Deletion::Removed, 0));
        }
    }
    // Only a range that has had a log is known to be at level 3.
    let is_flagged = event == LogEntry::EXPIRED && table.log.was_on;
    let extra = if is_flagged { LogEntry::EXPIRED_EXTRA } else { &[] }.into();
    let marker = Version {
        order: table.header.next_order(table.now_ms),
        modified_ms: table.now_ms,
        null: delete.versioning != Versioning::Enabled as i32,
        marker: true,
        object: Object { owner: delete.owner.clone(), extra, ..Object::default() },
        ..Version::default()
    };
    let marker = remember(marker, newest.as_ref(), &delete.invocation, table.now_ms);
    table.push(key, &marker)?;
    table.log(key, marker.order, event)?;
    table.announce(key, marked, &marker, &delete.owner);
    Ok((Deletion::Marked, marker.order))
}

/// Whether the newest version of a key is its only one.
fn is_alone(table: &Table<'_>, key: &[u8]) -> Result<bool> {
    use crate::keys::{Kind, row};
    Ok(table.header.counters.versions == 0 || table.first(&row(Kind::Version, key))?.is_none())
}
