//! Keeps a file alive between the kernel's lookup of its name and its use.
//!
//! The kernel looks a name up, then opens the inode in a second request. If another client replaces
//! the file in between, the kernel gets `ESTALE` and tries only once more. So for a while after any
//! `ESTALE`, a lookup opens the file that it finds, and the second attempt succeeds.

use super::layout::is_directory;
use super::{Answer, Errno, FileSystem, Mount};
use bytes::Bytes;
use futures_util::future::{Either, select};
use nacre_types::Instant;
use nacre_wire::errno::{ENOENT, ESTALE};
use nacre_wire::messages::{FsHold, FsInode};
use std::collections::VecDeque;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// How long lookups pin after an `ESTALE`, and how long each pin lasts.
const PIN_TIME: Duration = Duration::from_secs(5);
/// Beyond it, the oldest pin ends early.
const PINS_MAX: usize = 1024;
/// Attempts to open what a name stands for, before the lookup returns a file that is not pinned.
const ATTEMPTS_MAX: usize = 16;
/// How long an attempt keeps other clients from changing the directory. It is limited because the
/// server may queue the attempt behind such a change.
const DIRECTORY_TIME_MAX: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Pins {
    wanted_until: Option<Instant>,
    /// Open inodes, and when each is released, oldest first.
    open: VecDeque<(Instant, u64)>,
}

impl Pins {
    /// Notes that an inode was gone when it was used.
    pub(super) fn note_stale(&mut self, now: Instant) {
        self.wanted_until = Some(now + PIN_TIME);
    }
}

impl FileSystem {
    /// [`lookup`](Self::lookup) for a caller that will use the inode in a later call.
    pub async fn lookup_for_use(&self, parent: u64, name: &Bytes) -> Answer<Option<FsInode>> {
        let mount = &self.mount;
        if mount.pins.borrow().wanted_until.is_none_or(|until| until < mount.cluster.now()) {
            return self.lookup(parent, name).await;
        }
        for attempt in 0..ATTEMPTS_MAX {
            // A fast writer can replace the file after each lookup, unless the directory is held.
            let directory = match attempt {
                0 => None,
                _ => Some(mount.using(parent, FsHold::Shared, 0).await?),
            };
            let pinned = pin!(self.lookup_and_pin(parent, name));
            let result = match select(pinned, pin!(mount.cluster.sleep(DIRECTORY_TIME_MAX))).await {
                Either::Left((result, _)) => result,
                Either::Right(((), pinned)) => {
                    drop(directory);
                    pinned.await
                }
            };
            if !matches!(result, Err(Errno(ESTALE | ENOENT))) {
                return result;
            }
        }
        self.lookup(parent, name).await
    }

    async fn lookup_and_pin(&self, parent: u64, name: &Bytes) -> Answer<Option<FsInode>> {
        let found = self.lookup(parent, name).await?;
        let Some(ino) = found.as_ref().filter(|inode| !is_directory(inode)).map(|inode| inode.ino)
        else {
            return Ok(found);
        };
        self.open_node(ino).await?;
        self.mount.pins.borrow_mut().open.push_back((self.mount.cluster.now() + PIN_TIME, ino));
        self.mount.expire_pins();
        Ok(found.map(|inode| self.mount.present(&inode)))
    }
}

impl Mount {
    pub(super) fn expire_pins(self: &Rc<Mount>) {
        let now = self.cluster.now();
        let next = || {
            let open = &mut self.pins.borrow_mut().open;
            let is_full = open.len() > PINS_MAX;
            open.pop_front_if(|(until, _)| is_full || *until <= now)
        };
        while let Some((_, ino)) = next() {
            FileSystem { mount: self.clone() }.release(ino);
        }
    }
}
