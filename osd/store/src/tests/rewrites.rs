//! Scattered blocks move into one run, and no reader or crash can tell.

use super::host::{Host, PG, capacity, object, random_data};
use crate::index::keys;
use crate::{Algorithm, ObjectStore as _};
use nacre_types::{ObjectId, SnapId};
use nacre_wire::{Data, Transaction};

const BYTES: u64 = (1 << 20) + 50_000;

fn change(host: &mut Host, edit: impl FnOnce(&mut Transaction, &mut nacre_types::Rng)) {
    let mut t = Transaction::new(PG);
    edit(&mut t, &mut host.rng);
    host.submit(t);
}

/// An object of which each of three snapshots has kept every ninth block. All is on the disk.
fn aged(seed: u64) -> (Host, ObjectId) {
    let (mut host, head) = (Host::either(seed, capacity()), object(0));
    change(&mut host, |t, rng| t.write(&head, 0, random_data(rng, 0, BYTES)));
    for snap in 1..=3 {
        change(&mut host, |t, _| t.clone_data(&head, &head.at(SnapId(snap))));
        for offset in (snap * 4096..BYTES - 4096).step_by(9 * 4096) {
            change(&mut host, |t, rng| t.write(&head, offset, random_data(rng, offset, 4096)));
        }
    }
    host.fsck();
    (host, head)
}

fn is_scattered(host: &mut Host, head: &ObjectId) -> bool {
    host.store().find_scattered(head, 0, None).unwrap().is_some()
}

pub fn rewrite_all(host: &mut Host, head: &ObjectId) -> u64 {
    let (mut offset, mut moved, algorithm) = (0, 0, host.algorithm);
    while let Some(window) = host.store().find_scattered(head, offset, algorithm).unwrap() {
        offset = window.end;
        if let Some(data) = host.read_for_rewrite(head, window) {
            moved += host.finish_rewrite(&data.unwrap());
        }
    }
    moved
}

#[test]
fn a_rewrite_makes_the_head_contiguous_and_keeps_its_blocks_shared() {
    let (mut host, head) = aged(1);
    let used = host.store().usage().used_bytes;
    assert!(is_scattered(&mut host, &head));
    assert_eq!(rewrite_all(&mut host, &head), BYTES.div_ceil(4096));
    host.fsck();
    host.compare();
    assert!(!is_scattered(&mut host, &head));
    assert_eq!(host.store().usage().used_bytes, used);
    assert_eq!(host.store().allocated_bytes(PG, 1), Some(used));
}

#[test]
fn the_blocks_that_only_clones_have_are_gathered_once() {
    let (mut host, head) = aged(5);
    let used = host.store().usage().used_bytes;
    for clone in [1, 2, 3].map(|snap| head.at(SnapId(snap))) {
        assert!(rewrite_all(&mut host, &clone) >= 28, "{clone}");
        assert!(!is_scattered(&mut host, &clone));
    }
    host.crash();
    rewrite_all(&mut host, &head);
    host.fsck();
    host.compare();
    assert_eq!(host.store().usage().used_bytes, used);
}

#[test]
fn a_rewrite_survives_a_crash_at_every_boundary() {
    for steps in 0..24 {
        let (mut host, head) = aged(steps);
        rewrite_all(&mut host, &head);
        // These would take the old blocks, if those were free too early.
        for name in [2, 4] {
            change(&mut host, |t, rng| t.write(&object(name), 0, random_data(rng, 0, 900_000)));
            host.store().checkpoint();
            (0..steps / 2).for_each(|_| _ = host.step());
        }
        host.crash();
        host.fsck();
    }
}

#[test]
fn a_write_during_the_read_cancels_the_rewrite_even_with_the_same_checksum() {
    let (mut host, head) = aged(2);
    let data = host.read_for_rewrite(&head, 0..1 << 20).unwrap().unwrap();
    // Adding the polynomial leaves a CRC as it is.
    let mut twin = data.bytes[..4096].to_vec();
    twin.iter_mut().zip([0x41, 0x06, 0x71, 0xdb, 0x01]).for_each(|(byte, term)| *byte ^= term);
    let twin = Data::checksummed(0, twin.into());
    assert_eq!(twin.crcs[0], data.crcs[0]);
    change(&mut host, |t, _| t.write(&head, 0, twin));
    assert_eq!(host.finish_rewrite(&data), 0);
    host.compare();
}

#[test]
fn blocks_that_another_object_maps_stay() {
    let (mut host, head) = aged(3);
    change(&mut host, |t, _| {
        t.clone_data(&head, &object(2));
        t.truncate(&object(2), 8 * 4096);
    });
    assert_eq!(rewrite_all(&mut host, &head), BYTES.div_ceil(4096) - 8);
    host.fsck();
    host.compare();

    // Nothing is even read if so little can move that nothing is gained.
    let (mut host, head) = aged(3);
    change(&mut host, |t, _| t.clone_data(&head, &object(2)));
    assert!(host.read_for_rewrite(&head, 0..1 << 20).is_none());
}

#[test]
fn many_clones_hold_back_only_the_blocks_that_all_of_them_share() {
    for seed in [0, 1] {
        let (mut host, head) = (Host::either(seed, capacity()), object(0));
        change(&mut host, |t, rng| t.write(&head, 0, random_data(rng, 0, 4096)));
        for snap in 1..=300 {
            change(&mut host, |t, _| t.clone_data(&head, &head.at(SnapId(snap))));
            host.settle();
        }

        // Written backwards, each block is a run of its own.
        for offset in (1..=16).rev().map(|block| block * 4096) {
            change(&mut host, |t, rng| t.write(&head, offset, random_data(rng, offset, 4096)));
        }
        change(&mut host, |t, _| t.clone_data(&head, &head.at(SnapId(301))));
        host.fsck();
        let used = host.store().usage().used_bytes;

        assert_eq!(rewrite_all(&mut host, &head), 16);
        host.fsck();
        host.compare();
        assert!(!is_scattered(&mut host, &head));
        assert_eq!(host.store().usage().used_bytes, used);
    }
}

#[test]
fn an_object_counts_as_compressed_only_if_no_window_was_left() {
    let (mut host, head) = (Host::newest(6, capacity(), crate::StoreConfig::default()), object(0));
    host.algorithm = Some(Algorithm::Lz4);
    let mut noise = vec![0; 200_000];
    host.rng.fill(&mut noise);
    change(&mut host, |t, _| t.write(&head, 0, Data::checksummed(0, noise.into())));
    let is_due = |host: &mut Host| {
        host.store().mark_compressed(&head, Algorithm::Lz4).unwrap();
        host.store().find_scattered(&head, 0, Some(Algorithm::Lz4)).unwrap().is_some()
    };

    // The read is never used, as after an error.
    host.read_for_rewrite(&head, 0..200_000).unwrap().unwrap();
    assert!(is_due(&mut host));
    assert_eq!(rewrite_all(&mut host, &head), 0);
    assert!(!is_due(&mut host));
}

#[test]
fn a_damaged_clone_does_not_make_its_head_count_as_compressed() {
    let (mut host, head) = (Host::newest(6, capacity(), crate::StoreConfig::default()), object(0));
    let clone = head.at(SnapId(1));
    change(&mut host, |t, _| t.write(&head, 0, Data::checksummed(0, vec![7; 200_000].into())));
    change(&mut host, |t, _| t.clone_data(&head, &clone));
    host.settle();

    let store = host.store();
    store.cache.take(&clone);
    store.overlay.top().put(keys::onode(&clone), Some(vec![0xff; 3].into()));
    assert!(store.begin_rewrite(1, &head, 0..200_000, Some(Algorithm::Lz4)).is_err());

    store.mark_compressed(&head, Algorithm::Lz4).unwrap();
    assert!(store.find_scattered(&head, 0, Some(Algorithm::Lz4)).unwrap().is_some());
}

#[test]
fn a_range_says_what_its_compression_saves() {
    let (mut host, head) = (Host::newest(6, capacity(), crate::StoreConfig::default()), object(0));
    host.algorithm = Some(Algorithm::Lz4);
    change(&mut host, |t, _| t.write(&head, 0, Data::checksummed(0, vec![7; 512 << 10].into())));
    host.fsck();
    assert_eq!(host.store().saved_blocks(&head, 0..4 << 20), Ok(0));

    // Each unit of 16 blocks now takes one.
    assert_eq!(rewrite_all(&mut host, &head), 128);
    assert_eq!(host.store().saved_blocks(&head, 0..4 << 20), Ok(120));
    assert_eq!(host.store().saved_blocks(&head, 192 << 10..320 << 10), Ok(30));
}

#[test]
fn a_nearly_full_store_keeps_its_room_for_clients() {
    let (mut host, head) = aged(4);
    let usage = host.store().usage();
    let filler = usage.total_bytes - usage.used_bytes - (1200 << 10);
    change(&mut host, |t, rng| t.write(&object(2), 0, random_data(rng, 0, filler)));
    assert!(host.read_for_rewrite(&head, 0..1 << 20).is_none());
}

#[test]
fn rewrites_among_random_transactions_and_crashes_change_nothing() {
    let mut moved = 0;
    for seed in 0..40 {
        let mut host = Host::either(seed, capacity());
        for _ in 0..60 {
            let head = object(2 * host.rng.below(2));
            let algorithm =
                [None, Some(Algorithm::Lz4), Some(Algorithm::Zstd)][host.rng.below(3) as usize];
            host.algorithm = algorithm;
            let subject = if host.rng.chance(1, 4) { head.at(SnapId(3)) } else { head.clone() };
            let window = host.store().find_scattered(&subject, 0, algorithm).unwrap();
            let data = window.and_then(|window| host.read_for_rewrite(&subject, window));
            if data.is_none() || host.rng.chance(1, 3) {
                let t = host.random_transaction(4, 100 << 10);
                host.submit(t);
                change(&mut host, |t, _| t.clone_data(&head, &head.at(SnapId(3))));
                for offset in [0; 4].map(|_| host.rng.below(25) * 4096) {
                    change(&mut host, |t, rng| {
                        t.write(&head, offset, random_data(rng, offset, 4096))
                    });
                }
            }
            host.read_later();
            moved += data.map_or(0, |data| host.finish_rewrite(&data.unwrap()));
            (0..host.rng.below(10)).for_each(|_| _ = host.step());
            if host.rng.chance(1, 6) {
                host.crash();
            }
        }
        host.fsck();
        host.compare();
    }
    assert!(moved > 2000, "only {moved} blocks have moved");
}
