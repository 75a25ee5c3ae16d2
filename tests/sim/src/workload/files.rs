//! Files that several clients read, replace, append to and remove, with the histories of objects: a
//! file that is written elsewhere and renamed changes as a whole.

use super::{Shared, Units, Worker};
use crate::checkers::history::{Action, Answer, Invocation};
use bytes::Bytes;
use nacre_client::Cluster;
use nacre_client::fs::{Errno, FileSystem, NewNode, layout};
use nacre_types::Instant;
use nacre_wire::errno::{EEXIST, ENOENT, ESTALE};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

/// The name of the simulated file system.
pub const NAME: &str = "files";
/// What histories of files are called, as opposed to those of objects.
pub const PREFIX: &str = "file-";
/// More than any file has.
const READ_BYTES: u64 = 64 << 20;

/// One mount, for all tasks of a client.
pub struct Mount {
    pub files: FileSystem,
    pub writes_behind: bool,
    users: Cell<usize>,
    /// Directories of single files, by their numbers.
    dirs: RefCell<BTreeMap<u64, u64>>,
    /// Answers that count once so many early answers are durable: a mount that is lost before
    /// takes them along.
    provisional: RefCell<VecDeque<(u64, Invocation, Instant, Answer)>>,
    /// Appends under way.
    appends: Cell<usize>,
    /// Files with a failed append. Data that was refused for lack of space stays buffered.
    failed: RefCell<BTreeSet<Bytes>>,
}

impl Mount {
    /// Mounts, and keeps that going until all users have left.
    pub async fn open(cluster: &Cluster, users: usize) -> Option<Rc<Mount>> {
        let files = FileSystem::open(cluster, NAME, "sim").await.ok()?;
        // About every other mount, where the cluster's level allows it.
        let writes_behind =
            cluster.client_id().number % 2 == 1 && files.enable_write_behind().await.is_ok();
        let (dirs, provisional, appends) = Default::default();
        Some(Rc::new(Mount {
            files,
            writes_behind,
            users: Cell::new(users),
            dirs,
            provisional,
            appends,
            failed: RefCell::default(),
        }))
    }

    /// Enters the answers that are final into the history, with the times at which they came.
    fn confirm(&self, history: &Shared) {
        let (mut open, durable) =
            (self.provisional.borrow_mut(), self.files.early_answers_durable());
        while let Some((_, invocation, at, answer)) = open.pop_front_if(|one| one.0 <= durable) {
            if answer == Answer::Done {
                nacre_types::reached("work: a file changed");
            }
            history.borrow_mut().answer(&invocation, at, answer);
        }
    }

    /// Files of an even number have a directory of their own: nobody else changes it for a while,
    /// so its names are kept by whoever knows them.
    async fn directory_of(&self, name: &str) -> Result<u64, Errno> {
        let number: u64 = name.trim_start_matches(PREFIX).parse().map_err(|_| Errno(ENOENT))?;
        if number % 2 == 1 {
            return Ok(layout::ROOT);
        }
        let known = self.dirs.borrow().get(&number).copied();
        if let Some(dir) = known {
            return Ok(dir);
        }
        let name = Bytes::from(format!("dir-{number}"));
        let directory = NewNode { mode: layout::DIRECTORY | 0o755, ..NewNode::default() };
        let dir = loop {
            if let Some(dir) = self.files.lookup(layout::ROOT, &name).await? {
                break dir;
            }
            match self.files.make(layout::ROOT, &name, directory.clone()).await {
                Err(Errno(EEXIST)) => {}
                made => break made?,
            }
        };
        self.dirs.borrow_mut().insert(number, dir.ino);
        Ok(dir.ino)
    }

    /// The last user unmounts.
    pub async fn leave(&self, worker: &Worker) {
        self.users.set(self.users.get() - 1);
        let left = if self.users.get() > 0 { Ok(()) } else { self.files.unmount().await };
        self.confirm(&worker.history);
        if let Err(Errno(errno)) = left
            && !worker.is_shut_out_at_last().await
        {
            worker.complain(format!("unmounting says errno {errno}"));
        }
    }
}

/// A task that works on the files that all mounts share; `files` says how many there are.
pub struct FileTask {
    pub worker: Worker,
    pub mount: Rc<Mount>,
    pub files: u64,
    pub units: Units,
}

impl FileTask {
    /// Works on random files until time is up or the mount is lost, then leaves the mount. An
    /// answer enters the history only once the early answers before it are durable.
    pub async fn run(mut self) {
        while self.worker.is_on() && !self.worker.is_shut_out() && !self.mount.files.is_lost() {
            let name = format!("{PREFIX}{}", self.worker.rng.below(self.files));
            let id = self.worker.history.borrow_mut().fresh_id();
            let action = match self.worker.rng.below(10) {
                0..4 => Action::Read,
                4..7 => Action::WriteFull(id),
                7..9 => Action::Append(id),
                _ => Action::Remove,
            };
            let (number, now) = (self.worker.number, self.worker.clock.now());
            let invocation =
                self.worker.history.borrow_mut().invoke(number, &name, now, action.clone());
            let answer = perform(&self.mount, self.units, &name, &action).await;
            let (early, now) = (self.mount.files.early_answers(), self.worker.clock.now());
            self.mount.provisional.borrow_mut().push_back((early, invocation, now, answer));
            self.mount.confirm(&self.worker.history);
            self.worker.pause(2.0).await;
        }
        self.mount.leave(&self.worker).await;
    }
}

impl Worker {
    /// Whoever was silent for too long has lost the mount.
    fn is_shut_out(&self) -> bool {
        let cluster = &self.cluster;
        let map = cluster.current_osdmap();
        map.is_some_and(|map| map.is_blocklisted(&cluster.entity(), cluster.client_id()))
    }

    /// The same, where the metadata server says so before the map does.
    async fn is_shut_out_at_last(&self) -> bool {
        for _ in 0..20 {
            if self.is_shut_out() {
                return true;
            }
            self.clock.sleep(Duration::from_millis(500)).await;
        }
        false
    }
}

/// Reads every file once more.
pub async fn read_again(mount: &Mount, units: Units, names: Vec<String>, history: &Shared) {
    for name in names {
        let now = mount.files.cluster().now();
        let invocation = history.borrow_mut().invoke(usize::MAX, &name, now, Action::Read);
        let answer = perform(mount, units, &name, &Action::Read).await;
        history.borrow_mut().answer(&invocation, mount.files.cluster().now(), answer);
    }
}

/// A directory, and a name in it.
type Place<'a> = (u64, &'a Bytes);

/// Carries out one action on the file of that name. An unexpected errno makes it `Unknown`, and so
/// does `CompareAndWrite`, which files do not have.
pub async fn perform(mount: &Mount, units: Units, name: &str, action: &Action) -> Answer {
    perform_in(mount, units, name, action).await.unwrap_or(Answer::Unknown)
}

async fn perform_in(
    mount: &Mount,
    units: Units,
    name: &str,
    action: &Action,
) -> Result<Answer, Errno> {
    let dir = mount.directory_of(name).await?;
    let (files, name) = (&mount.files, Bytes::copy_from_slice(name.as_bytes()));
    let place = (dir, &name);
    match action {
        Action::Read => read(mount, place)
            .await
            .map(|bytes| Answer::Content(bytes.map(|bytes| units.decode(&bytes)))),
        Action::WriteFull(id) => replace(files, place, *id, &units.encode(*id), false).await,
        Action::Append(id) => {
            mount.appends.update(|count| count + 1);
            let appended = append(files, place, *id, &units.encode(*id)).await;
            mount.appends.update(|count| count - 1);
            mount.failed.borrow_mut().extend(appended.is_err().then(|| name.clone()));
            appended
        }
        Action::Remove => match files.remove(dir, &name, false).await {
            Ok(()) => Ok(Answer::Done),
            Err(Errno(ENOENT)) => Ok(Answer::NotFound),
            Err(errno) => Err(errno),
        },
        Action::CompareAndWrite { .. } => Err(Errno(0)),
    }
}

async fn read(mount: &Mount, (dir, name): Place<'_>) -> Result<Option<Bytes>, Errno> {
    let files = &mount.files;
    loop {
        let Some(inode) = files.lookup(dir, name).await? else { return Ok(None) };
        match files.open_node(inode.ino).await {
            Ok(_) => {}
            // It went in between: whatever stands there now is looked up.
            Err(Errno(ENOENT | ESTALE)) => continue,
            Err(errno) => return Err(errno),
        }
        let bytes = files.read(inode.ino, 0, READ_BYTES).await;
        // It may show what another task has written and not synced, which a crash takes along.
        let is_final =
            mount.appends.get() == 0 && !mount.failed.borrow().contains(name) && !files.is_lost();
        let synced = if is_final { Ok(()) } else { files.sync(inode.ino, true).await };
        files.release(inode.ino);
        return synced.and(bytes).map(Some);
    }
}

/// What makes a regular file of root's with mode 0644.
pub fn regular() -> NewNode {
    NewNode { mode: layout::REGULAR | 0o644, ..NewNode::default() }
}

/// Writes a new file and puts it in the place of the old one; with `fresh` only where there is
/// none.
async fn replace(
    files: &FileSystem,
    (dir, name): Place<'_>,
    id: u64,
    content: &[u8],
    fresh: bool,
) -> Result<Answer, Errno> {
    let new = Bytes::from(format!("new-{id}"));
    let inode = files.create(dir, &new, regular(), true).await?;
    let written = match files.write(inode.ino, 0, content, false).await {
        Ok(_) => files.sync(inode.ino, false).await,
        Err(errno) => Err(errno),
    };
    files.release(inode.ino);
    written?;
    let renamed = files.rename((dir, &new), (dir, name), fresh.into()).await;
    if let Err(Errno(EEXIST)) = renamed {
        files.remove(dir, &new, false).await?;
    }
    renamed.map(|()| Answer::Done)
}

async fn append(
    files: &FileSystem,
    (dir, name): Place<'_>,
    id: u64,
    content: &[u8],
) -> Result<Answer, Errno> {
    let inode = loop {
        let Some(inode) = files.lookup(dir, name).await? else {
            // Nobody is to see it empty.
            match replace(files, (dir, name), id, content, true).await {
                Err(Errno(EEXIST)) => continue,
                done => return done,
            }
        };
        match files.open_node(inode.ino).await {
            Ok(_) => break inode,
            Err(Errno(ENOENT | ESTALE)) => {}
            Err(errno) => return Err(errno),
        }
    };
    let written = match files.write(inode.ino, 0, content, true).await {
        Ok(_) => files.sync(inode.ino, false).await,
        Err(errno) => Err(errno),
    };
    files.release(inode.ino);
    written?;
    // Where the name stands for another file by now, others may have seen this or not.
    let now = files.lookup(dir, name).await?;
    let is_same = now.is_some_and(|now| now.ino == inode.ino);
    Ok(if is_same { Answer::Done } else { Answer::Unknown })
}
