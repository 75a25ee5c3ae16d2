//! A directory that one task changes without waiting for durability, against an exact model.
//!
//! While its mount lives, the directory is what the model says. After the mount is lost, it is what
//! the model said at some moment since the last change that was durable.

use super::Worker;
use super::files::{Mount, regular};
use bytes::Bytes;
use nacre_client::fs::{Answer, Changes, Errno, FileSystem, NewNode, layout};
use nacre_wire::errno::{EEXIST, ENOENT, ENOSPC};
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

const NAMES: u64 = 6;
const EXCHANGE: u32 = 2;

/// Names with the uid and gid of their files. No two files have the same uid.
type Names = BTreeMap<Bytes, (u32, u32)>;

/// What a directory may hold after a crash, oldest first, each with the count of early answers that
/// makes it durable.
pub type Possible = Rc<RefCell<VecDeque<(u64, Names)>>>;

#[derive(Debug)]
enum Step {
    Make(Bytes, u32),
    Link(u32, Bytes),
    Remove(Bytes),
    Rename(Bytes, Bytes, u32),
    Group(u32, u32),
}

impl Step {
    fn applied_to(&self, mut names: Names) -> Answer<Names> {
        match self {
            Step::Make(name, _) | Step::Link(_, name) if names.contains_key(name) => {
                return Err(Errno(EEXIST));
            }
            Step::Make(name, uid) => drop(names.insert(name.clone(), (*uid, 0))),
            Step::Link(uid, name) => {
                let file = *names.values().find(|file| file.0 == *uid).ok_or(Errno(ENOENT))?;
                names.insert(name.clone(), file);
            }
            Step::Remove(name) => drop(names.remove(name).ok_or(Errno(ENOENT))?),
            Step::Rename(from, to, flags) => {
                let file = *names.get(from).ok_or(Errno(ENOENT))?;
                match (names.insert(to.clone(), file), *flags) {
                    (None, EXCHANGE) => return Err(Errno(ENOENT)),
                    (Some(other), EXCHANGE) => drop(names.insert(from.clone(), other)),
                    (Some(other), _) if other == file => {}
                    _ => drop(names.remove(from)),
                }
            }
            Step::Group(uid, gid) => {
                names.values_mut().filter(|file| file.0 == *uid).for_each(|file| file.1 = *gid);
            }
        }
        Ok(names)
    }
}

/// A task that changes names in a directory of its own, and compares each answer with its model.
pub struct TreeTask {
    pub worker: Worker,
    pub mount: Rc<Mount>,
    /// Inode numbers by uid.
    pub inodes: BTreeMap<u32, u64>,
}

impl TreeTask {
    /// Works until time is up, then leaves the mount. An unexpected errno is a complaint, unless
    /// the cluster is full or the mount is lost.
    pub async fn run(mut self) {
        if let Err(Errno(errno)) = self.work().await
            && errno != ENOSPC
            && !self.mount.files.is_lost()
        {
            self.worker.complain(format!("files: a tree's call says errno {errno}"));
        }
        self.mount.leave(&self.worker).await;
    }

    async fn work(&mut self) -> Answer<()> {
        let files = self.mount.files.clone();
        let name = format!("tree-{}", self.worker.history.borrow_mut().fresh_id());
        let node = NewNode { mode: layout::DIRECTORY | 0o755, ..NewNode::default() };
        let dir = files.make(layout::ROOT, &name.into(), node).await?.ino;
        files.sync_names().await?;
        let mut names = Names::new();
        let possible: Possible = Rc::new(RefCell::new([(0, Names::new())].into()));
        self.worker.history.borrow_mut().trees.push((dir, possible.clone()));
        while self.worker.is_on() {
            let step = self.choose(&names);
            let expected = step.applied_to(names.clone());
            possible.borrow_mut().push_back((u64::MAX, expected.clone().unwrap_or(names.clone())));
            match (self.perform(dir, &step).await, expected) {
                (Ok(()), Ok(next)) => names = next,
                (Err(errno), _) if files.is_lost() => return Err(errno),
                (Err(Errno(ENOSPC)), _) => {}
                (Err(errno), Err(expected)) if errno == expected => {}
                (got, _) => self.worker.complain(format!("files: {step:?} of {names:?}: {got:?}")),
            }
            note(&possible, &files, &names);
            self.worker.history.borrow_mut().count();
            self.look(dir, &names).await?;
            // In bursts, so that several changes are not durable at once.
            if self.worker.rng.chance(1, 4) {
                self.worker.pause(16.0).await;
            }
        }
        files.sync_names().await?;
        possible.replace([(0, names)].into());
        Ok(())
    }

    fn name(&mut self) -> Bytes {
        format!("n{}", self.worker.rng.below(NAMES)).into()
    }

    fn choose(&mut self, names: &Names) -> Step {
        let (one, other) = (self.name(), self.name());
        let id = self.worker.history.borrow_mut().fresh_id() as u32;
        match (self.worker.rng.below(8), names.get(&one)) {
            (0, Some(&(uid, _))) => Step::Link(uid, other),
            (1, Some(&(uid, _))) => Step::Group(uid, id),
            (2, _) => Step::Rename(one, other, 0),
            (3, _) => Step::Rename(one, other, EXCHANGE),
            (4 | 5, _) => Step::Remove(one),
            _ => Step::Make(one, id),
        }
    }

    async fn perform(&mut self, dir: u64, step: &Step) -> Answer<()> {
        let files = &self.mount.files;
        match step {
            Step::Make(name, uid) => {
                let node = NewNode { uid: *uid, ..regular() };
                // Only a creation that opens the file can be queued.
                let made = if self.mount.writes_behind && uid % 4 > 0 {
                    files
                        .create(dir, name, node, true)
                        .await
                        .inspect(|new| files.release(new.ino))?
                } else {
                    files.make(dir, name, node).await?
                };
                self.inodes.insert(*uid, made.ino);
                Ok(())
            }
            Step::Link(uid, name) => files.link(self.inodes[uid], dir, name).await.map(drop),
            Step::Remove(name) => files.remove(dir, name, false).await,
            Step::Rename(from, to, flags) => files.rename((dir, from), (dir, to), *flags).await,
            Step::Group(uid, gid) => {
                let changes = Changes { gid: Some(*gid), ..Changes::default() };
                files.change(self.inodes[uid], changes).await.map(drop)
            }
        }
    }

    /// Compares one name with the model.
    async fn look(&mut self, dir: u64, names: &Names) -> Answer<()> {
        let name = self.name();
        let links = |file| names.values().filter(|other| *other == file).count() as u32;
        let expected = names.get(&name).map(|file| (self.inodes[&file.0], *file, links(file)));
        let found = self.mount.files.lookup(dir, &name).await?;
        let found = found.map(|inode| (inode.ino, (inode.uid, inode.gid), inode.nlink));
        if found != expected {
            self.worker
                .complain(format!("files: {name:?} in {dir} is {found:?}, not {expected:?}"));
        }
        Ok(())
    }
}

/// The step under way has ended with these names.
fn note(possible: &Possible, files: &FileSystem, names: &Names) {
    let mut possible = possible.borrow_mut();
    possible.pop_back();
    possible.push_back((files.early_answers(), names.clone()));
    while possible.get(1).is_some_and(|(count, _)| *count <= files.early_answers_durable()) {
        possible.pop_front();
    }
}

/// Judges a directory through another mount, when its task has ended.
pub async fn check(files: &FileSystem, dir: u64, possible: &Possible) -> Result<(), String> {
    let listed = files.list(dir, 0, 100).await;
    let (entries, _) = listed.map_err(|errno| format!("files: directory {dir}: {errno:?}"))?;
    let found: Names = entries.into_iter().map(|e| (e.name, (e.inode.uid, e.inode.gid))).collect();
    match possible.borrow().iter().any(|(_, names)| *names == found) {
        true => Ok(()),
        false => Err(format!("files: directory {dir} has {found:?}, none of {possible:?}")),
    }
}
