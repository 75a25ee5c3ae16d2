//! A bucket in a backup: `bucket.json`, and pages with all versions. A bucket has no snapshots, so
//! each key is saved as it is when the listing reaches it.

use crate::backup::Saved;
use crate::pages::{Entry, OBJECTS_AT_ONCE, PageReader, PageWriter};
use crate::repository::{ChunkWriter, now_ns};
use crate::restore::Exists;
use crate::session::Session;
use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use nacre_bucket::{Bucket, Calendar, DAY, Error, LIFECYCLE, Store, hex};
use nacre_client::{Cluster, if_found};
use nacre_index::{Field, Get, Item, List, Listing, NULL, Reason};
use nacre_restic::Id;
use nacre_restic::text::base64;
use nacre_s3::archive::Archive;
use serde::{Deserialize, Serialize};

const RECORD: &str = "bucket.json";
/// [`Archive::begin_bucket`] gives a bucket this owner.
const UNFINISHED_OWNER: &str = "(restoring)";
/// How often an object may be replaced between two reads of its record.
const ATTEMPTS_MAX: usize = 50;

#[derive(Serialize, Deserialize)]
struct Record {
    id: String,
    #[serde(with = "base64")]
    settings: Vec<u8>,
}

/// `None` if the pool has never had S3 data. Opening a store would create one.
pub async fn existing_store(cluster: &Cluster, pool: &str) -> Result<Option<Store>> {
    let pool = cluster.pool(pool).await?;
    for first_range in ["names.0", "users.0", "keys.0"] {
        if if_found(pool.object(first_range).stat().await)?.is_none() {
            return Ok(None);
        }
    }
    Ok(Some(Store::open(pool).await?))
}

/// Opens or creates a store for writing.
pub async fn writable_store(cluster: &Cluster, pool: &str) -> Result<Store> {
    let store = Store::open(cluster.pool(pool).await?).await?;
    nacre_s3::Server::spawn_deferred_work(store.clone());
    Ok(store)
}

async fn find(store: &Store, name: &str) -> Result<Option<Bucket>> {
    match store.bucket(name).await {
        Err(Error::NoBucket(_)) => Ok(None),
        found => Ok(Some(found?).filter(|bucket| bucket.record.owner != UNFINISHED_OWNER)),
    }
}

struct Transfer<'a> {
    session: &'a Session,
    archive: Archive,
    bucket: Bucket,
}

pub async fn save(
    session: &Session,
    pool: &str,
    name: &str,
    mut base: Option<Id>,
) -> Result<Saved> {
    let store = existing_store(&session.cluster, pool).await?.context("its pool has no buckets")?;
    let Some(bucket) = find(&store, name).await? else { return Ok(Err("it does not exist")) };
    let (repository, archive) = (&session.repository, Archive::new(store));
    let record = Record { id: hex(&bucket.record.id), settings: archive.settings(&bucket).await? };
    if let Some(tree) = base {
        let old: Record = repository.load_json(tree, RECORD).await?;
        base = base.filter(|_| old.id == record.id);
    }
    let uploads = List { listing: Listing::Uploads as i32, max: 1, ..List::default() };
    if !bucket.list(uploads).await?.items.is_empty() {
        session.note(format!("the unfinished uploads of bucket:{pool}/{name} are not backed up"));
    }
    let pages = Transfer { session, archive, bucket }.save_all(base).await?;
    let mut nodes = pages.finish(repository).await?;
    nodes.push(repository.save_json(RECORD, &record).await?);
    repository.save_tree(nodes).await.map(Ok)
}

pub async fn restore(session: &Session, tree: Id, pool: &str, name: &str) -> Result<()> {
    let record: Record = session.repository.load_json(tree, RECORD).await?;
    let store = writable_store(&session.cluster, pool).await?;
    ensure!(find(&store, name).await?.is_none(), Exists);
    let archive = Archive::new(store);
    let bucket = archive.begin_bucket(name, &record.settings, &tree.to_string()).await?;
    let transfer = Transfer { session, archive, bucket };
    let mut pages = PageReader::open(&session.repository, Some(tree)).await?;
    while let Some(page) = pages.next_page().await? {
        let entries = stream::iter(&page).map(Ok);
        entries.try_for_each_concurrent(OBJECTS_AT_ONCE, |entry| transfer.put(entry)).await?;
    }
    for note in transfer.archive.finish_bucket(&transfer.bucket, &record.settings).await? {
        session.note(format!("bucket:{pool}/{name}: {note}"));
    }
    Ok(())
}

pub async fn restore_one(session: &Session, pool: &str, name: &str, entry: &Entry) -> Result<()> {
    let store = writable_store(&session.cluster, pool).await?;
    let (bucket, key) = (store.bucket(name).await?, Bytes::from(entry.key.clone()));
    ensure!(bucket.head(&key).await?.is_none(), Exists);
    check_lifecycle(session, &store, &bucket, entry).await?;
    let transfer = Transfer { session, archive: Archive::new(store), bucket };
    transfer.put(entry).await?;
    let is_current = transfer.bucket.head(&key).await?.is_some();
    ensure!(is_current, "the version is there, but a newer delete marker hides it: delete that");
    Ok(())
}

fn tag_text(tag: &Field) -> [String; 2] {
    [&tag.name, &tag.value].map(|text| String::from_utf8_lossy(text).into_owned())
}

/// An object keeps its time, so the rule that has removed it would do so again.
async fn check_lifecycle(
    session: &Session,
    store: &Store,
    bucket: &Bucket,
    entry: &Entry,
) -> Result<()> {
    let Some(rules) = store.document(&bucket.record, LIFECYCLE).await? else { return Ok(()) };
    let calendar = Calendar { now_ms: now_ns().unsigned_abs() / 1_000_000, day: DAY };
    for rule in nacre_s3::read_rules(&rules).map_err(anyhow::Error::msg)? {
        if let Some(expiry) = rule.expiry
            && rule.matches(&entry.key, entry.size)
            && rule.tags.iter().all(|tag| entry.tags.contains(&tag_text(tag)))
        {
            let at_ms = calendar.expiry_ms(expiry, entry.modified_ms);
            let rule = format!("the lifecycle rule {:?}", rule.id);
            ensure!(
                at_ms >= calendar.after(calendar.now_ms, 1),
                "{rule} would expire it within a day: disable the rule, or restore it with \
                 --output and upload it again"
            );
            let days = (at_ms - calendar.now_ms) / DAY.as_millis() as u64;
            session.note(format!("{rule} expires it in {days} d"));
        }
    }
    Ok(())
}

impl Transfer<'_> {
    async fn save_all(&self, base: Option<Id>) -> Result<PageWriter> {
        let (repository, mut pages) = (&self.session.repository, PageWriter::default());
        let mut known = PageReader::open(repository, base).await?;
        let mut list = List { listing: Listing::Versions as i32, max: 1_000, ..List::default() };
        loop {
            let (page, mut work) = (self.bucket.list(list.clone()).await?, Vec::new());
            for item in page.items {
                (list.after, list.after_order) = (item.name.clone(), item.order);
                work.push((known.seek(&item.name, item.order).await?, item));
            }
            let saving = stream::iter(work).map(|(old, item)| self.save_listed(item, old));
            let saving = saving.buffered(OBJECTS_AT_ONCE).map(|it| self.session.skip_on_error(it));
            let entries: Vec<_> = saving.try_collect().await?;
            for entry in entries.into_iter().flatten().flatten() {
                pages.push(repository, entry).await?;
            }
            if !page.more {
                return Ok(pages);
            }
        }
    }

    /// A key that is overwritten after it was listed must not be missing from the backup.
    async fn save_listed(&self, mut item: Item, mut old: Option<Entry>) -> Result<Option<Entry>> {
        self.session.advance();
        let (listed, subject) = (item.order, format!("key '{}'", item.name.escape_ascii()));
        for _ in 0..ATTEMPTS_MAX {
            let entry = self.save_version(&item, old.take()).await.context(subject.clone())?;
            if entry.is_some() || !(item.null || item.latest) {
                return Ok(entry);
            }
            let (key, version) = (item.name.clone(), item.null.then_some(NULL));
            let new = match self.bucket.get(Get { key, version, head: true, condition: None }).await
            {
                Err(error) if error.reason() == Some(Reason::NotFound) => return Ok(None),
                got => got?.version,
            };
            if new.order < listed {
                return Ok(None);
            }
            (item.order, item.modified_ms) = (new.order, new.modified_ms);
            item.marker = new.marker;
        }
        bail!("{subject} is overwritten faster than it can be read")
    }

    async fn save_version(&self, item: &Item, old: Option<Entry>) -> Result<Option<Entry>> {
        let Some(saved) = self.archive.version(&self.bucket, &item.name, item.order).await? else {
            return Ok(None);
        };
        let (repository, mut writer) = (&self.session.repository, ChunkWriter::default());
        if old.is_none() && saved.length() > 0 {
            let mut reader = self.archive.read(&self.bucket, &saved).await?;
            let pacer = &self.session.pacer;
            while let Some(bytes) = pacer.run(saved.length(), reader.next()).await? {
                writer.push(repository, &bytes).await?;
            }
        }
        let file = old.as_ref().map_or(writer.finish(repository).await?, Entry::file);
        ensure!(file.size == saved.length(), "its content does not match its size");
        Ok(Some(Entry {
            key: item.name.to_vec(),
            position: item.name.to_vec(),
            version: item.order,
            is_current: item.latest && !item.marker,
            is_opaque: saved.needs_customer_key(),
            modified_ms: item.modified_ms,
            size: file.size,
            content: file.content,
            record: saved.record(),
            attributes: None,
            tags: saved.version().object.tags.iter().map(tag_text).collect(),
        }))
    }

    async fn put(&self, entry: &Entry) -> Result<()> {
        let key = Bytes::from(entry.key.clone());
        let content = self.session.repository.stream(&entry.content);
        let content =
            content.map_err(|error| std::io::Error::other(nacre_console::sentence(&error)));
        let restored = self.archive.restore(&self.bucket, &key, &entry.record, content).await;
        restored.with_context(|| format!("key '{}'", key.escape_ascii()))
    }
}
