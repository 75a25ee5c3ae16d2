//! AWS Signature Version 4, for those who sign a request and those who verify one.
//!
//! ```text
//! request --> canonical request --SHA-256--> string to sign --HMAC--> signature
//! secret  --HMAC of day, region and service--> signing key ----^
//! ```
//!
//! This crate is internal: its items can change in any release.

use data_encoding::HEXLOWER;
use ring::{digest, hmac};
use std::fmt;
use time::OffsetDateTime;
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;

pub const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// Stands in for the hash of a body that the signature does not cover.
pub const UNSIGNED: &str = "UNSIGNED-PAYLOAD";
/// The format of `x-amz-date`.
pub const DATE: &[BorrowedFormatItem<'_>] =
    format_description!("[year][month][day]T[hour][minute][second]Z");

/// The current time in the format [`DATE`].
pub fn now() -> String {
    OffsetDateTime::now_utc().format(DATE).expect("the time has all components of the format")
}

/// The SHA-256 in lower-case hexadecimal digits.
pub fn sha256(bytes: &[u8]) -> String {
    HEXLOWER.encode(digest::digest(&digest::SHA256, bytes).as_ref())
}

/// `KEY/DAY/REGION/SERVICE/aws4_request`. The region can be any text.
pub struct Credential<'a> {
    pub access_key: &'a str,
    /// The first eight characters of the request's time.
    pub day: &'a str,
    pub region: &'a str,
    pub service: &'a str,
}

impl<'a> Credential<'a> {
    /// Returns `None` if the text is malformed or names another service.
    pub fn parse(text: &'a str, service: &str) -> Option<Credential<'a>> {
        let (access_key, scope) = text.split_once('/')?;
        let (day, rest) = scope.split_once('/')?;
        let (region, named) = rest.strip_suffix("/aws4_request")?.rsplit_once('/')?;
        (named == service).then_some(Credential { access_key, day, region, service: named })
    }

    /// The credential without its access key.
    pub fn scope(&self) -> String {
        format!("{}/{}/{}/aws4_request", self.day, self.region, self.service)
    }

    pub fn signing_key(&self, secret: &str) -> hmac::Key {
        let first = hmac::Key::new(hmac::HMAC_SHA256, format!("AWS4{secret}").as_bytes());
        [self.day, self.region, self.service, "aws4_request"].iter().fold(first, |key, step| {
            hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&key, step.as_bytes()).as_ref())
        })
    }
}

impl fmt::Display for Credential<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.access_key, self.scope())
    }
}

/// The parts of a request that a signature covers.
pub struct CanonicalRequest<'a> {
    /// In the format [`DATE`].
    pub time: &'a str,
    pub method: &'a str,
    /// Escaped.
    pub path: &'a str,
    /// Escaped, and sorted by name.
    pub query: &'a str,
    /// Sorted by name.
    pub headers: &'a [(&'a str, &'a [u8])],
    /// The body's [`sha256`], or a word such as [`UNSIGNED`].
    pub body_hash: &'a str,
}

impl CanonicalRequest<'_> {
    fn signed_headers(&self) -> String {
        self.headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";")
    }

    pub fn string_to_sign(&self, credential: &Credential<'_>) -> String {
        let mut text = format!("{}\n{}\n{}\n", self.method, self.path, self.query).into_bytes();
        for (name, value) in self.headers {
            // Proxies may change the white space in a value, so a run of it counts as one space.
            let words: Vec<&[u8]> =
                value.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).collect();
            text.extend([name.as_bytes(), b":", &words.join(&b' '), b"\n"].concat());
        }
        text.extend(format!("\n{}\n{}", self.signed_headers(), self.body_hash).bytes());

        format!("{ALGORITHM}\n{}\n{}\n{}", self.time, credential.scope(), sha256(&text))
    }

    /// The signature in hexadecimal digits. A verifier must compare in constant time instead.
    pub fn sign(&self, credential: &Credential<'_>, secret: &str) -> String {
        let text = self.string_to_sign(credential);
        HEXLOWER.encode(hmac::sign(&credential.signing_key(secret), text.as_bytes()).as_ref())
    }

    /// The value of the `Authorization` header.
    pub fn authorization(&self, credential: &Credential<'_>, secret: &str) -> String {
        format!(
            "{ALGORITHM} Credential={credential}, SignedHeaders={}, Signature={}",
            self.signed_headers(),
            self.sign(credential, secret)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_gets_the_authorization_that_botocore_computes() {
        let text = "alice/20260102/eu-west-1/s3/aws4_request";
        let request = CanonicalRequest {
            time: "20260102T030405Z",
            method: "PUT",
            path: "/photos/a%20b",
            query: "partNumber=1&uploadId=x%2Fy",
            headers: &[
                ("host", b"127.0.0.1:7480"),
                ("x-amz-date", b"20260102T030405Z"),
                ("x-amz-meta-note", b" two \t words "),
            ],
            body_hash: &sha256(b"body"),
        };
        assert_eq!(
            request.authorization(&Credential::parse(text, "s3").unwrap(), "secret"),
            "AWS4-HMAC-SHA256 Credential=alice/20260102/eu-west-1/s3/aws4_request, \
             SignedHeaders=host;x-amz-date;x-amz-meta-note, \
             Signature=5d50cc5641c617d946010f08e1ef597a9c5706060628f7e9252a3d85f7bab326"
        );
    }

    #[test]
    fn a_credential_has_any_region_but_only_the_expected_service() {
        for region in ["", "us-east-1", "a/b"] {
            let text = format!("alice/20260102/{region}/s3/aws4_request");
            let credential = Credential::parse(&text, "s3").unwrap();
            assert_eq!(credential.region, region);
            assert_eq!(credential.to_string(), text);
            assert!(Credential::parse(&text, "iam").is_none());
        }
        for bad in ["", "alice/20260102/s3/aws4_request", "alice/20260102/us-east-1/s3"] {
            assert!(Credential::parse(bad, "s3").is_none(), "{bad}");
        }
    }
}
