//! Object lock: retention and legal hold.
//!
//! **Invariant (s3 B10):** nobody removes a version while either holds, whoever asks.

use crate::call::Reason;
use crate::record::{Lock, Retention, Version};
use crate::table::Result;

fn retention(lock: Lock) -> Retention {
    Retention::try_from(lock.retention).unwrap_or(Retention::Compliance)
}

/// Refuses to remove a version that is kept. `bypass`: the sender may remove what is under
/// governance.
pub(crate) fn may_remove(version: &Version, now_ms: u64, bypass: bool) -> Result<()> {
    let Some(lock) = version.lock else { return Ok(()) };
    let retained = now_ms < lock.until_ms
        && match retention(lock) {
            Retention::None => false,
            Retention::Governance => !bypass,
            Retention::Compliance => true,
        };
    if lock.hold || retained { Err(Reason::Locked.into()) } else { Ok(()) }
}

/// The lock with another retention. Compliance can only be prolonged, and so can governance without
/// the right to bypass it.
pub(crate) fn retain(lock: Lock, wanted: Lock, now_ms: u64, bypass: bool) -> Result<Lock> {
    let free = match retention(lock) {
        _ if now_ms >= lock.until_ms => true,
        Retention::None => true,
        Retention::Governance => bypass,
        Retention::Compliance => false,
    };
    let prolongs = wanted.retention == lock.retention && wanted.until_ms >= lock.until_ms;
    if free || prolongs {
        return Ok(Lock { hold: lock.hold, ..wanted });
    }
    Err(Reason::Locked.into())
}

impl Version {
    /// Whether a retention or legal hold forbids removing the version at that time. `bypass`: the
    /// caller may remove what is under governance.
    pub fn is_locked(&self, now_ms: u64, bypass: bool) -> bool {
        may_remove(self, now_ms, bypass).is_err()
    }
}

impl Lock {
    /// Whether this retention may be replaced by `wanted` at that time.
    pub fn may_become(self, wanted: Lock, now_ms: u64, bypass: bool) -> bool {
        retain(self, wanted, now_ms, bypass).is_ok()
    }
}
