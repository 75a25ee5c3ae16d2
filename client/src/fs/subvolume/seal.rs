//! What only the mirror job may do to a subvolume's copy. The monitors cannot tell that job from an
//! administrator.

use super::{Subvolumes, controlled_tree};
use crate::{ErrorCode, OpError, Result, if_found, mirror_guard};
use nacre_admin::fs_tree::Tree;
use nacre_types::PoolId;

/// How the names of a mirror's points begin.
#[doc(hidden)]
pub const MIRROR_POINT: &str = ".mirror.";

impl Subvolumes {
    /// A handle for the mirror job.
    #[doc(hidden)]
    #[must_use]
    pub fn past_seal(self) -> Subvolumes {
        Subvolumes { passes_seal: true, ..self }
    }

    async fn if_sealed(&self, id: u32) -> Result<Option<Tree>> {
        if self.passes_seal {
            return Ok(None);
        }
        let found = if_found(Box::pin(controlled_tree(&self.cluster, id)).await)?;
        Ok(found.filter(|found| found.control.read_only).map(|found| found.tree))
    }

    pub(in crate::fs) async fn check_unsealed(&self, id: u32) -> Result<()> {
        self.if_sealed(id).await?.map_or(Ok(()), |_| Err(mirror_guard::sealed("the subvolume")))
    }

    pub(super) async fn check_removable(&self, id: u32) -> Result<()> {
        let Some(tree) = self.if_sealed(id).await? else { return Ok(()) };
        let pool = self.cluster.pool_of_id(PoolId(tree.data_pool)).await?;
        Box::pin(mirror_guard::check_removable(&pool, &id.to_string())).await
    }

    pub(super) async fn check_snapshot_removable(&self, tree: u32, id: u64) -> Result<()> {
        let Some(tree) = self.if_sealed(tree).await? else { return Ok(()) };
        if tree.snapshots.iter().any(|one| one.id == id && one.name.starts_with(MIRROR_POINT)) {
            let text =
                "a failover needs this point of a mirror's copy: to free it, disable the mirror";
            return Err(OpError::new(ErrorCode::ReadOnly, text));
        }
        Ok(())
    }
}
