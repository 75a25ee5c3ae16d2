//! What is known of an object beside its content: from a request's fields to the record that the
//! range keeps, and back to a response's fields.

use crate::version;
use bytes::Bytes;
use nacre_index::{Field, Object};
use s3s::dto::{Metadata, Timestamp, TimestampFormat};
use s3s::{S3Result, s3_error};

/// Names and values of users' own metadata, as in S3.
const METADATA_BYTES_MAX: usize = 2 << 10;
/// Most tags of one object, as in S3.
pub const TAGS_MAX: usize = 10;
const META: &str = "x-amz-meta-";

/// Of a request that makes an object. [`description`] fills it.
#[derive(Default)]
pub struct Description {
    pub metadata: Option<Metadata>,
    pub headers: Vec<(&'static str, Option<String>)>,
    pub expires: Option<Timestamp>,
    pub tagging: Option<String>,
    pub class: Option<String>,
    pub encryption: Encryption,
}

/// What a request says of how its object is encrypted.
#[derive(Default)]
pub struct Encryption {
    pub kind: Option<String>,
    /// The key itself comes with the request: its algorithm, the key, its digest.
    pub key_fields: [bool; 3],
    /// It names a key that others keep.
    pub names_key: bool,
}

impl Encryption {
    /// Refuses what makes no sense, and then the rest: nothing is stored plain that was to be
    /// encrypted.
    fn check(&self) -> S3Result<()> {
        let kind = self.kind.as_deref();
        let is_kms = kind.is_some_and(|kind| kind.starts_with("aws:kms"));
        let has_key = self.key_fields.contains(&true);
        if has_key && self.key_fields.contains(&false) {
            return Err(s3_error!(
                InvalidArgument,
                "SSE-C requires the customer algorithm, key and key MD5 together"
            ));
        }
        if has_key && kind.is_some() || self.names_key && !is_kms {
            return Err(s3_error!(InvalidArgument, "the server-side encryption headers conflict"));
        }
        if !matches!(kind, None | Some("AES256" | "aws:kms" | "aws:kms:dsse")) {
            return Err(s3_error!(InvalidArgument, "unknown server-side encryption algorithm"));
        }
        match has_key || kind.is_some() {
            true => Err(s3_error!(NotImplemented, "server-side encryption is not supported")),
            false => Ok(()),
        }
    }
}

/// The fields that all requests have which make objects.
macro_rules! description {
    ($input:expr) => {{
        let input = &mut $input;
        let encryption = $crate::describe::Encryption {
            kind: input.server_side_encryption.as_ref().map(|kind| kind.as_str().to_string()),
            key_fields: [
                input.sse_customer_algorithm.is_some(),
                input.sse_customer_key.is_some(),
                input.sse_customer_key_md5.is_some(),
            ],
            names_key: input.ssekms_key_id.is_some(),
        };
        $crate::describe::Description {
            metadata: input.metadata.take(),
            headers: vec![
                ("cache-control", input.cache_control.take()),
                ("content-disposition", input.content_disposition.take()),
                ("content-encoding", input.content_encoding.take()),
                ("content-language", input.content_language.take()),
                ("content-type", input.content_type.take()),
                ("x-amz-website-redirect-location", input.website_redirect_location.take()),
            ],
            expires: input.expires.take(),
            tagging: input.tagging.take(),
            class: input.storage_class.take().map(|class| class.as_str().to_string()),
            encryption,
        }
    }};
}
pub(crate) use description;

fn field(name: impl Into<String>, value: impl Into<String>) -> Field {
    Field { name: Bytes::from(name.into()), value: Bytes::from(value.into()) }
}

impl Description {
    /// The record, but for size, ETag, checksum, and whose it is.
    pub fn object(self) -> S3Result<Object> {
        self.encryption.check()?;
        let metadata = self.metadata.unwrap_or_default();
        let bytes = metadata.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
        if bytes > METADATA_BYTES_MAX {
            return Err(s3_error!(
                MetadataTooLarge,
                "the user metadata has {bytes} bytes; the limit is 2 KiB"
            ));
        }
        let mut headers = Vec::new();
        for (name, value) in self.headers {
            let value = match (name, value) {
                ("content-encoding", Some(value)) => without_framing(&value),
                (_, value) => value,
            };
            headers.extend(value.map(|value| field(name, value)));
        }
        if let Some(expires) = &self.expires {
            let mut text = Vec::new();
            let written = expires.format(TimestampFormat::HttpDate, &mut text);
            written.map_err(|_| {
                s3_error!(InvalidArgument, "the Expires header is not a valid date")
            })?;
            headers.push(field("expires", String::from_utf8_lossy(&text)));
        }
        let own = |(name, value): (&String, &String)| field(format!("{META}{name}"), value.clone());
        headers.extend(metadata.iter().map(own));
        headers.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Object {
            class: self.class.filter(|class| class != "STANDARD").unwrap_or_default(),
            headers,
            tags: self.tagging.map(|text| tags_of_header(&text)).transpose()?.unwrap_or_default(),
            ..Object::default()
        })
    }
}

/// `aws-chunked` says how a body was sent, not what it is.
fn without_framing(encoding: &str) -> Option<String> {
    let parts = encoding.split(',').map(str::trim).filter(|part| *part != "aws-chunked");
    Some(parts.collect::<Vec<_>>().join(", ")).filter(|text| !text.is_empty())
}

/// Reads `x-amz-tagging`, which has the form of a query string, into checked tags sorted by name.
pub fn tags_of_header(text: &str) -> S3Result<Vec<Field>> {
    let pairs = text.split('&').filter(|pair| !pair.is_empty());
    let tags = pairs.map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        Some((unescape(name)?, unescape(value)?))
    });
    let tags: Option<Vec<_>> = tags.collect();
    let malformed = || s3_error!(InvalidArgument, "x-amz-tagging is malformed");
    check_tags(tags.ok_or_else(malformed)?, TAGS_MAX)
}

/// Tags as the range keeps them, if S3 allows them.
pub fn check_tags(tags: Vec<(String, String)>, most: usize) -> S3Result<Vec<Field>> {
    let long = |(name, value): &(String, String)| {
        name.is_empty() || name.chars().count() > 128 || value.chars().count() > 256
    };
    let mut names: Vec<&String> = tags.iter().map(|(name, _)| name).collect();
    names.sort();
    if tags.len() > most {
        return Err(s3_error!(InvalidTag, "too many tags; the limit is {most}"));
    }
    if tags.iter().any(long) || names.windows(2).any(|two| two[0] == two[1]) {
        return Err(s3_error!(InvalidTag, "a tag is too long, or its key is empty or duplicated"));
    }
    let mut tags: Vec<Field> = tags.into_iter().map(|(name, value)| field(name, value)).collect();
    tags.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(tags)
}

/// Text from a query string.
pub fn unescape(text: &str) -> Option<String> {
    let (mut bytes, mut out) = (text.bytes(), Vec::new());
    while let Some(byte) = bytes.next() {
        out.push(match byte {
            b'+' => b' ',
            b'%' => {
                let digits = [bytes.next()?, bytes.next()?];
                let digits = std::str::from_utf8(&digits).ok()?;
                u8::from_str_radix(digits, 16).ok()?
            }
            byte => byte,
        });
    }
    String::from_utf8(out).ok()
}

/// Text for a query string or a path: the opposite.
pub fn escape(text: &str) -> String {
    let plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.~/".contains(byte);
    let escape = |byte: u8| match plain(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(escape).collect()
}

/// Stored bytes as text for an answer; what is not UTF-8 is replaced.
pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// What was said of an object with that header.
pub fn header(object: &Object, name: &str) -> Option<String> {
    object.headers.iter().find(|field| field.name == name).map(|field| text(&field.value))
}

/// The user's own metadata of an object, by names without `x-amz-meta-`; `None` if it has none.
pub fn metadata(object: &Object) -> Option<Metadata> {
    let own = object.headers.iter().filter_map(|field| {
        let name = field.name.strip_prefix(META.as_bytes())?;
        Some((text(name), text(&field.value)))
    });
    Some(own.collect::<Metadata>()).filter(|metadata| !metadata.is_empty())
}

/// The `Expires` header that an object was stored with, if it has one that reads as a date.
pub fn expires(object: &Object) -> Option<Timestamp> {
    Timestamp::parse(TimestampFormat::HttpDate, &header(object, "expires")?).ok()
}

/// The fields that all responses have which tell of a version.
macro_rules! described {
    ($kind:ident, $bucket:expr, $version:expr) => {{
        use $crate::describe::{expires, header, metadata, text};
        let (version, object) = (&$version, &$version.object);
        let retention = $crate::lock::shown(&version.lock);
        let holds = version.lock.map(|lock| if lock.hold { "ON" } else { "OFF" });
        $kind {
            object_lock_mode: retention
                .as_ref()
                .map(|(mode, _)| s3s::dto::ObjectLockMode::from_static(mode)),
            object_lock_retain_until_date: retention.map(|(_, until)| until),
            object_lock_legal_hold_status: holds
                .map(s3s::dto::ObjectLockLegalHoldStatus::from_static),
            accept_ranges: Some("bytes".into()),
            cache_control: header(object, "cache-control"),
            content_disposition: header(object, "content-disposition"),
            content_encoding: header(object, "content-encoding"),
            content_language: header(object, "content-language"),
            content_type: header(object, "content-type").or(Some("binary/octet-stream".into())),
            website_redirect_location: header(object, "x-amz-website-redirect-location"),
            expires: expires(object),
            metadata: metadata(object),
            e_tag: Some(s3s::dto::ETag::Strong(text(&object.etag))),
            last_modified: Some($crate::version::time(version.modified_ms)),
            storage_class: Some(object.class.clone())
                .filter(|class| !class.is_empty())
                .map(s3s::dto::StorageClass::from),
            version_id: $crate::version::told(
                $bucket.record.versioning,
                version.order,
                version.null,
            ),
            ..$kind::default()
        }
    }};
}
pub(crate) use described;

/// Of a version that a request names.
pub fn wanted(id: &Option<String>) -> S3Result<Option<u64>> {
    id.as_deref().filter(|id| !id.is_empty()).map(version::parse).transpose()
}

/// A key as the range has it.
pub fn key(key: &str) -> S3Result<Bytes> {
    match key.len() {
        0 => Err(s3_error!(InvalidArgument, "the object key must not be empty")),
        length if length > 1024 => {
            Err(s3_error!(KeyTooLongError, "the object key exceeds 1024 bytes"))
        }
        _ => Ok(Bytes::copy_from_slice(key.as_bytes())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn framing_is_not_kept_as_an_encoding() {
        assert_eq!(without_framing("aws-chunked"), None);
        assert_eq!(without_framing("aws-chunked, gzip").as_deref(), Some("gzip"));
        assert_eq!(without_framing("gzip").as_deref(), Some("gzip"));
        assert_eq!(without_framing("deflate, gzip").as_deref(), Some("deflate, gzip"));
    }

    #[test]
    fn tags_come_as_a_query() {
        let tags = tags_of_header("a=1&b+c=%C3%BC&d").unwrap();
        let pairs: Vec<_> = tags.iter().map(|tag| (text(&tag.name), text(&tag.value))).collect();
        let expected = [("a", "1"), ("b c", "ü"), ("d", "")];
        assert_eq!(pairs, expected.map(|(name, value)| (name.into(), value.into())));
        for bad in ["a=%f", "a=%ff", "=1", "a=1&a=2", &"x".repeat(129)] {
            assert!(tags_of_header(bad).is_err(), "{bad}");
        }
    }
}
