//! The volumes behind the handles of static PersistentVolumes in ceph-csi's form.
//!
//! Their attributes name the volume, but most node calls carry only the handle. So staging records
//! the volume's id in a symbolic link, which is created atomically and outlives the daemon.

use super::Node;
use crate::check;
use crate::names::mapped;
use crate::refused::Refused;
use nacre_node::Refusal;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::{fs, os};
use tonic::Code;

fn failed(link: &Path, error: io::Error) -> Refused {
    Refusal::internal(&link.to_string_lossy(), error).into()
}

impl Node {
    fn alias_path(&self, handle: &str) -> Result<PathBuf, Refused> {
        Ok(self.aliases.join(mapped("volume_id", handle)?))
    }

    /// The id of the volume that was staged under a handle; usually the handle itself.
    pub(super) fn resolve(&self, handle: &str) -> Result<String, Refused> {
        let link = self.alias_path(handle)?;
        match fs::read_link(&link) {
            Ok(id) => Ok(id.to_string_lossy().into_owned()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(handle.into()),
            Err(error) => Err(failed(&link, error)),
        }
    }

    /// Makes a handle resolve to `id`, unless it stands for another volume that is on this node.
    pub(super) async fn set_alias(&self, handle: &str, id: &str) -> Result<(), Refused> {
        check::text("the volume's name", id)?;
        let previous = self.resolve(handle)?;
        if previous == id {
            return Ok(());
        }
        if self.mounts.attachments().await?.iter().any(|one| one.volume == previous) {
            let text = format!(
                "the volumeHandle {handle} stands for {previous} on this node: give each \
                 PersistentVolume its own"
            );
            return Err(Refused::new(Code::AlreadyExists, text));
        }
        self.remove_alias(handle)?;
        let link = self.alias_path(handle)?;
        fs::create_dir_all(&self.aliases)
            .and_then(|()| os::unix::fs::symlink(id, &link))
            .map_err(|error| failed(&link, error))
    }

    pub(super) fn remove_alias(&self, handle: &str) -> Result<(), Refused> {
        let link = self.alias_path(handle)?;
        match fs::remove_file(&link) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(failed(&link, error)),
            _ => Ok(()),
        }
    }
}
