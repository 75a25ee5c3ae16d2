//! Rollbacks and flattening, from their order to their server's report.

use super::*;

fn control(site: &mut Site, id: u32) -> Value {
    site.send(ADMIN, "fs tree get", json!({"tree": id})).unwrap()["control"].clone()
}

#[test]
fn a_rollback_outlasts_failures_and_takes_effect_once() {
    let mut site = Site::new();
    let id = site.create("a");
    let snapshot = site.snapshot(id)["id"].clone();
    let order = json!({"tree": id, "snapshot": snapshot, "read_only": false, "token": 5});
    site.open(id);
    assert_eq!(site.send(ADMIN, "fs tree rollback", order.clone()), Err(Busy));
    let read_only = json!({"tree": id, "read_only": true});
    assert_eq!(site.send(ADMIN, "fs tree set-read-only", read_only), Err(Busy));
    site.close(id);
    site.send(ADMIN, "fs tree rollback", order.clone()).unwrap();

    site.as_server("rewritten", id, json!({"failure": "full", "continues": true})).unwrap();
    site.as_server("update", id, json!({"close": true})).unwrap();
    assert_eq!(site.admin("snapshot rm", "a", json!({"id": snapshot})), Err(InvalidArgument));
    assert_eq!(site.admin("snapshot create", "a", json!({"snapshot": "half"})), Err(Busy));
    site.open(id);
    assert_eq!(control(&mut site, id)["rewrite"]["rollback"]["snapshot"], snapshot);

    site.as_server("rewritten", id, json!({"continues": false})).unwrap();
    site.close(id);
    site.send(ADMIN, "fs tree rollback", order).unwrap();
    assert_eq!(control(&mut site, id), Value::Null);
}

#[test]
fn a_clone_keeps_its_origin_until_its_server_has_flattened_it() {
    let mut site = Site::new();
    let source = site.create("a");
    site.snapshot(source);
    let id = id_of(site.clone_of(source, "b"));
    for failure in [Some("full"), None] {
        site.send(ADMIN, "fs tree flatten", json!({"tree": id})).unwrap();
        assert_eq!(site.send(ADMIN, "fs tree open", json!({"tree": id})), Err(Busy));
        let forged = json!({"tree": id, "run": site.run_of(id), "continues": false});
        assert_eq!(site.send(ADMIN, "fs tree rewritten", forged), Err(Fenced));
        site.as_server("rewritten", id, json!({"failure": failure, "continues": false})).unwrap();
        assert_eq!(site.info(id, "origin").unwrap().is_null(), failure.is_none());
        site.close(id);
    }
}

#[test]
fn a_purge_does_not_retain_the_snapshots_of_jobs() {
    let mut site = Site::new();
    let id = site.create("a");
    site.snapshot(id);
    for name in [".backup.x.0123456789abcdef", ".mirror.0123456789abcdef", ".backup.monday"] {
        site.admin("snapshot create", "a", json!({"snapshot": name})).unwrap();
    }
    site.admin("rm", "a", json!({"keep_seconds": 0, "retain_snapshots": true})).unwrap();
    assert_eq!(site.info(id, "snapshots"), Ok(json!(2)));
}
