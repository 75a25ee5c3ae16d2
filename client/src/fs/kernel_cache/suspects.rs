//! Names that the kernel may have cached although their capability is released.
//!
//! Expiring a name does not cancel an [unapplied](super::unapplied) reply, and a recall must not
//! wait for a stalled thread. But the kernel checks a directory's permissions before it uses any
//! name in it. So the attributes of a directory with a suspect name are not cached, and are returned
//! only once that name is confirmed, or gone from the kernel.

use super::revoke::APPLY_POLL;
use super::{KernelCache, Name, Subject};
use crate::fs::layout::is_directory;
use crate::fs::work::Work;
use crate::fs::{Answer, Errno, FileSystem, Mount};
use bytes::Bytes;
use futures_util::future::{Either, select};
use nacre_types::Instant;
use nacre_wire::errno::{EIO, ESTALE};
use nacre_wire::messages::{FsInode, FsName, FsRename, FsReply};
use std::collections::BTreeSet;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// How long a call waits for the removal of a wrong name: longer than any timeout. The call may
/// itself have the lock that the removal needs. `ESTALE` then makes the kernel unlock and retry.
const REMOVAL_WAIT_MAX: Duration = Duration::from_secs(5);
/// How often a removal that waits for a lock checks whether the name has timed out.
const TIMEOUT_POLL: Duration = Duration::from_millis(50);
pub(super) const RENAME_EXCHANGE: u32 = 2;

impl KernelCache {
    pub(super) fn add_suspect(&mut self, name: Name, until: Instant) {
        let old = self.suspects.entry(name).or_insert(until);
        *old = until.max(*old);
    }

    /// A name can come more than once.
    pub(super) fn all_suspects(&self) -> impl Iterator<Item = &Name> {
        let released = self.unapplied.values().filter(|reply| reply.is_released);
        released.flat_map(|reply| &reply.names).chain(self.suspects.keys())
    }

    fn is_suspect(&self, name: &Name) -> bool {
        self.all_suspects().any(|suspect| suspect == name)
    }
}

impl FileSystem {
    /// Notes the reply to a lookup. The kernel has one entry for a directory, and moves it to
    /// wherever a lookup finds that directory.
    pub fn name_found(&self, parent: u64, name: &[u8], inode: &FsInode) {
        if !is_directory(inode) || matches!(name, b"." | b"..") {
            return;
        }
        let (name, mut is_suspect) = (Name::new(inode.ino, parent, name), false);
        for (&thread, reply) in &mut self.mount.kernel.borrow_mut().unapplied {
            let is_moved = reply.is_released
                && reply.subject == Subject::Name(inode.ino)
                && !reply.names.iter().any(|old| old.target().is_none() || *old == name);
            if is_moved {
                reply.names.push(name.clone());
                self.mount.save_reply(thread, reply);
                is_suspect = true;
            }
        }
        if is_suspect {
            self.mount.revoke_attributes(parent);
        }
    }

    /// Resolves when the kernel has no name in a directory that was wrong before this call.
    pub(in crate::fs) async fn check_suspects(&self, dir: u64) -> Answer<()> {
        let mount = &self.mount;
        let suspects: BTreeSet<Name> = mount
            .kernel
            .borrow()
            .all_suspects()
            .filter(|name| name.parent == dir)
            .cloned()
            .collect();
        for name in suspects {
            let is_right = match self.lookup(dir, &Bytes::copy_from_slice(&name.name)).await {
                // The directory is removed.
                Err(Errno(ESTALE)) => name.target().is_none(),
                // A damaged file must not fail its whole directory.
                Err(Errno(EIO)) if mount.dead.get().is_none() => false,
                found => found?.map(|inode| inode.ino) == name.target(),
            };
            let deadline = mount.cluster.now() + REMOVAL_WAIT_MAX;
            while !is_right && mount.kernel.borrow().is_suspect(&name) {
                // A lost session removes nothing. The next one serves the retry.
                if mount.cluster.now() >= deadline || mount.dead.get().is_some() {
                    return Err(Errno(ESTALE));
                }
                // Only once: a second removal could hit the entry that replaces this one.
                if mount.kernel.borrow_mut().removing.insert(name.clone()) {
                    mount.start(Work::Run(Box::pin(mount.clone().remove_suspect(name.clone()))));
                }
                mount.cluster.sleep(APPLY_POLL).await;
            }
        }
        Ok(())
    }
}

impl Mount {
    /// Makes a cached name suspect, so that its capability can be released.
    pub(super) fn make_suspect(&self, name: &Name) {
        let mut kernel = self.kernel.borrow_mut();
        for reply in kernel.unapplied.values_mut() {
            reply.is_released |= reply.names.contains(name);
        }
        if let Some(cached) = kernel.names.remove(name) {
            kernel.add_suspect(name.clone(), cached.until);
        }
        drop(kernel);
        self.revoke_attributes(name.parent);
    }

    async fn remove_suspect(self: Rc<Mount>, name: Name) {
        self.poll_unapplied(|reply| reply.names.contains(&name));
        let Some(cache) = self.kernel.borrow().cache.clone() else { return };
        let is_unapplied = self.kernel.borrow().newest_reply(&name).is_some();
        // An absent name is applied under the directory's lock, for which both of these wait.
        let removed = match is_unapplied && name.target().is_some() {
            true => cache.drop_name(name.parent, &name.name),
            false => cache.expire_name(name.parent, &name.name),
        };
        let timed_out = pin!(async {
            while self.kernel.borrow().is_suspect(&name) {
                self.cluster.sleep(TIMEOUT_POLL).await;
            }
        });
        if let Either::Right(_) = select(timed_out, removed).await {
            self.move_names(|old| (*old != name).then(|| old.clone()));
        }
        self.kernel.borrow_mut().removing.remove(&name);
    }

    /// Follows a rename by this client. The kernel moves its entry, even one that is wrong.
    pub(super) fn rename_suspects(&self, rename: &FsRename, reply: &FsReply) {
        let is_exchange = rename.flags == RENAME_EXCHANGE;
        let is_at = |name: &Name, at: &FsName| name.parent == at.parent && *name.name == *at.name;
        // The previous process may have followed a repeated rename already.
        let has_moved = |name: &Name, seen: usize| {
            reply.repeated && reply.seen.get(seen).is_none_or(|seen| seen.inode.ino == name.owner)
        };
        self.move_names(|name| {
            let to = if is_at(name, &rename.from) && !(is_exchange && has_moved(name, 3)) {
                &rename.to
            } else if is_at(name, &rename.to) && !has_moved(name, 2) {
                is_exchange.then_some(&rename.from)?
            } else {
                return Some(name.clone());
            };
            Some(Name::new(name.target()?, to.parent, &to.name))
        });
    }

    /// Replaces or forgets the names that are suspect or unapplied.
    fn move_names(&self, new_name: impl Fn(&Name) -> Option<Name>) {
        let mut kernel = self.kernel.borrow_mut();
        for (name, until) in std::mem::take(&mut kernel.suspects) {
            new_name(&name).into_iter().for_each(|name| kernel.add_suspect(name, until));
        }
        for (&thread, reply) in &mut kernel.unapplied {
            let names: Vec<Name> = reply.names.iter().filter_map(&new_name).collect();
            if names != reply.names {
                reply.names = names;
                self.save_reply(thread, reply);
            }
        }
        let dirs: BTreeSet<u64> = kernel.all_suspects().map(|name| name.parent).collect();
        drop(kernel);
        for dir in dirs {
            self.revoke_attributes(dir);
        }
    }
}
