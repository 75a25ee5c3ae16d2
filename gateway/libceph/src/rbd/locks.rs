//! The ownership of an open image, and its advisory locks.

use super::image::Rbd;
use super::lists::{cleanup, clear};
use crate::pointers::{Buffer, Ptr, Text};
use crate::rados::put_lockers;
use nacre_ceph::images::locks;
use nacre_ceph::{Error, Result};

const EXCLUSIVE: i32 = 0;

fn check_mode(mode: i32) -> Result<()> {
    if mode == EXCLUSIVE {
        Ok(())
    } else {
        Err(Error::unsupported("the lock can only be exclusive"))
    }
}

export!(
    fn rbd_is_exclusive_lock_owner(image: Rbd, is_owner: Ptr<i32>) -> i32 {
        is_owner.set(
            image.get()?.call(async |disk| Ok(disk.is_owner().await? && !disk.is_shared()))?.into(),
        )
    }

    fn rbd_lock_acquire(image: Rbd, mode: i32) -> i32 {
        check_mode(mode)?;
        image.get()?.call(async |disk| match disk.is_shared() {
            true => Err(Error::invalid("the image lacks the feature exclusive-lock")),
            false => Ok(disk.lock().await.map(|()| 0)?),
        })
    }

    fn rbd_lock_release(image: Rbd) -> i32 {
        image.get()?.call(async |disk| match disk.is_owner().await? {
            true => Ok(disk.unlock().await.map(|()| 0)?),
            false => Err(Error::invalid("this client does not have the lock")),
        })
    }

    fn rbd_lock_get_owners(image: Rbd, mode: Ptr<i32>, array: Ptr<Text>, room: Ptr<usize>) -> i32 {
        clear(array, room.get()?)?;
        let owners = image.get()?.view(async |image| Ok(image.owners().await?))?;
        if owners.is_empty() {
            return Err(libc::ENOENT.into());
        }
        mode.set(EXCLUSIVE)?;
        array.fill(room, owners.iter().map(|owner| Text::new(&owner.who.to_string()))).map(|_| 0)
    }

    fn rbd_lock_get_owners_cleanup(array: Ptr<Text>, count: usize) {
        cleanup(array, count)
    }

    fn rbd_lock_break(image: Rbd, mode: i32, owner: Text) -> i32 {
        let name = check_mode(mode).and(owner.text())?;
        image.get()?.manage(async move |image| {
            let owners = image.owners().await?;
            let missing = if owners.is_empty() { libc::ENOENT } else { libc::EBUSY };
            Ok(image
                .evict_owner(
                    &owners.iter().find(|one| one.who.to_string() == name).ok_or(missing)?.who,
                )
                .await?)
        })
    }

    fn rbd_lock_exclusive(image: Rbd, cookie: Text) -> i32 {
        let cookie = cookie.optional()?.unwrap_or_default();
        image.get()?.manage(async move |image| locks::lock(image, &cookie, None).await)
    }

    fn rbd_lock_shared(image: Rbd, cookie: Text, tag: Text) -> i32 {
        let (cookie, tag) =
            (cookie.optional()?.unwrap_or_default(), tag.optional()?.unwrap_or_default());
        image.get()?.manage(async move |image| locks::lock(image, &cookie, Some(&tag)).await)
    }

    fn rbd_unlock(image: Rbd, cookie: Text) -> i32 {
        let cookie = cookie.optional()?.unwrap_or_default();
        image.get()?.manage(async move |image| locks::unlock(image, &cookie).await)
    }

    fn rbd_break_lock(image: Rbd, client: Text, cookie: Text) -> i32 {
        let (config, cookie) =
            (image.get()?.rados.config(), cookie.optional()?.unwrap_or_default());
        image.get()?.manage(async move |image| {
            locks::break_lock(&config, image, &client.text()?, &cookie).await
        })
    }

    fn rbd_list_lockers(
        image: Rbd,
        is_exclusive: Ptr<i32>,
        tag: Buffer,
        tag_room: Ptr<usize>,
        clients: Buffer,
        clients_room: Ptr<usize>,
        cookies: Buffer,
        cookies_room: Ptr<usize>,
        addresses: Buffer,
        addresses_room: Ptr<usize>,
    ) -> isize {
        let all = image.get()?.view(async |image| locks::list(&image).await)?;
        is_exclusive.set(all.first().is_some_and(|locker| !locker.is_shared).into())?;
        let rows =
            all.iter().map(|it| [it.client.to_string(), it.cookie.clone(), it.client.to_string()]);
        let count = put_lockers(
            [
                (tag, tag_room),
                (clients, clients_room),
                (cookies, cookies_room),
                (addresses, addresses_room),
            ],
            all.first().map_or("", |locker| &locker.tag),
            &Vec::from_iter(rows),
        );
        Ok(count? as isize)
    }
);
