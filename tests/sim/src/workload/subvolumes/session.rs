//! Changes through two mounts of one tree, each compared with the model.
//!
//! When mounts are killed or evicted, only inodes that changed since the last sync may differ from
//! the model. Totals must still match the tree, and snapshots must be what they were.

use super::mounts::{Mount, manage, on_manager};
use super::{Checked, Volume, calls, choose};
use crate::checkers::fs_scrub::scrub;
use crate::checkers::subvolumes::{Change, WORD_BYTES};
use crate::cluster::SERVERS;
use crate::script::Control;
use futures_util::future::{join, join_all};
use nacre_client::ErrorCode;
use nacre_client::fs::layout::{DATA_OBJECT_BYTES, DIRECTORY, REGULAR};
use nacre_client::fs::{Errno, FileSystem};
use nacre_types::{Instant, Rng, reached};
use nacre_wire::errno::EDQUOT;
use std::cell::Cell;
use std::time::Duration;

const RACING_WRITERS: usize = 4;
const STEPS: u64 = 50;

pub struct Session<'a> {
    pub control: &'a Control,
    pub rng: &'a mut Rng,
    pub volume: &'a mut Volume,
    pub mounts: [Mount; 2],
}

/// Mounts a tree, verifies it, changes it until `end` at the latest, and unmounts it cleanly.
pub async fn run(control: &Control, rng: &mut Rng, volume: &mut Volume, end: Instant) -> Checked {
    loop {
        control.note(format!("mounting {:?}", volume.name)).await;
        let mounts = Mount::pair(control, volume.name.clone()).await?;
        let mut session = Session { control, rng, volume, mounts: mounts.clone() };
        let may_crash = control.with(|cluster| cluster.world.options.faults.crash).await;
        let result = match session.work(end).await {
            Ok(()) if may_crash && control.now() < end && session.rng.chance(1, 5) => {
                reached("subvolumes: mounts were killed");
                if session.rng.chance(1, 2) {
                    session.restart_servers().await;
                }
                continue;
            }
            Ok(()) => session.unmount().await,
            failed => failed,
        };
        if result.is_ok() || !(mounts[0].is_evicted().await || mounts[1].is_evicted().await) {
            return result.map_err(|why| format!("{}: {why}", volume.label()));
        }
        reached("subvolumes: a mount was evicted");
    }
}

impl Session<'_> {
    async fn work(&mut self, end: Instant) -> Checked {
        self.verify(true).await?;
        self.verify_snapshots().await?;
        for _ in 0..STEPS {
            if self.control.now() >= end {
                break;
            }
            match self.rng.below(200) {
                0..10 => self.take_snapshot().await?,
                10..13 => self.remove_snapshot().await?,
                13..21 => self.verify(false).await?,
                21..24 => self.race_to_quota().await?,
                24..28 => self.resize().await?,
                28..30 => self.remove_while_mounted().await?,
                30 => self.scrub_during_changes().await?,
                31 => self.restart_servers().await,
                _ => {
                    let mount = self.any_mount();
                    self.random_change(&mount).await?;
                }
            }
        }
        Ok(())
    }

    /// One of the two mounts.
    pub fn any_mount(&mut self) -> Mount {
        self.mounts[self.rng.below(2) as usize].clone()
    }

    /// Makes one change, unless a quota refuses it.
    pub async fn random_change(&mut self, mount: &Mount) -> Checked {
        let change = choose::change(self.rng, &self.volume.tree, &self.volume.pinned());
        self.change(mount, change).await.map(drop)
    }

    /// Returns the result of [`calls::apply`], or `None` if a quota refused the change.
    async fn change(&mut self, mount: &Mount, change: Change) -> Checked<Option<u64>> {
        self.control.note(format!("{}: {change:?}", mount.node)).await;
        let sent = change.clone();
        let result = mount.call(async move |files| calls::apply(&files, sent).await).await;
        let Volume { tree, unsynced, .. } = &mut *self.volume;
        let after = tree.after(&change, result.unwrap_or_default());
        unsynced.extend(tree.differences(&after));
        tree.judge(&change, &after, result.map(drop))?;
        reached("subvolumes: a change");
        match result {
            Ok(_) => *tree = after,
            Err(_) => reached("subvolumes: a quota refused a change"),
        }
        Ok(result.ok())
    }

    /// Makes all changes durable.
    pub async fn sync(&mut self) -> Checked {
        for mount in &self.mounts {
            mount.must("sync", async |files| files.sync_all().await).await?;
        }
        self.volume.unsynced.clear();
        Ok(())
    }

    /// Compares the tree and its totals. After a new mount, unsynced changes may be missing.
    async fn verify(&mut self, is_new_mount: bool) -> Checked {
        let (mount, root) = (self.any_mount(), self.volume.tree.root);
        let read = async move |files| calls::read_tree(&files, root).await;
        let found = mount.must("reading the tree", read).await?;
        let Volume { tree, unsynced, .. } = &mut *self.volume;
        // An inode that the model lacks shows as a difference of its directory.
        let may_differ = |ino| unsynced.contains(&ino) || !tree.nodes.contains_key(&ino);
        tree.compare(&found, |ino| is_new_mount && may_differ(ino))?;
        *tree = found.clone();
        self.sync().await?;
        for (&dir, _) in found.nodes.iter().filter(|(_, node)| node.is_directory()) {
            let usage = mount.must("usage", async move |files| files.usage(dir).await).await?;
            let totals = [usage.bytes, usage.files + usage.subdirs, usage.subdirs];
            let expected = found.totals(dir);
            if !expected.iter().zip(totals).all(|(range, total)| range.contains(&total)) {
                return Err(format!("the totals of {dir} are {totals:?}, not {expected:?}"));
            }
        }
        Ok(())
    }

    /// Writers on both mounts append at once. Together they must fill a quota exactly.
    async fn race_to_quota(&mut self) -> Checked {
        let (mount, tree) = (self.any_mount(), self.volume.tree.clone());
        let (name, room) = ((tree.root, "race".to_owned()), self.rng.range(1, 15) * WORD_BYTES);
        let size = tree.nodes[&tree.root].quota[0];
        if tree.lookup(&name).is_some() || size > 0 && size < tree.bytes() + room {
            return Ok(());
        }
        let create = Change::Create { name: name.clone(), mode: DIRECTORY };
        let dir = self.change(&mount, create).await?.ok_or("mkdir was refused")?;
        self.change(&mount, Change::SetQuota { ino: dir, quota: [room, 0] }).await?;
        let mut inodes = Vec::new();
        for writer in 0..RACING_WRITERS {
            let create = Change::Create { name: (dir, writer.to_string()), mode: REGULAR };
            inodes.extend(self.change(&mount, create).await?);
        }
        let writers = inodes.iter().zip(self.mounts.iter().cycle()).map(|(&ino, mount)| {
            mount.must("appending", async move |files| {
                calls::while_open(&files, ino, fill(&files, ino, room)).await
            })
        });
        let sizes = join_all(writers).await.into_iter().collect::<Checked<Vec<u64>>>()?;
        if sizes.iter().sum::<u64>() != room {
            return Err(format!("writers stored {sizes:?} bytes under a quota of {room}"));
        }
        for (ino, size) in inodes.into_iter().zip(sizes) {
            let node = self.volume.tree.node(ino);
            node.words = (0..size).step_by(WORD_BYTES as usize).map(|at| (at, ino)).collect();
            node.size = size;
        }
        self.verify(false).await?;
        reached("subvolumes: writers filled a quota");
        for name in (0..RACING_WRITERS).map(|writer| (dir, writer.to_string())) {
            self.change(&mount, Change::Remove { name, is_directory: false }).await?;
        }
        self.change(&mount, Change::Remove { name, is_directory: true }).await.map(drop)
    }

    async fn resize(&mut self) -> Checked {
        let Some(name) = self.volume.name.clone() else { return Ok(()) };
        self.sync().await?;
        let tree = &mut self.volume.tree;
        let used = tree.bytes();
        let size = match self.rng.below(3) {
            0 => used.saturating_sub(1),
            1 => used + choose::offset(self.rng),
            _ => used + 8 * DATA_OBJECT_BYTES,
        };
        self.control.note(format!("resizing {name} to {size}")).await;
        let fits = size == 0 || size >= used;
        match manage(self.control, async move |all| all.resize(&name, size).await).await {
            Ok(_) if fits => tree.node(tree.root).quota[0] = size,
            Err(error) if !fits && error.code == ErrorCode::InvalidArgument => {}
            other => return Err(format!("a resize to {size} with {used} in use: {other:?}")),
        }
        Ok(())
    }

    async fn remove_while_mounted(&mut self) -> Checked {
        let Some(name) = self.volume.name.clone() else { return Ok(()) };
        self.control.note(format!("removing {name}, which is mounted")).await;
        let removed = manage(self.control, async move |all| {
            all.remove(&name, Duration::from_secs(86_400), false).await?;
            // The run goes on if the mounts had been evicted.
            all.restore(&name, None).await
        });
        match removed.await {
            Err(error) if error.code == ErrorCode::Busy => Ok(()),
            other => Err(format!("the removal of a mounted subvolume returns {other:?}")),
        }
    }

    async fn scrub_during_changes(&mut self) -> Checked {
        let (control, is_running) = (self.control, Cell::new(true));
        let tree = self.mounts[0].call(async |files| files.id()).await;
        let scrub = async {
            let result = on_manager(control, async move |handle| scrub(&handle, tree).await).await;
            is_running.set(false);
            result
        };
        let changes = async {
            for _ in (0..STEPS).take_while(|_| is_running.get()) {
                let mount = self.any_mount();
                self.random_change(&mount).await?;
            }
            Ok(())
        };
        let (scrubbed, changed) = join(scrub, changes).await;
        scrubbed.and(changed)
    }

    async fn restart_servers(&self) {
        let restart = self.control.with(|cluster| {
            (0..SERVERS).for_each(|at| cluster.crash_mds(at));
            (0..SERVERS).for_each(|at| cluster.start_mds(at));
        });
        restart.await;
    }

    async fn unmount(&mut self) -> Checked {
        self.sync().await?;
        for mount in &self.mounts {
            mount.must("unmount", async |files| files.unmount().await).await?;
        }
        Ok(())
    }
}

/// Appends the inode's number until a quota refuses it, or the file alone exceeds `room`.
async fn fill(files: &FileSystem, ino: u64, room: u64) -> Result<u64, Errno> {
    let mut size = 0;
    while size <= room {
        match files.write(ino, size, &ino.to_le_bytes(), false).await {
            Ok(_) => size += WORD_BYTES,
            Err(Errno(EDQUOT)) => break,
            Err(errno) => return Err(errno),
        }
        files.cluster().sleep(Duration::from_millis(5)).await;
    }
    files.sync_for_close(ino).await.map(|()| size)
}
