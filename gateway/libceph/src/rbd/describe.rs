//! What an open image is.

use super::image::Rbd;
use super::lists::{cleanup, clear, entry};
use crate::pointers::{Buffer, Ptr, Text};
use libc::timespec;
use nacre_ceph::images::{self, features};

const CLONE_PARENT: u64 = 1;
const CLONE_CHILD: u64 = 2;
const GROUP: u64 = 4;

#[repr(C)]
pub struct Stat {
    size: u64,
    object_bytes: u64,
    objects: u64,
    order: i32,
    block_name_prefix: [u8; 24],
    parent_pool: i64,
    parent_name: [u8; 96],
}

entry!(Watcher { address: Text, id: i64, cookie: u64 } frees address);

pub fn time_of(ms: u64) -> timespec {
    timespec { tv_sec: (ms / 1000) as i64, tv_nsec: (ms % 1000 * 1_000_000) as i64 }
}

export!(
    fn rbd_version(major: Ptr<i32>, minor: Ptr<i32>, extra: Ptr<i32>) {
        [(major, 1), (minor, 17), (extra, 0)].into_iter().for_each(|(out, value)| out.offer(value));
        Ok(())
    }

    // Ceph does not look at the size that follows, and some programs pass a wrong one.
    fn rbd_stat(image: Rbd, stat: Ptr<Stat>) -> i32 {
        let (info, mut block_name_prefix) = (image.get()?.info()?, [0; 24]);
        block_name_prefix[..23]
            .iter_mut()
            .zip(info.family.bytes())
            .for_each(|(to, from)| *to = from);
        stat.set(Stat {
            size: info.size,
            object_bytes: info.object_bytes,
            objects: info.size.div_ceil(info.object_bytes),
            order: info.order as i32,
            block_name_prefix,
            parent_pool: -1,
            parent_name: [0; 96],
        })
    }

    fn rbd_get_size(image: Rbd, size: Ptr<u64>) -> i32 {
        size.set(image.get()?.view(async |image| Ok(image.size()))?)
    }

    fn rbd_get_features(image: Rbd, bits: Ptr<u64>) -> i32 {
        bits.set(image.get()?.view(async |image| Ok(features::of_image(&image)))?)
    }

    fn rbd_get_op_features(image: Rbd, bits: Ptr<u64>) -> i32 {
        bits.set(image.get()?.view(async |image| {
            let info = image.reload().await?;
            let has_clones = info.snapshots.iter().any(|snapshot| !snapshot.clones.is_empty());
            Ok(u64::from(has_clones) * CLONE_PARENT
                + u64::from(info.parent.is_some()) * CLONE_CHILD
                + u64::from(image.pool().group_of(&info).await?.is_some()) * GROUP)
        })?)
    }

    fn rbd_get_old_format(image: Rbd, is_old: Ptr<u8>) -> i32 {
        image.get().and_then(|_| is_old.set(0))
    }

    // Both flags say that an object map is out of date.
    fn rbd_get_flags(image: Rbd, flags: Ptr<u64>) -> i32 {
        image.get().and_then(|_| flags.set(0))
    }

    fn rbd_get_stripe_unit(image: Rbd, unit: Ptr<u64>) -> i32 {
        unit.set(image.get()?.info()?.object_bytes)
    }

    fn rbd_get_stripe_count(image: Rbd, count: Ptr<u64>) -> i32 {
        image.get().and_then(|_| count.set(1))
    }

    fn rbd_get_create_timestamp(image: Rbd, time: Ptr<timespec>) -> i32 {
        time.set(time_of(image.get()?.info()?.created_ms))
    }

    fn rbd_get_overlap(image: Rbd, bytes: Ptr<u64>) -> i32 {
        bytes.set(image.get()?.view(async |image| images::overlap(&image).await)?)
    }

    fn rbd_get_name(image: Rbd, name: Buffer, room: Ptr<usize>) -> i32 {
        name.fill_texts(room, [image.get()?.view(async |image| Ok(image.reload().await?.name))?])
            .map(|_| 0)
    }

    fn rbd_get_id(image: Rbd, id: Buffer, room: usize) -> i32 {
        id.put_text(room, &image.get()?.info()?.id).map(|_| 0)
    }

    fn rbd_get_block_name_prefix(image: Rbd, prefix: Buffer, room: usize) -> i32 {
        prefix.put_text(room, &image.get()?.info()?.family).map(|_| 0)
    }

    fn rbd_get_data_pool_id(image: Rbd) -> i64 {
        image.get()?.view(async |image| Ok(image.pool().id().0.into()))
    }

    fn rbd_features_to_string(bits: u64, text: Buffer, room: Ptr<usize>) -> i32 {
        let mut names = features::names(bits)?;
        names.sort_unstable();
        text.fill_texts(room, [names.join(",")]).map(|_| 0)
    }

    fn rbd_features_from_string(text: Text, bits: Ptr<u64>) -> i32 {
        bits.set(features::parse(&text.text()?)?)
    }

    fn rbd_watchers_list(image: Rbd, array: Ptr<Watcher>, room: Ptr<usize>) -> i32 {
        clear(array, room.get()?)?;
        let watchers = image.get()?.view(async |image| Ok(image.watchers().await?))?;
        let entry = |(run, who): (u64, String)| Watcher {
            address: Text::new(&who),
            id: run as i64,
            cookie: run,
        };
        array.fill(room, watchers.into_iter().map(entry)).map(|_| 0)
    }

    fn rbd_watchers_list_cleanup(array: Ptr<Watcher>, count: usize) {
        cleanup(array, count)
    }
);
