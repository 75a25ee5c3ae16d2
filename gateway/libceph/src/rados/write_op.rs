//! `rados_write_op_t`: several changes to one object, which take effect together or not at all.

use super::Io;
use super::aio::Aio;
use super::operation::compound;
use super::steps::{Action, Op, add, array};
use crate::pointers::{Buffer, Ptr, Text};
use bytes::Bytes;
use libc::{time_t, timespec};
use nacre_ceph::{Error, Result};
use nacre_client::ObjectRequest;

fn change(op: Op, action: Result<Action>) -> Result<()> {
    add(op, action, Ptr::NULL)
}

fn set_omap(op: Op, keys: Result<Vec<Bytes>>, values: Result<Vec<Bytes>>) -> Result<()> {
    change(op, keys.and_then(|keys| Ok(Action::SetOmap(keys.into_iter().zip(values?).collect()))))
}

fn remove_omap(op: Op, keys: Result<Vec<Bytes>>) -> Result<()> {
    change(op, keys.map(|keys| Action::Change(ObjectRequest::new().omap_remove(keys))))
}

/// The OSD sets the modification time. Python's binding passes 0 if the program has given none.
fn check_mtime(seconds: Result<time_t>) -> Result<()> {
    match seconds {
        Ok(0) | Err(_) => Ok(()),
        Ok(_) => Err(Error::unsupported("not supported: setting an object's modification time")),
    }
}

export!(
    fn rados_write_op_create(op: Op, exclusive: i32, _category: Text) {
        change(op, Ok(Action::Create { exclusive: exclusive != 0 }))
    }

    fn rados_write_op_write(op: Op, data: Buffer, length: usize, offset: u64) {
        change(op, Action::write(data, length, offset))
    }

    fn rados_write_op_write_full(op: Op, data: Buffer, length: usize) {
        change(op, Action::write_full(data, length))
    }

    fn rados_write_op_writesame(op: Op, data: Buffer, length: usize, total: usize, offset: u64) {
        change(op, Action::write_same(data, length, total, offset))
    }

    fn rados_write_op_append(op: Op, data: Buffer, length: usize) {
        change(op, Action::append(data, length))
    }

    fn rados_write_op_remove(op: Op) {
        change(op, Ok(Action::remove()))
    }

    fn rados_write_op_truncate(op: Op, size: u64) {
        change(op, Ok(Action::truncate(size)))
    }

    fn rados_write_op_zero(op: Op, offset: u64, length: u64) {
        change(op, Ok(Action::Change(ObjectRequest::new().zero(offset, length))))
    }

    fn rados_write_op_setxattr(op: Op, name: Text, value: Buffer, length: usize) {
        change(op, Action::set_xattr(name, value, length))
    }

    fn rados_write_op_rmxattr(op: Op, name: Text) {
        change(op, Action::remove_xattr(name))
    }

    fn rados_write_op_omap_set(
        op: Op,
        keys: Ptr<Text>,
        values: Ptr<Buffer>,
        lengths: Ptr<usize>,
        count: usize,
    ) {
        set_omap(op, array(keys, None, count), array(values, Some(lengths), count))
    }

    fn rados_write_op_omap_set2(
        op: Op,
        keys: Ptr<Buffer>,
        values: Ptr<Buffer>,
        key_lengths: Ptr<usize>,
        lengths: Ptr<usize>,
        count: usize,
    ) {
        set_omap(op, array(keys, Some(key_lengths), count), array(values, Some(lengths), count))
    }

    fn rados_write_op_omap_rm_keys(op: Op, keys: Ptr<Text>, count: usize) {
        remove_omap(op, array(keys, None, count))
    }

    fn rados_write_op_omap_rm_keys2(op: Op, keys: Ptr<Buffer>, lengths: Ptr<usize>, count: usize) {
        remove_omap(op, array(keys, Some(lengths), count))
    }

    fn rados_write_op_omap_rm_range2(
        op: Op,
        start: Buffer,
        start_length: usize,
        end: Buffer,
        end_length: usize,
    ) {
        let range = start.bytes(start_length).and_then(|start| Ok(start..end.bytes(end_length)?));
        change(op, range.map(Action::RemoveOmapRange))
    }

    fn rados_write_op_omap_clear(op: Op) {
        change(op, Ok(Action::Change(ObjectRequest::new().omap_clear())))
    }

    // The only visible effect of a hint is that it creates the object.
    fn rados_write_op_set_alloc_hint(op: Op, _size: u64, _write: u64) {
        change(op, Ok(Action::Create { exclusive: false }))
    }

    fn rados_write_op_set_alloc_hint2(op: Op, _size: u64, _write: u64, _hints: u32) {
        change(op, Ok(Action::Create { exclusive: false }))
    }

    fn rados_write_op_operate(op: Op, io: Io, name: Text, mtime: Ptr<time_t>, flags: i32) -> i32 {
        check_mtime(mtime.get())?;
        compound(op, io, name, None, flags)
    }

    fn rados_write_op_operate2(
        op: Op,
        io: Io,
        name: Text,
        mtime: Ptr<timespec>,
        flags: i32,
    ) -> i32 {
        check_mtime(mtime.get().map(|time| time.tv_sec))?;
        compound(op, io, name, None, flags)
    }

    fn rados_aio_write_op_operate(
        op: Op,
        io: Io,
        aio: Aio,
        name: Text,
        mtime: Ptr<time_t>,
        flags: i32,
    ) -> i32 {
        check_mtime(mtime.get())?;
        compound(op, io, name, Some(aio), flags)
    }

    fn rados_aio_write_op_operate2(
        op: Op,
        io: Io,
        aio: Aio,
        name: Text,
        mtime: Ptr<timespec>,
        flags: i32,
    ) -> i32 {
        check_mtime(mtime.get().map(|time| time.tv_sec))?;
        compound(op, io, name, Some(aio), flags)
    }
);
