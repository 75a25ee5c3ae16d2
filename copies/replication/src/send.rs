//! Sends one version, or a change of its tags or lock, with S3's ordinary requests.

use crate::listing::text;
use crate::run::Run;
use anyhow::{Context as _, Result, ensure};
use futures_util::{TryStreamExt as _, stream};
use nacre_bucket::{Bucket, unhex};
use nacre_index::{Checksum, Field, LogEntry, Retention, SealedPart, Version};
use nacre_s3::archive::Saved;
use nacre_s3::replication::{CHANGED, REPLICA, Rule, Rules, is_replica, replica_header};
use nacre_s3_client::{Error, Reply, Request, back_off, element, escape};
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

/// Content up to this size is kept in memory, so that the client can retry it.
const BUFFERED_BYTES_MAX: u64 = 1 << 20;

pub struct Sender<'a> {
    pub run: &'a Run,
    pub bucket: &'a Bucket,
    pub rules: &'a Rules,
}

/// The mode and the end of a retention. A store refuses one that has ended.
fn retention(version: &Version) -> Option<(&'static str, String)> {
    let lock = version.lock?;
    let mode = match lock.retention() {
        Retention::None => return None,
        Retention::Governance => "GOVERNANCE",
        Retention::Compliance => "COMPLIANCE",
    };
    let until = OffsetDateTime::from_unix_timestamp((lock.until_ms / 1000) as i64).ok();
    let until = until.filter(|until| *until > OffsetDateTime::now_utc())?;
    Some((mode, until.format(&Rfc3339).ok()?))
}

/// The checksum that a client chose. Nacre adds CRC64NVME by itself, and older stores refuse it.
fn chosen(checksum: &Option<Checksum>) -> Option<&Checksum> {
    checksum.as_ref().filter(|checksum| checksum.algorithm != "crc64nvme")
}

/// User metadata is stored decoded, and travels as in RFC 2047.
fn header_value(Field { name, value }: &Field) -> Vec<u8> {
    if !name.starts_with(b"x-amz-meta-") || value.iter().all(|byte| matches!(byte, b' '..=b'~')) {
        return value.to_vec();
    }
    format!("=?UTF-8?B?{}?=", base64_simd::STANDARD.encode_to_string(value)).into()
}

/// Adds the headers of a request that creates the object.
fn describe(mut request: Request, saved: &Saved, rule: &Rule) -> Request {
    let (version, object) = (saved.version(), &saved.version().object);
    for field in &object.headers {
        request = request.header(&text(&field.name), header_value(field));
    }
    let tag = |tag: &Field| format!("{}={}", escape(&text(&tag.name)), escape(&text(&tag.value)));
    let (mode, until) = retention(version).unzip();
    let kms_key = rule.kms_key.clone().filter(|_| saved.encryption() == Some("aws:kms"));
    let headers = [
        ("tagging", Some(object.tags.iter().map(tag).collect::<Vec<_>>().join("&"))),
        ("storage-class", rule.class.clone().or(Some(object.class.clone()))),
        ("object-lock-mode", mode.map(String::from)),
        ("object-lock-retain-until-date", until),
        ("object-lock-legal-hold", version.lock.filter(|lock| lock.hold).map(|_| "ON".into())),
        ("server-side-encryption", saved.encryption().map(String::from)),
        ("server-side-encryption-aws-kms-key-id", kms_key),
    ];
    for (name, value) in headers {
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            request = request.header(&format!("x-amz-{name}"), value);
        }
    }
    request
}

/// The event, the query parameter and the document for each thing that can change in a version.
fn amendments(version: &Version) -> [(u32, &'static str, String); 3] {
    let tag = |Field { name, value }: &Field| {
        format!("<Tag>{}{}</Tag>", element("Key", &text(name)), element("Value", &text(value)))
    };
    let tags: String = version.object.tags.iter().map(tag).collect();
    let retention = retention(version).map_or(String::new(), |(mode, until)| {
        element("Mode", mode) + &element("RetainUntilDate", &until)
    });
    let hold = element("Status", if version.lock.is_some_and(|it| it.hold) { "ON" } else { "OFF" });
    [
        (LogEntry::TAGGED, "tagging", format!("<Tagging><TagSet>{tags}</TagSet></Tagging>")),
        (LogEntry::RETAINED, "retention", format!("<Retention>{retention}</Retention>")),
        (LogEntry::HELD, "legal-hold", format!("<LegalHold>{hold}</LegalHold>")),
    ]
}

impl Sender<'_> {
    fn request(&self, method: &'static str, key: &[u8]) -> Request {
        Request::new(method, &self.rules.bucket, &text(key))
    }

    /// A request that Nacre does not replicate further, and for which it keeps the ID and the time.
    fn stamped(&self, method: &'static str, key: &[u8], saved: &Saved) -> Request {
        self.request(method, key).header(REPLICA, replica_header(self.bucket, saved.version()))
    }

    /// Brings the destination up to date for an entry, and returns whether that took a request.
    pub async fn process(&self, entry: &LogEntry) -> Result<bool> {
        let (bucket, key) = (self.bucket, &entry.key);
        let logged = bucket.logged(key, entry.order).await?;
        let Some(saved) = self.run.archive.version(bucket, key, entry.order).await? else {
            return Ok(false);
        };
        let Some((rule, entry)) =
            self.rules.due(saved.version(), &logged).zip(logged.entry.as_ref())
        else {
            return self.complete(entry, String::new()).await.map(|()| false);
        };
        let own_id = format!("{:032x}", entry.order);
        let known = self.rules.copy_id(&logged);
        if known.is_some() || !entry.has(LogEntry::CREATED | LogEntry::ENQUEUED) {
            if self.amend(entry, &saved, known.unwrap_or(&own_id)).await? {
                self.complete(entry, String::new()).await?;
            }
            return Ok(true);
        }
        let id = self.create(key, &saved, rule).await?;
        let mut newest = None;
        if id == own_id {
            // Nacre keeps the tags and the lock of a version that an earlier attempt has created.
            if !self.amend(entry, &saved, &id).await? {
                return Ok(true);
            }
        } else {
            // This store orders versions by their arrival, so a newer one has to arrive again.
            let order = bucket.logged(key, entry.order).await?.newest_copied;
            if order > entry.order {
                bucket.enqueue(key, order).await?;
                newest = bucket.logged(key, order).await?.entry;
            }
        }
        self.complete(entry, self.rules.copy_name(&id)).await?;
        if let Some(newest) = newest {
            Box::pin(self.process(&newest)).await?;
        }
        Ok(true)
    }

    async fn complete(&self, entry: &LogEntry, copy: String) -> Result<()> {
        let mut entry = entry.clone();
        entry.failed = false;
        Ok(self.bucket.acknowledge(&entry, copy).await?)
    }

    /// The events for what a resync sends again: the locks, and tags that replace no others.
    async fn to_repeat(&self, entry: &LogEntry, version: &Version, id: &str) -> Result<u32> {
        let may_change = |rule: &Rule| rule.replica_changes || !is_replica(version);
        if !entry.has(LogEntry::ENQUEUED)
            || !self.rules.select(&entry.key, version).is_some_and(may_change)
        {
            return Ok(0);
        }
        let request = self.request("GET", &entry.key).query("tagging", "").query("versionId", id);
        let lacks_tags = !version.object.tags.is_empty()
            && match self.run.client.send(&request).await {
                // The key need not be able to read.
                Err(error) if !error.is_transient() => false,
                reply => reply?.xml("Tagging")?.text_of("TagSet/Tag/Key").is_empty(),
            };
        Ok(u32::from(lacks_tags) * LogEntry::TAGGED
            + u32::from(retention(version).is_some()) * LogEntry::RETAINED
            + u32::from(version.lock.is_some_and(|lock| lock.hold)) * LogEntry::HELD)
    }

    /// Whether the destination shows a retention that is at least as long and as strict.
    async fn is_retained(&self, key: &[u8], version: &Version, id: &str) -> Result<bool> {
        let Some((mode, until)) = retention(version) else { return Ok(true) };
        let request = self.request("GET", key).query("retention", "").query("versionId", id);
        let theirs = match self.run.client.send(&request).await {
            Err(error) if !error.is_transient() => return Ok(false),
            reply => reply?.xml("Retention")?,
        };
        let time = |text: &str| OffsetDateTime::parse(text, &Rfc3339).ok();
        Ok([mode, "COMPLIANCE"].contains(&theirs.text_of("Mode"))
            && time(theirs.text_of("RetainUntilDate")) >= time(&until))
    }

    /// Returns false if the other side has changed the version too, so that the entry must stay.
    async fn amend(&self, entry: &LogEntry, saved: &Saved, id: &str) -> Result<bool> {
        let repeated = self.to_repeat(entry, saved.version(), id).await?;
        let events = entry.events | repeated;
        if events & (LogEntry::TAGGED | LogEntry::RETAINED | LogEntry::HELD) == 0 {
            return Ok(true);
        }
        let (mut is_accepted, mut sent) = (true, Ok(()));
        let changed = amendments(saved.version()).into_iter().filter(|it| events & it.0 != 0);
        for (event, parameter, document) in changed {
            let request = self.stamped("PUT", &entry.key, saved);
            // What is only repeated yields to any change that the other side has yet to send.
            let sequence = if entry.has(event) { entry.sequence_of(event) } else { 0 };
            let request = request.header(CHANGED, sequence.to_string());
            let request = request.query(parameter, "").query("versionId", id).body(document);
            let mut reply = self.run.client.send(&request).await;
            if event == LogEntry::RETAINED && reply.as_ref().is_err_and(|it| !it.is_transient()) {
                if entry.has(event) {
                    // Only a shorter retention needs this right, which the key may lack on purpose.
                    let request = request.header("x-amz-bypass-governance-retention", "true");
                    reply = self.run.client.send(&request).await;
                } else if self.is_retained(&entry.key, saved.version(), id).await? {
                    continue;
                }
            }
            match reply {
                // The destination has deleted its copy, which is its own decision.
                Err(error) if matches!(error.code(), "NoSuchKey" | "NoSuchVersion") => {}
                Err(error) if error.code() == "PreconditionFailed" => is_accepted = false,
                // Refused tags must not keep a lock from arriving.
                Err(error) if !error.is_transient() => sent = Err(error),
                reply => drop(reply?),
            }
        }
        sent?;
        // Two changes that cross would swap the two sides' values, and neither is logged.
        let now = self.run.archive.version(self.bucket, &entry.key, entry.order).await?;
        let state = |it: &Saved| (it.version().object.tags.clone(), it.version().lock);
        Ok(is_accepted && now.is_none_or(|now| state(&now) == state(saved)))
    }

    /// Returns the version ID at the destination.
    async fn create(&self, key: &[u8], saved: &Saved, rule: &Rule) -> Result<String> {
        ensure!(
            !saved.needs_customer_key(),
            "an object with a customer-provided key (SSE-C) cannot be replicated: exclude it from \
             the rules, or delete this version"
        );
        let reply = if saved.version().marker {
            self.run.client.send(&self.stamped("DELETE", key, saved)).await?
        } else if saved.parts().is_empty() {
            let nacre_index::Object { size, etag, checksum, .. } = saved.version().object.clone();
            let whole = SealedPart { size, etag, checksum, ..SealedPart::default() };
            let request = describe(self.stamped("PUT", key, saved), saved, rule);
            self.put(request, saved, 0, &whole).await?
        } else {
            self.create_in_parts(key, saved, rule).await?
        };
        // A store may create no marker for a key that it does not have.
        let id = reply.header("x-amz-version-id").or(saved.version().marker.then_some("none"));
        // A resync sends a replica back to its original, which may be older than versioning.
        if id.is_none_or(|id| id == "null") && is_replica(saved.version()) {
            return Ok(format!("{:032x}", saved.version().order));
        }
        // MinIO keeps no versions of a folder marker.
        let is_folder = key.ends_with(b"/") && saved.version().object.size == 0;
        let id = id.filter(|id| *id != "null").or(is_folder.then_some("null"));
        Ok(id.context("the destination returned no version ID: enable its versioning")?.into())
    }

    async fn put(
        &self,
        request: Request,
        saved: &Saved,
        start: u64,
        part: &SealedPart,
    ) -> Result<Reply> {
        let mut retries = 0;
        loop {
            match self.put_once(request.clone(), saved, start, part).await {
                Err(error) if part.size > BUFFERED_BYTES_MAX => {
                    back_off(error.downcast::<Error>()?, &mut retries).await?
                }
                reply => return reply,
            }
        }
    }

    async fn put_once(
        &self,
        mut request: Request,
        saved: &Saved,
        start: u64,
        part: &SealedPart,
    ) -> Result<Reply> {
        if let Some(sum) = chosen(&part.checksum) {
            request = request.header(&format!("x-amz-checksum-{}", sum.algorithm), &sum.value);
        }
        let reader =
            self.run.archive.read_range(self.bucket, saved, start..start + part.size).await?;
        let content = stream::try_unfold(reader, |mut reader| async move {
            let bytes = reader.next().await.map_err(|error| Error::Invalid(error.to_string()))?;
            self.run.bytes.update(|sum| sum + bytes.as_ref().map_or(0, |it| it.len() as u64));
            Ok::<_, Error>(bytes.map(|bytes| (bytes, reader)))
        });
        if part.size <= BUFFERED_BYTES_MAX {
            let body = content.try_collect::<Vec<_>>().await?.concat();
            return Ok(self.run.client.send(&request.body(body)).await?);
        }
        if let Some(md5) = unhex(&text(&part.etag)) {
            request = request.md5(&md5);
        }
        Ok(self.run.client.upload(&request, part.size, content).await?)
    }

    /// The same parts give the same ETag.
    async fn create_in_parts(&self, key: &[u8], saved: &Saved, rule: &Rule) -> Result<Reply> {
        let mut request = describe(self.request("POST", key).query("uploads", ""), saved, rule);
        if let Some(sum) = chosen(&saved.version().object.checksum) {
            request = request.header("x-amz-checksum-algorithm", sum.algorithm.to_uppercase());
            if !sum.composite {
                request = request.header("x-amz-checksum-type", "FULL_OBJECT");
            }
        }
        let begun = self.run.client.send(&request).await?.xml("InitiateMultipartUploadResult")?;
        let id = begun.text_of("UploadId");
        ensure!(!id.is_empty(), "the destination returned no upload ID");
        let result = self.send_parts(key, saved, id).await;
        if result.is_err() {
            // The first error says more than one of this cleanup would.
            let _ = self.run.client.send(&self.request("DELETE", key).query("uploadId", id)).await;
        }
        result
    }

    async fn send_parts(&self, key: &[u8], saved: &Saved, id: &str) -> Result<Reply> {
        let (mut list, mut start) = (String::new(), 0);
        for (index, part) in saved.parts().iter().enumerate() {
            let number = (index + 1).to_string();
            let request =
                self.request("PUT", key).query("uploadId", id).query("partNumber", &number);
            let reply = self.put(request, saved, start, part).await?;
            let etag = element("ETag", reply.header("etag").unwrap_or_default());
            let sum = chosen(&part.checksum).map_or(String::new(), |sum| {
                element(&format!("Checksum{}", sum.algorithm.to_uppercase()), &text(&sum.value))
            });
            list += &format!("<Part>{}{etag}{sum}</Part>", element("PartNumber", &number));
            start += part.size;
        }
        let list = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>");
        let request = self.stamped("POST", key, saved).query("uploadId", id).body(list);
        let reply = self.run.client.send(&request).await?;
        reply.xml("CompleteMultipartUploadResult")?;
        Ok(reply)
    }
}
