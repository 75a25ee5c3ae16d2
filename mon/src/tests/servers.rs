//! Metadata servers come and go, and file systems always have one of those that are there: never
//! two, and none that was not shut out before another took over.

use super::harness::World;
use nacre_maps::FsMap;
use nacre_types::{ClientId, EntityName, Epoch, Instant, RequestId, Rng};
use nacre_wire::messages::{CommandReply, Subscribe};
use nacre_wire::{ErrorCode, Packet, SessionId};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

const EVERY: Duration = Duration::from_millis(500);
const SILENT: Duration = crate::leader::mds_work::SILENT;

/// One run of a server, whose beacons go to whatever monitor it is connected to.
pub(super) struct Server {
    name: &'static str,
    instance: u64,
    session: SessionId,
    next_beacon: Instant,
    sent: BTreeMap<RequestId, Instant>,
    /// When the newest beacon that was answered was sent.
    answered: Option<Instant>,
    shut_out: bool,
}

impl Server {
    pub(super) fn start(
        world: &mut World,
        name: &'static str,
        instance: u64,
        mon: usize,
    ) -> Server {
        let session = world.connect(&format!("mds.{name}"), mon);
        let (sent, next_beacon) = (BTreeMap::new(), world.now);
        Server { name, instance, session, next_beacon, sent, answered: None, shut_out: false }
    }

    fn beacon(&self) -> Value {
        json!({
            "prefix": "mds beacon", "instance": self.instance, "address": "10.1.0.9:6800", "host": "h1",
        })
    }

    /// Sends what is due and takes in what was answered.
    fn turn(&mut self, world: &mut World) {
        for (request, reply) in world.replies(self.session) {
            let sent = self.sent.remove(&request);
            if reply.code == 0 {
                self.answered = self.answered.max(sent);
            }
            self.shut_out |= reply.code == ErrorCode::Fenced as i32;
        }
        if self.next_beacon <= world.now && !self.shut_out {
            self.next_beacon = world.now + EVERY;
            let request = world.request(self.session);
            self.sent.insert(request, world.now);
            if world.clients.contains_key(&self.session) {
                world.ask(self.session, request, &self.beacon(), b"");
            }
        }
    }
}

/// Lets time pass for monitors and servers.
pub(super) fn run(world: &mut World, servers: &mut [&mut Server], for_: Duration) {
    let until = world.now + for_;
    while world.now < until {
        servers.iter_mut().for_each(|server| server.turn(world));
        world.run(Duration::from_millis(20));
    }
}

pub(super) fn world(mons: usize, seed: u64) -> World {
    let mut world = World::new(mons, seed);
    world.elect();
    for host in ["h1", "h2", "h3"] {
        world.add_osd(host);
    }
    for name in ["mds.a", "mds.b", "mds.c"] {
        let caps = json!({"mon": "allow r", "osd": "allow *"});
        world.ok(json!({"prefix": "auth get-or-create", "entity": name, "caps": caps}));
    }
    world
}

fn fsmap(world: &World) -> FsMap {
    world.mon(world.leader().expect("somebody leads")).fsmap().clone()
}

fn served_by(world: &World, id: u32) -> Option<(String, u64)> {
    let map = fsmap(world);
    map.file_systems[&id].server.as_ref().map(|serving| (serving.name.clone(), serving.instance))
}

fn is_fenced(world: &World, name: &str, instance: u64) -> bool {
    let entity = EntityName::Mds(name.into());
    let map = world.mon(world.leader().expect("somebody leads")).osdmap();
    map.is_blocklisted(&entity, ClientId::of(&entity, instance))
}

fn on(name: &str, instance: u64) -> Option<(String, u64)> {
    Some((name.into(), instance))
}

#[test]
fn file_systems_go_to_whoever_serves_the_fewest() {
    let mut world = world(1, 1);
    let made = world.ok(json!({"prefix": "fs create", "name": "x"}));
    assert_eq!((&made["id"], &made["metadata_pool"]), (&json!(1), &json!("x.meta")));
    let health = world.ok(json!({"prefix": "health"}));
    assert_eq!(health["checks"]["MDS_ALL_DOWN"]["severity"], "HEALTH_ERR");
    let mut a = Server::start(&mut world, "a", 1, 0);
    run(&mut world, &mut [&mut a], Duration::from_millis(200));
    assert_eq!(served_by(&world, 1), on("a", 1));
    let mut b = Server::start(&mut world, "b", 2, 0);
    run(&mut world, &mut [&mut a, &mut b], Duration::from_millis(200));
    for name in ["y", "z"] {
        world.ok(json!({"prefix": "fs create", "name": name}));
        run(&mut world, &mut [&mut a, &mut b], Duration::from_millis(50));
    }
    assert_eq!((served_by(&world, 2), served_by(&world, 3)), (on("b", 2), on("a", 1)));
    let status = world.ok(json!({"prefix": "fs status", "name": "z"}));
    assert_eq!(
        (&status["filesystems"][0]["mds"], &status["filesystems"][0]["run"]),
        (&json!("a"), &json!(1))
    );
    assert_eq!(status["servers"][0]["filesystems"], json!(["x", "z"]));
    let fsmap = &world.ok(json!({"prefix": "status"}))["fsmap"];
    assert_eq!((&fsmap["filesystems"][1]["mds"], &fsmap["up:standby"]), (&json!("b"), &json!(0)));
    assert_eq!(world.ok(json!({"prefix": "health"}))["checks"].get("MDS_ALL_DOWN"), None);
}

#[test]
fn a_silent_server_is_shut_out_in_the_batch_that_names_the_next() {
    let mut world = world(1, 2);
    let (mut a, mut b) =
        (Server::start(&mut world, "a", 1, 0), Server::start(&mut world, "b", 2, 0));
    run(&mut world, &mut [&mut a, &mut b], Duration::from_millis(300));
    world.ok(json!({"prefix": "fs create", "name": "x"}));
    assert_eq!(served_by(&world, 1), on("a", 1));
    let subscriber = world.connect("client.admin", 0);
    world.send(subscriber, Packet::new(Epoch(0), Subscribe::default()));
    world.maps(subscriber);
    // Half a second before its time is over it still serves.
    let died = world.now;
    run(&mut world, &mut [&mut b], SILENT - EVERY * 2);
    assert_eq!(served_by(&world, 1), on("a", 1));
    assert!(world.ok(json!({"prefix": "health"}))["checks"]["FS_DEGRADED"].is_object());
    while served_by(&world, 1) == on("a", 1) {
        run(&mut world, &mut [&mut b], Duration::from_millis(20));
    }
    assert!(world.now.since(died) <= SILENT + EVERY + Duration::from_millis(100));
    let fs = fsmap(&world).file_systems[&1].clone();
    assert_eq!((served_by(&world, 1), fs.run), (on("b", 2), 2));
    assert!(is_fenced(&world, "a", 1) && !is_fenced(&world, "b", 2));
    // Whoever hears of the new server hears of the fence with it, not after it.
    let maps = world.maps(subscriber);
    let told = maps.iter().find(|maps| maps.fsmap.is_some()).expect("a new fsmap");
    let steps = told.incrementals.iter().map(|step| nacre_maps::Incremental::decode(step).unwrap());
    let fence = steps.filter(|step| !step.blocklist.is_empty()).map(|step| step.epoch);
    assert_eq!(fence.collect::<Vec<_>>(), [fs.fenced_in]);
    // Back from the dead, it is told so.
    run(&mut world, &mut [&mut a, &mut b], EVERY);
    assert!(a.shut_out && served_by(&world, 1) == on("b", 2));
}

#[test]
fn a_server_that_starts_anew_or_stops_is_replaced_at_once() {
    let mut world = world(1, 3);
    let (mut a, mut b) =
        (Server::start(&mut world, "a", 1, 0), Server::start(&mut world, "b", 2, 0));
    run(&mut world, &mut [&mut a, &mut b], Duration::from_millis(300));
    world.ok(json!({"prefix": "fs create", "name": "x"}));
    let mut again = Server::start(&mut world, "a", 3, 0);
    run(&mut world, &mut [&mut again, &mut b], Duration::from_millis(100));
    assert_eq!(served_by(&world, 1), on("b", 2), "b has been there longer");
    assert!(is_fenced(&world, "a", 1) && !is_fenced(&world, "a", 3));
    let stopping = json!({
        "prefix": "mds beacon", "instance": 2, "address": "10.1.0.9:6800", "host": "h1", "stopping": true,
    });
    assert_eq!(world.command_as("mds.b", 0, stopping, b"").code, 0);
    run(&mut world, &mut [&mut again], Duration::from_millis(100));
    assert_eq!((served_by(&world, 1), fsmap(&world).file_systems[&1].run), (on("a", 3), 3));
    assert!(is_fenced(&world, "b", 2));
    // Nobody misses a server that served nothing.
    let mut c = Server::start(&mut world, "c", 4, 0);
    run(&mut world, &mut [&mut again, &mut c], Duration::from_millis(100));
    run(&mut world, &mut [&mut again], SILENT + EVERY * 2);
    assert!(!fsmap(&world).servers.contains_key("c") && !is_fenced(&world, "c", 4));
    run(&mut world, &mut [&mut again, &mut c], EVERY);
    assert!(fsmap(&world).servers.contains_key("c"), "it was only cut off");
}

#[test]
fn a_new_leader_gives_everybody_the_full_time() {
    for seed in 0..20 {
        let mut world = world(3, seed);
        let old = world.elect();
        let (one, other) = ((old + 1) % 3, (old + 2) % 3);
        let mut a = Server::start(&mut world, "a", 1, one);
        let mut b = Server::start(&mut world, "b", 2, other);
        run(&mut world, &mut [&mut a, &mut b], Duration::from_secs(1));
        world.ok(json!({"prefix": "fs create", "name": "x"}));
        run(&mut world, &mut [&mut a, &mut b], Duration::from_secs(1));
        let server = served_by(&world, 1);
        assert!(server.is_some(), "seed {seed}");
        world.crash(old);
        run(&mut world, &mut [&mut a, &mut b], Duration::from_secs(8));
        assert_eq!(served_by(&world, 1), server, "seed {seed}: nobody was silent");
        // Both die with the leader: whoever leads next waits, and then says so.
        world.start(old);
        world.run(Duration::from_secs(1));
        run(&mut world, &mut [&mut a, &mut b], Duration::from_secs(1));
        world.crash(world.leader().expect("somebody leads"));
        let led = world.elect();
        let since = world.now;
        while world.mon(led).fsmap().servers.len() == 2 {
            world.run(Duration::from_millis(20));
        }
        assert!(world.now.since(since) >= SILENT - Duration::from_millis(100), "seed {seed}");
        assert_eq!(served_by(&world, 1), None);
        world.start((0..3).find(|&at| !world.runs(at)).expect("one is down"));
        world.settle();
    }
}

#[test]
fn only_a_leader_that_is_sure_answers() {
    let mut world = world(3, 4);
    let leader = world.elect();
    let mut a = Server::start(&mut world, "a", 1, leader);
    run(&mut world, &mut [&mut a], Duration::from_secs(1));
    let answered = a.answered.expect("it was answered");
    assert!(world.now.since(answered) <= EVERY * 2);
    world.isolate(leader);
    let cut = world.now;
    run(&mut world, &mut [&mut a], Duration::from_secs(4));
    assert!(a.answered.expect("it was answered") <= cut);
}

#[test]
fn beacons_of_others_and_lies_change_nothing() {
    let mut world = world(1, 5);
    let mut a = Server::start(&mut world, "a", 1, 0);
    run(&mut world, &mut [&mut a], Duration::from_millis(300));
    world.ok(json!({"prefix": "fs create", "name": "x"}));
    let before = fsmap(&world);
    let beacon = |instance: u64, address: &str, host: &str| json!({"prefix": "mds beacon", "instance": instance, "address": address, "host": host});
    let good = "10.1.0.9:6800";
    for (who, beacon, code) in [
        ("client.admin", beacon(1, good, "h"), ErrorCode::NotPermitted),
        ("osd.1", beacon(1, good, "h"), ErrorCode::NotPermitted),
        ("mds.stranger", beacon(1, good, "h"), ErrorCode::NotPermitted),
        ("mds.b", beacon(1, "here", "h"), ErrorCode::InvalidArgument),
        ("mds.b", beacon(1, "0.0.0.0:6800", "h"), ErrorCode::InvalidArgument),
        ("mds.b", beacon(1, "10.1.0.9:0", "h"), ErrorCode::InvalidArgument),
        ("mds.b", beacon(1, good, ""), ErrorCode::InvalidArgument),
        ("mds.b", beacon(1, good, "a\u{1b}[2J"), ErrorCode::InvalidArgument),
        ("mds.b", beacon(1, good, &"h".repeat(65)), ErrorCode::InvalidArgument),
        (
            "mds.b",
            json!({"prefix": "mds beacon", "name": "a", "instance": 1}),
            ErrorCode::InvalidArgument,
        ),
    ] {
        let reply = world.command_as(who, 0, beacon.clone(), b"");
        assert_eq!(reply.code, code as i32, "{who} {beacon}: {}", reply.message);
        run(&mut world, &mut [&mut a], Duration::from_millis(20));
    }
    assert_eq!(fsmap(&world), before);
}

/// Its last beacon may have waited at another monitor while the next run had begun.
#[test]
fn a_dead_run_does_not_replace_its_successor() {
    let mut world = world(1, 10);
    world.ok(json!({"prefix": "fs create", "name": "x"}));
    let mut a = Server::start(&mut world, "a", 8, 0);
    run(&mut world, &mut [&mut a], Duration::from_millis(300));
    let dead = Server::start(&mut world, "a", 7, 0);
    let reply = world.command_as("mds.a", 0, dead.beacon(), b"");
    assert_eq!(reply.code, ErrorCode::Busy as i32, "{}", reply.message);
    run(&mut world, &mut [&mut a], Duration::from_millis(100));
    assert_eq!(served_by(&world, 1), on("a", 8));
    // Unless nobody hears of the later one: then a clock went wrong.
    world.run(SILENT + EVERY * 2);
    assert_eq!(world.command_as("mds.a", 0, dead.beacon(), b"").code, 0);
    world.run(Duration::from_millis(100));
    assert_eq!(served_by(&world, 1), on("a", 7));
}

/// A server that is started again and again costs a fence each time. The blocklist is everybody's.
#[test]
fn a_flood_of_runs_ends() {
    let mut world = world(1, 6);
    world.ok(json!({"prefix": "fs create", "name": "x"}));
    let session = world.connect("mds.a", 0);
    let ask = |world: &mut World, instance: u64| -> CommandReply {
        let request = world.request(session);
        let beacon = json!({"prefix": "mds beacon", "instance": instance, "address": "10.1.0.9:1", "host": "h"});
        world.ask(session, request, &beacon, b"");
        loop {
            world.run(Duration::from_millis(60));
            if let Some((_, reply)) = world.replies(session).pop() {
                return reply;
            }
        }
    };
    let refused = (1..2_000).any(|instance| ask(&mut world, instance).code != 0);
    let fences = world.mon(0).osdmap().blocklist().len();
    assert!(refused, "{fences} fences, and still welcome");
    assert!(world.mon(0).osdmap().blocklist().len() <= 1_001);
    let reply = ask(&mut world, 5_000);
    assert!(
        reply.code == ErrorCode::Busy as i32 && reply.message.contains("blocklist rm"),
        "{}",
        reply.message
    );
    // Many beacons of one run are one server, and no change.
    let mut b = Server::start(&mut world, "b", 1, 0);
    run(&mut world, &mut [&mut b], Duration::from_secs(5));
    let (epoch, applied) = (fsmap(&world).epoch, world.mon(0).applied());
    for _ in 0..1_000 {
        let request = world.request(b.session);
        world.ask(b.session, request, &b.beacon(), b"");
    }
    world.run(Duration::from_millis(400));
    assert_eq!((fsmap(&world).epoch, world.mon(0).applied()), (epoch, applied));
}

#[test]
fn file_systems_have_their_pools_and_numbers_for_themselves() {
    let mut world = world(1, 7);
    let told = |world: &mut World, order: Value, code: ErrorCode, why: &str| {
        let reply = world.command(order.clone());
        let told = (reply.code, reply.message.contains(why));
        assert_eq!(told, (code as i32, true), "{order}: {}", reply.message);
    };
    world.ok(json!({"prefix": "osd pool create", "pool": "rbd", "application": "rbd"}));
    for pool in ["m", "d", "e"] {
        world.ok(json!({"prefix": "osd pool create", "pool": pool}));
    }
    let create = |name: &str, metadata: &str, data: &str| json!({"prefix": "fs create", "name": name, "metadata_pool": metadata, "data_pool": data});
    told(&mut world, create("a b", "m", "d"), ErrorCode::InvalidArgument, "not a valid");
    told(&mut world, create("x", "rbd", "d"), ErrorCode::Busy, "is for rbd");
    told(&mut world, create("x", "m", "m"), ErrorCode::InvalidArgument, "a pool each");
    told(&mut world, create("x", "m", "none"), ErrorCode::NotFound, "no pool 'none'");
    let before = fsmap(&world).epoch;
    assert_eq!(world.ok(create("x", "m", "d"))["id"], 1);
    assert_eq!(fsmap(&world).epoch, before.next());
    assert_eq!(world.ok(json!({"prefix": "fs create", "name": "x"}))["id"], 1, "asked twice");
    told(&mut world, create("x", "m", "e"), ErrorCode::AlreadyExists, "already, in pools 'm'");
    told(&mut world, create("y", "e", "d"), ErrorCode::Busy, "in use by file system 'x'");
    let drop = json!({"prefix": "osd pool rm", "pool": "m", "pool2": "m", "yes": true});
    told(&mut world, drop, ErrorCode::Busy, "in use by file system 'x'");
    let rm = |yes: bool| json!({"prefix": "fs rm", "name": "x", "yes": yes});
    told(&mut world, rm(false), ErrorCode::NotPermitted, "--yes-i-really-mean-it");
    world.ok(rm(true));
    told(&mut world, rm(true), ErrorCode::NotFound, "no file system 'x'");
    assert_eq!(world.ok(create("x", "m", "d"))["id"], 2, "numbers are never given twice");
    let list = world.ok(json!({"prefix": "fs ls"}));
    assert_eq!((&list[0]["id"], &list[0]["data_pools"]), (&json!(2), &json!(["d"])));
}

#[test]
fn clients_and_servers_follow_the_fsmap_and_osds_do_not() {
    let mut world = world(1, 8);
    let mut sessions = Vec::new();
    for (who, follows) in [("client.admin", true), ("mds.a", true), ("osd.1", false)] {
        let session = world.connect(who, 0);
        world.send(session, Packet::new(Epoch(0), Subscribe::default()));
        let first = world.maps(session);
        assert_eq!(first.iter().any(|maps| maps.fsmap.is_some()), follows, "{who}");
        assert_eq!(first.iter().any(|maps| maps.authmap.is_some()), who != "client.admin");
        sessions.push((session, follows));
    }
    let newest = fsmap(&world).epoch.0;
    let up_to_date = world.connect("client.admin", 0);
    let known = Subscribe { fsmap: newest, ..Subscribe::default() };
    world.send(up_to_date, Packet::new(Epoch(0), known));
    assert!(world.maps(up_to_date).iter().all(|maps| maps.fsmap.is_none()));
    world.ok(json!({"prefix": "osd pool create", "pool": "p"}));
    for (session, _) in &sessions {
        assert!(world.maps(*session).iter().all(|maps| maps.fsmap.is_none()));
    }
    world.ok(json!({"prefix": "fs create", "name": "x"}));
    for (session, follows) in sessions {
        let maps: Vec<_> = world.maps(session).into_iter().filter_map(|maps| maps.fsmap).collect();
        assert_eq!(maps.len(), usize::from(follows));
        assert!(maps.iter().all(|map| FsMap::decode(map).unwrap().by_name("x").is_some()));
    }
}

#[test]
fn a_server_may_shut_out_clients_of_file_systems_alone() {
    let mut world = world(1, 9);
    for (entity, caps) in [
        ("client.files", json!({"mds": "allow rw", "osd": "allow rw"})),
        ("client.images", json!({"osd": "allow rwx"})),
    ] {
        world.ok(json!({"prefix": "auth get-or-create", "entity": entity, "caps": caps}));
    }
    for (client, code) in [
        ("client.files:1", ErrorCode::Ok),
        ("client.files", ErrorCode::NotPermitted),
        ("client.images:1", ErrorCode::NotPermitted),
        ("mds.b:1", ErrorCode::NotPermitted),
        ("osd.1:1", ErrorCode::NotPermitted),
    ] {
        let order = json!({"prefix": "osd blocklist add", "client": client});
        let reply = world.command_as("mds.a", 0, order, b"");
        assert_eq!(reply.code, code as i32, "{client}: {}", reply.message);
    }
}

#[test]
fn an_active_server_may_fence_any_client_that_could_have_mounted() {
    let mut world = world(1, 9);
    world.ok(json!({"prefix": "fs create", "name": "x"}));
    let mut a = Server::start(&mut world, "a", 1, 0);
    run(&mut world, &mut [&mut a], Duration::from_millis(200));
    let caps = json!({"mon": "allow r", "osd": "allow rw pool=x.data"});
    world.ok(json!({"prefix": "auth get-or-create", "entity": "client.web", "caps": caps}));
    let fence = |world: &mut World, by: &str, client: &str| {
        world.command_as(by, 0, json!({"prefix": "osd blocklist add", "client": client}), b"").code
    };
    let refused = ErrorCode::NotPermitted as i32;
    assert_eq!(fence(&mut world, "mds.a", "client.web:1"), 0);
    assert_eq!(fence(&mut world, "mds.b", "client.web:2"), refused, "it serves nothing");
    assert_eq!(fence(&mut world, "mds.a", "client.web"), refused);
    assert_eq!(fence(&mut world, "mds.a", "osd.1:1"), refused);
    world.ok(json!({"prefix": "auth caps", "entity": "client.web", "caps": {"mon": "allow r"}}));
    assert_eq!(fence(&mut world, "mds.a", "client.web:3"), 0, "its access was revoked");
}

#[test]
fn a_fence_request_of_a_replaced_server_is_refused() {
    let mut world = world(1, 9);
    world.ok(json!({"prefix": "fs create", "name": "x"}));
    let mut old = Server::start(&mut world, "a", 1, 0);
    run(&mut world, &mut [&mut old], Duration::from_millis(200));
    let mut new = Server::start(&mut world, "a", 2, 0);
    run(&mut world, &mut [&mut new], Duration::from_secs(1));
    assert_eq!(served_by(&world, 1), on("a", 2));
    for (instance, code) in [(1, ErrorCode::Fenced), (2, ErrorCode::Ok)] {
        let session = world.connect("mds.a", 0);
        let request = RequestId { client: ClientId::claimed(instance), seq: 1 << 30 };
        let order = json!({"prefix": "osd blocklist add", "client": "client.web:1"});
        world.ask(session, request, &order, b"");
        run(&mut world, &mut [&mut new], Duration::from_millis(200));
        assert_eq!(world.replies(session)[0].1.code, code as i32);
    }
}

/// What every change of the fsmap must keep, whatever was lost and whoever led.
struct Witness {
    known: FsMap,
    /// Of each run that there was.
    answered: BTreeMap<(String, u64), Instant>,
    /// Runs that ended by themselves.
    ended: Vec<(String, u64)>,
    takeovers: u32,
}

impl Witness {
    fn look(&mut self, world: &World, seed: u64) {
        let all = (0..world.mons()).filter(|&at| world.runs(at)).map(|at| world.mon(at));
        let Some(newest) = all.max_by_key(|mon| mon.fsmap().epoch) else { return };
        let map = newest.fsmap();
        if map.epoch <= self.known.epoch {
            return;
        }
        for (id, fs) in &map.file_systems {
            let Some(before) = self.known.file_systems.get(id) else { continue };
            assert!(fs.run >= before.run && fs.fenced_in >= before.fenced_in, "seed {seed}");
            let Some(former) = before.server.as_ref().filter(|_| fs.server != before.server) else {
                continue;
            };
            self.takeovers += 1;
            assert!(
                fs.server.is_none() || fs.run > before.run,
                "seed {seed}: a run for each server"
            );
            let entity = EntityName::Mds(former.name.clone());
            let client = ClientId::of(&entity, former.instance);
            assert!(newest.osdmap().is_blocklisted(&entity, client), "seed {seed}: {former:?}");
            assert!(fs.fenced_in <= newest.osdmap().epoch(), "seed {seed}");
            let run = (former.name.clone(), former.instance);
            if let Some(&answered) = self.answered.get(&run).filter(|_| !self.ended.contains(&run))
            {
                let held = world.now.since(answered);
                assert!(held >= SILENT, "seed {seed}: {run:?} had {held:?} since it was answered");
            }
        }
        self.known = map.clone();
    }
}

fn chaos(seed: u64) -> u32 {
    let mut world = world(3, seed);
    let mut rng = Rng::new(seed ^ 0x5e7);
    for name in ["x", "y"] {
        world.ok(json!({"prefix": "fs create", "name": name}));
    }
    let (answered, ended) = (BTreeMap::new(), Vec::new());
    let mut witness = Witness { known: fsmap(&world), answered, ended, takeovers: 0 };
    let mut next_instance = 100;
    let mut servers: Vec<Server> = Vec::new();
    for _ in 0..150 {
        match rng.below(30) {
            0 | 1 => {
                let at = rng.below(3) as usize;
                if world.runs(at) {
                    world.crash(at);
                }
            }
            2..=5 => {
                let at = rng.below(3) as usize;
                if !world.runs(at) {
                    world.start(at);
                }
            }
            6 => world.isolate(rng.below(3) as usize),
            7..=9 => world.heal(),
            10 => world.loss_permille = rng.below(200),
            // A server dies, is cut off for good, or comes back as another run.
            11 if !servers.is_empty() => {
                let gone = servers.swap_remove(rng.below(servers.len() as u64) as usize);
                witness.ended.push((gone.name.into(), gone.instance));
            }
            _ => {}
        }
        for name in ["a", "b", "c"] {
            if !servers.iter().any(|server| server.name == name) && rng.chance(1, 8) {
                next_instance += 1;
                let mon = rng.below(3) as usize;
                servers.push(Server::start(&mut world, name, next_instance, mon));
            }
        }
        for server in &mut servers {
            // Its monitor is gone, or does not answer: it tries another.
            let is_lost = world
                .clients
                .get(&server.session)
                .is_none_or(|c| c.mon == usize::MAX || !world.runs(c.mon));
            let waits =
                server.answered.is_none_or(|at| world.now.since(at) > Duration::from_secs(1));
            if is_lost || (waits && rng.chance(1, 3)) {
                world.clients.remove(&server.session);
                server.session =
                    world.connect(&format!("mds.{}", server.name), rng.below(3) as usize);
            }
        }
        world.leader().into_iter().for_each(|leader| world.report_osds(leader));
        for _ in 0..rng.range(2, 30) {
            for server in &mut servers {
                server.turn(&mut world);
                if let Some(at) = server.answered {
                    witness.answered.insert((server.name.into(), server.instance), at);
                }
            }
            witness.look(&world, seed);
            world.run(Duration::from_millis(20));
        }
        // It learns that it is over, and starts anew.
        servers.retain(|server| !server.shut_out);
    }
    world.heal();
    for at in 0..3 {
        if !world.runs(at) {
            world.start(at);
        }
    }
    world.run(Duration::from_secs(3));
    world.hear_osds();
    let leader = world.elect();
    let mut last = Server::start(&mut world, "a", 1_000_000, leader);
    servers.retain(|server| server.name != "a");
    for _ in 0..300 {
        last.turn(&mut world);
        world.run(Duration::from_millis(20));
    }
    for fs in [1, 2] {
        assert_eq!(served_by(&world, fs), on("a", 1_000_000), "seed {seed}: {:#?}", world.logs);
    }
    world.settle();
    witness.takeovers
}

#[test]
fn whatever_fails_a_file_system_has_one_server_and_the_former_is_shut_out() {
    let takeovers: u32 = (0..60).map(chaos).sum();
    assert!(takeovers > 100, "{takeovers} say little");
}
