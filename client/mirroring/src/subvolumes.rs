//! The steps of the protocol for subvolumes. Each can be repeated.

mod apply;
mod inodes;
mod mounts;
mod sessions;
mod walk;

pub(crate) use mounts::receive;

use crate::follow::{TRASH_TIME, Transfer};
use crate::record::{Kind, Member, Record, Role};
use crate::site::{Named, Site, Span, Survey, ends, lost_point};
use nacre_admin::subvolume::{Metadata, Snapshot, State, Subvolume, by_id};
use nacre_client::fs::Subvolumes;
use nacre_client::fs::layout::ROOT;
use nacre_client::fs::subvolume::{MIRROR_POINT as POINT, NewSubvolume};
use nacre_client::fs::tree::Tree;
use nacre_client::{ErrorCode, OpError, Result, if_found};
use sessions::{evict_writer, unmounted};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A label with the mirror's ID, on a copy that has no point yet.
const NEW_COPY: &str = "mirror.new";

fn point_name(point: u64) -> String {
    format!("{POINT}{point:016x}")
}

/// A diff counts what a rollback has restored as changed, which would pass for a user's write. So a
/// rollback to a point takes a *twin* snapshot, with which the next point is compared. Its ID is
/// the inverse of the point's, and it is kept for as long as the point.
fn twin_of(point: u64) -> u64 {
    !point
}

fn catalogue(site: &Site) -> Subvolumes {
    Subvolumes::new(site.pool.cluster(), site.fs.as_deref().unwrap_or_default()).past_seal()
}

/// A record is only as trustworthy as the data pool, so it must not reach another file system.
async fn find(site: &Site, member: &str) -> Result<(Subvolume, Tree)> {
    let found = catalogue(site).get(&format!("@{member}")).await?;
    if site.fs.as_ref() != Some(&found.filesystem) {
        return Err(OpError::new(ErrorCode::NotFound, "the subvolume is in another file system"));
    }
    let tree = Tree::of_id(site.pool.cluster(), found.id).past_seal();
    Ok((found, tree))
}

/// The member, if anything is left of it.
async fn stored(site: &Site, record: &Record) -> Result<Option<(Subvolume, Tree)>> {
    let Some(member) = record.members.first() else { return Ok(None) };
    let found = if_found(find(site, member).await)?;
    check_lease(site).await.map(|()| found)
}

/// A job that has stalled for longer than its fence lasts fails here, before it changes anything.
async fn check_lease(site: &Site) -> Result<()> {
    site.registry().stat().await.map(drop)
}

async fn points(tree: &Tree) -> Result<BTreeMap<u64, Snapshot>> {
    let numbered =
        |one: Snapshot| Some((u64::from_str_radix(one.name.strip_prefix(POINT)?, 16).ok()?, one));
    let all = tree.snapshots().await?.into_iter().filter(|one| one.managed && one.ino == ROOT);
    Ok(all.filter_map(numbered).filter(|(id, one)| one.name == point_name(*id)).collect())
}

pub(crate) async fn resolve(site: &Site, _: Kind, name: &str) -> Result<Vec<Member>> {
    Ok(vec![catalogue(site).get(name).await?.id.to_string()])
}

fn is_staged(subvolume: &Subvolume) -> bool {
    subvolume.metadata.contains_key(NEW_COPY) || subvolume.is_being_restored()
}

pub(crate) async fn is_unfinished(site: &Site, id: &str) -> Result<bool> {
    let (found, tree) = find(site, id).await?;
    Ok(is_staged(&found) || tree.control().await?.read_only)
}

pub(crate) async fn unmirrored(site: &Site, mirrored: &BTreeSet<&Member>) -> Result<Named> {
    let mut all = catalogue(site).list().await?;
    all.retain(|one| !mirrored.contains(&one.id.to_string()) && !is_staged(one));
    Ok(all.into_iter().map(|one| (Kind::Subvolume, one.name)).collect())
}

pub(crate) async fn survey(site: &Site, record: &Record) -> Result<Survey> {
    let mut survey = Survey::default();
    let active = stored(site, record).await?.filter(|(found, _)| found.state == State::Active);
    let Some((found, tree)) = active else {
        return Ok(Survey { missing: record.members.len(), ..survey });
    };
    survey.find_lost(record, &points(&tree).await?);
    survey.add(&[&found.name, &found.size.to_string()]);
    tree.control().await?.mkdir_snapshots_max.inspect(|max| survey.add(&[&max.to_string()]));
    found.metadata.iter().for_each(|(key, value)| survey.add(&[key, value]));
    Ok(Survey { name: Some(found.name), ..survey })
}

pub(crate) async fn snapshot(site: &Site, record: &Record, (last, point): Span) -> Result<bool> {
    let (_, tree) = find(site, &record.members[0]).await?;
    // Only two snapshots can be compared, so the new one is taken first, and removed if it is
    // equal.
    let new = tree.create_snapshot(ROOT, &point_name(point)).await?;
    let points = points(&tree).await?;
    let Some(old) = last.and_then(|last| points.get(&twin_of(last)).or(points.get(&last))) else {
        return Ok(true);
    };

    let mut diff = tree.diff(old, &new);
    loop {
        match diff.next().await {
            Ok(Some(changes)) if changes.is_empty() => {}
            Ok(None) => break,
            // What cannot be compared counts as changed.
            _ => return Ok(true),
        }
    }

    let listed: Vec<u64> = record.points.iter().map(|point| point.id).collect();
    prune(site, record, &listed).await.map(|()| false)
}

/// A changed file counts with its whole size.
pub(crate) async fn bytes_between(site: &Site, id: &str, span: Span) -> Result<u64> {
    let (_, tree) = find(site, id).await?;
    let points = points(&tree).await?;
    let (from, to) = ends(&points, span)?;
    let Some(from) = from else { return Ok(to.bytes_used) };
    let (mut diff, mut bytes) = (tree.diff(from, to), 0);
    while let Some(mut changes) = diff.next().await? {
        changes.dedup_by_key(|change| change.ino);
        let files = changes.into_iter().filter(|it| it.data_changed).filter_map(|it| it.after);
        bytes = files.map(|file| file.size).fold(bytes, u64::saturating_add);
    }
    Ok(bytes)
}

async fn set_read_only(site: &Site, tree: &Tree, read_only: bool) -> Result<()> {
    unmounted(site, tree, || tree.set_read_only(read_only)).await
}

pub(crate) async fn seal(site: &Site, record: &Record) -> Result<()> {
    set_read_only(site, &find(site, &record.members[0]).await?.1, true).await
}

/// A sealed subvolume has no readers.
pub(crate) async fn show(_: &Site, _: &Record) -> Result<()> {
    Ok(())
}

pub(crate) async fn unseal(site: &Site, record: &Record) -> Result<()> {
    let Some((found, tree)) = stored(site, record).await? else { return Ok(()) };
    if matches!(found.state, State::Active | State::Trashed) && tree.control().await?.read_only {
        set_read_only(site, &tree, false).await?;
    }
    if record.role() == Role::Discarded && found.state == State::Active {
        let keep = if record.points.is_empty() { Duration::ZERO } else { TRASH_TIME };
        catalogue(site).remove(&by_id(found.id), keep, false).await?;
    }
    Ok(())
}

/// Without a point there is nothing to do: a first copy empties the tree itself.
pub(crate) async fn revert(site: &Site, record: &Record, point: Option<u64>) -> Result<()> {
    let Some((found, tree)) = stored(site, record).await? else { return Ok(()) };
    match (found.state, point) {
        (State::Active, Some(point)) => {
            evict_writer(site, &tree).await?;
            let points = points(&tree).await?;
            let snapshot = points.get(&point).ok_or_else(lost_point)?;

            // The size 0 lifts the quota, which the point may exceed.
            set_size(site, &tree, 0).await?;
            unmounted(site, &tree, || tree.rollback(snapshot.id, true)).await?;
            set_size(site, &tree, size_at(snapshot)).await?;

            if let Some(old) = points.get(&twin_of(point)) {
                tree.remove_snapshot(old.id).await?;
            }
            tree.create_snapshot(ROOT, &point_name(twin_of(point))).await.map(drop)
        }
        (State::Trashed, Some(_)) => {
            let problem = "went to the trash during a transfer: restore it, or purge it";
            Err(record.error(ErrorCode::Busy, problem))
        }
        _ => Ok(()),
    }
}

/// A rollback can leave a subvolume above its size, but no resize can.
fn size_at(point: &Snapshot) -> u64 {
    if point.size == 0 { 0 } else { point.size.max(point.bytes_used) }
}

/// Undoes an administrator's resize of a copy. After half a transfer, [`revert`] does that.
pub(crate) async fn restore_size(site: &Site, record: &Record) -> Result<()> {
    let (_, tree) = find(site, &record.members[0]).await?;
    let points = points(&tree).await?;
    match record.newest_id().and_then(|id| points.get(&id)) {
        Some(point) if record.partial.is_none() => set_size(site, &tree, size_at(point)).await,
        _ => Ok(()),
    }
}

async fn set_size(site: &Site, tree: &Tree, size: u64) -> Result<()> {
    let (all, name) = (catalogue(site), by_id(tree.id()));
    if all.get(&name).await?.size != size {
        all.resize(&name, size).await?;
    }
    Ok(())
}

pub(crate) async fn keep(site: &Site, record: &Record, name: &str) -> Result<()> {
    find(site, &record.members[0]).await?.1.create_snapshot(ROOT, name).await.map(drop)
}

pub(crate) async fn prune(site: &Site, record: &Record, keep: &[u64]) -> Result<()> {
    let Some((_, tree)) = stored(site, record).await? else { return Ok(()) };
    let points = if_found(points(&tree).await)?.unwrap_or_default();
    check_lease(site).await?;

    let is_kept = |id: u64| keep.iter().any(|&point| id == point || id == twin_of(point));
    for (_, snapshot) in points.iter().filter(|(id, _)| !is_kept(**id)) {
        if_found(tree.remove_snapshot(snapshot.id).await)?;
    }
    Ok(())
}

pub(crate) async fn create(transfer: &Transfer<'_>, _: usize) -> Result<Member> {
    let (site, record) = (&transfer.turn.site, &transfer.turn.record);
    let metadata = Metadata::from([(NEW_COPY.into(), record.id.clone())]);
    let new = NewSubvolume { metadata, ..NewSubvolume::default() };
    let found = catalogue(site).create(&transfer.source.name, new).await?;
    if found.metadata.get(NEW_COPY) != Some(&record.id) {
        return Err(record.error(ErrorCode::AlreadyExists, "is the name of another subvolume here"));
    }
    set_read_only(site, &Tree::of_id(site.pool.cluster(), found.id), true).await?;
    Ok(found.id.to_string())
}

pub(crate) async fn describe(transfer: &Transfer<'_>) -> Result<()> {
    let turn = &*transfer.turn;
    let (source, theirs) = turn.remote(find(transfer.peer, &transfer.source.members[0])).await?;
    let (own, tree) = find(&turn.site, &turn.record.members[0]).await?;
    let snapshots_max = turn.remote(theirs.control()).await?.mkdir_snapshots_max;
    if tree.control().await?.mkdir_snapshots_max != snapshots_max {
        tree.limit_snapshots(snapshots_max).await?;
    }
    if own.metadata != source.metadata {
        let mut labels: Metadata =
            own.metadata.into_keys().map(|key| (key, String::new())).collect();
        labels.extend(source.metadata);
        catalogue(&turn.site).set_metadata(&by_id(own.id), labels).await?;
    }
    if own.name == source.name { Ok(()) } else { rename(&turn.site, &tree, &source.name).await }
}

/// Two copies can swap their names, because the first that fails steps aside.
async fn rename(site: &Site, tree: &Tree, name: &str) -> Result<()> {
    let taken = match unmounted(site, tree, || tree.rename(name)).await {
        Err(error) if error.code == ErrorCode::AlreadyExists => error,
        result => return result,
    };
    let holder = Tree::of_id(site.pool.cluster(), catalogue(site).get(name).await?.id);
    if holder.control().await?.read_only {
        let aside = format!("renaming-{}", tree.id());
        unmounted(site, tree, || tree.rename(&aside)).await?;
    }
    Err(taken)
}
