//! The stripe maps on this disk, and all objects that can share a stripe.

mod defragment;
mod plan;
mod pressure;
mod recode;

pub(crate) use plan::{Move, Plan, Rules, Situation, plans};
pub(crate) use pressure::Pressure;
pub(crate) use recode::Recode;

use bytes::Bytes;
use nacre_erasure::{STRIPES_ATTR, Stripe, StripeMap};
use nacre_store::{ObjectStore, StoreError};
use nacre_types::{ObjectId, PoolId};
use nacre_wire::Transaction;
use std::collections::BTreeMap;

/// A window with this many stripes takes no more from writes, and is compacted.
pub(crate) const WINDOW_STRIPES_MAX: usize = 16;

/// The map of an object, which is empty if it has none.
pub(crate) fn load(store: &dyn ObjectStore, object: &ObjectId) -> Result<StripeMap, StoreError> {
    let Some(value) = store.attr(object, STRIPES_ATTR.as_bytes())? else {
        return Ok(StripeMap::default());
    };
    StripeMap::decode(value)
        .ok_or_else(|| StoreError::Corrupt(format!("the stripe map of {object} does not decode")))
}

/// An empty map is stored as no xattr, so that the object is plainly replicated again.
pub(crate) fn save(t: &mut Transaction, object: &ObjectId, map: &StripeMap) {
    match map.stripes.is_empty() {
        true => t.remove_attrs(object, vec![Bytes::from_static(STRIPES_ATTR.as_bytes())]),
        false => t.set_attr(object, STRIPES_ATTR, map.encode()),
    }
}

/// Where the objects of a hash lie among those of their pool. The next hash follows at one more.
pub(crate) fn position(hash: u32) -> u64 {
    hash.reverse_bits().into()
}

/// The key that precedes all objects at a [`position`].
pub(crate) fn key_at(pool: PoolId, position: u64) -> Vec<u8> {
    ((u64::from(pool.0) << 32) + position).to_be_bytes().to_vec()
}

/// All heads and clones of one hash, with their maps.
#[derive(Debug)]
pub(crate) struct Sharers(pub Vec<(ObjectId, StripeMap)>);

/// A stripe whose `used` blocks are those of all its users.
pub(crate) struct Shared<'a> {
    pub stripe: Stripe,
    pub users: Vec<&'a ObjectId>,
}

impl Sharers {
    pub fn load(store: &dyn ObjectStore, pool: PoolId, hash: u32) -> Result<Sharers, StoreError> {
        // All are read before one fails, so that a rehearsal notes all rows that it misses.
        let with_map = |object| load(store, &object).map(|map| (object, map));
        let maps = Vec::from_iter(store.list_hash(pool, hash)?.into_iter().map(with_map));
        maps.into_iter().collect::<Result<_, _>>().map(Sharers)
    }

    /// Each stripe once, however many objects use it.
    pub fn stripes(&self) -> Vec<Shared<'_>> {
        let mut all = BTreeMap::new();
        for (object, map) in &self.0 {
            for stripe in &map.stripes {
                let ids = Vec::from_iter(stripe.shards.iter().map(|shard| shard.id));
                let new = || Shared { stripe: stripe.clone(), users: Vec::new() };
                let shared = all.entry(ids).or_insert_with(new);
                shared.stripe.used = shared.stripe.used | stripe.used;
                shared.users.push(object);
            }
        }
        all.into_values().collect()
    }
}
