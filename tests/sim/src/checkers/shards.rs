//! No map that counts names a deleted shard. At the end, every shard that a map names is on a
//! target, no other is left, and nothing waits to be coded.

use crate::cluster::SimCluster;
use crate::erasure::RACKS;
use crate::network::NodeId;
use crate::world::{Node, World};
use nacre_erasure::messages::{Body, ShardMessage};
use nacre_erasure::{Blocks, STRIPES_ATTR, StripeMap, WINDOW_BYTES, shard_object};
use nacre_extension::BoundedPut;
use nacre_osd::Osd;
use nacre_osd::pg::{Pg, State};
use nacre_store::testing::SimKv;
use nacre_store::{ObjectStore, Store};
use nacre_types::{Epoch, ObjectId, OsdId};
use nacre_wire::{Message, Packet};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub type SimOsd = Osd<Store<SimKv>>;

/// What OSDs have sent about shards.
#[derive(Default)]
pub struct Ledger {
    /// The IDs of deleted shards, each with the interval in which that was ordered.
    deleted: BTreeMap<u64, Epoch>,
    /// The shard of each upload, by its call.
    puts: BTreeMap<u64, u64>,
    unacknowledged: BTreeSet<u64>,
}

pub(crate) fn maps(osd: &SimOsd, pg: &Pg) -> Vec<(ObjectId, StripeMap)> {
    let Some(pool) = osd.map().pool(pg.id.pool) else { return Vec::new() };
    let (first, end) = ObjectId::pg_key_range(pg.id, pool.pg_num);
    let with_map = |object: ObjectId| {
        let value = osd.store().attr(&object, STRIPES_ATTR.as_bytes()).ok().flatten();
        (object, value.and_then(StripeMap::decode).unwrap_or_default())
    };

    osd.store().kv().unobserved(|| {
        let objects = osd.store().list(&first, true, &end, usize::MAX).unwrap_or_default();
        objects.into_iter().filter(|object| !pg.missing.contains(object)).map(with_map).collect()
    })
}

/// The call and the body, if the packet is about shards.
fn shard_message(packet: &Packet) -> Option<(u64, Body)> {
    // Most packets name no PG, and are not worth decoding.
    packet.pg?;
    let osd = nacre_types::EntityKind::Osd;
    let extensions = nacre_extension::receive(&packet.message, &packet.data, osd, osd).ok()?;
    if let Some(BoundedPut { call, put, .. }) = extensions.get() {
        return Some((*call, Body::Put(put.clone())));
    }
    let ShardMessage { call, body } = extensions.get::<ShardMessage>()?.clone();
    Some((call, body?))
}

impl<N: Node> World<N> {
    /// No replicated write names a shard before its holder has acknowledged it.
    pub(crate) fn watch_uploads(&mut self, packet: &Packet) {
        let Ledger { puts, unacknowledged, .. } = &mut self.shards;
        match shard_message(packet) {
            Some((call, Body::Put(put))) => {
                let id = put.shard.snap_plus_one - 1;
                unacknowledged.extend(puts.insert(call, id).is_none().then_some(id));
            }
            Some((call, Body::Reply(reply))) if reply.code == 0 && puts.contains_key(&call) => {
                unacknowledged.remove(&puts[&call]);
            }
            None if !unacknowledged.is_empty() => {
                let Message::RepOp(write) = &packet.message else { return };
                let mut words = write.transaction.array_windows().map(|it| u64::from_le_bytes(*it));
                if let Some(id) = words.find(|id| unacknowledged.contains(id)) {
                    self.fail(format!("shards: a map names {id} before that is durable"));
                }
            }
            _ => {}
        }
    }

    /// A move never leaves two shards of a stripe in one rack. Its next upload would show that.
    pub(crate) fn watch_racks(&mut self, from: NodeId, packet: &Packet) -> Option<()> {
        let (_, Body::Put(_)) = self.options.racks.then(|| shard_message(packet))?? else {
            return None;
        };
        let sender = self.nodes.get(&from)?.node.machine()?;
        let (object, _) = maps(sender, sender.pg(packet.pg?)?).into_iter().find(|(_, map)| {
            map.stripes.iter().any(|stripe| {
                let racks = BTreeSet::from_iter(stripe.shards.iter().map(|it| it.osd % RACKS));
                racks.len() < stripe.shards.len()
            })
        })?;
        self.fail(format!("shards: a stripe of {object} has two shards in one rack"));
        Some(())
    }

    /// Peering may choose the maps of any acting member, so all of them count.
    pub(crate) fn watch_deletions(&mut self, from: NodeId, packet: &Packet) -> Option<()> {
        let (_, Body::Delete(delete)) = shard_message(packet)? else { return None };
        let (id, sender) = (packet.pg?, self.nodes.get(&from)?.node.machine()?);
        let interval = sender.pg(id)?.interval();
        self.shards
            .deleted
            .extend(delete.shards.iter().map(|name| (name.snap_plus_one - 1, interval)));
        let mut osds = self.nodes.values().filter_map(|slot| slot.node.machine());
        let user = osds.find_map(|osd| {
            let pg = osd.pg(id).filter(|pg| pg.members.is_acting(pg.me) && osd.is_up())?;
            let is_active = matches!(pg.state(), State::Active | State::ReplicaActive)
                && !self.is_from_snapshot(pg);
            let is_gone = |id| self.shards.deleted.get(&id).is_some_and(|&at| at <= pg.interval());
            let mut maps = maps(osd, pg).into_iter().filter(|_| is_active);
            let (object, _) = maps.find(|(_, map)| map.shards().any(|shard| is_gone(shard.id)))?;
            Some(format!("{object} on {}", pg.me))
        })?;
        self.fail(format!("shards: {user} names a shard that has been deleted"));
        Some(())
    }
}

/// Waits for the background work, after the clients have ended.
pub fn check(cluster: &mut SimCluster) -> Result<(), String> {
    if !cluster.world.options.erasure {
        return Ok(());
    }
    cluster.run_while(Duration::from_secs(60), |cluster| compare(cluster).is_err());
    compare(cluster).map_err(|why| format!("shards: {why}"))
}

fn compare(cluster: &mut SimCluster) -> Result<(), String> {
    let map = cluster.newest_map().ok_or("no monitor runs")?;
    let (mut named, mut stored) = (BTreeSet::<(ObjectId, OsdId)>::new(), BTreeSet::new());
    for osd in cluster.world.nodes.values().filter_map(|slot| slot.node.machine()) {
        let mut all =
            osd.store().list(&[], true, &[0xff], usize::MAX).map_err(|e| e.to_string())?;
        all.retain(|object| map.pool(object.pool).is_none_or(|pool| pool.shards_of().is_some()));
        stored.extend(all.into_iter().map(|shard| (shard, osd.config().id)));
        for pg in osd.pgs().filter(|pg| pg.is_active()) {
            let pool = map.pool(pg.id.pool).ok_or("a PG has no pool")?;
            for (object, stripes) in maps(osd, pg) {
                for stripe in &stripes.stripes {
                    let placed = map.shard_pg(pg.id).ok_or("a stripe has no shard pool")?;
                    let holders = BTreeSet::from_iter(stripe.shards.iter().map(|it| it.holder()));
                    if !stripe.has_profile(pool.erasure())
                        || holders != map.pg_members(placed).iter().copied().collect()
                    {
                        return Err(format!("{object} has a stripe on {holders:?}"));
                    }
                    let name = |id| shard_object(&object, placed.pool, id);
                    named.extend(stripe.shards.iter().map(|it| (name(it.id), it.holder())));
                }
                let extents = osd.store().extents(&object, 0, WINDOW_BYTES).unwrap_or_default();
                let left = Blocks::inside(0, extents.iter().map(|(at, bytes)| (*at, at + bytes)));
                let may_wait = pool.erasure().is_none() || map.lacks_space(pg.id.pool);
                if left.bytes() >= pool.erasure_min_bytes() && !may_wait {
                    return Err(format!("{object} still has {} replicated blocks", left.len()));
                }
            }
        }
    }
    match named.symmetric_difference(&stored).next() {
        Some(one) if named.contains(one) => Err(format!("{} lacks {}", one.1, one.0)),
        Some((shard, osd)) => Err(format!("{osd} keeps the orphan {shard}")),
        None => Ok(()),
    }
}
