//! Changes of a version that exists: its tags, its lock, who gets at it, and that its blob is
//! shared.

use crate::call::{Amend, Event, LogEntry, Reason, Share, Shared, Stored};
use crate::check::OBJECT_BYTES_MAX;
use crate::lock;
use crate::put::answer;
use crate::record::Version;
use crate::table::{Result, Table};
use prost::Message as _;

pub(crate) fn amend(table: &mut Table<'_>, amend: &Amend, is_logged: bool) -> Result<Stored> {
    table.header.admit(&amend.key)?;
    let version = table.version(&amend.key, amend.version)?.filter(|version| !version.marker);
    let mut version = version.ok_or(Reason::NotFound)?;
    if let Some(tags) = &amend.tags {
        version.object.tags = tags.tags.clone();
    }
    if let Some(extra) = &amend.extra {
        version.object.extra = extra.clone();
    }
    if version.object.encoded_len() > OBJECT_BYTES_MAX {
        return Err(Reason::TooLarge.into());
    }
    let mut kept = version.lock.unwrap_or_default();
    if let Some(wanted) = amend.retention {
        kept = lock::retain(kept, wanted, table.now_ms, amend.bypass)?;
    }
    kept.hold = amend.hold.unwrap_or(kept.hold);
    version.lock = Some(kept).filter(|lock| *lock != Default::default());
    store(table, &amend.key, &version)?;
    if let Some(tags) = &amend.tags {
        let kind = if tags.tags.is_empty() { Event::UNTAGGED } else { Event::TAGGED };
        table.announce(&amend.key, kind, &version, &version.object.owner);
    }
    if is_logged {
        let events = amend.tags.as_ref().map_or(0, |_| LogEntry::TAGGED)
            | amend.retention.map_or(0, |_| LogEntry::RETAINED)
            | amend.hold.map_or(0, |_| LogEntry::HELD);
        table.log(&amend.key, version.order, events)?;
    }
    Ok(answer(&version))
}

/// Notes that a blob has, or is about to have, other references: only then may one be made. So
/// whoever deletes it later looks for them.
pub(crate) fn share(table: &mut Table<'_>, share: &Share) -> Result<Shared> {
    table.header.admit(&share.key)?;
    let mut version = table.version(&share.key, Some(share.order))?.ok_or(Reason::NotFound)?;
    if let Some(blob) = &mut version.blob
        && !blob.shared
    {
        blob.shared = true;
        store(table, &share.key, &version)?;
    }
    Ok(Shared { blob: version.blob })
}

/// Writes a version where it lies.
fn store(table: &mut Table<'_>, key: &[u8], version: &Version) -> Result<()> {
    let place = table.place(key, version)?;
    table.set(place, version)
}
