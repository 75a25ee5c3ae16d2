//! Golden requests and answers. Except for `perf` and `clear_errors` they are those of release 0.1.0.

use super::*;
use serde_json::{Value, json};

/// The type reads this answer and writes it again unchanged, with the `added` fields as zero.
fn golden<C: OsdCommand>(mut answer: Value, added: &[&str]) {
    let written = json!(C::answer(&answer.to_string()).unwrap());
    for path in added {
        *path.split('.').fold(&mut answer, |value, name| &mut value[name]) = 0.into();
    }
    assert_eq!(written, answer, "{}", C::WORDS);
}

fn parse(command: &str, json: &str) -> Result<OsdRequest, Misread> {
    Definition::find(command)?.parse(json)
}

fn wait() -> Value {
    json!({"on": "redundancy", "age_ms": 4, "needs": "OSDs", "code": "places", "numbers": [2, 3]})
}

#[test]
fn answers_about_the_osd() {
    let daemon = json!({
        "osd": 1, "uuid": "u", "instance": "4a48", "version": "0.1.0", "address": "127.0.0.1:1",
        "phase": "Up", "epoch": 8, "total_bytes": 99, "used_bytes": 9, "transactions": 11,
        "journal_writes": 8, "flushes": 7, "checkpoints": 6, "discards": 5, "discarded_bytes": 4,
        "discard_errors": 3, "reads": 2, "checksum_errors": 1,
        "heartbeat_peers": [{"osd": 2, "silent_ms": 383}],
        "pgs": [{"pgid": "1.2f", "state": "active", "primary": false, "objects": 3}],
    });
    golden::<status::Status>(daemon, &["journal_bytes", "read_bytes"]);
    let op = json!({
        "pgid": "1.0", "on": "osd_op 5:1 1/o", "age_ms": 1, "needs": "n", "code": "c",
        "osds": [1], "pg": "1.1", "word": "w",
    });
    golden::<status::DumpOps>(json!({"ops": [op]}), &[]);
    golden::<status::ClearErrors>(json!({"cleared": 2}), &[]);
}

#[test]
fn answers_to_explain() {
    let mut report = json!({
        "osd": 1, "phase": "up", "host": "h", "address": "a", "epoch": 2, "heard_of": 3,
        "mon_heard_ms": 4, "heartbeats": [{"osd": 2, "silent_ms": 5, "refused": true}],
        "store": {"total_bytes": 9, "used_bytes": 1, "oldest_request_ms": null, "checksum_errors": 1},
        "recovery_slots": ["1.0"], "slots_lent": ["1.1"], "held": 6, "waits": [wait()],
    });
    golden::<explain::Explain>(report.clone(), &["store.index_permille"]);
    report["caps"] = json!({"known": true, "read": true, "write": false});
    report["pgs"] = json!([{
        "pgid": "1.0", "state": "peered", "peering_state": "Active", "primary": true,
        "clean": false, "up": [1, 2], "acting": [1], "epoch": 2, "interval": 1, "past_down": [3],
        "peers": [2], "scrub_errors": 4, "unfound": 5, "waits": [wait()], "gate": wait(),
        "object": {"unfound": true, "missing_here": true, "damaged": false, "unseen": true},
    }]);
    golden::<explain::Explain>(report, &["store.index_permille"]);
}

#[test]
fn answers_about_a_pg() {
    let detail = json!({
        "pgid": "1.0", "state": "active", "peering_state": "Active", "epoch": 10,
        "same_interval_since": 9, "up": [1, 2], "acting": [1, 0], "backfill_targets": [2],
        "last_update": "9'4", "last_complete": "9'3", "log_tail": "0'0", "committed_to": "9'2",
        "last_epoch_started": 10, "last_epoch_clean": 7, "objects": 3, "bytes": 5,
        "log_entries": 4, "missing": 1, "waiting": [wait()],
        "peers": [{"osd": 0, "last_update": "9'4", "missing": 2, "complete": true, "exists": true}],
        "past_intervals": [{"first": 7, "last": 8, "acting": [0]}],
    });
    golden::<pg::Query>(detail, &[]);
    golden::<pg::Scrub>(json!({"pgid": "1.0", "scheduled": "scrub"}), &[]);
    golden::<pg::DeepScrub>(json!({"pgid": "1.0", "scheduled": "deep-scrub"}), &[]);
    golden::<pg::Repair>(json!({"pgid": "1.0", "scheduled": "repair"}), &[]);
    for revert in [json!({"to": "9'1", "loses_nothing": true}), json!({"impossible": "why"})] {
        let object = json!({
            "object": "1/o", "need": "9'2", "have": "9'1", "damaged": false, "revert": revert,
            "unreadable_here": true, "osds": [{"osd": 2, "status": "osd is down"}],
        });
        golden::<pg::ListUnfound>(
            json!({"pgid": "1.0", "num_unfound": 1, "objects": [object]}),
            &[],
        );
    }
    let left = json!([{"object": "1/o", "why": "w"}]);
    golden::<pg::MarkUnfoundLost>(json!({"pgid": "1.0", "reverted": 1, "left": left}), &[]);
    golden::<pg::MarkUnfoundLost>(json!({"pgid": "1.0", "deleted": 2}), &[]);
}

#[test]
fn answers_with_samples() {
    let bare = json!({
        "age_ms": 1, "request": "5:1", "entity": "client.vm", "object": "o", "write": true,
        "bytes": 4096, "weight": 64, "osd_ns": 7, "stages": {"lock": 7},
    });
    let mut full = bare.clone();
    full["total_ns"] = 9.into();
    full["members"] =
        json!([{"osd": 1, "total_ns": 6, "queue_ns": 1, "write_ns": 2, "flush_ns": 3}]);
    golden::<stages::Stages>(json!({"osd": 1, "records": [bare, full]}), &[]);
    let row = json!({
        "client": "5", "entity": "client.vm", "pool": 1, "image": "a1", "reads": 1, "writes": 2,
        "read_bytes": 3, "written_bytes": 4, "osd_ns": 5, "client_ns": null,
    });
    golden::<stages::Top>(json!({"osd": 1, "window_ms": 10_000, "rows": [row]}), &[]);
}

#[test]
fn the_answer_to_perf() {
    let io = json!({
        "reads": 1, "writes": 2, "read_bytes": 3, "write_bytes": 4, "read_latency_ns": 5,
        "write_latency_ns": u64::MAX,
    });
    let counters = json!({
        "osd": 1, "instance": 2, "client": io, "failed_ops": 3, "commits": 4,
        "read_latency_buckets": vec![1; 17], "write_latency_buckets": vec![2; 17],
        "pools": [{"pool": 1, "io": io, "other_images": io}],
        "images": [{"pool": 1, "namespace": "n", "id": "a1", "generation": 1, "io": io}],
        "commit_latency_ns": 5, "recovered_objects": 6, "recovered_bytes": 7, "pgs": 8,
        "queues": {"ops": 1, "slow_ops": 2, "bytes": 3, "waiting_for_map": 4, "store_requests": 5},
        "store": perf::Store::default(),
    });
    golden::<perf::Perf>(counters, &[]);
}

#[test]
fn requests_of_old_clients_are_read() {
    for (command, json) in [
        ("osd status", ""),
        ("dump-ops", "{}"),
        ("dump_ops_in_flight", "{}"),
        ("pg deep-scrub", r#"{"pgid": "1.0"}"#),
        (
            "explain",
            r#"{"pgid": "1.0", "pool": 1, "namespace": "", "object": "o", "entity": null}"#,
        ),
        ("explain", r#"{"request": "5:1"}"#),
        ("stages", r#"{"pool": 1, "series": "", "max_age_ms": 600000}"#),
        ("stages", r#"{"pool": 1, "prefix": "data.a1.", "max_age_ms": 600000}"#),
    ] {
        parse(command, json).expect(command);
    }
    let json = r#"{"pgid":"1.2f","mode":"delete","yes":true}"#;
    let Ok(OsdRequest::MarkUnfoundLost(read)) = parse("mark_unfound_lost", json) else { panic!() };
    assert_eq!(read.to_json(), json);
}

#[test]
fn bad_requests_are_refused_by_name() {
    for command in COMMANDS {
        let error = command.parse(r#"{"colour": 1}"#).unwrap_err().to_string();
        assert!(error.contains("has no argument 'colour'"), "{error}");
    }
    for (command, json, reason) in [
        ("frob", "{}", "'frob' is not an OSD command; use one of status, "),
        ("stages", "{", "must be a JSON object"),
        ("stages", r#"{"pool": "rbd"}"#, "given for 'pool'"),
        ("stages", r#"{"pool": 99999999999}"#, "given for 'pool'"),
        ("stages", r#"{"max_age_ms": -1}"#, "given for 'max_age_ms'"),
        ("mark_unfound_lost", "{}", "'mode' is missing"),
        ("mark_unfound_lost", r#"{"mode": "keep"}"#, "use revert or delete"),
    ] {
        let error = parse(command, json).unwrap_err().to_string();
        assert!(error.contains(reason), "{command} {json}: {error}");
    }
}

#[test]
fn commands_that_change_something_need_all_caps() {
    let changes = COMMANDS.iter().filter(|command| command.access == Access::ALL);
    let words: Vec<&str> = changes.map(|command| command.words).collect();
    assert_eq!(words, ["clear_errors", "scrub", "deep_scrub", "repair", "mark_unfound_lost"]);
}
