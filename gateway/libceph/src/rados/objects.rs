//! The calls that do one thing to an object.

use super::Io;
use super::aio::Aio;
use super::operation::single;
use super::pairs::Iter;
use super::steps::{Action, key};
use crate::pointers::{Buffer, Ptr, Text};

/// Exports each call in its synchronous and its asynchronous form.
macro_rules! both_forms {
    ($($sync:ident, $aio:ident($($argument:ident: $kind:ty),*) => $action:expr;)*) => {
        export!($(
            fn $sync(io: Io, object: Text, $($argument: $kind),*) -> i32 {
                single(io, object, None, $action)
            }

            fn $aio(io: Io, object: Text, aio: Aio, $($argument: $kind),*) -> i32 {
                single(io, object, Some(aio), $action)
            }
        )*);
    };
}

both_forms! {
    rados_write, rados_aio_write(data: Buffer, length: usize, offset: u64)
        => Action::write(data, length, offset)?;
    rados_write_full, rados_aio_write_full(data: Buffer, length: usize)
        => Action::write_full(data, length)?;
    rados_writesame, rados_aio_writesame(data: Buffer, length: usize, total: usize, offset: u64)
        => Action::write_same(data, length, total, offset)?;
    rados_append, rados_aio_append(data: Buffer, length: usize)
        => Action::append(data, length)?;
    rados_remove, rados_aio_remove()
        => Action::remove();
    rados_read, rados_aio_read(buffer: Buffer, length: usize, offset: u64)
        => Action::read(buffer, length, offset, Ptr::NULL)?;
    rados_cmpext, rados_aio_cmpext(data: Buffer, length: usize, offset: u64)
        => Action::compare_data(data, length, offset)?;
    rados_stat, rados_aio_stat(size: Ptr<u64>, seconds: Ptr<libc::time_t>)
        => Action::Stat { size, seconds, time: Ptr::NULL };
    rados_stat2, rados_aio_stat2(size: Ptr<u64>, time: Ptr<libc::timespec>)
        => Action::Stat { size, seconds: Ptr::NULL, time };
    rados_getxattr, rados_aio_getxattr(name: Text, buffer: Buffer, room: usize)
        => Action::GetXattr { name: key(name)?, buffer, room };
    rados_getxattrs, rados_aio_getxattrs(iterator: Ptr<Iter>)
        => Action::GetXattrs(iterator);
    rados_setxattr, rados_aio_setxattr(name: Text, value: Buffer, length: usize)
        => Action::set_xattr(name, value, length)?;
    rados_rmxattr, rados_aio_rmxattr(name: Text)
        => Action::remove_xattr(name)?;
}

export!(
    fn rados_trunc(io: Io, object: Text, size: u64) -> i32 {
        single(io, object, None, Action::truncate(size))
    }

    // The only visible effect of a hint is that it creates the object.
    fn rados_set_alloc_hint(io: Io, object: Text, _size: u64, _write: u64) -> i32 {
        single(io, object, None, Action::Create { exclusive: false })
    }

    fn rados_set_alloc_hint2(io: Io, object: Text, size: u64, write: u64, _hints: u32) -> i32 {
        Ok(rados_set_alloc_hint(io, object, size, write))
    }
);
