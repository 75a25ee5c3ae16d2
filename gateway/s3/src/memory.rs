//! Memory for bodies, shared by all workers of a gateway and by all accounts.
//!
//! A transfer is charged for the bytes that it holds, not for its length. An account can grow only
//! while at least as much stays free as it holds, so there is always room for the next account. A
//! transfer that gets no memory goes on in small steps instead of waiting.

use s3s::{S3Result, s3_error};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// What a transfer may hold without a charge.
pub const FREE_BYTES: usize = 64 << 10;
/// A transfer widens its window only while this many times its account's memory stays free.
pub const WIDE_HEADROOM: usize = 6;
/// Requests of one account in progress. With `FREE_BYTES` and the HTTP buffers, this bounds the
/// memory that is not charged.
const REQUESTS_MAX: usize = 2048;

#[derive(Default)]
struct Share {
    bytes: usize,
    requests: usize,
}

struct State {
    free: usize,
    accounts: HashMap<Arc<str>, Share>,
}

/// The memory of one gateway process.
#[derive(Clone)]
pub struct Budget(Arc<Mutex<State>>);

/// Bytes that an account holds, and perhaps one of its requests. Dropping it returns them.
pub struct Charge {
    budget: Budget,
    account: Arc<str>,
    held: Share,
}

impl Budget {
    pub fn new(bytes: usize) -> Budget {
        Budget(Arc::new(Mutex::new(State { free: bytes, accounts: HashMap::new() })))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a request of an account, until the charge is dropped.
    pub fn admit(&self, account: &str) -> S3Result<Charge> {
        let (mut state, account) = (self.lock(), Arc::<str>::from(account));
        let share = state.accounts.entry(account.clone()).or_default();
        if share.requests >= REQUESTS_MAX {
            return Err(s3_error!(
                SlowDown,
                "this account has {REQUESTS_MAX} requests in progress; retry later"
            ));
        }
        share.requests += 1;
        Ok(Charge { budget: self.clone(), account, held: Share { bytes: 0, requests: 1 } })
    }
}

impl Charge {
    /// Moves up to `bytes` to a new charge of the same account.
    pub fn split(&mut self, bytes: usize) -> Charge {
        let bytes = bytes.min(self.held.bytes);
        self.held.bytes -= bytes;
        let mut part = self.empty();
        part.held.bytes = bytes;
        part
    }

    /// A new charge of the same account, for no bytes yet.
    pub fn empty(&self) -> Charge {
        Charge {
            budget: self.budget.clone(),
            account: self.account.clone(),
            held: Share::default(),
        }
    }

    /// Grows to `bytes` if `headroom` times what the account then holds stays free.
    pub fn try_grow(&mut self, bytes: usize, headroom: usize) -> bool {
        let Some(more) = bytes.checked_sub(self.held.bytes).filter(|more| *more > 0) else {
            return true;
        };
        let state = &mut *self.budget.lock();
        let held = state.accounts.get(&self.account).map_or(0, |share| share.bytes) + more;
        if held * headroom + more > state.free {
            return false;
        }
        state.accounts.entry(self.account.clone()).or_default().bytes = held;
        state.free -= more;
        self.held.bytes = bytes;
        true
    }

    /// Grows or shrinks to `bytes`. Returns `false`, and changes nothing, if there is no room.
    pub fn try_hold(&mut self, bytes: usize) -> bool {
        let bytes = if bytes <= FREE_BYTES { 0 } else { bytes };
        if bytes < self.held.bytes {
            drop(self.split(self.held.bytes - bytes));
        }
        self.try_grow(bytes, 1)
    }

    /// Whether `headroom` times what the account holds is free.
    pub fn has_headroom(&self, headroom: usize) -> bool {
        let held = self.of_account();
        held * headroom <= self.budget.lock().free
    }

    /// What the whole account holds.
    pub fn of_account(&self) -> usize {
        self.budget.lock().accounts.get(&self.account).map_or(0, |share| share.bytes)
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        if self.held.bytes + self.held.requests == 0 {
            return;
        }
        let state = &mut *self.budget.lock();
        state.free += self.held.bytes;
        if let Some(share) = state.accounts.get_mut(&self.account) {
            share.bytes -= self.held.bytes;
            share.requests -= self.held.requests;
            if share.bytes + share.requests == 0 {
                state.accounts.remove(&self.account);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn an_account_leaves_room_for_the_next() {
        let budget = Budget::new(64 * MIB);
        let (mut first, mut second) = (budget.admit("a").unwrap(), budget.admit("b").unwrap());
        assert!(first.try_hold(32 * MIB) && !first.try_hold(33 * MIB));
        assert!(!first.empty().try_hold(MIB) && first.empty().try_hold(FREE_BYTES));
        assert!(second.try_hold(16 * MIB) && !second.try_hold(17 * MIB));
        let frame = first.split(MIB);
        drop((first, second));
        assert_eq!(budget.lock().free, 63 * MIB);
        drop(frame);
        assert!(budget.lock().accounts.is_empty());
    }

    #[test]
    fn an_account_has_a_limited_number_of_requests() {
        let budget = Budget::new(MIB);
        let held: Vec<_> = (0..REQUESTS_MAX).map(|_| budget.admit("a").unwrap()).collect();
        assert!(budget.admit("a").is_err() && budget.admit("b").is_ok());
        drop(held);
        assert!(budget.admit("a").is_ok());
    }
}
