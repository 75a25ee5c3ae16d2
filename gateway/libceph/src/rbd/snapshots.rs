//! The snapshots of an open image.

use super::describe::time_of;
use super::image::Rbd;
use super::lists::{cleanup, clear, entry};
use super::progress::{Progress, Reporter};
use crate::pointers::{Argument, Buffer, Ptr, Text};
use nacre_ceph::{Error, Result, images};
use nacre_client::image::Snapshot;

const HEAD: u64 = u64::MAX - 1;
const UNPROTECT: u32 = 1;
const FLATTEN: u32 = 2;

entry!(Listed { id: u64, size: u64, name: Text } frees name);

pub fn by_id(image: Rbd, id: u64) -> Result<Snapshot> {
    Ok(image.get()?.info()?.snapshots.into_iter().find(|one| one.id == id).ok_or(libc::ENOENT)?)
}

/// Each of the two flags is about quiescing, for which no program can register.
pub fn check_create_flags(flags: u32) -> Result<()> {
    if flags <= 2 { Ok(()) } else { Err(Error::invalid("unknown or conflicting flags")) }
}

fn remove(image: Rbd, name: String, flags: u32, progress: Progress) -> Result<i32> {
    if flags & !(UNPROTECT | FLATTEN) != 0 {
        return Err(Error::invalid("unknown flags"));
    }
    let (unprotects, flattens) = (flags & UNPROTECT != 0, flags & FLATTEN != 0);
    image.get()?.long_manage(progress, async move |image, report| {
        images::remove_snapshot(image, &name, unprotects, flattens, report).await
    })
}

fn show(image: Rbd, name: Option<String>) -> Result<i32> {
    image.get()?.call(async |disk| Ok(disk.set_snapshot(name).await.map(|()| 0)?))
}

export!(
    // The array ends in an empty entry, and its length changes only if it is too short.
    fn rbd_snap_list(image: Rbd, array: Ptr<Listed>, room: Ptr<i32>) -> i32 {
        clear(array, room.get()?)?;
        let all = image.get()?.view(async |image| Ok(image.reload().await?.snapshots))?;
        if room.get()? as usize <= all.len() {
            return room.set(all.len() as i32 + 1).and(Err(libc::ERANGE.into()));
        }
        for (at, one) in all.iter().enumerate() {
            array.add(at).set(Listed { id: one.id, size: one.size, name: Text::new(&one.name) })?;
        }
        Ok(all.len() as i32)
    }

    fn rbd_snap_list_end(array: Ptr<Listed>) {
        let is_entry = |&at: &usize| array.add(at).get().is_ok_and(|one| !one.name.is_null());
        cleanup(array, (0..usize::MAX).take_while(is_entry).count())
    }

    fn rbd_snap_exists(image: Rbd, name: Text, exists: Ptr<bool>) -> i32 {
        exists.set(image.get()?.info()?.snapshot(&name.text()?).is_ok())
    }

    fn rbd_snap_create(image: Rbd, name: Text) -> i32 {
        Ok(rbd_snap_create2(image, name, 0, None, Ptr::NULL))
    }

    fn rbd_snap_create2(
        image: Rbd,
        name: Text,
        flags: u32,
        callback: Reporter,
        argument: Argument,
    ) -> i32 {
        let name = check_create_flags(flags).and(name.text())?;
        image.get()?.long_manage(Progress::new(callback, argument), async move |image, _| {
            Ok(image.create_snapshot(&name).await.map(drop)?)
        })
    }

    fn rbd_snap_remove(image: Rbd, name: Text) -> i32 {
        Ok(rbd_snap_remove2(image, name, 0, None, Ptr::NULL))
    }

    fn rbd_snap_remove2(
        image: Rbd,
        name: Text,
        flags: u32,
        callback: Reporter,
        argument: Argument,
    ) -> i32 {
        remove(image, name.text()?, flags, Progress::new(callback, argument))
    }

    fn rbd_snap_remove_by_id(image: Rbd, id: u64) -> i32 {
        remove(image, by_id(image, id)?.name, 0, Progress::new(None, Ptr::NULL))
    }

    fn rbd_snap_rollback(image: Rbd, name: Text) -> i32 {
        Ok(rbd_snap_rollback_with_progress(image, name, None, Ptr::NULL))
    }

    fn rbd_snap_rollback_with_progress(
        image: Rbd,
        name: Text,
        callback: Reporter,
        argument: Argument,
    ) -> i32 {
        // The rollback is one step. Once that is done, the call must not report a cancellation.
        let progress = Progress::new(callback, argument).uninterruptible();
        image.get()?.long_call(progress, async move |_, disk, report| {
            images::rollback(disk, &name.text()?, &report).await
        })
    }

    fn rbd_snap_rename(image: Rbd, from: Text, to: Text) -> i32 {
        image.get()?.manage(async move |image| {
            Ok(image.rename_snapshot(&from.text()?, &to.text()?).await?)
        })
    }

    fn rbd_snap_protect(image: Rbd, name: Text) -> i32 {
        image.get()?.manage(async move |image| images::protect(image, &name.text()?).await)
    }

    fn rbd_snap_unprotect(image: Rbd, name: Text) -> i32 {
        image.get()?.manage(async move |image| images::unprotect(image, &name.text()?).await)
    }

    fn rbd_snap_is_protected(image: Rbd, name: Text, is_protected: Ptr<i32>) -> i32 {
        let info = image.get()?.info()?;
        is_protected.set(info.is_protected(info.snapshot(&name.text()?)?).into())
    }

    fn rbd_snap_get_limit(image: Rbd, limit: Ptr<u64>) -> i32 {
        limit.set(image.get()?.info()?.snapshot_limit().unwrap_or(u64::MAX))
    }

    fn rbd_snap_set_limit(image: Rbd, limit: u64) -> i32 {
        image.get()?.manage(async move |image| {
            if image.snapshots().len() as u64 > limit {
                return Err(libc::ERANGE.into());
            }
            Ok(image.set_snapshot_limit((limit != u64::MAX).then_some(limit)).await?)
        })
    }

    fn rbd_snap_get_timestamp(image: Rbd, id: u64, time: Ptr<libc::timespec>) -> i32 {
        time.set(time_of(by_id(image, id)?.created_ms))
    }

    fn rbd_snap_set(image: Rbd, name: Text) -> i32 {
        show(image, name.optional()?)
    }

    fn rbd_snap_set_by_id(image: Rbd, id: u64) -> i32 {
        show(image, if id == HEAD { None } else { Some(by_id(image, id)?.name) })
    }

    fn rbd_snap_get_name(image: Rbd, id: u64, name: Buffer, room: Ptr<usize>) -> i32 {
        name.fill_texts(room, [by_id(image, id)?.name]).map(|_| 0)
    }

    fn rbd_snap_get_id(image: Rbd, name: Text, id: Ptr<u64>) -> i32 {
        id.set(image.get()?.info()?.snapshot(&name.text()?)?.id)
    }

    // 0 stands for a user's snapshot, and 1 for a group's.
    fn rbd_snap_get_namespace_type(image: Rbd, id: u64, kind: Ptr<i32>) -> i32 {
        kind.set(by_id(image, id)?.is_of_group().into())
    }
);
