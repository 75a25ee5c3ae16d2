//! A mount that drops the journal's last record marks the PGs that may have lost a write.

use super::host::{Host, PG, capacity, object, random_data, tiny};
use crate::{DOUBT_KEY, ObjectStore};
use nacre_types::checksum::BLOCK_U64;
use nacre_types::{PgId, PoolId};
use nacre_wire::Transaction;

const OTHER: PgId = PgId::new(PoolId(77), 0);

/// Writes to both PGs and last to `PG`, cuts the power, and flips a bit of that last record.
fn crashed(mut host: Host, damaged_byte: Option<u64>) -> Host {
    let mut position = 0;
    for pg in [OTHER, PG, PG] {
        let mut t = Transaction::new(pg);
        t.write(&object(0), 0, random_data(&mut host.rng, 0, BLOCK_U64));
        position = host.store().journal.head;
        host.submit(t);
        host.settle();
    }

    let (record, _) = host.store().journal.ring.place(position);
    host.store = None;
    host.disk.power();
    host.kv.power();
    damaged_byte.into_iter().for_each(|byte| host.disk.rot(record + byte, 0));
    host
}

fn doubted_after_a_mount(host: &mut Host) -> Vec<PgId> {
    host.mount();
    let store = host.store.take().unwrap();
    host.kv.power();
    [PG, OTHER].into_iter().filter(|&pg| store.meta_get(pg, DOUBT_KEY).unwrap().is_some()).collect()
}

fn newest() -> Host {
    Host::newest(1, capacity(), tiny())
}

#[test]
fn an_intact_journal_marks_nothing() {
    let mut host = crashed(newest(), None);
    for _ in 0..2 {
        assert_eq!(doubted_after_a_mount(&mut host), []);
    }
}

#[test]
fn damaged_data_marks_its_pg_also_for_later_mounts() {
    let mut host = crashed(newest(), Some(BLOCK_U64 + 100));
    for _ in 0..2 {
        assert_eq!(doubted_after_a_mount(&mut host), [PG]);
    }
}

#[test]
fn damage_anywhere_in_the_header_marks_every_pg() {
    for byte in 0..100 {
        assert_eq!(
            doubted_after_a_mount(&mut crashed(newest(), Some(byte))),
            [PG, OTHER],
            "{byte}"
        );
    }
}

#[test]
fn an_older_level_stores_no_mark() {
    let mut host = crashed(Host::new(1, capacity(), tiny()), Some(BLOCK_U64 + 100));
    assert_eq!(doubted_after_a_mount(&mut host), []);
}
