//! Signature Version 2, with which boto3 and the AWS CLI presign by default. It covers all `x-amz-*`
//! headers, but only some query parameters.

use super::{SKEW_S_MAX, expired, joined, mismatch, now_s, skewed};
use crate::describe::value;
use crate::operations::OVERRIDES;
use crate::target::Target;
use http::request::Parts;
use ring::hmac;
use s3s::{S3Result, s3_error};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc2822;

/// The parameters of supported operations that clients sign, besides `response-*`.
const SIGNED: [&str; 18] = [
    "acl",
    "cors",
    "delete",
    "lifecycle",
    "location",
    "notification",
    "object-lock",
    "partNumber",
    "policy",
    "replication",
    "tagging",
    "torrent",
    "uploadId",
    "uploads",
    "versionId",
    "versioning",
    "versions",
    "website",
];

/// What a request says about its signature.
pub struct Claim {
    pub access_key: String,
    signature: String,
    /// The `Date` header, or the URL's `Expires`.
    time: String,
}

impl Claim {
    /// Checks all that needs no secret.
    pub fn of(parts: &Parts, target: &Target, authorization: Option<&str>) -> S3Result<Claim> {
        // Otherwise a link could be turned into another operation. Both listings have the same right.
        let mut unsigned = crate::operations::selectors().filter(|name| {
            !SIGNED.contains(name) && *name != "list-type" && !name.starts_with("x-")
        });
        if let Some(name) = unsigned.find(|name| target.value(name).is_some()) {
            return Err(s3_error!(
                AccessDenied,
                "Signature Version 2 does not cover {name}: use version 4"
            ));
        }
        let Some(authorization) = authorization else {
            let field = |name| target.value(name).unwrap_or_default().to_string();
            if !field("Expires").parse::<i64>().is_ok_and(|until_s| now_s() <= until_s) {
                return Err(expired());
            }
            // A `+` that was not escaped has been decoded as a space.
            let signature = field("Signature").replace(' ', "+");
            return Ok(Claim {
                access_key: field("AWSAccessKeyId"),
                signature,
                time: field("Expires"),
            });
        };
        let pair = authorization.strip_prefix("AWS ").and_then(|rest| rest.split_once(':'));
        let (access_key, signature) = pair.ok_or_else(|| {
            s3_error!(InvalidArgument, "the Authorization header must be 'AWS KEY:SIGNATURE'")
        })?;
        let (own, date) = (value(&parts.headers, "x-amz-date"), value(&parts.headers, "date"));
        let time = own
            .as_ref()
            .or(date.as_ref())
            .and_then(|text| OffsetDateTime::parse(text, &Rfc2822).ok());
        let time = time.ok_or_else(|| {
            s3_error!(AccessDenied, "a signed request requires a valid Date or x-amz-date header")
        })?;
        if now_s().abs_diff(time.unix_timestamp()) > SKEW_S_MAX {
            return Err(skewed());
        }
        let time = date.filter(|_| own.is_none()).unwrap_or_default();
        Ok(Claim { access_key: access_key.into(), signature: signature.into(), time })
    }

    pub fn verify(&self, parts: &Parts, target: &Target, secret: &str) -> S3Result<()> {
        let header = |name: &str| joined(&parts.headers, name).unwrap_or_default();
        let mut lines = vec![
            parts.method.as_str().into(),
            header("content-md5"),
            header("content-type"),
            self.time.clone().into(),
        ];
        let mut names: Vec<&str> = parts.headers.keys().map(|name| name.as_str()).collect();
        names.sort_unstable();
        let own = names.into_iter().filter(|name| name.starts_with("x-amz-"));
        lines.extend(own.map(|name| [name.as_bytes(), b":", &header(name)].concat()));
        let is_signed = |name: &str| SIGNED.contains(&name) || OVERRIDES.contains(&name);
        let mut query: Vec<_> = target.query.iter().filter(|(name, _)| is_signed(name)).collect();
        query.sort();
        let mut rest = String::new();
        for (name, value) in query {
            // Values are signed unescaped, so one could stand in for the parameter after it.
            if value
                .split('&')
                .skip(1)
                .any(|next| is_signed(next.split('=').next().unwrap_or(next)))
            {
                return Err(mismatch());
            }
            let (before, between) =
                (if rest.is_empty() { '?' } else { '&' }, if value.is_empty() { "" } else { "=" });
            rest += &format!("{before}{name}{between}{value}");
        }
        let bucket = &target.bucket;
        let paths = match (target.key.is_empty() && !bucket.is_empty(), target.is_virtual_hosted) {
            // Clients differ in whether they sign the slash after a bucket.
            (true, _) => vec![format!("/{bucket}"), format!("/{bucket}/")],
            (false, true) => vec![format!("/{bucket}{}", parts.uri.path())],
            (false, false) => vec![parts.uri.path().into()],
        };
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
        let signature =
            base64_simd::STANDARD.decode_to_vec(&self.signature).map_err(|_| mismatch())?;
        let head = lines.join(&b'\n');
        let is_signed_with = |path: &String| {
            hmac::verify(
                &key,
                &[&head, &b"\n"[..], path.as_bytes(), rest.as_bytes()].concat(),
                &signature,
            )
            .is_ok()
        };
        if paths.iter().any(is_signed_with) { Ok(()) } else { Err(mismatch()) }
    }
}
