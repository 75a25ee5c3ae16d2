//! Where on this machine a volume is seen: its files or its device, as the kernel has it now.

use super::table::{Mount, Table};
use super::{Mounts, read_only, resolve, shared};
use crate::{Device, Kind, Refusal, is_shared};
use std::path::{Path, PathBuf};

/// A path that shows a volume.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct View {
    pub path: PathBuf,
    pub read_only: bool,
    /// The device itself, not the files on it.
    pub raw: bool,
}

impl Mounts {
    /// All paths that show a volume, in this process' mount namespace; none if it is not attached.
    pub async fn views(&self, volume: &str) -> Result<Vec<View>, Refusal> {
        if is_shared(volume) {
            return self.shared_views(volume).await;
        }
        let devices = self.devices.list().await?;
        let Some(device) = devices.iter().find(|device| device.volume == volume) else {
            return Ok(Vec::new());
        };
        let table = Table::read()?;
        let uppermost = |mount: &&Mount| table.top(&mount.target).is_some_and(|top| top == *mount);
        let mounts = table.mounts().iter().filter(uppermost);
        let read_only: Option<PathBuf> = read_only::find(device)?.map(|view| view.path());
        Ok(mounts.filter_map(|mount| view(&table, mount, device, read_only.as_deref())).collect())
    }

    async fn shared_views(&self, volume: &str) -> Result<Vec<View>, Refusal> {
        let mut shares = self.mounted_shares().await?;
        shares.retain(|share| share.mount.volume == volume);
        let table = Table::read()?;
        let shows = |mount: &&Mount| {
            shares.iter().any(|share| share.number == mount.number)
                && table.top(&mount.target) == Some(*mount)
        };
        let view = |mount: &Mount| View {
            path: mount.target.clone(),
            read_only: mount.read_only(),
            raw: false,
        };
        Ok(table.mounts().iter().filter(shows).map(view).collect())
    }

    /// What a path shows of a volume, whatever links lead there.
    pub async fn view(&self, volume: &str, path: &Path) -> Result<Option<View>, Refusal> {
        let Some(path) = resolve(path).await? else { return Ok(None) };
        Ok(self.views(volume).await?.into_iter().find(|view| view.path == path))
    }

    /// `Exists` if a path shows another volume that is attached here.
    pub async fn check_no_other(&self, volume: &str, path: &Path) -> Result<(), Refusal> {
        let Some(path) = resolve(path).await? else { return Ok(()) };
        let table: Table = Table::read()?;
        let Some(top) = table.top(&path) else { return Ok(()) };
        if let Some(share) = self.share_shown_at(&path).await?
            && share.mount.volume != volume
        {
            return Err(shared::occupied(&path, &share));
        }
        for device in self.devices.list().await?.iter().filter(|device| device.volume != volume) {
            let read_only: Option<PathBuf> = read_only::find(device)?.map(|view| view.path());
            if view(&table, top, device, read_only.as_deref()).is_some() {
                let (path, name) = (path.display(), &device.name);
                let text: String = format!("{path} shows volume {name}: unpublish that first");
                return Err(Refusal::new(Kind::Exists, text));
            }
        }
        Ok(())
    }
}

fn view(table: &Table, mount: &Mount, device: &Device, read_only: Option<&Path>) -> Option<View> {
    let shows = |node: &Path| {
        table.containing(node).is_some_and(|on| {
            let node = node.strip_prefix(&on.target).map(|below| on.root.join(below));
            mount.number == on.number && node.is_ok_and(|node| mount.root == node)
        })
    };
    let protected: bool = read_only.is_some_and(shows);
    let raw: bool = protected || shows(&device.path);
    let read_only: bool = protected || mount.read_only();
    let view = || View { path: mount.target.clone(), read_only, raw };
    (raw || mount.shows(device.number)).then(view)
}
