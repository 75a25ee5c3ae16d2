//! Brings one image from the base to a point, by way of the users' snapshots that it lacks.
//!
//! The head moves in *steps*. Each applies the difference between two of the peer's snapshots, and
//! is followed by a snapshot here. The peer's users may remove a snapshot at any time, and only the
//! base and the point are sure to stay. A step whose snapshot has gone is undone by a rollback to
//! the base. A first copy has no base, so it goes straight to the point, and keeps that state in a
//! *fallback* snapshot. A removal then costs one step, and never the whole copy.
//!
//! ```text
//!  with a base:   base -------------------------> snapshot 1 --> snapshot 2 --> point
//!  first copy:    empty --> point (fallback) ---> snapshot 1 --> snapshot 2 --> point
//! ```

use super::{WINDOW, own_sealed, seal_of};
use crate::follow::Transfer;
use crate::link::REQUEST_BYTES_MAX;
use crate::record::{Cursor, Kind, Member, Partial};
use crate::site::lost_point;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use nacre_client::image::Snapshot;
use nacre_client::image::mirror::{self, Delta, Inspected, concurrently, inspect, point_name};
use nacre_client::{ErrorCode, Image, Pool, Result, if_found};
use nacre_types::mutant;
use std::ops::Range;
use std::time::Duration;

const REQUEST_RANGES_MAX: usize = 32;
/// No further object is begun after this time until the cursor is stored.
const CURSOR_PERIOD: Duration = Duration::from_secs(10);
/// A request waits behind all others that are in flight on a slow link.
const READ_TIMEOUT: Duration = Duration::from_secs(120);

/// The fallback is named like a point, under the inverted ID. No record lists that, so it is pruned
/// after the transfer.
fn fallback_name(point: u64) -> String {
    point_name(!point)
}

async fn original(transfer: &Transfer<'_>, index: usize) -> Result<Inspected> {
    transfer.turn.remote(inspect(&transfer.peer.pool, &transfer.source.members[index])).await
}

pub(crate) async fn create(transfer: &Transfer<'_>, index: usize) -> Result<Member> {
    let (source, turn) = (original(transfer, index).await?.info, &*transfer.turn);
    mirror::create_copy(&turn.site.pool, &source, seal_of(&turn.record, index)).await
}

pub(crate) async fn receive(
    transfer: &mut Transfer<'_>,
    index: usize,
    partial: Partial,
) -> Result<()> {
    let source = &original(transfer, index).await?;
    let image = &own_sealed(&transfer.turn.site, &transfer.turn.record.members[index]).await?;
    let received = Box::pin(Receiver { transfer, index, source, image }.run(partial)).await;
    received.and(image.close().await)
}

struct Receiver<'a, 'b> {
    transfer: &'a mut Transfer<'b>,
    index: usize,
    source: &'a Inspected,
    image: &'a Image,
}

impl<'a> Receiver<'a, '_> {
    async fn run(mut self, partial: Partial) -> Result<()> {
        let (source, image, record) = (self.source, self.image, &self.transfer.turn.record);
        if source.info.object_bytes != image.object_bytes() {
            return Err(record.error(ErrorCode::Io, "has another object size on the peer"));
        }

        // Renames come first, or a renamed snapshot would be removed and copied again.
        follow_renames(image, source).await?;
        mirror::retire_snapshots(image, &source.info, record.resync).await?;
        if record.point(partial.point).is_some() {
            return Ok(());
        }

        // `reached` is the peer's snapshot that the head equals, or `None` while that is empty.
        let point = source.points.get(&partial.point).ok_or_else(lost_point)?;
        let mut reached = self.resume(partial).await?;

        let own = image.info();
        let is_missing = |one: &&Snapshot| {
            one.id < point.id && mirror::is_mirrored(one) && own.snapshot(&one.name).is_err()
        };
        for snapshot in source.info.snapshots.iter().filter(is_missing) {
            let needs_fallback = partial.base.is_none() && reached.is_none_or(|at| at == point);
            if needs_fallback {
                self.step(reached, point, 0).await?;
                reached = Some(point);
                mirror::record_snapshot(image, &fallback_name(partial.point), 0).await?;
            }

            self.step(reached, snapshot, 0).await?;
            reached = Some(snapshot);
            mirror::record_snapshot(image, &snapshot.name, snapshot.created_ms).await?;
        }

        self.step(reached, point, 0).await?;
        mirror::record_snapshot(image, &point_name(partial.point), point.created_ms).await
    }

    /// Finishes or undoes an interrupted step. Returns the peer's snapshot that the head equals.
    async fn resume(&mut self, partial: Partial) -> Result<Option<&'a Snapshot>> {
        let source = self.source;
        let point = |id: u64| source.points.get(&id).ok_or_else(lost_point);
        let base = partial.base.map(point).transpose()?;
        let Some(cursor) = partial.cursor else { return Ok(base) };

        // The step can go on if the peer still has both of its ends.
        let all = || source.info.snapshots.iter().chain(source.points.values());
        let find = |id: u64| all().find(|one| one.id == id);
        let from = cursor.from.and_then(find);
        let has_lost_start = cursor.from.is_some() && from.is_none();
        if !has_lost_start && let Some(to) = find(cursor.to) {
            self.step(from, to, cursor.position).await?;
            return Ok(Some(to));
        }

        // Otherwise the head is a mix of two states, of which one can no longer be read.
        let known = partial.base.map_or_else(|| fallback_name(partial.point), point_name);
        self.image.rollback(&known).await?;
        Ok(Some(base.unwrap_or(point(partial.point)?)))
    }

    /// Takes the head from one of the peer's snapshots to another, from the object `position` on.
    async fn step(&mut self, from: Option<&Snapshot>, to: &Snapshot, position: u64) -> Result<()> {
        if from == Some(to) {
            return Ok(());
        }

        // The cursor is stored before the first write, so that `resume` knows of this step.
        let member = self.index as u32;
        let mut cursor = Cursor { member, from: from.map(|one| one.id), to: to.id, position };
        self.transfer.save_cursor(cursor).await?;
        if self.image.size() != to.size {
            Box::pin(self.image.resize(to.size)).await?;
        }

        let peer = self.transfer.peer.pool.with_timeout(Some(READ_TIMEOUT));
        let delta = Delta::new(&peer, &self.source.info.id, from, Some(to));
        let delta = self.transfer.turn.remote(Box::pin(delta)).await?;
        let cluster = self.image.pool().cluster();
        loop {
            let until = cluster.now() + CURSOR_PERIOD;
            let objects = delta.objects(cursor.position).take_while(|_| cluster.now() < until);
            let objects = objects.fuse().inspect(|object| cursor.position = object + 1);
            self.copy_all(&delta, objects).await?;

            // A snapshot that was removed meanwhile may have read as anything, so the cursor moves
            // only if both still exist.
            if !mutant!(MirrorPointUnchecked) {
                self.transfer.turn.remote(delta.verify()).await?;
            }
            self.transfer.save_cursor(cursor).await?;
            if delta.objects(cursor.position).next().is_none() {
                return Ok(());
            }
        }
    }

    /// Unlike `concurrently`, a reply polls only its own object. It drops no write after an error.
    async fn copy_all(&self, delta: &Delta, mut objects: impl Iterator<Item = u64>) -> Result<()> {
        let (mut running, mut result) = (FuturesUnordered::new(), Result::Ok(()));
        loop {
            let room = if result.is_ok() { WINDOW - running.len() } else { 0 };
            for object in objects.by_ref().take(room) {
                running.push(self.copy(delta, object));
            }
            let Some(copied) = running.next().await else { return result };
            result = result.and(copied);
        }
    }

    async fn copy(&self, delta: &Delta, object: u64) -> Result<()> {
        let turn = &*self.transfer.turn;
        let copy = async |(bytes, ranges): (u64, Vec<Range<u64>>)| {
            let _permit = self.transfer.admit(bytes).await?;
            // The OSDs refuse a removed snapshot, so the mutant must ignore that too.
            let parts = match turn.remote(delta.read(object, &ranges)).await {
                Err(_) if mutant!(MirrorPointUnchecked) => return Ok(()),
                parts => parts?,
            };
            mirror::write_ranges(self.image, object, &ranges, parts).await
        };
        concurrently(requests(turn.remote(delta.ranges(object)).await?), 4, copy).await.map(drop)
    }
}

/// A snapshot is recognized by its time and size, if no other has them on either site.
async fn follow_renames(image: &Image, source: &Inspected) -> Result<()> {
    let (own, theirs) = (image.info(), &source.info);
    let is_gone = |one: &&Snapshot| mirror::is_mirrored(one) && theirs.snapshot(&one.name).is_err();
    for old in own.snapshots.iter().filter(is_gone) {
        let is_alike = |one: &&Snapshot| (one.created_ms, one.size) == (old.created_ms, old.size);
        let alike: Vec<_> =
            own.snapshots.iter().chain(&theirs.snapshots).filter(is_alike).collect();

        // The first is `old` itself. The only other one must have a name that is new here.
        if let [_, new] = alike[..]
            && own.snapshot(&new.name).is_err()
        {
            image.rename_snapshot(&old.name, &new.name).await?;
        }
    }
    Ok(())
}

/// Packs ranges into requests, each with its size.
fn requests(ranges: Vec<Range<u64>>) -> Vec<(u64, Vec<Range<u64>>)> {
    let mut all: Vec<(u64, Vec<Range<u64>>)> = Vec::new();
    for range in ranges {
        for start in range.clone().step_by(REQUEST_BYTES_MAX as usize) {
            let length = REQUEST_BYTES_MAX.min(range.end - start);
            let is_full = |(bytes, parts): &(u64, Vec<_>)| {
                bytes + length > REQUEST_BYTES_MAX || parts.len() == REQUEST_RANGES_MAX
            };
            let (bytes, mut parts) = all.pop_if(|last| !is_full(last)).unwrap_or_default();
            parts.push(start..start + length);
            all.push((bytes + length, parts));
        }
    }
    all
}

/// Copies names, labels and metadata.
pub(crate) async fn describe(transfer: &Transfer<'_>) -> Result<()> {
    let (turn, pool) = (&*transfer.turn, &transfer.turn.site.pool);
    let mut renames = Vec::new();
    for (index, id) in turn.record.members.iter().enumerate() {
        let source = original(transfer, index).await?.info;
        mirror::describe(pool, id, &source).await?;
        let wanted = turn.remote(transfer.peer.pool.image_labels(&source.id).all()).await?;
        let labels = mirror::labels(pool, id);
        let present = labels.all().await?;
        for key in present.keys().filter(|key| !wanted.contains_key(*key)) {
            labels.remove(key).await?;
        }
        for (key, value) in wanted.iter().filter(|(key, value)| present.get(*key) != Some(value)) {
            labels.set(key, value).await?;
        }
        renames.push((id, source.name));
    }

    let rename_all = async || {
        let mut renamed = Ok(());
        for (id, to) in &renames {
            let from = pool.image_of_id(id).await?.name;
            if from != *to {
                renamed = renamed.and(rename(pool, id, &from, to).await);
            }
        }
        renamed
    };
    // Members that swap their names have stepped aside after the first pass.
    if rename_all().await.is_err() {
        rename_all().await?;
    }
    if turn.record.kind() == Kind::Group { form_group(transfer).await } else { Ok(()) }
}

/// If another copy has the name, this one frees its own, so that the two can swap.
async fn rename(pool: &Pool, id: &str, from: &str, to: &str) -> Result<()> {
    let renamed = mirror::rename(pool, id, from, to).await;
    let aside = format!("renaming-{id}");
    if renamed.as_ref().is_err_and(|error| error.code == ErrorCode::AlreadyExists)
        && from != aside
        && inspect(pool, &pool.image_id(to).await?).await?.seal.is_some()
    {
        mirror::rename(pool, id, from, &aside).await?;
    }
    renamed
}

async fn form_group(transfer: &Transfer<'_>) -> Result<()> {
    let (record, pool) = (&transfer.turn.record, &transfer.turn.site.pool);
    let group = pool.image_group(&transfer.source.name);
    match pool.group_of(&pool.image_of_id(&record.members[0]).await?).await? {
        Some(old) if old.name() == group.name() => {}
        Some(old) => mirror::rename_group(&old, group.name()).await?,
        None if if_found(group.images().await)?.is_some_and(|images| images.is_empty()) => {}
        None => group.create().await?,
    }
    for id in &record.members {
        let image = pool.image_of_id(id).await?;
        if pool.group_of(&image).await?.is_none() {
            group.add_image(pool, &image.name).await?;
        }
    }
    Ok(())
}
