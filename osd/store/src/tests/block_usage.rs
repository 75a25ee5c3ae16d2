//! The allocated bytes of each PG against the allocator's count.

use super::host::{Host, PG, capacity, object, random_data, tiny};
use crate::ObjectStore as _;
use nacre_types::{ObjectId, PgId, PoolId};
use nacre_wire::Transaction;

const PG_NUM: u32 = 5;

/// All blocks belong to the PG of the first object and its snapshot.
fn check(host: &mut Host, text: &str) -> u64 {
    host.settle();
    let (store, own) = (host.store(), object(0).pg(PG_NUM));
    let used = store.usage().used_bytes;
    for pg in (0..PG_NUM).map(|seed| PgId::new(own.pool, seed)) {
        let expected = if pg == own { used } else { 0 };
        assert_eq!(store.allocated_bytes(pg, PG_NUM), Some(expected), "{text}, {pg}");
    }
    used
}

#[test]
fn shared_blocks_count_once_through_changes_and_crashes() {
    let mut all = 0;
    for seed in 0..60 {
        let mut host = Host::either(seed, capacity());
        for step in 0..40 {
            let transaction = host.random_transaction(2, 100_000);
            host.submit(transaction);
            if step % 10 == 9 {
                host.crash();
            }
            all += check(&mut host, &format!("seed {seed}, step {step}"));
        }
    }
    assert!(all > 0);
}

#[test]
fn an_object_that_is_built_under_a_temporary_name_counts_for_its_pg() {
    let temp = ObjectId::new(PoolId(9), "", "temp").unwrap();
    for (is_clone, is_kept) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut host = Host::new(1, capacity(), tiny());
        let mut t = Transaction::new(PG);
        t.write(&object(0), 0, random_data(&mut host.rng, 0, 40_960));
        if is_clone {
            t.clone_data(&object(0), &temp);
        }
        t.write(&temp, 0, random_data(&mut host.rng, 0, 4096));
        t.truncate(&object(0), 20_480);
        match is_kept {
            true => t.rename(&temp, &object(1)),
            false => t.remove(&temp),
        }
        host.submit(t);
        assert!(check(&mut host, &format!("{is_clone}, {is_kept}")) >= 20_480);
    }
}
