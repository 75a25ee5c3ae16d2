//! A store that is extended over a larger device.

use super::host::{Host, PG, object, random_data, tiny};
use crate::testing::Flaky;
use crate::{DiskSync as _, ObjectStore as _, grow};
use nacre_types::Level;
use nacre_wire::Transaction;

const MIB: u64 = 1 << 20;

fn fill(host: &mut Host, names: std::ops::Range<u64>) {
    for name in names {
        let mut transaction = Transaction::new(PG);
        transaction.write(&object(name), 0, random_data(&mut host.rng, 0, MIB / 4));
        host.submit(transaction);
        host.settle();
    }
    assert!(host.failed.is_none(), "{:?}", host.failed);
}

#[test]
fn growth_survives_power_cuts_and_spares_the_reserved_region() {
    let (reserved, foreign) = (4 * MIB..5 * MIB, vec![7; MIB as usize]);
    let mut interrupted = 0;
    for seed in 0..16 {
        let mut host = Host::new(seed, 4 * MIB, tiny());
        host.store().require_level([Level::new(2), Level::NEWEST][seed as usize % 2]);
        fill(&mut host, 0..6);
        host.store = None;
        host.disk.extend(5 * MIB);
        host.disk.write_at(reserved.start, &foreign).unwrap();
        host.disk.flush().unwrap();

        host.disk.set_flaky(Flaky { reads: 0, writes: 150, flushes: 150 });
        let result = grow(&mut host.disk, &mut host.kv, Some(reserved.clone()));
        interrupted += usize::from(result.is_err());
        host.disk.set_flaky(Flaky::default());
        host.disk.power();
        host.kv.power();
        host.restart();
        assert!([4 * MIB, 8 * MIB].contains(&host.store().capacity_bytes()));

        host.store = None;
        grow(&mut host.disk, &mut host.kv, Some(reserved.clone())).unwrap();
        host.restart();
        assert_eq!(host.store().capacity_bytes(), 8 * MIB);
        fill(&mut host, 6..24);
        host.crash();
        host.fsck();
        assert!(host.disk.read_at(reserved.start, foreign.len()).unwrap() == foreign);
    }
    assert!((1..16).contains(&interrupted), "{interrupted} of 16 were interrupted");
}

#[test]
fn a_store_grows_from_level_two_and_reserves_none_of_its_own_blocks() {
    let mut host = Host::new(1, 4 * MIB, tiny());
    host.disk.extend(MIB);
    assert_eq!(grow(&mut host.disk, &mut host.kv, None), Ok(false));
    host.store().require_level(Level::new(2));
    fill(&mut host, 0..1);
    host.store = None;
    assert!(grow(&mut host.disk, &mut host.kv, Some(3 * MIB..4 * MIB)).is_err());
    assert_eq!(grow(&mut host.disk, &mut host.kv, None), Ok(true));
    assert_eq!(grow(&mut host.disk, &mut host.kv, None), Ok(false));
    host.restart();
    assert_eq!(host.store().capacity_bytes(), 5 * MIB);
}
