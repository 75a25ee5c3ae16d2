//! A model of the kernel's names and attributes, for the root directory.
//!
//! As in Linux, a change locks the directory, expiring a name needs that lock, a rename moves a
//! name with its timeout, and a thread applies the reply to its lookup late and without the lock.
//! After each change by one mount, the checker requires that the other sees it.

use super::takeover::{lab, replace};
use super::{A, B, Lab, MDSS, SECOND, Verdict, same};
use crate::workload::files::regular;
use nacre_client::fs::layout::ROOT;
use nacre_client::fs::{Answer, Changes, FileSystem, MetadataCache};
use nacre_types::Instant;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

const THREAD: u32 = 1;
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
}

impl Kernel {
    fn new(files: &FileSystem) -> Kernel {
        let (names, owners, is_locked, is_applying) = Default::default();
        let kernel = Kernel { files: files.clone(), names, owners, is_locked, is_applying };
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
        self.is_locked.set(false);
        Ok(())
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
        lab.call(B, async move |files| {
            files.rename((ROOT, &from.into()), (ROOT, &to.into()), 0).await
        })?;
        self.must_lack(lab, from)
    }
}

impl MetadataCache for Kernel {
    fn invalidate_attributes(&self, inodes: &[u64]) {
        self.owners.borrow_mut().retain(|ino, _| !inodes.contains(ino));
    }

    fn watch_thread(&self, _: u32) -> Box<dyn FnMut() -> bool> {
        let is_applying = self.is_applying.clone();
        Box::new(move || !is_applying.get())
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

    kernel.warm(lab, "late")?;
    let looking = kernel.clone();
    let lookup = lab.begin(A, async move |_| looking.stat("late", STALL).await);
    kernel.must_see_rename(lab, "late", "later")?;
    lab.wait(&lookup)?;
    kernel.must_lack(lab, "late")?;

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

    kernel.warm(lab, "first")?;
    kernel.is_locked.set(true);
    lab.cut(&[A], &MDSS);
    kernel.must_see_rename(lab, "first", "file")
}

/// The same where the kernel outlives the mount's process.
pub fn cached_names_end_before_a_takeover(print: bool) -> Verdict {
    let (mut lab, store) = lab(print)?;
    let kernel = Kernel::new(&lab.mounts[0]);
    kernel.warm(&mut lab, "file")?;
    let recovery = replace(&mut lab, &store, None)?;
    lab.wait(&recovery)?;
    kernel.must_see_rename(&mut lab, "file", "moved")
}
