//! Reading one object: what is known of it, and its bytes if they are few.

use crate::call::{Get, Got, Reason};
use crate::condition;
use crate::record::Version;
use crate::table::{Result, Table};
use bytes::Bytes;

pub(crate) fn get(table: &Table<'_>, get: &Get) -> Result<Got> {
    table.header.admit(&get.key)?;
    let version = table.version(&get.key, get.version)?.ok_or(Reason::NotFound)?;
    let wanted = version.marker || condition::wants(&get.condition, &version)?;
    let bytes =
        if wanted && !get.head { table.small_bytes(&get.key, &version)? } else { Bytes::new() };
    let version = Version { recent: Vec::new(), ..version };
    Ok(Got { version, bytes, unmodified: !wanted })
}
