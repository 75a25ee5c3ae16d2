//! What tenants and managers may ask of the monitors.

use super::*;
use ErrorCode::NotPermitted;

const TENANT: &str = "client.tenant";

fn add_client(site: &mut Site, entity: &str, osd: &str) {
    let caps = json!({"mon": "allow r", "osd": osd});
    site.send(ADMIN, "auth get-or-create", json!({"entity": entity, "caps": caps})).unwrap();
}

#[test]
fn only_managers_change_subvolumes() {
    let mut site = Site::new();
    let (own, other) = (site.create("a"), site.create("other"));
    let snapshot = site.snapshot(own);
    site.admin("authorize", "a", json!({"entity": TENANT})).unwrap();
    add_client(&mut site, "client.mount", "allow rw pool=x.data");
    add_client(&mut site, "client.images", "allow rwx pool=rbd, allow rwx pool=x.data namespace=");
    add_client(&mut site, "client.csi", "allow rwx pool=x.data");

    for words in ["fs tree get", "fs tree open"] {
        for tree in [1, other] {
            assert_eq!(site.send(TENANT, words, json!({"tree": tree})), Err(NotPermitted));
        }
    }
    for words in ["subvolume info", "subvolume snapshot ls"] {
        assert_eq!(site.as_user(TENANT, words, "other", json!({})), Err(NotPermitted));
        assert!(site.as_user(TENANT, words, "a", json!({})).is_ok());
    }
    let listed = site.send(TENANT, "fs subvolume ls", json!({"fs": "x"})).unwrap();
    assert_eq!(listed["subvolumes"].as_array().unwrap().len(), 1);
    for (who, namespace, code) in [(TENANT, "fs2", NotFound), ("client.mount", "", Busy)] {
        let raw = json!({"pool": "x.data", "namespace": namespace, "snapid": snapshot["id"]});
        assert_eq!(site.send(who, "selfmanaged-snap rm", raw), Err(code));
    }
    let grant = json!({"entity": "client.new"});
    assert_eq!(site.as_user("client.csi", "subvolume authorize", "a", grant), Err(NotPermitted));
    for verb in ["authorize", "deauthorize"] {
        assert_eq!(site.admin(verb, "a", json!({"entity": "client.mount"})), Err(InvalidArgument));
    }

    for (words, arguments) in [
        ("subvolume create", json!({"size": 1000})),
        ("subvolume resize", json!({"size": 2000})),
        ("subvolume metadata set", json!({"metadata": {"k": "v"}})),
        ("subvolume snapshot create", json!({"snapshot": "t"})),
        ("subvolume snapshot clone", json!({"snapshot": "t", "target": "b"})),
        ("subvolume snapshot rm", json!({"id": snapshot["id"]})),
        ("subvolume rm", json!({"keep_seconds": 60})),
        ("trash restore", json!({})),
        ("subvolume rm", json!({"keep_seconds": 60})),
        ("trash purge", json!({})),
    ] {
        for who in [TENANT, "client.mount", "client.images"] {
            assert_eq!(
                site.as_user(who, words, "a", arguments.clone()),
                Err(NotPermitted),
                "{words}"
            );
        }
        site.as_user("client.csi", words, "a", arguments).expect(words);
    }
}

#[test]
fn a_tenant_keeps_a_source_while_one_of_its_clones_needs_it() {
    let mut site = Site::new();
    let source = site.create("a");
    site.snapshot(source);
    for (name, read_only) in [("b", false), ("c", false), ("c", true)] {
        site.clone_of(source, name).unwrap();
        site.admin("authorize", name, json!({"entity": TENANT, "read_only": read_only})).unwrap();
    }
    let caps = |site: &mut Site| {
        site.send(ADMIN, "auth get", json!({"entity": TENANT})).unwrap()["caps"].clone()
    };
    site.admin("deauthorize", "b", json!({"entity": TENANT})).unwrap();
    let expected = "allow r pool=x.data namespace=fs4, allow r pool=x.data namespace=fs2 snap=1";
    assert_eq!(caps(&mut site)["osd"], expected);
    site.admin("rm", "c", json!({"keep_seconds": 0})).unwrap();
    assert_eq!(caps(&mut site), json!({"mon": "allow r"}));
}

#[test]
fn a_snapshot_of_a_file_system_excludes_level_1_clients_for_good() {
    let mut site = Site::new();
    // Until the monitor knows all its clients.
    site.pass(crate::census::RECONNECT_TIME.as_millis() as u64 + 2_000);
    site.as_server("snapshot begin", 1, json!({"ino": 1, "name": "s"})).unwrap();
    let lower = json!({"level": 1, "pool": "x.data"});
    assert_eq!(site.send(ADMIN, "upgrade require-clients", lower), Err(InvalidArgument));
    let (_, pool) = site.world.mon(0).osdmap().pool_by_name("x.data").unwrap();
    assert_eq!(pool.client_level(), Level::new(2));
}
