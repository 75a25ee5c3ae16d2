//! Where data is stored. All files have one layout: whole objects in the data pool.

use super::files::ceph_open;
use crate::cephfs::client::Fs;
use crate::cephfs::errno::{Errno, require};
use crate::cephfs::walk::{Ino, Target};
use crate::pointers::{Buffer, Ptr, Text};
use libc::ENOTSUP;
use nacre_ceph::{Error, Result};
use nacre_client::fs::layout::DATA_OBJECT_BYTES;
use nacre_types::PoolId;

const OBJECT_BYTES: i32 = DATA_OBJECT_BYTES as i32;

/// The ID of the data pool. A given file must exist.
fn pool_of(fs: Fs, file: Option<Target>) -> Result<i32> {
    fs.call(async move |call| {
        if let Some(file) = file {
            call.resolve(file).await?;
        }
        Ok(call.files.data_pool().id().0 as i32)
    })
}

/// The name and the number of copies.
fn describe(fs: Fs, pool: i32) -> Result<(String, u32)> {
    fs.call(async move |call| {
        let map = call.files.cluster().osdmap().await?;
        let pool = map.pool(PoolId(pool as _)).ok_or(Errno(libc::ENOENT))?;
        Ok((pool.name.clone(), pool.size))
    })
}

fn layout(fs: Fs, file: Target, fields: [Ptr<i32>; 4]) -> Result<i32> {
    let values = [OBJECT_BYTES, 1, OBJECT_BYTES, pool_of(fs, Some(file))?];
    fields.iter().zip(values).for_each(|(field, value)| field.offer(value));
    Ok(0)
}

export!(
    fn ceph_open_layout(
        fs: Fs,
        path: Text,
        flags: i32,
        mode: u32,
        unit: i32,
        count: i32,
        size: i32,
        pool: Text,
    ) -> i32 {
        let own = describe(fs, pool_of(fs, None)?)?.0;
        let is_default = matches!((unit, count, size), (0 | OBJECT_BYTES, 0 | 1, 0 | OBJECT_BYTES));
        require(is_default && pool.optional()?.is_none_or(|name| name == own), ENOTSUP)?;
        Ok(ceph_open(fs, path, flags, mode))
    }

    fn ceph_get_pool_id(fs: Fs, name: Text) -> i32 {
        fs.call(async move |call| Ok(call.files.cluster().pool(&name.text()?).await?.id().0 as i32))
    }

    // The name gets a zero byte only if that fits.
    fn ceph_get_pool_name(fs: Fs, pool: i32, buffer: Buffer, room: usize) -> i32 {
        let name = describe(fs, pool)?.0;
        match room {
            0 => Ok(name.len() as i32),
            _ => buffer.put_text(room, &name).or_else(|_| buffer.put(room, name.as_bytes())),
        }
    }

    fn ceph_get_pool_replication(fs: Fs, pool: i32) -> i32 {
        Ok(describe(fs, pool)?.1 as i32)
    }

    fn ceph_get_default_data_pool_name(fs: Fs, buffer: Buffer, room: usize) -> i32 {
        Ok(ceph_get_pool_name(fs, pool_of(fs, None)?, buffer, room))
    }

    fn ceph_get_stripe_unit_granularity(fs: Fs) -> i32 {
        pool_of(fs, None).map(|_| OBJECT_BYTES)
    }

    fn ceph_get_file_layout(
        fs: Fs,
        fd: i32,
        unit: Ptr<i32>,
        count: Ptr<i32>,
        size: Ptr<i32>,
        pool: Ptr<i32>,
    ) -> i32 {
        layout(fs, Target::Fd(fd), [unit, count, size, pool])
    }

    fn ceph_get_file_stripe_unit(fs: Fs, fd: i32) -> i32 {
        Ok(ceph_get_file_object_size(fs, fd))
    }

    fn ceph_get_file_stripe_count(fs: Fs, fd: i32) -> i32 {
        pool_of(fs, Some(Target::Fd(fd))).map(|_| 1)
    }

    fn ceph_get_file_object_size(fs: Fs, fd: i32) -> i32 {
        pool_of(fs, Some(Target::Fd(fd))).map(|_| OBJECT_BYTES)
    }

    fn ceph_get_file_pool(fs: Fs, fd: i32) -> i32 {
        pool_of(fs, Some(Target::Fd(fd)))
    }

    fn ceph_get_file_pool_name(fs: Fs, fd: i32, buffer: Buffer, room: usize) -> i32 {
        Ok(ceph_get_pool_name(fs, pool_of(fs, Some(Target::Fd(fd)))?, buffer, room))
    }

    fn ceph_get_file_replication(fs: Fs, fd: i32) -> i32 {
        Ok(ceph_get_pool_replication(fs, pool_of(fs, Some(Target::Fd(fd)))?))
    }

    fn ceph_get_path_layout(
        fs: Fs,
        path: Text,
        unit: Ptr<i32>,
        count: Ptr<i32>,
        size: Ptr<i32>,
        pool: Ptr<i32>,
    ) -> i32 {
        layout(fs, Target::path(path), [unit, count, size, pool])
    }

    fn ceph_get_path_stripe_unit(fs: Fs, path: Text) -> i32 {
        Ok(ceph_get_path_object_size(fs, path))
    }

    fn ceph_get_path_stripe_count(fs: Fs, path: Text) -> i32 {
        pool_of(fs, Some(Target::path(path))).map(|_| 1)
    }

    fn ceph_get_path_object_size(fs: Fs, path: Text) -> i32 {
        pool_of(fs, Some(Target::path(path))).map(|_| OBJECT_BYTES)
    }

    fn ceph_get_path_pool(fs: Fs, path: Text) -> i32 {
        pool_of(fs, Some(Target::path(path)))
    }

    fn ceph_get_path_pool_name(fs: Fs, path: Text, buffer: Buffer, room: usize) -> i32 {
        Ok(ceph_get_pool_name(fs, pool_of(fs, Some(Target::path(path)))?, buffer, room))
    }

    fn ceph_get_path_replication(fs: Fs, path: Text) -> i32 {
        Ok(ceph_get_pool_replication(fs, pool_of(fs, Some(Target::path(path)))?))
    }

    fn ceph_ll_stripe_unit(fs: Fs, ino: Ino) -> u32 {
        pool_of(fs, Some(Target::Inode(ino))).map(|_| OBJECT_BYTES as u32)
    }

    fn ceph_ll_file_layout(fs: Fs, ino: Ino, layout: Ptr<[i32; 7]>) -> i32 {
        layout.set([OBJECT_BYTES, 1, OBJECT_BYTES, 0, 0, 0, pool_of(fs, Some(Target::Inode(ino)))?])
    }

    // Each block starts an object.
    fn ceph_ll_get_internal_offset(_fs: Fs, _ino: Ino, _block: u64) -> u64 {
        Ok(0)
    }

    fn ceph_ll_snap_seq(_fs: Fs, _ino: Ino) -> u64 {
        Err(Error::unsupported("not supported: pNFS and data locality"))
    }
);
