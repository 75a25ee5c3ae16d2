//! Advisory locks with leases, kept in an xattr of the object they lock.
//!
//! A holder is a client instance and a cookie. A lease that has run out does not end the lock: it
//! lets others take it. Whoever lost a lock that way, or by `BreakLock`, is refused from then on
//! where it asserts the lock.
//!
//! Leases are durations on the monotonic clock of the PG's primary. A new primary cannot know how
//! much of one has passed, and counts it from its own beginning: a lease may last longer than it
//! was taken for, never shorter.

use super::limits::{LOCK_HOLDERS_MAX, check_key, fail};
use bytes::Bytes;
use nacre_maps::AuthMap;
use nacre_types::{ClientId, EntityName, mutant};
use nacre_wire::op::{BreakLock, Lock, LockHolder, LockInfo};
use nacre_wire::{ErrorCode, OpError};
use prost::Message;

/// A renewal of a shared lock needs nobody's place, so it leaves expired holders this long to return.
const SHARED_GRACE_MS: u64 = 300_000;

/// What stands before the lease barrier that a holder has confirmed, in its description.
const STAMP_MARK: &str = "/\u{1f}";

/// What leases are measured by. Milliseconds of the primary's monotonic clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LeaseClock {
    pub now_ms: u64,
    /// When this OSD became primary.
    pub since_ms: u64,
    /// Tells this time of being primary from all others, of this OSD and of any.
    pub term: u64,
}

/// All holders of one lock. Exclusive means there is only one.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct LockState {
    #[prost(message, repeated, tag = "1")]
    holders: Vec<StoredHolder>,
}

#[derive(Clone, PartialEq, Eq, Message)]
struct StoredHolder {
    #[prost(uint64, tag = "1")]
    client: u64,
    #[prost(string, tag = "2")]
    entity: String,
    #[prost(string, tag = "3")]
    cookie: String,
    #[prost(bool, tag = "4")]
    shared: bool,
    #[prost(string, tag = "5")]
    description: String,
    /// How long the lease lasts from its last renewal on; 0 for ever.
    #[prost(uint64, tag = "7")]
    duration_ms: u64,
    /// On the clock of the primary of that term.
    #[prost(uint64, tag = "8")]
    renewed_ms: u64,
    #[prost(fixed64, tag = "9")]
    term: u64,
}

impl StoredHolder {
    fn is(&self, entity: &str, client: u64, cookie: &str) -> bool {
        self.client == client && self.entity == entity && self.cookie == cookie
    }

    fn remaining_ms(&self, clock: LeaseClock) -> u64 {
        let renewed = if self.term == clock.term { self.renewed_ms } else { clock.since_ms };
        renewed.saturating_add(self.duration_ms).saturating_sub(clock.now_ms)
    }

    fn expired(&self, clock: LeaseClock) -> bool {
        self.duration_ms != 0 && self.remaining_ms(clock) == 0
    }

    /// Whether its entity still belongs to the cluster.
    fn is_known(&self, auth: Option<&AuthMap>) -> bool {
        auth.is_none_or(|auth| self.entity.parse().is_ok_and(|entity| auth.contains(&entity)))
    }
}

impl LockState {
    pub(crate) fn load(value: Option<Bytes>) -> Result<LockState, OpError> {
        match value {
            None => Ok(LockState::default()),
            Some(value) => LockState::decode(value).map_err(|_| {
                OpError::new(ErrorCode::Io, "the stored state of the lock does not decode")
            }),
        }
    }

    /// The xattr's new value; `None` when nobody holds the lock any more.
    pub(crate) fn store(&self) -> Option<Bytes> {
        (!self.holders.is_empty()).then(|| self.encode_to_vec().into())
    }

    pub(crate) fn lock(
        &mut self,
        lock: &Lock,
        client: ClientId,
        entity: &EntityName,
        clock: LeaseClock,
        auth: Option<&AuthMap>,
    ) -> Result<(), OpError> {
        check_lock(lock)?;
        let entity = entity.to_string();
        let mine = |holder: &StoredHolder| holder.is(&entity, client.number, &lock.cookie);
        if !lock.may_renew && self.holders.iter().any(mine) {
            let text = format!("this client holds lock '{}' already", lock.name);
            return fail(ErrorCode::AlreadyExists, text);
        }
        let mut others: Vec<StoredHolder> =
            self.holders.iter().filter(|h| !mine(h)).cloned().collect();
        let is_shared_renewal = lock.shared && self.holders.iter().any(mine);
        let grace_ms = if is_shared_renewal { SHARED_GRACE_MS } else { 0 };
        let earlier = LeaseClock { now_ms: clock.now_ms.saturating_sub(grace_ms), ..clock };
        // An image's owner with a stamp may still write, until a client stops it and breaks its lock.
        let stays = |it: &StoredHolder| !it.expired(earlier) || it.description.contains(STAMP_MARK);
        others.retain(|holder| stays(holder) && holder.is_known(auth));
        if let Some(other) = others.iter().find(|other| !(other.shared && lock.shared)) {
            return fail(
                ErrorCode::Busy,
                format!(
                    "lock '{}' is held by {}:{:x} (cookie '{}'){}",
                    lock.name,
                    other.entity,
                    other.client,
                    other.cookie,
                    if other.shared { ", shared" } else { "" }
                ),
            );
        }
        if others.len() >= LOCK_HOLDERS_MAX {
            let text = format!(
                "lock '{}' has {LOCK_HOLDERS_MAX} holders, no more are possible",
                lock.name
            );
            return fail(ErrorCode::Busy, text);
        }
        others.push(StoredHolder {
            client: client.number,
            entity,
            cookie: lock.cookie.clone(),
            shared: lock.shared,
            description: lock.description.clone(),
            duration_ms: lock.duration_ms,
            renewed_ms: clock.now_ms,
            term: clock.term,
        });
        self.holders = others;
        Ok(())
    }

    pub(crate) fn unlock(
        &mut self,
        lock: &Lock,
        client: ClientId,
        entity: &EntityName,
    ) -> Result<(), OpError> {
        self.take(&lock.name, &entity.to_string(), client.number, &lock.cookie)
    }

    pub(crate) fn break_lock(&mut self, lock: &BreakLock) -> Result<(), OpError> {
        self.take(&lock.name, &lock.entity, lock.client, &lock.cookie)
    }

    fn take(&mut self, name: &str, entity: &str, client: u64, cookie: &str) -> Result<(), OpError> {
        let before = self.holders.len();
        self.holders.retain(|holder| !holder.is(entity, client, cookie));
        if self.holders.len() == before {
            let text =
                format!("{entity}:{client:x} with cookie '{cookie}' does not hold lock '{name}'");
            return fail(ErrorCode::NotFound, text);
        }
        Ok(())
    }

    pub(crate) fn assert_held(
        &self,
        lock: &Lock,
        client: ClientId,
        entity: &EntityName,
    ) -> Result<(), OpError> {
        let entity = entity.to_string();
        let is_held = |h: &StoredHolder| {
            h.is(&entity, client.number, &lock.cookie) && (lock.shared || !h.shared)
        };
        let held = self.holders.iter().any(is_held);
        if held || mutant!(LockNotChecked) {
            Ok(())
        } else {
            fail(ErrorCode::Fenced, format!("this client lost lock '{}'", lock.name))
        }
    }

    pub(crate) fn info(&self, clock: LeaseClock) -> LockInfo {
        let holders = self.holders.iter().map(|holder| LockHolder {
            client: holder.client,
            entity: holder.entity.clone(),
            cookie: holder.cookie.clone(),
            shared: holder.shared,
            description: holder.description.clone(),
            remaining_ms: if holder.duration_ms == 0 { 0 } else { holder.remaining_ms(clock) },
            expired: holder.expired(clock),
        });
        LockInfo { holders: holders.collect() }
    }
}

fn check_lock(lock: &Lock) -> Result<(), OpError> {
    check_key("a lock's name", lock.name.as_bytes())?;
    for (what, text) in [("cookie", &lock.cookie), ("description", &lock.description)] {
        if text.len() > 256 {
            return fail(ErrorCode::TooLarge, format!("a lock's {what} has at most 256 bytes"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_holder_outlasts_a_gap_while_another_renews() {
        let (name, entity) = ("owner".into(), EntityName::Client("guest".into()));
        let lock =
            Lock { name, shared: true, may_renew: true, duration_ms: 30_000, ..Lock::default() };
        let mut state = LockState::default();
        let holders =
            [(1, 0), (2, 0), (1, 60), (2, 70), (1, 399), (1, 400)].map(|(client, second)| {
                let clock = LeaseClock { now_ms: second * 1000, ..LeaseClock::default() };
                state.lock(&lock, ClientId::claimed(client), &entity, clock, None).unwrap();
                state.holders.len()
            });
        assert_eq!(holders, [1, 2, 2, 2, 2, 1]);
    }
}
