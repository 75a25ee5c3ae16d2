//! What a rehearsal promises to the work that follows it.

use super::host::{Host, PG, capacity, object, random_data, tiny};
use crate::ObjectStore;
use nacre_wire::Transaction;

#[test]
fn one_transaction_does_not_evict_the_rows_of_the_next() {
    let mut host = Host::newest(1, capacity(), tiny());
    let writes = Vec::from_iter((0..2 * tiny().cache_objects as u64).map(|name| {
        let mut transaction = Transaction::new(PG);
        transaction.write(&object(name), 0, random_data(&mut host.rng, 0, 4096));
        transaction
    }));
    writes.iter().for_each(|write| host.submit(write.clone()));
    host.settle();
    host.store().checkpoint();
    host.settle();

    // The later objects are still decoded, so only the earlier ones are fetched.
    host.kv.make_cold();
    let mut work = |store: &dyn ObjectStore| writes.iter().for_each(|it| store.rehearse_submit(it));
    while !host.store().rehearse(&mut work) {
        host.store().fetch_missed(1);
        host.kv.complete_fetch();
        assert_eq!(host.store().poll_fetched(), Some(1));
    }
    writes.iter().for_each(|write| host.submit(write.clone()));
    assert_eq!(host.kv.take_waits(), [[]; 0]);

    host.settle();
    let cached =
        (0..writes.len() as u64).filter(|&it| host.store().cache.peek(&object(it)).is_some());
    assert_eq!(cached.count(), tiny().cache_objects);
}
