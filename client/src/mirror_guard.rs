//! Refuses the changes that a mirror could not follow, or that would lose its last point.
//!
//! `nacre-mirroring` writes the records, and its tests cover these checks.

use crate::{ErrorCode, OpError, Pool, Result, if_found};
use prost::Message;

/// An omap from a mirror's ID to its record. It also carries the mirrors' locks.
pub const REGISTRY: &str = "mirrors";

// The stored values of `Kind`, `Role` and `State` in `nacre-mirroring`, which depends on this
// crate.
const KIND_GROUP: i32 = 1;
const ROLE_DEMOTED: i32 = 2;
const ROLE_COPY: i32 = 3;
const STATE_PROMOTABLE: i32 = 4;
const STATE_SPLIT_BRAIN: i32 = 5;

/// The fields of a record that the checks need.
#[derive(Message)]
pub(crate) struct Mirror {
    #[prost(int32, tag = "3")]
    kind: i32,
    #[prost(string, tag = "4")]
    name: String,
    #[prost(string, repeated, tag = "5")]
    members: Vec<String>,
    #[prost(int32, tag = "6")]
    role: i32,
    #[prost(int32, tag = "7")]
    state: i32,
}

impl Mirror {
    /// The mirrors that have one of these images or subvolumes, unless they are being disabled.
    async fn of(pool: &Pool, ids: &[&str]) -> Result<Vec<Mirror>> {
        let pairs = if_found(pool.object(REGISTRY).omap("").await)?.unwrap_or_default();
        // The job reports a damaged record, which must not block the pool's other images.
        let all = pairs.into_iter().filter_map(|(_, record)| Mirror::decode(record).ok());
        Ok(all.filter(|one| !one.is_leaving() && ids.iter().any(|id| one.has(id))).collect())
    }

    /// The mirror of the group that has these images.
    pub async fn of_group(pool: &Pool, ids: &[&str]) -> Result<Option<Mirror>> {
        Ok(Mirror::of(pool, ids).await?.into_iter().find(|one| one.kind == KIND_GROUP))
    }

    pub fn has(&self, id: &str) -> bool {
        self.members.iter().any(|member| member == id)
    }

    /// The two roles after `Copy` are those of a mirror that is being disabled.
    fn is_leaving(&self) -> bool {
        self.role > ROLE_COPY
    }

    pub fn is_sealed(&self) -> bool {
        matches!(self.role, ROLE_DEMOTED | ROLE_COPY)
    }
}

/// Fails for a demoted primary whose last point may exist nowhere else.
pub(crate) async fn check_removable(pool: &Pool, id: &str) -> Result<()> {
    // A promotable peer has the last point. In a split brain the peer does not pull it, and
    // removing this side is one way for the user to decide.
    let is_needed = |one: &Mirror| {
        one.role == ROLE_DEMOTED && !matches!(one.state, STATE_PROMOTABLE | STATE_SPLIT_BRAIN)
    };
    let Some(needed) = Mirror::of(pool, &[id]).await?.into_iter().find(is_needed) else {
        return Ok(());
    };
    let text = format!(
        "'{}' is demoted, and its peer may still lack the last writes: wait until `nacre mirror \
         status` shows it as a copy, or take it back with `nacre mirror promote --force`",
        nacre_admin::text::printable(&needed.name, 256)
    );
    Err(OpError::new(ErrorCode::Busy, text))
}

/// The error for a change to a copy, which a promotion would pass on to the other site.
pub(crate) fn sealed(what: &str) -> OpError {
    let text = format!("{what} is a read-only mirror: make this change on the primary");
    OpError::new(ErrorCode::ReadOnly, text)
}
