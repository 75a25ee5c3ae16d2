//! What a PG is told of the requests that this client has no answers to.
//!
//! The PG remembers each request until it is told that its client has the answer. Mostly one number
//! says so, below which all are answered. One lost answer would hold that number back, and the PG
//! would have to remember all that was asked since, so that what it can remember ran out: then each
//! that is open is named.

use nacre_types::{PgId, SequenceMap};
use nacre_wire::op::UNANSWERED_MAX;
use std::collections::BTreeMap;

/// So many requests later one counts as old.
const FAR: u64 = 256;
/// Up to so many PGs keep their entries without calls, so that a request allocates none.
const KEPT_PGS_MAX: usize = 512;

/// The numbers of calls.
type Open = SequenceMap<()>;

/// The calls to each PG, by the present map.
#[derive(Debug, Default)]
pub(super) struct ByPg(BTreeMap<u64, Open>);

impl ByPg {
    pub fn of(&self, pg: PgId) -> Option<&Open> {
        self.0.get(&pg.as_u64())
    }

    pub fn insert(&mut self, pg: PgId, seq: u64) {
        self.0.entry(pg.as_u64()).or_default().insert(seq, ());
    }

    pub fn remove(&mut self, pg: PgId, seq: u64) {
        let Some(open) = self.0.get_mut(&pg.as_u64()) else { return };
        open.remove(&seq);
        if open.is_empty() && self.0.len() > KEPT_PGS_MAX {
            self.0.remove(&pg.as_u64());
        }
    }
}

/// Once one request has been without an answer while many others were made, the PG is told of each
/// that is: it would have to remember all since. Not of very many, which would cost more than it
/// helps.
pub(super) fn named(open: &Open, seq: u64) -> Vec<u64> {
    let far = |first: &u64| seq.saturating_sub(*first) > FAR + 2 * open.len() as u64;
    if open.len() > UNANSWERED_MAX || !open.keys().next().is_some_and(far) {
        return Vec::new();
    }
    open.keys().copied().take_while(|&other| other < seq).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open_of(numbers: impl IntoIterator<Item = u64>) -> Open {
        let mut open = Open::default();
        numbers.into_iter().for_each(|seq| *open.insert(seq, ()));
        open
    }

    #[test]
    fn the_unanswered_are_named_once_one_of_them_is_old() {
        let none: Vec<u64> = Vec::new();
        let open = open_of([10, 300, 301, 305]);
        assert_eq!(named(&open, 274), none, "not yet");
        assert_eq!(named(&open, 275), [10]);
        assert_eq!(named(&open, 305), [10, 300, 301], "those before it");
        assert_eq!(named(&open, 10), none, "nothing is before it");
        let many = open_of(0..=UNANSWERED_MAX as u64);
        assert_eq!(named(&many, 10_000), none, "too many");
    }
}
