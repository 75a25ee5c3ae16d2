//! Chooses the next job for the objects of one hash.

use super::{Shared, Sharers, WINDOW_STRIPES_MAX};
use nacre_erasure::{Blocks, Shard, Stripe, WINDOW_BYTES, shard_object};
use nacre_maps::{ErasureProfile, OsdMap};
use nacre_store::{ObjectStore, StoreError};
use nacre_types::{ObjectId, OsdId, PgId, PoolId, mutant};
use std::collections::BTreeMap;

/// What the osdmap asks of a coded PG.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Rules {
    pub shard_pool: PoolId,
    pub profile: Option<ErasureProfile>,
    /// Ascending, and with those that are down.
    pub targets: Vec<OsdId>,
    pub min_bytes: u64,
}

impl Rules {
    pub fn of(map: &OsdMap, pg: PgId) -> Option<Rules> {
        let (pool, shard_pg) = (map.pool(pg.pool)?, map.shard_pg(pg)?);
        let mut targets = map.pg_members(shard_pg).to_vec();
        targets.sort();
        targets.dedup();
        let (profile, min_bytes) = (pool.erasure(), pool.erasure_min_bytes());
        Some(Rules { shard_pool: shard_pg.pool, profile, targets, min_bytes })
    }

    /// The profile, if a new stripe would be complete.
    pub fn usable_profile(&self, map: &OsdMap) -> Option<ErasureProfile> {
        let are_up = self.targets.iter().all(|&osd| map.is_up(osd));
        self.profile.filter(|profile| are_up && self.targets.len() == profile.width() as usize)
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Plan {
    /// Puts the shards with these numbers on these OSDs.
    Replace {
        user: ObjectId,
        stripe: Stripe,
        moves: Vec<(usize, OsdId)>,
        is_degraded: bool,
    },
    Recode(Recode),
}

impl Plan {
    /// Whether it works on a stripe that is degraded or misplaced.
    pub fn is_repair(&self, rules: &Rules) -> bool {
        let Plan::Recode(recode) = self else { return true };
        recode.stripes.iter().any(|stripe| !stripe.has_profile(rules.profile))
    }
}

/// Gathers blocks of one window, each from one source.
#[derive(Clone, Debug)]
pub(crate) struct Recode {
    pub user: ObjectId,
    pub window: u32,
    /// The blocks that come from the replica of `user`.
    pub replicated: Blocks,
    /// The `used` blocks of these stripes.
    pub stripes: Vec<Stripe>,
    /// Without a profile, the blocks go to the replicas.
    pub profile: Option<ErasureProfile>,
    is_shared: bool,
}

impl Recode {
    pub fn blocks(&self) -> Blocks {
        self.stripes.iter().fold(self.replicated, |all, stripe| all | stripe.used)
    }
}

/// `lost` are the IDs of shards that are absent or damaged on OSDs that are up.
pub(crate) fn plan(
    store: &dyn ObjectStore,
    (map, rules): (&OsdMap, &Rules),
    sharers: &Sharers,
    lost: &[u64],
) -> Result<Option<Plan>, StoreError> {
    let is_intact = |shard: &Shard| map.is_up(shard.holder()) && !lost.contains(&shard.id);
    let spare = |stripe: &Stripe| {
        stripe.shards.iter().filter(|shard| is_intact(shard)).count().checked_sub(stripe.k)
    };
    let mut all = sharers.stripes();
    all.sort_by_key(|shared| spare(&shared.stripe));
    let (doubtful, readable) = all.split_at(all.partition_point(|it| spare(&it.stripe).is_none()));
    let replace = |shared| replacement(map, rules, shared, &is_intact);
    if let Some(plan) = readable.iter().find_map(replace) {
        return Ok(Some(plan));
    }
    if rules.usable_profile(map) == rules.profile
        && let Some(recode) = recode(store, rules, sharers, readable)?
    {
        return Ok(Some(Plan::Recode(recode)));
    }
    // A shard whose disk gave an error may be readable by now.
    Ok(doubtful.iter().find_map(replace))
}

fn replacement(
    map: &OsdMap,
    rules: &Rules,
    Shared { stripe, users }: &Shared<'_>,
    is_intact: &dyn Fn(&Shard) -> bool,
) -> Option<Plan> {
    let (mut moves, mut outside) = (Vec::new(), Vec::new());
    for (at, shard) in stripe.shards.iter().enumerate() {
        if !rules.targets.contains(&shard.holder()) {
            outside.push(at);
        } else if map.is_up(shard.holder()) && !is_intact(shard) {
            moves.push((at, shard.holder()));
        }
    }
    let is_free = |osd: &OsdId| map.is_up(*osd) && stripe.shards.iter().all(|it| it.osd != osd.0);
    let free = Vec::from_iter(rules.targets.iter().copied().filter(is_free));
    // Half of a move could put two shards into one failure domain.
    if outside.len() > free.len() || !stripe.has_profile(rules.profile) {
        outside.retain(|&at| !is_intact(&stripe.shards[at]));
    }
    // A rebuild in place must not fail because the target of a move is full.
    if moves.is_empty() {
        moves.extend(outside.into_iter().zip(free));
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

/// Whether so many blocks are dead that the stripe is rewritten. The share differs between stripes,
/// or evenly spread overwrites would make all of them due at once.
fn is_worn(stripe: &Stripe) -> bool {
    let dead_percent = 8 + (stripe.shards[0].id % 13) as usize;
    stripe.used.len() * 100 <= stripe.blocks.len() * (100 - dead_percent)
}

/// The largest recode that is due.
fn recode(
    store: &dyn ObjectStore,
    rules: &Rules,
    sharers: &Sharers,
    readable: &[Shared<'_>],
) -> Result<Option<Recode>, StoreError> {
    // Unrelated objects can have the same hash, but their shards have other names.
    let key = |user: &ObjectId, window| (shard_object(user, rules.shard_pool, 0), window);
    let empty = |user: &ObjectId, window| Recode {
        user: user.clone(),
        window,
        replicated: Blocks::default(),
        stripes: Vec::new(),
        profile: rules.profile,
        is_shared: false,
    };
    let mut due = BTreeMap::new();
    for Shared { stripe, users } in readable {
        if !stripe.has_profile(rules.profile) || is_worn(stripe) {
            let recode =
                due.entry(key(users[0], stripe.window)).or_insert(empty(users[0], stripe.window));
            if (recode.blocks() & stripe.used).is_empty() {
                recode.stripes.push(stripe.clone());
                recode.is_shared |= users.len() > 1;
            }
        }
    }
    for (object, map) in sharers.0.iter().filter(|_| rules.profile.is_some()) {
        let stat = store.stat(object)?.unwrap_or_default();
        for window in 0..stat.size.div_ceil(WINDOW_BYTES) as u32 {
            let mut own = Vec::from_iter(map.stripes.iter().filter(|it| it.window == window));
            if own.len() >= WINDOW_STRIPES_MAX {
                own.retain(|own| readable.iter().any(|it| it.stripe.shards == own.shards));
                own.sort_by_key(|stripe| stripe.used.len());
                if let Some(smaller) = own.get(..WINDOW_STRIPES_MAX / 2) {
                    let stripes = smaller.iter().copied().cloned().collect();
                    let merge = Recode { stripes, is_shared: true, ..empty(object, window) };
                    due.entry(key(object, window)).or_insert(merge);
                }
            }
            if stat.allocated_bytes < rules.min_bytes {
                continue;
            }
            let extents = store.extents(object, u64::from(window) * WINDOW_BYTES, WINDOW_BYTES)?;
            let stored =
                Blocks::inside(window, extents.iter().map(|(at, bytes)| (*at, at + bytes)));
            if stored.bytes() >= rules.min_bytes {
                let recode = due.entry(key(object, window)).or_insert(empty(object, window));
                if recode.replicated.is_empty() && (recode.blocks() & stored).is_empty() {
                    (recode.user, recode.replicated) = (object.clone(), stored);
                }
            }
        }
    }
    Ok(due.into_values().max_by_key(|recode| recode.blocks().len()).map(|mut recode| {
        // In the replicas, each user of a shared block would get its own copy.
        if recode.blocks().bytes() < rules.min_bytes && !recode.is_shared {
            recode.profile = None;
        }
        recode
    }))
}
