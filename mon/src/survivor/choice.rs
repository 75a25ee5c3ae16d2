//! The state that an operator has chosen among two histories. Unlike in a forced quorum, all monitors
//! stay members.
//!
//! ```text
//! the other history's store, or an OSD's copy (`of_osd`)
//!   --> may the sender decide? (`check_decider`)
//!   --> can this leader continue it? (`check_members`)
//!   --> which osdmaps are discarded? (`foreign_osdmaps`)
//!   --> the leader's new store (`into_chosen`)
//! ```

use super::{Issues, Survivor};
use crate::commands::{Reply, permit_administrator, reply_of};
use crate::draft::Draft;
use crate::error::OpenError;
use crate::event::Write;
use crate::log_lines::Audited;
use crate::records::Identity;
use crate::recovery::StateCopy;
use crate::service::{AUDIT, History, Service};
use nacre_admin::Command as _;
use nacre_admin::history::{Keep, Side};
use nacre_history::Offer;
use nacre_maps::Incremental;
use nacre_types::{EntityName, Epoch, RequestId};
use nacre_wire::messages::{LogLevel, Maps};

/// A confirmed `history keep`.
#[derive(Clone)]
pub(crate) struct Decision {
    pub entity: EntityName,
    pub request: RequestId,
    pub side: Side,
    /// What it does, for the operator.
    pub plan: String,
}

impl Decision {
    /// Adds the command's audit line and answer to a batch.
    pub fn record(&self, draft: &mut Draft<'_>) {
        let side = format!(" side={}", serde_json::json!(self.side));
        draft.log(LogLevel::Info, AUDIT, Audited::line(&self.entity, Keep::WORDS, &side));
        let reply = Reply { message: self.plan.clone(), ..Reply::default() };
        draft.answer(&self.entity.to_string(), self.request, reply_of(Ok(reply)));
    }
}

pub(crate) struct Choice {
    pub decision: Decision,
    /// Hashes of the other history's states and osdmaps.
    pub discarded: Vec<u64>,
    /// The state is an OSD's copy, which lacks the last changes of its own history.
    pub is_copy: bool,
    pub learners: Vec<u64>,
    /// The leader's last index and its term.
    pub log_end: (u64, u64),
}

impl Survivor {
    pub(crate) fn of(identity: Identity, service: Service) -> Survivor {
        Survivor {
            certain: (service.osdmap.clone(), service.history.clone()),
            issues: Issues::of(&service),
            highest: Default::default(),
            is_just_forced: false,
            identity,
            service,
            keys: Vec::new(),
            last_index: 0,
            term: 0,
        }
    }

    /// An OSD's history. What a copy leaves out, such as the logs and schedules, stays as it is.
    pub(crate) fn of_osd(
        identity: &Identity,
        current: &Service,
        StateCopy(copy): StateCopy,
        offer: &Offer,
    ) -> Result<Survivor, String> {
        // Step 1: take the state. A copy that is older than the current state has nothing to add to it.
        let is_older = current.timeline.contains(&copy.timeline.anchor)
            && offer.report.anchor.as_ref().is_some_and(|at| at.auth_epoch >= current.auth.epoch.0);
        let service = if is_older { current.clone() } else { current.with_essentials(copy) };
        let mut survivor = Survivor::of(identity.clone(), service);

        // Step 2: find the newest osdmap that both histories have. Each incremental names its base.
        let theirs = nacre_maps::OsdMap::decode(&offer.osdmap).map_err(|e| e.to_string())?;
        let steps = offer.incrementals.iter().filter_map(|step| Incremental::decode(step).ok());
        let bases = steps.map(|step| (step.epoch.prev(), step.base_hash));
        let mut maps = bases.chain([(theirs.epoch(), theirs.hash())]);
        let shared = maps.rfind(|&(epoch, hash)| current.osdmap_hash(epoch) == Some(hash));

        // Step 3: go on from there with the OSD's incrementals, so that other daemons can follow in
        // steps. If they do not lead to the OSD's map, that map starts a history without a past.
        let whole = (theirs.clone(), History::new(theirs));
        if let Some(start) = shared.and_then(|(epoch, _)| current.history.until(epoch)) {
            survivor.certain = start;
            let maps = Maps { incrementals: offer.incrementals.clone(), ..Maps::default() };
            survivor.catch_up(&maps).map_err(|error| error.to_string())?;
        }
        if shared.is_none() || survivor.osdmap().hash() != whole.0.hash() {
            survivor.certain = whole;
        }

        // Step 4: the OSDs that reported the other history know of changes that came after the copy.
        for (name, report) in &current.timeline.peers.witnesses {
            if let Ok(EntityName::Osd(osd)) = name.parse() {
                survivor.learn_report(osd, report.clone());
            }
        }
        Ok(survivor)
    }

    /// Fails unless the leader, with its state `current`, can continue this history.
    pub(crate) fn check_members(&self, current: &Service) -> Result<(), String> {
        let own = &self.service.monmap;
        let theirs = &current.monmap;

        // Raft IDs are never used twice, so one that was issued and has no member was removed.
        let is_removed = |id| id <= theirs.last_raft_id && theirs.name_of(id).is_none();
        let removed = own.mons.values().filter(|mon| is_removed(mon.raft_id)).count();

        let why = if 2 * removed >= own.mons.len() {
            "its quorum was of monitors that have been removed, so it probably comes from restored machines".into()
        } else if own.name_of(self.identity.raft_id) != Some(&self.identity.name) {
            format!("mon.{} leads now, and is no member in it", self.identity.name)
        } else {
            return Ok(());
        };
        Err(format!("{why}. To keep it, stop all monitors, and run `nacre recover --from-osds`"))
    }

    /// Fails if this history has revoked the credential that makes a decision. A key that was replaced
    /// in it may be the sender's or not, which is enough only to keep it.
    pub(crate) fn check_decider(
        &self,
        current: &Service,
        decision: &Decision,
    ) -> Result<(), String> {
        let entity = &decision.entity;
        let is_replaced =
            self.service.auth.first_issues.get(entity) > current.auth.first_issues.get(entity);
        let is_revoked = permit_administrator(&self.service, entity, Keep::WORDS).is_err()
            || (is_replaced && decision.side == Side::Current);
        match is_revoked && !matches!(entity, EntityName::Mon(_)) {
            true => Err(format!(
                "{entity} is revoked or unknown in it. Give --cluster a monitor's keyring.nacre"
            )),
            false => Ok(()),
        }
    }

    /// The hashes of the osdmaps of `other` that are not in this history. If the two have no epoch
    /// in common, that is all of them.
    pub(crate) fn foreign_osdmaps(&self, other: &Service) -> Vec<u64> {
        // Only the certain osdmaps count, because the others may never have been committed.
        let mut own = self.service.clone();
        (own.osdmap, own.history) = self.certain.clone();
        let oldest = own.history.oldest();
        let foreign = |at| other.osdmap_hash(at).filter(|&hash| own.osdmap_hash(at) != Some(hash));

        // If both have this history's oldest map, they share all before it, although this one has
        // trimmed them. Otherwise nothing shows that the earlier maps are shared.
        let is_apart = oldest > other.osdmap.epoch() || foreign(oldest).is_some();
        let first = if is_apart { other.history.oldest() } else { oldest };
        (first.0..=other.osdmap.epoch().0).map(Epoch).filter_map(foreign).collect()
    }

    /// The leader's new store.
    pub(crate) fn into_chosen(
        mut self,
        choice: &Choice,
        wall_ms: u64,
    ) -> Result<Vec<Write>, OpenError> {
        // Raft votes only for a log that is at least as new as the voter's. So the new log starts far
        // beyond both, and this monitor votes for no log of either history.
        let (leaders_index, leaders_term) = choice.log_end;
        self.last_index = self.last_index.max(leaders_index) + super::SKIP;
        self.term = self.term.max(leaders_term);

        self.rewrite(&[], wall_ms, Some(choice))
    }
}
