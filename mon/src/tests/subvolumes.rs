//! The subvolume catalogue: who decides what while a subvolume is open or closed, and its bounds.

mod control;
mod lifetimes;
mod rights;

use super::harness::World;
use super::servers::{Server, run, world};
use nacre_admin::subvolume::{CLONE_DEPTH_MAX, FAMILY_MAX, SNAPSHOTS_MAX};
use nacre_maps::FsMap;
use nacre_types::Level;
use nacre_wire::ErrorCode::{
    self, AlreadyExists, Busy, Fenced, InvalidArgument, NotFound, TooLarge,
};
use serde_json::{Value, json};
use std::time::Duration;

const ADMIN: &str = "client.admin";
type Outcome = Result<Value, ErrorCode>;

/// A monitor, two metadata servers, and the file system `x` with the ID 1.
struct Site {
    world: World,
    servers: Vec<Server>,
}

impl Site {
    fn new() -> Site {
        let mut site = Site::on(world(1, 1), 1);
        site.world.ok(json!({"prefix": "fs create", "name": "x"}));
        site
    }

    fn on(mut world: World, instance: u64) -> Site {
        let servers = ["a", "b"].map(|name| Server::start(&mut world, name, instance, 0)).into();
        let mut site = Site { world, servers };
        site.pass(1_000);
        site
    }

    fn pass(&mut self, ms: u64) {
        let mut servers: Vec<&mut Server> = self.servers.iter_mut().collect();
        run(&mut self.world, &mut servers, Duration::from_millis(ms));
    }

    fn fsmap(&self) -> &FsMap {
        self.world.mon(0).fsmap()
    }

    fn send(&mut self, who: &str, prefix: &str, mut arguments: Value) -> Outcome {
        self.pass(1);
        arguments["prefix"] = prefix.into();
        let reply = self.world.command_as(who, 0, arguments, b"");
        match ErrorCode::from_raw(reply.code) {
            ErrorCode::Ok => Ok(serde_json::from_str(&reply.json).unwrap_or_default()),
            code => Err(code),
        }
    }

    fn as_user(&mut self, who: &str, words: &str, name: &str, mut arguments: Value) -> Outcome {
        (arguments["fs"], arguments["name"]) = ("x".into(), name.into());
        self.send(who, &format!("fs {words}"), arguments)
    }

    fn admin(&mut self, verb: &str, name: &str, arguments: Value) -> Outcome {
        self.as_user(ADMIN, &format!("subvolume {verb}"), name, arguments)
    }

    /// Sends a command as the tree's present server.
    fn as_server(&mut self, verb: &str, id: u32, mut arguments: Value) -> Outcome {
        let who = format!("mds.{}", self.fsmap().server_of(id).unwrap().0);
        (arguments["tree"], arguments["run"]) = (id.into(), self.run_of(id).into());
        self.send(&who, &format!("fs tree {verb}"), arguments)
    }

    fn run_of(&self, id: u32) -> u64 {
        self.fsmap().file_systems[&id].run
    }

    fn create(&mut self, name: &str) -> u32 {
        id_of(self.admin("create", name, json!({"size": 1000})))
    }

    fn open(&mut self, id: u32) {
        self.send(ADMIN, "fs tree open", json!({"tree": id})).unwrap();
    }

    fn close(&mut self, id: u32) {
        let usage = json!({"bytes_used": 100, "files_used": 1, "close": true});
        self.as_server("update", id, usage).unwrap();
    }

    /// Opens and closes a subvolume, and takes its snapshot `s`.
    fn snapshot(&mut self, id: u32) -> Value {
        self.open(id);
        self.close(id);
        self.admin("snapshot create", &format!("@{id}"), json!({"snapshot": "s"})).unwrap()
    }

    fn clone_of(&mut self, id: u32, target: &str) -> Outcome {
        self.admin("snapshot clone", &format!("@{id}"), json!({"snapshot": "s", "target": target}))
    }

    fn info(&mut self, id: u32, field: &str) -> Outcome {
        self.admin("info", &format!("@{id}"), json!({})).map(|info| info[field].clone())
    }
}

fn id_of(outcome: Outcome) -> u32 {
    outcome.unwrap()["id"].as_u64().unwrap() as u32
}

#[test]
fn creation_is_idempotent_and_checks_its_input() {
    let mut site = Site::new();
    assert_eq!(site.create("a"), site.create("a"));
    assert_eq!(site.admin("create", "a", json!({"size": 5})), Err(AlreadyExists));
    for name in ["", "..", "a/b", "@2", "a b", "\u{1b}", &"n".repeat(221)] {
        assert_eq!(site.admin("create", name, json!({})), Err(InvalidArgument), "{name}");
    }
    let long = json!({"metadata": {"key": "v".repeat(5000)}});
    for arguments in [json!({"mode": 0o10000}), json!({"uid": u32::MAX}), long] {
        assert_eq!(site.admin("create", "b", arguments), Err(InvalidArgument));
    }
    assert_eq!((site.fsmap().last_id, site.fsmap().file_systems.len()), (2, 1));
    assert_eq!(
        site.send(ADMIN, "fs rm", json!({"name": "x", "yes": true})),
        Err(ErrorCode::NotEmpty)
    );
}

#[test]
fn level_1_has_no_subvolumes_and_no_snapshot_caps() {
    let mut world = World::at_level(1, 1, Level::FIRST);
    let caps = json!({"osd": "allow r pool=p namespace=n snap=1"});
    for command in [
        json!({"prefix": "fs subvolume create", "fs": "x", "name": "a"}),
        json!({"prefix": "auth get-or-create", "entity": "client.t", "caps": caps}),
    ] {
        assert!(world.command(command).message.contains("nacre upgrade finish"));
    }
}

#[test]
fn only_its_present_server_decides_about_an_open_subvolume() {
    let mut site = Site::new();
    let id = site.create("a");
    site.open(id);
    assert_eq!(site.admin("resize", "a", json!({"size": 1})), Err(Busy));
    assert_eq!(site.admin("rm", "a", json!({"keep_seconds": 0})), Err(Busy));
    assert_eq!(site.admin("snapshot create", "a", json!({"snapshot": "s"})), Err(Busy));
    for (seq, size) in [(2, 700), (1, 500)] {
        site.as_server("set-size", id, json!({"seq": seq, "size": size})).unwrap();
    }
    assert_eq!(site.info(id, "size"), Ok(json!(700)));
    site.as_server("snapshot begin", id, json!({"ino": 1, "name": "abandoned"})).unwrap();
    site.close(id);
    assert_eq!(
        site.send(ADMIN, "fs tree get", json!({"tree": id})).unwrap()["snapshots"],
        json!([])
    );
    assert_eq!(site.admin("resize", "a", json!({"size": 99})), Err(InvalidArgument));
    assert_eq!(
        site.admin("resize", "a", json!({"size": 99, "no_shrink": true})).unwrap()["size"],
        700
    );
    assert_eq!(site.admin("resize", "a", json!({"size": 100})).unwrap()["size"], 100);

    site.open(id);
    assert_eq!((site.info(id, "mds"), site.run_of(id)), (Ok(json!("b")), 2));
    for (who, run) in [("mds.b", 1), ("mds.a", 2), (ADMIN, 2)] {
        let close = json!({"tree": id, "run": run, "close": true});
        assert_eq!(site.send(who, "fs tree update", close), Err(Fenced), "{who}");
    }
    site.close(id);
    site.admin("rm", "a", json!({"keep_seconds": 60})).unwrap();
    assert_eq!(site.send(ADMIN, "fs tree open", json!({"tree": id})), Err(NotFound));
}

#[test]
fn subvolumes_spread_over_all_servers_and_fail_over() {
    let mut site = Site::new();
    for number in 0..7 {
        let id = site.create(&format!("v{number}"));
        site.open(id);
    }
    let loads = |site: &Site| ["a", "b"].map(|name| site.fsmap().served_by(name, 1).count());
    assert_eq!(loads(&site), [4, 4]);
    let status = site.world.ok(json!({"prefix": "status"}));
    assert_eq!(status["fsmap"]["filesystems"].as_array().unwrap().len(), 1);
    assert!(!status.to_string().contains("MDS_INSUFFICIENT_STANDBY"));
    assert_eq!(site.world.ok(json!({"prefix": "fs ls"})).as_array().unwrap().len(), 1);
    assert_eq!(site.send(ADMIN, "fs rm", json!({"name": "x/v0", "yes": true})), Err(NotFound));
    site.servers.pop();
    site.pass(5_000);
    assert_eq!(loads(&site), [8, 0]);
}

#[test]
fn damage_stays_in_health_while_a_subvolume_is_closed() {
    let mut site = Site::new();
    let id = site.create("a");
    for damaged in [true, false] {
        site.open(id);
        let close = json!({"bytes_used": 0, "files_used": 0, "damaged": damaged, "close": true});
        site.as_server("update", id, close).unwrap();
        let health = site.world.ok(json!({"prefix": "health"}));
        assert_eq!(health["checks"]["FS_DAMAGED"].is_object(), damaged);
    }
}

#[test]
fn clones_are_bounded_and_listings_paged() {
    let mut site = Site::new();
    let first = site.create("a");
    let mut last = first;
    for depth in 0..CLONE_DEPTH_MAX {
        site.snapshot(last);
        last = id_of(site.clone_of(last, &format!("deep{depth}")));
    }
    site.snapshot(last);
    assert_eq!(site.clone_of(last, "more"), Err(TooLarge));
    for number in CLONE_DEPTH_MAX + 1..FAMILY_MAX {
        site.clone_of(first, &format!("wide{number}")).unwrap();
    }
    assert_eq!(site.clone_of(first, "more"), Err(TooLarge));
    for number in FAMILY_MAX..510 {
        site.create(&format!("v{number}"));
    }
    assert_eq!(page_lengths(&mut site, "fs subvolume ls", "subvolumes"), [500, 10]);
}

fn page_lengths(site: &mut Site, prefix: &str, field: &str) -> Vec<usize> {
    let (mut lengths, mut after) = (Vec::new(), Value::Null);
    while lengths.is_empty() || !after.is_null() {
        let page = site.send(ADMIN, prefix, json!({"fs": "x", "after": after})).unwrap();
        lengths.push(page[field].as_array().unwrap().len());
        after = page["next"].clone();
    }
    lengths
}

#[test]
fn a_tenant_cannot_use_up_the_snapshots_of_managers() {
    let mut site = Site::new();
    let id = site.create("a");
    site.open(id);
    let reserved = json!({"ino": 1, "name": "scheduled-2030-01-01-0000Z"});
    assert_eq!(site.as_server("snapshot begin", id, reserved), Err(InvalidArgument));
    for managed in [false, true] {
        let begin = |at| json!({"ino": 1, "name": format!("{managed}{at}"), "managed": managed});
        for at in 0..SNAPSHOTS_MAX / 2 {
            let snapshot = id_of(site.as_server("snapshot begin", id, begin(at)));
            let commit =
                json!({"id": snapshot, "bytes_used": 0, "files_used": 0, "root": [8, 255]});
            site.as_server("snapshot commit", id, commit).unwrap();
        }
        assert_eq!(site.as_server("snapshot begin", id, begin(SNAPSHOTS_MAX)), Err(TooLarge));
    }
    assert_eq!(page_lengths(&mut site, "fs subvolume snapshot ls", "snapshots"), [500, 12]);
    site.close(id);
    assert_eq!(
        site.admin("snapshot create", "a", json!({"snapshot": "false0"})),
        Err(AlreadyExists)
    );
    assert!(site.admin("snapshot create", "a", json!({"snapshot": "true0"})).is_ok());
}

#[test]
fn mkdir_leaves_a_quarter_of_the_catalogue_to_managers() {
    let mut site = Site::new();
    let begin = |at: usize, managed: bool| {
        let metadata = json!({"padding": "x".repeat(4_000)});
        json!({"ino": 1, "name": at.to_string(), "managed": managed, "metadata": metadata})
    };
    let (mut id, mut taken) = (0, 0);
    let refusal = loop {
        if taken % (SNAPSHOTS_MAX / 2) == 0 {
            id = site.create(&format!("v{taken}"));
            site.open(id);
        }
        match site.as_server("snapshot begin", id, begin(taken, false)) {
            Ok(_) => taken += 1,
            Err(code) => break code,
        }
    };
    assert_eq!(refusal, TooLarge);
    assert!((1_100..1_180).contains(&taken), "{taken} snapshots of 4 KB are not 4.5 MiB");
    site.as_server("snapshot begin", id, begin(taken, true)).unwrap();
    site.create("more");
}
