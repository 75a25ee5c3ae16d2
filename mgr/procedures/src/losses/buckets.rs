//! Finds the S3 keys of pieces, whose names are `BLOB.NUMBER`. A piece does not know its key, so
//! this reads the record of every version in every bucket.

use super::{Group, Kind, Scope, Search, Subject, quoted};
use futures_util::future::join_all;
use nacre_bucket::{Bucket, Error, Store, hex, unhex};
use nacre_index::{Blob, Get, Item, List, Listing, NULL, Reason};
use nacre_types::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The versions whose records are read at once.
const PAGE_VERSIONS: u32 = 64;
/// How long the search for one PG's keys may take.
const BRIEF: Duration = Duration::from_secs(10);

fn blob_of(name: &str) -> Option<&str> {
    let (id, number) = name.split_once('.')?;
    (unhex(id).is_some() && u64::from_str_radix(number, 16).is_ok()).then_some(id)
}

/// The blobs that hold a version's content.
async fn blobs(bucket: &Bucket, item: &Item) -> Result<Vec<Blob>, Error> {
    let (key, version) = (item.name.clone(), Some(if item.null { NULL } else { item.order }));
    let got = match bucket.get(Get { key, version, head: true, condition: None }).await {
        Err(error) if error.reason() == Some(Reason::NotFound) => return Ok(Vec::new()),
        got => got?,
    };
    let parts = bucket.parts(&got).await?;
    let whole = got.version.blob.filter(|blob| blob.list == 0);
    Ok(whole.into_iter().chain(parts.iter().filter_map(|part| part.blob.clone())).collect())
}

/// The blobs that are looked for, each with whether its data may return, and those that have a key.
struct Wanted {
    blobs: BTreeMap<String, bool>,
    named: BTreeSet<String>,
    deadline: Option<Instant>,
}

impl Search<'_> {
    pub(super) async fn name_keys(&mut self, group: &mut Group) {
        let mut blobs = BTreeMap::new();
        for object in &group.objects {
            if let Some(id) = blob_of(&object.name) {
                *blobs.entry(id.to_owned()).or_insert(true) &= object.may_return;
            }
        }
        let is_s3 = self
            .map
            .pool(group.pool.id())
            .is_some_and(|it| it.applications.iter().any(|name| name == "rgw"));
        if blobs.is_empty() && !(is_s3 && self.has_down_pgs(&group.pool)) {
            return;
        }

        let deadline = matches!(self.scope, Scope::Pg(_)).then(|| self.cluster.now() + BRIEF);
        let mut wanted = Wanted { blobs, named: BTreeSet::new(), deadline };
        let unknown_before = self.unknown.len();
        if let Err(error) = self.search_buckets(group, &mut wanted).await {
            self.unknown.push(format!("the buckets in {}: {error}", group.path()));
        }
        group.objects.retain(|it| blob_of(&it.name).is_none_or(|id| !wanted.named.contains(id)));

        // Only a complete search shows that no key has a piece. In another pool, such a name is a user's.
        let is_complete = self.unknown.len() == unknown_before;
        if is_s3 && is_complete && group.objects.iter().any(|it| blob_of(&it.name).is_some()) {
            self.s3_garbage.insert(group.path());
        }
    }

    async fn search_buckets(&mut self, group: &Group, wanted: &mut Wanted) -> Result<(), Error> {
        let store = Store::open(group.pool.clone()).await?;
        for listed in store.buckets(None, "", "", usize::MAX).await?.0 {
            let name = format!("{}/{}", group.pool.name(), listed.name);
            let search = async {
                self.search_bucket(&store.bucket(&listed.name).await?, (group, &name), wanted).await
            };
            match search.await {
                Ok(true) | Err(Error::NoBucket(_)) => {}
                Ok(false) => {
                    self.unknown.push(format!("the buckets from {name} on: run `nacre losses`"));
                    break;
                }
                Err(error) => self.unknown.push(format!("some keys of the bucket {name}: {error}")),
            }
        }
        Ok(())
    }

    /// Returns false if the time is up.
    async fn search_bucket(
        &mut self,
        bucket: &Bucket,
        (group, name): (&Group, &str),
        wanted: &mut Wanted,
    ) -> Result<bool, Error> {
        let has_down_pgs = self.has_down_pgs(&group.pool);
        let mut list =
            List { listing: Listing::Versions as i32, max: PAGE_VERSIONS, ..List::default() };
        while wanted.deadline.is_none_or(|deadline| self.cluster.now() < deadline) {
            let page = bucket.list(list.clone()).await?;
            let versions = Vec::from_iter(page.items.iter().filter(|item| !item.marker));
            let contents = join_all(versions.iter().map(|item| blobs(bucket, item))).await;

            for (item, content) in versions.into_iter().zip(contents) {
                let key = String::from_utf8_lossy(&item.name).into_owned();
                let [source, path] = [format!("bucket:{name}"), key.clone()].map(|it| quoted(&it));
                // A restore does not replace a key that exists, as this one does.
                let restore =
                    Some(format!("nacre restore REPO {source} --path {path} --output FILE"));
                let (name, path, is_earlier) = (name.into(), Some(key), !item.latest);
                let subject =
                    Subject { kind: Kind::Key, name, path, is_earlier, ino: None, restore };

                let content = content.unwrap_or_else(|error| {
                    let key = subject.path.as_deref().unwrap_or_default();
                    self.unknown.push(format!("the key {} {key}: {error}", subject.name));
                    Vec::new()
                });
                for blob in content {
                    let id = hex(&blob.id);
                    let is_down =
                        |piece| self.is_in_down_pg(&group.pool, &format!("{id}.{piece:x}"));
                    let is_away = has_down_pgs && (0..blob.pieces).any(is_down);
                    if let Some(may_return) =
                        wanted.blobs.get(&id).copied().or(is_away.then_some(true))
                    {
                        self.note(subject.clone(), [], may_return);
                        wanted.named.insert(id);
                    }
                }
            }

            let Some(last) = page.items.last().filter(|_| page.more) else { return Ok(true) };
            (list.after, list.after_order) = (last.name.clone(), last.order);
        }
        Ok(false)
    }
}
