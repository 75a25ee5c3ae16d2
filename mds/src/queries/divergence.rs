//! Finds out whether a clone has changed since it was created. Mounting and reading it do not
//! count. Only the chunks of inodes that the clone has stored or journaled are read.

use super::diff::{visible, xattrs_of};
use crate::place::{CHUNK_INODES, Place};
use crate::storage::Storage;
use crate::storage::reader::{Reader, named_inode};
use crate::table::Rows;
use nacre_admin::fs_clients::encode_reply;
use nacre_admin::fs_snapshots::Divergence;
use nacre_client::fs::subvolume::tree;
use nacre_client::{Cluster, ErrorCode, OpError};
use nacre_types::SnapId;
use std::cell::RefCell;
use std::collections::BTreeSet;

pub async fn query(cluster: &Cluster, clone: &Storage) -> Result<String, OpError> {
    let layout = tree(cluster, clone.tree).await?.subvolume;
    let Some(source) = layout.and_then(|layout| layout.sources.first().copied()) else {
        return Err(OpError::new(ErrorCode::InvalidArgument, "this is not a clone"));
    };
    let origin = Storage::open_tree(cluster, &tree(cluster, source.tree).await?).await?;
    let then = Reader::open(&origin, SnapId(source.metadata_snap)).await?;
    let mut reply = Divergence::default();
    reply.changed = has_changed(clone, &then).await?;
    Ok(encode_reply(&reply))
}

async fn has_changed(clone: &Storage, then: &Reader<'_>) -> Result<bool, OpError> {
    let now = Reader::open(clone, SnapId::HEAD).await?;
    let places = RefCell::new(BTreeSet::from_iter(now.overridden()));
    let add = |name: &str| places.borrow_mut().extend(Place::of_object(name));
    clone.metadata_naming.list_changed(&clone.metadata(), 0, &add).await?;
    for place in places.take() {
        let Place::Inodes(chunk) = place else { continue };
        let (old, new) = (then.rows(place).await?, now.rows(place).await?);
        for ino in (chunk.saturating_mul(CHUNK_INODES)..u64::MAX).take(CHUNK_INODES as usize) {
            if differs(ino, &old, &new)? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// A change of data or of entries shows in the inode's times.
fn differs(ino: u64, old: &Rows, new: &Rows) -> Result<bool, OpError> {
    Ok(match (named_inode(old, ino)?, named_inode(new, ino)?) {
        (Some(before), Some(after)) => {
            // A new writer may not have reported its changes yet.
            ![0, before.writer].contains(&after.writer)
                || visible(&before) != visible(&after)
                || xattrs_of(old, ino).ne(xattrs_of(new, ino))
        }
        (before, after) => before != after,
    })
}
