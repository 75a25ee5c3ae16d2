//! What has to be true of the rows of one range at any time. The simulator asks it of every copy,
//! and tests after every call.

use crate::header::{Counters, Header};
use crate::keys::{self, Kind};
use crate::record::{Blob, Garbage, Intent, Receipt, Version};
use bytes::Bytes;
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};

type Rows = BTreeMap<Bytes, Bytes>;

fn decode<M: Message + Default>(row: &[u8], value: &Bytes) -> Result<M, String> {
    M::decode(value.clone()).map_err(|error| format!("{}: {error}", row.escape_ascii()))
}

/// Says what is wrong with the rows of a range. Rows past its end, which a move has left there, are
/// counted but not looked at.
pub fn audit(rows: &Rows) -> Result<(), String> {
    let Some(header) = rows.get(&b"h"[..]) else {
        return if rows.is_empty() { Ok(()) } else { Err("rows without a header".into()) };
    };
    let header: Header = decode(b"h", header)?;
    let mut counters = Counters::default();
    rows.iter().filter(|(row, _)| row[..] != b"h"[..]).for_each(|(row, value)| {
        counters.add(Counters::of(row, value));
    });
    if counters != header.counters {
        return Err(format!("counters: {:?}, but a recount says {counters:?}", header.counters));
    }
    let mut due = u64::MAX;
    let mut versions: BTreeMap<Bytes, Vec<(bool, Version)>> = BTreeMap::new();
    let mut data = BTreeSet::new();
    let mut nulls = BTreeMap::new();
    let mut logged = BTreeSet::new();
    for (row, value) in rows {
        let kind = Kind::of(row).ok_or(format!("no kind has row {}", row.escape_ascii()))?;
        if !kind.is_of_keys() {
            continue;
        }
        let (key, rest) = keys::split(row).ok_or(format!("no key: {}", row.escape_ascii()))?;
        if !header.covers(&key) {
            if !header.is_moving() {
                return Err(format!("{} belongs to another range", row.escape_ascii()));
            }
            continue;
        }
        match kind {
            Kind::Object | Kind::Version => {
                let version: Version = decode(row, value)?;
                versions.entry(key).or_default().push((kind == Kind::Object, version));
            }
            Kind::Entry | Kind::Copied => drop(logged.insert(row.to_vec())),
            Kind::Null => drop(nulls.insert(key, value.to_vec())),
            Kind::Data => {
                data.insert((key, rest.to_vec(), value.len()));
            }
            Kind::Intent => due = due.min(decode::<Intent>(row, value)?.until_ms),
            Kind::Receipt => due = due.min(decode::<Receipt>(row, value)?.until_ms),
            _ => {}
        }
    }
    if due != u64::MAX && (header.due_ms == 0 || header.due_ms > due) {
        return Err(format!("something is due at {due}, the header says {}", header.due_ms));
    }
    for (key, versions) in &versions {
        of_key(&header, key, versions, &mut data, &mut nulls)
            .map_err(|why| format!("key '{}': {why}", key.escape_ascii()))?;
    }
    for (key, versions) in &versions {
        for (_, version) in versions {
            logged.remove(&keys::entry(key, version.order));
            logged.remove(&keys::copy(key, version.order));
        }
    }
    if let Some(row) = logged.first() {
        return Err(format!("{}: the log has a version that is gone", row.escape_ascii()));
    }
    match (data.first(), nulls.first_key_value()) {
        (None, None) => Ok(()),
        (Some((key, ..)), _) => Err(format!("'{}': bytes of nothing", key.escape_ascii())),
        (_, Some((key, _))) => Err(format!("'{}': no null version", key.escape_ascii())),
    }
}

fn of_key(
    header: &Header,
    key: &Bytes,
    versions: &[(bool, Version)],
    data: &mut BTreeSet<(Bytes, Vec<u8>, usize)>,
    nulls: &mut BTreeMap<Bytes, Vec<u8>>,
) -> Result<(), String> {
    // `o` comes before `v`, and `v` has the newest first.
    if !versions.is_sorted_by(|(_, a), (_, b)| a.order > b.order) {
        return Err("versions out of order".into());
    }
    if versions.iter().any(|(_, version)| version.order > header.last_order) {
        return Err("a version that is still to come".into());
    }
    if versions.first().is_some_and(|(newest, version)| *newest == version.marker) {
        return Err("the newest version is in the wrong place".into());
    }
    for (newest, version) in versions {
        let order = version.order.to_be_bytes().to_vec();
        let pointed = nulls.get(key) == Some(&order);
        if pointed != (version.null && !newest) {
            return Err("the null version is not the one that its row names".into());
        }
        if pointed {
            nulls.remove(key);
        }
        let bytes = (key.clone(), order, version.small_bytes as usize);
        if version.small_bytes > 0 && !data.remove(&bytes) {
            return Err(format!("version {} has lost its bytes", version.order));
        }
    }
    if versions.iter().filter(|(_, version)| version.null).count() > 1 {
        return Err("two null versions".into());
    }
    Ok(())
}

/// All blobs that rows of one range name. Over all ranges, each is there once for each of its
/// references (s3 B4).
pub fn blobs(rows: &Rows) -> Result<Vec<Blob>, String> {
    let mut found = Vec::new();
    for (row, value) in rows {
        match Kind::of(row) {
            Some(Kind::Object | Kind::Version) => {
                found.extend(decode::<Version>(row, value)?.blob);
            }
            Some(Kind::Intent) => found.push(decode::<Intent>(row, value)?.blob),
            Some(Kind::Garbage) => {
                let garbage: Garbage = decode(row, value)?;
                found.extend(Some(garbage.blob).filter(|_| !garbage.rest));
            }
            _ => {}
        }
    }
    Ok(found)
}
