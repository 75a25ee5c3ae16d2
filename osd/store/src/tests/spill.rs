//! Blocks that are lent to the index: never an object's too, counted as used, and never lost.

use super::host::{Host, PG, capacity, object, random_data, tiny};
use crate::{Kv as _, ObjectStore as _, OpenError, SPILL_TOKEN, Store};
use nacre_types::Feature;
use nacre_types::checksum::BLOCK_U64;
use nacre_wire::Transaction;

/// So small that the allocator soon comes round to the index's blocks.
const SMALL_BYTES: u64 = (128 << 10) + (1 << 20) + (3 << 20);

fn spilling(seed: u64, capacity: u64) -> Host {
    let mut host = Host::new(seed, capacity, tiny());
    host.kv.enable_spilling(seed);
    host.store().require_level(Feature::IndexSpill.level());
    host.settle();
    host
}

fn checkpoint(host: &mut Host) {
    let mut transaction = Transaction::new(PG);
    transaction.meta_set("key", "value");
    host.submit(transaction);
    host.settle();
    host.store().checkpoint();
    host.settle();
}

fn used_blocks(host: &mut Host) -> u64 {
    host.store().usage().used_bytes / BLOCK_U64
}

#[test]
fn tables_and_objects_keep_apart_through_any_crash() {
    let mut lives_with_tables = 0;
    for seed in 0..40 {
        let mut host = spilling(seed, SMALL_BYTES);
        for _ in 0..12 {
            for _ in 0..1 + host.rng.below(12) {
                let transaction = host.random_transaction(3, 90 << 10);
                host.submit(transaction);
                if host.rng.chance(1, 2) {
                    host.store().checkpoint();
                }
                for _ in 0..host.rng.below(20) {
                    host.step();
                }
            }
            assert_eq!(host.failed, None);
            host.crash();
            lives_with_tables += u32::from(host.kv.spilled_blocks() > 0);
        }
        host.fsck();

        // Without objects, exactly the tables are left.
        let mut transaction = Transaction::new(PG);
        for name in 0..3 {
            transaction.remove(&object(name));
        }
        host.submit(transaction);
        checkpoint(&mut host);
        assert_eq!(used_blocks(&mut host), host.kv.spilled_blocks(), "seed {seed}");
    }
    assert!(lives_with_tables > 200, "only {lives_with_tables} lives began with tables");
}

#[test]
fn nothing_is_lent_before_the_level_is_on_the_device() {
    let mut host = Host::new(1, capacity(), tiny());
    host.kv.enable_spilling(1);
    (0..10).for_each(|_| checkpoint(&mut host));

    host.store().require_level(Feature::IndexSpill.level());
    host.store().kv_flushed(SPILL_TOKEN, Ok(()));
    assert_eq!(host.kv.spilled_blocks(), 0);

    host.settle();
    host.store().kv_flushed(SPILL_TOKEN, Ok(()));
    assert!(host.kv.spilled_blocks() > 0);
}

#[test]
fn the_index_leaves_the_last_blocks_to_writes() {
    let mut host = spilling(2, capacity());
    let total_bytes = host.store().usage().total_bytes;
    let write = |host: &mut Host, name, bytes| {
        let mut transaction = Transaction::new(PG);
        transaction.write(&object(name), 0, random_data(&mut host.rng, 0, bytes));
        host.submit(transaction);
        host.settle();
    };
    write(&mut host, 0, total_bytes / 100 * 97);

    let mut most = 0;
    for _ in 0..200 {
        checkpoint(&mut host);
        most = most.max(used_blocks(&mut host) * BLOCK_U64);
    }
    assert!(most > total_bytes / 1000 * 975, "the index gets blocks above the full ratio");
    assert!(most < total_bytes / 1000 * 985, "{most} of {total_bytes} bytes were used");

    write(&mut host, 2, total_bytes / 40);
    assert_eq!(host.failed, None);
}

#[test]
fn a_mount_refuses_a_table_in_blocks_that_are_not_free() {
    let mut host = spilling(3, capacity());
    host.store = None;
    // These are blocks of the journal.
    host.kv.spill().unwrap().supply(vec![(40, 2)]);

    let refusal = Store::mount(&mut host.disk, host.kv.clone(), tiny()).unwrap_err();
    assert!(matches!(&refusal, OpenError::IndexCorrupt(text) if text.contains("overlaps")));
}
