//! What programs see of the answers: each field's name and kind, as `answers.txt` has them.

use super::harness::World;
use nacre_types::{Epoch, PgId, PoolId};
use nacre_wire::Packet;
use nacre_wire::messages::{OsdStats, PgStat};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

/// A line for each value below `value`; items of a list share theirs.
fn shape(path: &str, value: &Value, lines: &mut BTreeSet<String>) {
    let kind = match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                shape(&format!("{path}.{name}"), value, lines);
            }
            "object"
        }
        Value::Array(items) => {
            for item in items {
                shape(&format!("{path}[]"), item, lines);
            }
            "list"
        }
        Value::String(_) => "text",
        Value::Number(number) if number.is_f64() => "fraction",
        Value::Number(_) => "number",
        Value::Bool(_) => "bool",
        Value::Null => "null",
    };
    lines.insert(format!("{path}: {kind}"));
}

/// Something of everything that an answer can tell.
fn eventful() -> World {
    let mut world = World::new(3, 1);
    world.elect();
    for host in ["h1", "h2", "h3", "h4"] {
        world.add_osd(host);
    }
    for order in [
        json!({"prefix": "osd pool create", "pool": "p", "pg_num": 2, "application": "rbd"}),
        json!({"prefix": "osd pool set", "pool": "p", "var": "nodelete", "val": true}),
        json!({"prefix": "selfmanaged-snap create", "pool": "p"}),
        json!({"prefix": "selfmanaged-snap rm", "pool": "p", "snapid": 1}),
        json!({"prefix": "osd pg-upmap", "pgid": "1.0", "ids": [0, 1, 2]}),
        json!({"prefix": "osd pg-upmap-items", "pgid": "1.1", "ids": [0, 3]}),
        json!({"prefix": "osd blocklist add", "client": "client.x:ab12", "expire": 500}),
        json!({"prefix": "config set", "who": "osd.1", "name": "osd_max_backfills", "value": 2}),
        json!({"prefix": "osd set", "key": "noout"}),
        json!({"prefix": "host add", "id": "0123abcd", "proof": "ab".repeat(32)}),
        json!({"prefix": "auth get-or-create", "entity": "mds.a", "caps": {"mon": "allow r"}}),
        json!({"prefix": "osd new", "uuid": "spare"}),
        json!({"prefix": "osd out", "ids": [3]}),
        json!({"prefix": "osd down", "ids": [3]}),
    ] {
        world.ok(order);
    }
    let leader = world.elect();
    for osd in 0..3 {
        let stat = |seed| PgStat {
            pg: PgId::new(PoolId(1), seed).as_u64(),
            state: "active+clean".into(),
            acting: vec![0, 1, 2],
            bytes: 5000,
            objects: 3,
            ..PgStat::default()
        };
        let stats = OsdStats {
            osd,
            instance: 1,
            total_bytes: 1 << 40,
            used_bytes: 1 << 30,
            pgs: vec![stat(0), stat(1)],
            ..OsdStats::default()
        };
        let session = world.connect(&format!("osd.{osd}"), leader);
        world.send(session, Packet::new(Epoch(0), stats));
        world.run(Duration::from_millis(50));
    }
    world
}

#[test]
fn programs_find_what_they_found() {
    let mut world = eventful();
    let caps = json!({"mon": "allow r"});
    let mut text = String::new();
    for order in [
        json!({"prefix": "status"}),
        json!({"prefix": "health"}),
        json!({"prefix": "health", "detail": "detail"}),
        json!({"prefix": "df"}),
        json!({"prefix": "fsid"}),
        json!({"prefix": "version"}),
        json!({"prefix": "versions"}),
        json!({"prefix": "explain", "osds": ["0", "osd.3", "4"], "pgid": "1.0", "entity": "client.admin"}),
        json!({"prefix": "explain", "osds": ["0", "3"], "local": true}),
        json!({"prefix": "quorum_status"}),
        json!({"prefix": "mon stat"}),
        json!({"prefix": "mon dump"}),
        json!({"prefix": "log last"}),
        json!({"prefix": "osd tree"}),
        json!({"prefix": "osd df"}),
        json!({"prefix": "osd stat"}),
        json!({"prefix": "osd dump"}),
        json!({"prefix": "osd ls"}),
        json!({"prefix": "osd find", "id": 1}),
        json!({"prefix": "osd ok-to-stop", "ids": [1]}),
        json!({"prefix": "osd safe-to-destroy", "id": 4}),
        json!({"prefix": "osd blocklist ls"}),
        json!({"prefix": "osd pool ls"}),
        json!({"prefix": "osd pool ls", "detail": true}),
        json!({"prefix": "osd pool get", "pool": "p"}),
        json!({"prefix": "osd pool get", "pool": "p", "var": "size"}),
        json!({"prefix": "osd pool get", "pool": "p", "var": "rule"}),
        json!({"prefix": "osd pool get", "pool": "p", "var": "nodelete"}),
        json!({"prefix": "pg ls"}),
        json!({"prefix": "pg dump"}),
        json!({"prefix": "pg map", "pgid": "1.0"}),
        json!({"prefix": "pg stat"}),
        json!({"prefix": "osd map", "pool": "p", "object": "o"}),
        json!({"prefix": "osd crush get"}),
        json!({"prefix": "osd crush rule ls"}),
        json!({"prefix": "osd crush rule dump"}),
        json!({"prefix": "config get", "who": "osd.1"}),
        json!({"prefix": "config get", "who": "osd.1", "name": "osd_max_backfills"}),
        json!({"prefix": "config dump"}),
        json!({"prefix": "config ls"}),
        json!({"prefix": "config help", "name": "osd_max_backfills"}),
        json!({"prefix": "auth ls"}),
        json!({"prefix": "auth get", "entity": "osd.1"}),
        json!({"prefix": "host ls"}),
        json!({"prefix": "auth get-or-create", "entity": "client.n", "caps": caps, "csr": "CSR"}),
        json!({"prefix": "auth caps", "entity": "client.n", "caps": {"osd": "allow r"}}),
        json!({"prefix": "auth rm", "entity": "client.n"}),
        json!({"prefix": "host add", "id": "00000001", "proof": "ab".repeat(32)}),
        json!({
            "prefix": "host join", "id": "00000001", "proof": "ab".repeat(32), "host": "h9",
            "entity": "client.host-00000001-h9", "csr": "CSR",
        }),
        json!({"prefix": "osd new", "uuid": "more"}),
        json!({"prefix": "osd rm", "id": 5, "force": true}),
        json!({"prefix": "osd blocklist add", "client": "client.x"}),
        json!({"prefix": "osd pool create", "pool": "q"}),
        json!({"prefix": "osd pool create", "pool": "q"}),
        json!({"prefix": "osd pool set", "pool": "q", "var": "quota_max_bytes", "val": 7}),
        json!({"prefix": "selfmanaged-snap create", "pool": "q"}),
        json!({"prefix": "osd crush rule create-replicated", "name": "r"}),
        json!({"prefix": "mon add", "name": "d", "address": "10.0.0.9:6789"}),
        json!({"prefix": "fs create", "name": "files"}),
        json!({"prefix": "fs ls"}),
        json!({"prefix": "fs status"}),
        json!({"prefix": "status"}),
    ] {
        // So that the last status has findings about OSDs and PGs that have not reported.
        if order["prefix"] == "fs create" {
            world.run(Duration::from_secs(12));
        }
        let leader = world.elect();
        let beacon = json!({"prefix": "mds beacon", "instance": 7, "address": "10.1.0.9:6800", "host": "h1"});
        assert_eq!(world.command_as("mds.a", leader, beacon, b"").code, 0);
        let reply = world.command(order.clone());
        assert!(reply.code == 0, "{order}: {}", reply.message);
        let answer = if reply.json.is_empty() { "null" } else { &reply.json };
        let answer: Value = serde_json::from_str(answer).unwrap();
        let mut lines = BTreeSet::new();
        shape("", &answer, &mut lines);
        text += &format!("{order}\n");
        lines.iter().for_each(|line| text += &format!("    {line}\n"));
    }
    let known = include_str!("answers.txt");
    assert!(text == known, "answers are not what they were:\n{text}");
}
