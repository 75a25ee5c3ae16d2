//! How long records and snapshots last: in the trash, under clones, and through lost monitors.

use super::*;
use crate::service::catalogue::{self, Catalogue, CatalogueChange, Edit, SnapshotKey};
use crate::{RecoveryKey, StateCopy, Survivor};
use nacre_types::SnapId;
use nacre_wire::messages::Maps;
use prost::Message as _;

/// The number of snapshots that the OSDs keep, in both pools.
fn kept_snapshots(site: &Site) -> usize {
    let kept = |pool: &nacre_maps::Pool| {
        (1..=pool.snap_seq().0).filter(|&id| !pool.snap_is_removed(SnapId(id))).count()
    };
    site.world.mon(0).osdmap().pools().map(|(_, pool)| kept(pool)).sum()
}

fn purge(site: &mut Site, id: u32, retain_snapshots: bool) {
    let now = json!({"keep_seconds": 0, "retain_snapshots": retain_snapshots});
    site.admin("rm", &format!("@{id}"), now).unwrap();
    site.as_server("purged", id, json!({})).unwrap();
}

#[test]
fn the_trash_restores_until_it_expires() {
    let mut site = Site::new();
    let old = site.create("a");
    site.snapshot(old);
    site.admin("rm", "a", json!({"keep_seconds": 10})).unwrap();
    let new = site.create("a");
    assert_eq!(site.as_user(ADMIN, "trash restore", "a", json!({})), Err(AlreadyExists));
    assert_eq!(site.as_user(ADMIN, "trash purge", "@3", json!({})), Err(InvalidArgument));
    site.admin("rm", "a", json!({"keep_seconds": 10})).unwrap();
    assert_eq!(site.as_user(ADMIN, "trash purge", "a", json!({})), Err(InvalidArgument));
    assert_eq!(id_of(site.as_user(ADMIN, "trash restore", "@3", json!({"to": "b"}))), new);
    site.pass(5_000);
    assert_eq!((site.info(old, "state"), kept_snapshots(&site)), (Ok(json!("trashed")), 2));
    site.pass(7_000);
    assert_eq!((site.info(old, "state"), kept_snapshots(&site)), (Ok(json!("purging")), 0));
    assert_eq!(site.as_user(ADMIN, "trash restore", "@2", json!({})), Err(NotFound));
    site.as_server("purged", old, json!({})).unwrap();
    assert_eq!(
        (site.info(old, "state"), site.info(new, "state")),
        (Err(NotFound), Ok(json!("active")))
    );
}

#[test]
fn ancestors_last_as_long_as_a_clone_or_a_retained_snapshot() {
    let mut site = Site::new();
    let a = site.create("a");
    site.snapshot(a);
    let b = id_of(site.clone_of(a, "b"));
    let retained = site.snapshot(b);
    purge(&mut site, a, false);
    purge(&mut site, b, true);
    assert_eq!(site.clone_of(a, "hidden"), Err(NotFound));
    let c = id_of(site.clone_of(b, "c"));
    site.admin("snapshot rm", &format!("@{b}"), json!({"id": retained["id"]})).unwrap();
    site.snapshot(c);
    assert_eq!((site.info(a, "state"), kept_snapshots(&site)), (Ok(json!("retained")), 6));
    purge(&mut site, c, false);
    for ancestor in [b, a] {
        site.as_server("purged", ancestor, json!({})).unwrap();
    }
    assert_eq!((site.info(a, "state"), kept_snapshots(&site)), (Err(NotFound), 0));
    assert_eq!(recovery_copy(&mut site, "").unwrap().1.0.catalogue, Catalogue::default());
}

/// The present tag and copy, unless that tag is `have`.
fn recovery_copy(site: &mut Site, have: &str) -> Option<(String, StateCopy)> {
    let reply = site.world.command(json!({"prefix": "mon recovery-copy", "have": have}));
    let tag = serde_json::from_str::<Value>(&reply.json).unwrap()["tag"].as_str()?.into();
    Some((tag, StateCopy::open(&reply.output, &RecoveryKey::of("KEY")).ok()?))
}

#[test]
fn the_catalogue_survives_the_loss_of_all_monitors() {
    let mut site = Site::new();
    let (a, trashed) = (site.create("a"), site.create("trashed"));
    site.snapshot(a);
    let clone = id_of(site.clone_of(a, "clone"));
    let removed_later = site.snapshot(clone);
    let (tag, _) = recovery_copy(&mut site, "").unwrap();
    site.admin("rm", "trashed", json!({"keep_seconds": 1})).unwrap();
    let (_, copy) = recovery_copy(&mut site, &tag).expect("a change of the catalogue renews it");

    site.admin("snapshot rm", "clone", json!({"id": removed_later["id"]})).unwrap();
    site.open(clone);
    let (lost_id, lost_run) = (site.create("lost"), site.run_of(clone));
    let get = |site: &mut Site| {
        let tree = site.send(ADMIN, "fs tree get", json!({"tree": clone})).unwrap();
        (tree["subvolume"].clone(), tree["snapshots"].clone())
    };
    let before = get(&mut site);
    let mut survivor = Survivor::from_copy(copy, "a").unwrap();
    let osdmap = Some(site.world.mon(0).osdmap().encode());
    survivor.catch_up(&Maps { osdmap, ..Maps::default() }).unwrap();
    let writes = survivor.into_writes(&[], site.world.wall_ms()).unwrap();

    let mut world = World::new(1, 2);
    world.crash(0);
    world.put_back(0, writes.into_iter().filter_map(|one| Some((one.key, one.value?))).collect());
    world.start(0);
    world.hear_osds();
    let mut site = Site::on(world, 2);
    site.pass(20_000);
    site.open(clone);
    assert!(site.run_of(clone) > lost_run && site.create("new") > lost_id);
    assert_eq!(get(&mut site), before);
    assert_eq!(site.info(a, "snapshots"), Ok(json!(1)));
    assert_eq!(site.info(trashed, "state"), Ok(json!("trashed")));
}

#[test]
fn golden_records() {
    let metadata = || [("k".into(), "v".into())].into();
    #[rustfmt::skip]
    let subvolume = catalogue::StoredSubvolume {
        fs: 1, name: "a".into(), stage: 3, size: 4, uid: 5, gid: 6, mode: 7, family: 8,
        origin: Some(SnapshotKey { tree: 1, id: 2 }), run: 10, bytes_used: 11, files_used: 12,
        created_ms: 13, removed_ms: Some(14), expires_ms: Some(15), retain_snapshots: true,
        needs_purge: true, is_clean: true, is_damaged: true, resize_run: 20, resize_seq: 21,
        metadata: metadata(),
    };
    #[rustfmt::skip]
    let snapshot = catalogue::StoredSnapshot {
        id: 1, metadata_snap: 2, number: 3, ino: 4, name: "s".into(), stage: 2, created_ms: 7,
        managed: true, size: 9, bytes_used: 10, files_used: 11, metadata: metadata(),
        token: "t".into(), root: vec![14],
    };
    for (edit, golden) in [
        (
            Edit::PutSubvolume(subvolume),
            "123e08011201611803200428053006380740084a0408011002500a580b600c680d700e780f\
             800101880101900101980101a00114a80115b201060a016b120176",
        ),
        (
            Edit::PutSnapshot(snapshot),
            "1a2508011002180320042a01733002380740014809500a580b62060a016b1201766a017472010e",
        ),
        (Edit::RemoveSnapshot(4), "2004"),
        (Edit::LastNumber(5), "2805"),
        (Edit::RemoveTree(()), "3200"),
        (
            Edit::PutControl(catalogue::StoredControl {
                read_only: true,
                mkdir_snapshots_max: Some(2),
                rollback_to: Some(3),
                rollback_marker: 4,
                rollback_token: Some(5),
                is_flattening: true,
                failure: Some("f".into()),
                writers: vec!["w".into()],
            }),
            "3a19080110021803200429050000000000000030013a01667a0177",
        ),
    ] {
        let bytes = CatalogueChange { tree: 9, edit: Some(edit) }.encode_to_vec();
        let digits: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(digits.concat(), format!("0809{golden}"));
    }
    for later in [&[0x78, 1][..], &[0x12, 2, 0x18, 4], &[0x1a, 2, 0x30, 3]] {
        assert!(catalogue::check_known(&[CatalogueChange::decode(later).unwrap()]).is_err());
    }
}
