//! What is known of an object beside its content: from a request's fields to the record that the
//! range keeps, and back to a response's fields.

use crate::version;
use bytes::Bytes;
use http::HeaderMap;
use nacre_index::{Field, Object};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::dto::Metadata;
use s3s::{S3Result, s3_error};

/// Names and values of users' own metadata, as in S3.
const METADATA_BYTES_MAX: usize = 2 << 10;
/// Most tags of one object, as in S3.
pub const TAGS_MAX: usize = 10;
const META: &str = "x-amz-meta-";
/// S3's names. An object keeps the name, and is stored like all others.
const CLASSES: &str =
    "DEEP_ARCHIVE GLACIER GLACIER_IR INTELLIGENT_TIERING ONEZONE_IA REDUCED_REDUNDANCY STANDARD_IA";
pub const REDIRECT: &str = "x-amz-website-redirect-location";
/// Headers that are stored with an object and returned byte for byte.
pub const STORED_HEADERS: [&str; 7] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    REDIRECT,
];

/// A request header as text.
pub fn value(headers: &HeaderMap, name: &str) -> Option<String> {
    headers.get(name).map(|value| text(value.as_bytes()))
}

pub fn field(name: impl Into<String>, value: impl Into<Bytes>) -> Field {
    Field { name: Bytes::from(name.into()), value: value.into() }
}

/// The record of a new object, but for size, ETag, checksum, and whose it is.
pub fn object(sent: &HeaderMap, metadata: Option<Metadata>) -> S3Result<Object> {
    let metadata = metadata.unwrap_or_default();
    let bytes = metadata.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
    if bytes > METADATA_BYTES_MAX {
        return Err(s3_error!(
            MetadataTooLarge,
            "the user metadata has {bytes} bytes; the limit is 2 KiB"
        ));
    }
    let class =
        value(sent, "x-amz-storage-class").filter(|class| class != "STANDARD").unwrap_or_default();
    check_class(&class)?;
    let stored = |name: &str| match (name, sent.get(name)?.as_bytes()) {
        ("content-encoding", value) => Some(field(name, without_framing(&text(value))?)),
        (_, value) => Some(field(name, value.to_vec())),
    };
    let own = |(name, value): (String, String)| field(format!("{META}{name}"), value);
    let mut headers: Vec<Field> = STORED_HEADERS.into_iter().filter_map(stored).collect();
    headers.extend(metadata.into_iter().map(own));
    headers.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(Object {
        class,
        headers,
        tags: tags_of_header(&value(sent, "x-amz-tagging").unwrap_or_default())?,
        ..Object::default()
    })
}

/// Refuses a storage class that S3 does not have.
pub fn check_class(class: &str) -> S3Result<()> {
    if !matches!(class, "" | "STANDARD") && !CLASSES.split(' ').any(|known| known == class) {
        return Err(s3_error!(
            InvalidStorageClass,
            "the storage class '{class}' does not exist: use STANDARD"
        ));
    }
    Ok(())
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
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');
    utf8_percent_encode(text, ESCAPED).collect()
}

/// Stored bytes as text for an answer; what is not UTF-8 is replaced.
pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The value of the field of that name.
pub fn stored<'a>(fields: &'a [Field], name: &str) -> Option<&'a Bytes> {
    fields.iter().find(|field| field.name == name).map(|field| &field.value)
}

/// The storage class of an object, from its record's.
pub fn class(stored: &str) -> String {
    if stored.is_empty() { "STANDARD" } else { stored }.into()
}

/// The user's own metadata of an object, by names without `x-amz-meta-`; `None` if it has none.
pub fn metadata(object: &Object) -> Option<Metadata> {
    let own = object.headers.iter().filter_map(|field| {
        let name = field.name.strip_prefix(META.as_bytes())?;
        Some((text(name), text(&field.value)))
    });
    Some(own.collect::<Metadata>()).filter(|metadata| !metadata.is_empty())
}

/// Of a version that a request names.
pub fn wanted(id: Option<&str>) -> S3Result<Option<u64>> {
    id.filter(|id| !id.is_empty()).map(version::parse).transpose()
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
