//! Background accounting: counts an existing tree, and ends the charge of closed unlinked files.

use super::quotas::COUNT;
use super::{Effect, Mds};
use crate::place::Place;
use crate::usage;
use crate::view::Stop;
use nacre_types::Outbox;
use std::collections::BTreeSet;

/// Names that are counted between two ticks, so that clients come first.
const TICK_NAMES: usize = 2048;
/// What a step costs besides its names.
const STEP_COST: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Counting {
    budget: usize,
    is_waiting: bool,
    /// Objects that could not be read during this generation.
    unreadable: BTreeSet<Place>,
    generation: Option<u64>,
}

impl Counting {
    pub(super) fn is_unreadable(&self, place: Place) -> bool {
        self.unreadable.contains(&place)
    }

    pub(super) fn skip(&mut self, place: Place) {
        self.unreadable.insert(place);
        self.is_waiting = false;
    }
}

impl Mds {
    pub(super) fn resume_counting(&mut self, out: &mut Outbox<Effect>) {
        let (generation, outcome, _) = self.try_out(0, |view| {
            if view.generation().is_none() {
                usage::recount(view);
            }
            Ok(view.generation())
        });
        self.commit(outcome);
        let (counting, generation) = (&mut self.quotas.counting, generation.ok().flatten());
        if std::mem::replace(&mut counting.generation, generation) != generation {
            counting.unreadable.clear();
        }
        counting.budget = TICK_NAMES;
        if !counting.is_waiting {
            self.count(out);
        }
    }

    pub(super) fn count(&mut self, out: &mut Outbox<Effect>) {
        self.quotas.counting.is_waiting = false;
        let unreadable = self.quotas.counting.unreadable.clone();
        while self.quotas.counting.budget > 0 && !self.lacks_room() {
            let (result, outcome, _) = self.try_out(0, |view| match usage::is_counted(view) {
                true => usage::release_closed(view).map(|_| TICK_NAMES),
                false => usage::count_some(view, &unreadable),
            });
            let counting = &mut self.quotas.counting;
            match result {
                Ok(names) => counting.budget = counting.budget.saturating_sub(names + STEP_COST),
                Err(Stop::Load(places)) if !unreadable.contains(&places[0]) => {
                    counting.is_waiting = true;
                    return self.stopped((COUNT, 0), Stop::Load(places), 0, out);
                }
                Err(_) => return,
            }
            self.commit(outcome);
        }
    }
}
