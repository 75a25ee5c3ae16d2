//! The steps of the protocol for images and groups. Each can be repeated.

mod receive;

pub(crate) use receive::{create, describe, receive};

use crate::follow::TRASH_TIME;
use crate::record::{Kind, Member, Record, Role};
use crate::site::{Named, Site, Span, Survey, ends};
use nacre_client::image::mirror::{self, Delta, Seal, concurrently, inspect, point_name};
use nacre_client::image::{ImageInfo, OWNER_LEASE, Ownership, snapshot_together};
use nacre_client::{ErrorCode, Image, OpError, OpenOptions, Result, if_found};
use std::collections::BTreeSet;

/// Objects that are worked on at once. Each takes at least two round trips to the peer.
const WINDOW: usize = 128;

fn seal_of(record: &Record, index: usize) -> Seal {
    Seal { member: format!("{}.{index}", record.id), point: record.newest_id() }
}

/// An opening without ownership needs no closing.
async fn open(site: &Site, id: &str) -> Result<Image> {
    Box::pin(mirror::open(&site.pool, id, site.options.clone())).await
}

/// Owning a sealed image fences an earlier transfer, whose writes may still be on their way.
async fn own_sealed(site: &Site, id: &str) -> Result<Image> {
    let (owner, wait) = (Some(Ownership::Alone), OWNER_LEASE + OWNER_LEASE / 4);
    Box::pin(mirror::open(&site.pool, id, OpenOptions { owner, wait, ..site.options.clone() }))
        .await
}

/// The members that are not removed. Those in the trash count.
async fn stored<'a>(site: &Site, record: &'a Record) -> Result<Vec<&'a Member>> {
    let look = async |id: &'a Member| if_found(inspect(&site.pool, id).await.map(|_| id));
    Ok(concurrently(&record.members, WINDOW, look).await?.into_iter().flatten().collect())
}

pub(crate) async fn resolve(site: &Site, kind: Kind, name: &str) -> Result<Vec<Member>> {
    if kind != Kind::Group {
        return Ok(vec![site.pool.image_id(name).await?]);
    }
    let images = site.pool.image_group(name).images().await?;
    if images.is_empty() || images.iter().any(|(pool, _)| !pool.is_same_place(&site.pool)) {
        let text = format!("group '{name}' must have images, all in its own pool and namespace");
        return Err(OpError::new(ErrorCode::NotFound, text));
    }
    Ok(images.into_iter().map(|(_, image)| image.id).collect())
}

/// A restore fills an image under a temporary name.
fn is_staged(info: &ImageInfo) -> bool {
    info.incomplete || info.name.strip_prefix(".restoring.").is_some_and(|rest| rest.len() == 64)
}

pub(crate) async fn is_unfinished(site: &Site, id: &str) -> Result<bool> {
    let image = inspect(&site.pool, id).await?;
    Ok(is_staged(&image.info) || image.seal.is_some())
}

pub(crate) async fn unmirrored(site: &Site, mirrored: &BTreeSet<&Member>) -> Result<Named> {
    let mut found = Vec::new();
    let mut images = site.pool.image_names().await?;
    images.retain(|id, _| !mirrored.contains(id));
    if images.is_empty() {
        return Ok(found);
    }

    // A group counts only if none of its images is mirrored, and then stands for all of them.
    for name in site.pool.image_groups().await? {
        let members = if_found(resolve(site, Kind::Group, &name).await)?;
        if let Some(members) = members.filter(|all| all.iter().all(|id| images.contains_key(id))) {
            images.retain(|id, _| !members.contains(id));
            found.push((Kind::Group, name));
        }
    }

    for name in images.into_values() {
        let info = if_found(site.pool.image_info(&name).await)?;
        found.extend(info.filter(|it| !is_staged(it) && !it.removing).map(|_| (Kind::Image, name)));
    }
    Ok(found)
}

pub(crate) async fn survey(site: &Site, record: &Record) -> Result<Survey> {
    let mut survey = Survey::default();
    let mut last = None;
    for id in &record.members {
        let is_named = if_found(site.pool.image_of_id(id).await)?.is_some();
        let Some(image) = if_found(inspect(&site.pool, id).await)?.filter(|_| is_named) else {
            survey.missing += 1;
            continue;
        };
        survey.find_lost(record, &image.points);

        // The digest covers all that a copy must repeat besides the data.
        let info: &ImageInfo = last.insert(image.info);
        survey.add(&[&info.name, &info.size.to_string()]);
        for one in info.snapshots.iter().filter(|one| mirror::is_mirrored(one)) {
            survey.add(&[&one.name, &one.id.to_string(), &info.is_protected(one).to_string()]);
        }
        let labels = site.pool.image_labels(id).all().await?;
        let metadata = info.metadata.iter().filter(|(key, _)| mirror::is_mirrored_key(key));
        metadata.chain(&labels).for_each(|(key, value)| survey.add(&[key, value]));
    }

    let name = match last {
        Some(info) if record.kind() == Kind::Group => group_name(site, record, &info).await?,
        last => last.map(|info| info.name),
    };
    survey.add(name.as_deref().as_slice());
    Ok(Survey { name, ..survey })
}

/// The name of the group that has exactly the record's members.
async fn group_name(site: &Site, record: &Record, member: &ImageInfo) -> Result<Option<String>> {
    let Some(group) = site.pool.group_of(member).await? else { return Ok(None) };
    let ids = if_found(resolve(site, Kind::Group, group.name()).await)?.unwrap_or_default();
    let is_same = BTreeSet::from_iter(&ids) == BTreeSet::from_iter(&record.members);
    Ok(is_same.then(|| group.name().into()))
}

/// Whether any member's head differs from a point.
async fn has_changed(site: &Site, record: &Record, point: u64) -> Result<bool> {
    enum Stop {
        Changed,
        Failed(OpError),
    }

    for id in &record.members {
        let image = inspect(&site.pool, id).await?;
        let point = image.points.get(&point).filter(|point| point.size == image.info.size);
        let Some(point) = point else { return Ok(true) };
        let delta = Delta::new(&site.pool, id, Some(point), None).await?;

        // The first difference ends the search, as an error would.
        let look = async |object| match delta.ranges(object).await {
            Ok(ranges) if ranges.is_empty() => Ok(()),
            Ok(_) => Err(Stop::Changed),
            Err(error) => Err(Stop::Failed(error)),
        };
        match concurrently(delta.objects(0), 16, look).await {
            Ok(_) => {}
            Err(Stop::Changed) => return Ok(true),
            Err(Stop::Failed(error)) => return Err(error),
        }
        delta.verify().await?;
    }
    Ok(false)
}

pub(crate) async fn bytes_between(site: &Site, id: &str, span: Span) -> Result<u64> {
    let points = inspect(&site.pool, id).await?.points;
    let (from, to) = ends(&points, span)?;
    let delta = Delta::new(&site.pool, id, from, Some(to)).await?;
    let count = async |object| -> Result<u64> {
        Ok(delta.ranges(object).await?.iter().map(|range| range.end - range.start).sum())
    };
    Ok(concurrently(delta.objects(0), WINDOW, count).await?.iter().sum())
}

/// Takes the snapshots of a point. Returns false instead if the data is still that of `last`.
pub(crate) async fn snapshot(site: &Site, record: &Record, (last, point): Span) -> Result<bool> {
    if let Some(last) = last
        && !has_changed(site, record, last).await?
    {
        return Ok(false);
    }
    let mut parts = Vec::new();
    for id in &record.members {
        parts.push((open(site, id).await?, point_name(point)));
    }
    match &parts[..] {
        [(image, name)] => image.create_snapshot(name).await.map(|_| true),
        parts => snapshot_together(parts).await.map(|_| true),
    }
}

/// Seals none unless all are unused.
pub(crate) async fn seal(site: &Site, record: &Record) -> Result<()> {
    let options = OpenOptions { owner: Some(Ownership::Alone), ..site.options.clone() };
    let mut owned = Vec::new();
    let work = async {
        for id in &record.members {
            let image = mirror::open(&site.pool, id, options.clone()).await?;
            owned.push(image.clone());
            image.check_no_readers(options.wait).await?;
        }
        show(site, record).await?;
        // A client that opened an image in between learns of the seal, and ends its writes.
        for image in &owned {
            image.check_no_readers(options.wait).await?;
        }
        Ok(())
    };

    // The images are released whether or not that has succeeded.
    let mut result = work.await;
    for image in owned {
        result = result.and(image.close().await);
    }
    result
}

/// Makes new readers see the newest point.
pub(crate) async fn show(site: &Site, record: &Record) -> Result<()> {
    for (index, id) in record.members.iter().enumerate() {
        if_found(mirror::set_seal(&site.pool, id, Some(seal_of(record, index))).await)?;
    }
    Ok(())
}

/// Removes the seals. A discarded copy goes to the trash first, so that no client can write to it.
pub(crate) async fn unseal(site: &Site, record: &Record) -> Result<()> {
    let pool = &site.pool;
    let is_discarded = record.role() == Role::Discarded;
    for id in stored(site, record).await? {
        // An image without a seal was restored by a user after an earlier attempt.
        if is_discarded
            && inspect(pool, id).await?.seal.is_some()
            && let Some(image) = if_found(pool.image_of_id(id).await)?
        {
            // The group goes with its last image.
            if let Some(group) = pool.group_of(&image).await?
                && record.kind() == Kind::Group
                && group.images().await?.len() == 1
            {
                group.remove(&site.options).await?;
            }
            // Protection would keep it in the trash for ever.
            for snapshot in image.snapshots.iter().filter(|one| image.is_protected(one)) {
                open(site, id).await?.set_protected(&snapshot.name, false).await?;
            }
            pool.trash_image(&image.name, TRASH_TIME, &site.options).await?;
        }
        mirror::set_seal(pool, id, None).await?;
    }
    Ok(())
}

/// Sets the heads of sealed members to a point, or empties them.
pub(crate) async fn revert(site: &Site, record: &Record, point: Option<u64>) -> Result<()> {
    for id in stored(site, record).await? {
        let image = own_sealed(site, id).await?;
        let reverted = match point {
            Some(point) => image.rollback(&point_name(point)).await,
            None => image.resize(0).await,
        };
        reverted.and(image.close().await)?;
    }
    Ok(())
}

/// Takes an ordinary snapshot of sealed members.
pub(crate) async fn keep(site: &Site, record: &Record, name: &str) -> Result<()> {
    for id in &record.members {
        let now_ms = site.pool.cluster().wall_ms();
        mirror::record_snapshot(&open(site, id).await?, name, now_ms).await?;
    }
    Ok(())
}

pub(crate) async fn prune(site: &Site, record: &Record, keep: &[u64]) -> Result<()> {
    for id in stored(site, record).await? {
        mirror::prune(&open(site, id).await?, keep, !record.is_leaving()).await?;
    }
    Ok(())
}
