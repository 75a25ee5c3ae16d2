//! Conditions of requests: on ETags, times, and the version that was seen. RFC 9110, section 13.2.2
//! says in which order they count.

use crate::call::{Condition, Reason};
use crate::record::Version;
use crate::table::Result;
use bytes::Bytes;

/// HTTP knows seconds.
fn seconds(ms: u64) -> u64 {
    ms / 1000
}

fn names(etags: &[Bytes], current: Option<&Version>) -> bool {
    current.is_some_and(|version| {
        etags.iter().any(|etag| *etag == "*" || *etag == version.object.etag)
    })
}

/// Whether a condition allows to read a version: `false` if its content is not wanted because it
/// has not changed.
pub(crate) fn wants(condition: &Option<Condition>, current: &Version) -> Result<bool> {
    let Some(condition) = condition else { return Ok(true) };
    holds_of(condition, current)?;
    if !condition.if_none_match.is_empty() {
        return Ok(!names(&condition.if_none_match, Some(current)));
    }
    let modified = seconds(current.modified_ms);
    Ok(condition.if_modified_since_ms.is_none_or(|since| modified > seconds(since)))
}

/// Refuses a change whose condition does not hold of the version there is. `None`: there is no
/// object.
pub(crate) fn allows(condition: &Option<Condition>, current: Option<&Version>) -> Result<()> {
    let Some(condition) = condition else { return Ok(()) };
    let current = current.filter(|version| !version.marker || condition.if_order.is_some());
    match current {
        Some(version) => holds_of(condition, version)?,
        // What is to be there is not.
        None if condition.needs_object() => return Err(Reason::NotFound.into()),
        None => return Ok(()),
    }
    let since = condition.if_modified_since_ms;
    let unmodified = since.is_some_and(|since| {
        current.is_some_and(|version| seconds(version.modified_ms) <= seconds(since))
    });
    if names(&condition.if_none_match, current) || unmodified {
        return Err(Reason::ConditionFailed.into());
    }
    Ok(())
}

impl Condition {
    /// Whether it cannot hold where there is no object.
    fn needs_object(&self) -> bool {
        !self.if_match.is_empty()
            || self.if_unmodified_since_ms.is_some()
            || self.if_modified_at_ms.is_some()
            || self.if_size.is_some()
            || self.if_order.is_some()
    }
}

/// The parts of a condition that say what a version has to be.
fn holds_of(condition: &Condition, version: &Version) -> Result<()> {
    let modified = seconds(version.modified_ms);
    let matches = match &condition.if_match[..] {
        [] => condition.if_unmodified_since_ms.is_none_or(|since| modified <= seconds(since)),
        etags => names(etags, Some(version)),
    };
    let holds = matches
        && condition.if_modified_at_ms.is_none_or(|at| modified == seconds(at))
        && condition.if_size.is_none_or(|size| version.object.size == size)
        && condition.if_order.is_none_or(|order| version.order == order);
    if holds { Ok(()) } else { Err(Reason::ConditionFailed.into()) }
}
