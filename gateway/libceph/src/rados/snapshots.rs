//! Self-managed snapshots: the program records which ones exist, and names them when it writes.

use super::Io;
use super::aio::Aio;
use super::calls::submit;
use super::operation::single;
use super::steps::Action;
use crate::connection::lock;
use crate::pointers::{Ptr, Text};
use nacre_ceph::{Error, Result};
use nacre_client::{Object, ObjectRequest, Pool, SnapContext, if_found};
use nacre_types::SnapId;

/// `LIBRADOS_SNAP_HEAD`.
const HEAD: u64 = u64::MAX - 1;

/// The snapshot that an I/O context reads, and those that its writes preserve.
#[derive(Clone, Default)]
pub struct Snapshots {
    pub read: Option<SnapId>,
    write: SnapContext,
}

impl Snapshots {
    pub fn apply(self, pool: Pool) -> Pool {
        pool.with_snap_context(self.write).at_snap(self.read.unwrap_or(SnapId::HEAD))
    }
}

/// The request that gives an object its data, xattrs and omap of a snapshot.
pub async fn rollback(head: &Object, snap: SnapId) -> nacre_client::Result<ObjectRequest> {
    let old = head.pool().at_snap(snap).object(head.name());
    let (mut request, xattrs) = (ObjectRequest::new(), if_found(head.xattrs().await)?);
    let Some(data) = if_found(old.read(0, u64::MAX).await)? else {
        return Ok(if xattrs.is_some() { request.remove() } else { request });
    };
    for (name, _) in xattrs.unwrap_or_default() {
        request = request.remove_xattr(name);
    }
    for (name, value) in old.xattrs().await? {
        request = request.set_xattr(name, value);
    }
    Ok(request.write_full(data).omap_clear().omap_set(old.omap("").await?))
}

// The asynchronous forms return nothing, so errors in the arguments must reach the completion.
fn create(io: Io, aio: Option<Aio>, id: Ptr<u64>) -> Result<i32> {
    let place = io.get()?.place();
    submit(&io.get()?.connection, aio, async move |session| {
        id.required()?.set(place?.pool(&session).await?.create_snap().await?.0)
    })
}

fn remove(io: Io, aio: Option<Aio>, id: u64) -> Result<i32> {
    let place = io.get()?.place();
    submit(&io.get()?.connection, aio, async move |session| {
        place?.pool(&session).await?.remove_snap(SnapId(id)).await?;
        Ok(0)
    })
}

export!(
    fn rados_ioctx_selfmanaged_snap_create(io: Io, id: Ptr<u64>) -> i32 {
        create(io, None, id)
    }

    fn rados_aio_ioctx_selfmanaged_snap_create(io: Io, id: Ptr<u64>, aio: Aio) {
        create(io, Some(aio), id).map(drop)
    }

    fn rados_ioctx_selfmanaged_snap_remove(io: Io, id: u64) -> i32 {
        remove(io, None, id)
    }

    fn rados_aio_ioctx_selfmanaged_snap_remove(io: Io, id: u64, aio: Aio) {
        remove(io, Some(aio), id).map(drop)
    }

    fn rados_ioctx_selfmanaged_snap_rollback(io: Io, name: Text, id: u64) -> i32 {
        if id == 0 {
            return Err(Error::invalid("no snapshot has the number 0"));
        }
        single(io, name, None, Action::Rollback(SnapId(id)))
    }

    fn rados_ioctx_selfmanaged_snap_set_write_ctx(
        io: Io,
        seq: u64,
        snaps: Ptr<u64>,
        count: i32,
    ) -> i32 {
        let snaps = snaps.slice(count.try_into().map_err(|_| libc::EINVAL)?)?.to_vec();
        if seq >= HEAD || !snaps.is_sorted_by(|a, b| a > b) || snaps.first() > Some(&seq) {
            return Err(Error::invalid(
                "list snapshots newest first, none above the sequence number",
            ));
        }
        lock(&io.get()?.snapshots).write = SnapContext { seq, snaps, rollbacks: Vec::new() };
        Ok(0)
    }

    fn rados_ioctx_snap_set_read(io: Io, id: u64) {
        lock(&io.get()?.snapshots).read = (id != 0 && id != HEAD).then_some(SnapId(id));
        Ok(())
    }
);
