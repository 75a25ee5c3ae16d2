//! Which requests share a read of a record.

use super::*;
use futures_util::future::poll_immediate;

#[test]
fn a_read_is_joined_until_the_driver_takes_its_request() {
    let mut fake = Fake::new(1);
    let cluster = fake.cluster();
    fake.run(async {
        let store = store(&cluster).await;
        let reads = &store.shared.key_reads;
        let mut first = reads.get("id");
        assert!(poll_immediate(&mut first).await.is_none());
        assert!(reads.get("id").ptr_eq(&first) && reads.get_batched("id").ptr_eq(&first));
        assert!(!reads.get("other").ptr_eq(&first));
        cluster.take_effects();
        assert!(!reads.get("id").ptr_eq(&first));
    });
}
