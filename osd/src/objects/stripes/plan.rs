//! Chooses the next job for the objects of one hash. The first of these that may run wins:
//!
//! 1. Replace the lost or misplaced shards of a readable stripe, the most endangered one first.
//! 2. Recode a set of blocks that is due.
//! 3. Rescue the readable blocks of a stripe that has too few intact shards.
//! 4. Defragment a window of a head.

use super::recode::{Planner, Recode};
use super::{Pressure, Shared, Sharers};
use nacre_admin::erasure::ungrouped_rule;
use nacre_erasure::{Shard, Stripe};
use nacre_maps::{ErasureProfile, OsdMap};
use nacre_store::{ObjectStore, StoreError};
use nacre_types::{ObjectId, OsdId, PgId, PoolId, mutant};

/// What the osdmap asks of a coded PG.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Rules {
    pub shard_pool: PoolId,
    /// `None` while the pool returns to replication.
    pub profile: Option<ErasureProfile>,
    /// The OSDs that should hold the shards: ascending, and with those that are down.
    pub targets: Vec<OsdId>,
    /// The most of them that one host or failure domain has.
    pub per_domain: u32,
    /// Fewer blocks are not worth a stripe.
    pub min_bytes: u64,
}

impl Rules {
    pub fn of(map: &OsdMap, pg: PgId) -> Option<Rules> {
        let pool = map.pool(pg.pool)?;
        let shard_pg = map.shard_pg(pg)?;

        let mut targets = map.pg_members(shard_pg).to_vec();
        targets.sort();
        targets.dedup();

        let host = |osd: &OsdId| map.osd(*osd).map(|info| &info.host);
        let on_host = |osd| targets.iter().filter(|other| host(other) == host(osd)).count() as u32;
        let rule = map.crush().rule(map.pool(shard_pg.pool)?.rule);
        let by_rule = rule.map_or(1, |rule| ungrouped_rule(&rule.name).1);

        Some(Rules {
            per_domain: targets.iter().map(on_host).fold(by_rule, u32::max),
            shard_pool: shard_pg.pool,
            profile: pool.erasure(),
            targets,
            min_bytes: pool.erasure_min_bytes(),
        })
    }

    /// The profile, if a new stripe would be complete. One that `may_lack` shards must still
    /// survive the loss of another host, as the replicas of a new write do.
    pub fn usable_profile(&self, map: &OsdMap, may_lack: bool) -> Option<ErasureProfile> {
        let profile = self.profile.filter(|it| self.targets.len() == it.width() as usize)?;
        let up = self.targets.iter().filter(|&&osd| map.is_up(osd)).count() as u32;
        (up == profile.width() || may_lack && up >= profile.k + self.per_domain).then_some(profile)
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Plan {
    /// Rebuilds or moves some shards of a stripe, and keeps the others.
    Replace {
        user: ObjectId,
        stripe: Stripe,
        moves: Vec<Move>,
        is_degraded: bool,
    },
    Recode(Recode),
}

/// The shard with this number is uploaded to this OSD, which may be the one that has lost it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Move {
    pub at: usize,
    pub to: OsdId,
}

impl Plan {
    /// The OSDs that it writes to.
    pub fn receivers(&self) -> Vec<OsdId> {
        match self {
            Plan::Replace { moves, .. } => moves.iter().map(|it| it.to).collect(),
            Plan::Recode(recode) => recode.receivers.clone(),
        }
    }

    /// The bytes that it frees on all OSDs together, beyond what it takes.
    pub fn gain_bytes(&self) -> u64 {
        if let Plan::Recode(recode) = self { recode.gain_bytes() } else { 0 }
    }

    pub fn is_defragmenting(&self) -> bool {
        matches!(self, Plan::Recode(recode) if recode.is_defragmenting)
    }

    /// Whether it works on a stripe that is degraded or misplaced.
    pub fn is_repair(&self, rules: &Rules) -> bool {
        let Plan::Recode(recode) = self else { return true };
        recode.is_rescue || recode.stripes.iter().any(|stripe| !stripe.has_profile(rules.profile))
    }
}

/// What the primary knows beyond the maps.
pub(crate) struct Situation<'a> {
    /// The IDs of shards that are absent or damaged on OSDs that are up.
    pub lost: &'a [u64],
    /// The first shard of each stripe of which a rescue has just read nothing.
    pub tried: &'a [u64],
    pub members: &'a [OsdId],
    pub pressure: Pressure,
    /// A job that writes shared blocks to the replicas could run now.
    pub may_share: bool,
    /// Heads that were last written by this wall time are to be defragmented.
    pub defragment_before_ms: Option<u64>,
}

/// The jobs that are possible, the most important one first.
pub(crate) fn plans(
    store: &dyn ObjectStore,
    map: &OsdMap,
    rules: &Rules,
    sharers: &Sharers,
    situation: &Situation<'_>,
) -> Result<Vec<Plan>, StoreError> {
    let is_intact =
        |shard: &Shard| map.is_up(shard.holder()) && !situation.lost.contains(&shard.id);
    let spare = |stripe: &Stripe| {
        stripe.shards.iter().filter(|shard| is_intact(shard)).count().checked_sub(stripe.k)
    };

    // A stripe with fewer than k intact shards has no spare count, and sorts first.
    let mut all = sharers.stripes();
    all.sort_by_key(|shared| spare(&shared.stripe));
    let (doubtful, readable) = all.split_at(all.partition_point(|it| spare(&it.stripe).is_none()));

    let replace = |shared| replacement(map, rules, shared, &is_intact);
    let planner = Planner { map, rules, situation };
    let mut plans = Vec::from_iter(readable.iter().find_map(replace));
    plans.extend(planner.recode(store, sharers, readable)?.map(Plan::Recode));

    // Without a rescue, a shard whose disk gave an error may still be readable by now.
    let mut untried =
        doubtful.iter().filter(|it| !situation.tried.contains(&it.stripe.shards[0].id));
    plans.extend(
        untried.find_map(|it| planner.rescue(it).map(Plan::Recode).or_else(|| replace(it))),
    );

    plans.extend(planner.defragment(store, sharers, readable)?.map(Plan::Recode));
    Ok(plans)
}

/// The shards of a stripe that can be rebuilt or moved now, if any.
fn replacement(
    map: &OsdMap,
    rules: &Rules,
    Shared { stripe, users }: &Shared<'_>,
    is_intact: &dyn Fn(&Shard) -> bool,
) -> Option<Plan> {
    // A target that has lost its shard gets it again. One that is down keeps it until it is out.
    let mut moves = Vec::new();
    let mut outside = Vec::new();
    for (at, shard) in stripe.shards.iter().enumerate() {
        if !rules.targets.contains(&shard.holder()) {
            outside.push(at);
        } else if map.is_up(shard.holder()) && !is_intact(shard) {
            moves.push(Move { at, to: shard.holder() });
        }
    }

    // E2: a shard moves only to a target that has none of this stripe.
    let is_free = |osd: &OsdId| map.is_up(*osd) && stripe.shards.iter().all(|it| it.osd != osd.0);
    let free = Vec::from_iter(rules.targets.iter().copied().filter(is_free));

    // Intact shards move all at once or not at all, because half of a move could put two of them
    // into one failure domain. Those of an old profile stay, since a recode will replace them.
    if outside.len() > free.len() || !stripe.has_profile(rules.profile) {
        outside.retain(|&at| !is_intact(&stripe.shards[at]));
    }

    // A rebuild in place goes alone, so that it cannot fail because the target of a move is full.
    if moves.is_empty() {
        moves.extend(outside.into_iter().zip(free).map(|(at, to)| Move { at, to }));
    }
    if mutant!(HalfMoveCommitted) {
        moves.truncate(1);
    }

    let is_degraded = !stripe.shards.iter().all(is_intact);
    (!moves.is_empty()).then(|| Plan::Replace {
        user: users[0].clone(),
        stripe: stripe.clone(),
        moves,
        is_degraded,
    })
}
