//! Renaming, protecting, limiting and purging snapshots.
//!
//! Protection and limit are metadata. Older clients refuse an image with a protected snapshot, and
//! ignore the limit. No clone's data depends on either.

use super::header::Header;
use super::relocate::{TEMPORARY, is_temporary};
use super::{Image, ImageInfo, Snapshot, check_level, check_name};
use crate::{ErrorCode, OpError, Result};

pub(super) const PROTECTED: &str = "protected.";
const LIMIT: &str = "snapshots.limit";

pub(super) fn key(snapshot: u64) -> String {
    format!("{PROTECTED}{snapshot:x}")
}

/// Whether a snapshot's name is `prefix` and a random number, as moves and groups create them.
pub(super) fn is_generated(name: &str, prefix: &str) -> bool {
    let number = name.strip_prefix(prefix);
    number.is_some_and(|number| number.len() == 16 && u64::from_str_radix(number, 16).is_ok())
}

/// Whether a snapshot is the base of the next backup: `.backup.`, anything, and a random number.
pub(super) fn is_backup_point(name: &str) -> bool {
    name.starts_with(".backup.") && name.rsplit('.').next().is_some_and(|end| is_generated(end, ""))
}

/// Users do not see such a snapshot. No limit counts it, and it goes with its image.
pub(super) fn is_hidden(name: &str) -> bool {
    super::mirror::is_point(name) || is_backup_point(name) || name == super::undo::UNDO
}

/// A user's snapshot with such a name would pass the limit, and be removed unasked.
pub(super) fn check_not_reserved(name: &str) -> Result<()> {
    let user = match name {
        _ if is_generated(name, TEMPORARY) => "moves",
        _ if super::mirror::is_point(name) => "mirroring",
        _ if is_backup_point(name) => "backups",
        super::undo::UNDO => "imports",
        _ => return Ok(()),
    };
    let text = format!("the snapshot name '{name}' is reserved for {user}: choose another");
    Err(OpError::new(ErrorCode::InvalidArgument, text))
}

impl ImageInfo {
    pub fn is_protected(&self, snapshot: &Snapshot) -> bool {
        self.metadata.contains_key(&key(snapshot.id))
    }

    /// How many snapshots its user allows the image to have.
    pub fn snapshot_limit(&self) -> Option<u64> {
        self.metadata.get(LIMIT)?.parse().ok()
    }

    /// `NotFound` if there is no snapshot of that name.
    pub fn snapshot(&self, name: &str) -> Result<&Snapshot> {
        self.snapshots.iter().find(|snapshot| snapshot.name == name).ok_or_else(|| {
            let text = format!("image {} has no snapshot '{name}'", self.name);
            OpError::new(ErrorCode::NotFound, text)
        })
    }
}

impl Header {
    /// The names of the protected snapshots.
    pub(super) fn protected(&self) -> impl Iterator<Item = &str> {
        self.fields.metadata.keys().filter_map(|key| {
            let id = u64::from_str_radix(key.strip_prefix(PROTECTED)?, 16).ok()?;
            self.snaps.get(&id).filter(|record| record.usable()).map(|record| record.name.as_str())
        })
    }

    pub(super) fn must_be_unprotected(&self, name: &str) -> Result<()> {
        if self.protected().all(|protected| protected != name) {
            return Ok(());
        }
        let text = format!("snapshot {}@{name} is protected: unprotect it first", self.fields.name);
        Err(OpError::new(ErrorCode::Busy, text))
    }

    pub(super) fn must_be_below_limit(&self) -> Result<()> {
        let limit = self.fields.metadata.get(LIMIT).and_then(|limit| limit.parse::<usize>().ok());
        let count = || self.snapshots().iter().filter(|one| !is_temporary(one)).count();
        let Some(limit) = limit.filter(|&limit| count() >= limit) else {
            return Ok(());
        };
        let text =
            format!("image {} is limited to {limit} snapshots: remove one", self.fields.name);
        Err(OpError::new(ErrorCode::QuotaExceeded, text))
    }
}

impl Image {
    /// Changes the header, and tells the other openings.
    pub(super) async fn change(
        &self,
        change: &mut dyn FnMut(&mut Header) -> Result<()>,
    ) -> Result<()> {
        self.check_writable()?;
        self.ready().await?;
        let update = Header::update(self.pool(), self.id(), |header| {
            header.must_stay()?;
            change(header)
        });
        self.set_header(update.await?)?;
        self.tell_others().await
    }

    /// `AlreadyExists` if the new name is taken.
    pub async fn rename_snapshot(&self, from: &str, to: &str) -> Result<()> {
        check_name("snapshot", to)?;
        check_not_reserved(from).and(check_not_reserved(to))?;
        self.check_not_of_group(from).await?;
        self.change(&mut |header| {
            let id = header.snapshot(from)?.id;
            header.must_lack_snapshot(to)?;
            header.snaps.entry(id).and_modify(|record| record.name = to.into());
            Ok(())
        })
        .await
    }

    /// The snapshots that backups keep as their bases, oldest first. No other listing has them.
    pub fn backup_points(&self) -> Vec<Snapshot> {
        let all = self.inner.state.borrow().header.snapshots_and_points();
        all.into_iter().filter(|snapshot| is_backup_point(&snapshot.name)).collect()
    }

    /// Takes one of the [`backup_points`](Image::backup_points) of each image, all of one moment.
    pub async fn take_backup_points(images: &[Image], name: &str) -> Result<()> {
        if !is_backup_point(name) {
            let text = format!("'{name}' is not the name of a backup's base");
            return Err(OpError::new(ErrorCode::InvalidArgument, text));
        }
        if let [image] = images {
            return image.take_snapshot(name).await.map(drop);
        }
        let members = Vec::from_iter(images.iter().map(|image| (image.clone(), name.to_owned())));
        super::group::take_together(&members).await.map(drop)
    }

    /// Gives a restored snapshot the time of its original.
    pub async fn set_snapshot_time(&self, name: &str, created_ms: u64) -> Result<()> {
        self.change(&mut |header| {
            let id = header.snapshot(name)?.id;
            header.snaps.entry(id).and_modify(|record| record.created_ms = created_ms);
            Ok(())
        })
        .await
    }

    /// A protected snapshot cannot be removed. `Busy` while an older client has the image open.
    pub async fn set_protected(&self, snapshot: &str, is_protected: bool) -> Result<()> {
        if is_protected {
            check_level(self.pool(), "protecting a snapshot").await?;
            check_not_reserved(snapshot)?;
            self.check_not_of_group(snapshot).await?;
            self.check_all_know_protection().await?;
        }
        self.change(&mut |header| {
            let key = key(header.snapshot(snapshot)?.id);
            header.fields.metadata.remove(&key);
            header.fields.metadata.extend(is_protected.then_some((key, String::new())));
            Ok(())
        })
        .await
    }

    pub async fn set_snapshot_limit(&self, limit: Option<u64>) -> Result<()> {
        check_level(self.pool(), "a limit on snapshots").await?;
        self.change_metadata(&mut |metadata| {
            metadata.remove(LIMIT);
            metadata.extend(limit.map(|limit| (LIMIT.into(), limit.to_string())));
            Ok(())
        })
        .await
    }

    /// Removes all snapshots but those of a group. If one is protected, none is removed.
    pub async fn purge_snapshots(&self) -> Result<()> {
        let info = self.reload().await?;
        // The parts outlive a group whose pool was deleted.
        let has_no_group = matches!(self.pool().group_of(&info).await, Ok(None));
        let mut snapshots = info.snapshots;
        snapshots.retain(|snapshot| has_no_group || !snapshot.is_of_group());
        for snapshot in &snapshots {
            self.inner.state.borrow().header.must_be_unprotected(&snapshot.name)?;
        }
        for snapshot in &snapshots {
            crate::if_found(self.remove_snapshot(&snapshot.name).await)?;
        }
        Ok(())
    }
}
