//! Requests for file locks.
//!
//! A grant can cross the cancellation of its request. It is then kept, never undone: the lock
//! belongs to an owner that other threads or processes may share and rely on. Closing the file
//! releases it.

use super::{Answer, Errno, FileSystem, Mount};
use futures_util::future::{Either, select};
use nacre_wire::errno::EAGAIN;
use nacre_wire::messages::{FsCancel, FsLock, FsLockKind, FsLocking, FsOp};
use std::collections::btree_map::Entry;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

/// No server replies with it.
const EINTR: u32 = 4;
/// Between requests to cancel a lock request that is neither waiting at the server nor answered.
const CANCEL_RETRY: Duration = Duration::from_millis(100);

fn owner_of(lock: &FsLock) -> (u64, u64, bool) {
    (lock.ino, lock.owner, lock.flock)
}

/// While it exists, an owner's new lock requests on a file wait. The kernel reuses the numbers of
/// owners, so a late release would otherwise take the lock of the next one.
pub struct Releasing {
    mount: Rc<Mount>,
    key: (u64, u64),
}

impl Releasing {
    fn begin(mount: &Rc<Mount>, ino: u64, owner: u64) -> Releasing {
        *mount.releasing.borrow_mut().entry((ino, owner)).or_default() += 1;
        Releasing { mount: mount.clone(), key: (ino, owner) }
    }
}

impl Drop for Releasing {
    fn drop(&mut self) {
        if let Entry::Occupied(mut count) = self.mount.releasing.borrow_mut().entry(self.key) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        self.mount.wake_all();
    }
}

impl FileSystem {
    /// For a caller that will call [`unlock_all`](Self::unlock_all) after other work.
    pub fn begin_release(&self, ino: u64, owner: u64) -> Releasing {
        Releasing::begin(&self.mount, ino, owner)
    }

    /// Takes, changes or gives up a lock. `EAGAIN` where it is another's and `wait` is not set.
    pub async fn lock(&self, lock: &FsLock, wait: bool) -> Answer<()> {
        if lock.kind == FsLockKind::Unlocked as i32 {
            return self.mount.unlock(lock).await;
        }
        self.mount.until_released(lock).await;
        let locking = FsLocking { lock: lock.clone(), wait };
        self.mount.ask(FsOp::Lock(locking)).await?;
        self.mount.granted(lock).await;
        Ok(())
    }

    /// Waits for a lock until `interrupted` resolves. `EINTR` means that it was not granted: one
    /// that the server grants before it learns of the interruption is kept, and the call succeeds.
    /// As on Linux, a `flock` upgrade gives up the shared lock before it waits.
    pub async fn lock_until(
        &self,
        lock: &FsLock,
        interrupted: impl Future<Output = ()>,
    ) -> Answer<()> {
        let mount = &self.mount;
        if lock.kind == FsLockKind::Unlocked as i32 {
            return mount.unlock(lock).await;
        }
        mount.until_released(lock).await;
        // flock(2) gives up a shared lock before it waits, so two upgrades do not deadlock.
        if lock.flock && mount.has_locks(lock) {
            let _alone = self.begin_release(lock.ino, lock.owner);
            match mount.ask(FsOp::Lock(FsLocking { lock: lock.clone(), wait: false })).await {
                Ok(_) => {
                    mount.granted(lock).await;
                    return Ok(());
                }
                Err(Errno(EAGAIN)) => mount.unlock(lock).await?,
                Err(errno) => return Err(errno),
            }
        }
        // The number that the request gets when it is polled first, just below.
        let seq = mount.next_seq.get();
        let asked = pin!(mount.ask(FsOp::Lock(FsLocking { lock: lock.clone(), wait: true })));
        let cancelled = pin!(async {
            interrupted.await;
            while mount.ask(FsOp::Cancel(FsCancel { seq })).await.is_err() {
                mount.cluster.sleep(CANCEL_RETRY).await;
            }
        });
        if let Either::Left((reply, _)) = select(asked, cancelled).await {
            reply?;
            mount.granted(lock).await;
            return Ok(());
        }
        mount.pending.borrow_mut().remove(&seq);
        Err(Errno(EINTR))
    }

    /// The lock that would be in the way of another.
    pub async fn test_lock(&self, lock: &FsLock) -> Answer<Option<FsLock>> {
        self.mount.ask(FsOp::TestLock(lock.clone())).await.map(|reply| reply.lock)
    }

    /// All locks of one owner on a file go.
    pub async fn unlock_all(&self, ino: u64, owner: u64, flock: bool) -> Answer<()> {
        let kind = FsLockKind::Unlocked as i32;
        let lock = FsLock { ino, owner, start: 0, end: u64::MAX, kind, flock, pid: 0 };
        let _releasing = self.begin_release(ino, owner);
        self.mount.until_cancelled(&lock).await;
        if self.mount.has_locks(&lock) { self.mount.unlock(&lock).await } else { Ok(()) }
    }
}

impl Mount {
    /// Brings the kernel's cache of a file up to date for the holder of a new lock.
    async fn granted(self: &Rc<Mount>, lock: &FsLock) {
        self.drop_stale_pages(lock.ino).await;
        self.refresh_size(lock.ino).await;
    }

    async fn unlock(self: &Rc<Mount>, lock: &FsLock) -> Answer<()> {
        let _releasing = Releasing::begin(self, lock.ino, lock.owner);
        self.until_cancelled(lock).await;
        let lock = FsLock { kind: FsLockKind::Unlocked as i32, ..lock.clone() };
        self.ask(FsOp::Lock(FsLocking { lock, wait: false })).await.map(drop)
    }

    /// Whether the lock's owner has any lock on its file.
    fn has_locks(&self, lock: &FsLock) -> bool {
        self.locks.borrow().of_session(0).iter().any(|held| owner_of(held) == owner_of(lock))
    }

    /// Waits until no request of the lock's owner is left whose caller has been killed.
    async fn until_cancelled(&self, lock: &FsLock) {
        let is_own =
            |op: &FsOp| matches!(op, FsOp::Lock(asked) if owner_of(&asked.lock) == owner_of(lock));
        let is_open =
            || self.pending.borrow().values().any(|one| one.is_abandoned() && is_own(&one.op));
        self.wait_while(is_open).await;
    }

    async fn until_released(&self, lock: &FsLock) {
        self.wait_while(|| self.releasing.borrow().contains_key(&(lock.ino, lock.owner))).await;
    }

    async fn wait_while(&self, holds: impl Fn() -> bool) {
        poll_fn(|cx| {
            if !holds() {
                return Poll::Ready(());
            }
            self.waiters.borrow_mut().push(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }

    /// The locks to claim from a new server. The last one may have carried out the unlocks and
    /// downgrades that have no reply yet, and granted those ranges to other clients.
    pub(super) fn locks_to_claim(&self, of_file: Option<u64>) -> Vec<FsLock> {
        let mut claims = self.locks.borrow().copy_held(of_file);
        for pending in self.pending.borrow().values() {
            let FsOp::Lock(FsLocking { lock, .. }) = &pending.op else { continue };
            let covers = |held: &FsLock| {
                owner_of(held) == owner_of(lock) && held.start <= lock.start && lock.end <= held.end
            };
            let is_downgrade =
                lock.kind == FsLockKind::Read as i32 && claims.held().any(|(_, held)| covers(held));
            if is_downgrade || lock.kind == FsLockKind::Unlocked as i32 {
                claims.put(0, lock);
            }
        }
        claims.of_session(0)
    }

    /// Ends the request of a caller that has been killed, unless the server answers it first.
    pub(super) async fn cancel_lock(self: &Rc<Mount>, seq: u64) {
        let is_open = || self.pending.borrow().contains_key(&seq);
        while is_open() && self.ask(FsOp::Cancel(FsCancel { seq })).await.is_err() && is_open() {
            self.cluster.sleep(CANCEL_RETRY).await;
        }
        self.pending.borrow_mut().remove(&seq);
        self.wake_all();
    }
}
