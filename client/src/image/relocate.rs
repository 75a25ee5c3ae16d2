//! Moves an image to another pool, with its snapshots, while disks write to it.
//!
//! ```text
//!  copy up to a temporary snapshot, until little is left --> own the source, and copy the rest
//!    --> mark the source as moved --> complete the target --> disks reopen --> remove the source
//! ```
//!
//! The mark is the only step that decides. Before it, the source is whole and in use. It is stored
//! together with the start of the source's removal, so that no client of any release opens that.
//! Whoever finds the mark completes the target, and nobody removes a target that it names.

use super::address::Address;
use super::copy::Replay;
use super::handover::Stance;
use super::header::{Fields, Header};
use super::layout::header_name;
use super::owner::OWNER_LOCK;
use super::{
    CreateOptions, Image, ImageInfo, OpenOptions, Ownership, Snapshot, directory, lineage,
    protection, schedule, succession,
};
use crate::{ErrorCode, OpError, Pool, Result, if_found};
use futures_util::future::{Either, join_all, select};
use nacre_types::mutant;
use std::pin::pin;

/// Metadata with the address that an image has moved to.
pub(super) const MOVED: &str = "moved";
/// Metadata of a target that has all data, with the address of its source.
const MOVED_FROM: &str = "moved.from";
/// A source that has this key, followed by the ID of a target, is never marked as moved there.
const CANCELED: &str = "moved.not.";
/// How a mover's place begins. The target's ID follows in the source's lock.
pub(super) const MOVER: &str = "move:";
pub(super) const TEMPORARY: &str = ".move.";
/// Writers pause for the rest after a pass has copied so little, or after so many passes.
const SMALL_PASS_BYTES: u64 = 32 << 20;
const PASSES_MAX: usize = 8;

struct Move<'a> {
    replay: Replay<'a>,
    /// The source's snapshots that the target has.
    copied: Vec<Snapshot>,
}

pub(super) fn is_temporary(snapshot: &Snapshot) -> bool {
    protection::is_generated(&snapshot.name, TEMPORARY)
}

/// A marked source is incomplete too, until its target is known to be complete.
pub(super) fn is_undecided(fields: &Fields) -> bool {
    fields.incomplete && [MOVED, MOVED_FROM].iter().any(|key| fields.metadata.contains_key(*key))
}

fn as_mover(options: &OpenOptions, target: &str) -> OpenOptions {
    let place = format!("{MOVER}{target} {}", options.place);
    OpenOptions { owner: Some(Ownership::Alone), place, ..options.clone() }
}

fn changed_meanwhile(name: &str) -> OpError {
    let text = format!("another client changed image '{name}' while it was moved: try again");
    OpError::new(ErrorCode::TryAgain, text)
}

/// Runs `work` while the images reply to other clients.
pub(super) async fn following<T>(images: &[&Image], work: impl Future<Output = T>) -> T {
    match select(pin!(work), join_all(images.iter().map(|image| image.follow()))).await {
        Either::Left((result, _)) => result,
        Either::Right((_, work)) => work.await,
    }
}

impl Pool {
    /// Moves an image to another pool or namespace, where it has a new ID. Clones keep their data.
    /// `Busy` if a client that cannot follow has it open. See [`Image::copy_to`] for `progress`.
    pub async fn move_image(
        &self,
        name: &str,
        (pool, new_name): (&Pool, &str),
        options: &OpenOptions,
        progress: &dyn Fn(f64),
    ) -> Result<()> {
        super::check_level(self, "moving an image").await?;
        let info = self.image_info(name).await?;
        let marked = info.metadata.get(MOVED).and_then(|text| Address::parse(text));
        if let Some(target) = marked {
            if if_found(pool.image_id(new_name).await)? != Some(target.id) {
                let text = format!(
                    "image '{name}' has already moved elsewhere: remove what is left of it"
                );
                return Err(OpError::new(ErrorCode::Busy, text));
            }
        } else {
            self.check_movable(&info).await?;
            for snapshot in info.snapshots.iter().filter(|one| info.is_protected(one)) {
                if !self.image_children(&info.id, Some(snapshot.id)).await?.is_empty() {
                    let text = format!(
                        "{name}@{} is protected and has clones: flatten them first",
                        snapshot.name
                    );
                    return Err(OpError::new(ErrorCode::Busy, text));
                }
            }
            let beside = OpenOptions { owner: None, ..as_mover(options, "") };
            let source = Box::pin(self.open_image_by_id(&info.id, beside)).await?;
            source.inner.stance.set(Stance::Agrees);
            let work = Box::pin(async {
                if source.is_being_moved().await? {
                    let text = format!("image '{name}' is already being moved: wait for that");
                    return Err(OpError::new(ErrorCode::Busy, text));
                }
                let moved = Box::pin(source.move_to(pool, new_name, options, progress)).await;
                if moved.is_err() {
                    let _ = source.remove_temporary(None).await;
                }
                moved
            });
            let moved = following(&[&source], work).await;
            moved.and(source.close().await)?;
        }
        let patient = OpenOptions { wait: 2 * super::OWNER_LEASE, ..options.clone() };
        let removal = self.remove_all_but_name(&info.id, name, &|_| Ok(()), &patient, &|_| ());
        Box::pin(removal).await.map_err(|error| {
            let text = format!("the image has moved, but its old copy remains: {}", error.message);
            OpError::new(error.code, text)
        })?;
        directory::remove(self, name, &info.id).await
    }

    async fn check_movable(&self, image: &ImageInfo) -> Result<()> {
        let why = if let Some(group) = self.group_of(image).await? {
            format!("is in the group '{}': remove it from that first", group.name())
        } else if if_found(super::mirror::inspect(self, &image.id).await)?
            .is_some_and(|it| !it.points.is_empty())
        {
            "is mirrored: run `nacre mirror disable` first".into()
        } else if image.metadata.keys().any(|key| key.starts_with("volume.")) {
            "is a volume of Kubernetes or Docker, which know it by its pool: clone the volume instead".into()
        } else if !self
            .object(header_name(&image.id))
            .lock_holders(Image::ADVISORY_LOCK)
            .await?
            .is_empty()
        {
            "has a lock, which would not move with it: see `rbd lock ls`".into()
        } else if !schedule::can_follow(self, image).await? {
            "has scheduled snapshots, and moving a schedule needs the cap 'mon=allow rw'".into()
        } else {
            return Ok(());
        };
        Err(OpError::new(ErrorCode::Busy, format!("image '{}' {why}", image.name)))
    }
}

impl Image {
    async fn remove_temporary(&self, except: Option<u64>) -> Result<()> {
        for old in self.snapshots().iter().filter(|one| is_temporary(one) && except != Some(one.id))
        {
            if_found(Box::pin(self.remove_snapshot(&old.name)).await)?;
        }
        Ok(())
    }

    async fn move_to(
        &self,
        pool: &Pool,
        name: &str,
        options: &OpenOptions,
        progress: &dyn Fn(f64),
    ) -> Result<()> {
        let create = CreateOptions { size: self.size(), order: self.info().order };
        let target =
            Box::pin(pool.begin(name, create, Fields::default(), as_mover(options, ""))).await?;
        target.inner.stance.set(Stance::Agrees);
        let replay = Replay { source: self, target: &target, reached: None, progress };
        let mut work = Move { replay, copied: Vec::new() };
        let moved = following(&[&target], Box::pin(work.run(options))).await;
        Box::pin(pool.finish_clone(target, name, moved)).await.map(drop)
    }
}

impl Move<'_> {
    async fn run(&mut self, options: &OpenOptions) -> Result<()> {
        let Replay { source, target, .. } = self.replay;
        source.outlast_dead_watchers().await?;
        source.check_all_follow(target).await?;
        source.remove_temporary(None).await?;
        for _ in 0..PASSES_MAX {
            let name = format!("{TEMPORARY}{:016x}", source.pool().cluster().random());
            let newest = Box::pin(source.take_snapshot(&name)).await?;
            let written = self.catch_up(&source.snapshots()).await?;
            source.remove_temporary(Some(newest.id)).await?;
            if written <= SMALL_PASS_BYTES {
                break;
            }
        }
        let owner = source.request_ownership(&as_mover(options, target.id())).await?;
        let switched = following(&[&owner], Box::pin(self.switch(&owner))).await;
        switched.and(owner.close().await)
    }

    /// Copies the snapshots that are newer than the target. Returns the bytes written.
    async fn catch_up(&mut self, snapshots: &[Snapshot]) -> Result<u64> {
        let target = self.replay.target;
        let is_gone = |old: &mut Snapshot| snapshots.iter().all(|one| one.id != old.id);
        for old in self.copied.extract_if(.., is_gone) {
            Box::pin(target.remove_snapshot(&old.name)).await?;
        }
        let (reached, mut written) = (self.replay.reached.as_ref().map(|one| one.id), 0);
        for snapshot in snapshots.iter().filter(|one| Some(one.id) > reached) {
            written += self.replay.reach_snapshot(snapshot).await?;
            if !is_temporary(snapshot) {
                Box::pin(target.create_snapshot(&snapshot.name)).await?;
                self.copied.push(snapshot.clone());
            }
        }
        Ok(written)
    }

    async fn switch(&mut self, owner: &Image) -> Result<()> {
        let (info, target) = (owner.reload().await?, self.replay.target);
        owner.pool().check_movable(&info).await?;
        self.catch_up(&info.snapshots).await?;
        if !mutant!(MoveSkipsLastWrites) {
            self.replay.reach(owner).await?;
        }
        let wanted = info.snapshots.iter().filter(|one| !is_temporary(one));
        if !wanted
            .map(|one| (one.id, &one.name))
            .eq(self.copied.iter().map(|one| (one.id, &one.name)))
        {
            return Err(changed_meanwhile(&info.name));
        }
        let describe = &mut |header: &mut Header| {
            (header.fields.metadata, header.fields.created_ms) =
                (info.metadata.clone(), info.created_ms);
            let is_local = |key: &str| {
                key == lineage::ORIGIN
                    || key.starts_with(CANCELED)
                    || key.starts_with(protection::PROTECTED)
            };
            header.fields.metadata.retain(|key, _| !is_local(key));
            succession::forget_writers(header);
            header
                .fields
                .metadata
                .insert(MOVED_FROM.into(), Address::new(owner.pool(), owner.id()).to_string());
            Ok(())
        };
        target.change(describe).await?;
        self.replay.describe_snapshots(&info).await?;
        owner.labels().copy_to(&target.labels()).await?;
        owner.check_all_follow(target).await?;
        let marked = Header::update(owner.pool(), owner.id(), |header| {
            let is_canceled = info.metadata.contains_key(&format!("{CANCELED}{}", target.id()));
            if is_canceled || header.info(owner.id()) != info {
                return Err(changed_meanwhile(&info.name));
            }
            let address = Address::new(target.pool(), target.id());
            header.fields.metadata.insert(MOVED.into(), address.to_string());
            (header.fields.removing, header.fields.incomplete) = (true, true);
            header.snaps.values_mut().for_each(|record| record.removed = true);
            Ok(())
        });
        marked.await?;
        complete_target(target.pool(), target.id(), Address::new(owner.pool(), owner.id())).await?;
        owner.tell_others().await
    }
}

/// Call it once the source is marked. Whoever may write the source can forge a mark, so this is
/// `NotFound` unless the target names the source too.
pub(super) async fn complete_target(pool: &Pool, id: &str, source: Address) -> Result<()> {
    let update = Header::update(pool, id, |header| {
        if header.fields.metadata.get(MOVED_FROM) != Some(&source.to_string()) {
            return Err(OpError::new(ErrorCode::NotFound, "the image has moved, but not there"));
        }
        header.fields.incomplete = false;
        Ok(())
    });
    update.await.map(drop)
}

/// After this, the source is marked as moved to the target, or never will be.
async fn cancel(pool: &Pool, source: &str, target: &str) -> Result<Header> {
    let update = Header::update(pool, source, |header| {
        header.fields.metadata.insert(format!("{CANCELED}{target}"), String::new());
        Ok(())
    });
    update.await
}

/// Breaks the lock of a mover that has died. A guest's credential may not fence it, and need not: it
/// writes no data to a source, nor to a complete target.
pub(super) async fn dismiss_dead_mover(image: &Image) -> Result<()> {
    let header = image.header_object();
    for holder in header.lock_holders(OWNER_LOCK).await? {
        let owner = super::ImageOwner::of(&holder)?;
        let target = owner.place.strip_prefix(MOVER).and_then(|rest| rest.split(' ').next());
        if let Some(target) =
            target.filter(|_| holder.expired || owner.is_over(image.inner.is_over))
        {
            cancel(image.pool(), image.id(), target).await?;
            if_found(header.break_lock(OWNER_LOCK, &holder).await)?;
        }
    }
    Ok(())
}

/// Before an image is removed: decides a move that was interrupted around its mark. The other image
/// is then whole and usable.
pub(super) async fn before_removal(pool: &Pool, id: &str) -> Result<()> {
    let (fields, own) = (Header::read(pool, id).await?.fields, Address::new(pool, id));
    let [target, source] = [MOVED, MOVED_FROM].map(|key| Address::parse(fields.metadata.get(key)?));
    if let Some(target) = target
        && let Some(there) = if_found(target.pool(pool.cluster()).await)?
    {
        if if_found(complete_target(&there, &target.id, own.clone()).await)?.is_some() {
            schedule::follow((pool, id), (&there, &target.id)).await?;
        }
        let decide = |header: &mut Header| {
            header.fields.incomplete = false;
            Ok(())
        };
        Header::update(pool, id, decide).await?;
    }
    let Some(source) = source.filter(|_| fields.incomplete && !fields.removing) else {
        return Ok(());
    };
    if let Some(there) = if_found(source.pool(pool.cluster()).await)?
        && if_found(cancel(&there, &source.id, id).await)?
            .is_none_or(|header| header.fields.metadata.get(MOVED) != Some(&own.to_string()))
    {
        return Ok(());
    }
    complete_target(pool, id, source).await?;
    let text = "the image is the result of an interrupted move, and is complete now";
    Err(OpError::new(ErrorCode::AlreadyExists, text))
}
