//! The common operations on objects and buckets.

use crate::client::check_start;
use crate::{Client, Element, Error, Request, Result, element};
use bytes::Bytes;
use std::ops::Range;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

/// An object, a version or a delete marker in a listing.
#[derive(Clone, Debug)]
pub struct Entry {
    pub key: String,
    pub size: u64,
    /// Without quotes.
    pub etag: String,
    pub modified_ms: u64,
    /// Empty in a listing of objects.
    pub version_id: String,
    pub is_latest: bool,
    pub is_marker: bool,
}

pub struct Page<T = String> {
    pub entries: Vec<Entry>,
    /// Where the listing continues.
    pub next: Option<T>,
}

/// A key and a version ID.
pub type VersionMarker = (String, String);

/// Reads a time in RFC 3339.
pub fn parse_time_ms(text: &str) -> Result<u64> {
    let time = OffsetDateTime::parse(text, &Rfc3339).map_err(|_| lacks("time"))?;
    Ok(u64::try_from(time.unix_timestamp_nanos() / 1_000_000).unwrap_or(0))
}

fn lacks(what: &str) -> Error {
    Error::Malformed(format!("it lacks a valid {what}"))
}

fn decode_key(listing: &Element, text: &str) -> Result<String> {
    if listing.text_of("EncodingType") != "url" {
        return Ok(text.into());
    }
    let bytes = percent_encoding::percent_decode_str(&text.replace('+', " ")).collect();
    String::from_utf8(bytes).map_err(|_| lacks("key"))
}

fn entry(listing: &Element, item: &Element) -> Result<Entry> {
    let is_marker = item.name == "DeleteMarker";
    Ok(Entry {
        key: decode_key(listing, item.text_of("Key"))?,
        size: if is_marker {
            0
        } else {
            item.text_of("Size").parse().map_err(|_| lacks("size"))?
        },
        etag: item.text_of("ETag").trim_matches('"').into(),
        modified_ms: parse_time_ms(item.text_of("LastModified"))?,
        version_id: item.text_of("VersionId").into(),
        is_latest: item.text_of("IsLatest") == "true",
        is_marker,
    })
}

fn page<T>(listing: &Element, next: T, advances: bool) -> Result<Page<T>> {
    let is_truncated = listing.text_of("IsTruncated") == "true";
    if is_truncated && !advances {
        return Err(lacks("marker for the next page"));
    }
    let is_item = |item: &&Element| matches!(&*item.name, "Contents" | "Version" | "DeleteMarker");
    let entries = listing.children.iter().filter(is_item).map(|item| entry(listing, item));
    Ok(Page { entries: entries.collect::<Result<_>>()?, next: is_truncated.then_some(next) })
}

fn listing(bucket: &str, prefix: &str) -> Request {
    Request::new("GET", bucket, "").query("encoding-type", "url").query("prefix", prefix)
}

impl Client {
    /// Reads an object of at most `bytes_max`, or all of a range.
    pub async fn get(
        &self,
        bucket: &str,
        key: &str,
        range: Option<Range<u64>>,
        bytes_max: usize,
    ) -> Result<Bytes> {
        let request = Request::new("GET", bucket, key);
        let Range { start, end } = match range {
            None => return Ok(self.fetch(&request, bytes_max).await?.body),
            Some(range) if range.is_empty() => return Ok(Bytes::new()),
            Some(range) => range,
        };
        let request = request.header("range", format!("bytes={start}-{}", end - 1));
        let reply = self.fetch(&request, bytes_max).await?;
        check_start(&reply.headers, start)?;
        match reply.body.len() as u64 == end - start {
            true => Ok(reply.body),
            false => Err(Error::Malformed(format!("it is not bytes {start} to {end} of {key}"))),
        }
    }

    pub async fn put(&self, bucket: &str, key: &str, content: Bytes) -> Result<()> {
        self.send(&Request::new("PUT", bucket, key).body(content)).await.map(drop)
    }

    /// `None` if the object does not exist.
    pub async fn size(&self, bucket: &str, key: &str) -> Result<Option<u64>> {
        match self.send(&Request::new("HEAD", bucket, key)).await {
            Err(error) if error.is_not_found() => Ok(None),
            reply => reply?.number("content-length").map(Some).ok_or_else(|| lacks("size")),
        }
    }

    /// Succeeds also if the object does not exist.
    pub async fn delete(&self, bucket: &str, key: &str) -> Result<()> {
        match self.send(&Request::new("DELETE", bucket, key)).await {
            Err(error) if error.code() == "NoSuchKey" => Ok(()),
            reply => reply.map(drop),
        }
    }

    /// Lists current objects. `token` is the previous page's `next`.
    pub async fn list(&self, bucket: &str, prefix: &str, token: Option<&str>) -> Result<Page> {
        let mut request = listing(bucket, prefix).query("list-type", "2");
        if let Some(token) = token {
            request = request.query("continuation-token", token);
        }
        let listing = self.send(&request).await?.xml("ListBucketResult")?;
        let next = listing.text_of("NextContinuationToken");
        page(&listing, next.into(), !next.is_empty() && Some(next) != token)
    }

    /// Lists versions and delete markers. Some stores put all markers of a page together.
    pub async fn list_versions(
        &self,
        bucket: &str,
        prefix: &str,
        after: Option<&VersionMarker>,
    ) -> Result<Page<VersionMarker>> {
        let mut request = listing(bucket, prefix).query("versions", "");
        if let Some((key, id)) = after {
            request = request.query("key-marker", key);
            if !id.is_empty() {
                request = request.query("version-id-marker", id);
            }
        }
        let listing = self.send(&request).await?.xml("ListVersionsResult")?;
        let key = next_key(&listing)?;
        let next = (key, listing.text_of("NextVersionIdMarker").to_string());
        let advances = !next.0.is_empty() && Some(&next) != after;
        page(&listing, next, advances)
    }

    /// `Enabled`, `Suspended`, or empty if the bucket never kept versions.
    pub async fn versioning(&self, bucket: &str) -> Result<String> {
        let reply = self.send(&Request::new("GET", bucket, "").query("versioning", "")).await?;
        Ok(reply.xml("VersioningConfiguration")?.text_of("Status").into())
    }

    /// Creates the bucket if the store says that it does not exist.
    pub async fn ensure_bucket(&self, bucket: &str) -> Result<()> {
        match self.send(&Request::new("HEAD", bucket, "")).await {
            Err(error) if error.is_not_found() => {}
            // The key may be limited to a prefix. If it is wrong, the next request says why.
            Err(error) if matches!(error.status(), Some(400 | 403)) => return Ok(()),
            reply => return reply.map(drop),
        }
        let mut request = Request::new("PUT", bucket, "");
        if self.region() != "us-east-1" {
            let place = element("LocationConstraint", self.region());
            let root = "CreateBucketConfiguration";
            request = request.body(format!("<{root}>{place}</{root}>"));
        }
        match self.send(&request).await {
            Err(error) if error.code() == "BucketAlreadyOwnedByYou" => Ok(()),
            reply => reply.map(drop),
        }
    }
}

/// Older releases of Ceph encode the keys of a page, but not this marker.
fn next_key(listing: &Element) -> Result<String> {
    let marker = listing.text_of("NextKeyMarker");
    let entries = listing.all("Version").chain(listing.all("DeleteMarker"));
    let keys = entries.filter_map(|entry| decode_key(listing, entry.text_of("Key")).ok());
    keys.max().filter(|last| last == marker).map_or_else(|| decode_key(listing, marker), Ok)
}

#[test]
fn a_marker_is_understood_whether_it_is_encoded_or_not() {
    for marker in ["a%3Ab", "a%253Ab"] {
        let text = format!(
            "<R><EncodingType>url</EncodingType><NextKeyMarker>{marker}</NextKeyMarker>\
             <Version><Key>a%253Ab</Key></Version></R>"
        );
        assert_eq!(next_key(&Element::parse(text.as_bytes()).unwrap()).unwrap(), "a%3Ab");
    }
}
