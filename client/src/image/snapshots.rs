//! Snapshots of an image: a snapshot of the pool that the header gives a name.
//!
//! A snapshot is taken between writes: those that were acknowledged before are in it, those that
//! begin after are not. Its removal first marks it, then tells the monitors, then forgets it, so
//! that one cut short can be repeated. While clones or a rollback need it, only its name goes.
//!
//! A rollback is an entry in the header: objects that were not written since count as what they
//! were at the snapshot.

use super::header::{Header, SnapshotRecord};
use super::{Image, Snapshot, check_name, clones};
use crate::{ErrorCode, OpError, Result};
use nacre_wire::op::{ROLLBACKS_MAX, Rollback};

impl Image {
    /// Snapshots, oldest first.
    pub fn snapshots(&self) -> Vec<Snapshot> {
        self.inner.state.borrow().header.snapshots()
    }

    /// Takes a snapshot of what is written now.
    pub async fn create_snapshot(&self, name: &str) -> Result<Snapshot> {
        self.snapshot_if(name, |_| Ok(())).await
    }

    /// The same in one step with another change of the header, which may refuse.
    pub(super) async fn snapshot_if(
        &self,
        name: &str,
        change: impl Fn(&mut Header) -> Result<()>,
    ) -> Result<Snapshot> {
        check_name("snapshot", name)?;
        self.check_writable()?;
        self.ready().await?;
        let taken = |header: &Header| {
            let text = format!("image {} has a snapshot '{name}' already", header.fields.name);
            match header.snaps.values().any(|record| record.name == name && record.usable()) {
                true => Err(OpError::new(ErrorCode::AlreadyExists, text)),
                false => Ok(()),
            }
        };
        taken(&self.inner.state.borrow().header)?;
        let created_ms = self.inner.pool.cluster().wall_ms();
        let number = self.change_numbered(|header, number| {
            taken(header)?;
            change(header)?;
            let record = SnapshotRecord {
                name: name.into(),
                size: header.fields.size,
                created_ms,
                rollbacks: header.fields.rollbacks.clone(),
                ..SnapshotRecord::default()
            };
            header.snaps.insert(number, record);
            Ok(())
        });
        let number = number.await?;
        self.tell_others().await?;
        self.snapshots().into_iter().find(|s| s.id == number).ok_or_else(|| {
            OpError::new(
                ErrorCode::NotFound,
                format!("snapshot '{name}' was removed by another client"),
            )
        })
    }

    pub async fn remove_snapshot(&self, name: &str) -> Result<()> {
        self.check_writable()?;
        self.ready().await?;
        let (pool, image) = (&self.inner.pool, &self.inner.id);
        let marked = Header::update(pool, image, |header| {
            // One whose removal was cut short is found too.
            let named = |record: &&mut SnapshotRecord| record.name == name;
            let found =
                header.snaps.values_mut().filter(named).filter(|one| one.usable() || one.removing);
            let Some(record) = found.min_by_key(|record| !record.usable()) else {
                let text = format!("image {} has no snapshot '{name}'", header.fields.name);
                return Err(OpError::new(ErrorCode::NotFound, text));
            };
            record.removed = true;
            header.drop_unneeded();
            Ok(())
        });
        self.set_header(marked.await?)?;
        self.set_header(clones::finish_removals(pool, image).await?)?;
        self.tell_others().await
    }

    /// Makes the image what it was at a snapshot, which stays. At once, whatever its size; what it
    /// costs is paid by the first write to each object, or by [`settle`](Image::settle). Others
    /// must not write meanwhile.
    pub async fn rollback(&self, name: &str) -> Result<()> {
        self.check_writable()?;
        self.ready().await?;
        let many = {
            let state = self.inner.state.borrow();
            state.header.snapshot(name)?;
            state.header.fields.rollbacks.len() >= ROLLBACKS_MAX
        };
        if many {
            self.settle(&|_| ()).await?;
        }
        let rolled_back = self.change_numbered(|header, number| {
            let snapshot = header.snapshot(name)?;
            let fields = &mut header.fields;
            if fields.rollbacks.len() >= ROLLBACKS_MAX {
                let text = "somebody else rolls the image back too: try again";
                return Err(OpError::new(ErrorCode::Busy, text));
            }
            fields.unsettled_bytes = fields.unsettled_bytes.max(fields.size).max(snapshot.size);
            fields.size = snapshot.size;
            fields.rollbacks.push(Rollback { number, to: snapshot.id });
            Ok(())
        });
        rolled_back.await?;
        self.tell_others().await
    }

    /// Changes the header between writes, under a number of the pool's snapshots that is newer than
    /// all the image has seen: an object tells by it whether it was written before or after.
    async fn change_numbered(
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
                let changed = header.must_stay().and_then(|()| change(header, number));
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
