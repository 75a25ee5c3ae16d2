//! Quotas, totals, ACLs, snapshots, subvolumes and clones against an exact model.
//!
//! One script works on a directory of the file system's own tree and on a family of subvolumes. In
//! the end it verifies and scrubs each, removes the subvolumes, and expects their objects to go.

mod calls;
mod catalogue;
mod choose;
mod mounts;
mod session;
mod snapshots;

use super::files::NAME;
use crate::checkers::fs_scrub;
use crate::checkers::subvolumes::{Change, Name, Tree};
use crate::cluster::SimCluster;
use crate::script::{Control, Script};
use catalogue::failed;
use mounts::{Mount, manage, on_manager};
use nacre_admin::subvolume::Subvolume;
use nacre_client::Cluster;
use nacre_client::fs::Subvolumes;
use nacre_client::fs::layout::{DIRECTORY, ROOT, namespace};
use nacre_types::{Instant, Rng};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

const SCRIPT_TIME_MAX: Duration = Duration::from_secs(300);

type Checked<T = ()> = Result<T, String>;

/// The trees of a run, between its phases.
#[derive(Clone, Default)]
pub struct Volumes(Rc<RefCell<Vec<Volume>>>);

struct Volume {
    /// `None` for the directory in the file system's own tree.
    name: Option<String>,
    tree: Tree,
    /// The inodes that have changed since the last sync.
    unsynced: BTreeSet<u64>,
    /// `None` if it is unknown whether the snapshot exists, or what it contains.
    snapshots: BTreeMap<Name, Option<Tree>>,
}

impl Volume {
    fn new(name: Option<String>, tree: Tree) -> Volume {
        Volume { name, tree, unsynced: BTreeSet::new(), snapshots: BTreeMap::new() }
    }

    fn of(subvolume: Subvolume, tree: Tree) -> Volume {
        Volume::new(Some(subvolume.name), tree)
    }

    fn label(&self) -> &str {
        self.name.as_deref().unwrap_or(NAME)
    }

    /// The directories that may have snapshots, and so cannot be removed.
    fn pinned(&self) -> BTreeSet<u64> {
        self.snapshots.keys().map(|(dir, _)| *dir).collect()
    }

    fn known_snapshots(&self) -> Vec<(Name, Tree)> {
        self.snapshots.clone().into_iter().filter_map(|(name, tree)| Some((name, tree?))).collect()
    }
}

/// Starts the workload for the safety phase, on a cluster that has no faults yet.
pub fn begin(cluster: &mut SimCluster) -> Checked<Volumes> {
    let volumes = Volumes::default();
    if !cluster.world.options.work.subvolumes {
        return Ok(volumes);
    }
    cluster.scripted_clients().into_iter().for_each(|node| cluster.restart_scripted(node));
    let (created, changed) = (volumes.0.clone(), volumes.0.clone());
    complete(cluster, async move |control| {
        let [mount, unused] = Mount::pair(&control, None).await?;
        unused.must("unmount", async |files| files.unmount().await).await?;
        let create = mount.must("mkdir", async |files| {
            let create = Change::Create { name: (ROOT, "model".into()), mode: DIRECTORY | 0o755 };
            let root = calls::apply(&files, create).await?;
            files.unmount().await.map(|()| root)
        });
        created.replace(vec![Volume::new(None, Tree::new(create.await?))]);
        Ok(())
    })?;
    let mut rng = Rng::new(cluster.world.options.seed ^ 0x7375_6276_6f6c);
    let end = cluster.world.now + cluster.world.options.safety;
    start(cluster, async move |control| {
        let mut volumes = changed.take();
        while control.now() < end {
            for _ in 0..rng.range(1, 3) {
                catalogue::step(&control, &mut rng, &mut volumes).await?;
            }
            // The newest is chosen more often, so that clones of clones come about.
            let index = (rng.below(volumes.len() as u64 + 1) as usize).min(volumes.len() - 1);
            session::run(&control, &mut rng, &mut volumes[index], end).await?;
        }
        changed.replace(volumes);
        Ok(())
    });
    Ok(volumes)
}

/// The final checks, on a healed cluster. Sources are removed before their clones are verified.
pub fn check(cluster: &mut SimCluster, volumes: Volumes) -> Checked {
    if !cluster.world.options.work.subvolumes {
        return Ok(());
    }
    let mut rng = Rng::new(cluster.world.options.seed);
    complete(cluster, async move |control| {
        let mut last_id = 0;
        for mut volume in volumes.0.take() {
            session::run(&control, &mut rng, &mut volume, Instant::ZERO).await?;
            let Some(name) = volume.name.clone() else { continue };
            let scrub = on_manager(&control, async move |handle| {
                let all = Subvolumes::new(&handle, NAME);
                all.open(&name).await.map_err(failed("open"))?;
                fs_scrub::scrub(&handle, all.get(&name).await.map_err(failed("get"))?.id).await
            });
            scrub.await?;
            last_id = catalogue::remove(&control, volume.label(), Duration::ZERO).await?.id;
        }
        loop {
            let left = manage(&control, async |all| all.list_removed().await).await;
            match left.map_err(failed("list"))?.first() {
                Some(left) => control.note(format!("waiting for the purge of {left:?}")).await,
                None => break,
            }
            control.sleep(Duration::from_secs(2)).await;
        }
        on_manager(&control, async move |handle| check_purged(&handle, last_id).await).await
    })
}

async fn check_purged(handle: &Cluster, last_id: u32) -> Checked {
    let first_id = fs_scrub::file_system_id(handle).await? + 1;
    for name in ["files.meta", "files.data"] {
        for id in first_id..=last_id {
            let pool = handle.pool(name).await.map_err(failed("opening a pool"))?;
            let objects = pool.with_namespace(&namespace(id)).list("").await;
            if let Some(object) = objects.map_err(failed("listing objects"))?.first() {
                return Err(format!("{name} still has {:?} of a purged subvolume", object.name));
            }
        }
    }
    Ok(())
}

fn start(cluster: &mut SimCluster, body: impl AsyncFnOnce(Control) -> Checked + 'static) {
    let named = async move |control| body(control).await.map_err(|e| format!("subvolumes: {e}"));
    cluster.script = Some(Script::new(named));
}

fn complete(
    cluster: &mut SimCluster,
    body: impl AsyncFnOnce(Control) -> Checked + 'static,
) -> Checked {
    start(cluster, body);
    match cluster.run_while(SCRIPT_TIME_MAX, |cluster| cluster.script.is_some()) {
        true => cluster.world.failure.clone().map_or(Ok(()), Err),
        false => Err(format!("subvolumes: a step hangs: {}", cluster.waiting().join("; "))),
    }
}
