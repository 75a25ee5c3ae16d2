//! Randomized exponential backoff between attempts to update an object that others update too.

use crate::Cluster;
use std::time::Duration;

/// A conflict between a few writers resolves itself sooner than a pause would end.
const IMMEDIATE_ATTEMPTS: usize = 3;
const FIRST_PAUSE_MS: u64 = 8;
/// The longest pause is about a second.
const DOUBLINGS_MAX: usize = 7;

/// Waits before an attempt, counted from 0. Without this, the same writers lose every round.
pub(super) async fn before_attempt(cluster: &Cluster, attempt: usize) {
    if let Some(doublings) = attempt.checked_sub(IMMEDIATE_ATTEMPTS) {
        let limit_ms = FIRST_PAUSE_MS << doublings.min(DOUBLINGS_MAX);
        cluster.sleep(Duration::from_millis(1 + cluster.random() % limit_ms)).await;
    }
}
