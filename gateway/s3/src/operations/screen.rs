//! Finds a request's operation, and refuses whatever else in the request would change its meaning.

use super::{ALL, Operation, REPEATED, SSE, STANDARD, Scope, is_among};
use crate::target::Target;
use http::{HeaderMap, HeaderName};
use s3s::{S3Error, S3Result, s3_error};

/// Reads that ignore these return too much at worst.
const CACHING: [&str; 2] = ["if-modified-since", "if-none-match"];

/// S3's operations on an object that a read could be taken for.
const OF_OBJECTS: &str = "acl annotation attributes legal-hold renameObject restore retention select tagging torrent uploads";

fn unsupported(what: &str, name: &str, operation: &Operation) -> S3Error {
    s3_error!(
        NotImplemented,
        "the {what} '{name}' is not supported in a {} request; nothing was changed",
        operation.name
    )
}

/// The operation with the most selectors that the request has.
pub fn find(method: &str, target: &Target, headers: &HeaderMap) -> S3Result<&'static Operation> {
    let scope = match (target.bucket.is_empty(), target.key.is_empty()) {
        (true, _) => Scope::Service,
        (false, true) => Scope::Bucket,
        (false, false) => Scope::Object,
    };
    let has = |name: &&str| match name.starts_with("x-amz-") {
        true => headers.contains_key(*name),
        false => target.value(name).is_some(),
    };
    let candidates =
        ALL.iter().filter(|operation| operation.method == method && operation.scope == scope);
    let selected = candidates.filter(|operation| operation.selectors.iter().all(has));
    let found = selected.max_by_key(|operation| operation.selectors.len());
    let operation = found
        .ok_or_else(|| s3_error!(NotImplemented, "this {method} operation is not supported"))?;
    screen_query(operation, target)?;
    Ok(operation)
}

fn screen_query(operation: &Operation, target: &Target) -> S3Result<()> {
    for (at, (name, value)) in target.query.iter().enumerate() {
        if operation.takes_query(name) {
            if target.query[..at].iter().any(|(earlier, _)| earlier == name) {
                return Err(s3_error!(InvalidArgument, "duplicate query parameter '{name}'"));
            }
            if name == "versionId"
                && value.is_empty()
                && operation.method != "GET"
                && operation.method != "HEAD"
            {
                return Err(s3_error!(InvalidArgument, "Version id cannot be the empty string"));
            }
            if name == "list-type" && value != "2" {
                return Err(s3_error!(InvalidArgument, "list-type must be 2"));
            }
        } else if !is_harmless(operation, name, value) {
            return Err(unsupported("query parameter", name, operation));
        }
    }
    Ok(())
}

/// Whether a query parameter that the operation does not take leaves its meaning as it is.
fn is_harmless(operation: &Operation, name: &str, value: &str) -> bool {
    match name {
        "x-id" => operation.scope != Scope::Service || value == operation.name,
        // MinIO's clients ask for metadata in listings, which their handlers add.
        "metadata" if operation.query.contains(&"delimiter") => true,
        // They also ask when the rules were changed, and do without that.
        "withUpdatedAt" if operation.name == "GetBucketLifecycleConfiguration" => true,
        // A form's redirect adds these, and its page may be a bucket.
        "bucket" | "key" | "etag" if operation.name == "ListObjects" => true,
        // S3 leaves these to its users, for their logs.
        name if name.starts_with("x-") => true,
        // Links to objects carry cache keys such as `?v=3` or `?d587bbd6`.
        name if operation.reads_content() => {
            !value.is_empty() || !OF_OBJECTS.split(' ').any(|it| it == name)
        }
        // Elsewhere, a word without a value names another operation. `events` does so in MinIO.
        name => {
            let is_word =
                value.is_empty() && name.chars().all(|c| c.is_ascii_alphabetic() || c == '-');
            let is_meant = ["Action", "events"].contains(&name)
                || ALL
                    .iter()
                    .any(|other| other.scope == operation.scope && other.takes_query(name));
            matches!(operation.method, "GET" | "HEAD") && !is_word && !is_meant
        }
    }
}

/// Refuses headers that the operation does not take, and removes those that cannot affect it.
pub fn screen(operation: &Operation, headers: &mut HeaderMap) -> S3Result<()> {
    let is_foreign = |name: &&HeaderName| {
        let name = name.as_str();
        (name.starts_with("x-amz-") || STANDARD.contains(&name)) && !operation.takes_header(name)
    };
    let foreign: Vec<HeaderName> = headers.keys().filter(is_foreign).cloned().collect();
    let is_read = matches!(operation.method, "GET" | "HEAD");
    for header in foreign {
        let name = header.as_str();
        if is_read && operation.scope == Scope::Object && is_among(SSE, name) {
            return Err(s3_error!(
                InvalidArgument,
                "{name} is for uploads: reads are decrypted without it"
            ));
        }
        let describes_object = REPEATED.iter().any(|names| is_among(names, name));
        // It names an algorithm for the request's body, and there is none.
        let is_idle = name == "x-amz-sdk-checksum-algorithm" || name == "x-amz-checksum-mode";
        // s3cmd sends it when it begins a copy in parts, whose metadata the request itself gives.
        let is_idle = is_idle
            || name == "x-amz-metadata-directive" && operation.name == "CreateMultipartUpload";
        if !(describes_object && operation.continues_upload()
            || is_read && (CACHING.contains(&name) || !name.starts_with("if-"))
            || is_idle)
        {
            return Err(unsupported("header", name, operation));
        }
        headers.remove(header);
    }
    Ok(())
}
