//! Snapshots of a mounted tree. Each must equal the tree at one moment between its request and its
//! reply, and must never change.

use super::mounts::{Mount, manage};
use super::session::Session;
use super::{Checked, calls, choose};
use crate::checkers::subvolumes::{Change, Name, Tree};
use crate::network::NodeId;
use futures_util::future::join;
use nacre_admin::subvolume::Metadata;
use nacre_client::ErrorCode;
use nacre_client::fs::Errno;
use nacre_client::fs::layout::DIRECTORY;
use nacre_types::reached;
use nacre_wire::errno::EBUSY;
use std::cell::Cell;
use std::time::Duration;

/// Snapshots whose names begin with this are taken and removed by commands.
pub const MANAGED: &str = "managed-";
const SNAPSHOTS_MAX: usize = 4;
/// A snapshot may fail with `EBUSY` if a fault delays it for this long.
const TIMEOUT: Duration = Duration::from_secs(30);

impl Session<'_> {
    /// Takes a snapshot over buffered writes, or while the other mount changes the tree.
    pub async fn take_snapshot(&mut self) -> Checked {
        if self.volume.snapshots.len() >= SNAPSHOTS_MAX {
            self.remove_snapshot().await?;
        }
        let (control, root) = (self.control, self.volume.tree.root);
        let managed = self.volume.name.clone().filter(|_| self.rng.chance(1, 2));
        let name = match choose::inode(self.rng, &self.volume.tree, true) {
            Some(dir) if managed.is_none() => (dir, control.now().0.to_string()),
            _ => (root, format!("{MANAGED}{}", control.now().0)),
        };
        self.volume.snapshots.insert(name.clone(), None);
        self.rng.shuffle(&mut self.mounts);
        let [taker, writer] = self.mounts.clone();
        let is_racing = Cell::new(self.rng.chance(1, 2));
        if is_racing.get() {
            self.sync().await?;
        }
        control.note(format!("snapshot {name:?}, racing: {}", is_racing.get())).await;
        let take = async {
            let (began, (dir, snapshot)) = (control.now(), name.clone());
            let taken = match managed {
                Some(subvolume) => manage(control, async move |all| {
                    all.create_snapshot(&subvolume, &snapshot, Metadata::new()).await.map(drop)
                })
                .await
                .map_err(|error| (error.code == ErrorCode::Busy, error.to_string())),
                None => taker
                    .call(async move |files| {
                        let name = (calls::snap_dir(&files, dir).await?, snapshot);
                        let create = Change::Create { name, mode: DIRECTORY | 0o755 };
                        calls::apply(&files, create).await.map(drop)
                    })
                    .await
                    .map_err(|errno| (errno == Errno(EBUSY), format!("{errno:?}"))),
            };
            is_racing.set(false);
            match taken {
                Ok(()) => read(&taker, &name).await.map(Some),
                Err((true, _)) if control.now().since(began) >= TIMEOUT => Ok(None),
                Err((_, why)) => Err(format!("cannot take snapshot {name:?}: {why}")),
            }
        };
        let (found, states) = join(take, self.change_while(&is_racing, &writer, name.0)).await;
        let (Some(found), mut states) = (found?, states?) else { return Ok(()) };
        let (count, first) = (states.len(), states[0].clone());
        states.retain(|state| without_quotas(state) == found);
        states.dedup();
        match &states[..] {
            [] => without_quotas(&first).compare(&found, |_| false).map_err(|why| {
                format!("snapshot {name:?} equals none of {count} states. In the first, {why}")
            })?,
            [state] => {
                reached("subvolumes: a snapshot of a mounted tree");
                self.volume.snapshots.insert(name, Some(state.clone()));
            }
            // They differ in quotas, so the content of a clone would be unknown.
            _ => {}
        }
        Ok(())
    }

    /// Makes durable changes, some with slow writes. Returns each state of a directory.
    async fn change_while(
        &mut self,
        is_racing: &Cell<bool>,
        writer: &Mount,
        dir: u64,
    ) -> Checked<Vec<Tree>> {
        let mut states = vec![self.volume.tree.subtree(dir)];
        while is_racing.get() {
            let delay = Duration::from_millis(500 * self.rng.below(2));
            self.delay_writes(writer.node, delay).await;
            self.random_change(writer).await?;
            states.push(self.volume.tree.subtree(dir));
            self.sync().await?;
            self.delay_writes(writer.node, Duration::ZERO).await;
        }
        Ok(states)
    }

    async fn delay_writes(&self, client: NodeId, delay: Duration) {
        let slow = self.control.with(move |cluster| {
            for &osd in &cluster.osds {
                cluster.world.network.slow(client, NodeId::Osd(osd), delay);
            }
        });
        slow.await;
    }

    /// Verifies one snapshot and removes it. Clones of it may remain.
    pub async fn remove_snapshot(&mut self) -> Checked {
        let known = self.volume.known_snapshots();
        let Some((name, expected)) = self.rng.pick(&known) else { return Ok(()) };
        let mount = self.any_mount();
        verify(&mount, name, expected).await?;
        self.volume.snapshots.insert(name.clone(), None);
        let (dir, snapshot) = name.clone();
        if let Some(subvolume) = self.volume.name.clone().filter(|_| name.1.starts_with(MANAGED)) {
            manage(self.control, async move |all| all.remove_snapshot(&subvolume, &snapshot).await)
                .await
                .map_err(|error| format!("cannot remove snapshot {name:?}: {error}"))?;
        } else {
            let remove = mount.must("rmdir of a snapshot", async move |files| {
                files.remove(calls::snap_dir(&files, dir).await?, &snapshot.into(), true).await
            });
            remove.await?;
        }
        self.volume.snapshots.remove(name);
        Ok(())
    }

    /// Compares every snapshot, and the listing of the root's.
    pub async fn verify_snapshots(&mut self) -> Checked {
        let (mount, root) = (self.any_mount(), self.volume.tree.root);
        let list = mount.must("listing snapshots", async move |files| {
            calls::list(&files, calls::snap_dir(&files, root).await?).await
        });
        let listed: Vec<Name> = list.await?.into_keys().map(|name| (root, name)).collect();
        if let Some(name) = listed.iter().find(|name| !self.volume.snapshots.contains_key(name)) {
            return Err(format!("snapshot {name:?} is listed and should not exist"));
        }
        for (name, expected) in self.volume.known_snapshots() {
            if name.0 == root && !listed.contains(&name) {
                return Err(format!("snapshot {name:?} is not listed"));
            }
            verify(&mount, &name, &expected).await?;
        }
        Ok(())
    }
}

async fn read(mount: &Mount, name: &Name) -> Checked<Tree> {
    let (dir, snapshot) = name.clone();
    let read = async move |files| {
        let root = calls::find(&files, calls::snap_dir(&files, dir).await?, snapshot).await?;
        calls::read_tree(&files, root).await
    };
    mount.must(&format!("reading snapshot {name:?}"), read).await
}

async fn verify(mount: &Mount, name: &Name, expected: &Tree) -> Checked {
    let compared = without_quotas(expected).compare(&read(mount, name).await?, |_| false);
    compared.map_err(|why| format!("snapshot {name:?} has changed: {why}"))
}

fn without_quotas(tree: &Tree) -> Tree {
    let mut tree = tree.clone();
    tree.nodes.values_mut().for_each(|node| node.quota = [0, 0]);
    tree
}
