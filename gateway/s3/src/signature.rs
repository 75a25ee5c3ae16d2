//! Checks who has signed a request, in its `Authorization` header or in its query.
//!
//! **Invariant (s3 B12):** nothing unsigned steers a signed request.

mod v2;
pub mod v4;

pub use v4::ChunkSigner;

use crate::auth::Identity;
use crate::describe::value;
use crate::digest::Algorithm;
use crate::gateway::Inner;
use crate::target::Target;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue};
use s3s::{S3Error, S3Result, s3_error};
use time::OffsetDateTime;

/// Between a request's date and the gateway's clock.
const SKEW_S_MAX: u64 = 15 * 60;
/// Query parameters that make up a signature.
const OF_SIGNATURE: [&str; 9] = [
    "AWSAccessKeyId",
    "Expires",
    "Signature",
    "X-Amz-Algorithm",
    "X-Amz-Credential",
    "X-Amz-Date",
    "X-Amz-Expires",
    "X-Amz-Signature",
    "X-Amz-SignedHeaders",
];

fn mismatch() -> S3Error {
    s3_error!(
        SignatureDoesNotMatch,
        "the signature does not match: check the secret key, and that no proxy changes the Host \
         header or the path"
    )
}

fn skewed() -> S3Error {
    s3_error!(
        RequestTimeTooSkewed,
        "the request time differs from the gateway's by more than 15 minutes"
    )
}

fn expired() -> S3Error {
    s3_error!(AccessDenied, "Request has expired")
}

fn now_s() -> i64 {
    OffsetDateTime::now_utc().unix_timestamp()
}

/// All values of a header as one, which is how both versions sign them.
fn joined(headers: &HeaderMap, name: &str) -> Option<Vec<u8>> {
    let values: Vec<&[u8]> =
        headers.get_all(name).iter().map(|value| value.as_bytes().trim_ascii()).collect();
    (!values.is_empty()).then(|| values.join(&b','))
}

impl Inner {
    /// The sender, and what checks the signatures of the body's chunks. Afterwards the query has no
    /// signature and no `x-amz-*` parameters: those are headers, and each header has one value.
    /// `body_hash` is for STS, whose requests do not state it.
    pub async fn authenticate(
        &self,
        parts: &mut Parts,
        target: &mut Target,
        body_hash: Option<&str>,
    ) -> S3Result<(Identity, Option<ChunkSigner>)> {
        let headers = parts.headers.get_all("authorization").iter().count();
        let (is_v4_link, is_v2_link) = (
            target.value("X-Amz-Signature").is_some(),
            target.value("Signature").is_some() && target.value("AWSAccessKeyId").is_some(),
        );
        if headers + usize::from(is_v4_link) + usize::from(is_v2_link) > 1 {
            return Err(s3_error!(InvalidArgument, "Only one auth mechanism allowed"));
        }
        for name in OF_SIGNATURE {
            if target.query.iter().filter(|(known, _)| known == name).count() > 1 {
                return Err(s3_error!(InvalidArgument, "duplicate query parameter '{name}'"));
            }
        }
        let authorization = value(&parts.headers, "authorization");
        let is_v2 =
            is_v2_link || authorization.as_ref().is_some_and(|header| header.starts_with("AWS "));
        let hoisted = hoist(&mut parts.headers, target, is_v2_link)?;
        let token = value(&parts.headers, "x-amz-security-token");
        let kind = if authorization.is_some() { "REST-HEADER" } else { "REST-QUERY-STRING" };
        let (identity, signer) = if parts.extensions.get() == Some(&crate::Endpoint::Console) {
            (Box::pin(self.console_user(&parts.headers)).await?, None)
        } else if is_v2 && body_hash.is_none() {
            if !is_v2_link && !self.config.old_signatures {
                let text = "this gateway accepts Signature Version 2 only in presigned URLs and forms: use version 4";
                return Err(s3_error!(AccessDenied, "{text}"));
            }
            let claim = v2::Claim::of(parts, target, authorization.as_deref())?;
            let (identity, secret) = self.credential(&claim.access_key, token.as_deref()).await?;
            claim.verify(parts, target, &secret)?;
            (Identity { scheme: Some(("AWS", kind)), ..identity }, None)
        } else if is_v4_link || authorization.is_some() {
            let claim =
                v4::Claim::of(parts, target, authorization.as_deref(), &hoisted, body_hash)?;
            let (identity, secret) = self.credential(&claim.access_key, token.as_deref()).await?;
            let signed_ms = claim.signed_ms;
            let signer = claim.verify(parts, target, &secret)?;
            (Identity { scheme: Some((v4::ALGORITHM, kind)), signed_ms, ..identity }, Some(signer))
        } else {
            (Identity::default(), None)
        };
        target.query.retain(|(name, _)| {
            !OF_SIGNATURE.contains(&name.as_str()) && header_in_query(name, is_v2_link).is_none()
        });
        join_repeated(&mut parts.headers)?;
        drop_premature_checksum(&mut parts.headers, &hoisted);
        Ok((identity, signer))
    }
}

/// The header that a query parameter stands for.
fn header_in_query(name: &str, is_v2_link: bool) -> Option<String> {
    let header = name.to_ascii_lowercase();
    let is_header = header.starts_with("x-amz-")
        || is_v2_link && matches!(&*header, "content-md5" | "content-type");
    (is_header && !OF_SIGNATURE.contains(&name)).then_some(header)
}

/// Copies the headers that a presigned URL carries in its query, and returns their names.
fn hoist(headers: &mut HeaderMap, target: &Target, is_v2_link: bool) -> S3Result<Vec<HeaderName>> {
    let mut hoisted = Vec::new();
    for (name, text) in &target.query {
        let Some(header) = header_in_query(name, is_v2_link) else { continue };
        let parsed = HeaderName::try_from(header)
            .ok()
            .zip(HeaderValue::from_bytes(text.trim().as_bytes()).ok());
        let (header, value) = parsed.ok_or_else(|| {
            s3_error!(InvalidArgument, "the query parameter '{name}' is not valid as a header")
        })?;
        match joined(headers, header.as_str()) {
            None => drop(headers.insert(&header, value)),
            Some(sent) if sent == value.as_bytes() => {}
            // The hash of the body is a claim that is checked, whoever makes it.
            Some(_) if header == "x-amz-content-sha256" && text == v4::UNSIGNED => {}
            Some(_) => {
                return Err(s3_error!(
                    SignatureDoesNotMatch,
                    "the header '{header}' differs from its value in the query"
                ));
            }
        }
        hoisted.push(header);
    }
    Ok(hoisted)
}

/// Leaves one value for each header, so that what is checked is what is used.
fn join_repeated(headers: &mut HeaderMap) -> S3Result<()> {
    if headers.len() == headers.keys_len() {
        return Ok(());
    }
    let is_repeated = |name: &&HeaderName| headers.get_all(*name).iter().count() > 1;
    for name in headers.keys().filter(is_repeated).cloned().collect::<Vec<_>>() {
        let lists = ["x-amz-meta-", "x-amz-grant-", "x-amz-object-attributes", "x-amz-optional-"];
        let is_list = lists.iter().any(|list| name.as_str().starts_with(list));
        let all = joined(headers, name.as_str()).and_then(|all| HeaderValue::from_bytes(&all).ok());
        match all.filter(|_| name != "host" && (is_list || !name.as_str().starts_with("x-amz-"))) {
            Some(all) => drop(headers.insert(name, all)),
            None => {
                return Err(s3_error!(InvalidRequest, "the header '{name}' occurs more than once"));
            }
        }
    }
    Ok(())
}

/// The JavaScript SDK presigns before there is a body, and puts the checksum of no bytes into the URL.
fn drop_premature_checksum(headers: &mut HeaderMap, hoisted: &[HeaderName]) {
    for name in hoisted {
        let algorithm = name
            .as_str()
            .strip_prefix("x-amz-checksum-")
            .and_then(Algorithm::parse)
            .filter(|algorithm| *algorithm == Algorithm::Crc32);
        if algorithm
            .is_some_and(|algorithm| value(headers, name.as_str()) == Some(algorithm.of_nothing()))
        {
            headers.remove(name);
        }
    }
}
