//! Stops the writes of a silent owner without an entry in the blocklist.
//!
//! Each pool has a *lease barrier*, which is an epoch. OSDs refuse a write to an image that was
//! sent with an older osdmap. An owner that sees a new barrier sends nothing until it has renewed
//! its lock with that barrier as the lock's *stamp*, and has read the header. So once every primary
//! has a barrier above a lock's stamp, that owner writes nothing more without renewing the lock.
//!
//! ```text
//!   raise    the monitors raise the barrier, unless it is above the stamp already
//!   reach    every primary of the pool has that osdmap
//!   break    a new owner breaks the lock, provided that its stamp is unchanged
//! ```
//!
//! A snapshot needs only the first two steps, and leaves the owner its image. One barrier serves all
//! owners that have died before it, and costs each living owner of the pool two requests.

use super::Image;
use super::owner::{ImageOwner, OWNER_LOCK};
use crate::objecter::barrier::outdated;
use crate::{ErrorCode, Object, OpError, Pool, Result, concurrent};
use nacre_admin::fence::RaiseBarrier;
use nacre_maps::OsdMap;
use nacre_types::{EVersion, Epoch, OsdId, PgId, reached};
use nacre_wire::op::LockHolder;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// Primaries that are told of a fence at once.
const PRIMARIES_AT_ONCE: usize = 64;
/// While the monitors refuse, because the barrier has risen too often.
const RETRY_PERIOD: Duration = Duration::from_secs(1);

/// Resolves when that owner cannot write without renewing its lock and reading the header. False if
/// no barrier can stop it: it is of an older release, or its stamp is of no epoch of this cluster.
pub(super) async fn hold_back(pool: &Pool, owner: &ImageOwner) -> Result<bool> {
    let cluster = pool.cluster();
    let Some(stamp) = owner.stamp else { return Ok(false) };

    loop {
        let map: Rc<OsdMap> = cluster.osdmap().await?;
        let barrier: Option<Epoch> = map.pool(pool.id()).map(nacre_maps::Pool::lease_barrier);
        if barrier.is_some_and(|barrier| barrier > stamp) {
            break;
        }
        match cluster.ask(&RaiseBarrier::new(pool.id().0, pool.namespace(), stamp.0)).await {
            Err(error) if error.code == ErrorCode::Busy => cluster.sleep(RETRY_PERIOD).await,
            Err(error) if error.code == ErrorCode::InvalidArgument => return Ok(false),
            raised => drop(cluster.wait_for_map(Epoch(raised?.epoch)).await?),
        }
    }

    reached("image: a silent owner is held back by the barrier");
    reach_primaries(pool).await.map(|()| true)
}

/// The header's version, if these holders still have their locks with the same stamps.
pub(super) async fn still_silent(
    header: &Object,
    silent: &[LockHolder],
) -> Result<Option<EVersion>> {
    let (holders, version) = header.versioned_lock_holders(OWNER_LOCK).await?;
    let is_unchanged = |was: &LockHolder| {
        holders.iter().any(|is| {
            (is.client, &is.cookie, &is.description) == (was.client, &was.cookie, &was.description)
        })
    };
    Ok(silent.iter().all(is_unchanged).then_some(version))
}

impl Image {
    /// Runs a write that may be repeated, and again if it lacked a snapshot. The caller keeps its
    /// pass meanwhile, so that a flush waits for it.
    pub(super) async fn retrying<T>(&self, write: impl AsyncFn() -> Result<T>) -> Result<T> {
        loop {
            match write().await {
                Err(error) if self.catches_up(&error).await? => {}
                result => return result,
            }
        }
    }

    /// Whether a write has failed only because it lacked a snapshot, which the next one will name.
    pub(super) async fn catches_up(&self, error: &OpError) -> Result<bool> {
        if *error != outdated() {
            return Ok(false);
        }
        reached("image: an owner catches up with a snapshot");
        Box::pin(self.refresh()).await?;
        Ok(!self.inner.gone.get())
    }
}

/// Resolves when every primary of the pool has this client's osdmap.
pub(super) async fn reach_primaries(pool: &Pool) -> Result<()> {
    let map: Rc<OsdMap> = pool.cluster().osdmap().await?;
    let pg_num: u32 = map.pool(pool.id()).map_or(0, |pool| pool.pg_num);

    // Of each primary the PG with the most members: one that lacks some may have to wait for them.
    let mut primaries: BTreeMap<OsdId, (usize, PgId)> = BTreeMap::new();
    for pg in (0..pg_num).map(|seed| PgId::new(pool.id(), seed)) {
        let Some(place) = map.pg(pg) else { continue };
        let Some(primary) = place.primary() else { continue };
        let members: usize = place.acting.len();
        let best = primaries.entry(primary).or_insert((members, pg));
        if members > best.0 {
            *best = (members, pg);
        }
    }
    let told = primaries.into_values().map(|(_, pg)| pg);
    concurrent::all(told, PRIMARIES_AT_ONCE, |pg| pool.reach(pg)).await.map(drop)
}
