//! A model of the kernel's names and attributes, for the root directory.
//!
//! As in Linux, a change locks the directory, expiring a name needs that lock, a rename moves a
//! name with its timeout, and a thread applies the reply to its lookup late and without the lock.
//! A name is used only with valid attributes of the directory.
//! After each change by one mount, the checker requires that the other sees it.

use super::takeover::{lab, replace};
use super::{A, B, Call, Lab, MDSS, SECOND, Verdict, same};
use crate::workload::files::{NAME, regular};
use nacre_client::fs::layout::ROOT;
use nacre_client::fs::{Answer, Changes, Errno, FileSystem, HandoffStore as _, MetadataCache};
use nacre_types::Instant;
use nacre_wire::errno::ESTALE;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

const THREAD: u32 = 1;
/// It applies its reply only when the test says so.
const STALLED_THREAD: u32 = 2;
/// From the reply to a lookup until its thread runs.
const APPLY_TIME: Duration = Duration::from_millis(200);
/// The same for a thread that gets no CPU for longer than any timeout.
const STALL: Duration = Duration::from_secs(5);

/// Values, and when each times out.
type Timed<K, V> = Rc<RefCell<BTreeMap<K, (V, Instant)>>>;

#[derive(Clone)]
struct Kernel {
    files: FileSystem,
    names: Timed<Vec<u8>, Option<u64>>,
    owners: Timed<u64, u32>,
    is_locked: Rc<Cell<bool>>,
    is_applying: Rc<Cell<bool>>,
    stalled: Rc<RefCell<Option<Stalled>>>,
}

/// The reply that the stalled thread has.
struct Stalled {
    /// `None` once the entry is dropped.
    name: Option<&'static str>,
    ino: u64,
    timeout: Duration,
}

impl Kernel {
    fn new(files: &FileSystem) -> Kernel {
        let (names, owners, is_locked, is_applying, stalled) = Default::default();
        let kernel =
            Kernel { files: files.clone(), names, owners, is_locked, is_applying, stalled };
        kernel.served_by(files)
    }

    fn served_by(&self, files: &FileSystem) -> Kernel {
        let kernel = Kernel { files: files.clone(), ..self.clone() };
        files.set_metadata_cache(Rc::new(kernel.clone()), Duration::ZERO);
        kernel
    }

    /// Requests a name and its attributes, and caches the replies.
    async fn stat(&self, name: &'static str, apply_time: Duration) -> Answer<()> {
        let (files, cluster) = (&self.files, self.files.cluster());
        files.thread_continued(THREAD);
        let found = files.lookup(ROOT, &name.into()).await?;
        let timeout = match &found {
            Some(inode) => files.name_timeout(ROOT, name.as_bytes(), inode, THREAD),
            None => files.absence_timeout(ROOT, name.as_bytes(), THREAD),
        };
        self.is_applying.set(true);
        cluster.sleep(apply_time).await;
        self.is_applying.set(false);
        let ino = found.map(|inode| inode.ino);
        self.names.borrow_mut().insert(name.into(), (ino, cluster.now() + timeout));
        if let Some(ino) = ino {
            files.thread_continued(THREAD);
            let inode = files.attributes(ino).await?;
            let timeout = files.attributes_timeout(&inode, inode.size, THREAD);
            self.owners.borrow_mut().insert(ino, (inode.uid, cluster.now() + timeout));
        }
        Ok(())
    }

    async fn rename(&self, from: &'static str, to: &'static str) -> Answer<()> {
        self.is_locked.set(true);
        self.files.rename((ROOT, &from.into()), (ROOT, &to.into()), 0).await?;
        let mut names = self.names.borrow_mut();
        let moved = names.remove(from.as_bytes());
        names.extend(moved.map(|moved| (to.into(), moved)));
        if let Some(stalled) = &mut *self.stalled.borrow_mut() {
            stalled.name = stalled.name.map(|name| if name == from { to } else { name });
        }
        self.is_locked.set(false);
        Ok(())
    }

    /// The permission check that comes before the use of any name.
    fn enter(&self, lab: &mut Lab) -> Verdict<Answer<()>> {
        if self.owners.borrow().get(&ROOT).is_some_and(|one| lab.cluster.world.local(A) < one.1) {
            return Ok(Ok(()));
        }
        let owners = self.owners.clone();
        lab.call(A, async move |files| {
            files.thread_continued(THREAD);
            Ok(files.attributes_for_cache(ROOT).await.map(|inode| {
                let allocated = files.known_allocation(&inode);
                let timeout = files.attributes_timeout(&inode, allocated, THREAD);
                owners.borrow_mut().insert(ROOT, (inode.uid, files.cluster().now() + timeout));
            }))
        })
    }

    /// Gives the stalled thread the reply to a lookup.
    fn stall(&self, lab: &mut Lab, name: &'static str) -> Verdict {
        self.warm(lab, name)?;
        let stalled = lab.call(A, async move |files| {
            files.thread_continued(STALLED_THREAD);
            let inode = files.lookup(ROOT, &name.into()).await?.ok_or(Errno(ESTALE))?;
            let timeout = files.name_timeout(ROOT, name.as_bytes(), &inode, STALLED_THREAD);
            Ok(Stalled { name: Some(name), ino: inode.ino, timeout })
        })?;
        same("whether the stalled reply lacks a timeout", stalled.timeout.is_zero(), false)?;
        self.stalled.replace(Some(stalled));
        Ok(())
    }

    /// The stalled thread applies its reply, after which no caller may find the name.
    fn resume_without(&self, lab: &mut Lab, name: &str) -> Verdict {
        if let Some(Stalled { name: Some(name), ino, timeout }) = self.stalled.take() {
            let until = lab.cluster.world.local(A) + timeout;
            self.names.borrow_mut().insert(name.into(), (Some(ino), until));
        }
        same("the permission check", self.enter(lab)?, Ok(()))?;
        self.must_lack(lab, name)
    }

    /// Has mount A cache a name.
    fn warm(&self, lab: &mut Lab, name: &'static str) -> Verdict {
        // Until the server grants, and the mount caches, again after a recall.
        lab.cluster.run_for(4 * SECOND);
        for _ in 0..2 {
            let kernel = self.clone();
            lab.call(A, async move |_| kernel.stat(name, APPLY_TIME).await)?;
        }
        same("whether a name is cached after two lookups", self.has_name(lab, name), true)
    }

    fn has_name(&self, lab: &Lab, name: &str) -> bool {
        self.names
            .borrow()
            .get(name.as_bytes())
            .is_some_and(|one| lab.cluster.world.local(A) < one.1)
    }

    fn has_owner(&self, lab: &Lab) -> bool {
        self.owners.borrow().get(&lab.file).is_some_and(|one| lab.cluster.world.local(A) < one.1)
    }

    fn must_lack(&self, lab: &Lab, name: &str) -> Verdict {
        same(&format!("whether the stale name '{name}' is cached"), self.has_name(lab, name), false)
    }

    /// Mount B renames a file, after which A's kernel must not have its old name.
    fn must_see_rename(&self, lab: &mut Lab, from: &'static str, to: &'static str) -> Verdict {
        rename_on_b(lab, from, to)?;
        self.must_lack(lab, from)
    }
}

fn rename_on_b(lab: &mut Lab, from: &'static str, to: &'static str) -> Verdict {
    lab.call(B, async move |files| files.rename((ROOT, &from.into()), (ROOT, &to.into()), 0).await)
}

impl MetadataCache for Kernel {
    fn invalidate_attributes(&self, inodes: &[u64]) {
        self.owners.borrow_mut().retain(|ino, _| !inodes.contains(ino));
    }

    fn has_continued(&self, thread: u32) -> bool {
        match thread {
            STALLED_THREAD => self.stalled.borrow().is_none(),
            _ => !self.is_applying.get(),
        }
    }

    fn drop_name(&self, parent: u64, name: &[u8]) -> Pin<Box<dyn Future<Output = ()>>> {
        let expired = self.expire_name(parent, name);
        let (stalled, name) = (self.stalled.clone(), name.to_vec());
        Box::pin(async move {
            expired.await;
            if let Some(stalled) = &mut *stalled.borrow_mut() {
                stalled.name.take_if(|own| own.as_bytes() == name);
            }
        })
    }

    fn expire_name(&self, _: u64, name: &[u8]) -> Pin<Box<dyn Future<Output = ()>>> {
        let (kernel, name) = (self.clone(), name.to_vec());
        Box::pin(async move {
            while kernel.is_locked.get() {
                kernel.files.cluster().sleep(Duration::from_millis(1)).await;
            }
            kernel.names.borrow_mut().remove(&name);
        })
    }
}

/// No name, absent name, attribute or listing outlives another mount's change.
pub fn cached_names_follow_changes(print: bool) -> Verdict {
    let lab = &mut Lab::new(print)?;
    let (kernel, ino) = (Kernel::new(&lab.mounts[0]), lab.file);
    kernel.warm(lab, "file")?;
    same("whether attributes are cached", kernel.has_owner(lab), true)?;
    let chown = Changes { uid: Some(7), ..Changes::default() };
    lab.call(B, async move |files| files.change(ino, chown).await)?;
    same("whether a stale owner is cached", kernel.has_owner(lab), false)?;

    let count =
        |lab: &mut Lab| lab.call(A, async |files| Ok(files.list(ROOT, 0, 1000).await?.0.len()));
    kernel.warm(lab, "new")?;
    let before = count(lab)?;
    lab.call(B, async |files| files.make(ROOT, &"new".into(), regular()).await)?;
    kernel.must_lack(lab, "new")?;
    same("the length of a listing", count(lab)?, before + 1)?;

    kernel.warm(lab, "file")?;
    let renaming = kernel.clone();
    lab.call(A, async move |_| renaming.rename("file", "moved").await)?;
    kernel.must_see_rename(lab, "moved", "late")?;

    stalled_lookups_are_harmless(lab, &kernel)?;

    // The timeout starts after it should have ended.
    kernel.warm(lab, "later")?;
    let looking = kernel.clone();
    lab.call(A, async move |_| looking.stat("later", STALL).await)?;
    lab.cluster.run_for(SECOND / 2);
    same("whether a late name is cached", kernel.has_name(lab, "later"), true)?;
    kernel.must_see_rename(lab, "later", "locked")?;

    // As if the holder of the lock were waiting for B.
    kernel.warm(lab, "locked")?;
    kernel.is_locked.set(true);
    kernel.must_see_rename(lab, "locked", "file")
}

/// No recall waits for a stalled thread. Renames `late` to `later`.
fn stalled_lookups_are_harmless(lab: &mut Lab, kernel: &Kernel) -> Verdict {
    // The name is still right when its capability goes, and then moves with its entry.
    kernel.stall(lab, "late")?;
    let (ino, chown) = (lab.file, Changes { uid: Some(8), ..Changes::default() });
    lab.call(B, async move |files| files.change(ino, chown).await)?;
    same("the permission check", kernel.enter(lab)?, Ok(()))?;
    same("whether a right name is kept", kernel.has_name(lab, "late"), true)?;
    let renaming = kernel.clone();
    lab.call(A, async move |_| renaming.rename("late", "here").await)?;
    lab.cluster.run_for(STALL);
    rename_on_b(lab, "here", "there")?;
    kernel.resume_without(lab, "here")?;

    // A caller that has the lock must release it before the wrong name can go.
    kernel.stall(lab, "there")?;
    rename_on_b(lab, "there", "later")?;
    kernel.is_locked.set(true);
    same("the check under the lock", kernel.enter(lab)?, Err(Errno(ESTALE)))?;
    kernel.is_locked.set(false);
    same("the repeated check", kernel.enter(lab)?, Ok(()))?;
    kernel.resume_without(lab, "there")
}

/// The same where capabilities end without a recall: at a new connection, and with the lease.
pub fn cached_names_end_with_the_session(print: bool) -> Verdict {
    let lab = &mut Lab::new(print)?;
    let kernel = Kernel::new(&lab.mounts[0]);
    kernel.warm(lab, "file")?;
    let world = &mut lab.cluster.world;
    let run = world.network.run_of(A).ok_or("mount A does not run")?;
    for session in MDSS.map(|server| world.network.session_to(A, run, server)).into_iter().flatten()
    {
        world.network.close(world.now, session);
    }
    world.take_network_events();
    kernel.must_see_rename(lab, "file", "moved")?;

    lab.call(A, async |files| files.make(ROOT, &"stalled".into(), regular()).await)?;
    kernel.stall(lab, "stalled")?;
    kernel.warm(lab, "first")?;
    kernel.is_locked.set(true);
    lab.cut(&[A], &MDSS);
    kernel.must_see_rename(lab, "first", "file")?;

    // The stalled thread outlasts the eviction.
    rename_on_b(lab, "stalled", "last")?;
    kernel.is_locked.set(false);
    start_session(lab)?;
    let resumed = kernel.served_by(&lab.mounts[0]);
    resumed.files.inherit_replies(&kernel.files);
    resumed.resume_without(lab, "stalled")
}

/// Gives mount A a new client and session.
fn start_session(lab: &mut Lab) -> Verdict {
    lab.cluster.world.kill(A, true);
    lab.cluster.world.heal_network();
    lab.cluster.start_client(A);
    let call: Call<FileSystem> = Rc::default();
    let opened = call.clone();
    lab.cluster.as_client(A, async move |handle| {
        let Ok(files) = FileSystem::open(&handle, NAME, "lab").await else { return };
        opened.replace(Some(Ok(files.clone())));
        files.run().await;
    });
    lab.mounts[0] = lab.wait(&call)?;
    Ok(())
}

/// The same where the kernel outlives the mount's process.
pub fn cached_names_end_before_a_takeover(print: bool) -> Verdict {
    let (mut lab, store) = lab(print)?;
    let kernel = Kernel::new(&lab.mounts[0]);
    kernel.warm(&mut lab, "file")?;
    let recovery = replace(&mut lab, &store, None)?;
    lab.wait(&recovery)?;
    kernel.must_see_rename(&mut lab, "file", "moved")?;

    let kernel = kernel.served_by(&lab.mounts[0]);
    kernel.stall(&mut lab, "moved")?;
    // The FUSE server does so before each reply.
    store.commit();
    let recovery = replace(&mut lab, &store, None)?;
    let kernel = kernel.served_by(&lab.mounts[0]);
    lab.wait(&recovery)?;
    lab.cluster.run_for(STALL);
    rename_on_b(&mut lab, "moved", "file")?;
    kernel.resume_without(&mut lab, "moved")
}
