//! The range of one multipart upload. Its keys are numbers of parts, so a part is put like any
//! object. To complete the upload somebody chooses parts; the choice is sealed as a list, and the
//! one list that becomes an object says which parts stay.

use crate::call::{GetSealed, Prune, Pruned, Reason, Refused, Seal, Sealed, SealedParts};
use crate::header::Counters;
use crate::keys::{self, Kind};
use crate::record::{SealedList, SealedPart, Version};
use crate::table::{Result, Table, decode};
use bytes::Bytes;

/// A part's number as a key.
pub fn part_key(number: u32) -> Bytes {
    Bytes::copy_from_slice(&number.to_be_bytes())
}

pub(crate) fn seal(table: &mut Table<'_>, seal: &Seal) -> Result<Sealed> {
    if !table.header.of_upload || table.header.closed {
        return Err(Reason::NoUpload.into());
    }
    let (list, mut head) = match seal.list {
        0 => {
            table.header.lists = table.header.lists.saturating_add(1);
            (table.header.lists, SealedList::default())
        }
        list => (list, table.read(&keys::sealed(list, None))?.ok_or(Reason::NoUpload)?),
    };
    if head.ended {
        return Err(Reason::NotNow.into());
    }
    for choice in &seal.parts {
        let refuse = |reason: Reason, part| Refused { part, ..reason.into() };
        if choice.number <= head.last_part {
            return Err(refuse(Reason::PartOrder, choice.number).into());
        }
        if head.parts > 0 && head.last_bytes < seal.part_bytes_min {
            return Err(refuse(Reason::SmallPart, head.last_part).into());
        }
        let part = table.object(&part_key(choice.number))?;
        let part = part.filter(|part| part.object.etag == choice.etag);
        let Some(Version { order, object, blob, .. }) = part else {
            return Err(refuse(Reason::BadPart, choice.number).into());
        };
        head = SealedList {
            parts: head.parts.saturating_add(1),
            last_part: choice.number,
            last_bytes: object.size,
            bytes: head.bytes.saturating_add(object.size),
            ended: false,
        };
        let part = SealedPart {
            number: choice.number,
            order,
            size: object.size,
            etag: object.etag,
            checksum: object.checksum,
            blob,
        };
        table.set(keys::sealed(list, Some(choice.number)), &part)?;
    }
    head.ended = seal.last;
    table.set(keys::sealed(list, None), &head)?;
    Ok(Sealed { list, head })
}

pub(crate) fn get_sealed(table: &Table<'_>, get: &GetSealed) -> Result<SealedParts> {
    let row = keys::sealed(get.list, None);
    let head = table.read(&row)?.ok_or(Reason::NoUpload)?;
    let (mut parts, mut after) = (Vec::new(), keys::sealed(get.list, Some(get.after)));
    loop {
        let (rows, more) = table.scan(&after, &row, usize::MAX)?;
        for row in &rows {
            parts.push(decode::<SealedPart>(&row.key, &row.value)?);
        }
        match rows.last() {
            Some(last) if more => after = last.key.to_vec(),
            _ => return Ok(SealedParts { head, parts, more }),
        }
    }
}

/// Rows that dropping one version may read and write.
const ROWS_OF_ONE: usize = 4;

pub(crate) fn prune(table: &mut Table<'_>, prune: &Prune) -> Result<Pruned> {
    if !table.header.of_upload {
        return Err(Reason::NoUpload.into());
    }
    // Of an object that is gone nothing stays; a list that was taken stays the one.
    let taken = table.header.taken_list;
    if prune.list != 0 && table.header.closed && prune.list != taken {
        return Err(Reason::NotNow.into());
    }
    (table.header.closed, table.header.taken_list) = (true, prune.list);
    let objects = [Kind::Object as u8];
    // Never empty: that says that there is no more to do.
    let mut after = prune.after.to_vec().max(objects.to_vec());
    while after.starts_with(&objects) {
        let (rows, more) = table.scan(&after, &objects, 1)?;
        let Some(row) = rows.first() else {
            if more {
                return Ok(Pruned { after: after.into() });
            }
            break;
        };
        let key = keys::split(&row.key).map(|(key, _)| key).unwrap_or_default();
        if !prune_part(table, &key, prune.list)? {
            return Ok(Pruned { after: after.into() });
        }
        after = row.key.to_vec();
    }
    drop_lists(table, prune.list, after)
}

/// Drops all versions of a part but the chosen one. `false` if there is more of it to do.
fn prune_part(table: &mut Table<'_>, key: &[u8], list: u32) -> Result<bool> {
    let number = key.try_into().map_or(0, u32::from_be_bytes);
    let chosen: Option<SealedPart> = match list {
        0 => None,
        list => table.read(&keys::sealed(list, Some(number)))?,
    };
    let stays = |version: &Version| chosen.as_ref().is_some_and(|part| part.order == version.order);
    let mut gone: Vec<Version> = table.object(key)?.into_iter().collect();
    let prefix = keys::row(Kind::Version, key);
    let most = (table.affordable() / ROWS_OF_ONE).min(64);
    let (rows, more) = table.scan(&prefix, &prefix, most)?;
    for row in &rows {
        gone.push(decode(&row.key, &row.value)?);
    }
    gone.retain(|version| !stays(version));
    table.take_out(key, &gone)?;
    Ok(!more)
}

/// Drops all other lists.
fn drop_lists(table: &mut Table<'_>, list: u32, mut after: Vec<u8>) -> Result<Pruned> {
    let stays = |row: &[u8]| list != 0 && row.starts_with(&keys::sealed(list, None));
    loop {
        let (rows, more) = table.scan(&after, &[Kind::Sealed as u8], 128)?;
        for row in rows.iter().filter(|row| !stays(&row.key)) {
            table.remove_known(row.key.to_vec(), Counters::of(&row.key, &row.value));
        }
        match rows.last() {
            _ if !more => return Ok(Pruned::default()),
            None => return Ok(Pruned { after: after.into() }),
            Some(last) if stays(&last.key) => after = keys::sealed(list, Some(u32::MAX)),
            Some(last) => after = last.key.to_vec(),
        }
    }
}
