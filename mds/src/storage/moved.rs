//! Copy-on-write for omaps that are too large for an OSD to clone.
//!
//! An OSD refuses the first change of such an object after a snapshot, or in a clone. The server
//! then copies the rows to a new object, and leaves the old one to the snapshots. The omap of the
//! object `moved` records that:
//!
//! | key | value |
//! |---|---|
//! | the name of a [`Place`] | the name of the object that has its rows: `NAME~RANDOM` |
//! | `~`, the name of an obsolete object | the newest snapshot ID that may need it, big-endian |

use super::{Storage, found, save};
use crate::place::{Place, key};
use bytes::Bytes;
use nacre_client::{ErrorCode, ObjectRequest, OpError, Pool, SnapContext};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

pub(super) const MOVED: &str = "moved";
const OBSOLETE: &str = "~";
const POLL_PERIOD: Duration = Duration::from_millis(5);

#[derive(Debug, Default)]
pub(super) struct Moved {
    /// The rows of `moved`, except for the targets of copies in progress.
    rows: RefCell<BTreeMap<String, Bytes>>,
    /// Each copy in progress has a reference.
    copies: Rc<()>,
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn obsolete(name: &str, needed_by: u64) -> (String, Bytes) {
    (format!("{OBSOLETE}{name}"), Bytes::copy_from_slice(&needed_by.to_be_bytes()))
}

impl Storage {
    pub(super) async fn load_moved(&self) -> Result<(), OpError> {
        let rows = found(self.named(MOVED).omap("").await)?.unwrap_or_default();
        self.moved.rows.replace(rows.into_iter().map(|(key, value)| (text(&key), value)).collect());
        Ok(())
    }

    /// The plain name of the object that has the rows of a place.
    pub(super) fn name_of(&self, place: Place) -> String {
        let name = place.object_name();
        self.moved.rows.borrow().get(&name).map_or(name, |moved| text(moved))
    }

    /// The same at the snapshot that `pool` reads.
    pub(super) async fn name_at(&self, pool: &Pool, place: Place) -> Result<String, OpError> {
        let name = place.object_name();
        let rows = found(self.metadata_naming.object(pool, MOVED).omap_get([&name]).await)?;
        Ok(rows.unwrap_or_default().first().map_or(name, |(_, moved)| text(moved)))
    }

    /// All places that have moved at the snapshot that `pool` reads, with their plain names.
    pub(super) async fn moved_at(&self, pool: &Pool) -> Result<BTreeMap<Place, String>, OpError> {
        let rows = found(self.metadata_naming.object(pool, MOVED).omap("").await)?;
        let parse =
            |(key, name): (Bytes, Bytes)| Some((Place::of_object(&text(&key))?, text(&name)));
        Ok(rows.into_iter().flatten().filter_map(parse).collect())
    }

    pub(super) async fn save_rows(
        &self,
        place: Place,
        changes: &[(Bytes, Option<Bytes>)],
    ) -> Result<(), OpError> {
        match save(self, &self.name_of(place), changes).await {
            Err(error) if error.code == ErrorCode::TooLarge => {
                let stored = self.object(place).omap("").await?.into_iter();
                let mut rows: BTreeMap<_, _> = stored.map(|(k, value)| (k, Some(value))).collect();
                rows.extend(changes.iter().cloned());
                self.move_rows(place, &Vec::from_iter(rows)).await
            }
            result => result,
        }
    }

    pub(super) async fn remove_rows(&self, place: Place) -> Result<(), OpError> {
        match self.metadata_naming.erase(&self.metadata(), &self.name_of(place)).await {
            Err(error) if error.code == ErrorCode::TooLarge => self.move_rows(place, &[]).await,
            result => result,
        }
    }

    async fn move_rows(
        &self,
        place: Place,
        rows: &[(Bytes, Option<Bytes>)],
    ) -> Result<(), OpError> {
        let _copying = self.moved.copies.clone();
        let target = format!("{}~{:x}", place.object_name(), self.cluster.random());
        // After a crash, the incomplete copy is obsolete.
        let incomplete = obsolete(&target, 0);
        self.change(MOVED, ObjectRequest::new().omap_set([incomplete.clone()])).await?;
        save(self, &target, rows).await?;
        let source = obsolete(&self.name_of(place), self.metadata().snap_context().seq);
        let switch = [(place.object_name(), target.into()), source];
        let request = ObjectRequest::new().omap_set(switch.clone()).omap_remove([incomplete.0]);
        self.change(MOVED, request).await?;
        self.moved.rows.borrow_mut().extend(switch);
        Ok(())
    }

    /// A copy must be wholly before or after a snapshot.
    pub(super) async fn until_nothing_moves(&self) {
        while Rc::strong_count(&self.moved.copies) > 1 {
            self.cluster.sleep(POLL_PERIOD).await;
        }
    }

    /// Removes the obsolete objects that no snapshot needs. The OSDs refuse to remove the others.
    pub(super) async fn remove_obsolete(&self) {
        let (rows, pool) = (self.moved.rows.borrow().clone(), self.metadata());
        for (row, value) in rows {
            let (Some(name), Some(newest)) = (row.strip_prefix(OBSOLETE), key::number(&value))
            else {
                continue;
            };
            let older = pool.snap_context().snaps.iter().copied().filter(|&id| id <= newest);
            let pool = pool.with_snap_context(SnapContext::of(older));
            if self.metadata_naming.purge(&pool, name).await.is_ok()
                && self.change(MOVED, ObjectRequest::new().omap_remove([&row])).await.is_ok()
            {
                self.moved.rows.borrow_mut().remove(&row);
            }
        }
    }
}
