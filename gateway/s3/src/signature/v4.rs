//! Signature Version 4, as the S3 API reference defines it. The region can be any text.

use super::{SKEW_S_MAX, expired, joined, mismatch, now_s, skewed};
use crate::describe::{escape, value};
use crate::error::custom;
use crate::target::Target;
use http::HeaderName;
use http::request::Parts;
use nacre_bucket::hex;
use nacre_sigv4::CanonicalRequest;
use ring::hmac;
use s3s::{S3Error, S3Result, s3_error};
use time::{OffsetDateTime, PrimitiveDateTime};

pub use nacre_sigv4::{ALGORITHM, Credential, DATE, UNSIGNED, sha256};

/// Longest life of a presigned URL: a week.
const EXPIRES_S_MAX: i64 = 7 * 24 * 3600;
/// They describe how the body is sent, and are checked against it.
const MAY_BE_UNSIGNED: [&str; 3] =
    ["x-amz-content-sha256", "x-amz-decoded-content-length", "x-amz-trailer"];

/// Compares in constant time.
pub fn is_signature(key: &hmac::Key, text: &str, signature: &str) -> bool {
    let halves = signature.split_at_checked(32);
    let bytes = halves.and_then(|(first, second)| {
        Some([nacre_bucket::unhex(first)?, nacre_bucket::unhex(second)?].concat())
    });
    bytes.is_some_and(|bytes| hmac::verify(key, text.as_bytes(), &bytes).is_ok())
}

/// The query of a presigned GET. `keys` are the access key and its secret.
pub fn presign(
    [host, path]: [&str; 2],
    keys: [&str; 2],
    seconds: u64,
    mut query: Vec<(&str, String)>,
) -> Option<String> {
    let date = nacre_sigv4::now();
    let named = format!("{}/{date:.8}/us-east-1/s3/aws4_request", keys[0]);
    query.extend([
        ("X-Amz-Algorithm", ALGORITHM.into()),
        ("X-Amz-Credential", named.clone()),
        ("X-Amz-Date", date.clone()),
        ("X-Amz-Expires", seconds.to_string()),
        ("X-Amz-SignedHeaders", "host".into()),
    ]);
    query.sort();
    let pairs =
        query.iter().map(|(name, value)| format!("{name}={}", escape(value).replace('/', "%2F")));
    let query = Vec::from_iter(pairs).join("&");

    let request = CanonicalRequest {
        time: &date,
        method: "GET",
        path: &escape(path),
        query: &query,
        headers: &[("host", host.as_bytes())],
        body_hash: UNSIGNED,
    };
    let signature = request.sign(&Credential::parse(&named, "s3")?, keys[1]);
    Some(format!("{query}&X-Amz-Signature={signature}"))
}

/// What a request says about its signature.
pub struct Claim {
    pub access_key: String,
    pub signed_ms: u64,
    credential: String,
    service: &'static str,
    date: String,
    signed_headers: String,
    signature: String,
    body_hash: String,
}

fn malformed(is_link: bool, text: &str) -> S3Error {
    let code =
        if is_link { "AuthorizationQueryParametersError" } else { "AuthorizationHeaderMalformed" };
    custom(code, 400, text.into())
}

/// The request's time, in the form in which it is signed and in seconds.
fn request_time(parts: &Parts, target: &Target, is_link: bool) -> Option<(String, i64)> {
    let header = || value(&parts.headers, "x-amz-date").or_else(|| value(&parts.headers, "date"));
    let text = if is_link { target.value("X-Amz-Date")?.into() } else { header()? };
    let time = match PrimitiveDateTime::parse(&text, DATE) {
        Ok(time) => time.assume_utc(),
        Err(_) => OffsetDateTime::from(httpdate::parse_http_date(&text).ok()?),
    };
    Some((time.format(DATE).ok()?, time.unix_timestamp()))
}

fn check_time(time_s: i64, target: &Target, is_link: bool) -> S3Result<()> {
    let age_s = now_s() - time_s;
    if age_s.unsigned_abs() > SKEW_S_MAX && (!is_link || age_s < 0) {
        return Err(skewed());
    }
    match target.value("X-Amz-Expires").and_then(|text| text.parse::<i64>().ok()) {
        _ if !is_link => Ok(()),
        Some(seconds @ 1..=EXPIRES_S_MAX) if age_s > seconds => Err(expired()),
        Some(1..=EXPIRES_S_MAX) => Ok(()),
        _ => Err(s3_error!(
            AccessDenied,
            "X-Amz-Expires must be from 1 to 604800 seconds (one week)"
        )),
    }
}

impl Claim {
    /// Checks all that needs no secret. `hoisted` are headers that are signed as part of the query.
    pub fn of(
        parts: &Parts,
        target: &Target,
        authorization: Option<&str>,
        hoisted: &[HeaderName],
        sts_body_hash: Option<&str>,
    ) -> S3Result<Claim> {
        let is_link = authorization.is_none();
        let words = || authorization.unwrap_or_default().split([',', ' ', '\t']);
        if (if is_link { target.value("X-Amz-Algorithm") } else { words().next() })
            != Some(ALGORITHM)
        {
            return Err(s3_error!(
                InvalidArgument,
                "unsupported authorization type: use {ALGORITHM}"
            ));
        }
        let field = |name: &str| {
            let found = match is_link {
                true => target.value(&format!("X-Amz-{name}")),
                false => words().find_map(|word| word.strip_prefix(name)?.strip_prefix('=')),
            };
            found
                .map(String::from)
                .ok_or_else(|| malformed(is_link, &format!("the signature has no {name}")))
        };
        let (credential, signed_headers, signature) =
            (field("Credential")?, field("SignedHeaders")?, field("Signature")?);
        let service = match sts_body_hash {
            None => "s3",
            Some(_) if credential.ends_with("/iam/aws4_request") => "iam",
            Some(_) => "sts",
        };
        let form = || {
            malformed(
                is_link,
                &format!("the credential must be KEY/DATE/REGION/{service}/aws4_request"),
            )
        };
        let parsed = Credential::parse(&credential, service).ok_or_else(form)?;
        let no_date = || {
            s3_error!(AccessDenied, "a signed request requires a valid Date or x-amz-date header")
        };
        let (date, time_s) = request_time(parts, target, is_link).ok_or_else(no_date)?;
        check_time(time_s, target, is_link)?;
        if date.get(..8) != Some(parsed.day) {
            return Err(malformed(is_link, "the credential's date differs from the request's"));
        }
        let is_signed = |name: &str| signed_headers.split(';').any(|signed| signed == name);
        let steers = |name: &&HeaderName| {
            (*name == "host" || name.as_str().starts_with("x-amz-"))
                && !MAY_BE_UNSIGNED.contains(&name.as_str())
        };
        if let Some(name) = parts
            .headers
            .keys()
            .filter(steers)
            .find(|name| !is_signed(name.as_str()) && !hoisted.contains(name))
        {
            return Err(s3_error!(
                AccessDenied,
                "There were headers present in the request which were not signed: {name}"
            ));
        }
        let stated = match is_link {
            true => Some(target.value("X-Amz-Content-Sha256").unwrap_or(UNSIGNED).into()),
            false => value(&parts.headers, "x-amz-content-sha256"),
        };
        let no_hash = || s3_error!(InvalidRequest, "the x-amz-content-sha256 header is required");
        let body_hash = sts_body_hash.map(String::from).or(stated).ok_or_else(no_hash)?;
        let access_key = parsed.access_key.into();
        let signed_ms = time_s.unsigned_abs() * 1000;
        Ok(Claim {
            access_key,
            signed_ms,
            credential,
            service,
            date,
            signed_headers,
            signature,
            body_hash,
        })
    }

    pub fn verify(self, parts: &Parts, target: &Target, secret: &str) -> S3Result<ChunkSigner> {
        let credential = Credential::parse(&self.credential, self.service).ok_or_else(mismatch)?;
        let key = credential.signing_key(secret);
        let query = canonical_query(target);
        let headers = self.signed_values(parts)?;
        let headers: Vec<_> = headers.iter().map(|(name, value)| (*name, &value[..])).collect();

        let is_signed_with = |path: &str| {
            let request = CanonicalRequest {
                time: &self.date,
                method: parts.method.as_str(),
                path,
                query: &query,
                headers: &headers,
                body_hash: &self.body_hash,
            };
            is_signature(&key, &request.string_to_sign(&credential), &self.signature)
        };
        // Some clients sign the path as they send it, with fewer characters escaped.
        if !is_signed_with(&escape(&target.path)) && !is_signed_with(parts.uri.path()) {
            return Err(mismatch());
        }

        let context = format!("{}\n{}", self.date, credential.scope());
        Ok(ChunkSigner { key, context, previous: self.signature })
    }

    /// The signed headers and their values, sorted by name.
    fn signed_values(&self, parts: &Parts) -> S3Result<Vec<(&str, Vec<u8>)>> {
        let mut names: Vec<&str> = self.signed_headers.split(';').collect();
        names.sort_by_cached_key(|name| name.to_ascii_lowercase());
        if names.windows(2).any(|pair| pair[0].eq_ignore_ascii_case(pair[1])) {
            return Err(s3_error!(
                SignatureDoesNotMatch,
                "SignedHeaders must list each header once"
            ));
        }
        let mut headers = Vec::new();
        for name in names {
            let sent = joined(&parts.headers, name).or_else(|| dropped_by_proxy(parts, name));
            let sent = sent.ok_or_else(|| {
                s3_error!(SignatureDoesNotMatch, "the signed header '{name}' is missing")
            })?;
            headers.push((name, sent));
        }
        Ok(headers)
    }
}

fn canonical_query(target: &Target) -> String {
    let escaped = |text: &str| escape(text).replace('/', "%2F");
    let query = target.query.iter().filter(|(name, _)| name != "X-Amz-Signature");
    let mut query: Vec<_> = query.map(|(name, value)| (escaped(name), escaped(value))).collect();
    // MinIO's clients leave the values of a repeated name in their order.
    query.sort_by(|a, b| {
        a.0.cmp(&b.0).then(if a.0 == "events" { std::cmp::Ordering::Equal } else { a.1.cmp(&b.1) })
    });
    let query: Vec<String> = query.iter().map(|(name, value)| format!("{name}={value}")).collect();
    query.join("&")
}

/// The only value that a client can have signed for a header that proxies consume.
fn dropped_by_proxy(parts: &Parts, name: &str) -> Option<Vec<u8>> {
    match name {
        "expect" => Some("100-continue".into()),
        "transfer-encoding" => Some("chunked".into()),
        "content-length" if !parts.headers.contains_key("transfer-encoding") => Some("0".into()),
        _ => None,
    }
}

/// Checks the chain of signatures in an `aws-chunked` body.
pub struct ChunkSigner {
    key: hmac::Key,
    /// The request's time and scope.
    context: String,
    previous: String,
}

impl ChunkSigner {
    fn follows(&mut self, kind: &str, hashes: &str, signature: &str) -> bool {
        let text = format!("{ALGORITHM}-{kind}\n{}\n{}\n{hashes}", self.context, self.previous);
        self.previous = signature.into();
        is_signature(&self.key, &text, signature)
    }

    pub fn has_signed_chunk(&mut self, hash: &[u8], signature: &str) -> bool {
        self.follows("PAYLOAD", &format!("{}\n{}", sha256(b""), hex(hash)), signature)
    }

    pub fn has_signed_trailer(&mut self, lines: &str, signature: &str) -> bool {
        self.follows("TRAILER", &sha256(lines.as_bytes()), signature)
    }
}
