//! Conditional headers and ranges, as RFC 9110 has them. A read passes over what it cannot parse. A
//! write refuses it, because the write would otherwise be unconditional.

use crate::describe::value;
use bytes::Bytes;
use http::HeaderMap;
use nacre_index::{Condition, Version};
use s3s::dto::Range;
use s3s::{S3Result, s3_error};
use std::time::UNIX_EPOCH;
use time::OffsetDateTime;
use time::format_description::well_known::{Rfc2822, Rfc3339};

/// The bounds of a condition in the index.
const ETAGS_MAX: usize = 64;
const ETAG_BYTES_MAX: usize = 128;

/// An HTTP date in milliseconds. Programs also send those of e-mail and of ISO 8601.
pub fn date_ms(text: &str) -> Option<u64> {
    if let Ok(time) = httpdate::parse_http_date(text) {
        return Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs() * 1000);
    }
    let time = OffsetDateTime::parse(text, &Rfc2822)
        .or_else(|_| OffsetDateTime::parse(text, &Rfc3339))
        .ok()?;
    Some(u64::try_from(time.unix_timestamp()).unwrap_or(0) * 1000)
}

/// The ETags of a list, without quotes, or `*`.
fn etags(headers: &HeaderMap, name: &str, is_write: bool) -> S3Result<Vec<Bytes>> {
    let Some(text) = value(headers, name) else { return Ok(Vec::new()) };
    let etag = |item: &str| {
        let etag = item.strip_prefix("W/").unwrap_or(item).trim_matches('"');
        // No object has such an ETag, and a quoted star is no wildcard.
        let is_impossible = etag.len() > ETAG_BYTES_MAX || etag == "*" && item != "*";
        // If-Match compares strongly, so a weak ETag matches nothing.
        let is_weak = name.ends_with("if-match") && item.starts_with("W/");
        Bytes::from(if is_impossible || is_weak { "?" } else { etag }.to_string())
    };
    let etags: Vec<Bytes> =
        text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(etag).collect();
    if etags.len() > ETAGS_MAX || is_write && etags.is_empty() {
        return Err(s3_error!(
            InvalidArgument,
            "{name} must be * or a list of 1 to {ETAGS_MAX} ETags"
        ));
    }
    Ok(etags)
}

/// The four `If-*` headers, after a prefix such as `x-amz-copy-source-`.
pub fn condition(headers: &HeaderMap, prefix: &str, is_write: bool) -> S3Result<Option<Condition>> {
    let date =
        |name: &str| match value(headers, &format!("{prefix}{name}")).map(|text| date_ms(&text)) {
            Some(None) if is_write => {
                Err(s3_error!(InvalidArgument, "{prefix}{name} is not a valid date"))
            }
            date => Ok(date.flatten()),
        };
    let condition = Condition {
        if_match: etags(headers, &format!("{prefix}if-match"), is_write)?,
        if_none_match: etags(headers, &format!("{prefix}if-none-match"), is_write)?,
        if_modified_since_ms: date("if-modified-since")?,
        if_unmodified_since_ms: date("if-unmodified-since")?,
        ..Condition::default()
    };
    Ok((condition != Condition::default()).then_some(condition))
}

/// The range to serve of a version. There is none if the header is malformed or has several, or if
/// `If-Range` names another version.
pub fn range(headers: &HeaderMap, version: &Version) -> Option<Range> {
    let range =
        Range::parse(&value(headers, "range")?.to_ascii_lowercase().replace(' ', "")).ok()?;
    let is_same = |text: String| {
        text.trim_matches('"').as_bytes() == version.object.etag
            || date_ms(&text) == Some(version.modified_ms / 1000 * 1000)
    };
    value(headers, "if-range").is_none_or(is_same).then_some(range)
}
