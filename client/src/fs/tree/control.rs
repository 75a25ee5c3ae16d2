//! A tree's settings, and the changes for which a subvolume must not be mounted.

use super::Tree;
use crate::fs::subvolume::{self, Retries};
use crate::{ErrorCode, OpError, Result};
use nacre_admin::Command;
use nacre_admin::fs_control::{Control, Flatten, LimitSnapshots, Rename, Rollback, SetReadOnly};
use nacre_admin::subvolume::by_id;
use std::time::Duration;

/// A mount ends its session after umount(2) has returned.
const MOUNTS_WAIT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(100);

impl Tree {
    /// The tree's settings, from the monitors.
    pub async fn control(&self) -> Result<Control> {
        Ok(subvolume::controlled_tree(&self.cluster, self.id).await?.control)
    }

    /// Limits the snapshots that `mkdir` takes. 0 forbids them, and `None` restores the default.
    pub async fn limit_snapshots(&self, max: Option<u32>) -> Result<()> {
        self.require_level().await?;
        self.cluster.ask(&LimitSnapshots::new(self.id, max)).await
    }

    async fn change_unmounted(&self, command: &impl Command<Answer = ()>) -> Result<()> {
        self.require_level().await?;
        let deadline = self.cluster.now() + MOUNTS_WAIT;
        loop {
            match self.subvolumes.close_and_ask(self.id, command).await {
                Err(error) if error.code == ErrorCode::Busy && self.cluster.now() < deadline => {
                    self.cluster.sleep(POLL).await;
                }
                result => return result,
            }
        }
    }

    /// Makes a subvolume a mirror's copy, which refuses ordinary mounts, or ends that. A change
    /// fails with `Busy` while it is mounted.
    pub async fn set_read_only(&self, read_only: bool) -> Result<()> {
        self.change_unmounted(&SetReadOnly::new(self.id, read_only)).await
    }

    /// Renames a subvolume. Fails with `Busy` while it is mounted.
    pub async fn rename(&self, name: &str) -> Result<()> {
        self.subvolumes.check_unsealed(self.id).await?;
        self.change_unmounted(&Rename::new(self.id, name.into())).await
    }

    /// Returns a subvolume to a snapshot of its root, and keeps all snapshots. Once begun, this
    /// completes without the caller. Fails with `Busy` while the subvolume is mounted, and if
    /// [`Control::read_only`] is not as given.
    pub async fn rollback(&self, snapshot_id: u64, read_only: bool) -> Result<()> {
        let token = self.cluster.random();
        self.change_unmounted(&Rollback::new(self.id, snapshot_id, read_only, token)).await?;
        self.until_rewritten().await
    }

    /// Makes a clone without snapshots independent of its ancestors. Once begun, this completes
    /// without the caller. Fails with `Busy` while the clone is mounted.
    pub async fn flatten(&self) -> Result<()> {
        if self.subvolumes.get(&by_id(self.id)).await?.origin.is_none() {
            return Ok(());
        }
        self.change_unmounted(&Flatten::new(self.id)).await?;
        self.until_rewritten().await
    }

    /// Waits for as long as a server has the subvolume.
    async fn until_rewritten(&self) -> Result<()> {
        let mut retries = Retries::new(&self.cluster);
        loop {
            let control = self.control().await?;
            if let Some(why) = control.failure {
                let state = match control.rewrite {
                    Some(_) => {
                        "its metadata server keeps trying, and it cannot be mounted until then"
                    }
                    None => "its files are unchanged",
                };
                let text = format!("cannot rewrite the subvolume: {why}; {state}");
                return Err(OpError::new(ErrorCode::Io, text));
            }
            if control.rewrite.is_none() {
                return Ok(());
            }
            let map =
                self.cluster.fsmap_after(nacre_types::Epoch::ZERO, self.cluster.timeout()).await?;
            if map.server_of(self.id).is_some() {
                retries = Retries::new(&self.cluster);
                self.cluster.sleep(POLL).await;
            } else {
                retries
                    .pause(self.id, "the change completes when it has a metadata server")
                    .await?;
            }
        }
    }
}
