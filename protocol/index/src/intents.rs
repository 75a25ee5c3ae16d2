//! Intents: a blob is named by a row before its first piece is written, and whoever commits it
//! consumes that row. So nothing that was written is ever forgotten, and a gateway that was slow
//! finds its intent gone, without a clock or a blocklist (s3 B4, B6).

use crate::call::{Abandon, BlobName, Done, Intend, Reason, Renew};
use crate::condition;
use crate::keys;
use crate::record::Intent;
use crate::table::{Result, Table};

pub(crate) fn intend(table: &mut Table<'_>, intend: &Intend) -> Result<Done> {
    table.header.admit_change(&intend.key)?;
    condition::allows(&intend.condition, table.newest(&intend.key)?.as_ref())?;
    let until_ms = table.now_ms.saturating_add(intend.keep_ms);
    let row = keys::intent(&intend.key, &intend.blob.id, intend.blob.reference);
    table.set(row, &Intent { blob: intend.blob.clone(), until_ms })?;
    table.header.due(until_ms);
    Ok(Done {})
}

fn find(table: &Table<'_>, key: &[u8], blob: &BlobName) -> Result<(Vec<u8>, Intent)> {
    table.header.admit(key)?;
    let row = keys::intent(key, &blob.id, blob.reference);
    let intent = table.read(&row)?.ok_or(Reason::NoIntent)?;
    Ok((row, intent))
}

pub(crate) fn renew(table: &mut Table<'_>, renew: &Renew) -> Result<Done> {
    let (row, intent) = find(table, &renew.key, &renew.blob)?;
    let until_ms = table.now_ms.saturating_add(renew.keep_ms);
    table.set(row, &Intent { until_ms, ..intent })?;
    table.header.due(until_ms);
    Ok(Done {})
}

pub(crate) fn abandon(table: &mut Table<'_>, abandon: &Abandon) -> Result<Done> {
    let (row, intent) = find(table, &abandon.key, &abandon.blob)?;
    table.remove(row)?;
    table.discard(intent.blob, false)?;
    Ok(Done {})
}
