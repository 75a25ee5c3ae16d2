//! Removing volumes: into the trash, from where they can be had back for a day, or for good.

use super::catalogue::{Catalogue, DELETION, NOW, Result, check_no_snapshot};
use super::making::PASSING;
use super::notes::Found;
use super::refusal;
use crate::monitors::report;
use crate::opening::to_write;
use crate::trash::{move_to_trash, run_purger};
use nacre_client::ErrorCode;
use nacre_node::Kind;

impl Catalogue {
    pub async fn remove(&self, id: &str) -> Result<()> {
        check_no_snapshot(id, "delete")?;
        let found = match self.locate_any(id).await {
            Err(refusal) if refusal.kind == Kind::NotFound => return Ok(()),
            found => found?,
        };
        self.note_handle(id, &found).await?;
        // A failover deletes the claim on the old site. Its copy must go on following the primary.
        if found.is_copy().await? {
            return Ok(());
        }
        if found.changeable(DELETION) == Some(NOW) || found.image.removing {
            return self.remove_now(&found).await;
        }
        match move_to_trash(&found.pool, &found.image.name, None, &to_write("node serve")).await {
            // Deleting a volume must work on a full cluster: it is how space is freed.
            Err(error) if matches!(error.code, ErrorCode::NoSpace | ErrorCode::QuotaExceeded) => {
                self.remove_now(&found).await?;
                let name = format!("{}/{}", found.pool.path(), found.image.name);
                report(&self.cluster, &format!("removed {name} without the trash: {error}")).await;
                Ok(())
            }
            Err(error) if error.code != ErrorCode::NotFound => Err(refusal(error)),
            _ => Ok(()),
        }
    }

    /// Whether `deletion` was set for a volume; false for one that is absent.
    pub async fn has_deletion_policy(&self, id: &str) -> Result<bool> {
        match self.locate_any(id).await {
            Err(refusal) if refusal.kind == Kind::NotFound => Ok(false),
            found => Ok(found?.changeable(DELETION).is_some()),
        }
    }

    pub(super) async fn remove_now(&self, found: &Found) -> Result<()> {
        let passing = |name: &str| name.strip_prefix(PASSING).map(str::to_owned);
        let left = found.image.snapshots.iter().filter_map(|one| passing(&one.name));
        for name in left {
            // Of clones that nobody asked for again.
            self.uncut(found, &name).await?;
        }
        let options = to_write("node serve");
        match found.pool.remove_image(&found.image.name, &options, &|_| ()).await {
            Err(error) if error.code != ErrorCode::NotFound => Err(refusal(error)),
            _ => Ok(()),
        }
    }

    /// Purges the trash, see [`crate::trash`]. Any number of processes may do so. Never returns.
    pub async fn purge(&self) {
        run_purger(self).await
    }
}
