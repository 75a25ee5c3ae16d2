//! The omap bytes of each PG against a count of what the store lists.

use super::host::{Host, capacity, object, tiny};
use crate::ObjectStore as _;
use nacre_types::{Level, PgId, PoolId};

const PG_NUM: u32 = 5;

fn check(host: &Host, text: &str) -> u64 {
    let store = host.store.as_ref().unwrap();
    let mut listed = [0; PG_NUM as usize];
    let objects = store.list(&[], true, &[0xff; 8], usize::MAX).unwrap();
    for id in objects.iter().filter(|id| id.pool == object(0).pool) {
        let (pairs, more) = store.omap_list(id, None, b"", usize::MAX).unwrap();
        assert!(!more);
        let bytes: usize = pairs.iter().map(|(key, value)| key.len() + value.len()).sum();
        listed[id.pg(PG_NUM).seed as usize] += bytes as u64;
    }
    let counted: Vec<u64> =
        (0..PG_NUM).map(|seed| store.omap_bytes(PgId::new(PoolId(1), seed), PG_NUM)).collect();
    assert_eq!(counted, listed, "{text}");
    listed.iter().sum()
}

fn change(host: &mut Host) {
    for _ in 0..12 {
        let transaction = host.random_transaction(6, 4096);
        host.submit(transaction);
        host.step();
    }
}

#[test]
fn omaps_are_counted_through_changes_crashes_and_the_change_of_level() {
    let mut all = 0;
    for seed in 0..60 {
        let mut host = Host::new(seed, capacity(), tiny());
        change(&mut host);
        host.store().require_level(Level::NEWEST);
        change(&mut host);
        host.settle();
        for life in 0..4 {
            host.crash();
            check(&host, &format!("seed {seed}, mount {life}"));
            change(&mut host);
            all += check(&host, &format!("seed {seed}, life {life}"));
        }
    }
    assert!(all > 0);
}
