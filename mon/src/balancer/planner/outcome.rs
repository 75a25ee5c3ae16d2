//! A finished plan: which moves enter the osdmap now, and which wait in the queue.

use super::Planner;
use crate::balancer::model::{Freedom, Model, Pg};
use crate::balancer::records::{self, Displaced, Hold, Move, Reason, Reweighted};
use crate::balancer::release::{set_upmap, without};
use crate::balancer::trigger::Trigger;
use crate::draft::Draft;
use crate::service::movement::Record;
use nacre_types::{OsdId, PgId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Default)]
pub(crate) struct Outcome {
    /// The final members of every PG.
    pub targets: BTreeMap<PgId, Vec<OsdId>>,
    /// Replicas that cannot leave a draining OSD.
    pub stuck: Vec<(PgId, OsdId)>,
    /// OSDs that receive data and end above the nearfull ratio.
    pub overfull: Vec<OsdId>,
    /// The upmaps to change. An empty one is removed.
    pub(super) upmaps: BTreeMap<PgId, Vec<OsdId>>,
    pub(super) displaced: BTreeMap<u64, Displaced>,
    queue: BTreeMap<u64, Move>,
    reweighted: BTreeMap<u64, Reweighted>,
    hold: Option<Hold>,
}

impl Outcome {
    /// Adds the plan to the draft that it was made for.
    pub(in crate::balancer) fn write(self, draft: &mut Draft<'_>) {
        self.upmaps.into_iter().for_each(|(pg, upmap)| set_upmap(draft, pg, upmap));
        replace(draft, self.queue);
        replace(draft, self.displaced);
        replace(draft, self.reweighted);
        draft.set_record(0, self.hold);
    }
}

fn replace<R: Record>(draft: &mut Draft<'_>, table: BTreeMap<u64, R>) {
    records::retain::<R>(draft, |_, key, _| table.contains_key(&key));
    table.into_iter().for_each(|(key, record)| draft.set_record(key, Some(record)));
}

/// The destinations and the sources of the queued moves that a change has asked for.
pub(super) fn unfinished(draft: &Draft<'_>) -> [BTreeSet<OsdId>; 2] {
    let [mut filled, mut emptied] = [BTreeSet::new(), BTreeSet::new()];
    for (key, queued) in draft.records::<Move>() {
        if queued.reason() == Reason::Change {
            let members = draft.state.osdmap.pg_members(PgId::from_u64(key));
            filled.extend(without(&queued.target(), members));
            emptied.extend(without(members, &queued.target()));
        }
    }
    [filled, emptied]
}

impl Planner<'_> {
    pub(super) fn record_model(
        &self,
        outcome: &mut Outcome,
        model: Model<'_>,
        crush: &mut impl FnMut(PgId) -> Vec<OsdId>,
    ) {
        for pg in model.pgs {
            if pg.freedom != Freedom::None {
                let waits = pg.members != pg.present && !self.is_immediate(&pg);
                if waits {
                    outcome.queue.insert(pg.id.as_u64(), Move::new(&pg.members, self.reason(&pg)));
                }
                let members = if waits { &pg.present } else { &pg.members };
                let old = self.next.pg_upmap().get(&pg.id);
                // An upmap can become redundant only if CRUSH's input has changed.
                if old != Some(members)
                    || matches!(self.trigger, Trigger::Layout | Trigger::Restore)
                {
                    let upmap = Some(members).filter(|&members| *members != crush(pg.id));
                    if upmap != old {
                        outcome.upmaps.insert(pg.id, upmap.cloned().unwrap_or_default());
                    }
                }
            }
            outcome.targets.insert(pg.id, pg.members);
        }
    }

    /// Whether a move is required, restores redundancy, or adds no copying to what is under way.
    fn is_immediate(&self, pg: &Pg) -> bool {
        let leaving = || pg.present.iter().filter(|osd| !pg.members.contains(osd));
        let joining = || pg.members.iter().filter(|osd| !pg.present.contains(osd));
        let is_prompt = leaving().any(|&osd| !self.next.is_up(osd))
            || leaving().all(|osd| !pg.holders.contains(osd))
            || joining().all(|osd| pg.holders.contains(osd));
        pg.is_urgent
            || pg.members.len() != pg.present.len()
            || !self.rules[pg.rule].allows(&pg.present)
            || (is_prompt && joining().all(|&osd| self.next.is_up(osd)))
    }

    fn reason(&self, pg: &Pg) -> Reason {
        if pg.present.iter().any(|osd| self.draining.contains(osd) && !pg.members.contains(osd)) {
            return Reason::Drain;
        }
        let mut osds = pg.present.iter().chain(&pg.members);
        if self.trigger == Trigger::Restore || osds.any(|osd| self.reweighted.contains(osd)) {
            return Reason::Change;
        }
        // A new plan may choose other PGs for the same change.
        let [filled, emptied] = &self.unfinished;
        if without(&pg.members, &pg.present).iter().any(|osd| filled.contains(osd))
            || without(&pg.present, &pg.members).iter().any(|osd| emptied.contains(osd))
        {
            return Reason::Change;
        }
        let old = self.draft.record::<Move>(pg.id.as_u64());
        old.map_or(Reason::Balance, |old| old.reason().max(Reason::Change))
    }

    pub(super) fn conclude(&self, outcome: &mut Outcome) {
        for (&pg, members) in &outcome.targets {
            let draining = members.iter().filter(|osd| self.draining.contains(osd));
            outcome.stuck.extend(draining.map(|&osd| (pg, osd)));
        }
        let is_owed = |&&osd: &&OsdId| {
            let is_planned =
                self.trigger == Trigger::Restore || (self.spreads && self.next.is_up(osd));
            self.next.is_in(osd) && !is_planned
        };
        let owed = self.reweighted.iter().filter(is_owed);
        outcome.reweighted = owed.map(|osd| (osd.0.into(), Reweighted {})).collect();
        outcome.hold = match self.trigger {
            Trigger::Restore => Some(Hold { since_ms: self.draft.at_ms }),
            Trigger::Layout => None,
            Trigger::Local | Trigger::Review => self.draft.record(0),
        };
    }
}
