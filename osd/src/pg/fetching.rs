//! Lets work wait for its index rows, so that the reactor does not. The store's `fetch.rs` explains
//! rehearsals.

use super::PgContext;
use super::shared::Task;
use crate::token::Purpose;
use nacre_store::ObjectStore;
use nacre_types::{PgId, mutant, reached};

/// Each fetch leads to further rows: an onode, its shards, their counts. After so many the work runs
/// anyway, because it may need more rows than the cache can keep.
const ROUNDS_MAX: u8 = 16;

/// The fetches of one piece of work.
#[derive(Clone, Copy, Debug, Default)]
pub struct Fetching {
    rounds: u8,
    is_waiting: bool,
}

impl Fetching {
    /// A fetch has ended. Returns whether the work was waiting for one, and is to be tried again.
    pub fn end(&mut self) -> bool {
        std::mem::take(&mut self.is_waiting)
    }
}

impl PgContext<'_> {
    /// Whether the work can run now. If not, a fetch is under way, and ends with that purpose.
    pub(crate) fn has_rows(
        &mut self,
        fetching: &mut Fetching,
        purpose: Purpose,
        mut work: impl FnMut(&dyn ObjectStore),
    ) -> bool {
        if fetching.is_waiting {
            return false;
        }
        if fetching.rounds >= ROUNDS_MAX
            || mutant!(IndexReadsBlock)
            || self.store.rehearse(&mut work)
        {
            fetching.rounds = 0;
            return true;
        }

        reached("work waits for index rows");
        *fetching = Fetching { rounds: fetching.rounds + 1, is_waiting: true };
        self.store.fetch_missed(self.tokens.issue(purpose));
        false
    }

    /// The same for a unit that the budget has just admitted. The unit goes on during the fetch, and
    /// the PG then gets a turn in which it is admitted again.
    pub(crate) fn unit_has_rows(
        &mut self,
        claim: (PgId, Task),
        work: impl FnMut(&dyn ObjectStore),
    ) -> bool {
        let mut fetching = *self.shared.budget.fetching(claim.1);
        let has_rows = self.has_rows(&mut fetching, Purpose::UnitRows(claim), work);
        *self.shared.budget.fetching(claim.1) = fetching;
        has_rows
    }
}
