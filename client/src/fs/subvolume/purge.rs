//! Deletes the objects of a purged subvolume.

use crate::list::{ListPage, Listing};
use crate::{ErrorCode, Pool, Result, concurrent};
use nacre_types::ObjectId;

/// Deletions in flight for each PG that is being listed.
const DELETIONS_PER_PG: usize = 2;

/// Deletes every object in the handle's namespace, under its snapshot context. It lists the pool
/// instead of reading the tree, so it also finds what was leaked or written past the file system.
///
/// An object stays if a snapshot needs it and its omap is too large to be cloned.
pub async fn delete_objects(pool: &Pool) -> Result<()> {
    let delete = |(object, _): (ObjectId, u64)| async move {
        match pool.object(object.name).remove().await {
            Err(error) if !matches!(error.code, ErrorCode::NotFound | ErrorCode::TooLarge) => {
                Err(error)
            }
            _ => Ok(()),
        }
    };
    let delete_page = |page: ListPage| async move {
        concurrent::all(page.objects, DELETIONS_PER_PG, delete).await.map(drop)
    };
    pool.list_all(&Listing::default(), &|_| (), delete_page).await
}
