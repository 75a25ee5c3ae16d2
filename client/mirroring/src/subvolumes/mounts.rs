//! One transfer of a subvolume: it mounts both sides, copies, and takes the point's snapshot.

use super::inodes::{Copier, failed};
use super::{check_lease, evict_writer, find, point_name, points, revert, set_size, size_at};
use crate::follow::Transfer;
use crate::record::{Cursor, Partial};
use crate::site::{Site, lost_point};
use futures_util::future::{Either, join, select};
use nacre_admin::subvolume::{Snapshot, by_id};
use nacre_client::fs::FileSystem;
use nacre_client::fs::layout::{ROOT, Scope};
use nacre_client::fs::tree::{MIRROR_PLACE, READER_PLACE, Tree};
use nacre_client::{ErrorCode, OpError, Result};
use std::any::Any;
use std::pin::pin;

/// The values of [`Cursor::position`]. Only a walk can continue after an interruption.
const APPLYING: u64 = 0;
const WALKING: u64 = 1;

/// What a transfer reads on the peer.
pub(super) struct Source {
    pub tree: Tree,
    pub point: Snapshot,
}

/// The last common point on both sites.
pub(super) struct Base {
    pub theirs: Snapshot,
    pub own: Snapshot,
}

async fn mount(site: &Site, tree: &Tree, place: &str) -> Result<(FileSystem, Box<dyn Any>)> {
    let missing = || OpError::new(ErrorCode::Internal, "this site cannot start a client");
    let (cluster, client) = site.connect.as_ref().ok_or_else(missing)?().await?;
    let fs = site.fs.as_deref().unwrap_or_default();
    Ok((FileSystem::open_subvolume(&cluster, fs, &by_id(tree.id()), place).await?, client))
}

pub(crate) async fn receive(transfer: &mut Transfer<'_>, _: usize, partial: Partial) -> Result<()> {
    let (turn, site) = (&*transfer.turn, &transfer.turn.site.clone());

    // Stage 1: find the snapshots. That of the point is taken last, so with it all is done.
    let (_, tree) = find(site, &turn.record.members[0]).await?;
    let mut own = points(&tree).await?;
    if own.contains_key(&partial.point) {
        return Ok(());
    }
    let (_, peer) = turn.remote(find(transfer.peer, &transfer.source.members[0])).await?;
    let mut theirs = turn.remote(points(&peer)).await?;
    let source =
        Source { tree: peer, point: theirs.remove(&partial.point).ok_or_else(lost_point)? };
    let base = |id: u64| Some(Base { theirs: theirs.remove(&id)?, own: own.remove(&id)? });
    let base = partial.base.and_then(base);
    let position = partial.cursor.map(|cursor| cursor.position);

    // Stage 2: clear up after an interrupted transfer. A diff applies only to its exact base.
    evict_writer(site, &tree).await?;
    if position == Some(APPLYING) && base.is_some() {
        revert(site, &turn.record, partial.base).await?;
    }

    // Stage 3: mount both sides, and copy. The quotas are lifted, because the tree can be larger
    // on its way than at either end.
    set_size(site, &tree, 0).await?;
    let (from, _peer_client) =
        turn.remote(mount(transfer.peer, &source.tree, READER_PLACE)).await?;
    let (to, _own_client) = mount(site, &tree, MIRROR_PLACE).await?;
    let work = async {
        let copied = Box::pin(async {
            // From here on, the next holder of the lease finds this session, and evicts it.
            let old = to.usage(ROOT).await.map_err(failed)?.max_files;
            check_lease(site).await?;
            if old > 0 {
                tree.limit_files(0).await?;
            }
            copy(transfer, &source, (&from, &to), base, position).await?;
            let usage = from.usage(Scope::Snapshot(source.point.number).join(ROOT));
            match transfer.turn.remote(async { usage.await.map_err(failed) }).await?.max_files {
                0 => Ok(()),
                max => tree.limit_files(max).await,
            }
        })
        .await;
        copied.and(join(from.unmount(), to.unmount()).await.1.map_err(failed))
    };

    let copied = match select(pin!(work), pin!(join(from.run(), to.run()))).await {
        Either::Left((copied, _)) => copied,
        Either::Right((_, work)) => work.await,
    };
    let refusal = from.refusal().or(to.refusal());
    copied.map_err(|error| refusal.map_or(error, |why| OpError::new(ErrorCode::Io, why)))?;

    // Stage 4: take the snapshot. What was read counts only if the peer still has the point.
    if !transfer.turn.remote(points(&source.tree)).await?.contains_key(&partial.point) {
        return Err(lost_point());
    }
    set_size(site, &tree, size_at(&source.point)).await?;
    check_lease(site).await?;
    tree.create_snapshot(ROOT, &point_name(partial.point)).await.map(drop)
}

/// Applies the diff from the base. Without one, it empties the tree and walks the whole point.
async fn copy(
    transfer: &mut Transfer<'_>,
    source: &Source,
    mounts: (&FileSystem, &FileSystem),
    base: Option<Base>,
    position: Option<u64>,
) -> Result<()> {
    if position != Some(WALKING) {
        transfer.save_cursor(Cursor { position: APPLYING, ..Cursor::default() }).await?;
        let copier = Copier::new(transfer, source, mounts);
        if let Some(base) = base {
            match copier.apply(&base).await {
                // The peer cannot compare these snapshots.
                Err(error) if error.code == ErrorCode::NotSupported => {}
                result => return result,
            }
        }

        // A walk skips the files that look done, so the old ones must be durably gone before it.
        copier.empty(ROOT).await.and(mounts.1.sync_all().await.map_err(failed))?;
        transfer.save_cursor(Cursor { position: WALKING, ..Cursor::default() }).await?;
    }
    Copier::new(transfer, source, mounts).walk().await
}
