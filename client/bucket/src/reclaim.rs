//! Removing what nothing names any more. Each step can be repeated: the garbage row goes last.

use crate::error::unless_full;
use crate::hold::is_held;
use crate::references::release;
use crate::tree::Tree;
use crate::window::Window;
use crate::writer::piece;
use crate::{Error, Result, Store};
use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _};
use nacre_index::{Blob, Forget, Garbage, GarbageItem, Header, ListGarbage, Prune, Reason, Sweep};
use std::time::Duration;

/// A range that was merged into another stays for so long: what was sent to it when it was new
/// would make it anew.
const MERGED_KEPT: Duration = Duration::from_secs(600);
/// Pieces of one blob that are removed at once.
const PIECES_AT_ONCE: usize = 8;
const BLOBS_AT_ONCE: usize = 64;
const UPLOADS_AT_ONCE: usize = 4;

fn is_upload(garbage: &Garbage) -> bool {
    garbage.blob.list > 0 || garbage.blob.pieces == 0
}

impl Store {
    /// Removes the garbage of a range that is that old. Answers how many blobs went.
    pub(crate) async fn clear(&self, tree: &Tree, range: u64, aged: Duration) -> Result<u64> {
        let (mut after, mut gone) = (Bytes::new(), 0);
        loop {
            let aged_ms = aged.as_millis() as u64;
            let list = tree.call(range, ListGarbage { aged_ms, after }).await?;

            // Removals that are under way together share the disks' flushes. An upload's parts are
            // such a batch already.
            let (uploads, blobs) =
                list.items.into_iter().partition(|item| is_upload(&item.garbage));
            let mut results = self.clear_items(blobs, aged, BLOBS_AT_ONCE).await;
            results.extend(self.clear_items(uploads, aged, UPLOADS_AT_ONCE).await);

            // One blob that cannot be removed does not keep the rows of the others.
            let names: Vec<Bytes> = results.iter().flatten().flatten().cloned().collect();
            gone += names.len() as u64;
            if !names.is_empty() {
                tree.call(range, Forget { names, signposts: Vec::new() }).await?;
            }
            results.into_iter().try_for_each(|result| result.map(drop))?;

            if list.after.is_empty() {
                return Ok(gone);
            }
            after = list.after;
        }
    }

    /// Removes what garbage rows name. Each result has the row's name if that can go now.
    async fn clear_items(
        &self,
        items: Vec<GarbageItem>,
        aged: Duration,
        at_once: usize,
    ) -> Vec<Result<Option<Bytes>>> {
        let clear = async |GarbageItem { name, garbage }| {
            if !aged.is_zero() && is_held(&self.anchor(&garbage.blob).0).await? {
                return Ok(None);
            }
            let is_gone = match is_upload(&garbage) {
                true => Box::pin(self.reclaim_upload(&garbage)).await,
                false => self.reclaim(&garbage.blob).await,
            };
            Ok(unless_full(is_gone)?.then_some(name))
        };
        stream::iter(items).map(clear).buffer_unordered(at_once).collect().await
    }

    /// Looks after the ranges that were merged into this one: they have garbage of their own, and
    /// go with it. Answers how many blobs went.
    pub(crate) async fn clear_merged(
        &self,
        tree: &Tree,
        range: u64,
        header: &Header,
        aged: Duration,
    ) -> Result<u64> {
        let (mut blobs, mut signposts) = (0, Vec::new());
        for &merged in &header.signposts {
            let is_gone = match tree.header(merged).await {
                Err(error) if error.is(Reason::NoRange) => true,
                result => {
                    let header = result?;
                    unless_full(tree.tend(merged, &header).await)?;
                    blobs += self.clear(tree, merged, aged).await?;
                    let age = self.pool().cluster().wall_ms().saturating_sub(header.merged_ms);
                    age >= MERGED_KEPT.as_millis() as u64 && remove_range(tree, merged).await?
                }
            };
            if is_gone {
                signposts.push(merged);
            }
        }
        if !signposts.is_empty() {
            tree.call(range, Forget { names: Vec::new(), signposts }).await?;
        }
        Ok(blobs)
    }

    /// Gives up one reference to a blob, and removes it if that was the last.
    async fn reclaim(&self, blob: &Blob) -> Result<bool> {
        let (first, anchor) = self.anchor(blob);
        if (blob.shared || blob.reference != 0) && !release(&first, anchor, blob.reference).await? {
            return Ok(true);
        }
        let mut removing = Window::new();
        for number in 0..blob.pieces {
            let object = piece(self.pool(), &blob.id, number);
            let remove = async move { Ok(crate::error::found(object.remove().await).map(drop)?) };
            removing.begin(remove).await;
            if removing.len() >= PIECES_AT_ONCE {
                removing.next().await.transpose()?;
            }
        }
        while let Some(removed) = removing.next().await {
            removed?;
        }
        Ok(true)
    }

    /// Removes an upload, or what its completed object does not consist of. `false`: somebody may
    /// still be writing to it.
    async fn reclaim_upload(&self, garbage: &Garbage) -> Result<bool> {
        let (blob, tree) = (&garbage.blob, self.upload_tree(&garbage.blob.id));
        let (object, anchor) = self.anchor(&Blob { pieces: 0, ..blob.clone() });
        if !garbage.rest
            && (blob.shared || blob.reference != 0)
            && !release(&object, anchor, blob.reference).await?
        {
            return Ok(true);
        }
        let list = if garbage.rest { blob.list } else { 0 };
        match self.prune(&tree, list).await {
            // Nothing is left of it.
            Err(error) if error.is(Reason::NoRange) => return Ok(true),
            result => result?,
        }
        let header = match tree.header(0).await {
            // The upload's other garbage row has just taken it.
            Err(error) if error.is(Reason::NoRange) => return Ok(true),
            result => result?,
        };
        if header.counters.intents + header.counters.garbage > 0 {
            return Ok(false);
        }
        // Another walk may have touched it meanwhile, and may die: the garbage row must stay then.
        Ok(garbage.rest || remove_range(&tree, 0).await?)
    }

    pub(crate) async fn prune(&self, tree: &Tree, list: u32) -> Result<()> {
        let mut after = Bytes::new();
        loop {
            match tree.call(0, Prune { list, after }).await {
                // Of the whole upload nothing stays, whatever this list was.
                Err(error) if error.is(Reason::NotNow) => break,
                result => after = result?.after,
            }
            if after.is_empty() {
                break;
            }
        }
        sweep(tree, 0).await?;
        self.clear(tree, 0, Duration::ZERO).await.map(drop)
    }
}

/// Has a range give up what nobody will finish.
pub(crate) async fn sweep(tree: &Tree, range: u64) -> Result<()> {
    let mut after = Bytes::new();
    loop {
        after = tree.call(range, Sweep { after }).await?.after;
        if after.is_empty() {
            return Ok(());
        }
    }
}

/// Removes the object of a range that has nothing in it and never will. `false` if it has.
pub(crate) async fn remove_range(tree: &Tree, range: u64) -> Result<bool> {
    use crate::error::{found, in_time};
    use nacre_client::ObjectRequest;
    let object = tree.range(range);
    let Some(seen) = found(object.run(ObjectRequest::new().stat()).await)? else { return Ok(true) };
    let header = match tree.header(range).await {
        Err(error) if error.is(Reason::NoRange) => return Ok(true),
        result => result?,
    };
    // Of a bucket that is gone, how its uploads ended is of no interest.
    let counters = header.counters;
    let only_receipts = header.closed
        && !header.is_moving()
        && header.signposts.is_empty()
        && counters.rows == counters.receipts;
    if !header.is_removable() && !only_receipts {
        return Ok(false);
    }
    let remove = ObjectRequest::new().assert_version(seen.version()).remove();
    let removed = in_time(found(object.run(remove).await)).map_err(Error::from)?;
    Ok(removed.is_some())
}
