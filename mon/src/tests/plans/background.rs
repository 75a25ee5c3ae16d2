//! Planning that takes longer than an election timeout.

use super::osd;
use crate::PlanningJob;
use crate::tests::harness::World;
use nacre_types::{Epoch, OsdId};
use nacre_wire::Packet;
use nacre_wire::messages::OsdStopping;
use serde_json::json;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// Three monitors, their leader, and its jobs, which run when the test says so.
fn world() -> (World, usize, Receiver<PlanningJob>) {
    let mut world = World::new(3, 1);
    for host in 0..5 {
        world.add_osd(&format!("h{host}"));
    }
    world.ok(json!({"prefix": "osd pool create", "pool": "p", "pg_num": 32}));
    let (leader, (sender, jobs)) = (world.elect(), channel());
    world.mon_mut(leader).plan_in_background(32, move |job| sender.send(job).unwrap());
    (world, leader, jobs)
}

fn has_replicas(world: &World, osd: u32) -> bool {
    let map = world.mon(0).osdmap();
    map.pgs().any(|pg| map.pg_members(pg).contains(&OsdId(osd)))
}

#[test]
fn the_leader_keeps_leading_and_answers_reads_while_it_plans() {
    let (mut world, leader, jobs) = world();
    let (term, session) = (world.mon(leader).term(), world.connect("client.admin", leader));
    let requests = [world.request(session), world.request(session)];
    world.ask(session, requests[0], &osd("out", 4), b"");
    world.ask(session, requests[1], &json!({"prefix": "osd set", "key": "noscrub"}), b"");
    world.run(Duration::from_secs(3));
    assert_eq!(world.ok(json!({"prefix": "plan ls"})), json!([]));
    assert!(world.replies(session).is_empty() && has_replicas(&world, 4));
    let resent = world.connect("client.admin", (leader + 1) % 3);
    world.ask(resent, requests[0], &osd("out", 4), b"");
    world.run(Duration::from_millis(100));

    jobs.try_recv().unwrap()();
    world.run(Duration::from_millis(500));
    for (session, request) in [resent, session].into_iter().zip(requests) {
        let (answered, reply) = world.replies(session).remove(0);
        assert!(answered == request && reply.code == 0 && !reply.message.is_empty(), "{reply:?}");
    }
    assert!(!has_replicas(&world, 4));
    assert_eq!((world.leader(), world.mon(leader).term()), (Some(leader), term));
}

#[test]
fn a_deposed_leader_discards_its_plan() {
    let (mut world, leader, jobs) = world();
    let session = world.connect("client.admin", leader);
    let request = world.request(session);
    world.ask(session, request, &osd("out", 4), b"");
    world.run(Duration::from_millis(200));
    world.isolate(leader);
    world.run(Duration::from_secs(8));
    world.heal();
    jobs.try_recv().unwrap()();
    world.run(Duration::from_secs(2));
    world.ok(osd("out", 3));
    world.run(Duration::from_secs(1));
    assert!(has_replicas(&world, 4) && !has_replicas(&world, 3));
}

#[test]
fn a_plan_is_the_same_in_the_background() {
    let join = json!({"prefix": "host plan", "names": ["h9"], "disk_bytes": [1_u64 << 40], "device_class": "ssd"});
    let [inline, background] = [u64::MAX, 0].map(|pgs_min| {
        let mut fleet = super::fleet();
        fleet.world.mon_mut(0).plan_in_background(pgs_min, |job| job());
        let forecast = fleet.world.ok(join.clone())["osds"].take();
        fleet.world.add_osd("h9");
        fleet.settle();
        fleet.world.ok(osd("drain", 0));
        (forecast, fleet.settle(), fleet.placement)
    });
    assert!(!inline.1.is_empty());
    assert_eq!(inline, background);
}

#[test]
fn an_osd_goes_down_before_the_next_queued_command_plans() {
    let (mut world, leader, jobs) = world();
    let session = world.connect("client.admin", leader);
    for id in [4, 3] {
        let request = world.request(session);
        world.ask(session, request, &osd("out", id), b"");
    }
    world.run(Duration::from_millis(200));
    let session = world.connect("osd.0", leader);
    let stopping = OsdStopping { osd: 0, instance: 1, reason: String::new() };
    world.send(session, Packet::new(Epoch(0), stopping));
    world.run(Duration::from_millis(200));
    jobs.try_recv().unwrap()();
    world.run(Duration::from_millis(500));
    assert!(!world.mon(leader).osdmap().is_up(OsdId(0)));
}
