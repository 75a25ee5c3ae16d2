//! Full disks: refused in time, not found out by dying.

use crate::testing::{Cluster, PG, object};
use nacre_index::{Call, CreateRange, Delete, Put, Target, Versioning};
use nacre_maps::Flag;
use nacre_types::OsdId;
use nacre_wire::op::{Empty, Extent, ObjectOpKind, Watch};
use nacre_wire::{Data, ErrorCode};
use std::time::Duration;

fn replica(c: &Cluster) -> OsdId {
    *c.osds.keys().find(|&&osd| osd != c.primary(PG)).expect("two OSDs")
}

fn used(c: &Cluster, osd: OsdId) -> u64 {
    c.osds[&osd].store().objects.values().map(|object| object.data.len() as u64).sum()
}

#[test]
fn a_primary_refuses_what_a_member_has_no_space_for() {
    let mut c = Cluster::new(3, 3, 1);
    let full = replica(&c);
    c.write(&object("a"), 0, vec![1; 96_000]);
    c.disk(full).total_bytes = 100_000;
    // It says so with its next promise; the monitors know nothing.
    c.write(&object("b"), 0, vec![1; 10]);
    let write = |c: &mut Cluster, name: &str| {
        let op = ObjectOpKind::Write(Extent { offset: 0, length: 10 });
        let request = c.request(&object(name), vec![op], Data::checksummed(0, vec![2; 10].into()));
        c.answer(request).0
    };
    let reply = write(&mut c, "c");
    assert_eq!(reply.code, ErrorCode::NoSpace as i32);
    assert!(reply.message.starts_with(&format!("{full} is full")), "{}", reply.message);
    let counters = &c.osds[&c.primary(PG)].pg(PG).unwrap().pipeline.counters;
    assert_eq!((counters.write_ops, counters.write_bytes), (2, 96_010));
    // What frees space runs, and the next promise says that there is some.
    c.op(&object("a"), vec![ObjectOpKind::Remove(Empty {})], Data::default());
    assert_eq!(write(&mut c, "d").code, ErrorCode::Ok as i32);
    // Signs of life say it too.
    c.disk(full).total_bytes = 20;
    let until = c.now + Duration::from_secs(10);
    c.run_until("it has been heard", |c| c.now >= until);
    assert_eq!(write(&mut c, "e").code, ErrorCode::NoSpace as i32);
}

#[test]
fn recovery_waits_where_there_is_no_room() {
    let mut c = Cluster::new(3, 3, 1);
    for n in 0..10 {
        c.write(&object(&format!("o{n}")), 0, vec![n; 1000]);
    }
    c.settle();
    let full = replica(&c);
    c.kill(full);
    for n in 0..10 {
        c.write(&object(&format!("o{n}")), 1000, vec![n; 9000]);
    }
    c.disks.get_mut(&full).unwrap().total_bytes = 50_000;
    c.start(full);
    let until = c.now + Duration::from_secs(60);
    c.run_until("it has been tried", |c| c.now >= until);
    assert!(!c.is_clean() && used(&c, full) <= 50_000, "{}", used(&c, full));
    let pg = c.osds[&c.primary(PG)].pg(PG).unwrap();
    assert_eq!(pg.recovery_wait().unwrap().1, nacre_types::Needs::Space(vec![full]));
    // What it misses and waits for can be removed all the same, and that makes room.
    for n in 7..10 {
        c.op(&object(&format!("o{n}")), vec![ObjectOpKind::Remove(Empty {})], Data::default());
    }
    assert!(!c.is_clean());
    for n in 0..3 {
        c.op(&object(&format!("o{n}")), vec![ObjectOpKind::Remove(Empty {})], Data::default());
    }
    c.settle();
    c.assert_copies_agree();
}

#[test]
fn with_room_a_member_is_brought_what_is_removed_next() {
    let mut c = Cluster::new(3, 3, 1);
    c.write(&object("a"), 0, vec![1; 1000]);
    c.settle();
    let late = replica(&c);
    c.kill(late);
    c.write(&object("a"), 0, vec![2; 1000]);
    c.change(|map, step| step.flags = Some(map.flags().with(Flag::NoRecover)));
    c.start(late);
    let until = c.now + Duration::from_secs(20);
    c.run_until("it is a member again", |c| c.now >= until);
    assert_eq!(c.delivered.get("Push"), None, "nobody has asked for the object");
    // Were the removal undone, the others' copies alone would be left to tell what was there.
    c.op(&object("a"), vec![ObjectOpKind::Remove(Empty {})], Data::default());
    assert_eq!(c.delivered.get("Push"), Some(&1));
}

/// A full cluster is emptied by deletions, also where each leaves a marker; and whoever does that
/// has to note how far it is.
#[test]
fn an_index_is_emptied_while_the_cluster_is_full() {
    let mut c = Cluster::new(3, 3, 1);
    let range = object("bucket.0");
    let call = |call: Call| vec![ObjectOpKind::Index(Box::new(call))];
    let put = |key: &'static str| Call::from(Put { key: key.into(), ..Put::default() });
    for ops in [CreateRange::default().into(), put("old")] {
        c.op(&range, call(ops), Data::default());
    }
    c.change(|map, step| step.flags = Some(map.flags().with(Flag::Full)));
    c.settle();
    let code = |c: &mut Cluster, ops: Call| {
        let request = c.request(&range, call(ops), Data::default());
        c.answer(request).0.code
    };
    assert_eq!(code(&mut c, put("new")), ErrorCode::NoSpace as i32);
    assert_eq!(code(&mut c, put("old")), ErrorCode::Ok as i32, "one record in place of another");
    let targets = vec![Target { key: "old".into(), ..Target::default() }];
    let versioning = Versioning::Enabled as i32;
    let delete = Delete { targets, versioning, ..Delete::default() };
    assert_eq!(code(&mut c, delete.into()), ErrorCode::Ok as i32);
}

#[test]
fn a_full_osd_stores_few_watchers_and_accepts_all() {
    use nacre_store::ObjectStore as _;
    let mut c = Cluster::new(3, 3, 1);
    c.change(|map, step| step.flags = Some(map.flags().with_level(nacre_types::Level::NEWEST)));
    c.settle();
    let full = replica(&c);
    c.write(&object("a"), 0, vec![1; 96_000]);
    c.disk(full).total_bytes = 100_000;
    c.write(&object("b"), 0, vec![1; 10]);
    let stored = Vec::from_iter((1..=70).map(|cookie| {
        let watch = Watch { cookie, unwatch: false, timeout_ms: 600_000 };
        c.op(&object("b"), vec![ObjectOpKind::Watch(watch)], Data::default());
        c.osds[&full].store().attr(&object("b"), b"w").unwrap().unwrap().len()
    }));
    assert!(stored[62] < stored[63]);
    assert_eq!(stored[63], stored[69]);
}

#[test]
fn a_move_stops_at_the_backfillfull_ratio_and_resumes_with_room() {
    // A log that reaches the first write, and one that does not.
    for rounds in [1, 3] {
        let mut c = Cluster::new(4, 3, 1);
        for n in 0..50 * rounds {
            c.write(&object(&format!("o{}", n % 50)), 0, vec![1; 1000]);
        }
        c.settle();
        let target = *c.osds.keys().find(|&&osd| used(&c, osd) == 0).unwrap();
        let leaving = c.primary(PG);
        c.disk(target).total_bytes = 100_000;
        c.change(|map, step| {
            step.ratios = Some(nacre_maps::Ratios {
                nearfull_permille: 100,
                backfillfull_permille: 200,
                ..map.ratios()
            });
            step.osd_mut(map, leaving).unwrap().weight = 0;
        });
        // Between two retries.
        c.wait(50);
        // Eight objects can be under way.
        assert!((20_000..=28_000).contains(&used(&c, target)), "{}", used(&c, target));
        let pg = c.osds[&c.primary(PG)].pg(PG).unwrap();
        assert_eq!(pg.recovery_wait().unwrap().1, nacre_types::Needs::Space(vec![target]));
        c.write(&object("o49"), 0, vec![2; 10]);
        c.disk(target).total_bytes = 1_000_000;
        c.wait(60);
        assert!(c.is_clean() && used(&c, target) == 50_000);
    }
}

#[test]
fn the_objects_under_way_in_a_move_do_not_reach_the_full_ratio() {
    for rounds in [1, 3] {
        let mut c = Cluster::new(4, 3, 1);
        for n in 0..50 * rounds {
            c.write(&object(&format!("o{}", n % 50)), 0, vec![1; 1000]);
        }
        c.settle();
        let target = *c.osds.keys().find(|&&osd| used(&c, osd) == 0).unwrap();
        let leaving = c.primary(PG);
        c.disk(target).total_bytes = 100_000;
        c.change(|map, step| {
            step.ratios = Some(nacre_maps::Ratios {
                nearfull_permille: 10,
                backfillfull_permille: 20,
                full_permille: 60,
            });
            step.osd_mut(map, leaving).unwrap().weight = 0;
        });
        c.wait(50);
        assert!((2000..=4000).contains(&used(&c, target)), "{}", used(&c, target));
        assert!(!c.osds[&c.primary(PG)].pg(PG).unwrap().recovery.moves(), "no push is retried");
        (0..50).for_each(|n| c.write(&object(&format!("o{n}")), 0, vec![2; 10]));
        c.disk(target).total_bytes = 10_000_000;
        c.wait(60);
        assert!(c.is_clean() && used(&c, target) == 50_000);
    }
}

#[test]
fn a_target_that_refuses_a_move_still_gets_its_deletions() {
    let mut c = Cluster::new(4, 3, 1);
    let old = Vec::from_iter((0..20).map(|n| object(&format!("old{n}"))));
    old.iter().for_each(|one| c.write(one, 0, vec![1; 1000]));
    c.settle();
    let target = *c.osds.keys().find(|&&osd| osd != c.primary(PG) && used(&c, osd) > 0).unwrap();
    c.kill(target);
    c.change(|map, step| step.osd_mut(map, target).unwrap().weight = 0);
    c.settle();
    for (n, one) in old.iter().enumerate() {
        c.write(&object(&format!("new{n}")), 0, vec![2; 1100]);
        c.op(one, vec![ObjectOpKind::Remove(Empty {})], Data::default());
    }
    c.disks.get_mut(&target).unwrap().total_bytes = 22_000;
    c.change(|map, step| step.osd_mut(map, target).unwrap().weight = nacre_maps::WEIGHT_IN);
    c.start(target);
    c.wait(10);
    assert_eq!(used(&c, target), 0);
}

#[test]
fn a_repair_waits_for_room_without_peering() {
    let mut c = Cluster::new(3, 3, 1);
    c.change(|map, step| step.flags = Some(map.flags().with_level(nacre_types::Level::NEWEST)));
    c.write(&object("a"), 0, vec![1; 10_000]);
    c.settle();
    let (full, epoch) = (replica(&c), c.map.epoch());
    c.disk(full).total_bytes = 10_100;
    c.disk(full).bad.insert(object("a"));
    c.admin(PG, "pg repair");
    c.wait(60);
    let pg = c.osds[&c.primary(PG)].pg(PG).unwrap();
    assert_eq!(pg.recovery_wait().unwrap().1, nacre_types::Needs::Space(vec![full]));
    assert_eq!(c.map.epoch(), epoch);
    c.disk(full).total_bytes = 100_000;
    c.wait(60);
    assert!(c.disk(full).bad.is_empty());
}

#[test]
fn a_member_just_below_the_backfillfull_ratio_is_not_filled_by_recovery() {
    let mut c = Cluster::new(3, 3, 1);
    c.change(|map, step| {
        step.flags = Some(map.flags().with_level(nacre_types::Level::NEWEST));
        step.ratios = Some(nacre_maps::Ratios {
            nearfull_permille: 1,
            backfillfull_permille: 5,
            full_permille: 75,
        });
    });
    c.write(&object("old"), 0, vec![1; 10]);
    c.settle();
    let late = replica(&c);
    c.kill(late);
    (0..6).for_each(|n| c.write(&object(&format!("new{n}")), 0, vec![2; 1_500_000]));

    // The first piece of each object passes the ratio, and the refusal of the second undoes that.
    c.disk(late).total_bytes = 100_000_000;
    c.start(late);
    c.wait(90);
    assert!(used(&c, late) < 7_500_000, "{}", used(&c, late));

    c.write(&object("new5"), 0, vec![3; 10]);
    c.disk(late).total_bytes = 0;
    c.run_until("it has caught up", Cluster::is_clean);
}

#[test]
fn recovery_does_not_fill_a_member_with_overwrites_of_what_a_snapshot_has() {
    let mut c = Cluster::new(3, 3, 1);
    c.change(|map, step| step.flags = Some(map.flags().with_level(nacre_types::Level::NEWEST)));
    let names = Vec::from_iter((0..4).map(|n| object(&format!("o{n}"))));
    names.iter().for_each(|name| c.write(name, 0, vec![1; 1000]));
    c.write(&object("other"), 0, vec![1; 90_000]);
    c.settle();
    let late = replica(&c);
    c.kill(late);
    names.iter().for_each(|name| c.write(name, 0, vec![2; 1000]));

    // The model of the store shares no blocks, so this counts the pushes that are taken.
    let disk = c.disk(late);
    for name in &names {
        disk.objects.insert(name.at(nacre_types::SnapId(1)), Default::default());
    }
    disk.total_bytes = 100_000;
    c.start(late);
    c.wait(60);
    assert!(names.iter().all(|name| c.osds[&late].store().objects[name].data[0] == 1));
    c.write(&names[0], 0, vec![3; 10]);
}
