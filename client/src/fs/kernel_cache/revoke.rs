//! Taking names and attributes back from the kernel.
//!
//! Attributes go at once. Expiring a name needs the lock of its directory, whose holder may be
//! waiting for the server, and the server for this client. Such a wait ends when the name times
//! out, counted from when the kernel is known to have applied it. A name that is not applied yet
//! becomes [suspect](super::suspects).

use super::suspects::RENAME_EXCHANGE;
use super::{Cached, LEASE_MARGIN, Name, Subject};
use crate::fs::work::Work;
use crate::fs::{FileSystem, Mount};
use futures_util::future::{Either, select};
use nacre_types::{Instant, mutant};
use nacre_wire::messages::{FsName, FsOp, FsReply};
use std::collections::BTreeSet;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// After a revocation of this length, a directory stays uncached for so many ordinary backoffs.
const STALL_MIN: Duration = Duration::from_millis(500);
const STALL_BACKOFFS: u32 = 60;
/// How often a revocation checks whether a reply has been applied.
pub(super) const APPLY_POLL: Duration = Duration::from_millis(1);
/// How long after a reply it does so. Most threads need less, and a suspect name slows its directory.
const APPLY_WAIT_MAX: Duration = Duration::from_millis(20);
/// Longer than a process needs to stop.
const STOP_TIME_MAX: Duration = Duration::from_secs(600);

impl FileSystem {
    /// Starts to revoke what is cached under an inode. For a call that has changed it, although the
    /// cache is told that the call failed.
    pub fn revoke_cached(&self, ino: u64) {
        self.mount.start_revoking(ino);
    }
}

impl Mount {
    /// Drops an inode's attributes from the kernel. False if it had none.
    pub(in crate::fs) fn revoke_attributes(&self, ino: u64) -> bool {
        let mut kernel = self.kernel.borrow_mut();
        let cache = kernel.attributes.remove(&ino).and(kernel.cache.as_ref());
        cache.inspect(|cache| cache.invalidate_attributes(&[ino])).is_some()
    }

    /// The same before another client may change the size.
    pub(in crate::fs) fn release_attributes(&self, ino: u64) {
        if !mutant!(CachedAttributesKept) && self.revoke_attributes(ino) {
            self.with_node(ino, |node| node.pages.size.attributes_invalidated(self.cluster.now()));
        }
    }

    fn release_all_attributes(&self) {
        let attributes = std::mem::take(&mut self.kernel.borrow_mut().attributes);
        let inodes: Vec<u64> = attributes.into_keys().collect();
        if let Some(cache) = self.kernel.borrow().cache.as_ref().filter(|_| !inodes.is_empty()) {
            cache.invalidate_attributes(&inodes);
        }
        for ino in inodes {
            self.with_node(ino, |node| node.pages.size.attributes_invalidated(self.cluster.now()));
        }
    }

    /// Notes that another client changes an inode.
    pub(in crate::fs) fn back_off(&self, ino: u64) {
        let mut kernel = self.kernel.borrow_mut();
        let until = self.cluster.now() + kernel.backoff;
        kernel.block(ino, until);
    }

    /// A revocation has waited for a timeout, because both clients change the directory. A
    /// lightly used one would stall like that after each ordinary backoff.
    fn back_off_if_stalled(&self, ino: u64, began: Instant) {
        let (mut kernel, now) = (self.kernel.borrow_mut(), self.cluster.now());
        // Without room for the inode, the block would cover all inodes.
        if now.since(began) >= STALL_MIN && kernel.blocked.len() < super::ENTRIES_MAX / 2 {
            let until = now + kernel.backoff * STALL_BACKOFFS;
            kernel.block(ino, until);
        }
    }

    /// Resolves when the kernel has no name under an inode's capability. False if it had none.
    pub(in crate::fs) async fn revoke_names(&self, ino: u64) -> bool {
        let next = || {
            self.poll_unapplied(|reply| reply.subject == Subject::Name(ino));
            self.kernel.borrow().names_of(ino).next().map(|one| (one.0.clone(), *one.1))
        };
        let mut had_names = false;
        while let Some((name, cached)) = next() {
            had_names = true;
            self.kernel
                .borrow_mut()
                .block(ino, cached.until.max(self.cluster.now() + LEASE_MARGIN));
            // The kernel revalidates a name without a lock, and would set its timeout afterwards.
            let unapplied = self.kernel.borrow().newest_reply(&name);
            if let Some(made) = unapplied {
                match self.cluster.now() < made + APPLY_WAIT_MAX {
                    true => self.cluster.sleep(APPLY_POLL).await,
                    false => self.make_suspect(&name),
                }
                continue;
            }
            self.expire(&name, cached).await;
            let mut kernel = self.kernel.borrow_mut();
            if kernel.names.get(&name) == Some(&cached) {
                kernel.names.remove(&name);
            }
        }
        had_names
    }

    async fn expire(&self, name: &Name, Cached { until, .. }: Cached) {
        let now = self.cluster.now();
        let Some(cache) = self.kernel.borrow().cache.clone().filter(|_| now < until) else {
            return;
        };
        let expired = cache.expire_name(name.parent, &name.name);
        if let Either::Right(_) = select(expired, pin!(self.cluster.sleep(until.since(now)))).await
        {
            self.back_off_if_stalled(name.parent, now);
        }
    }

    fn start_revoking(self: &Rc<Mount>, ino: u64) {
        self.revoke_attributes(ino);
        if self.kernel.borrow().names_of(ino).next().is_some() {
            let mount = self.clone();
            self.start(Work::Run(Box::pin(async move {
                mount.revoke_names(ino).await;
            })));
        }
    }

    /// Starts to revoke what is left at the end of the lease: replies that were applied late.
    pub(super) fn revoke_late_replies(self: &Rc<Mount>) {
        self.release_all_attributes();
        let (kernel, now) = (self.kernel.borrow(), self.cluster.now());
        let owners = kernel.names.keys().map(|name| name.owner);
        // The names of a blocked inode are being revoked already.
        let owners: BTreeSet<u64> = owners.filter(|&ino| !kernel.is_blocked(ino, now)).collect();
        drop(kernel);
        owners.into_iter().for_each(|ino| self.start_revoking(ino));
    }

    /// Resolves when the kernel has only suspect names. The caller keeps it from getting more.
    pub(in crate::fs) async fn revoke_all(&self) {
        self.forget_timed_out();
        self.release_all_attributes();
        let next = || self.kernel.borrow().names.keys().next().map(|name| name.owner);
        while let Some(ino) = next() {
            self.revoke_names(ino).await;
        }
        let (inherited_until, now) = (self.kernel.borrow().inherited_until, self.cluster.now());
        if let Some(until) = inherited_until.filter(|&until| now < until) {
            self.cluster.sleep(until.since(now)).await;
        }
        self.forget_timed_out();
    }

    /// Empties the kernel's cache before a planned exit, so that the successor need not wait.
    pub(in crate::fs) async fn stop_kernel_cache(&self) {
        self.kernel.borrow_mut().all_blocked_until = Some(self.cluster.now() + STOP_TIME_MAX);
        self.revoke_all().await;
    }

    /// Revokes a reply that was sent late, because this process was stopped after making it.
    pub(in crate::fs) fn check_reply_time(self: &Rc<Mount>) {
        let Some((ino, made)) = self.kernel.borrow_mut().replying.take() else { return };
        if self.cluster.now().since(made) >= LEASE_MARGIN / 2 {
            self.start_revoking(ino);
        }
    }

    /// Revokes what a request has changed whose caller was killed.
    pub(in crate::fs) fn revoke_abandoned(self: &Rc<Mount>, reply: &FsReply) {
        reply.seen.iter().for_each(|seen| self.start_revoking(seen.inode.ino));
    }

    /// Follows a change by this client, before the nodes learn of it.
    pub(in crate::fs) fn follow_change(&self, op: &FsOp, reply: &FsReply, is_abandoned: bool) {
        if !self.kernel.borrow().is_enabled() {
            return;
        }
        // The kernel invalidates this directory's times and size itself. Recent kernels keep
        // mode and owner, which saves the next call a request.
        let directory = match op {
            _ if reply.errno != 0 || reply.repeated || is_abandoned => None,
            FsOp::Make(make) => Some(make.at.parent),
            FsOp::Remove(remove) => Some(remove.at.parent),
            _ => None,
        };
        // That does not cover a reply that is not applied yet.
        let directory =
            directory.filter(|&ino| !self.kernel.borrow().is_unapplied(Subject::Attributes(ino)));
        for inode in reply.seen.iter().map(|seen| &seen.inode) {
            self.with_node(inode.ino, |node| {
                node.is_shown &= node.inode.mode == inode.mode;
                if node.inode.change != inode.change && directory != Some(inode.ino) {
                    self.revoke_attributes(inode.ino);
                }
            });
        }
        if let (FsOp::Rename(rename), 0, false) = (op, reply.errno, is_abandoned) {
            self.rename_suspects(rename, reply);
        }
        let mut kernel = self.kernel.borrow_mut();
        let name = |owner: u64, at: &FsName| Name::new(owner, at.parent, &at.name);
        if let FsOp::Make(make) = op {
            kernel.misses.remove(&name(make.at.parent, &make.at));
        }
        // The kernel moves a name together with its timeout.
        let mut move_name = |seen: usize, from: &FsName, to: Option<&FsName>| {
            let Some(ino) = reply.seen.get(seen).map(|seen| seen.inode.ino) else { return };
            if let (Some(cached), Some(to)) = (kernel.names.remove(&name(ino, from)), to) {
                kernel.add_name(name(ino, to), cached.until);
            }
        };
        match op {
            _ if reply.errno != 0 || reply.repeated || is_abandoned => {}
            FsOp::Remove(remove) => move_name(1, &remove.at, None),
            FsOp::Rename(rename) if !mutant!(RenameNotFollowed) => {
                move_name(3, &rename.to, (rename.flags == RENAME_EXCHANGE).then_some(&rename.from));
                move_name(2, &rename.from, Some(&rename.to));
            }
            _ => {}
        }
    }
}
