//! Snapshots as Samba's `ceph_snapshots` module expects them.
//!
//! As in Ceph, a `.snap` also has the snapshots of the directories above it, named `_NAME_INODE`.
//! Those above the mount's root are left out, and so are those in which the user could not reach
//! the directory.

use super::errno::{Errno, Outcome};
use super::mount::Call;
use super::permissions::SEARCH;
use super::walk::DEPTH_MAX;
use nacre_admin::subvolume::Snapshot;
use nacre_client::fs::layout::{NAME_BYTES_MAX, Scope};
use nacre_client::fs::{Entry, subvolume};

impl Call {
    /// The inherited entries of a `.snap`, or only the `named` one. Other directories have none.
    pub async fn inherited_snapshots(
        &self,
        snap_dir: u64,
        named: Option<&[u8]>,
    ) -> Outcome<Vec<Entry>> {
        let mut entries = Vec::new();
        let (Scope::SnapDir, dir) = Scope::split(snap_dir) else { return Ok(entries) };
        let mut above = self.files.attributes(dir).await?;
        for _ in 0..DEPTH_MAX {
            if above.ino == Scope::split(self.root.get()).1 {
                break;
            }
            above = self.parent(&above).await?;
            for top in self.files.list(Scope::SnapDir.join(above.ino), 0, u32::MAX).await?.0 {
                let name = [b"_", &top.name[..], format!("_{}", above.ino).as_bytes()].concat();
                let ino = Scope::split(top.inode.ino).0.join(dir);
                let is_wanted = named.map_or(name.len() <= NAME_BYTES_MAX, |named| named == name);
                if is_wanted
                    && !top.name.starts_with(b".backup.")
                    && !top.name.starts_with(b".mirror.")
                    && self.is_below(ino, top.inode.ino).await?
                    && self.may_reach(ino, top.inode.ino).await?
                {
                    entries.push(Entry {
                        name: name.into(),
                        inode: self.files.attributes(ino).await?,
                        ..top
                    });
                }
            }
        }
        Ok(entries)
    }

    /// Whether the user may search each directory above `ino`, up to its ancestor `top`.
    async fn may_reach(&self, ino: u64, top: u64) -> Outcome<bool> {
        let mut at = self.files.attributes(ino).await?;
        while at.ino != top {
            at = self.files.attributes(at.parent).await?;
            if !self.is_allowed(&at, SEARCH).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// `None` for an inode that is in no snapshot.
    pub async fn snapshot_of(&self, ino: u64) -> Outcome<Option<Snapshot>> {
        let Scope::Snapshot(number) = Scope::split(ino).0 else { return Ok(None) };
        let all = subvolume::tree(self.files.cluster(), self.files.id()).await?.snapshots;
        all.into_iter().find(|one| one.number == number).map(Some).ok_or(Errno(libc::ESTALE))
    }
}
