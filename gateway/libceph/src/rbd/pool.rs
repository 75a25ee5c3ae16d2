//! The images of a pool, its trash and its namespaces.

use super::lists::{cleanup, clear, entry};
use super::progress::{Progress, Report, Reporter};
use crate::connection::lock;
use crate::pointers::{Argument, Buffer, Handle, Ptr, Text};
use crate::rados::Io;
use nacre_ceph::images::{self, trash};
use nacre_ceph::{Error, Result};
use nacre_client::image::TrashedImage;
use nacre_client::{Pool, if_found};
use std::collections::BTreeMap;
use std::sync::Mutex;

/// Where to store each of the eight figures.
type Stats = Handle<Mutex<[Ptr<u64>; 8]>>;

entry!(Named { id: Text, name: Text } frees id name);
entry!(Trashed { id: Text, name: Text, source: i32, since: i64, until: i64 } frees id name);

fn trashed(image: &TrashedImage) -> Trashed {
    let [since, until] =
        [image.since_ms, trash::deferment_end_ms(image)].map(|ms| (ms / 1000) as i64);
    Trashed { id: Text::new(&image.id), name: Text::new(&image.name), source: 0, since, until }
}

pub fn long_call(
    io: Io,
    progress: Progress,
    work: impl AsyncFnOnce(Pool, Report) -> Result<()> + Send + 'static,
) -> Result<i32> {
    let io = io.get()?;
    let place = io.place()?;
    progress.run(&io.connection, async move |session, report| {
        work(place.pool(&session).await?, report).await
    })
}

fn has_namespace(io: Io, name: Text) -> Result<bool> {
    let name = name.text()?;
    io.get()?.call(async move |pool| {
        Ok(if_found(pool.cluster().image_pool(&format!("{}/{name}", pool.name())).await)?.is_some())
    })
}

/// The number of these images, their sizes, their largest sizes, and their snapshots.
async fn sums(pool: &Pool, ids: Vec<String>) -> Result<[u64; 4]> {
    let mut sums = [0_u64; 4];
    for id in ids {
        let Some(info) = if_found(pool.stored_image(&id).await)? else { continue };
        let largest = info.snapshots.iter().map(|one| one.size).fold(info.size, u64::max);
        let own = [1, info.size, largest, info.snapshots.len() as u64];
        sums = std::array::from_fn(|at| sums[at].saturating_add(own[at]));
    }
    Ok(sums)
}

export!(
    fn rbd_list(io: Io, names: Buffer, room: Ptr<usize>) -> i32 {
        names.fill_texts(room, io.get()?.call(async |pool| Ok(pool.images().await?))?)
    }

    fn rbd_list2(io: Io, array: Ptr<Named>, room: Ptr<usize>) -> i32 {
        clear(array, room.get()?)?;
        let by_id = io.get()?.call(async |pool| Ok(pool.image_names().await?))?;
        let by_name: BTreeMap<_, _> = by_id.iter().map(|(id, name)| (name, id)).collect();
        array
            .fill(
                room,
                by_name.iter().map(|(name, id)| Named { id: Text::new(id), name: Text::new(name) }),
            )
            .map(|_| 0)
    }

    fn rbd_image_spec_cleanup(entry: Ptr<Named>) {
        cleanup(entry, 1)
    }

    fn rbd_image_spec_list_cleanup(array: Ptr<Named>, count: usize) {
        cleanup(array, count)
    }

    fn rbd_remove(io: Io, name: Text) -> i32 {
        Ok(rbd_remove_with_progress(io, name, None, Ptr::NULL))
    }

    fn rbd_remove_with_progress(io: Io, name: Text, callback: Reporter, argument: Argument) -> i32 {
        let (config, name) = (io.get()?.rados.config(), name.text()?);
        long_call(io, Progress::new(callback, argument), async move |pool, report| {
            images::remove(&config, &pool, &name, &report).await
        })
    }

    fn rbd_rename(io: Io, from: Text, to: Text) -> i32 {
        io.get()?.call(async move |pool| {
            images::rename(&pool, &from.text()?, &to.text()?).await.map(|()| 0)
        })
    }

    fn rbd_trash_move(io: Io, name: Text, delay: u64) -> i32 {
        io.get()?
            .call(async move |pool| trash::move_in(&pool, &name.text()?, delay).await.map(|()| 0))
    }

    fn rbd_trash_get(io: Io, id: Text, entry: Ptr<Trashed>) -> i32 {
        entry
            .required()?
            .set(trashed(&io.get()?.call(async move |pool| trash::get(&pool, &id.text()?).await)?))
    }

    fn rbd_trash_get_cleanup(entry: Ptr<Trashed>) {
        cleanup(entry, 1)
    }

    fn rbd_trash_list(io: Io, array: Ptr<Trashed>, room: Ptr<usize>) -> i32 {
        clear(array, room.get()?)?;
        array.fill(room, io.get()?.call(async |pool| Ok(pool.trash().await?))?.iter().map(trashed))
    }

    fn rbd_trash_list_cleanup(array: Ptr<Trashed>, count: usize) {
        cleanup(array, count)
    }

    fn rbd_trash_purge(io: Io, expired_by: i64, threshold: f32) -> i32 {
        Ok(rbd_trash_purge_with_progress(io, expired_by, threshold, None, Ptr::NULL))
    }

    fn rbd_trash_purge_with_progress(
        io: Io,
        expired_by: i64,
        threshold: f32,
        callback: Reporter,
        argument: Argument,
    ) -> i32 {
        if threshold != -1.0 {
            return Err(Error::unsupported("purging down to a threshold is not supported"));
        }
        let time = u64::try_from(expired_by).map_err(|_| libc::EINVAL)?;
        long_call(io, Progress::new(callback, argument), async move |pool, report| {
            trash::purge(
                &pool,
                if time == 0 { pool.cluster().wall_ms() / 1000 } else { time },
                &report,
            )
            .await
        })
    }

    fn rbd_trash_remove(io: Io, id: Text, force: bool) -> i32 {
        Ok(rbd_trash_remove_with_progress(io, id, force, None, Ptr::NULL))
    }

    fn rbd_trash_remove_with_progress(
        io: Io,
        id: Text,
        force: bool,
        callback: Reporter,
        argument: Argument,
    ) -> i32 {
        long_call(io, Progress::new(callback, argument), async move |pool, report| {
            trash::remove(&pool, &trash::get(&pool, &id.text()?).await?, force, &report).await
        })
    }

    fn rbd_trash_restore(io: Io, id: Text, name: Text) -> i32 {
        let (id, name) = (id.text()?, name.optional()?);
        io.get()?.call(async move |pool| {
            Ok(pool.restore_image(&id, name.as_deref()).await.map(|_| 0)?)
        })
    }

    fn rbd_namespace_create(io: Io, name: Text) -> i32 {
        if has_namespace(io, name)? {
            return Err(libc::EEXIST.into());
        }
        io.get()?.call(async move |pool| {
            Ok(pool.with_namespace("").create_image_namespace(&name.text()?).await.map(|()| 0)?)
        })
    }

    fn rbd_namespace_remove(io: Io, name: Text) -> i32 {
        let removed = io.get()?.call(async move |pool| {
            Ok(pool.with_namespace("").remove_image_namespace(&name.text()?).await?)
        });
        removed.map(|()| 0).map_err(|error| {
            if error.errno == libc::ENOTEMPTY { libc::EBUSY.into() } else { error }
        })
    }

    fn rbd_namespace_list(io: Io, names: Buffer, room: Ptr<usize>) -> i32 {
        names.fill_texts(
            room,
            io.get()?.call(async |pool| Ok(pool.with_namespace("").image_namespaces().await?))?,
        )
    }

    fn rbd_namespace_exists(io: Io, name: Text, exists: Ptr<bool>) -> i32 {
        exists.set(name.optional()?.is_some() && has_namespace(io, name)?)
    }

    fn rbd_pool_init(io: Io, force: bool) -> i32 {
        Ok(crate::rados::rados_application_enable(io, Ptr::lend(b"rbd\0"), force.into()))
    }

    fn rbd_pool_stats_create(stats: Ptr<Stats>) {
        stats.required()?.set(Handle::new(Mutex::new([Ptr::NULL; 8]))).map(drop)
    }

    fn rbd_pool_stats_destroy(stats: Stats) {
        stats.release()
    }

    fn rbd_pool_stats_option_add_uint64(stats: Stats, option: i32, value: Ptr<u64>) -> i32 {
        *lock(&*stats.get()?).get_mut(option as usize).ok_or(libc::ENOENT)? = value.required()?;
        Ok(0)
    }

    fn rbd_pool_stats_get(io: Io, stats: Stats) -> i32 {
        let figures = io.get()?.call(async |pool| {
            let named = sums(&pool, pool.image_names().await?.into_keys().collect()).await?;
            Ok([
                named,
                sums(&pool, pool.trash().await?.into_iter().map(|one| one.id).collect()).await?,
            ])
        })?;
        lock(&*stats.get()?).iter().zip(figures.concat()).for_each(|(out, value)| out.offer(value));
        Ok(0)
    }
);
