//! Ids of versions and times, as clients see them.

use nacre_index::{NULL, Versioning};
use s3s::dto::Timestamp;
use s3s::{S3Result, s3_error};
use std::time::{Duration, SystemTime};

/// A version's order, or the word for the one that a bucket without versions has.
pub fn id(order: u64, null: bool) -> String {
    if null { "null".into() } else { format!("{order:032x}") }
}

/// What a response tells of a version: nothing in a bucket that never had any.
pub fn told(versioning: i32, order: u64, null: bool) -> Option<String> {
    (versioning != Versioning::Off as i32).then(|| id(order, null))
}

/// What the answer to a change tells of the version that it made.
pub fn made(order: u64, null: bool) -> Option<String> {
    (!null).then(|| id(order, null))
}

/// The order of the version that a client names: `null`, or 32 hex digits. Anything else is
/// `InvalidArgument`.
pub fn parse(id: &str) -> S3Result<u64> {
    let order = match id {
        "null" => return Ok(NULL),
        id if id.len() == 32 && !id.starts_with('+') => u64::from_str_radix(id, 16).ok(),
        _ => None,
    };
    order
        .filter(|order| *order != NULL)
        .ok_or_else(|| s3_error!(InvalidArgument, "Invalid version id specified"))
}

/// The last second of the year 9999. No date format that S3 uses has a later one.
pub const TIME_MS_MAX: u64 = 253_402_300_799_000;

/// By the second, as HTTP has it: listings and headers say the same.
pub fn time(ms: u64) -> Timestamp {
    Timestamp::from(SystemTime::UNIX_EPOCH + Duration::from_secs(ms.min(TIME_MS_MAX) / 1000))
}

/// A client's time in milliseconds since 1970, cut to whole seconds; 0 for an earlier one.
pub fn to_ms(time: &Timestamp) -> u64 {
    let time = time::OffsetDateTime::from(time.clone()).unix_timestamp();
    u64::try_from(time).unwrap_or(0).saturating_mul(1000)
}

/// A time as HTTP headers have it.
pub fn http_date(ms: u64) -> String {
    httpdate::fmt_http_date(SystemTime::UNIX_EPOCH + Duration::from_millis(ms.min(TIME_MS_MAX)))
}
