//! Subvolumes and their snapshots.
//!
//! The monitors change a subvolume that is closed, and its metadata server one that is open. It
//! can open or close at any moment, so each side refuses when it is not its turn, and the client
//! tries the other. Every call may be repeated.

mod purge;
mod seal;
mod server;
mod snapshots;

pub use purge::delete_objects;
pub use seal::MIRROR_POINT;
pub(super) use server::Retries;
pub use server::{controlled_tree, mds_request, open, tree};

use crate::{Cluster, ErrorCode, OpError, Result};
use nacre_admin::Command;
use nacre_admin::fs_tree::{Tree, TreeCommand, Usage};
use nacre_admin::subvolume::{
    Authorize, Create, Deauthorize, Info, Ls, Metadata, Purge, Resize, Restore, Rm, SetMetadata,
    State, Subvolume, by_id,
};
use nacre_types::EntityName;
use nacre_types::wording::Phrase;
use server::request_if_open;
use std::time::Duration;

/// The settings of a new subvolume.
#[derive(Clone, Debug, Default)]
pub struct NewSubvolume {
    /// In bytes; 0 for no limit.
    pub size: u64,
    /// Of the root directory. The defaults are 0, 0 and 0o755.
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub mode: Option<u32>,
    pub metadata: Metadata,
}

/// The subvolumes of one file system. A `name` may also come from [`by_id`].
#[derive(Clone, Debug)]
pub struct Subvolumes {
    cluster: Cluster,
    fs: String,
    passes_seal: bool,
}

impl Subvolumes {
    /// Sends nothing. With an empty `fs`, the handle finds subvolumes of any file system by ID.
    pub fn new(cluster: &Cluster, fs: &str) -> Subvolumes {
        Subvolumes { cluster: cluster.clone(), fs: fs.into(), passes_seal: false }
    }

    /// Sends a command to the monitors. Those of level 1 do not know it.
    async fn ask<C: Command>(&self, command: &C) -> Result<C::Answer> {
        self.cluster.ask(command).await.map_err(|error| match error.code {
            ErrorCode::InvalidArgument if Phrase::UnknownCommand.is_in(&error.message) => {
                let text = "subvolumes need upgraded monitors, and then `nacre upgrade finish`";
                OpError::new(ErrorCode::NotSupported, text)
            }
            _ => error,
        })
    }

    /// Like `ask`. `None` if the command needs the subvolume's metadata server.
    async fn ask_if_closed<C: Command>(&self, command: &C) -> Result<Option<C::Answer>> {
        match self.ask(command).await {
            Err(error) if error.code == ErrorCode::Busy => Ok(None),
            result => result.map(Some),
        }
    }

    /// Has the monitors do `if_closed`, or else the subvolume's server `if_open`.
    async fn change(&self, id: u32, if_closed: &impl Command, if_open: &TreeCommand) -> Result<()> {
        let mut retries = Retries::new(&self.cluster);
        while self.ask_if_closed(if_closed).await?.is_none()
            && request_if_open(&mut retries, id, &if_open.to_json()).await?.is_none()
        {
            retries.pause(id, "it is being opened or closed").await?;
        }
        Ok(())
    }

    /// Creates an empty subvolume. Fails with `AlreadyExists` if it exists with other settings.
    pub async fn create(&self, name: &str, new: NewSubvolume) -> Result<Subvolume> {
        let NewSubvolume { size, uid, gid, mode, metadata } = new;
        let (fs, name) = (self.fs.clone(), name.into());
        self.ask(&Create { fs, name, size, uid, gid, mode, metadata }).await
    }

    /// A subvolume as the monitors know it. While it is open, its usage can be 30 s old.
    pub async fn get(&self, name: &str) -> Result<Subvolume> {
        self.ask(&Info { fs: self.fs.clone(), name: name.into() }).await
    }

    /// Like [`get`](Self::get), with the present usage if a metadata server has the subvolume.
    pub async fn info(&self, name: &str) -> Result<Subvolume> {
        let (mut found, mut retries) = (self.get(name).await?, Retries::new(&self.cluster));
        while found.open && found.mds.is_some() {
            let command = TreeCommand::Usage {}.to_json();
            if let Some(reply) = request_if_open(&mut retries, found.id, &command).await? {
                let Usage { bytes_used, files_used } =
                    Usage::parse(&reply.json).ok_or_else(crate::cluster::mixed_up)?;
                return Ok(Subvolume { bytes_used, files_used, ..found });
            }
            retries.pause(found.id, "it is being opened or closed").await?;
            found = self.get(name).await?;
        }
        Ok(found)
    }

    /// The active subvolumes that this client may read, oldest first.
    pub async fn list(&self) -> Result<Vec<Subvolume>> {
        self.list_pages(false).await
    }

    /// Those in the trash, those being purged, and those of which only snapshots remain.
    pub async fn list_removed(&self) -> Result<Vec<Subvolume>> {
        self.list_pages(true).await
    }

    async fn list_pages(&self, removed: bool) -> Result<Vec<Subvolume>> {
        let (mut all, mut command) = (Vec::new(), Ls { fs: self.fs.clone(), removed, after: None });
        loop {
            let page = self.ask(&command).await?;
            all.extend(page.subvolumes);
            command.after = page.next;
            if page.next.is_none() {
                return Ok(all);
            }
        }
    }

    /// Opens a subvolume for mounting, and returns its layout.
    pub async fn open(&self, name: &str) -> Result<Tree> {
        let retries = Retries::new(&self.cluster);
        loop {
            match self.open_once(name).await {
                // A monitor that cannot reach its leader gives up before this client's timeout.
                Err(error)
                    if error.code == ErrorCode::TimedOut && !retries.time_left().is_zero() => {}
                result => return result,
            }
        }
    }

    async fn open_once(&self, name: &str) -> Result<Tree> {
        let id = self.get(name).await?.id;
        open(&self.cluster, id).await?;
        self.ask(&nacre_admin::fs_tree::Get { tree: id }).await
    }

    /// Sets the size in bytes, or with 0 removes the limit. A size below the usage is refused.
    pub async fn resize(&self, name: &str, size: u64) -> Result<Subvolume> {
        self.set_size(name, size, false).await
    }

    /// Like [`resize`](Self::resize), but keeps a size that is larger.
    pub async fn expand(&self, name: &str, size: u64) -> Result<Subvolume> {
        self.set_size(name, size, true).await
    }

    async fn set_size(&self, name: &str, size: u64, no_shrink: bool) -> Result<Subvolume> {
        let id = self.get(name).await?.id;
        let resize = Resize { fs: self.fs.clone(), name: by_id(id), size, no_shrink };
        self.change(id, &resize, &TreeCommand::Resize { size, no_shrink }).await?;
        self.get(&resize.name).await
    }

    /// Sets these labels and keeps the others. An empty value removes its key.
    pub async fn set_metadata(&self, name: &str, metadata: Metadata) -> Result<Subvolume> {
        self.check_unsealed(self.get(name).await?.id).await?;
        self.ask(&SetMetadata { fs: self.fs.clone(), name: name.into(), metadata }).await
    }

    /// Grants a client access, and creates the client if necessary. Needs `mon=allow *`.
    pub async fn authorize(&self, name: &str, entity: &EntityName, read_only: bool) -> Result<()> {
        let (fs, name, entity) = (self.fs.clone(), name.into(), entity.clone().into());
        self.ask(&Authorize { fs, name, entity, read_only }).await
    }

    /// Takes a client's access away, also from its running mounts. Needs `mon=allow *`.
    pub async fn deauthorize(&self, name: &str, entity: &EntityName) -> Result<()> {
        let (fs, name, entity) = (self.fs.clone(), name.into(), entity.clone().into());
        self.ask(&Deauthorize { fs, name, entity }).await
    }

    /// Moves a subvolume to the trash, from which it is purged after `keep`. Its managed snapshots
    /// outlive that with `retain_snapshots`. Fails with `Busy` while it is mounted.
    pub async fn remove(
        &self,
        name: &str,
        keep: Duration,
        retain_snapshots: bool,
    ) -> Result<Subvolume> {
        let id = self.get(name).await?.id;
        self.check_removable(id).await?;
        let keep_seconds = keep.as_secs().saturating_add(u64::from(keep.subsec_nanos() > 0));
        let command = Rm { fs: self.fs.clone(), name: by_id(id), keep_seconds, retain_snapshots };
        self.close_and_ask(id, &command).await
    }

    /// Sends a command that needs a closed subvolume. Fails with `Busy` while it is mounted.
    pub(super) async fn close_and_ask<C: Command>(
        &self,
        id: u32,
        command: &C,
    ) -> Result<C::Answer> {
        let mut retries = Retries::new(&self.cluster);
        loop {
            if let Some(reply) = self.ask_if_closed(command).await? {
                return Ok(reply);
            }
            request_if_open(&mut retries, id, &TreeCommand::Close {}.to_json()).await?;
            retries.pause(id, "its metadata server has not finished its writes").await?;
        }
    }

    /// Takes a subvolume out of the trash, under its former name unless `to` gives another.
    pub async fn restore(&self, name: &str, to: Option<&str>) -> Result<Subvolume> {
        self.ask(&Restore { fs: self.fs.clone(), name: name.into(), to: to.map(Into::into) }).await
    }

    /// Starts to delete a subvolume in the trash.
    pub async fn purge(&self, name: &str) -> Result<Subvolume> {
        self.ask(&Purge { fs: self.fs.clone(), name: name.into() }).await
    }

    /// Waits while the objects of a subvolume are being deleted, at most for the timeout.
    pub async fn wait_purged(&self, id: u32) -> Result<()> {
        let mut retries = Retries::new(&self.cluster);
        loop {
            match self.get(&by_id(id)).await {
                Ok(found) if found.state == State::Purging => {
                    retries.pause(id, "its purge continues in the background").await?;
                }
                Err(error) if error.code != ErrorCode::NotFound => return Err(error),
                _ => return Ok(()),
            }
        }
    }
}
