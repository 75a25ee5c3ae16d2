//! Compressed data reads as it did, through writes, clones, damage and crashes.

use super::host::{Host, PG, capacity, object, random_data, tiny};
use super::rewrites::rewrite_all;
use crate::{Algorithm, ObjectStore as _, StoreError, fsck};
use nacre_types::{Level, SnapId};
use nacre_wire::{Data, Transaction};

const BYTES: u64 = 1 << 20;

fn change(host: &mut Host, edit: impl FnOnce(&mut Transaction, &mut nacre_types::Rng)) {
    let mut t = Transaction::new(PG);
    edit(&mut t, &mut host.rng);
    host.submit(t);
}

fn with_text(level: Level, algorithm: Algorithm) -> Host {
    let mut host = Host::new(1, capacity(), tiny());
    host.store().require_level(level);
    host.algorithm = Some(algorithm);
    let text: String = (0..BYTES / 32).map(|line| format!("{line:31}\n")).collect();
    change(&mut host, |t, _| t.write(&object(0), 0, Data::checksummed(0, text.into())));
    host
}

/// The bytes that are used and saved, which must be the same after a mount.
fn space(host: &mut Host) -> (u64, u64) {
    host.settle();
    let now = |host: &mut Host| (host.store().usage().used_bytes, host.store().saved_bytes(PG, 1));
    let before = now(host);
    host.fsck();
    host.compare();
    assert_eq!((now(host), host.store().allocated_bytes(PG, 1)), (before, Some(before.0)));
    before
}

#[test]
fn clones_share_packed_blocks_and_the_last_user_frees_them() {
    for algorithm in [Algorithm::Lz4, Algorithm::Zstd] {
        let (mut host, clone) = (with_text(Level::NEWEST, algorithm), object(0).at(SnapId(1)));
        change(&mut host, |t, _| t.clone_data(&object(0), &clone));
        assert_eq!(rewrite_all(&mut host, &object(0)), BYTES / 4096);
        let (used, saved) = space(&mut host);
        assert!(used < BYTES / 3 && used + saved == BYTES, "{used} {saved}");
        assert_eq!(host.store().shared_ranges(&object(0), &clone).unwrap().total(), BYTES);

        for (offset, length) in [(8192, 4096), (70_000, 10), (200_000, 100_000)] {
            change(&mut host, |t, rng| {
                t.write(&object(0), offset, random_data(rng, offset, length))
            });
        }
        assert_eq!(space(&mut host).1, saved);
        change(&mut host, |t, _| t.remove(&clone));
        assert!(space(&mut host).1 < saved);
        change(&mut host, |t, _| t.remove(&object(0)));
        assert_eq!(space(&mut host), (0, 0));
    }
}

#[test]
fn units_that_are_mostly_overwritten_are_packed_again() {
    let mut host = with_text(Level::NEWEST, Algorithm::Lz4);
    rewrite_all(&mut host, &object(0));
    let (used, _) = space(&mut host);
    for offset in (0..BYTES).step_by(64 << 10) {
        change(&mut host, |t, _| t.zero(&object(0), offset, 48 << 10));
    }
    assert_eq!(space(&mut host).0, used);
    rewrite_all(&mut host, &object(0));
    assert!(space(&mut host).0 <= used / 3);
}

#[test]
fn noise_is_tried_once_until_it_is_written() {
    let (mut host, with) = (Host::newest(1, capacity(), tiny()), Algorithm::Zstd);
    host.algorithm = Some(with);
    let mut noise = vec![0; 100_000];
    host.rng.fill(&mut noise);
    change(&mut host, |t, _| t.write(&object(0), 0, Data::checksummed(0, noise.into())));
    let is_due =
        |host: &mut Host| host.store().find_scattered(&object(0), 0, Some(with)).unwrap().is_some();

    assert_eq!(rewrite_all(&mut host, &object(0)), 0);
    assert!(is_due(&mut host));
    host.store().mark_compressed(&object(0), with).unwrap();
    host.fsck();
    assert!(!is_due(&mut host));
    change(&mut host, |t, rng| t.write(&object(0), 0, random_data(rng, 0, 4096)));
    assert!(is_due(&mut host));
}

#[test]
fn nothing_is_packed_below_its_level() {
    let mut host = with_text(Level::new(3), Algorithm::Zstd);
    assert!(host.read_for_rewrite(&object(0), 0..BYTES).is_none());
    assert_eq!(space(&mut host), (BYTES, 0));
}

#[test]
fn damaged_units_are_reported_and_never_returned() {
    for (algorithm, at) in [Algorithm::Lz4, Algorithm::Zstd]
        .into_iter()
        .flat_map(|it| [0, 2, 9, 900].map(|at| (it, at)))
    {
        let mut host = with_text(Level::NEWEST, algorithm);
        rewrite_all(&mut host, &object(0));
        host.fsck();
        let first = host.store().superblock().data_offset + BYTES;
        host.disk.rot(first + at, 2);

        let result = host.read(&object(0), 0, 64 << 10);
        assert!(matches!(result, Err(StoreError::Checksum { .. })), "{algorithm:?} at {at}");
        assert!(host.read(&object(0), 64 << 10, 4096).is_ok());
        host.store = None;
        assert!(!fsck(&mut host.disk, &mut host.kv, true).is_clean());
    }
}
