//! What is refused before s3s sees it: requests that it would take more of than their signer said,
//! and bodies that it would hold in memory as a whole.
//!
//! **Invariant (s3 B12):** nothing unsigned steers a signed request.

mod body;
mod chunks;
mod signature;

pub use body::{Guarded, Unread};
pub use signature::too_old;

use crate::config::Config;
use http::request::Parts;
use hyper::body::Incoming;
use s3s::{S3Result, s3_error};

/// Of names and values together.
const HEADERS_BYTES_MAX: usize = 16 << 10;

/// Looks at a request's head, and takes its body in hand. What is not read of that can be had back.
pub fn admit(parts: &Parts, body: Incoming, config: &Config) -> S3Result<(Guarded, Unread)> {
    let bytes =
        |(name, value): (&http::HeaderName, &http::HeaderValue)| name.as_str().len() + value.len();
    if parts.headers.iter().map(bytes).sum::<usize>() > HEADERS_BYTES_MAX {
        return Err(s3_error!(InvalidRequest, "the request headers exceed 16 KiB"));
    }
    signature::check(parts, config.old_signatures)?;
    let hash = parts.headers.get("x-amz-content-sha256").map_or(&b""[..], |hash| hash.as_bytes());
    let chunks = hash.starts_with(b"STREAMING-").then(|| {
        let is_signed = !hash.starts_with(b"STREAMING-UNSIGNED-");
        chunks::Chunks::new(is_signed)
    });
    Ok(Guarded::new(body, chunks, config.body_timeout))
}
