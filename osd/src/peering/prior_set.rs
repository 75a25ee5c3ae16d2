//! Whom a primary must hear from before it may conclude anything (invariant I2).

use crate::log::{History, Info, PastIntervals};
use crate::pg::Membership;
use nacre_maps::OsdMap;
use nacre_types::{Epoch, OsdId, mutant};
use std::collections::{BTreeMap, BTreeSet};

/// For every past interval that may have taken writes one member is enough: a write was
/// acknowledged only when all of them had it.
///
/// A member's word counts only if its store is the one that was there: a store made later, under
/// whatever number and identity, says truthfully that it has nothing, and knows nothing. The word
/// of a store that was there counts whatever it says: it would hold the PG if a write had been
/// acknowledged, unless a later interval was clean without it; and that one has its own members to
/// hear from.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PriorSet {
    /// Up OSDs to ask.
    pub probe: BTreeSet<OsdId>,
    /// OSDs one of which (per interval) is needed, down or with a store that was not there: empty
    /// unless the PG is down.
    pub blocked_by: BTreeSet<OsdId>,
    /// An interval that nobody reachable was a member of, for people.
    pub blocking: Option<(Epoch, Epoch)>,
}

/// What the word of an OSD that was heard is worth.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Witness {
    /// Since when its store takes part.
    pub store_since: Epoch,
    /// The newest start that it recorded with a complete copy: it had heard all there was to hear
    /// of what was before.
    pub started: Epoch,
}

impl Witness {
    /// The worth of an OSD's word, by the info it sent: only a complete copy vouches for a start.
    pub fn of(info: &Info, store_since: Epoch) -> Witness {
        let vouches = info.exists && info.is_complete();
        Witness {
            store_since,
            started: if vouches { info.last_epoch_started } else { Epoch::ZERO },
        }
    }
}

impl PriorSet {
    /// `heard`: those who have spoken in this interval, `me` among them. Others who are up may
    /// still.
    ///
    /// This does not know the pool, so it applies the rule for a `min_size` above 1, which is safe
    /// for all pools. With `min_size` 1, an OSD may go on where this still waits.
    pub fn build(
        me: OsdId,
        map: &OsdMap,
        members: &Membership,
        past: &PastIntervals,
        history: &History,
        heard: &BTreeMap<OsdId, Witness>,
    ) -> PriorSet {
        PriorSet::for_pool((me, usize::MAX), map, members, past, history, (heard, &BTreeMap::new()))
    }

    /// An OSD that has restarted may have lost its last writes, with nobody left to tell. Unless the
    /// pool accepts a single copy, such witnesses count only if they are not outnumbered.
    ///
    /// `doubts` has the copies whose last write was unreadable, each with the start that it followed.
    pub(super) fn for_pool(
        (me, min_size): (OsdId, usize),
        map: &OsdMap,
        members: &Membership,
        past: &PastIntervals,
        history: &History,
        (heard, doubts): (&BTreeMap<OsdId, Witness>, &BTreeMap<OsdId, Epoch>),
    ) -> PriorSet {
        let mut prior = PriorSet::default();
        let all = members.up.iter().chain(&members.acting).copied();
        prior.probe.extend(all.filter(|&osd| osd != me && map.is_up(osd)));
        let started = heard.values().map(|witness| witness.started).max().unwrap_or_default();
        for interval in past.may_have_written(history.last_epoch_started) {
            let mut reachable = interval.last < started;
            let (mut needed, mut restarted) = (BTreeSet::new(), 0);
            let mut has_sure_witness = mutant!(DamageTakenForTear);
            for &osd in &interval.acting {
                // Purged: an explicit declaration that nobody needs it.
                let Some(info) = map.osd(osd) else { continue };
                let up = info.up || osd == me;
                if up && osd != me {
                    prior.probe.insert(osd);
                }
                // The same: the number belongs to another disk now.
                if info.created() > interval.first {
                    continue;
                }
                if up && heard.get(&osd).is_none_or(|witness| witness.store_since <= interval.first)
                {
                    reachable |= info.up_from() <= interval.first;
                    restarted += 1;
                    // An interval that the copy never started has acknowledged no write.
                    has_sure_witness |= doubts.get(&osd).is_none_or(|&at| at < interval.first);
                } else if info.lost_at() <= interval.first && !mutant!(DownIgnored) {
                    // Else declared lost after it could have taken writes: nobody waits for it.
                    needed.insert(osd);
                }
            }
            let absent = needed.iter().filter_map(|&osd| map.osd(osd)).filter(|info| !info.up);
            let is_majority =
                min_size == 1 || restarted >= absent.clone().count() || mutant!(LoneWitnessTrusted);
            let is_enough = has_sure_witness && is_majority
                || absent.clone().next().is_none()
                || absent.clone().any(|info| info.is_discarded());
            reachable |= restarted > 0 && is_enough;
            if !reachable && !needed.is_empty() {
                prior.blocked_by.extend(needed);
                prior.blocking = Some((interval.first, interval.last));
            }
        }
        prior
    }

    /// Whether the PG has to stay down, because an interval has no member that can be heard.
    pub fn is_down(&self) -> bool {
        !self.blocked_by.is_empty()
    }
}
