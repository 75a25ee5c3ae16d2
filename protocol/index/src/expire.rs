//! Expiry by lifecycle rules. The caller finds a version that is due; the range checks again, in the
//! transaction that deletes it, everything that can have changed since.

use crate::call::{Delete, Done, Event, Expire, Expiring, LogEntry, Reason, Target};
use crate::keys::{self, Kind};
use crate::table::{Result, Table};
use crate::{delete, lock};
use nacre_types::mutant;

pub(crate) fn expire(table: &mut Table<'_>, expire: &Expire) -> Result<Done> {
    let key = &expire.key;
    table.header.admit(key)?;
    let expiring = Expiring::try_from(expire.expiring).map_err(|_| Reason::ConditionFailed)?;
    let is_unchecked = expiring == Expiring::Current && mutant!(ReplacedExpired);
    let version = table.version(key, (!is_unchecked).then_some(expire.order))?;
    let version = version.ok_or(Reason::ConditionFailed)?;
    let current = table.object(key)?.map(|current| current.order);
    let is_due = match expiring {
        Expiring::Current => current == Some(version.order),
        Expiring::Noncurrent => has_newer(table, expire)? || mutant!(CurrentExpired),
        Expiring::LoneMarker => {
            let prefix = keys::row(Kind::Version, key);
            let (rows, more) = table.scan(&prefix, &prefix, 2)?;
            let is_alone = current.is_none() && rows.len() == 1 && !more;
            version.marker && (is_alone || mutant!(LiveMarkerExpired))
        }
    };
    let is_due = is_due && !table.is_pending(key, version.order)?;
    if !is_due || !expire.tags.iter().all(|tag| version.object.tags.contains(tag)) {
        return Err(Reason::ConditionFailed.into());
    }
    if expiring == Expiring::Current {
        let (versioning, owner) = (expire.versioning, expire.owner.clone());
        let target = Target { key: key.clone(), ..Target::default() };
        let delete = Delete { versioning, owner, ..Delete::default() };
        delete::delete_one(table, &delete, &target, LogEntry::EXPIRED)?;
        return Ok(Done {});
    }
    if !mutant!(LockedExpired) {
        lock::may_remove(&version, table.now_ms.min(expire.now_ms), false)?;
    }
    table.announce(key, Event::EXPIRED, &version, &expire.owner);
    table.take_out(key, &[version])?;
    Ok(Done {})
}

fn has_newer(table: &Table<'_>, expire: &Expire) -> Result<bool> {
    for &order in &expire.newer {
        if order <= expire.order || table.version(&expire.key, Some(order))?.is_none() {
            return Ok(false);
        }
    }
    Ok(!expire.newer.is_empty())
}
