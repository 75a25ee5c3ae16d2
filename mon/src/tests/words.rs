//! Commands: what they take, refuse and say.

use super::harness::World;
use nacre_types::{ClientId, EntityName};
use nacre_wire::ErrorCode;
use serde_json::{Value, json};

fn world() -> World {
    let mut world = World::new(1, 1);
    world.elect();
    for host in ["h1", "h2", "h3"] {
        world.add_osd(host);
    }
    world.ok(json!({"prefix": "osd pool create", "pool": "p", "pg_num": 8}));
    world
}

#[test]
fn bad_input_gets_a_clear_error() {
    let mut world = world();
    let table: &[(Value, ErrorCode, &str)] = &[
        (json!({"prefix": "osd frobnicate"}), ErrorCode::InvalidArgument, "no command"),
        (json!({"prefix": 3}), ErrorCode::InvalidArgument, "must be text"),
        (json!({}), ErrorCode::InvalidArgument, "'prefix' is missing"),
        (json!([1]), ErrorCode::InvalidArgument, "JSON object"),
        (json!({"prefix": "osd pool create"}), ErrorCode::InvalidArgument, "'pool' is missing"),
        (
            json!({"prefix": "osd pool create", "pool": "a b"}),
            ErrorCode::InvalidArgument,
            "is not a valid pool name",
        ),
        (
            json!({"prefix": "osd pool create", "pool": "q", "colour": 1}),
            ErrorCode::InvalidArgument,
            "no argument 'colour'",
        ),
        (
            json!({"prefix": "osd pool create", "pool": "q", "size": 11}),
            ErrorCode::InvalidArgument,
            "between 1 and 10",
        ),
        (
            json!({"prefix": "osd pool create", "pool": "q", "size": 1}),
            ErrorCode::NotPermitted,
            "mon_allow_pool_size_one",
        ),
        (
            json!({"prefix": "osd pool create", "pool": "q", "rule": "x"}),
            ErrorCode::NotFound,
            "no CRUSH rule",
        ),
        (
            json!({"prefix": "osd pool create", "pool": "q", "pg_num": 99999999}),
            ErrorCode::InvalidArgument,
            "pg_num",
        ),
        (
            json!({"prefix": "osd pool create", "pool": "q", "pg_num": 2000}),
            ErrorCode::InvalidArgument,
            "mon_max_pg_per_osd",
        ),
        (
            json!({"prefix": "osd pool set", "pool": "p", "var": "x", "val": "1"}),
            ErrorCode::InvalidArgument,
            "no setting 'x'",
        ),
        (
            json!({"prefix": "osd pool set", "pool": "p", "var": "min_size", "val": 1}),
            ErrorCode::NotPermitted,
            "only once",
        ),
        (
            json!({"prefix": "osd pool rm", "pool": "p"}),
            ErrorCode::NotPermitted,
            "nacre pool rm p p --yes",
        ),
        (
            json!({"prefix": "osd pool rm", "pool": "p", "pool2": "p", "yes": true}),
            ErrorCode::NotPermitted,
            "mon_allow_pool_delete",
        ),
        (json!({"prefix": "osd out", "ids": ["7"]}), ErrorCode::NotFound, "no osd.7"),
        (json!({"prefix": "osd out", "ids": "x"}), ErrorCode::InvalidArgument, "not an OSD id"),
        (
            json!({"prefix": "osd reweight", "id": 1, "weight": 2}),
            ErrorCode::InvalidArgument,
            "between 0 and 1",
        ),
        (json!({"prefix": "osd rm", "id": 1}), ErrorCode::Busy, "is up"),
        (
            json!({"prefix": "osd set", "key": "nope"}),
            ErrorCode::InvalidArgument,
            "not a cluster flag",
        ),
        (
            json!({"prefix": "osd set-full-ratio", "ratio": 0.5}),
            ErrorCode::InvalidArgument,
            "nearfull <",
        ),
        (
            json!({"prefix": "config set", "who": "osd", "name": "nope", "value": 1}),
            ErrorCode::NotFound,
            "no setting",
        ),
        (
            json!({"prefix": "config set", "who": "osd", "name": "osd_max_backfills", "value": 0}),
            ErrorCode::InvalidArgument,
            "1 to 64",
        ),
        (
            json!({"prefix": "config set", "who": "client", "name": "osd_max_backfills", "value": 1}),
            ErrorCode::InvalidArgument,
            "cannot be set for",
        ),
        (
            json!({"prefix": "config set", "who": "us", "name": "osd_max_backfills", "value": 1}),
            ErrorCode::InvalidArgument,
            "not a valid target",
        ),
        (
            json!({"prefix": "auth caps", "entity": "client.admin", "caps": {"mon": "allow r"}}),
            ErrorCode::InvalidArgument,
            "lock itself out",
        ),
        (
            json!({"prefix": "auth get-or-create", "entity": "client.x", "caps": {"osd": "deny"}}),
            ErrorCode::InvalidArgument,
            "not a cap",
        ),
        (
            json!({"prefix": "auth get-or-create", "entity": "client.x", "caps": {"mds": "allow r", "osd": "allow rw"}}),
            ErrorCode::InvalidArgument,
            "could still write",
        ),
        (
            json!({"prefix": "auth get-or-create", "entity": "osd.9"}),
            ErrorCode::NotFound,
            "osd format",
        ),
        (
            json!({"prefix": "mon add", "name": "b", "address": "here"}),
            ErrorCode::InvalidArgument,
            "not a valid address",
        ),
        (json!({"prefix": "mon rm", "name": "a"}), ErrorCode::Busy, "last monitor"),
        (json!({"prefix": "pg map", "pgid": "9.0"}), ErrorCode::NotFound, "no PG"),
        (
            json!({"prefix": "osd pg-upmap", "pgid": "1.0", "ids": [0, 1]}),
            ErrorCode::InvalidArgument,
            "3 different",
        ),
        (json!({"prefix": "osd crush set"}), ErrorCode::InvalidArgument, "rule"),
        (
            json!({"prefix": "osd crush move", "name": "h9", "location": "root=default"}),
            ErrorCode::InvalidArgument,
            "no item",
        ),
        (
            json!({"prefix": "osd blocklist add", "client": "zz"}),
            ErrorCode::InvalidArgument,
            "entity name",
        ),
        (
            json!({"prefix": "osd blocklist add", "client": "client.x:zz"}),
            ErrorCode::InvalidArgument,
            "hexadecimal",
        ),
        (
            json!({"prefix": "selfmanaged-snap rm", "pool": "p", "snapid": 5}),
            ErrorCode::NotFound,
            "no snapshot",
        ),
    ];
    let epoch = world.mon(0).osdmap().epoch();
    for (command, code, text) in table {
        let reply = world.command(command.clone());
        assert_eq!(
            (reply.code, reply.message.contains(text)),
            (*code as i32, true),
            "{command}: {}",
            reply.message
        );
    }
    assert_eq!(world.mon(0).osdmap().epoch(), epoch, "a refused command changes nothing");
}

#[test]
fn every_reading_command_answers() {
    let mut world = world();
    for prefix in [
        "status",
        "health",
        "df",
        "fsid",
        "version",
        "versions",
        "quorum_status",
        "mon stat",
        "mon dump",
        "log last",
        "osd tree",
        "osd df",
        "osd stat",
        "osd dump",
        "osd ls",
        "osd pool ls",
        "pg ls",
        "pg dump",
        "pg stat",
        "osd crush get",
        "osd crush rule ls",
        "osd crush rule dump",
        "config dump",
        "config ls",
        "auth ls",
        "osd blocklist ls",
    ] {
        let reply = world.command(json!({"prefix": prefix}));
        assert_eq!(reply.code, 0, "{prefix}: {}", reply.message);
        assert!(serde_json::from_str::<Value>(&reply.json).is_ok(), "{prefix}: {}", reply.json);
    }
    assert_eq!(world.ok(json!({"prefix": "osd pool get", "pool": "p", "var": "size"}))["size"], 3);
    assert_eq!(
        world.ok(json!({"prefix": "config get", "who": "osd.1", "name": "osd_max_backfills"}))["value"],
        "3"
    );
    assert_eq!(world.ok(json!({"prefix": "osd find", "id": 1}))["crush_location"]["host"], "h2");
    assert_eq!(
        world.ok(json!({"prefix": "pg map", "pgid": "1.3"}))["up"].as_array().unwrap().len(),
        3
    );
    assert_eq!(world.ok(json!({"prefix": "osd map", "pool": "p", "object": "foo"}))["pgid"], "1.6");
}

#[test]
fn pools_live_and_die_with_their_guards() {
    let mut world = world();
    assert_eq!(world.ok(json!({"prefix": "osd pool create", "pool": "p"}))["pool_id"], 1);
    world.ok(json!({"prefix": "osd pool set", "pool": "p", "var": "nodelete", "val": true}));
    world
        .ok(json!({"prefix": "config set", "who": "global", "name": "mon_allow_pool_delete", "value": true}));
    let rm = json!({"prefix": "osd pool rm", "pool": "p", "pool2": "p", "yes": "--yes-i-really-really-mean-it"});
    assert!(world.command(rm.clone()).message.contains("nodelete"));
    world.ok(json!({"prefix": "osd pool set", "pool": "p", "var": "nodelete", "val": "false"}));
    world.ok(rm);
    let again = world.ok(json!({"prefix": "osd pool create", "pool": "p"}));
    assert_eq!(again["pool_id"], 2, "numbers are never given twice");
    for expected in 1..=3 {
        assert_eq!(
            world.ok(json!({"prefix": "selfmanaged-snap create", "pool": "p"}))["snapid"],
            expected
        );
    }
    world.ok(json!({"prefix": "selfmanaged-snap rm", "pool": "p", "snapid": 2}));
    let (_, pool) = world.mon(0).osdmap().pool_by_name("p").unwrap();
    assert!(
        pool.snap_is_removed(nacre_types::SnapId(2))
            && !pool.snap_is_removed(nacre_types::SnapId(3))
    );
}

#[test]
fn osds_go_through_their_life() {
    let mut world = world();
    world.ok(json!({"prefix": "osd out", "ids": [2]}));
    world.ok(json!({"prefix": "osd down", "ids": "osd.2"}));
    world.ok(json!({"prefix": "osd rm", "id": 2}));
    let map = world.mon(0).osdmap();
    assert!(map.osd(nacre_types::OsdId(2)).is_none() && map.crush().device(2).is_none());
    let reply = world.command_as("osd.2", 0, json!({"prefix": "osd tree"}), b"");
    assert_eq!(reply.code, ErrorCode::NotPermitted as i32);
}

#[test]
fn crush_maps_go_out_and_in_as_text() {
    let mut world = world();
    let reply = world.command(json!({"prefix": "osd crush get"}));
    let text = String::from_utf8(reply.output.to_vec()).unwrap();
    let changed = text
        .replace("item osd.0 weight 1.000", "item osd.0 weight 2.000")
        .replace("item h1 weight 1.000", "item h1 weight 2.000");
    assert_ne!(text, changed);
    let reply =
        world.command_as("client.admin", 0, json!({"prefix": "osd crush set"}), changed.as_bytes());
    assert_eq!(reply.code, 0, "{}", reply.message);
    let weight = crate::placement::weight(world.mon(0).osdmap().crush(), nacre_types::OsdId(0));
    assert_eq!(weight, 2.0);
    world.ok(json!({"prefix": "osd crush rule create-replicated", "name": "by-osd", "root": "default", "type": "osd"}));
    world.ok(json!({"prefix": "osd pool set", "pool": "p", "var": "rule", "val": "by-osd"}));
    world.ok(json!({"prefix": "osd pool set", "pool": "p", "var": "quota_max_objects", "val": 5}));
    assert_eq!(
        world.command(json!({"prefix": "osd crush rule rm", "name": "by-osd"})).code,
        ErrorCode::Busy as i32
    );
}

/// A map that parses and compiles may still leave the data nowhere to go.
#[test]
fn crush_maps_that_stop_writes_are_refused_unless_meant() {
    let mut world = world();
    let text = world.command(json!({"prefix": "osd crush get"})).output;
    let text = String::from_utf8(text.to_vec()).unwrap();
    let elsewhere = text.replace("step take default", "step take elsewhere");
    let (before, rules) = elsewhere.split_once("# rules").expect("rules come last");
    let empty = "root elsewhere {\n\tid -99\n\talg straw2\n\thash 0\n}\n";
    let elsewhere = format!("{before}{empty}# rules{rules}");
    let mut set = |yes: bool| {
        let order = json!({"prefix": "osd crush set", "yes": yes});
        world.command_as("client.admin", 0, order, elsewhere.as_bytes())
    };
    let refused = set(false);
    assert_eq!(refused.code, ErrorCode::NotPermitted as i32, "{}", refused.message);
    assert!(
        refused.message.contains("8 PGs")
            && refused.message.contains("repeat with --yes-i-really-mean-it"),
        "{}",
        refused.message
    );
    let done = set(true);
    assert_eq!(done.code, 0, "{}", done.message);
}

#[test]
fn osds_stay_where_somebody_put_them() {
    let mut world = world();
    let place = |world: &mut World| {
        world.ok(json!({"prefix": "osd find", "id": 0}))["crush_location"].clone()
    };
    world.ok(json!({"prefix": "osd crush add-bucket", "name": "ssds", "type": "root"}));
    world.ok(json!({"prefix": "osd crush move", "name": "osd.0", "location": {"root": "ssds", "host": "h1-ssd"}, "yes": true}));
    assert_eq!(place(&mut world)["host"], "h1-ssd");
    let uuid = world.mon(0).osdmap().osd(nacre_types::OsdId(0)).unwrap().uuid.clone();
    world.boot(0, "h1", &uuid, 2);
    world.boot(0, "h1", &uuid, 2);
    assert!(world.mon(0).osdmap().is_up(nacre_types::OsdId(0)));
    assert_eq!(place(&mut world)["host"], "h1-ssd");
}

#[test]
fn a_tenant_removes_no_snapshot_but_its_own() {
    let mut world = world();
    let caps = json!({"osd": "allow rw pool=p namespace=own"});
    world.ok(json!({"prefix": "auth get-or-create", "entity": "client.x", "caps": caps}));
    let create =
        |of: &str| json!({"prefix": "selfmanaged-snap create", "pool": "p", "namespace": of});
    let rm = |of: &str, snap: u64| json!({"prefix": "selfmanaged-snap rm", "pool": "p", "namespace": of, "snapid": snap});
    world.ok(create(""));
    world.ok(create("other"));
    for (order, code) in [
        (create("own"), ErrorCode::Ok),
        (create("other"), ErrorCode::NotPermitted),
        (rm("", 1), ErrorCode::NotPermitted),
        (rm("other", 2), ErrorCode::NotPermitted),
        (rm("own", 1), ErrorCode::NotFound),
        (rm("own", 2), ErrorCode::NotFound),
        (rm("own", 3), ErrorCode::Ok),
        (rm("own", 3), ErrorCode::Ok),
    ] {
        assert_eq!(
            world.command_as("client.x", 0, order.clone(), b"").code,
            code as i32,
            "{order}"
        );
    }
    let (_, pool) = world.mon(0).osdmap().pool_by_name("p").unwrap();
    let owners = [1, 2, 3].map(|snap| pool.snap_owner(nacre_types::SnapId(snap)));
    assert_eq!(owners, [Some(""), Some("other"), None]);
}

#[test]
fn caps_are_checked_and_revoked_at_once() {
    let mut world = world();
    let caps = json!({"mon": "allow r", "osd": "allow rw pool=p"});
    let made = world.ok(
        json!({"prefix": "auth get-or-create", "entity": "client.x", "caps": caps, "csr": "CSR"}),
    );
    assert_eq!(made["cert"], "CERT OF client.x");
    assert_eq!(made["ca"], "CERT");
    let as_x = |world: &mut World, json: Value| world.command_as("client.x", 0, json, b"").code;
    assert_eq!(as_x(&mut world, json!({"prefix": "status"})), 0);
    let denied = ErrorCode::NotPermitted as i32;
    assert_eq!(as_x(&mut world, json!({"prefix": "osd pool create", "pool": "q"})), denied);
    assert_eq!(
        as_x(
            &mut world,
            json!({"prefix": "auth get-or-create", "entity": "client.admin", "csr": "C"})
        ),
        denied
    );
    assert_eq!(as_x(&mut world, json!({"prefix": "selfmanaged-snap create", "pool": "p"})), 0);
    world.ok(
        json!({"prefix": "auth caps", "entity": "client.x", "caps": {"osd": "allow rw pool=p namespace=n"}}),
    );
    assert_eq!(as_x(&mut world, json!({"prefix": "selfmanaged-snap create", "pool": "p"})), denied);
    assert_eq!(as_x(&mut world, json!({"prefix": "status"})), denied);
    world.ok(json!({"prefix": "auth caps", "entity": "client.x", "caps": {"mon": "allow r"}}));
    assert_eq!(as_x(&mut world, json!({"prefix": "status"})), 0);
    world.ok(json!({"prefix": "auth rm", "entity": "client.x"}));
    assert_eq!(as_x(&mut world, json!({"prefix": "status"})), denied);
    // The key of the authority is in no answer.
    for prefix in ["auth ls", "config dump", "osd dump", "log last", "mon dump"] {
        let reply = world.command(json!({"prefix": prefix}));
        assert!(!reply.json.contains("KEY"), "{prefix}");
    }
}

#[test]
fn blocklist_entries_run_out() {
    let mut world = world();
    world.ok(json!({"prefix": "osd blocklist add", "client": "client.x:ab12", "expire": 5}));
    let (entity, client) = (EntityName::Client("x".into()), ClientId::claimed(0xab12));
    assert!(world.mon(0).osdmap().is_blocklisted(&entity, client));
    world.run(std::time::Duration::from_secs(8));
    assert!(!world.mon(0).osdmap().is_blocklisted(&entity, client));
}

#[test]
fn a_client_may_fence_one_run_of_its_equals() {
    let mut world = world();
    let writes = "allow rwx pool=p";
    for (entity, osd) in [
        ("client.a", writes),
        ("client.b", writes),
        ("client.c", "allow rwx"),
        ("client.r", "allow r pool=p"),
    ] {
        let caps = json!({"mon": "allow r", "osd": osd});
        world.ok(
            json!({"prefix": "auth get-or-create", "entity": entity, "caps": caps, "csr": "CSR"}),
        );
    }
    let (done, refused) = (0, ErrorCode::NotPermitted as i32);
    for (who, client, expire, code) in [
        ("client.a", "client.a:1", 86_400, done),
        ("client.a", "client.b:1", 60, done),
        ("client.a", "client.a:2", 86_401, refused),
        ("client.a", "client.a", 60, refused),
        ("client.a", "client.b", 60, refused),
        ("client.a", "client.c:1", 60, refused),
        ("client.c", "client.a:1", 60, refused),
        ("client.a", "client.admin:1", 60, refused),
        ("client.a", "client.nobody:1", 60, refused),
        ("client.a", "osd.0:1", 60, refused),
        ("client.r", "client.r:1", 60, refused),
    ] {
        let order = json!({"prefix": "osd blocklist add", "client": client, "expire": expire});
        assert_eq!(world.command_as(who, 0, order, b"").code, code, "{who} fences {client}");
    }
    let lifted = world.command_as(
        "client.a",
        0,
        json!({"prefix": "osd blocklist rm", "client": "client.a:1"}),
        b"",
    );
    assert_eq!(lifted.code, refused);
    let ends = |world: &World| *world.mon(0).osdmap().blocklist().values().max().unwrap();
    let before = ends(&world);
    world.command_as(
        "client.a",
        0,
        json!({"prefix": "osd blocklist add", "client": "client.a:1", "expire": 0}),
        b"",
    );
    assert_eq!(ends(&world), before, "nor is one shortened");
    assert_eq!(world.mon(0).osdmap().blocklist().len(), 2);
    // Nobody uses up the places of all.
    for run in 2..=1000 {
        world.ok(json!({"prefix": "osd blocklist add", "client": format!("client.a:{run:x}")}));
    }
    let order = json!({"prefix": "osd blocklist add", "client": "client.a:ffff"});
    let reply = world.command_as("client.a", 0, order, b"");
    assert!(
        reply.code == refused && reply.message.contains("already blocklisted"),
        "{}",
        reply.message
    );
}

#[test]
fn a_machine_joins_once_and_may_add_its_daemons_alone() {
    let mut world = world();
    let proof = "ab".repeat(32);
    let add = json!({"prefix": "host add", "id": "0123abcd", "proof": proof, "monitor": true});
    world.ok(add.clone());
    assert_eq!(world.command(add).code, ErrorCode::AlreadyExists as i32);
    let join = |host: &str, id: &str, proof: &str| {
        let entity = format!("client.host-{id}-{host}");
        json!({"prefix": "host join", "id": id, "proof": proof, "host": host, "entity": entity, "csr": "CSR"})
    };
    let refused = |world: &mut World, who: &str, order: Value, why: &str| {
        let reply = world.command_as(who, 0, order.clone(), b"");
        let told = (reply.code, reply.message.contains(why));
        assert_eq!(told, (ErrorCode::NotPermitted as i32, true), "{order}: {}", reply.message);
    };
    refused(&mut world, "client.admin", join("h4", "0123abce", &proof), "does not know");
    refused(&mut world, "client.admin", join("h4", "0123abcd", &"ac".repeat(32)), "does not know");
    let reply = world.command_as("mon.a", 0, join("h4", "0123abcd", &proof), b"");
    assert!(
        reply.code == 0 && reply.json.contains("CERT OF client.host-0123abcd-h4"),
        "{}",
        reply.message
    );
    refused(&mut world, "client.admin", join("h5", "0123abcd", &proof), "used already, by h4");
    let joining = "client.host-0123abcd-h4";
    let ask = |world: &mut World, order: Value| world.command_as(joining, 0, order, b"");
    let made = ask(&mut world, json!({"prefix": "osd new", "uuid": "fresh"}));
    assert_eq!(serde_json::from_str::<Value>(&made.json).unwrap()["osdid"], 3);
    let key =
        |entity: &str| json!({"prefix": "auth get-or-create", "entity": entity, "csr": "CSR"});
    assert_eq!(ask(&mut world, key("osd.3")).code, 0);
    for entity in ["osd.0", "client.admin", "client.new"] {
        refused(&mut world, joining, key(entity), "may not");
    }
    for order in [
        json!({"prefix": "osd rm", "id": 0, "force": true}),
        json!({"prefix": "auth rm", "entity": "client.admin"}),
        json!({"prefix": "host add", "id": "00000001", "proof": proof}),
    ] {
        refused(&mut world, joining, order, "may not");
    }
    assert_eq!(ask(&mut world, key("mon.b")).code, 0);
    assert_eq!(ask(&mut world, json!({"prefix": "host joined"})).code, 0);
    refused(&mut world, joining, json!({"prefix": "osd new", "uuid": "more"}), "not known");
    // Who withdraws a token takes back what it opened.
    world.ok(json!({"prefix": "host add", "id": "00000003", "proof": proof}));
    world.ok(join("h7", "00000003", &proof));
    world.ok(json!({"prefix": "host withdraw", "id": "00000003"}));
    refused(
        &mut world,
        "client.host-00000003-h7",
        json!({"prefix": "osd new", "uuid": "more"}),
        "not known",
    );
    world.ok(json!({"prefix": "host add", "id": "00000002", "proof": proof, "seconds": 1}));
    world.run(std::time::Duration::from_secs(3));
    refused(&mut world, "client.admin", join("h6", "00000002", &proof), "expired");
    let state = crate::service::Service::decode(world.mon(0).state_bytes()).unwrap();
    assert_eq!(state.tokens["0123abcd"].used_by, ["h4"]);
}

#[test]
fn whoever_was_just_made_is_served_by_monitors_that_are_behind() {
    let mut world = World::new(3, 4);
    let leader = world.elect();
    for behind in [(leader + 1) % 3, (leader + 2) % 3] {
        let entity = format!("client.new{behind}");
        world.hang_disk(behind, std::time::Duration::from_millis(500));
        let caps = json!({"mon": "allow *"});
        let made =
            json!({"prefix": "auth get-or-create", "entity": entity, "caps": caps, "csr": "CSR"});
        assert_eq!(world.command_at(leader, made).code, 0);
        let asked = world.command_as(&entity, behind, json!({"prefix": "status"}), b"");
        assert_eq!(asked.code, 0, "{}", asked.message);
        let removed = world.command_at(leader, json!({"prefix": "auth rm", "entity": entity}));
        assert_eq!(removed.code, 0, "{}", removed.message);
        let asked = world.command_as(&entity, behind, json!({"prefix": "status"}), b"");
        assert!(asked.message.contains("not known"), "{}", asked.message);
    }
}

#[test]
fn the_log_says_who_did_what() {
    let mut world = world();
    let log = world.ok(json!({"prefix": "log last", "num": 100}));
    let lines: Vec<&str> =
        log.as_array().unwrap().iter().map(|l| l["message"].as_str().unwrap()).collect();
    assert!(
        lines
            .iter()
            .any(|line| line.contains("client.admin did 'osd pool create'")
                && line.contains("\"p\"")),
        "{lines:?}"
    );
    assert!(lines.iter().any(|line| line.contains("osd.0 is up")));
}
