//! Puts of versions that were created elsewhere, and keep their ID and time. They need level 3.

use crate::call::{AbortUpload, NULL, Put, Reason, Stored};
use crate::put::{answer, take_intent};
use crate::record::Version;
use crate::table::{Result, Table};

/// The identity of a restored, imported or replicated version. The version takes its place among
/// the others by its order, and putting it again changes nothing.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct Stamp {
    #[prost(uint64, tag = "1")]
    pub order: u64,
    #[prost(uint64, tag = "2")]
    pub modified_ms: u64,
    #[prost(bool, tag = "3")]
    pub null: bool,
    #[prost(bool, tag = "4")]
    pub marker: bool,
    /// A replica is not logged, so it is never sent back.
    #[prost(bool, tag = "5")]
    pub replica: bool,
    /// The order of the one null version that it may replace.
    #[prost(uint64, tag = "6")]
    pub replaces: u64,
}

impl Stamp {
    /// The stamp that recreates a version.
    pub fn of(version: &Version) -> Stamp {
        let Version { order, modified_ms, null, marker, .. } = *version;
        Stamp { order, modified_ms, null, marker, ..Stamp::default() }
    }

    /// The version, if it was put before. Refuses the put if another one is in its place.
    pub(crate) fn existing(self, table: &mut Table<'_>, put: &Put) -> Result<Option<Stored>> {
        let Some(found) = table.version(&put.key, Some(self.order))? else {
            let replaced = table.version(&put.key, Some(NULL))?.filter(|_| self.null);
            return match replaced.is_some_and(|old| old.order != self.replaces) {
                true => Err(Reason::ConditionFailed.into()),
                false => Ok(None),
            };
        };
        if (found.marker, &found.object.etag) != (self.marker, &put.object.etag) {
            return Err(Reason::ConditionFailed.into());
        }
        if let Some(name) = &put.blob
            && let Some(blob) = take_intent(table, &put.key, name)?
        {
            table.discard(blob, false)?;
        }
        if let Some(completes) = &put.completes {
            let abort = AbortUpload { key: put.key.clone(), upload: completes.upload.clone() };
            crate::uploads::abort(table, &abort)?;
        }
        Ok(Some(Stored { repeated: true, ..answer(&found) }))
    }
}
