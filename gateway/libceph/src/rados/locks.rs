//! Advisory locks on objects.
//!
//! The OSD decides who gets a lock. This adds Ceph's rules that an expired lock is gone, and that
//! the holders of a shared lock agree on a tag, which is the first line of the description.

use super::Io;
use super::aio::Aio;
use super::calls::{Kind, on_object};
use super::operation::back_off;
use crate::pointers::{Buffer, Ptr, Text};
use libc::timeval;
use nacre_ceph::{Error, Result};
use nacre_client::{ErrorCode, Object, ObjectRequest, if_found};
use nacre_wire::op::{Lock, LockHolder, ObjectOpKind};

const MAY_RENEW: u8 = 1;
const MUST_RENEW: u8 = 2;

fn tag_of(shared: bool, description: &str) -> &str {
    description.split('\n').next().filter(|_| shared).unwrap_or_default()
}

/// Ceph names a client by the number that `rados_get_instance_id` returns.
fn client_of(holder: &LockHolder) -> String {
    format!("client.{}", holder.client)
}

/// The name that `rados_blocklist_add` takes.
fn address_of(holder: &LockHolder) -> String {
    format!("{}:{:x}", holder.entity, holder.client)
}

fn is_own(object: &Object, holder: &LockHolder, cookie: &str) -> bool {
    holder.cookie == cookie && address_of(holder) == object.pool().cluster().run_name().to_string()
}

async fn holders(object: &Object, name: &str) -> Result<Vec<LockHolder>> {
    let mut holders = object.lock_holders(name).await?;
    holders.retain(|holder| !holder.expired);
    holders.sort_by(|a, b| (a.client, &a.cookie).cmp(&(b.client, &b.cookie)));
    Ok(holders)
}

fn request(name: Text, cookie: Text, description: Text, duration: Ptr<timeval>) -> Result<Lock> {
    let microseconds =
        duration.get().map_or(0, |it| i128::from(it.tv_sec) * 1_000_000 + i128::from(it.tv_usec));
    Ok(Lock {
        name: name.text()?,
        cookie: cookie.text()?,
        shared: false,
        duration_ms: u64::try_from(microseconds).map_err(|_| libc::EINVAL)?.div_ceil(1000),
        description: description.optional()?.unwrap_or_default(),
        may_renew: true,
    })
}

fn lock(io: Io, object: Text, lock: Lock, flags: u8) -> Result<i32> {
    if ![0, MAY_RENEW, MUST_RENEW].contains(&flags) {
        return Err(Error::invalid("a lock takes either MAY_RENEW or MUST_RENEW"));
    }
    on_object(io, object, None, Kind::Write, async move |_, object| {
        let mut conflicts = 0;
        while !try_lock(&object, &lock, flags).await? {
            back_off(&object, &mut conflicts).await?;
        }
        Ok(0)
    })
}

/// Returns false if another client has changed the object meanwhile.
async fn try_lock(object: &Object, lock: &Lock, flags: u8) -> Result<bool> {
    let (mut holders, version) =
        if_found(object.versioned_lock_holders(&lock.name).await)?.unwrap_or_default();
    holders.retain(|holder| !holder.expired);
    let tag = tag_of(lock.shared, &lock.description);
    if holders.iter().any(|holder| tag_of(holder.shared, &holder.description) != tag) {
        return Err(libc::EBUSY.into());
    }
    let mut request = ObjectRequest::new();
    match (holders.iter().any(|holder| is_own(object, holder, &lock.cookie)), flags) {
        (true, 0) => return Err(libc::EEXIST.into()),
        (false, MUST_RENEW) => return Err(libc::ENOENT.into()),
        (true, _) => {
            request = request.op(ObjectOpKind::AssertLocked(Lock { shared: true, ..lock.clone() }))
        }
        (false, _) => {}
    }
    // Without other holders there is no tag to agree on.
    if lock.shared {
        request = request.assert_version(version);
    }
    let mut failed = None;
    match object
        .run_locating_failure(request.op(ObjectOpKind::Lock(lock.clone())), &mut failed)
        .await
    {
        Err(error) if error.code == ErrorCode::Canceled => Ok(false),
        Err(error) if error.code == ErrorCode::Fenced && failed.is_some() => Ok(false),
        result => Ok(result.map(|_| true)?),
    }
}

fn unlock(io: Io, object: Text, name: Text, cookie: Text, aio: Option<Aio>) -> Result<i32> {
    let (name, cookie) = (name.text()?, cookie.text()?);
    on_object(io, object, aio, Kind::Write, async move |_, object| {
        let is_held = holders(&object, &name).await?.iter().any(|it| is_own(&object, it, &cookie));
        object.unlock(&name, &cookie).await?;
        if is_held { Ok(0) } else { Err(libc::ENOENT.into()) }
    })
}

/// Fills the buffers for the tag, and for each locker's client, cookie and address. Each learns its
/// size, also if an earlier one is too short. Returns the number of lockers.
pub fn put_lockers(
    [(tag_buffer, tag_room), columns @ ..]: [(Buffer, Ptr<usize>); 4],
    tag: &str,
    lockers: &[[String; 3]],
) -> Result<i32> {
    let mut result = tag_buffer.fill_texts(tag_room, [tag]);
    for (at, (buffer, room)) in columns.into_iter().enumerate() {
        result = result.and(buffer.fill_texts(room, lockers.iter().map(|locker| &locker[at])));
    }
    result.map(|_| lockers.len() as i32)
}

export!(
    fn rados_lock_exclusive(
        io: Io,
        object: Text,
        name: Text,
        cookie: Text,
        description: Text,
        duration: Ptr<timeval>,
        flags: u8,
    ) -> i32 {
        lock(io, object, request(name, cookie, description, duration)?, flags)
    }

    fn rados_lock_shared(
        io: Io,
        object: Text,
        name: Text,
        cookie: Text,
        tag: Text,
        description: Text,
        duration: Ptr<timeval>,
        flags: u8,
    ) -> i32 {
        let (request, tag) = (request(name, cookie, description, duration)?, tag.text()?);
        if tag.contains('\n') {
            return Err(Error::invalid("a lock's tag must be one line"));
        }
        let description = format!("{tag}\n{}", request.description);
        lock(io, object, Lock { shared: true, description, ..request }, flags)
    }

    fn rados_unlock(io: Io, object: Text, name: Text, cookie: Text) -> i32 {
        unlock(io, object, name, cookie, None)
    }

    fn rados_aio_unlock(io: Io, object: Text, name: Text, cookie: Text, aio: Aio) -> i32 {
        unlock(io, object, name, cookie, Some(aio))
    }

    fn rados_break_lock(io: Io, object: Text, name: Text, client: Text, cookie: Text) -> i32 {
        let (name, client, cookie) = (name.text()?, client.text()?, cookie.text()?);
        if client.strip_prefix("client.").is_none_or(|number| number.parse::<u64>().is_err()) {
            return Err(Error::invalid("a lock's holder has a name like client.4123"));
        }
        on_object(io, object, None, Kind::Write, async move |_, object| {
            let holders = holders(&object, &name).await?;
            let holder = holders.iter().find(|it| client_of(it) == client && it.cookie == cookie);
            object.break_lock(&name, holder.ok_or(libc::ENOENT)?).await?;
            Ok(0)
        })
    }

    fn rados_list_lockers(
        io: Io,
        object: Text,
        name: Text,
        exclusive: Ptr<i32>,
        tag: Buffer,
        tag_room: Ptr<usize>,
        clients: Buffer,
        clients_room: Ptr<usize>,
        cookies: Buffer,
        cookies_room: Ptr<usize>,
        addresses: Buffer,
        addresses_room: Ptr<usize>,
    ) -> isize {
        let count = on_object(io, object, None, Kind::Read, async move |_, object| {
            let holders = holders(&object, &name.text()?).await?;
            let first = holders.first();
            exclusive.offer(first.is_some_and(|it| !it.shared).into());
            let row = |it: &LockHolder| [client_of(it), it.cookie.clone(), address_of(it)];
            put_lockers(
                [
                    (tag, tag_room),
                    (clients, clients_room),
                    (cookies, cookies_room),
                    (addresses, addresses_room),
                ],
                first.map_or("", |it| tag_of(it.shared, &it.description)),
                &Vec::from_iter(holders.iter().map(row)),
            )
        });
        Ok(count? as isize)
    }
);
