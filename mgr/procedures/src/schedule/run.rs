//! Takes the snapshots that are due. A snapshot is named after its interval, so a run can be
//! repeated or overlap with another. Old snapshots go only once the new one exists.

use super::retention;
use futures_util::{StreamExt as _, stream};
use nacre_admin::schedule::{Add, Ls, Report, Schedule, Target};
use nacre_admin::subvolume::{Metadata, State, by_id};
use nacre_client::fs::Subvolumes;
use nacre_client::fs::tree::Tree;
use nacre_client::{Cluster, ErrorCode, Image, OpenOptions, Pool, Result};
use nacre_types::PoolId;

const RUNS_AT_ONCE: usize = 8;

/// Opens images with `options`, which must not exclude their owners.
pub async fn all_due(cluster: Cluster, options: &OpenOptions) -> anyhow::Result<()> {
    let (all, me) = (cluster.ask(&Ls {}).await?.0, cluster.entity().to_string());
    let due = all.iter().filter(|schedule| schedule.due && schedule.owner == me);
    let runs = stream::iter(due).map(|schedule| run_and_report(&cluster, schedule, options));
    runs.buffer_unordered(RUNS_AT_ONCE).fold(Ok(()), async |all, one| all.and(one)).await
}

async fn run_and_report(
    cluster: &Cluster,
    schedule: &Schedule,
    options: &OpenOptions,
) -> anyhow::Result<()> {
    let (rules, slot_ms) = (&schedule.rules, schedule.slot_ms);
    let (name, error) = match run(cluster, rules, &retention::name(slot_ms)?, options).await {
        Ok(name) => (name, None),
        Err(error) => (None, Some(error.to_string())),
    };
    let report = Report { target: rules.target.clone(), slot_ms, name, error };
    unless(ErrorCode::NotFound, cluster.ask(&report).await)?;
    report.error.map_or(Ok(()), |error| Err(anyhow::anyhow!("{}: {error}", rules.name)))
}

/// Returns the target's present name, or `None` if it is removed.
async fn run(
    cluster: &Cluster,
    rules: &Add,
    snapshot: &str,
    options: &OpenOptions,
) -> anyhow::Result<Option<String>> {
    if let Some((tree, dir)) = rules.target.0.as_directory() {
        let found = of_directory(&Tree::of_id(cluster, tree), dir, rules, snapshot).await;
        return Ok(unless(ErrorCode::NotFound, found)?.flatten());
    }
    match &rules.target.0 {
        Target::Image { pool, namespace, id } => {
            match unless(ErrorCode::NotFound, cluster.pool_of_id(PoolId(*pool)).await)? {
                Some(pool) => {
                    of_image(&pool.with_namespace(namespace), id, rules, snapshot, options).await
                }
                None => Ok(None),
            }
        }
        Target::Subvolume { filesystem, id } => {
            let name =
                of_subvolume(&Subvolumes::new(cluster, filesystem), &by_id(*id), rules, snapshot)
                    .await?;
            Ok(name.map(|name| format!("subvolume {filesystem}/{name}")))
        }
    }
}

async fn of_image(
    pool: &Pool,
    id: &str,
    rules: &Add,
    snapshot: &str,
    options: &OpenOptions,
) -> anyhow::Result<Option<String>> {
    let Some(info) = unless(ErrorCode::NotFound, pool.image_of_id(id).await)? else {
        return Ok(None);
    };
    let rotate = async |image: &Image| {
        anyhow::ensure!(image.id() == id, "the image was renamed during the run");
        unless(ErrorCode::AlreadyExists, image.create_snapshot(snapshot).await)?;
        // A move would fail if it lost the snapshot that it is copying. A later run catches up.
        let all = if image.is_being_moved().await? { Vec::new() } else { image.snapshots() };
        for old in retention::expired(rules, snapshot, all.into_iter().map(|one| one.name)) {
            unless(ErrorCode::NotFound, image.remove_snapshot(&old).await)?;
        }
        Ok(Some(format!("image {}/{}", pool.path(), info.name)))
    };
    let image = pool.open_image(&info.name, options.clone()).await?;
    let result = rotate(&image).await;
    image.close().await?;
    result
}

async fn of_subvolume(
    all: &Subvolumes,
    id: &str,
    rules: &Add,
    snapshot: &str,
) -> Result<Option<String>> {
    let found = unless(ErrorCode::NotFound, all.get(id).await)?;
    let Some(subvolume) = found.filter(|one| one.state == State::Active) else { return Ok(None) };
    all.create_snapshot(id, snapshot, Metadata::default()).await?;
    // A tenant's `mkdir .snap/NAME` must not displace scheduled snapshots.
    let managed = all.snapshots(id).await?.into_iter().filter(|one| one.managed);
    for old in retention::expired(rules, snapshot, managed.map(|one| one.name)) {
        unless(ErrorCode::NotFound, all.remove_snapshot(id, &old).await)?;
    }
    Ok(Some(subvolume.name))
}

async fn of_directory(
    tree: &Tree,
    dir: u64,
    rules: &Add,
    snapshot: &str,
) -> Result<Option<String>> {
    let Some(path) = tree.paths(&[dir]).await?.remove(&dir) else { return Ok(None) };
    // All schedules of a tree share its limit, so lowering their retention must make room.
    let taken = tree.create_snapshot(dir, snapshot).await;
    unless(ErrorCode::TooLarge, taken.clone())?;
    let mut own = tree.snapshots().await?;
    own.retain(|one| one.managed && one.ino == dir);
    let expired = retention::expired(rules, snapshot, own.iter().map(|one| one.name.clone()));
    for old in own.iter().filter(|one| expired.contains(&one.name)) {
        tree.remove_snapshot(old.id).await?;
    }
    taken?;
    Ok(Some(format!("{}:{path}", rules.name.split(':').next().unwrap_or_default())))
}

fn unless<T>(expected: ErrorCode, result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.code == expected => Ok(None),
        result => result.map(Some),
    }
}
