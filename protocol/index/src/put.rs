//! Putting an object. One transaction does all of it: the condition is judged, the version gets its
//! order and takes the first place, what it consists of is taken over from whoever wrote it.

use crate::call::{
    Amount, BlobName, Completion, LogEntry, Put, QuotaEpochs, Reason, Stored, Versioning,
};
use crate::condition;
use crate::keys::{self, Kind};
use crate::record::{Blob, Intent, Receipt, Served, Upload, Version};
use crate::stamp::Stamp;
use crate::table::{Result, Table};
use bytes::Bytes;
use nacre_types::mutant;

/// For so long the repetition of a request is recognised.
const REPEATED_MS: u64 = 15 * 60_000;
/// So many requests are remembered of one key: a pointer that is replaced ten times a second knows
/// those of the last three seconds.
const SERVED_MAX: usize = 32;
/// For so long an upload's completion can be asked for again.
const RECEIPT_MS: u64 = 7 * 24 * 3_600_000;

pub(crate) fn put(
    table: &mut Table<'_>,
    put: &Put,
    charged: Option<(QuotaEpochs, Amount)>,
) -> Result<Stored> {
    table.header.admit_change(&put.key)?;
    if let Some(first) = completed_before(table, put)? {
        return Ok(first);
    }
    let stamp = Stamp::in_put(put);
    if let Some(stamp) = stamp
        && let Some(first) = stamp.existing(table, put)?
    {
        return Ok(first);
    }
    let newest = table.newest(&put.key)?;
    if let Some(first) = served_before(newest.as_ref(), &put.invocation, table.now_ms) {
        // What was written a second time is not needed.
        if let Some(name) = &put.blob
            && let Some(blob) = take_intent(table, &put.key, name)?
        {
            table.discard(blob, false)?;
        }
        return Ok(first);
    }
    condition::allows(&put.condition, newest.as_ref())?;
    let null = stamp.map_or(is_null(table, put.versioning), |stamp| stamp.null);
    crate::quota::check(table, put, charged, null)?;
    if newest.is_none() {
        table.header.added(&put.key);
    }
    let mut version = Version {
        order: stamp.map_or_else(|| table.header.next_order(table.now_ms), |stamp| stamp.order),
        modified_ms: stamp.map_or(table.now_ms, |stamp| stamp.modified_ms),
        null,
        marker: stamp.is_some_and(|stamp| stamp.marker),
        object: put.object.clone(),
        small_bytes: put.bytes.len() as u32,
        blob: take_blob(table, put)?,
        lock: put.lock,
        recent: Vec::new(),
    };
    if stamp.is_some() {
        version = remember(version, newest.as_ref(), &Bytes::new(), table.now_ms);
        table.insert(&put.key, &version)?;
    } else {
        version = remember(version, newest.as_ref(), &put.invocation, table.now_ms);
        table.push(&put.key, &version)?;
    }
    if stamp.is_none_or(|stamp| !stamp.replica) {
        table.log(&put.key, version.order, LogEntry::CREATED)?;
    }
    table.announce_put(put, &version);
    if !put.bytes.is_empty() {
        table.set_bytes(keys::data(&put.key, version.order), put.bytes.clone())?;
    }
    let stored = answer(&version);
    if let Some(completes) = &put.completes {
        leave_receipt(table, put, completes, &stored)?;
    }
    Ok(Stored { crowded: table.header.needs_mover(table.now_ms), ..stored })
}

pub(crate) fn answer(version: &Version) -> Stored {
    let Version { order, modified_ms, null, .. } = *version;
    Stored { order, modified_ms, null, ..Stored::default() }
}

/// Whether a new version is a null version. Of a part that may be on somebody's list of choices,
/// all versions are kept until the upload has ended.
fn is_null(table: &Table<'_>, versioning: i32) -> bool {
    versioning != Versioning::Enabled as i32 && table.header.lists == 0
}

/// What a request was answered if it is a repetition.
pub(crate) fn served_before(
    newest: Option<&Version>,
    invocation: &[u8],
    now_ms: u64,
) -> Option<Stored> {
    if invocation.is_empty() || mutant!(RepetitionUnseen) {
        return None;
    }
    let recent = &newest?.recent;
    let served = recent.iter().find(|served| served.invocation == *invocation)?;
    let fresh = now_ms < served.modified_ms.saturating_add(REPEATED_MS);
    let Served { order, modified_ms, null, .. } = *served;
    fresh.then(|| Stored { order, modified_ms, null, repeated: true, ..Stored::default() })
}

/// The version with the requests that are remembered of its key, its own first.
pub(crate) fn remember(
    version: Version,
    before: Option<&Version>,
    invocation: &Bytes,
    now_ms: u64,
) -> Version {
    let Version { order, modified_ms, null, .. } = version;
    let own = Served { invocation: invocation.clone(), order, modified_ms, null };
    let earlier = before.map_or(&[][..], |version| &version.recent);
    let fresh = |served: &&Served| now_ms < served.modified_ms.saturating_add(REPEATED_MS);
    let own = (!own.invocation.is_empty()).then_some(own);
    let recent = own.into_iter().chain(earlier.iter().filter(fresh).cloned());
    Version { recent: recent.take(SERVED_MAX).collect(), ..version }
}

/// Takes over the blob that the object consists of from its intent, or from the upload.
fn take_blob(table: &mut Table<'_>, put: &Put) -> Result<Option<Blob>> {
    if let Some(name) = &put.blob {
        let blob = take_intent(table, &put.key, name)?;
        return Ok(Some(blob.ok_or(Reason::NoIntent)?));
    }
    let Some(completes) = &put.completes else { return Ok(None) };
    let row = keys::upload(Kind::Upload, &put.key, &completes.upload);
    table.read::<Upload>(&row)?.ok_or(Reason::NoUpload)?;
    table.remove(row)?;
    Ok(Some(blob_of(completes)))
}

/// Consumes an intent, if it is still there (s3 B6).
pub(crate) fn take_intent(
    table: &mut Table<'_>,
    key: &[u8],
    name: &BlobName,
) -> Result<Option<Blob>> {
    let row = keys::intent(key, &name.id, name.reference);
    let intent: Option<Intent> = table.read(&row)?;
    if !mutant!(IntentKept) {
        table.remove(row)?;
    }
    Ok(intent.map(|intent| intent.blob))
}

/// An upload as the blob that its list of parts makes it.
fn blob_of(completes: &Completion) -> Blob {
    Blob { id: completes.upload.clone(), list: completes.list, ..Blob::default() }
}

/// What was answered to whoever completed the upload (s3 B8).
fn completed_before(table: &Table<'_>, put: &Put) -> Result<Option<Stored>> {
    let Some(completes) = &put.completes else { return Ok(None) };
    let row = keys::upload(Kind::Receipt, &put.key, &completes.upload);
    let receipt: Option<Receipt> = table.read(&row)?;
    Ok(receipt.map(|receipt| {
        let Receipt { order, modified_ms, null, etag, .. } = receipt;
        Stored { order, modified_ms, null, repeated: true, etag, crowded: false }
    }))
}

fn leave_receipt(
    table: &mut Table<'_>,
    put: &Put,
    completes: &Completion,
    stored: &Stored,
) -> Result<()> {
    let until_ms = table.now_ms.saturating_add(RECEIPT_MS);
    let Stored { order, modified_ms, null, .. } = *stored;
    let receipt = Receipt { order, modified_ms, null, etag: put.object.etag.clone(), until_ms };
    if !mutant!(ReceiptForgotten) {
        table.set(keys::upload(Kind::Receipt, &put.key, &completes.upload), &receipt)?;
        table.header.due(until_ms);
    }
    // Its other parts and lists are nobody's now.
    table.discard(blob_of(completes), true)
}
