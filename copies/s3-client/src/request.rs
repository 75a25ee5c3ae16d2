//! Requests, and their signature.

use crate::Config;
use bytes::Bytes;
use nacre_sigv4::{CanonicalRequest, Credential};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::collections::BTreeMap;

#[derive(Clone)]
pub struct Request {
    pub(crate) method: &'static str,
    path: String,
    query: BTreeMap<String, String>,
    headers: BTreeMap<String, Vec<u8>>,
    pub(crate) body: Bytes,
}

/// Text for a query string.
pub fn escape(text: &str) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
    utf8_percent_encode(text, ESCAPED).collect()
}

impl Request {
    /// With an empty key, the request is about the bucket.
    pub fn new(method: &'static str, bucket: &str, key: &str) -> Request {
        let path = match key {
            "" => format!("/{}", escape(bucket)),
            _ => format!("/{}/{}", escape(bucket), escape(key).replace("%2F", "/")),
        };
        let (query, headers, body) = Default::default();
        Request { method, path, query, headers, body }
    }

    pub fn query(mut self, name: &str, value: &str) -> Request {
        self.query.insert(escape(name), escape(value));
        self
    }

    pub fn header(mut self, name: &str, value: impl AsRef<[u8]>) -> Request {
        self.headers.insert(name.to_ascii_lowercase(), value.as_ref().into());
        self
    }

    /// Also sets `Content-MD5`, which many operations and all locked buckets require.
    pub fn body(self, body: impl Into<Bytes>) -> Request {
        let (body, mut md5): (Bytes, _) = (body.into(), nacre_md5::Md5::default());
        md5.update(&body);
        Request { body, ..self }.md5(&md5.finalize())
    }

    /// Has the store check the content against this digest.
    pub fn md5(self, digest: &[u8]) -> Request {
        self.header("content-md5", base64_simd::STANDARD.encode_to_string(digest))
    }

    /// Signs all headers. `payload` is the body's SHA-256, or `UNSIGNED-PAYLOAD`.
    pub(crate) fn sign(&self, config: &Config, payload: &str) -> http::request::Builder {
        let time = nacre_sigv4::now();
        let host = config.endpoint.rsplit('/').next().unwrap_or_default();
        let mut headers = self.headers.clone();
        let own = [("host", host), ("x-amz-date", &*time), ("x-amz-content-sha256", payload)];
        let token = config.session_token.as_deref().map(|token| ("x-amz-security-token", token));
        for (name, value) in own.into_iter().chain(token) {
            headers.insert(name.into(), value.into());
        }

        let query = self.query.iter().map(|(name, value)| format!("{name}={value}"));
        let query = query.collect::<Vec<_>>().join("&");
        let signed: Vec<_> = headers.iter().map(|(name, value)| (&name[..], &value[..])).collect();
        let canonical = CanonicalRequest {
            time: &time,
            method: self.method,
            path: &self.path,
            query: &query,
            headers: &signed,
            body_hash: payload,
        };
        let credential = Credential {
            access_key: &config.access_key,
            day: &time[..8],
            region: &config.region,
            service: "s3",
        };
        let authorization = canonical.authorization(&credential, &config.secret_key);
        headers.insert("authorization".into(), authorization.into());

        let uri = format!("{}{}?{query}", config.endpoint, self.path);
        let request = http::Request::builder().method(self.method).uri(uri.trim_end_matches('?'));
        headers.into_iter().fold(request, |request, (name, value)| request.header(name, value))
    }
}
