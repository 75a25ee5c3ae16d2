//! Request rate limits: a token bucket for each account, with a burst of one second.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

const BURST: Duration = Duration::from_secs(1);

/// For each limited account, the time at which its bucket is full again.
#[derive(Default)]
pub struct Rates(Mutex<HashMap<String, Instant>>);

impl Rates {
    /// Counts a request, unless it would exceed the limit.
    pub fn admit(&self, account: &str, per_second: u32, now: Instant) -> bool {
        let Some(cost) = BURST.checked_div(per_second) else { return false };
        let mut accounts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let full_at = accounts.entry(account.into()).or_insert(now);
        let next = now.max(*full_at) + cost;
        let is_admitted = next <= now + BURST;
        if is_admitted {
            *full_at = next;
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_followed_by_the_rate() {
        let (rates, start) = (Rates::default(), Instant::now());
        let admitted = |account, ms| {
            (0..100).filter(|_| rates.admit(account, 10, start + Duration::from_millis(ms))).count()
        };
        assert_eq!(
            [admitted("a", 0), admitted("a", 500), admitted("b", 500), admitted("a", 60_000)],
            [10, 5, 10, 10]
        );
        assert!(!rates.admit("c", 0, start));
    }
}
