//! When a replica serves a read, and when it leaves that to the primary.

use crate::testing::{CLIENT, Cluster, PG, object};
use nacre_types::{Level, OsdId};
use nacre_wire::op::{Empty, Extent, ObjectOpKind};
use nacre_wire::{Data, ErrorCode};

const READ: ObjectOpKind = ObjectOpKind::Read(Extent { offset: 0, length: 10 });

fn cluster(level: Level) -> (Cluster, OsdId) {
    let mut c = Cluster::new(3, 3, 1);
    c.change(|map, step| step.flags = Some(map.flags().with_level(level)));
    c.write(&object("a"), 0, vec![1; 10]);
    c.write(&object("b"), 0, vec![1; 10]);
    let replica = c.map.pg(PG).unwrap().acting[1];
    (c, replica)
}

fn ask(c: &mut Cluster, osd: OsdId, name: &str, op: ObjectOpKind) -> ErrorCode {
    let request = c.request(&object(name), vec![op], Data::default());
    let (_, _, packet) = c.network.pop_back().unwrap();
    c.deliver(CLIENT, osd.0.into(), packet);
    while !c.network.is_empty() {
        c.turn();
    }
    c.take_reply(request)
}

#[test]
fn a_replica_gets_a_lease_on_demand_and_its_reads_are_counted_at_the_primary() {
    let (mut c, replica) = cluster(Level::NEWEST);
    assert_eq!(ask(&mut c, replica, "a", READ), ErrorCode::TryAgain);
    assert_eq!(ask(&mut c, replica, "a", READ), ErrorCode::Ok);
    assert_eq!(ask(&mut c, replica, "absent", READ), ErrorCode::NotFound);
    for op in [ObjectOpKind::Stat(Empty {}), ObjectOpKind::Remove(Empty {})] {
        assert_eq!(ask(&mut c, replica, "a", op), ErrorCode::TryAgain);
    }
    c.wait(5);
    assert_eq!(ask(&mut c, replica, "a", READ), ErrorCode::Ok);
    c.wait(20);
    let counters = c.osds[&c.primary(PG)].pg(PG).unwrap().pipeline.counters;
    assert_eq!((counters.read_ops, counters.read_bytes), (3, 20));
    assert_eq!(ask(&mut c, replica, "a", READ), ErrorCode::TryAgain, "the lease has lapsed");
}

#[test]
fn a_write_keeps_only_its_object_from_replicas_until_they_hear_of_its_commit() {
    let (mut c, replica) = cluster(Level::NEWEST);
    ask(&mut c, replica, "a", READ);
    c.write(&object("a"), 0, vec![2; 10]);
    assert_eq!(ask(&mut c, replica, "a", READ), ErrorCode::TryAgain);
    assert_eq!(ask(&mut c, replica, "b", READ), ErrorCode::Ok);
    c.wait(2);
    assert_eq!(ask(&mut c, replica, "a", READ), ErrorCode::Ok);
}

/// Leases have a lane of their own, so they can overtake writes.
#[test]
fn a_replica_refuses_while_it_lacks_a_write_from_before_the_clients_map() {
    let (mut c, replica) = cluster(Level::NEWEST);
    ask(&mut c, replica, "a", READ);
    c.deaf = Some(replica);
    let write = ObjectOpKind::Write(Extent { offset: 0, length: 10 });
    c.request(&object("a"), vec![write], Data::checksummed(0, vec![2; 10].into()));
    assert_eq!(ask(&mut c, replica, "a", READ), ErrorCode::Ok, "the write is not acknowledged");
    c.change(|_, _| {});
    for _ in 0..3 {
        assert_eq!(ask(&mut c, replica, "a", READ), ErrorCode::TryAgain);
    }
    c.deaf = None;
    c.wait(5);
    assert_eq!(ask(&mut c, replica, "a", READ), ErrorCode::Ok);
}

#[test]
fn no_replica_serves_before_level_3() {
    let (mut c, replica) = cluster(Level::new(2));
    for _ in 0..3 {
        assert_eq!(ask(&mut c, replica, "a", READ), ErrorCode::TryAgain);
    }
}
