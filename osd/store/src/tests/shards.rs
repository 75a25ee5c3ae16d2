//! Clones share the shards of their extent maps.

use super::host::{Host, PG, object, random_data, tiny};
use crate::index::keys::{self, ShardKey};
use crate::{Kv as _, KvOp, ObjectStore as _, fsck};
use nacre_types::{Level, SnapId};
use nacre_wire::Transaction;

const BYTES: u64 = 4 << 20;

fn index_bytes(host: &mut Host, first: &[u8], end: &[u8]) -> usize {
    host.fsck();
    let mut bytes = 0;
    let count = &mut |key: &[u8], value: &[u8]| {
        bytes += key.len() + value.len();
        true
    };
    host.kv.scan(first, end, count).unwrap();
    bytes
}

fn with_image(level: Level) -> Host {
    let mut host = Host::new(1, 32 << 20, tiny());
    host.store().require_level(level);
    let mut t = Transaction::new(PG);
    t.write(&object(0), 0, random_data(&mut host.rng, 0, BYTES));
    host.submit(t);
    host
}

/// Each snapshot is followed by a write to one block.
fn snapshot(host: &mut Host, snaps: std::ops::Range<u64>) {
    for snap in snaps {
        let (mut t, offset) = (Transaction::new(PG), host.rng.below(BYTES / 4096) * 4096);
        t.clone_data(&object(0), &object(0).at(SnapId(snap)));
        t.write(&object(0), offset, random_data(&mut host.rng, offset, 4096));
        host.submit(t);
    }
}

#[test]
fn a_clone_takes_index_space_only_for_the_shard_that_changes() {
    let costs = [Level::new(3), Level::NEWEST].map(|level| {
        let mut host = with_image(level);
        snapshot(&mut host, 1..41);
        let before = index_bytes(&mut host, b"O", b"U");
        snapshot(&mut host, 41..61);
        (index_bytes(&mut host, b"O", b"U") - before) / 20
    });
    assert!(costs[0] > 4000 && costs[1] < 450, "{costs:?}");
}

#[test]
fn old_copies_and_shared_shards_go_in_any_order_and_leave_nothing() {
    for seed in 0..4 {
        let mut host = with_image(Level::new(3));
        host.rng = nacre_types::Rng::new(seed);
        snapshot(&mut host, 1..4);
        host.store().require_level(Level::NEWEST);
        snapshot(&mut host, 4..8);

        let mut ids = host.store().list(&[], true, &[0xff; 4], usize::MAX).unwrap();
        while !ids.is_empty() {
            let mut t = Transaction::new(PG);
            t.remove(&ids.swap_remove(host.rng.below(ids.len() as u64) as usize));
            host.submit(t);
            host.fsck();
            host.restart();
        }
        assert_eq!(index_bytes(&mut host, b"O", b"V"), 0);
        assert_eq!(host.store().usage().used_bytes, 0);
    }
}

#[test]
fn fsck_finds_a_wrong_count_of_users() {
    for others in [None, Some(vec![5].into())] {
        let mut host = with_image(Level::NEWEST);
        snapshot(&mut host, 1..2);
        host.settle();
        host.store.take().unwrap().unmount(&mut host.disk).unwrap();

        let mut key = Vec::new();
        let first = &mut |found: &[u8], _: &[u8]| {
            key = found.to_vec();
            false
        };
        host.kv.scan(keys::USERS.0, keys::USERS.1, first).unwrap();
        let expected = format!("{} has 2 users", ShardKey::parse(&key).unwrap());
        let damage = match others {
            Some(value) => KvOp::Put { key, value },
            None => KvOp::Delete { key },
        };
        host.kv.write(vec![damage]).unwrap();
        let errors = fsck(&mut host.disk, &mut host.kv, false).errors;
        assert!(errors[0].to_string().contains(&expected), "{errors:?}");
    }
}
