//! Creating, cloning and copying images.

use super::image::Rbd;
use super::options::{Options, new_image};
use super::progress::{Progress, Reporter};
use crate::connection::Connection;
use crate::pointers::{Argument, Ptr, Text};
use crate::rados::{Io, Place};
use nacre_ceph::images::NewImage;
use nacre_ceph::{Error, Result};
use std::sync::Arc;

/// The place of a second context in a call that runs on `connection`.
pub fn place_for(connection: &Connection, io: Io) -> Result<Place> {
    let io = io.get()?;
    if io.connection.fsid != connection.fsid {
        return Err(Error::unsupported("both pools must be in one cluster"));
    }
    io.place()
}

fn with_layout(features: Option<u64>, order: Ptr<i32>, stripes: [u64; 2]) -> Result<NewImage> {
    let (order, [stripe_unit, stripe_count]) =
        (Some(order.get()? as u64), stripes.map(|it| (it != 0).then_some(it)));
    Ok(NewImage { features, order, stripe_unit, stripe_count, ..NewImage::default() })
}

/// Returns the new image's order, as does [`clone`].
fn create(io: Io, name: Text, size: u64, new: NewImage) -> Result<i32> {
    let (io, name) = (io.get()?, name.text()?);
    let config = io.rados.config();
    io.call(async move |pool| Ok(new.create(&config, &pool, &name, size).await? as i32))
}

fn clone(
    from: Io,
    parent: Text,
    snapshot: String,
    io: Io,
    name: Text,
    new: NewImage,
) -> Result<i32> {
    let (io, parent, name) = (io.get()?, parent.text()?, name.text()?);
    let (config, from, to) = (io.rados.config(), place_for(&io.connection, from)?, io.place()?);
    io.connection.call(async move |session| {
        let (from, to) = (from.pool(&session).await?, to.pool(&session).await?);
        Ok(new.clone_from(&config, (&from, &parent, &snapshot), &to, &name).await? as i32)
    })
}

fn copy(
    image: Rbd,
    io: Io,
    name: Text,
    new: NewImage,
    is_deep: bool,
    progress: Progress,
) -> Result<i32> {
    let (image, name) = (image.get()?, name.text()?);
    let (config, to) = (io.get()?.rados.config(), place_for(&image.connection, io)?);
    image.long_call(progress, async move |session, disk, report| {
        new.copy(&config, &disk.view(), (&to.pool(session).await?, &name), is_deep, &report).await
    })
}

export!(
    fn rbd_create(io: Io, name: Text, size: u64, order: Ptr<i32>) -> i32 {
        order.set(create(io, name, size, with_layout(None, order, [0; 2])?)?)
    }

    fn rbd_create2(io: Io, name: Text, size: u64, features: u64, order: Ptr<i32>) -> i32 {
        Ok(rbd_create3(io, name, size, features, order, 0, 0))
    }

    fn rbd_create3(
        io: Io,
        name: Text,
        size: u64,
        features: u64,
        order: Ptr<i32>,
        unit: u64,
        count: u64,
    ) -> i32 {
        order.set(create(io, name, size, with_layout(Some(features), order, [unit, count])?)?)
    }

    fn rbd_create4(io: Io, name: Text, size: u64, options: Options) -> i32 {
        create(io, name, size, new_image(options)?).map(|_| 0)
    }

    fn rbd_clone(
        from: Io,
        parent: Text,
        snapshot: Text,
        io: Io,
        name: Text,
        features: u64,
        order: Ptr<i32>,
    ) -> i32 {
        Ok(rbd_clone2(from, parent, snapshot, io, name, features, order, 0, 0))
    }

    fn rbd_clone2(
        from: Io,
        parent: Text,
        snapshot: Text,
        io: Io,
        name: Text,
        features: u64,
        order: Ptr<i32>,
        unit: u64,
        count: i32,
    ) -> i32 {
        let new = with_layout(Some(features), order, [unit, count as u64])?;
        order.set(clone(from, parent, snapshot.text()?, io, name, new)?)
    }

    fn rbd_clone3(
        from: Io,
        parent: Text,
        snapshot: Text,
        io: Io,
        name: Text,
        options: Options,
    ) -> i32 {
        clone(from, parent, snapshot.text()?, io, name, new_image(options)?).map(|_| 0)
    }

    fn rbd_clone4(
        from: Io,
        parent: Text,
        snapshot: u64,
        io: Io,
        name: Text,
        options: Options,
    ) -> i32 {
        let info =
            from.get()?.call(async move |pool| Ok(pool.image_info(&parent.text()?).await?))?;
        let snapshot =
            info.snapshots.into_iter().find(|one| one.id == snapshot).ok_or(libc::ENOENT)?;
        clone(from, parent, snapshot.name, io, name, new_image(options)?).map(|_| 0)
    }

    fn rbd_copy(image: Rbd, io: Io, name: Text) -> i32 {
        Ok(rbd_copy_with_progress(image, io, name, None, Ptr::NULL))
    }

    fn rbd_copy2(image: Rbd, target: Rbd) -> i32 {
        Ok(rbd_copy_with_progress2(image, target, None, Ptr::NULL))
    }

    fn rbd_copy3(image: Rbd, io: Io, name: Text, options: Options) -> i32 {
        Ok(rbd_copy_with_progress3(image, io, name, options, None, Ptr::NULL))
    }

    // The size of holes that follows is a hint. A copy has exactly the holes of its source.
    fn rbd_copy4(image: Rbd, io: Io, name: Text, options: Options) -> i32 {
        Ok(rbd_copy3(image, io, name, options))
    }

    fn rbd_copy_with_progress(
        image: Rbd,
        io: Io,
        name: Text,
        callback: Reporter,
        argument: Argument,
    ) -> i32 {
        copy(image, io, name, NewImage::default(), false, Progress::new(callback, argument))
    }

    fn rbd_copy_with_progress2(
        image: Rbd,
        target: Rbd,
        callback: Reporter,
        argument: Argument,
    ) -> i32 {
        let (image, target) = (image.get()?, target.get()?);
        if !Arc::ptr_eq(&image.connection, &target.connection) {
            return Err(Error::unsupported("both images must be open on one connection"));
        }
        let (key, progress) = (target.key, Progress::new(callback, argument).uninterruptible());
        image.long_call(progress, async move |session, source, report| {
            let target = session.get(key)?;
            target.flush().await?;
            Ok(target
                .disk
                .writing(async |image| image.copy_from(&source.view(), &report).await)
                .await?)
        })
    }

    fn rbd_copy_with_progress3(
        image: Rbd,
        io: Io,
        name: Text,
        options: Options,
        callback: Reporter,
        argument: Argument,
    ) -> i32 {
        copy(image, io, name, new_image(options)?, false, Progress::new(callback, argument))
    }

    fn rbd_copy_with_progress4(
        image: Rbd,
        io: Io,
        name: Text,
        options: Options,
        callback: Reporter,
        argument: Argument,
    ) -> i32 {
        Ok(rbd_copy_with_progress3(image, io, name, options, callback, argument))
    }

    fn rbd_deep_copy(image: Rbd, io: Io, name: Text, options: Options) -> i32 {
        Ok(rbd_deep_copy_with_progress(image, io, name, options, None, Ptr::NULL))
    }

    fn rbd_deep_copy_with_progress(
        image: Rbd,
        io: Io,
        name: Text,
        options: Options,
        callback: Reporter,
        argument: Argument,
    ) -> i32 {
        copy(image, io, name, new_image(options)?, true, Progress::new(callback, argument))
    }
);
