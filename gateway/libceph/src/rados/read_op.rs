//! `rados_read_op_t`: several reads of one state of an object. The conditions are here too, which
//! write operations share.

use super::Io;
use super::aio::Aio;
use super::operation::compound;
use super::pairs::{Iter, Pairs};
use super::steps::{Action, List, Op, add, array, key};
use crate::connection::lock;
use crate::pointers::{Buffer, Handle, Ptr, Text};
use bytes::Bytes;
use nacre_ceph::{Error, Result};
use nacre_client::ObjectRequest;

const FLAG_EXCLUSIVE: i32 = 1;
const FLAG_MAY_FAIL: i32 = 2;
/// The others are hints for caches, and FUA, which every write has.
const FLAGS_KNOWN: i32 = 0xff;

fn set_flags(op: Op, flags: i32) -> Result<()> {
    if let Ok(steps) = &mut *lock(&*op.get()?)
        && let Some(step) = steps.last_mut().filter(|_| flags & !FLAGS_KNOWN == 0)
    {
        step.may_fail = flags & FLAG_MAY_FAIL != 0;
        if let Action::Create { exclusive } = &mut step.action {
            *exclusive |= flags & FLAG_EXCLUSIVE != 0;
        }
        return Ok(());
    }
    add(op, Err(Error::invalid("the flags are unknown, or follow no step")), Ptr::NULL)
}

fn list(request: Result<ObjectRequest>, iterator: Ptr<Iter>) -> Result<List> {
    let pairs = Pairs::promise(iterator)?;
    Ok(List { request: request?, pairs, limit: usize::MAX, with_values: true, more: Ptr::NULL })
}

fn by_keys(keys: Result<Vec<Bytes>>, iterator: Ptr<Iter>) -> Result<Action> {
    list(keys.map(|keys| ObjectRequest::new().omap_get(keys)), iterator).map(Action::List)
}

/// Only the calls that return values take a prefix.
fn page(
    after: Text,
    prefix: Option<Text>,
    limit: u64,
    iterator: Ptr<Iter>,
    more: Ptr<u8>,
) -> Result<Action> {
    let (with_values, limit) = (prefix.is_some(), u32::try_from(limit).unwrap_or(u32::MAX));
    let [after, prefix] =
        [after, prefix.unwrap_or(Text::NULL)].map(|it| it.raw().unwrap_or_default());
    let all = list(Ok(ObjectRequest::new().omap_list(after, prefix, limit.max(1))), iterator)?;
    Ok(Action::List(List { limit: limit as usize, with_values, more, ..all }))
}

/// Exports each function under its names for read and for write operations.
macro_rules! both_kinds {
    ($($read:ident, $write:ident $arguments:tt $(-> $result:ty)? $body:block)*) => {
        export!($(
            fn $read $arguments $(-> $result)? $body
            fn $write $arguments $(-> $result)? $body
        )*);
    };
}

both_kinds! {
    rados_create_read_op, rados_create_write_op() -> Op {
        Ok(Handle::new(Ok(Vec::new()).into()))
    }

    rados_release_read_op, rados_release_write_op(op: Op) {
        op.release()
    }

    rados_read_op_set_flags, rados_write_op_set_flags(op: Op, flags: i32) {
        set_flags(op, flags)
    }

    rados_read_op_assert_exists, rados_write_op_assert_exists(op: Op) {
        let stat = Action::Stat { size: Ptr::NULL, seconds: Ptr::NULL, time: Ptr::NULL };
        add(op, Ok(stat), Ptr::NULL)
    }

    rados_read_op_assert_version, rados_write_op_assert_version(op: Op, version: u64) {
        add(op, Ok(Action::AssertVersion(version)), Ptr::NULL)
    }

    rados_read_op_cmpext, rados_write_op_cmpext(
        op: Op, data: Buffer, length: usize, offset: u64, result: Ptr<i32>,
    ) {
        add(op, Action::compare_data(data, length, offset), result)
    }

    rados_read_op_cmpxattr, rados_write_op_cmpxattr(
        op: Op, name: Text, operator: u8, value: Buffer, length: usize,
    ) {
        add(op, Action::compare_xattr(name, operator, value, length), Ptr::NULL)
    }

    rados_read_op_omap_cmp, rados_write_op_omap_cmp(
        op: Op, name: Text, operator: u8, value: Buffer, length: usize, result: Ptr<i32>,
    ) {
        add(op, Action::compare_omap(key(name), operator, value.bytes(length)), result)
    }

    rados_read_op_omap_cmp2, rados_write_op_omap_cmp2(
        op: Op, key: Buffer, operator: u8, value: Buffer, key_length: usize, length: usize,
        result: Ptr<i32>,
    ) {
        add(op, Action::compare_omap(key.bytes(key_length), operator, value.bytes(length)), result)
    }
}

export!(
    fn rados_read_op_read(
        op: Op,
        offset: u64,
        length: usize,
        buffer: Buffer,
        count: Ptr<usize>,
        result: Ptr<i32>,
    ) {
        count.offer(0);
        add(op, Action::read(buffer, length, offset, count), result)
    }

    fn rados_read_op_stat(op: Op, size: Ptr<u64>, seconds: Ptr<libc::time_t>, result: Ptr<i32>) {
        add(op, Ok(Action::Stat { size, seconds, time: Ptr::NULL }), result)
    }

    fn rados_read_op_stat2(op: Op, size: Ptr<u64>, time: Ptr<libc::timespec>, result: Ptr<i32>) {
        add(op, Ok(Action::Stat { size, seconds: Ptr::NULL, time }), result)
    }

    fn rados_read_op_getxattrs(op: Op, iterator: Ptr<Iter>, result: Ptr<i32>) {
        add(op, list(Ok(ObjectRequest::new().get_xattrs()), iterator).map(Action::List), result)
    }

    fn rados_read_op_omap_get_vals(
        op: Op,
        after: Text,
        prefix: Text,
        limit: u64,
        iterator: Ptr<Iter>,
        result: Ptr<i32>,
    ) {
        add(op, page(after, Some(prefix), limit, iterator, Ptr::NULL), result)
    }

    fn rados_read_op_omap_get_vals2(
        op: Op,
        after: Text,
        prefix: Text,
        limit: u64,
        iterator: Ptr<Iter>,
        more: Ptr<u8>,
        result: Ptr<i32>,
    ) {
        add(op, page(after, Some(prefix), limit, iterator, more), result)
    }

    fn rados_read_op_omap_get_keys(
        op: Op,
        after: Text,
        limit: u64,
        iterator: Ptr<Iter>,
        result: Ptr<i32>,
    ) {
        add(op, page(after, None, limit, iterator, Ptr::NULL), result)
    }

    fn rados_read_op_omap_get_keys2(
        op: Op,
        after: Text,
        limit: u64,
        iterator: Ptr<Iter>,
        more: Ptr<u8>,
        result: Ptr<i32>,
    ) {
        add(op, page(after, None, limit, iterator, more), result)
    }

    fn rados_read_op_omap_get_vals_by_keys(
        op: Op,
        keys: Ptr<Text>,
        count: usize,
        iterator: Ptr<Iter>,
        result: Ptr<i32>,
    ) {
        add(op, by_keys(array(keys, None, count), iterator), result)
    }

    fn rados_read_op_omap_get_vals_by_keys2(
        op: Op,
        keys: Ptr<Buffer>,
        count: usize,
        lengths: Ptr<usize>,
        iterator: Ptr<Iter>,
        result: Ptr<i32>,
    ) {
        add(op, by_keys(array(keys, Some(lengths), count), iterator), result)
    }

    fn rados_read_op_operate(op: Op, io: Io, name: Text, flags: i32) -> i32 {
        compound(op, io, name, None, flags)
    }

    fn rados_aio_read_op_operate(op: Op, io: Io, aio: Aio, name: Text, flags: i32) -> i32 {
        compound(op, io, name, Some(aio), flags)
    }
);
