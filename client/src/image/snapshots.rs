//! Snapshots of an image: a snapshot of the pool that the header gives a name.
//!
//! A snapshot is taken between writes: those that were acknowledged before are in it, those that
//! begin after are not. OSDs keep a snapshot only from writes that name it. So it is *pending*, and
//! seen by nobody, until every owner of the image has said that it knows of it.
//!
//! A snapshot's removal first marks it, then tells the monitors, then forgets it, so that one cut
//! short can be repeated. While clones or a rollback need it, only its name goes.
//!
//! A rollback is an entry in the header: objects that were not written since count as what they
//! were at the snapshot.

use super::header::{Header, SnapshotRecord};
use super::mirror::{Purpose, is_point};
use super::undo::UNDO;
use super::{Image, Snapshot, check_name, clones, families, protection};
use crate::{ErrorCode, OpError, Result};
use nacre_types::mutant;
use nacre_wire::op::{ROLLBACKS_MAX, Rollback};
use std::time::Duration;

/// Whoever began a snapshot that has been pending for so long is taken for dead.
const PENDING_MS_MAX: u64 = 10 * 60 * 1000;
/// How long other openings get to see a snapshot that is complete. Those that are dead have been
/// waited for already.
const SHOW_TIMEOUT: Duration = Duration::from_secs(1);

impl Image {
    /// Snapshots, oldest first.
    pub fn snapshots(&self) -> Vec<Snapshot> {
        self.inner.state.borrow().header.snapshots()
    }

    /// Takes a snapshot of what is written now. `AlreadyExists` if the name is taken, `TryAgain` if
    /// the image's owner does not answer.
    pub async fn create_snapshot(&self, name: &str) -> Result<Snapshot> {
        self.check_may_name(name)?;
        self.take_snapshot(name).await
    }

    /// Like [`Image::create_snapshot`], also with a reserved name.
    pub(super) async fn take_snapshot(&self, name: &str) -> Result<Snapshot> {
        loop {
            let number = self.enter_snapshot(name, !mutant!(SnapshotUntold), |_| Ok(())).await?;
            let completed = self.complete_snapshot(name, number).await;
            // What cannot be cleared away here goes with a later snapshot, or with the image.
            if completed.is_err() {
                let given_up = Header::update(self.pool(), self.id(), |header| {
                    header.drop_pending(|id, _| id == number);
                    Ok(())
                });
                let _ = given_up.await.and_then(|header| self.set_header(header));
            }
            let _ = self.finish_removals().await;
            if completed? {
                return self.snapshot_numbered(name, number);
            }
        }
    }

    /// Enters a snapshot in one step with another change of the header, which may refuse; its id.
    pub(super) async fn enter_snapshot(
        &self,
        name: &str,
        pending: bool,
        change: impl Fn(&mut Header) -> Result<()>,
    ) -> Result<u64> {
        check_name("snapshot", name)?;
        self.check_writable()?;
        self.ready().await?;
        self.require(|header| header.must_lack_snapshot(name)).await?;
        self.require(|header| header.must_have_room(1)).await?;
        let created_ms = self.inner.pool.cluster().wall_ms();
        let entered = self.change_numbered(|header, number| {
            header.must_lack_snapshot(name)?;
            header.must_have_room(1)?;
            if !protection::is_generated(name, super::relocate::TEMPORARY)
                && !protection::is_hidden(name)
            {
                header.must_be_below_limit()?;
            }
            change(header)?;
            header
                .drop_pending(|_, old| created_ms.saturating_sub(old.created_ms) > PENDING_MS_MAX);
            let record = SnapshotRecord {
                name: name.into(),
                size: header.fields.size,
                created_ms,
                rollbacks: header.fields.rollbacks.clone(),
                pending,
                ..SnapshotRecord::default()
            };
            header.snaps.insert(number, record);
            Ok(())
        });
        entered.await
    }

    /// Shows a pending snapshot once every owner keeps it. Of several under one name the first to
    /// get here counts. False if somebody has taken this one's taker for dead.
    async fn complete_snapshot(&self, name: &str, number: u64) -> Result<bool> {
        self.tell_owners().await?;
        let is_shown = |header: &Header| header.snaps.get(&number).is_some_and(|one| one.usable());
        let update = Header::update(self.pool(), self.id(), |header| {
            header.must_stay()?;
            if is_shown(header) {
                return Ok(());
            }
            header.must_lack_snapshot(name)?;
            if let Some(record) = header.snaps.get_mut(&number).filter(|one| !one.removed) {
                record.pending = false;
                header.drop_pending(|_, other| other.name == name);
                if self.inner.is_changing.get() {
                    header.end_change();
                }
            }
            Ok(())
        });
        let header = update.await?;
        let is_shown = is_shown(&header);
        self.inner.is_changing.update(|is_changing| is_changing && !is_shown);
        self.set_header(header)?;
        // The snapshot is whole, whoever hears of that.
        let _ = self.tell_within(SHOW_TIMEOUT).await;
        Ok(is_shown)
    }

    pub(super) fn snapshot_numbered(&self, name: &str, number: u64) -> Result<Snapshot> {
        let all = self.inner.state.borrow().header.snapshots_and_points();
        all.into_iter().find(|snapshot| snapshot.id == number).ok_or_else(|| {
            let text = format!("snapshot '{name}' was removed by another client");
            OpError::new(ErrorCode::NotFound, text)
        })
    }

    /// Ends the removals of snapshots that this opening knows to have begun.
    pub(super) async fn finish_removals(&self) -> Result<()> {
        if !self.inner.state.borrow().header.has_removals() {
            return Ok(());
        }
        self.set_header(clones::finish_removals(self.pool(), self.id()).await?)
    }

    /// Removes a snapshot; `NotFound` if there is none of that name. Its clones keep their content.
    pub async fn remove_snapshot(&self, name: &str) -> Result<()> {
        if self.inner.purpose != Purpose::ManageCopy {
            self.check_writable()?;
        }
        if is_point(name) || name == UNDO {
            self.check_may_name(name)?;
        }
        self.ready().await?;
        Box::pin(self.check_not_of_group(name)).await?;
        let (pool, image) = (&self.inner.pool, &self.inner.id);
        let mut spread = None;
        let marked = Header::update(pool, image, |header| {
            self.check_may_remove(header, name)?;
            header.must_be_unprotected(name)?;
            // One whose removal was cut short is found too.
            let named = |record: &&mut SnapshotRecord| record.name == name;
            let found =
                header.snaps.values_mut().filter(named).filter(|one| one.usable() || one.removing);
            let Some(record) = found.min_by_key(|record| !record.usable()) else {
                let text = format!("image {} has no snapshot '{name}'", header.fields.name);
                return Err(OpError::new(ErrorCode::NotFound, text));
            };
            record.removed = true;
            spread = record.spread.clone();
            header.drop_unneeded();
            Ok(())
        });
        self.set_header(marked.await?)?;
        // If this fails, the base goes with its image.
        let _ = families::close_base(pool, spread).await;
        self.set_header(clones::finish_removals(pool, image).await?)?;
        self.tell_others().await
    }

    /// Makes the image what it was at a snapshot, which stays. At once, whatever its size; what it
    /// costs is paid by the first write to each object, or by [`settle`](Image::settle). Others
    /// must not write meanwhile.
    pub async fn rollback(&self, name: &str) -> Result<()> {
        self.check_writable()?;
        self.ready().await?;
        self.require(|header| header.snapshot(name)).await?;
        if self.inner.state.borrow().header.fields.rollbacks.len() >= ROLLBACKS_MAX {
            self.settle(&|_| ()).await?;
        }
        let rolled_back = self.change_numbered(|header, number| {
            let snapshot = header.snapshot(name)?;
            let fields = &mut header.fields;
            if fields.rollbacks.len() >= ROLLBACKS_MAX {
                let text = "another client is rolling the image back: try again";
                return Err(OpError::new(ErrorCode::Busy, text));
            }
            fields.unsettled_bytes = fields.unsettled_bytes.max(fields.size).max(snapshot.size);
            fields.size = snapshot.size;
            fields.rollbacks.push(Rollback { number, to: snapshot.id });
            header.end_change();
            Ok(())
        });
        let number = rolled_back.await?;
        // The number only orders writes, and no clone is kept for it. Where giving it back fails,
        // settling or removing the image does that.
        let _ = clones::forget_snap(self.pool(), number).await;
        self.tell_others().await
    }

    /// Changes the header between writes, under a number of the pool's snapshots that is newer than
    /// all the image has seen: an object tells by it whether it was written before or after.
    pub(super) async fn change_numbered(
        &self,
        mut change: impl FnMut(&mut Header, u64) -> Result<()>,
    ) -> Result<u64> {
        let pool = &self.inner.pool;
        loop {
            let number = pool.create_snap().await?.0;
            let _alone = self.inner.writes.close().await;
            let (mut late, mut refused) = (false, false);
            let update = Header::update(pool, &self.inner.id, |header| {
                late = number <= header.fields.snap_seq;
                if late {
                    return Ok(());
                }
                header.fields.snap_seq = number;
                let changed = header.must_stay().and(self.check_view(header));
                let changed = changed.and(self.check_whole(header));
                let changed = changed.and_then(|()| change(header, number));
                refused = changed.is_err();
                changed
            });
            let failure = match update.await {
                Ok(header) if !late => {
                    self.set_header(header)?;
                    return Ok(number);
                }
                Ok(_) => None,
                Err(error) => Some(error),
            };
            // An OSD answers a resent request as it answered the first, so these were not stored.
            let no_space = [ErrorCode::NoSpace, ErrorCode::QuotaExceeded];
            refused |= failure.as_ref().is_some_and(|error| no_space.contains(&error.code))
                && self.refresh().await.is_ok()
                && self.inner.state.borrow().header.fields.snap_seq < number;
            if late || refused {
                // Nobody will ever name it: let it be trimmed, as far as that works now.
                let _ = clones::forget_snap(pool, number).await;
            } else {
                // The change may have been made, though its answer was lost.
                let _ = self.refresh().await;
            }
            if let Some(error) = failure {
                return Err(error);
            }
        }
    }
}
