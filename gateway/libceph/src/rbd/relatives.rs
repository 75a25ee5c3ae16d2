//! The parent and the children of an open image.

use super::image::Rbd;
use super::lists::{cleanup, clear, entry};
use crate::pointers::{Buffer, Ptr, Text};
use nacre_ceph::Result;
use nacre_client::image::Relative;

entry!(Linked { pool_id: i64, pool: Text, namespace: Text, id: Text, name: Text, is_trashed: bool }
    frees pool namespace id name);
entry!(Child { pool: Text, name: Text, id: Text, is_trashed: bool } frees pool name id);
entry!(ParentSnapshot { id: u64, kind: i32, name: Text } frees name);

/// A [`Relative`] that can leave the connection's thread.
struct Found {
    pool_id: i64,
    pool: String,
    namespace: String,
    id: String,
    name: String,
    is_trashed: bool,
    snapshot: (u64, String),
}

impl Found {
    fn new(Relative { pool, id, name, is_trashed, snapshot, .. }: Relative) -> Found {
        let (pool_id, namespace) = (pool.id().0.into(), pool.namespace().into());
        Found { pool_id, pool: pool.name().into(), namespace, id, name, is_trashed, snapshot }
    }

    fn linked(&self) -> Linked {
        let [pool, namespace, id, name] =
            [&self.pool, &self.namespace, &self.id, &self.name].map(|it| Text::new(it));
        Linked { pool_id: self.pool_id, pool, namespace, id, name, is_trashed: self.is_trashed }
    }

    fn child(&self) -> Child {
        let [pool, id, name] = [&self.pool, &self.id, &self.name].map(|it| Text::new(it));
        Child { pool, id, name, is_trashed: self.is_trashed }
    }
}

fn parent(image: Rbd) -> Result<Found> {
    image.get()?.view(async |image| {
        Ok(Found::new(image.pool().image_parent(&image.info()).await?.ok_or(libc::ENOENT)?))
    })
}

fn children(image: Rbd, with_descendants: bool) -> Result<Vec<Found>> {
    image.get()?.view(async move |image| {
        let mut all =
            image.pool().image_children(image.id(), image.snapshot().map(|one| one.id)).await?;
        let mut next = 0;
        while let Some(child) = all.get(next).filter(|_| with_descendants).cloned() {
            all.extend(child.pool.image_children(&child.id, None).await?);
            next += 1;
        }
        Ok(all.into_iter().map(Found::new).collect())
    })
}

export!(
    fn rbd_get_parent(image: Rbd, linked: Ptr<Linked>, snapshot: Ptr<ParentSnapshot>) -> i32 {
        let (found, linked, snapshot) = (parent(image)?, linked.required()?, snapshot.required()?);
        linked.set(found.linked())?;
        snapshot.set(ParentSnapshot {
            id: found.snapshot.0,
            kind: 0,
            name: Text::new(&found.snapshot.1),
        })
    }

    fn rbd_get_parent_info(
        image: Rbd,
        pool: Buffer,
        pool_room: usize,
        name: Buffer,
        name_room: usize,
        snapshot: Buffer,
        snapshot_room: usize,
    ) -> i32 {
        Ok(rbd_get_parent_info2(
            image,
            pool,
            pool_room,
            name,
            name_room,
            Ptr::NULL,
            0,
            snapshot,
            snapshot_room,
        ))
    }

    fn rbd_get_parent_info2(
        image: Rbd,
        pool: Buffer,
        pool_room: usize,
        name: Buffer,
        name_room: usize,
        id: Buffer,
        id_room: usize,
        snapshot: Buffer,
        snapshot_room: usize,
    ) -> i32 {
        let found = parent(image)?;
        let buffers =
            [(pool, pool_room), (name, name_room), (id, id_room), (snapshot, snapshot_room)];
        for ((buffer, room), text) in
            buffers.into_iter().zip([found.pool, found.name, found.id, found.snapshot.1])
        {
            if !buffer.is_null() {
                buffer.put_text(room, &text)?;
            }
        }
        Ok(0)
    }

    fn rbd_list_children(
        image: Rbd,
        pools: Buffer,
        pools_room: Ptr<usize>,
        names: Buffer,
        names_room: Ptr<usize>,
    ) -> isize {
        let mut all = children(image, false)?;
        all.retain(|child| !child.is_trashed);
        let pools = pools.fill_texts(pools_room, all.iter().map(|child| &child.pool));
        pools.and(names.fill_texts(names_room, all.iter().map(|child| &child.name)))?;
        Ok(all.len() as isize)
    }

    fn rbd_list_children2(image: Rbd, array: Ptr<Child>, room: Ptr<i32>) -> i32 {
        clear(array, room.get()?)?;
        array.fill(room, children(image, false)?.iter().map(Found::child))
    }

    fn rbd_list_children3(image: Rbd, array: Ptr<Linked>, room: Ptr<usize>) -> i32 {
        clear(array, room.get()?)?;
        array.fill(room, children(image, false)?.iter().map(Found::linked)).map(|_| 0)
    }

    fn rbd_list_descendants(image: Rbd, array: Ptr<Linked>, room: Ptr<usize>) -> i32 {
        clear(array, room.get()?)?;
        array.fill(room, children(image, true)?.iter().map(Found::linked)).map(|_| 0)
    }

    fn rbd_linked_image_spec_cleanup(entry: Ptr<Linked>) {
        cleanup(entry, 1)
    }

    fn rbd_linked_image_spec_list_cleanup(array: Ptr<Linked>, count: usize) {
        cleanup(array, count)
    }

    fn rbd_snap_spec_cleanup(entry: Ptr<ParentSnapshot>) {
        cleanup(entry, 1)
    }

    fn rbd_list_child_cleanup(entry: Ptr<Child>) {
        cleanup(entry, 1)
    }

    fn rbd_list_children_cleanup(array: Ptr<Child>, count: usize) {
        cleanup(array, count)
    }
);
