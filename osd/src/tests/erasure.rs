//! The upkeep of shards, where a fault costs time or space that the simulator does not judge.

use crate::objects::stripes;
use crate::pg::state::coding::CallFor;
use crate::testing::{Cluster, PG, POOL, object};
use nacre_erasure::Shard;
use nacre_maps::Pool;
use nacre_types::PoolId;
use nacre_wire::Data;
use nacre_wire::op::{Empty, ObjectOpKind};

const SHARDS: PoolId = PoolId(2);
const BYTES: usize = 16 << 10;

/// Eight OSDs, with two replicas and the profile 2+1. Its monitor records no marks.
fn coded(pg_num: u32) -> Cluster {
    let mut c = Cluster::new(8, 2, pg_num);
    c.change(|map, step| {
        let mut pool = map.pool(POOL).unwrap().clone();
        let options =
            [(Pool::ERASURE, "2+1"), (Pool::SHARD_POOL, "2"), (Pool::ERASURE_MIN_BYTES, "4096")];
        pool.options.extend(options.map(|(key, value)| (key.into(), value.into())));
        let mut shards = Pool::new("shards", 3, 2, pg_num, 0, step.epoch);
        shards.options.insert(Pool::SHARDS_OF.into(), "1".into());
        step.pools.extend([(POOL, Some(pool)), (SHARDS, Some(shards))]);
    });
    c.wait(2);
    c
}

fn shards(c: &Cluster, name: &str) -> Vec<Shard> {
    let primary = c.primary(c.map.object_pg(&object(name)).unwrap());
    stripes::load(c.osds[&primary].store(), &object(name)).unwrap().shards().copied().collect()
}

#[test]
fn the_primary_keeps_a_data_shard() {
    let mut c = coded(8);
    for name in (0..16).map(|number| format!("o{number}")) {
        c.write(&object(&name), 0, vec![1; BYTES]);
        let primary = c.primary(c.map.object_pg(&object(&name)).unwrap());
        assert!(shards(&c, &name)[..2].iter().any(|shard| shard.holder() == primary), "{name}");
    }
}

#[test]
fn no_shard_is_deleted_before_the_monitors_confirm_the_primary() {
    let mut c = coded(1);
    let stored = |c: &Cluster| {
        let objects = c.osds.values().flat_map(|osd| osd.store().objects.keys());
        objects.filter(|object| object.pool == SHARDS).count()
    };
    c.write(&object("o"), 0, vec![1; BYTES]);
    c.op(&object("o"), vec![ObjectOpKind::Remove(Empty {})], Data::default());
    c.wait(10);
    assert_eq!(stored(&c), 3);
    let primary = c.primary(PG);
    let marks = &mut c.osds.get_mut(&primary).unwrap().core.shared.marks;
    marks.confirmed = marks.wanted;
    c.run_until("the shards are deleted", |c| stored(c) == 0);
}

#[test]
fn a_read_that_was_decoded_is_not_sent_to_the_slow_holder_again() {
    let mut c = coded(1);
    c.write(&object("o"), 0, vec![1; BYTES]);
    let primary = c.primary(PG);
    c.deaf = shards(&c, "o").iter().map(Shard::holder).find(|&osd| osd != primary);
    assert_eq!(c.read(&object("o")), vec![1; BYTES]);
    let calls = |c: &Cluster| {
        let calls = c.osds[&primary].pg(PG).unwrap().coding.calls.values();
        calls.filter(|call| matches!(call.purpose, CallFor::Fetch { .. })).count()
    };
    assert_eq!(calls(&c), 1);
    c.wait(2);
    assert_eq!(calls(&c), 0);
}

#[test]
fn a_full_target_does_not_delay_the_repair_of_another() {
    let mut c = coded(1);
    c.write(&object("o"), 0, vec![1; BYTES]);
    let (old, targets) = (shards(&c, "o"), c.map.pg_members(c.map.shard_pg(PG).unwrap()).to_vec());
    c.disk(targets[2]).total_bytes = 8 << 10;
    for number in 0..20 {
        c.write(&object(&format!("small{number}")), 0, vec![2; BYTES / 2]);
    }
    c.run_until("a recode is refused", |c| {
        c.osds[&c.primary(PG)].pg(PG).unwrap().coding.too_full == Some(targets[2])
    });
    c.disk(targets[1]).objects.retain(|object, _| object.pool != SHARDS);
    c.admin(PG, "scrub");
    c.wait(3);
    assert_ne!(shards(&c, "o"), old);
    assert_eq!(c.read(&object("o")), vec![1; BYTES]);
}
