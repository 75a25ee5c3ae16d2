//! Splits of copies in each state that a split can meet.

use super::{children, narrow_mark};
use crate::log::BackfillMark;
use crate::pg::Pg;
use crate::testing::{Cluster, PG, POOL, object};
use nacre_types::{ObjectId, OsdId, PgId, stable_mod};
use nacre_wire::op::{Empty, Extent, ObjectOpKind};
use nacre_wire::{Data, ErrorCode};

fn numbered(number: usize) -> ObjectId {
    object(&format!("o{number}"))
}

fn fill(c: &mut Cluster, objects: usize) {
    (0..objects).for_each(|number| c.write(&numbered(number), 0, vec![1; number + 1]));
}

fn split(c: &mut Cluster, pg_num: u32) {
    c.change(|map, step| {
        let pool = step.pool_mut(map, POOL).unwrap();
        (pool.pg_num, pool.started) = (pg_num, true);
    });
}

fn is_estimated(c: &Cluster) -> bool {
    c.osds.values().flat_map(|osd| osd.pgs()).any(Pg::has_estimated_counts)
}

fn finish(c: &mut Cluster) {
    c.wait(1);
    c.settle();
    c.assert_copies_agree();
}

#[test]
fn children_are_the_new_pgs_whose_hashes_the_parent_had() {
    for from in 1..40_u32 {
        for (to, seed) in (from..70).flat_map(|to| (0..from).map(move |seed| (to, seed))) {
            let mask = from.next_power_of_two() - 1;
            let expected = (from..to).filter(|&child| stable_mod(child, from, mask) == seed);
            let found = children(PgId::new(POOL, seed), from, to).map(|pg| pg.seed);
            assert!(found.eq(expected), "{seed} from {from} to {to}");
        }
    }
}

#[test]
fn a_narrowed_mark_covers_the_same_objects_and_is_incomplete() {
    for (at, pg_num) in (0..30).zip([2, 3, 7, 16].into_iter().cycle()) {
        let mark = BackfillMark::At(numbered(at).key().into());
        for object in (0..100).map(numbered) {
            let narrowed = narrow_mark(&mark, object.pg(pg_num), pg_num);
            assert_eq!(narrowed.covers(&object), mark.covers(&object));
            let (_, end) = ObjectId::pg_key_range(object.pg(pg_num), pg_num);
            assert!(!narrowed.covers_key(&end));
        }
    }
}

#[test]
fn a_split_moves_no_object_and_counts_are_exact_despite_writes_during_the_recount() {
    let mut c = Cluster::new(3, 3, 1);
    fill(&mut c, 400);
    split(&mut c, 3);
    c.settle();
    for round in 0..3 {
        let turn = c.now;
        c.run_until("the recount has had a turn", |c| c.now > turn || round == 0);
        assert!(is_estimated(&c));
        for number in round * 20..round * 20 + 20 {
            c.op(&numbered(number), vec![ObjectOpKind::Remove(Empty {})], Data::default());
            c.write(&numbered(100 + number), 1000, vec![2; 7]);
            c.write(&numbered(1000 + number), 0, vec![3; 5]);
        }
        let objects: u64 = c.osds[&OsdId(0)].pgs().map(|pg| pg.info.objects).sum();
        assert_eq!(objects, 400, "the estimates add up");
    }
    // This one begins its recount again.
    c.kill(OsdId(1));
    c.start(OsdId(1));
    finish(&mut c);
    assert_eq!(c.delivered.get("Push"), None);
}

#[test]
fn backfill_goes_on_from_its_mark() {
    let mut c = Cluster::new(3, 3, 1);
    let target = c.map.pg(PG).unwrap().acting[2];
    c.kill(target);
    fill(&mut c, 400);
    c.start(target);
    c.run_until("a window is filled", |c| {
        let mark = &c.osds[&target].pg(PG).unwrap().info.last_backfill;
        !mark.is_complete() && *mark != BackfillMark::START
    });
    split(&mut c, 11);
    finish(&mut c);
    assert!(c.delivered["Push"] < 420, "{:?}", c.delivered);
}

#[test]
fn a_resent_append_takes_effect_once_in_the_child() {
    for later_writes in [0, 150] {
        let mut c = Cluster::new(3, 3, 1);
        let moved = (1000..).map(numbered).find(|object| object.pg(4) != PG).unwrap();
        let append = ObjectOpKind::Append(Extent { offset: 0, length: 1 });
        let request = c.request(&moved, vec![append], Data::checksummed(0, "x".into()));
        let mut copy = c.copy_of(request);
        c.answer(request);
        fill(&mut c, later_writes);
        split(&mut c, 4);
        c.settle();
        assert_eq!(c.late_copy(copy.clone()).unwrap().code, ErrorCode::TryAgain as i32);
        copy.epoch = c.map.epoch();
        assert_eq!(c.late_copy(copy).unwrap().code, ErrorCode::Ok as i32);
        assert_eq!(c.read(&moved), "x");
    }
}

#[test]
fn removing_a_copy_without_a_stored_range_spares_the_next_pool() {
    let mut c = Cluster::new(1, 1, 1);
    fill(&mut c, 20);
    c.kill(OsdId(0));
    let mut t = nacre_wire::Transaction::new(PgId::new(nacre_types::PoolId(POOL.0 - 1), 3));
    t.meta_set(super::REMOVING, &b"1"[..]);
    c.disk(OsdId(0)).apply(&t);
    c.start(OsdId(0));
    finish(&mut c);
    assert_eq!(c.disk(OsdId(0)).objects.len(), 20);
}
