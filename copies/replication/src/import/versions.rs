//! Makes the versions of one key match the source's. It leaves alone what clients wrote here.

use super::Import;
use super::source::VERSIONS_MAX;
use crate::listing::Items;
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures_util::stream;
use nacre_bucket::{Extra, unhex};
use nacre_index::{Amend, Delete, Deletion, Get, Listing, Lock, Retention, Tags, Target, Version};
use nacre_s3::archive::{Foreign, imported_from, with_acl};
use nacre_s3_client::{Entry, Reply, parse_time_ms};
use std::collections::{BTreeMap, BTreeSet};

/// The order in a version ID, if that is one of Nacre's.
fn nacre_order(entry: &Entry) -> Option<u64> {
    let order = u64::from_str_radix(&entry.version_id, 16).ok();
    order.filter(|order| entry.version_id.len() == 32 && (1..1 << 60).contains(order))
}

fn is_null(entry: &Entry) -> bool {
    matches!(&*entry.version_id, "" | "null")
}

/// A null version is replaced under the same ID, so its time and ETag identify it.
fn origin(entry: &Entry) -> String {
    match is_null(entry) {
        true => format!("null {} {}", entry.modified_ms, entry.etag),
        false => entry.version_id.clone(),
    }
}

fn lock(head: &Reply) -> Result<Option<Lock>> {
    let retention = match head.header("x-amz-object-lock-mode") {
        None | Some("") => Retention::None,
        Some("GOVERNANCE") => Retention::Governance,
        Some("COMPLIANCE") => Retention::Compliance,
        Some(other) => anyhow::bail!("the retention mode {other:?} is not known"),
    };
    let until = head.header("x-amz-object-lock-retain-until-date").unwrap_or_default();
    let lock = Lock {
        retention: retention as i32,
        until_ms: if retention == Retention::None { 0 } else { parse_time_ms(until)? },
        hold: head.header("x-amz-object-lock-legal-hold") == Some("ON"),
    };
    Ok(Some(lock).filter(|lock| *lock != Lock::default()))
}

/// The versions that a key has here.
#[derive(Default)]
struct Local {
    orders: BTreeSet<u64>,
    /// Orders by origin.
    imported: BTreeMap<String, u64>,
    /// The order of the null version if that was imported, and otherwise 0.
    replaceable: u64,
}

impl Import {
    async fn stored(&self, key: &str, order: u64) -> Result<Version> {
        let key = key.to_string().into();
        let get = Get { key, version: Some(order), head: true, condition: None };
        Ok(self.bucket.get(get).await?.version)
    }

    async fn local(&self, key: &str) -> Result<Local> {
        let mut local = Local::default();
        let mut items = Items::new(&self.bucket, Listing::Versions, key, "");
        while let Some(item) = items.next_if(|name| name == key.as_bytes()).await? {
            ensure!(local.orders.len() < 2 * VERSIONS_MAX, "it has too many versions here");
            local.orders.insert(item.order);
            if let Some(origin) = imported_from(&self.stored(key, item.order).await?) {
                local.imported.insert(origin, item.order);
                if item.null {
                    local.replaceable = item.order;
                }
            }
        }
        Ok(local)
    }

    pub(super) async fn key(&self, key: &str, mut entries: Vec<Entry>) -> Result<()> {
        // Stores list the newest first, which decides among versions of the same second.
        entries.reverse();
        entries.sort_by_key(|entry| (entry.is_latest, entry.modified_ms, nacre_order(entry)));
        let (mut local, mut order, mut is_complete) = (self.local(key).await?, 0, true);
        let now_ms = self.bucket.store().pool().cluster().wall_ms();
        for entry in &entries {
            let same_id = nacre_order(entry).filter(|order| local.orders.contains(order));
            let result = if let Some(known) = local.imported.remove(&origin(entry)).or(same_id) {
                order = order.max(known);
                self.update(entry, known).await
            } else {
                let by_time = entry.modified_ms.min(now_ms) * 1000;
                order = nacre_order(entry).unwrap_or(by_time).max(order + 1);
                while local.orders.contains(&order) {
                    order += 1;
                }
                if is_null(entry) {
                    local.imported.retain(|_, order| *order != local.replaceable);
                }
                self.copy(entry, order, local.replaceable).await
            };
            is_complete &= result.is_ok();
            self.tolerate(key, result).await?;
        }
        // An old version is better than none, so it stays until its successor is here.
        for order in local.imported.into_values().filter(|_| is_complete) {
            self.remove(key, order).await?;
        }
        Ok(())
    }

    async fn remove(&self, key: &str, order: u64) -> Result<()> {
        if !self.args.delete {
            self.omit("deletions at the source, which need --delete", key);
            return Ok(());
        }
        let target = Target { key: key.to_string().into(), version: Some(order), condition: None };
        let deleted = self.bucket.delete_one(target, Delete::default()).await?;
        ensure!(deleted.outcome != Deletion::Locked, "a version that the source deleted is locked");
        self.report.borrow_mut().deleted += 1;
        Ok(())
    }

    async fn describe(&self, entry: &Entry) -> Result<Foreign> {
        let (mut foreign, head) = (Foreign::default(), self.source.head(entry).await?);
        if self.bucket.record.setting("object-lock").is_some() {
            self.source.check_lock_rights(entry).await?;
        }
        foreign.version.lock = lock(&head)?;
        foreign.version.object.tags = self.source.tags(entry).await?;
        foreign.acl = self.acl(self.source.request("GET", entry), &entry.key).await?;
        foreign.headers = head.headers;
        Ok(foreign)
    }

    async fn update(&self, entry: &Entry, order: u64) -> Result<()> {
        let mut amend = Amend::default();
        if !entry.is_marker && !self.args.skip_existing {
            let Foreign { version: new, acl, .. } = self.describe(entry).await?;
            let old = self.stored(&entry.key, order).await?;
            amend.tags =
                Some(Tags { tags: new.object.tags }).filter(|it| it.tags != old.object.tags);
            if new.lock != old.lock {
                let lock = new.lock.unwrap_or_default();
                (amend.retention, amend.hold, amend.bypass) = (Some(lock), Some(lock.hold), true);
            }
            if acl != Extra::of(&old.object).acl {
                amend.extra = Some(with_acl(&old, acl)?);
            }
        }
        if amend == Amend::default() {
            self.report.borrow_mut().unchanged += 1;
            return Ok(());
        }
        let amend = Amend { key: entry.key.clone().into(), version: Some(order), ..amend };
        self.bucket.amend(amend).await.context("cannot change its tags, lock or ACL")?;
        self.report.borrow_mut().updated += 1;
        Ok(())
    }

    async fn copy(&self, entry: &Entry, order: u64, replaces: u64) -> Result<()> {
        let mut foreign =
            if entry.is_marker { Foreign::default() } else { self.describe(entry).await? };
        (foreign.origin, foreign.replaces) = (origin(entry), replaces);
        foreign.part_sizes = self.source.part_sizes(entry).await?;
        let version = &mut foreign.version;
        (version.order, version.modified_ms) = (order, entry.modified_ms);
        (version.null, version.marker) = (is_null(entry), entry.is_marker);
        version.object.size = entry.size;
        // Other ETags need not follow from the content. MinIO's random ones claim one part.
        let is_checked = !foreign.headers.contains_key("x-amz-server-side-encryption")
            && (unhex(&entry.etag).is_some() || foreign.part_sizes.len() > 1);
        if is_checked {
            version.object.etag = entry.etag.clone().into();
        }
        let download = self.source.client.download(self.source.request("GET", entry), &entry.etag);
        let content = stream::try_unfold(download, |mut download| async move {
            let bytes = if entry.is_marker { Ok(None) } else { download.next().await };
            let bytes = bytes.map_err(std::io::Error::other)?;
            (self.progress)(bytes.as_ref().map_or(0, Bytes::len) as u64);
            Ok(bytes.map(|bytes| (bytes, download)))
        });
        let key = entry.key.clone().into();
        for note in self.archive.import(&self.bucket, &key, foreign, content).await? {
            self.omit(&note, &entry.key);
        }
        if !is_checked
            && !entry.is_marker
            && self.stored(&entry.key, order).await?.object.etag != entry.etag
        {
            self.omit("ETags", &entry.key);
        }
        if !is_null(entry) && nacre_order(entry) != Some(order) {
            self.omit("version IDs", &entry.key);
        }
        let report = &mut *self.report.borrow_mut();
        (report.copied, report.bytes) = (report.copied + 1, report.bytes + entry.size);
        Ok(())
    }
}
