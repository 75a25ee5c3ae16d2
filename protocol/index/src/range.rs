//! A range as a whole: made, closed.

use crate::call::{CloseRange, CreateRange, Done, Reason};
use crate::table::{Result, Table};
use nacre_types::mutant;

pub(crate) fn create(table: &mut Table<'_>, create: &CreateRange) -> Result<Done> {
    if !table.exists() {
        table.header.of_upload = create.of_upload;
        return Ok(Done {});
    }
    let same = table.header.low.is_empty() && table.header.of_upload == create.of_upload;
    if same { Ok(Done {}) } else { Err(Reason::NotNow.into()) }
}

pub(crate) fn close(table: &mut Table<'_>, close: &CloseRange) -> Result<Done> {
    if table.header.of_upload {
        return Err(Reason::NotNow.into());
    }
    if close.decision < table.header.decision {
        return Err(Reason::Overtaken.into());
    }
    if !close.reopen {
        if table.header.is_moving() {
            return Err(Reason::NotNow.into());
        }
        let counters = table.header.counters;
        let uploads = if mutant!(UploadsOverlooked) { 0 } else { counters.uploads };
        if counters.objects + counters.versions + uploads > 0 {
            return Err(Reason::NotEmpty.into());
        }
    }
    (table.header.closed, table.header.decision) = (!close.reopen, close.decision);
    Ok(Done {})
}
