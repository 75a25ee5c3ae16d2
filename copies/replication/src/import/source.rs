//! The bucket in the other store.

use anyhow::{Context as _, Result, ensure};
use nacre_index::{Field, Versioning};
use nacre_s3_client::{Client, Element, Entry, Error, Reply, Request, VersionMarker};
use std::cell::Cell;
use std::collections::BTreeMap;

/// The versions of one key are compared in memory.
pub const VERSIONS_MAX: usize = 100_000;
const PARTS_MAX: u64 = 10_000;

pub struct Source {
    pub client: Client,
    pub bucket: String,
    pub versioning: Versioning,
    reads_locks: Cell<bool>,
}

/// Whether the store does not have the feature at all.
pub fn is_unsupported(error: &Error) -> bool {
    matches!(error.status(), Some(405 | 501))
}

/// A listing in batches, each of which has all versions of its keys.
pub struct Keys<'a> {
    source: &'a Source,
    prefix: &'a str,
    after: Option<VersionMarker>,
    incomplete: Option<(String, Vec<Entry>)>,
    has_ended: bool,
}

impl Keys<'_> {
    pub async fn next(&mut self) -> Result<Option<BTreeMap<String, Vec<Entry>>>> {
        if self.has_ended {
            return Ok(None);
        }
        let (Source { client, bucket, versioning, .. }, after) = (self.source, self.after.as_ref());
        let (entries, next) = if *versioning == Versioning::Off {
            let page = client.list(bucket, self.prefix, after.map(|(_, token)| &**token)).await?;
            (page.entries, page.next.map(|token| (String::new(), token)))
        } else {
            let page = client.list_versions(bucket, self.prefix, after).await?;
            (page.entries, page.next)
        };
        let mut keys: BTreeMap<_, _> = self.incomplete.take().into_iter().collect();
        for entry in entries {
            let all = keys.entry(entry.key.clone()).or_default();
            ensure!(all.len() < VERSIONS_MAX, "{:?} has over {VERSIONS_MAX} versions", entry.key);
            all.push(entry);
        }
        // MinIO appends its own state to the marker, which then names no key.
        self.incomplete = next.as_ref().and_then(|(key, _)| {
            keys.remove_entry(key.rsplit_once("[minio_cache:").map_or(&**key, |(key, _)| key))
                .or_else(|| keys.pop_last())
        });
        (self.has_ended, self.after) = (next.is_none(), next);
        Ok(Some(keys))
    }
}

impl Source {
    pub async fn open(client: Client, bucket: String) -> Result<Source> {
        let versioning = match client.versioning(&bucket).await {
            Err(error) if is_unsupported(&error) => Versioning::Off,
            status => match &*status.with_context(|| format!("cannot read bucket '{bucket}'"))? {
                "Enabled" => Versioning::Enabled,
                "Suspended" => Versioning::Suspended,
                _ => Versioning::Off,
            },
        };
        Ok(Source { client, bucket, versioning, reads_locks: Cell::new(false) })
    }

    pub fn keys<'a>(&'a self, prefix: &'a str) -> Keys<'a> {
        Keys { source: self, prefix, after: None, incomplete: None, has_ended: false }
    }

    pub async fn versions_of(&self, key: &str) -> Result<Vec<Entry>> {
        let mut listing = self.keys(key);
        while let Some(mut keys) = listing.next().await? {
            if !keys.is_empty() {
                return Ok(keys.remove(key).unwrap_or_default());
            }
        }
        Ok(Vec::new())
    }

    pub fn request(&self, method: &'static str, entry: &Entry) -> Request {
        let request = Request::new(method, &self.bucket, &entry.key);
        if entry.version_id.is_empty() {
            request
        } else {
            request.query("versionId", &entry.version_id)
        }
    }

    /// A setting of the bucket, if it has one.
    pub async fn setting(&self, parameter: &str) -> Result<Option<String>, Error> {
        let request = Request::new("GET", &self.bucket, "").query(parameter, "");
        let body = match self.client.send(&request).await {
            Err(error) if error.code() == "NoSuchBucket" => return Err(error),
            Err(error) if error.is_not_found() || is_unsupported(&error) => return Ok(None),
            reply => reply?.body,
        };
        // A store that does not know the parameter lists the bucket.
        let is_none = |root: Element| root.name == "ListBucketResult" || root.children.is_empty();
        let is_none =
            body.is_empty() || body.starts_with(b"<") && Element::parse(&body).is_ok_and(is_none);
        Ok((!is_none).then(|| String::from_utf8_lossy(&body).into()))
    }

    pub async fn head(&self, entry: &Entry) -> Result<Reply> {
        let request = self.request("HEAD", entry).header("x-amz-checksum-mode", "ENABLED");
        match self.client.send(&request).await {
            Err(error) if error.status() == Some(400) => {
                Err(error).context("it probably needs a customer-provided key (SSE-C)")
            }
            reply => Ok(reply?),
        }
    }

    /// `HeadObject` silently omits a lock that the key may not read.
    pub async fn check_lock_rights(&self, entry: &Entry) -> Result<()> {
        if self.reads_locks.get() {
            return Ok(());
        }
        for name in ["retention", "legal-hold"] {
            if let Err(error) = self.client.send(&self.request("GET", entry).query(name, "")).await
                && (error.status() == Some(403) || error.is_transient())
            {
                return Err(error).context("cannot read its lock");
            }
        }
        self.reads_locks.set(true);
        Ok(())
    }

    pub async fn tags(&self, entry: &Entry) -> Result<Vec<Field>> {
        let tagging = match self.client.send(&self.request("GET", entry).query("tagging", "")).await
        {
            Err(error) if is_unsupported(&error) || error.code() == "NoSuchTagSet" => {
                return Ok(Vec::new());
            }
            reply => reply?.xml("Tagging")?,
        };
        let tags = tagging.all("TagSet").flat_map(|set| set.all("Tag"));
        let pair = |tag: &Element| (tag.text_of("Key").into(), tag.text_of("Value").into());
        let sorted: BTreeMap<String, String> = tags.map(pair).collect();
        Ok(sorted
            .into_iter()
            .map(|(name, value)| Field { name: name.into(), value: value.into() })
            .collect())
    }

    /// The sizes of a multipart upload's parts, or none if the store does not reveal them.
    pub async fn part_sizes(&self, entry: &Entry) -> Result<Vec<u64>> {
        let count = entry.etag.split_once('-').and_then(|(_, count)| count.parse().ok());
        let mut sizes = Vec::new();
        for number in 1..=count.filter(|count| *count <= PARTS_MAX).unwrap_or(0) {
            let request = self.request("HEAD", entry).query("partNumber", &number.to_string());
            match self.client.send(&request).await {
                Err(error) if error.is_transient() => return Err(error.into()),
                Ok(part) if part.number("x-amz-mp-parts-count") == count => {
                    sizes.push(part.number("content-length").unwrap_or(0));
                }
                _ => return Ok(Vec::new()),
            }
        }
        let sum = sizes.iter().try_fold(0_u64, |sum, size| sum.checked_add(*size));
        Ok(if sum == Some(entry.size) { sizes } else { Vec::new() })
    }
}
