//! Creates and changes a sealed image. Whatever describes the source is a peer's claim.

use super::{Seal, is_mirrored, is_mirrored_key};
use crate::image::header::{Fields, Header, SnapshotRecord};
use crate::image::layout::Layout;
use crate::image::{Group, Image, ImageInfo, Labels, Snapshot, check_name, directory, protection};
use crate::{ObjectRequest, Pool, Result, if_found};
use bytes::Bytes;
use std::ops::Range;

/// Creates an empty copy, or finds the one that an earlier call created. Returns its ID, which is
/// the source's if that is free: Kubernetes finds a volume by it.
pub async fn create_copy(pool: &Pool, source: &ImageInfo, seal: Seal) -> Result<String> {
    let ImageInfo { name, order, created_ms, mut id, .. } = source.clone();
    check_name("image", &name)?;
    Layout::new(order)?;

    // An earlier call may have finished. Its image has this very seal.
    let is_ours = |header: &Header| header.fields.seal.as_ref() == Some(&seal);
    match if_found(directory::find(pool, &name).await)? {
        Some((id, header)) if is_ours(&header) => return Ok(id),
        Some((id, _)) => directory::must_be_free(pool, &name, Some(&id)).await?,
        None => {}
    }

    // It may also have died between creating the header and entering the name.
    let found = if_found(Header::read(pool, &id).await)?;
    let is_named = |header: &Header| header.fields.name == name;
    if !found.as_ref().is_some_and(|header| is_ours(header) && is_named(header)) {
        if found.is_some() || crate::image::migrate::exists(pool, &id).await? {
            id = format!("{:016x}", pool.cluster().random());
        }
        let seal = Some(seal);
        let fields = Fields { name: name.clone(), order, created_ms, seal, ..Fields::default() };
        Header::new(fields).create(pool, &id).await?;
    }
    directory::insert(pool, &name, &id).await.map(|()| id)
}

/// Stores what [`Delta::read`](super::Delta::read) returned. Zeroes become holes.
pub async fn write_ranges(
    image: &Image,
    object: u64,
    ranges: &[Range<u64>],
    parts: Vec<Bytes>,
) -> Result<()> {
    let start = object.saturating_mul(image.object_bytes());
    let mut request = ObjectRequest::new();
    for (range, mut part) in ranges.iter().zip(parts) {
        image.check_range(start, range.end)?;

        // The range is data up to the end of the part, and a hole from there on.
        part.truncate(if is_zero(&part) { 0 } else { (range.end - range.start) as usize });
        let hole = range.start + part.len() as u64;
        image.discard(start + hole, range.end - hole).await?;
        if !part.is_empty() {
            request = request.write(range.start, part);
        }
    }
    if !request.is_empty() {
        image.data().object(object).run(request).await?;
    }
    Ok(())
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(4096).all(|block| *block == [0; 4096][..block.len()])
}

/// Takes a snapshot unless it exists. No writer needs to be notified.
pub async fn record_snapshot(image: &Image, name: &str, created_ms: u64) -> Result<()> {
    check_name("snapshot", name)?;
    if image.inner.state.borrow().header.must_lack_snapshot(name).is_err() {
        return Ok(());
    }
    let entered = image.change_numbered(|header, number| {
        header.must_lack_snapshot(name).and(header.must_have_room(1))?;
        let (size, rollbacks) = (header.fields.size, header.fields.rollbacks.clone());
        let record =
            SnapshotRecord { name: name.into(), size, created_ms, rollbacks, ..Default::default() };
        header.snaps.insert(number, record);
        Ok(())
    });
    entered.await.map(drop)
}

/// Removes the users' snapshots that the source lacks. With `keep`, it renames them instead.
pub async fn retire_snapshots(image: &Image, source: &ImageInfo, keep: bool) -> Result<()> {
    let is_there =
        |own: &Snapshot| source.snapshot(&own.name).is_ok_and(|it| it.created_ms == own.created_ms);
    for old in image.snapshots().iter().filter(|own| is_mirrored(own) && !is_there(own)) {
        let unprotect = &mut |header: &mut Header| {
            header.fields.metadata.remove(&protection::key(old.id));
            Ok(())
        };
        image.change(unprotect).await?;
        if keep {
            let name = format!("{}{}-{}", super::KEPT, old.id, crate::image::shortened(&old.name));
            image.rename_snapshot(&old.name, &name).await?;
        } else {
            image.remove_snapshot(&old.name).await?;
        }
    }
    Ok(())
}

/// Like [`Pool::rename_image`], past the seal.
pub async fn rename(pool: &Pool, id: &str, from: &str, to: &str) -> Result<()> {
    check_name("image", to)?;
    pool.rename_found(id, from, to, |_| Ok(())).await
}

/// Like [`Group::rename`], past the seal.
pub async fn rename_group(group: &Group, to: &str) -> Result<()> {
    group.pool().image_group(to).enter(Some(group)).await
}

/// Like [`Pool::image_labels`], past the seal.
pub fn labels(pool: &Pool, id: &str) -> Labels {
    pool.image_labels(id).past_seal()
}

/// Gives a copy the source's metadata, and the protection of its snapshots.
pub async fn describe(pool: &Pool, id: &str, source: &ImageInfo) -> Result<()> {
    let update = Header::update(pool, id, |header| {
        let (snapshots, metadata) = (header.snapshots(), &mut header.fields.metadata);
        metadata.retain(|key, _| !is_mirrored_key(key));
        metadata.extend(source.metadata.clone().into_iter().filter(|it| is_mirrored_key(&it.0)));
        // It allows the CSI driver to format the image, and is about the head, not the point.
        metadata.remove("volume.state");
        for own in snapshots.iter().filter(|own| is_mirrored(own)) {
            metadata.remove(&protection::key(own.id));
            if source.snapshot(&own.name).is_ok_and(|original| source.is_protected(original)) {
                metadata.insert(protection::key(own.id), String::new());
            }
        }
        Ok(())
    });
    update.await.map(drop)
}
