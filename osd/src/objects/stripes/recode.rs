//! Chooses the blocks that a job gathers into a new stripe or into the replicas, and works out the
//! space that this frees.

use super::{Rules, Shared, Sharers, Situation, WINDOW_STRIPES_MAX};
use nacre_erasure::{Blocks, Shard, Stripe, StripeMap, WINDOW_BYTES, shard_object};
use nacre_maps::{ErasureProfile, OsdInfo, OsdMap};
use nacre_store::{ObjectStore, StoreError};
use nacre_types::{BLOCK_U64, Feature, ObjectId, OsdId};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// Gathers blocks of one window, each from one source.
#[derive(Clone, Debug)]
pub(crate) struct Recode {
    pub user: ObjectId,
    pub window: u32,
    /// The blocks that come from the replica of `user`.
    pub replicated: Blocks,
    /// Those take so many disk blocks fewer, because the pool was compressed before it was coded.
    pub saved_blocks: u64,
    /// The `used` blocks of these stripes.
    pub stripes: Vec<Stripe>,
    /// Without a profile, the blocks go to the replicas.
    pub profile: Option<ErasureProfile>,
    /// Several objects use some of the blocks.
    pub is_shared: bool,
    /// It takes what can be read of its one stripe, and leaves the other blocks there.
    pub is_rescue: bool,
    /// It takes the blocks that `user` has, and leaves those of its snapshots in their stripes.
    pub is_defragmenting: bool,
    /// By OSD, the blocks that it frees less those that it writes.
    pub gains: BTreeMap<OsdId, i64>,
    /// The OSDs that it writes to.
    pub receivers: Vec<OsdId>,
}

impl Recode {
    pub(super) fn empty(user: &ObjectId, window: u32) -> Recode {
        Recode {
            user: user.clone(),
            window,
            replicated: Blocks::default(),
            saved_blocks: 0,
            stripes: Vec::new(),
            profile: None,
            is_shared: false,
            is_rescue: false,
            is_defragmenting: false,
            gains: BTreeMap::new(),
            receivers: Vec::new(),
        }
    }

    /// Whether it can take these blocks. Two snapshots can have different content in one block.
    fn has_room_for(&self, blocks: Blocks) -> bool {
        (self.blocks() & blocks).is_empty()
    }

    pub fn blocks(&self) -> Blocks {
        self.stripes.iter().fold(self.replicated, |all, stripe| all | stripe.used)
    }

    /// The bytes that it frees on all OSDs together, beyond what it takes.
    pub fn gain_bytes(&self) -> u64 {
        u64::try_from(self.gains.values().sum::<i64>()).unwrap_or(0) * BLOCK_U64
    }

    fn gain(&mut self, osds: impl IntoIterator<Item = OsdId>, blocks: i64) {
        osds.into_iter().for_each(|osd| *self.gains.entry(osd).or_default() += blocks);
    }

    /// Adds a stripe. Its shards become garbage only if the job reads all that any object uses.
    pub(super) fn add_stripe(&mut self, map: &OsdMap, stripe: &Stripe, all: &Shared<'_>) {
        if stripe.used == all.stripe.used {
            let holders = stripe.shards.iter().map(Shard::holder).filter(|&osd| map.is_up(osd));
            self.gain(holders, stripe.rows() as i64);
        }
        self.stripes.push(stripe.clone());
        self.is_shared |= all.users.len() > 1;
    }
}

/// The recodes that are due: one for each window of each set of objects that can share stripes.
struct Candidates<'a> {
    map: &'a OsdMap,
    rules: &'a Rules,
    recodes: BTreeMap<(ObjectId, u32), Recode>,
}

impl Candidates<'_> {
    fn entry(&mut self, user: &ObjectId, window: u32) -> Entry<'_, (ObjectId, u32), Recode> {
        // Unrelated objects can have the same hash, but their shards have other names.
        self.recodes.entry((shard_object(user, self.rules.shard_pool, 0), window))
    }

    /// Adds a stripe that has another profile, or too many dead blocks.
    fn add_stripe(&mut self, shared: &Shared<'_>) {
        let (map, user, stripe) = (self.map, shared.users[0], &shared.stripe);
        let recode = self.entry(user, stripe.window).or_insert(Recode::empty(user, stripe.window));
        if recode.has_room_for(stripe.used) {
            recode.add_stripe(map, stripe, shared);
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
        let own = Vec::from_iter(map.stripes.iter().filter(|it| it.window == window));
        if own.len() < WINDOW_STRIPES_MAX {
            return;
        }

        let all_of = |own: &Stripe| readable.iter().find(|it| it.stripe.shards == own.shards);
        let mut own = Vec::from_iter(own.into_iter().filter_map(|it| Some((it, all_of(it)?))));
        own.sort_by_key(|(stripe, _)| stripe.used.len());
        let Some(smaller) = own.get(..WINDOW_STRIPES_MAX / 2) else { return };

        // As for a shared stripe, the blocks stay coded even if they are few.
        let mut merge = Recode { is_shared: true, ..Recode::empty(user, window) };
        smaller.iter().for_each(|(stripe, all)| merge.add_stripe(self.map, stripe, all));
        self.entry(user, window).or_insert(merge);
    }

    /// Adds the blocks of a window that are in the replicas. A recode reads only one object's.
    fn add_replicated(&mut self, user: &ObjectId, window: u32, blocks: Blocks, saved_blocks: u64) {
        let recode = self.entry(user, window).or_insert(Recode::empty(user, window));
        if recode.replicated.is_empty() && recode.has_room_for(blocks) {
            recode.user = user.clone();
            recode.replicated = blocks;
            recode.saved_blocks = saved_blocks;
        }
    }

    /// Adds the merges and the replicated blocks of all objects.
    fn add_objects(
        &mut self,
        store: &dyn ObjectStore,
        sharers: &Sharers,
        readable: &[Shared<'_>],
    ) -> Result<(), StoreError> {
        for (object, map) in &sharers.0 {
            let stat = store.stat(object)?.unwrap_or_default();
            for window in 0..stat.size.div_ceil(WINDOW_BYTES) as u32 {
                self.add_merge(object, map, window, readable);

                if stat.allocated_bytes >= self.rules.min_bytes {
                    let blocks = replicated_blocks(store, object, window)?;
                    if blocks.bytes() >= self.rules.min_bytes {
                        let start = u64::from(window) * WINDOW_BYTES;
                        let saved = store.saved_blocks(object, start..start + WINDOW_BYTES)?;
                        self.add_replicated(object, window, blocks, saved);
                    }
                }
            }
        }
        Ok(())
    }
}

/// The whole blocks of a window that an object has in its replicas.
pub(super) fn replicated_blocks(
    store: &dyn ObjectStore,
    object: &ObjectId,
    window: u32,
) -> Result<Blocks, StoreError> {
    let extents = store.extents(object, u64::from(window) * WINDOW_BYTES, WINDOW_BYTES)?;
    Ok(Blocks::inside(window, extents.iter().map(|(at, bytes)| (*at, at + bytes))))
}

pub(super) struct Planner<'a> {
    pub map: &'a OsdMap,
    pub rules: &'a Rules,
    pub situation: &'a Situation<'a>,
}

impl Planner<'_> {
    /// The recode that is due and frees most, if space is tight, or else has most blocks.
    pub fn recode(
        &self,
        store: &dyn ObjectStore,
        sharers: &Sharers,
        readable: &[Shared<'_>],
    ) -> Result<Option<Recode>, StoreError> {
        let (map, rules, pressure) = (self.map, self.rules, self.situation.pressure);

        // While a target is down, only the need for space justifies less redundancy or more copies.
        let may_stray = pressure.is_tight && map.has(Feature::CodedUpkeep);
        let is_regular = rules.profile.is_none() || rules.usable_profile(map, false).is_some();
        if !is_regular && !may_stray {
            return Ok(None);
        }
        let profile = rules.usable_profile(map, may_stray);

        let mut stripes = Vec::from_iter(readable.iter().filter(|shared| {
            let is_due =
                !shared.stripe.has_profile(rules.profile) || pressure.is_worn(&shared.stripe);
            is_due && (is_regular || self.alone(shared, profile).gain_bytes() > 0)
        }));

        // Shared stripes that have to wait must not hold up the others by joining their job.
        let is_unshared = |shared: &&Shared<'_>| shared.users.len() == 1;
        if profile.is_none() && !self.situation.may_share && stripes.iter().any(is_unshared) {
            stripes.retain(is_unshared);
        }

        // Nor must those that grow by their conversion, because the job would then free nothing.
        let frees = |shared: &&Shared<'_>| self.alone(shared, profile).gain_bytes() > 0;
        if pressure.is_tight && stripes.iter().any(frees) {
            stripes.retain(|shared| shared.stripe.has_profile(rules.profile) || frees(shared));
        }

        let mut due = Candidates { map, rules, recodes: BTreeMap::new() };
        stripes.into_iter().for_each(|shared| due.add_stripe(shared));
        if profile.is_some() {
            due.add_objects(store, sharers, readable)?;
        }

        // Too few blocks for a stripe go back to the replicas, unless that space is needed. Shared
        // ones do not, because recovery could give each user a copy of its own there.
        let directed = due.recodes.into_values().map(|recode| {
            let is_few = recode.blocks().bytes() < rules.min_bytes;
            let stays_coded = !is_few || recode.is_shared || pressure.is_tight;
            self.direct(recode, profile.filter(|_| stays_coded))
        });
        let worth =
            |it: &Recode| (it.gain_bytes() * u64::from(pressure.is_tight), it.blocks().len());
        Ok(directed.filter(|it| is_regular || it.gain_bytes() > 0).max_by_key(worth))
    }

    /// The rescue of a stripe with too few intact shards. It waits for holders that may return,
    /// because a repair then needs much less space.
    pub fn rescue(&self, shared: &Shared<'_>) -> Option<Recode> {
        // A dead disk is marked out, but may never be declared lost. If only damage on the other
        // holders prevents the rebuild of its shard, the intact rows must not wait for that.
        let Stripe { k, shards, .. } = &shared.stripe;
        let up = shards.iter().filter(|shard| self.map.is_up(shard.holder())).count();
        let may_go_ahead = up >= *k && !self.situation.pressure.is_tight;

        let is_awaited = |osd: &OsdInfo| osd.may_return() && (osd.is_in() || !may_go_ahead);
        if shards.iter().filter_map(|shard| self.map.osd(shard.holder())).any(is_awaited) {
            return None;
        }

        // If no stripe can be written, the replicas protect the blocks.
        let recode = self.alone(shared, self.rules.usable_profile(self.map, false));
        Some(Recode { is_rescue: true, gains: BTreeMap::new(), ..recode })
    }

    fn alone(&self, shared: &Shared<'_>, profile: Option<ErasureProfile>) -> Recode {
        let mut recode = Recode::empty(shared.users[0], shared.stripe.window);
        recode.add_stripe(self.map, &shared.stripe, shared);
        self.direct(recode, profile)
    }

    /// Sends the blocks to a stripe of this profile or to the replicas, and completes the gains.
    pub(super) fn direct(&self, mut recode: Recode, profile: Option<ErasureProfile>) -> Recode {
        let (members, blocks) = (self.situation.members, recode.blocks().len());
        let (all, each) = match profile {
            Some(profile) => (&self.rules.targets[..], blocks.div_ceil(profile.k as usize)),
            None => (members, blocks),
        };
        let receivers = Vec::from_iter(all.iter().copied().filter(|&osd| self.map.is_up(osd)));

        let stored = (recode.replicated.len() as u64).saturating_sub(recode.saved_blocks);
        recode.gain(members.iter().copied(), stored as i64);
        recode.gain(receivers.iter().copied(), -(each as i64));
        Recode { profile, receivers, ..recode }
    }
}
