//! Multipart uploads in the range of their key: begun, read, aborted. Completing one is a `Put`.

use crate::call::{AbortUpload, BlobName, Done, GetUpload, Reason, StartUpload};
use crate::keys::{self, Kind};
use crate::put::take_intent;
use crate::record::{Blob, Upload};
use crate::table::{Result, Table};

pub(crate) fn start(table: &mut Table<'_>, start: &StartUpload) -> Result<Done> {
    table.header.admit_change(&start.key)?;
    let name = BlobName { id: start.upload.clone(), reference: 0 };
    take_intent(table, &start.key, &name)?.ok_or(Reason::NoIntent)?;
    let (object, lock) = (start.object.clone(), start.lock);
    let upload = Upload { started_ms: table.now_ms, object, lock };
    table.set(keys::upload(Kind::Upload, &start.key, &start.upload), &upload)?;
    Ok(Done {})
}

pub(crate) fn get(table: &Table<'_>, get: &GetUpload) -> Result<Upload> {
    table.header.admit(&get.key)?;
    let row = keys::upload(Kind::Upload, &get.key, &get.upload);
    table.read(&row)?.ok_or(Reason::NoUpload.into())
}

pub(crate) fn abort(table: &mut Table<'_>, abort: &AbortUpload) -> Result<Done> {
    table.header.admit(&abort.key)?;
    let row = keys::upload(Kind::Upload, &abort.key, &abort.upload);
    table.read::<Upload>(&row)?.ok_or(Reason::NoUpload)?;
    table.remove(row)?;
    table.discard(Blob { id: abort.upload.clone(), ..Blob::default() }, false)?;
    Ok(Done {})
}
