//! Listings: objects, versions or uploads, in the order of their keys.
//!
//! A listing reads only rows of what it shows. Where keys have a prefix in common it shows the
//! prefix, and goes on behind all of them with one look-up.

mod cursor;

use crate::call::{Item, List, Listed, Listing};
use crate::keys::{self, Kind};
use crate::record::{Checksum, Object, Upload, Version};
use crate::rows::Row;
use crate::table::{Result, Table, decode};
use bytes::Bytes;
use cursor::Cursor;
use nacre_types::mutant;

/// Most items in one answer, as in S3.
const ITEMS_MAX: u32 = 1000;

pub(crate) fn list(table: &Table<'_>, list: &List) -> Result<Listed> {
    table.header.admit(&list.from)?;
    let mut cursors = cursors(list);
    let most = list.max.min(ITEMS_MAX) as usize;
    let mut items: Vec<Item> = Vec::new();
    let mut last_key = None;
    let mut more = false;
    while !more {
        // The key that comes first, of versions the newest of it.
        let mut first: Option<(Bytes, usize)> = None;
        for (at, cursor) in cursors.iter_mut().enumerate() {
            let found = cursor.peek(table, most - items.len())?;
            let cursor::Peek::Key(key) = found else {
                more |= matches!(found, cursor::Peek::Unknown);
                continue;
            };
            if first.as_ref().is_none_or(|(first, _)| key < *first) {
                first = Some((key, at));
            }
        }
        let is_own = |key: &Bytes| table.header.covers(key) || mutant!(EndIgnored);
        let Some((key, at)) = first.filter(|(key, _)| !more && is_own(key)) else { break };
        if items.len() == most {
            more = true;
            break;
        }
        if let Some(common) = common_prefix(list, &key) {
            cursors.iter_mut().for_each(|cursor| cursor.skip(&common));
            items.push(Item { name: common, prefix: true, ..Item::default() });
            continue;
        }
        let Some(row) = cursors[at].take() else { break };
        let resumes = last_key.is_none() && list.after_order != 0 && key == list.after;
        let latest = last_key.as_ref() != Some(&key) && !resumes;
        items.push(item(&row, key.clone(), latest)?);
        last_key = Some(key);
    }
    let (high, next) = (table.header.high.clone(), table.header.next);
    Ok(Listed { items, more, high, next })
}

/// Where the rows that are to be shown begin.
fn cursors(list: &List) -> Vec<Cursor> {
    let kinds: &[Kind] = match Listing::try_from(list.listing) {
        Ok(Listing::Versions) => &[Kind::Object, Kind::Version],
        Ok(Listing::Uploads) => &[Kind::Upload],
        _ => &[Kind::Object],
    };
    let start = |&kind: &Kind| {
        let mut cursor = Cursor::new(kind, &list.prefix, !list.delimiter.is_empty());
        cursor.seek(keys::from(kind, &list.from));
        if list.after.is_empty() {
            return cursor;
        }
        if common_prefix(list, &list.after).as_ref() == Some(&list.after) {
            cursor.skip(&list.after);
            return cursor;
        }
        cursor.seek(match kind {
            Kind::Version if list.after_order != 0 => keys::version(&list.after, list.after_order),
            Kind::Upload if !list.after_upload.is_empty() => {
                keys::upload(kind, &list.after, &list.after_upload)
            }
            // Behind all rows of that key.
            _ => [&keys::row(kind, &list.after)[..], &[0xff; 32]].concat(),
        });
        cursor
    };
    kinds.iter().map(start).collect()
}

/// What a key is listed as part of: all up to the first delimiter after the prefix.
fn common_prefix(list: &List, key: &Bytes) -> Option<Bytes> {
    let rest = key.strip_prefix(&list.prefix[..])?;
    let width = list.delimiter.len();
    if width == 0 {
        return None;
    }
    let at = rest.windows(width).position(|part| part == &list.delimiter[..])?;
    Some(key.slice(..list.prefix.len() + at + width))
}

fn item(row: &Row, name: Bytes, latest: bool) -> Result<Item> {
    if Kind::of(&row.key) == Some(Kind::Upload) {
        let upload: Upload = decode(&row.key, &row.value)?;
        let id = keys::split(&row.key).map(|(_, id)| row.key.slice_ref(id)).unwrap_or_default();
        let item = Item { name, modified_ms: upload.started_ms, upload: id, ..Item::default() };
        return Ok(shown(item, upload.object));
    }
    let Version { order, modified_ms, null, marker, object, .. } = decode(&row.key, &row.value)?;
    let item = Item { name, order, modified_ms, null, marker, latest, ..Item::default() };
    Ok(shown(item, object))
}

fn shown(item: Item, object: Object) -> Item {
    let Object { size, etag, checksum, class, owner, .. } = object;
    let checksum = checksum.map(|checksum| Checksum { value: Bytes::new(), ..checksum });
    Item { size, etag, checksum, class, owner, ..item }
}
