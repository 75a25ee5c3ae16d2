//! Chooses the next job for the objects of one hash. The first of these that is possible wins:
//!
//! 1. Replace the lost or misplaced shards of a readable stripe, the most endangered one first.
//! 2. Recode the largest set of blocks that is due.
//! 3. Try to repair a stripe that seems to have too few shards.

use super::{Shared, Sharers, WINDOW_STRIPES_MAX};
use nacre_erasure::{Blocks, Shard, Stripe, StripeMap, WINDOW_BYTES, shard_object};
use nacre_maps::{ErasureProfile, OsdMap};
use nacre_store::{ObjectStore, StoreError};
use nacre_types::{ObjectId, OsdId, PgId, PoolId, mutant};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// What the osdmap asks of a coded PG.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Rules {
    pub shard_pool: PoolId,
    /// `None` while the pool returns to replication.
    pub profile: Option<ErasureProfile>,
    /// The OSDs that should hold the shards: ascending, and with those that are down.
    pub targets: Vec<OsdId>,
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

        Some(Rules {
            shard_pool: shard_pg.pool,
            profile: pool.erasure(),
            targets,
            min_bytes: pool.erasure_min_bytes(),
        })
    }

    /// The profile, if a new stripe would be complete.
    pub fn usable_profile(&self, map: &OsdMap) -> Option<ErasureProfile> {
        let are_up = self.targets.iter().all(|&osd| map.is_up(osd));
        self.profile.filter(|profile| are_up && self.targets.len() == profile.width() as usize)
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
    pub fn uploads_to(&self, rules: &Rules, osd: OsdId) -> bool {
        match self {
            Plan::Replace { moves, .. } => moves.iter().any(|it| it.to == osd),
            Plan::Recode(recode) => recode.profile.is_some() && rules.targets.contains(&osd),
        }
    }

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
    /// The blocks stay coded even if they are few.
    is_shared: bool,
}

impl Recode {
    fn empty(rules: &Rules, user: &ObjectId, window: u32) -> Recode {
        Recode {
            user: user.clone(),
            window,
            replicated: Blocks::default(),
            stripes: Vec::new(),
            profile: rules.profile,
            is_shared: false,
        }
    }

    /// Whether it can take these blocks. Two snapshots can have different content in one block.
    fn has_room_for(&self, blocks: Blocks) -> bool {
        (self.blocks() & blocks).is_empty()
    }

    pub fn blocks(&self) -> Blocks {
        self.stripes.iter().fold(self.replicated, |all, stripe| all | stripe.used)
    }
}

/// `lost` are the IDs of shards that are absent or damaged on OSDs that are up.
pub(crate) fn plan(
    store: &dyn ObjectStore,
    map: &OsdMap,
    rules: &Rules,
    sharers: &Sharers,
    lost: &[u64],
) -> Result<Option<Plan>, StoreError> {
    let is_intact = |shard: &Shard| map.is_up(shard.holder()) && !lost.contains(&shard.id);
    let spare = |stripe: &Stripe| {
        stripe.shards.iter().filter(|shard| is_intact(shard)).count().checked_sub(stripe.k)
    };

    // A stripe with fewer than k intact shards has no spare count, and sorts first.
    let mut all = sharers.stripes();
    all.sort_by_key(|shared| spare(&shared.stripe));
    let (doubtful, readable) = all.split_at(all.partition_point(|it| spare(&it.stripe).is_none()));

    let replace = |shared| replacement(map, rules, shared, &is_intact);
    if let Some(plan) = readable.iter().find_map(replace) {
        return Ok(Some(plan));
    }

    // A new stripe needs all targets (E2). Without a profile, the blocks go to the replicas.
    let may_recode = rules.profile.is_none() || rules.usable_profile(map).is_some();
    if may_recode && let Some(recode) = recode(store, rules, sharers, readable)? {
        return Ok(Some(Plan::Recode(recode)));
    }

    // A shard whose disk gave an error may be readable by now.
    Ok(doubtful.iter().find_map(replace))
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

/// Whether so many blocks are dead that the stripe is rewritten. The share differs between stripes,
/// or evenly spread overwrites would make all of them due at once.
fn is_worn(stripe: &Stripe) -> bool {
    let dead_percent = 8 + (stripe.shards[0].id % 13) as usize;
    stripe.used.len() * 100 <= stripe.blocks.len() * (100 - dead_percent)
}

/// The recodes that are due: one for each window of each set of objects that can share stripes.
struct Candidates<'a> {
    rules: &'a Rules,
    recodes: BTreeMap<(ObjectId, u32), Recode>,
}

impl Candidates<'_> {
    fn entry(&mut self, user: &ObjectId, window: u32) -> Entry<'_, (ObjectId, u32), Recode> {
        // Unrelated objects can have the same hash, but their shards have other names.
        self.recodes.entry((shard_object(user, self.rules.shard_pool, 0), window))
    }

    /// Adds a stripe that has another profile, or too many dead blocks.
    fn add_stripe(&mut self, Shared { stripe, users }: &Shared<'_>) {
        let empty = Recode::empty(self.rules, users[0], stripe.window);
        let recode = self.entry(users[0], stripe.window).or_insert(empty);
        if recode.has_room_for(stripe.used) {
            recode.stripes.push(stripe.clone());
            recode.is_shared |= users.len() > 1;
        }
    }

    /// Merges the smaller half of the stripes of a full window, unless that has other work due.
    fn add_merge(
        &mut self,
        user: &ObjectId,
        map: &StripeMap,
        window: u32,
        readable: &[Shared<'_>],
    ) {
        let mut own = Vec::from_iter(map.stripes.iter().filter(|it| it.window == window));
        if own.len() < WINDOW_STRIPES_MAX {
            return;
        }

        own.retain(|own| readable.iter().any(|it| it.stripe.shards == own.shards));
        own.sort_by_key(|stripe| stripe.used.len());
        let Some(smaller) = own.get(..WINDOW_STRIPES_MAX / 2) else { return };

        let stripes = smaller.iter().copied().cloned().collect();
        let merge = Recode { stripes, is_shared: true, ..Recode::empty(self.rules, user, window) };
        self.entry(user, window).or_insert(merge);
    }

    /// Adds the blocks of a window that are in the replicas. A recode reads only one object's.
    fn add_replicated(&mut self, user: &ObjectId, window: u32, blocks: Blocks) {
        let empty = Recode::empty(self.rules, user, window);
        let recode = self.entry(user, window).or_insert(empty);
        if recode.replicated.is_empty() && recode.has_room_for(blocks) {
            recode.user = user.clone();
            recode.replicated = blocks;
        }
    }
}

/// The whole blocks of a window that an object has in its replicas.
fn replicated_blocks(
    store: &dyn ObjectStore,
    object: &ObjectId,
    window: u32,
) -> Result<Blocks, StoreError> {
    let extents = store.extents(object, u64::from(window) * WINDOW_BYTES, WINDOW_BYTES)?;
    Ok(Blocks::inside(window, extents.iter().map(|(at, bytes)| (*at, at + bytes))))
}

/// The largest recode that is due.
fn recode(
    store: &dyn ObjectStore,
    rules: &Rules,
    sharers: &Sharers,
    readable: &[Shared<'_>],
) -> Result<Option<Recode>, StoreError> {
    let mut due = Candidates { rules, recodes: BTreeMap::new() };
    for shared in readable {
        if !shared.stripe.has_profile(rules.profile) || is_worn(&shared.stripe) {
            due.add_stripe(shared);
        }
    }

    // Without a profile, stripes only go away.
    for (object, map) in sharers.0.iter().filter(|_| rules.profile.is_some()) {
        let stat = store.stat(object)?.unwrap_or_default();
        for window in 0..stat.size.div_ceil(WINDOW_BYTES) as u32 {
            due.add_merge(object, map, window, readable);

            if stat.allocated_bytes >= rules.min_bytes {
                let blocks = replicated_blocks(store, object, window)?;
                if blocks.bytes() >= rules.min_bytes {
                    due.add_replicated(object, window, blocks);
                }
            }
        }
    }

    let largest = due.recodes.into_values().max_by_key(|recode| recode.blocks().len());
    let Some(mut recode) = largest else { return Ok(None) };

    // Too few blocks for a stripe go back to the replicas. Shared ones do not, because each user
    // would get its own copy there.
    if recode.blocks().bytes() < rules.min_bytes && !recode.is_shared {
        recode.profile = None;
    }
    Ok(Some(recode))
}
