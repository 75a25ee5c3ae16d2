//! Creates, snapshots, clones and removes subvolumes while none is mounted.

use super::mounts::manage;
use super::snapshots::MANAGED;
use super::{Checked, Volume};
use crate::checkers::subvolumes::Tree;
use crate::script::Control;
use nacre_admin::subvolume::{Metadata, Subvolume};
use nacre_client::fs::layout::ROOT;
use nacre_client::fs::subvolume::NewSubvolume;
use nacre_client::{ErrorCode, OpError};
use nacre_types::{Rng, reached};
use std::time::Duration;

const VOLUMES_MAX: usize = 4;
/// An unused subvolume is closed by then.
const IDLE: Duration = Duration::from_secs(35);
const DAY: Duration = Duration::from_secs(86_400);

/// Takes one step on a random subvolume, or creates the first.
pub async fn step(control: &Control, rng: &mut Rng, volumes: &mut Vec<Volume>) -> Checked {
    let new = format!("v{}", control.now().0);
    let named = |(index, volume): (usize, &Volume)| Some((index, volume.name.clone()?));
    let names: Vec<(usize, String)> = volumes.iter().enumerate().filter_map(named).collect();
    let Some((index, name)) = rng.pick(&names).cloned() else {
        let create =
            manage(control, async move |all| all.create(&new, NewSubvolume::default()).await);
        volumes.push(Volume::of(create.await.map_err(failed("create"))?, Tree::new(ROOT)));
        return Ok(());
    };
    let mut sources = volumes[index].known_snapshots();
    sources.retain(|((dir, _), _)| *dir == ROOT);
    match (rng.below(20), rng.pick(&sources).cloned()) {
        (0, _) => control.sleep(IDLE).await,
        (1..4, _) => {
            remove(control, &name, DAY).await?;
            volumes[index].name = Some(new.clone());
            let restore = manage(control, async move |all| all.restore(&name, Some(&new)).await);
            restore.await.map_err(failed("restore"))?;
        }
        (4..7, _) | (_, None) => {
            let (volume, snapshot) = (&mut volumes[index], format!("{MANAGED}{new}"));
            control.note(format!("snapshot {snapshot} of {name}")).await;
            volume.snapshots.insert((ROOT, snapshot.clone()), Some(volume.tree.clone()));
            let take = manage(control, async move |all| {
                all.create_snapshot(&name, &snapshot, Metadata::new()).await
            });
            take.await.map_err(failed("snapshot"))?;
        }
        _ if volumes.len() >= VOLUMES_MAX => {
            remove(control, &name, Duration::ZERO).await?;
            volumes.remove(index);
            reached("subvolumes: a subvolume was purged");
        }
        (_, Some(((_, snapshot), tree))) => {
            control.note(format!("cloning {name}@{snapshot} to {new}")).await;
            let is_temporary = snapshot.starts_with(MANAGED) && rng.chance(1, 2);
            if is_temporary {
                volumes[index].snapshots.remove(&(ROOT, snapshot.clone()));
            }
            let clone = manage(control, async move |all| {
                let clone =
                    all.clone_snapshot(&name, &snapshot, &new, None, Metadata::new()).await?;
                if is_temporary {
                    all.remove_snapshot(&name, &snapshot).await?;
                }
                Ok(clone)
            });
            volumes.push(Volume::of(clone.await.map_err(failed("clone"))?, tree));
            reached("subvolumes: a clone");
        }
    }
    Ok(())
}

/// Removes a subvolume. Mounts that were killed count as mounted until they are evicted.
pub async fn remove(control: &Control, name: &str, keep: Duration) -> Checked<Subvolume> {
    loop {
        control.note(format!("removing {name}, restorable for {keep:?}")).await;
        let name = name.to_owned();
        match manage(control, async move |all| all.remove(&name, keep, false).await).await {
            Err(error) if error.code == ErrorCode::Busy => {
                control.sleep(Duration::from_secs(2)).await;
            }
            result => return result.map_err(failed("remove")),
        }
    }
}

/// Words the error of a command that must succeed.
pub fn failed(what: &'static str) -> impl Fn(OpError) -> String {
    move |error| format!("{what} fails: {error}")
}
