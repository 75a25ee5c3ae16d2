//! Migrates images of release 869d5aa, whose objects were `header.ID` and `data.ID.NUMBER`.
//!
//! An image keeps its ID and its snapshots' IDs. Every step can be repeated after a crash:
//!
//! 1. Take the owner's lease on the new header, which has no fields yet and so is no image.
//! 2. Close the old header to old clients, and fence those that held it.
//! 3. For each batch of objects: copy their history, record the progress, remove the old ones.
//! 4. Enter the name, write the new header, and remove the old one.

mod history;

use super::directory::{self, DIRECTORY, FORMAT_KEY};
use super::header::Header;
use super::layout::{data_name, header_name};
use super::manage::nobody_has_it_open;
use super::{IMAGE_NAME_BYTES_MAX, ImageInfo, OWNER_LEASE, Ownership, blocks, owner, trash};
use crate::list::{ListPage, Listing};
use crate::{
    ErrorCode, Lease, Object, ObjectRequest, OpError, OpenOptions, Pool, Result, concurrent,
};
use nacre_admin::status::{Df, PoolStats};
use nacre_admin::text::human_bytes;
use nacre_types::TAG_END;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

/// In the new header: all objects below this number are copied.
const PROGRESS_KEY: &str = "migrated";
/// Objects that exist twice at a time.
const BATCH_OBJECTS: usize = 32;
const COPIES_AT_ONCE: usize = 4;
/// Of an image with more possible objects, those that exist are looked up in a listing.
const PROBED_OBJECTS_MAX: u64 = 4096;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Start {
    Always,
    /// A full cluster stops all writers.
    IfItFits,
}

/// A lease that is not given back if the migration times out or is cancelled. Writes may still be in
/// flight then, and the next client fences only a holder that it finds.
struct LeftToExpire(Option<Lease>);

impl Drop for LeftToExpire {
    fn drop(&mut self) {
        self.0.iter().for_each(Lease::abandon);
    }
}

pub(super) fn old_header(pool: &Pool, id: &str) -> Object {
    pool.object(format!("header.{id}"))
}

/// Turns `NotFound` into `None`.
fn found<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.code == ErrorCode::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// The 16 hex digits that follow `prefix` and end the name.
fn number_after(prefix: &str, name: &str) -> Option<u64> {
    let digits = name.strip_prefix(prefix).filter(|digits| digits.len() == 16)?;
    u64::from_str_radix(digits, 16).ok()
}

async fn list_numbers(pool: &Pool, prefix: &str, with_clones: bool) -> Result<BTreeSet<u64>> {
    let numbers = RefCell::new(BTreeSet::new());
    let add = |page: ListPage| {
        let names = page.objects.iter().map(|(object, _)| &object.name);
        numbers.borrow_mut().extend(names.filter_map(|name| number_after(prefix, name)));
        std::future::ready(Ok(()))
    };
    pool.list_all(&Listing { usage: with_clones, ..Listing::default() }, &|_| (), add).await?;
    Ok(numbers.into_inner())
}

async fn migrate_all(pool: &Pool, options: &OpenOptions, start: Start) -> Result<Vec<String>> {
    let (mut names, mut failure) = (Vec::new(), None);
    for id in list_numbers(pool, "header.", false).await? {
        match migrate(pool, &format!("{id:016x}"), options, start).await {
            Ok(name) => names.extend(name),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    failure.map_or(Ok(names), Err)
}

async fn may_have_old_images(pool: &Pool) -> Result<bool> {
    let marker = async || found(pool.object(DIRECTORY).omap_get([FORMAT_KEY]).await);
    Ok(pool.namespace().is_empty() && marker().await?.is_some_and(|pairs| pairs.is_empty()))
}

async fn mark_migrated(pool: &Pool) -> Result<()> {
    match pool.object(DIRECTORY).omap_set([(FORMAT_KEY, "1")]).await {
        // The next caller looks again.
        Err(error) if matches!(error.code, ErrorCode::NotPermitted | ErrorCode::NoSpace) => Ok(()),
        result => result,
    }
}

impl Pool {
    /// Like [`Pool::image_info`], but `NotFound` for an image that would have to be migrated.
    pub async fn migrated_image_info(&self, name: &str) -> Result<ImageInfo> {
        let missing = || OpError::new(ErrorCode::NotFound, format!("there is no image '{name}'"));
        let id = directory::lookup(self, name).await?.ok_or_else(missing)?;
        Ok(Header::read(self, &id).await?.info(&id))
    }

    /// Migrates all images that release 869d5aa wrote here, and returns their names. This lists the
    /// whole pool. `options` say how long to wait for other clients.
    pub async fn migrate_images(&self, options: &OpenOptions) -> Result<Vec<String>> {
        migrate_all(self, options, Start::Always).await
    }

    /// Like [`Pool::migrate_images`], but it fails for an image whose migration might fill the pool.
    pub async fn migrate_images_that_fit(&self, options: &OpenOptions) -> Result<Vec<String>> {
        migrate_all(self, options, Start::IfItFits).await
    }

    /// Enters the names of images that have a header but no name and are not in the trash, and
    /// returns them. A client of an older release may have removed the name. This lists the pool.
    pub async fn restore_image_names(&self) -> Result<Vec<String>> {
        let (named, mut names) = (self.image_names().await?, Vec::new());
        for object in self.list("header.").await? {
            let id = object.name.rsplit(TAG_END).next().unwrap_or_default();
            if object.name == header_name(id) && !named.contains_key(id) {
                names.extend(found(keep_name(self, id).await)?.flatten());
            }
        }
        Ok(names)
    }

    /// Like [`Pool::migrate_images_that_fit`], but it does nothing once it has succeeded in this pool.
    pub async fn migrate_images_once(&self, options: &OpenOptions) -> Result<Vec<String>> {
        if !may_have_old_images(self).await? {
            return Ok(Vec::new());
        }
        let names = self.migrate_images_that_fit(options).await?;
        mark_migrated(self).await.map(|()| names)
    }
}

/// Enters the names of old images again, which release 0.1.0 removes. Returns whether there are any.
pub(super) async fn restore_names(pool: &Pool) -> Result<bool> {
    if !may_have_old_images(pool).await? {
        return Ok(false);
    }
    let mut has_any = false;
    for id in list_numbers(pool, "header.", false).await? {
        let id = format!("{id:016x}");
        let Some(header) = found(Header::read_from(&old_header(pool, &id), &id).await)? else {
            continue;
        };
        if found(Header::read(pool, &id).await)?.is_none() {
            claim_name(pool, &id, &header.fields.name).await?;
            has_any = true;
        }
    }
    if !has_any {
        mark_migrated(pool).await?;
    }
    Ok(has_any)
}

/// The header of an image, which is migrated first if it has only an old one.
pub(super) async fn read_header(pool: &Pool, id: &str) -> Result<Header> {
    if let Some(header) = found(Header::read(pool, id).await)? {
        return Ok(header);
    }
    // Long enough for the lease of a client that died while it migrated the image.
    let options = OpenOptions { wait: OWNER_LEASE + OWNER_LEASE / 4, ..OpenOptions::default() };
    Box::pin(migrate(pool, id, &options, Start::IfItFits)).await?;
    // Also if there was no old header: another client may have finished meanwhile.
    Header::read(pool, id).await
}

/// Whether an image has a header of either kind.
pub(super) async fn exists(pool: &Pool, id: &str) -> Result<bool> {
    // The new one is written before the old one is removed.
    Ok(found(Header::read_from(&old_header(pool, id), id).await)?.is_some()
        || found(Header::read(pool, id).await)?.is_some())
}

/// Returns the image's name if this call has migrated it.
async fn migrate(
    pool: &Pool,
    id: &str,
    options: &OpenOptions,
    start: Start,
) -> Result<Option<String>> {
    let old = old_header(pool, id);
    let Some(header) = found(Header::read_from(&old, id).await)? else { return Ok(None) };
    let name = &header.fields.name;
    let is_done = async || found(Header::read(pool, id).await).map(|header| header.is_some());
    let attempt = async {
        let mut migrated = None;
        if !is_done().await? {
            let new = pool.object(header_name(id));
            if start == Start::IfItFits && !header.snaps.is_empty() {
                check_room(pool, id, &header).await?;
            }
            new.create(false).await?;
            let lease = match owner::acquire(&new, name, Ownership::Alone, options).await {
                Err(_) if is_done().await? => return Ok(None),
                Err(error) if error.code == ErrorCode::Busy => {
                    return Err(OpError::new(
                        error.code,
                        "a client is migrating it, or stopped less than 30 s ago",
                    ));
                }
                lease => lease?,
            };
            let leased = pool.under_lease(&lease);
            let mut held = LeftToExpire(Some(lease));
            let moved = match is_done().await? {
                true => Ok(None),
                false => move_image(&leased, id, name, options).await.map(Some),
            };
            let is_answered = !moved.as_ref().is_err_and(|error| error.code == ErrorCode::TimedOut);
            let unlocked = match held.0.take_if(|_| is_answered) {
                Some(lease) => lease.unlock().await,
                None => Ok(()),
            };
            migrated = moved?;
            unlocked?;
        }
        if migrated.is_none() {
            keep_name(pool, id).await?;
        }
        blocks::remove_if_there(&old).await?;
        Ok(migrated)
    };
    attempt.await.map_err(|error: OpError| {
        let text = format!(
            "image '{name}' is in the format of an old release, and cannot be migrated now: {}. \
             Nothing is lost: continue with `nacre image migrate {}`",
            error.message,
            pool.path()
        );
        // Callers take `NotFound` for an image that is gone.
        let code = if error.code == ErrorCode::NotFound { ErrorCode::TryAgain } else { error.code };
        OpError::new(code, text)
    })
}

async fn move_image(pool: &Pool, id: &str, name: &str, options: &OpenOptions) -> Result<String> {
    let (old, new) = (old_header(pool, id), pool.object(header_name(id)));
    nobody_has_it_open(&old, name, options.wait).await?;
    for holder in owner::owners(&old).await? {
        owner::shut_out(&old, &holder.who).await?;
    }
    let mut header = Header::read_from(&old, id).await?;
    old.run(header.closing_to_old_clients()).await?;
    move_data(pool, id, &header).await?;
    header.fields.name = claim_name(pool, id, &header.fields.name).await?;
    new.run(header.writing_whole().omap_remove([PROGRESS_KEY])).await?;
    // A client of 0.1.0 removes a name that it finds without a header.
    claim_name(pool, id, &header.fields.name).await
}

fn old_data_prefix(id: &str) -> String {
    format!("data.{id}.")
}

/// The numbers of the old objects that may exist, in order.
async fn old_numbers(pool: &Pool, id: &str, header: &Header) -> Result<Vec<u64>> {
    let sizes = header.snaps.values().map(|snapshot| snapshot.size);
    let objects = header.layout()?.objects(sizes.fold(header.fields.size, u64::max));
    Ok(match objects <= PROBED_OBJECTS_MAX {
        true => (0..objects).collect(),
        false => list_numbers(pool, &old_data_prefix(id), true).await?.into_iter().collect(),
    })
}

/// `NoSpace` if the pool may lack the room for a second copy of the objects that have clones.
async fn check_room(pool: &Pool, id: &str, header: &Header) -> Result<()> {
    let prefix = old_data_prefix(id);
    let cost =
        async |number: u64| history::extra_bytes(pool, &format!("{prefix}{number:016x}")).await;
    let costs = concurrent::all(old_numbers(pool, id, header).await?, BATCH_OBJECTS, cost).await?;
    let needed: u64 = costs.iter().sum();
    // Without the right to ask, or before the OSDs have reported, the free space is unknown.
    let space = match pool.cluster().ask(&Df::default()).await {
        Err(error) if error.code == ErrorCode::NotPermitted => None,
        space => Some(space?).filter(|space| space.stats.total_bytes > 0),
    };
    let own = space.and_then(|space| space.pools.into_iter().find(|own| own.id == pool.id().0));
    let free = |stats: PoolStats| match stats.quota_bytes {
        0 => stats.max_avail,
        quota => stats.max_avail.min(quota.saturating_sub(stats.stored)),
    };
    match own.map(|own| free(own.stats)).filter(|&free| free < needed) {
        Some(free) => {
            let (needed, free) = (human_bytes(needed), human_bytes(free));
            let text =
                format!("it may need {needed} for its snapshots, and {free} are free. Make room");
            Err(OpError::new(ErrorCode::NoSpace, text))
        }
        None => Ok(()),
    }
}

async fn move_data(pool: &Pool, id: &str, header: &Header) -> Result<()> {
    let (numbers, prefix) = (old_numbers(pool, id, header).await?, old_data_prefix(id));
    let new_header = pool.object(header_name(id));
    let progress = new_header.omap_get([PROGRESS_KEY]).await?;
    let copied = progress.first().map_or(Ok(0), |(_, text)| directory::text(text).parse());
    let copied: u64 = copied.map_err(|_| OpError::new(ErrorCode::Io, "its progress is damaged"))?;
    let old_name = |number: u64| format!("{prefix}{number:016x}");
    // It counts before other errors: its write may still arrive.
    let timed_out = Cell::new(None);
    let observer = pool.cluster().migration_observer();
    let report = observer.map(|begin| begin(&header.fields.name, header.fields.size));
    for (index, batch) in numbers.chunks(BATCH_OBJECTS).enumerate() {
        if let Some(report) = &report {
            report((index * BATCH_OBJECTS) as f64 / numbers.len() as f64);
        }
        let copy = async |&number: &u64| {
            let copied =
                history::copy(pool, header, &old_name(number), &data_name(id, number, id)).await;
            copied.inspect_err(|error| {
                if error.code == ErrorCode::TimedOut {
                    timed_out.set(Some(error.clone()));
                }
            })
        };
        let left = batch.iter().filter(|&&number| number >= copied);
        let existed = concurrent::all(left, COPIES_AT_ONCE, copy)
            .await
            .map_err(|first| timed_out.take().unwrap_or(first))?;
        if let Some(last) = batch.last().filter(|_| existed.contains(&true)) {
            let progress = [(PROGRESS_KEY, (last + 1).to_string())];
            new_header.run(ObjectRequest::new().omap_set(progress)).await?;
        }
        let remove = async |&number: &u64| history::remove(pool, header, &old_name(number)).await;
        concurrent::all(batch, BATCH_OBJECTS, remove).await?;
    }
    Ok(())
}

/// Makes sure that an image has a name, unless it is in the trash or removed.
async fn keep_name(pool: &Pool, id: &str) -> Result<Option<String>> {
    let fields = Header::read(pool, id).await?.fields;
    let is_trashed = !pool.object(DIRECTORY).omap_get([trash::key(id)]).await?.is_empty();
    if fields.removing || fields.removed || is_trashed {
        return Ok(None);
    }
    let name = claim_name(pool, id, &fields.name).await?;
    let rename = |header: &mut Header| {
        header.fields.name.clone_from(&name);
        Ok(())
    };
    Header::update(pool, id, rename).await?;
    Ok(Some(name))
}

/// The image's name in the directory. It gets another one if its own has been given away.
async fn claim_name(pool: &Pool, id: &str, name: &str) -> Result<String> {
    if let Some(listed) = pool.image_names().await?.remove(id) {
        return Ok(listed);
    }
    match directory::insert(pool, name, id).await {
        Err(error) if error.code == ErrorCode::AlreadyExists => {
            let kept = name.floor_char_boundary(IMAGE_NAME_BYTES_MAX - 1 - id.len());
            let other = format!("{}-{id}", &name[..kept]);
            directory::insert(pool, &other, id).await.map(|()| other)
        }
        result => result.map(|()| name.into()),
    }
}
