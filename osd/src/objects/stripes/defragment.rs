//! Finds the windows whose present content takes many disk requests to read.
//!
//! Snapshots keep overwritten blocks alive, so their stripes never count as worn. Each night's
//! writes add another stripe to the head, and a sequential read has to visit them all.

use super::recode::{Planner, Recode, replicated_blocks};
use super::{Shared, Sharers};
use crate::objects::ops::load_info;
use nacre_erasure::{Blocks, Stripe, WINDOW_BLOCKS};
use nacre_store::{ObjectStore, StoreError};
use nacre_types::{Feature, ObjectId, buggify};
use std::collections::BTreeSet;

/// The blocks of a sequential read, and the most requests that one should take on average.
const READ_BLOCKS: usize = 256;
const REQUESTS_MAX: usize = 2;

/// Whether the blocks of a recode are worth a new stripe. That is never so for one stripe alone,
/// so a window is defragmented only once.
fn is_scattered(recode: &Recode) -> bool {
    let reads = |blocks: Blocks| {
        let firsts = (0..WINDOW_BLOCKS).step_by(READ_BLOCKS);
        firsts.filter(|&at| !(blocks & Blocks::of(at..at + READ_BLOCKS)).is_empty()).count()
    };

    let of_stripes: usize = recode.stripes.iter().map(|stripe| reads(stripe.used)).sum();
    let requests = of_stripes + recode.replicated.runs().count();
    requests > REQUESTS_MAX * reads(recode.blocks())
        || recode.stripes.len() > 1 && buggify("erasure: needless defragmenting")
}

impl Planner<'_> {
    /// A recode that puts a scattered window of a head into one stripe.
    pub fn defragment(
        &self,
        store: &dyn ObjectStore,
        sharers: &Sharers,
        readable: &[Shared<'_>],
    ) -> Result<Option<Recode>, StoreError> {
        // The old stripes keep the moved blocks until they are worn, which a tight pool cannot afford.
        let has_room = !self.situation.pressure.is_tight && self.map.has(Feature::CodedUpkeep);
        let profile = self.rules.usable_profile(self.map, false).filter(|_| has_room);
        let (Some(_), Some(before_ms)) = (profile, self.situation.defragment_before_ms) else {
            return Ok(None);
        };

        for (head, map) in sharers.0.iter().filter(|(object, _)| object.snap.is_head()) {
            if load_info(store, head)?.is_none_or(|info| info.modified_ms > before_ms) {
                continue;
            }

            for window in BTreeSet::from_iter(map.stripes.iter().map(|stripe| stripe.window)) {
                let mut recode = Recode::empty(head, window);
                recode.is_defragmenting = true;
                recode.replicated = replicated_blocks(store, head, window)?;
                for own in map.stripes.iter().filter(|stripe| stripe.window == window) {
                    if let Some(all) = self.movable(head, own, readable) {
                        recode.add_stripe(self.map, own, all);
                    }
                }

                if recode.blocks().bytes() >= self.rules.min_bytes && is_scattered(&recode) {
                    return Ok(Some(self.direct(recode, profile)));
                }
            }
        }
        Ok(None)
    }

    /// A stripe that a cloned image uses too stays, or the two heads would take it from each other
    /// in turn.
    fn movable<'a, 'b>(
        &self,
        head: &ObjectId,
        own: &Stripe,
        readable: &'a [Shared<'b>],
    ) -> Option<&'a Shared<'b>> {
        let all = readable.iter().find(|it| it.stripe.shards == own.shards)?;
        let is_own = all.users.iter().all(|user| user.head() == *head);
        (is_own && own.has_profile(self.rules.profile)).then_some(all)
    }
}
