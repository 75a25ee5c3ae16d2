//! Consistency groups.

use super::create::place_for;
use super::image::Rbd;
use super::lists::{cleanup, clear, entry, sized};
use super::pool::long_call;
use super::progress::{Progress, Reporter};
use super::snapshots::{by_id, check_create_flags};
use crate::pointers::{Argument, Buffer, Ptr, Text};
use crate::rados::Io;
use nacre_ceph::Result;
use nacre_ceph::images::open_options;
use nacre_client::Pool;
use nacre_client::image::{Group, GroupSnapshot};

entry!(Membership { name: Text, pool: i64 } frees name);
entry!(Member { name: Text, pool: i64, state: i32 } frees name);
entry!(Listed { name: Text, is_complete: i32 } frees name);
entry!(Part { pool: i64, group: Text, snapshot: Text } frees group snapshot);

fn call<T: Send + 'static>(
    io: Io,
    group: Text,
    work: impl AsyncFnOnce(Group) -> nacre_client::Result<T> + Send + 'static,
) -> Result<T> {
    io.get()?.call(async move |pool| Ok(work(pool.image_group(&group.text()?)).await?))
}

fn change_member(
    (io, group): (Io, Text),
    (of, image): (Io, Text),
    work: impl AsyncFnOnce(Group, Pool, String) -> nacre_client::Result<()> + Send + 'static,
) -> Result<i32> {
    let io = io.get()?;
    let (own, other) = (io.place()?, place_for(&io.connection, of)?);
    io.connection.call(async move |session| {
        let group = own.pool(&session).await?.image_group(&group.text()?);
        Ok(work(group, other.pool(&session).await?, image.text()?).await.map(|()| 0)?)
    })
}

/// The pool, name and snapshots of an image's group. Without a group, the pool is -1.
fn group_of(image: Rbd) -> Result<(i64, String, Vec<GroupSnapshot>)> {
    image.get()?.view(async |image| match image.pool().group_of(&image.reload().await?).await? {
        Some(group) => {
            Ok((group.pool().id().0.into(), group.name().into(), group.snapshots().await?))
        }
        None => Ok((-1, String::new(), Vec::new())),
    })
}

export!(
    fn rbd_group_create(io: Io, group: Text) -> i32 {
        call(io, group, async |group| group.create().await.map(|()| 0))
    }

    fn rbd_group_remove(io: Io, group: Text) -> i32 {
        call(io, group, async |group| {
            nacre_client::if_found(group.remove(&open_options()).await).map(|_| 0)
        })
    }

    fn rbd_group_rename(io: Io, group: Text, to: Text) -> i32 {
        let to = to.text()?;
        call(io, group, async move |group| group.rename(&to).await.map(|()| 0))
    }

    fn rbd_group_list(io: Io, names: Buffer, room: Ptr<usize>) -> i32 {
        names.fill_texts(room, io.get()?.call(async |pool| Ok(pool.image_groups().await?))?)
    }

    fn rbd_group_get_id(io: Io, group: Text, id: Buffer, room: Ptr<usize>) -> i32 {
        id.fill_texts(room, [call(io, group, async |group| group.id().await)?]).map(|_| 0)
    }

    fn rbd_get_group(image: Rbd, entry: Ptr<Membership>, size: usize) -> i32 {
        let (pool, name, _) = group_of(image)?;
        sized(entry, size)?.required()?.set(Membership { name: Text::new(&name), pool })
    }

    fn rbd_group_info_cleanup(entry: Ptr<Membership>, size: usize) -> i32 {
        cleanup(sized(entry, size)?, 1).map(|()| 0)
    }

    fn rbd_group_image_add(io: Io, group: Text, of: Io, image: Text) -> i32 {
        change_member((io, group), (of, image), async |group, pool, name| {
            group.add_image(&pool, &name).await
        })
    }

    fn rbd_group_image_remove(io: Io, group: Text, of: Io, image: Text) -> i32 {
        change_member((io, group), (of, image), async |group, pool, name| {
            group.remove_image(&pool, &pool.image_id(&name).await?, &open_options()).await
        })
    }

    fn rbd_group_image_remove_by_id(io: Io, group: Text, of: Io, id: Text) -> i32 {
        change_member((io, group), (of, id), async |group, pool, id| {
            group.remove_image(&pool, &id, &open_options()).await
        })
    }

    fn rbd_group_image_list(
        io: Io,
        group: Text,
        array: Ptr<Member>,
        size: usize,
        room: Ptr<usize>,
    ) -> i32 {
        clear(sized(array, size)?, room.get()?)?;
        let all: Vec<(i64, String)> = call(io, group, async |group| {
            Ok(group
                .images()
                .await?
                .into_iter()
                .map(|(pool, image)| (pool.id().0.into(), image.name))
                .collect())
        })?;
        array
            .fill(
                room,
                all.into_iter().map(|(pool, name)| Member {
                    name: Text::new(&name),
                    pool,
                    state: 0,
                }),
            )
            .map(|_| 0)
    }

    fn rbd_group_image_list_cleanup(array: Ptr<Member>, size: usize, count: usize) -> i32 {
        cleanup(sized(array, size)?, count).map(|()| 0)
    }

    fn rbd_group_snap_create(io: Io, group: Text, name: Text) -> i32 {
        let name = name.text()?;
        call(io, group, async move |group| {
            group.create_snapshot(&name, &open_options()).await.map(|()| 0)
        })
    }

    fn rbd_group_snap_create2(io: Io, group: Text, name: Text, flags: u32) -> i32 {
        check_create_flags(flags).map(|()| rbd_group_snap_create(io, group, name))
    }

    fn rbd_group_snap_remove(io: Io, group: Text, name: Text) -> i32 {
        let name = name.text()?;
        call(io, group, async move |group| {
            group.remove_snapshot(&name, &open_options()).await.map(|()| 0)
        })
    }

    fn rbd_group_snap_rename(io: Io, group: Text, from: Text, to: Text) -> i32 {
        let (from, to) = (from.text()?, to.text()?);
        call(io, group, async move |group| group.rename_snapshot(&from, &to).await.map(|()| 0))
    }

    fn rbd_group_snap_rollback(io: Io, group: Text, name: Text) -> i32 {
        Ok(rbd_group_snap_rollback_with_progress(io, group, name, None, Ptr::NULL))
    }

    fn rbd_group_snap_rollback_with_progress(
        io: Io,
        group: Text,
        name: Text,
        callback: Reporter,
        argument: Argument,
    ) -> i32 {
        let (group, name) = (group.text()?, name.text()?);
        long_call(io, Progress::new(callback, argument), async move |pool, _| {
            Ok(pool.image_group(&group).rollback(&name, &open_options()).await?)
        })
    }

    fn rbd_group_snap_list(
        io: Io,
        group: Text,
        array: Ptr<Listed>,
        size: usize,
        room: Ptr<usize>,
    ) -> i32 {
        clear(sized(array, size)?, room.get()?)?;
        let all = call(io, group, async |group| group.snapshots().await)?;
        array
            .fill(
                room,
                all.iter().map(|one| Listed {
                    name: Text::new(&one.name),
                    is_complete: one.is_complete.into(),
                }),
            )
            .map(|_| 0)
    }

    fn rbd_group_snap_list_cleanup(array: Ptr<Listed>, size: usize, count: usize) -> i32 {
        cleanup(sized(array, size)?, count).map(|()| 0)
    }

    fn rbd_snap_get_group_namespace(image: Rbd, id: u64, entry: Ptr<Part>, size: usize) -> i32 {
        let (part, (pool, group, all)) = (by_id(image, id)?, group_of(image)?);
        let whole = all.iter().find(|one| one.image_snapshot == part.name).ok_or(libc::EINVAL)?;
        sized(entry, size)?.required()?.set(Part {
            pool,
            group: Text::new(&group),
            snapshot: Text::new(&whole.name),
        })
    }

    fn rbd_snap_group_namespace_cleanup(entry: Ptr<Part>, size: usize) -> i32 {
        cleanup(sized(entry, size)?, 1).map(|()| 0)
    }
);
