//! Spilling with a real store and RocksDB: reopening, kills, damage, and a disk that fills.

mod rig;

use super::*;
use crate::disk::{LOOP_CONTROL, create_file};
use crate::kv::{KvConfig, RocksKv};
use nacre_store::ObjectStore as _;
use nacre_types::Rng;
use rig::{Rig, VALUE_BYTES, kv_dir, object};
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

/// Names the directory in which a test works as the child of another.
const CHILD_DIR: &str = "NACRE_SPILL_TEST_DIR";

/// Adds this program, running the ignored test `name` in `dir`, to a command.
fn with_child<'a>(command: &'a mut Command, name: &str, dir: &Path) -> &'a mut Command {
    let name = format!("kv::spill::tests::{name}");
    command.arg(std::env::current_exe().unwrap());
    command.args(["--exact", "--ignored", "--nocapture", &name]).env(CHILD_DIR, dir)
}

#[test]
fn tables_spill_only_once_the_level_allows_it_and_are_there_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut rig = Rig::forced(dir.path());
    rig.put_many(0..300);
    rig.checkpoint();
    assert!(rig.stubs().is_empty());
    assert_eq!(rig.flushes.needed_space_meter()(), None);

    let mut rig = rig.allow_spilling();
    rig.put_many(300..2000);
    rig.checkpoint();
    assert!(rig.store.usage().used_bytes > 1700 * VALUE_BYTES as u64);
    assert!(rig.flushes.needed_space_meter()().is_some());
    rig.verify(0..2000);
    rig.fsck();

    let refusal = RocksKv::open(&kv_dir(dir.path()), &KvConfig::default()).err().unwrap();
    assert!(refusal.0.contains("only with its disk"), "{refusal}");

    // New objects and tables must avoid the blocks of the old ones.
    let mut rig = Rig::mount(dir.path());
    rig.put_many(2000..2500);
    rig.verify(0..2500);
    rig.fsck();
}

#[test]
fn the_blocks_of_deleted_keys_return_to_an_idle_store() {
    let dir = tempfile::tempdir().unwrap();
    let mut rig = Rig::forced(dir.path()).allow_spilling();
    rig.put_many(0..2000);
    rig.checkpoint();
    assert!(rig.store.usage().used_bytes > 30 << 20);

    rig.remove(10..2000);
    rig.checkpoint();
    rig.run_until("free space", |rig| rig.store.usage().used_bytes < 1 << 20);
    rig.verify(0..10);
}

#[test]
fn a_damaged_or_missing_stub_is_reported_and_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let mut rig = Rig::forced(dir.path()).allow_spilling();
    rig.put_many(0..200);
    rig.checkpoint();
    let (folder, number) = (rig.kv_dir.clone(), rig.stubs()[0]);
    drop(rig);

    let refusal = || {
        let disk = FileDisk::open(&dir.path().join("data")).unwrap();
        let text = RocksKv::open_on(&disk, &folder, &KvConfig::default()).err().unwrap().0;
        assert!(text.contains("The store is damaged, and was not changed"), "{text}");
        text
    };
    let path = folder.join(file_name(number, STUB));
    let intact = std::fs::read(&path).unwrap();

    let mut flipped = intact.clone();
    flipped[24] ^= 1;
    std::fs::write(&path, flipped).unwrap();
    assert!(refusal().contains(&format!("{number:06}.stub has a wrong checksum")));

    std::fs::remove_file(&path).unwrap();
    assert!(refusal().contains(&format!("{number:06}.sst")));

    std::fs::write(&path, &intact).unwrap();
    let twin = Stub { number: 999, ..Stub::decode(&intact, number, u64::MAX).unwrap() };
    std::fs::write(folder.join("000999.stub"), twin.encode()).unwrap();
    assert!(refusal().contains("lists a block that is taken"));

    std::fs::remove_file(folder.join("000999.stub")).unwrap();
    Rig::mount(dir.path()).verify(0..200);
}

#[test]
fn a_start_frees_the_tables_that_a_crash_has_kept_from_the_manifest() {
    let dir = tempfile::tempdir().unwrap();
    drop(Rig::forced(dir.path()).allow_spilling());
    let folder = kv_dir(dir.path());
    let orphan = Stub { number: 999, bytes: 1000 * BLOCK_U64, runs: vec![(30_000, 1000)] };
    std::fs::write(folder.join("000999.stub"), orphan.encode()).unwrap();
    std::fs::write(folder.join("001000.stub-new"), "NACS").unwrap();

    let rig = Rig::mount(dir.path());
    assert_eq!((rig.stubs(), rig.store.usage().used_bytes), (vec![], 0));
    assert!(!folder.join("001000.stub-new").exists());
}

#[test]
fn a_store_stops_while_its_checkpoint_waits_for_blocks() {
    for is_orderly in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let mut rig = Rig::forced(dir.path()).allow_spilling();
        rig.put(0..20);
        rig.store.checkpoint();
        rig.turn();

        // The request for blocks is taken away, so the store never answers it.
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let request = runtime.block_on(rig.flushes.next_flushed());
        assert_eq!(request.token, nacre_store::SPILL_TOKEN);

        if is_orderly {
            rig.fsck()
        } else {
            drop(rig)
        }
        Rig::mount(dir.path()).verify(0..20);
    }
}

/// Runs `work` on a thread, and answers its requests with scattered runs of `spare` blocks in all.
fn lend_scattered<T: Send>(tables: &Tables, mut spare: u64, work: impl FnOnce() -> T + Send) -> T {
    let (spill, mut rng, mut end) = (tables.spill(), Rng::new(1), 16_000);
    spill.wanted(spare);
    std::thread::scope(|scope| {
        let worker = scope.spawn(work);
        while !worker.is_finished() {
            let (mut missing, mut runs) = (spill.wanted(spare), Vec::new());
            spare -= missing;
            while missing > 0 {
                let count = missing.min(1 + rng.below(40));
                (missing, end) = (missing - count, end - count - 1);
                runs.push((end, count));
            }
            if !runs.is_empty() {
                spill.supply(runs);
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        worker.join().unwrap()
    })
}

fn bare_tables(dir: &Path) -> Arc<Tables> {
    create_file(&dir.join("data"), 64 << 20).unwrap();
    std::fs::write(dir.join(FORCE_FILE), "").unwrap();
    Tables::load(dir, &FileDisk::open(&dir.join("data")).unwrap()).ok().unwrap()
}

fn total(runs: Vec<(u64, u64)>) -> u64 {
    runs.iter().map(|run| run.1).sum()
}

#[test]
fn a_scattered_table_reads_back_and_keeps_its_blocks_until_its_last_reader_closes() {
    let dir = tempfile::tempdir().unwrap();
    let (tables, mut rng) = (bare_tables(dir.path()), Rng::new(2));
    // This is more than two leases.
    let mut content = vec![0; (9 << 20) + 123];
    rng.fill(&mut content);
    lend_scattered(&tables, 10_000, || {
        let mut writer = tables.create(7).unwrap().unwrap();
        content.chunks(70_001).for_each(|part| writer.append(part).unwrap());
        writer.finish().unwrap();
    });
    let blocks = (content.len() as u64).div_ceil(BLOCK_U64);
    assert_eq!(total(tables.spill().take_returned()), 3 * tables.lease_blocks() - blocks);

    let reader = tables.get(7).unwrap();
    assert!(tables.remove(7).unwrap());
    assert_eq!(tables.spill().take_returned(), []);
    for _ in 0..200 {
        let offset = rng.below(content.len() as u64) as usize;
        let mut found = vec![0; rng.below(500_000) as usize];
        let length = reader.read(offset as u64, &mut found).unwrap();
        assert!(found[..length] == content[offset..content.len().min(offset + found.len())]);
    }

    drop(reader);
    assert_eq!(total(tables.spill().take_returned()), blocks);
}

#[test]
fn a_table_that_outgrows_its_blocks_and_gets_no_more_moves_to_the_file_system() {
    for is_store_full in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let tables = bare_tables(dir.path());
        let mut rng = Rng::new(5);
        let content: Vec<u8> = (0..(6 << 20) + 77).map(|_| rng.below(256) as u8).collect();

        let mut writer = None;
        lend_scattered(&tables, tables.lease_blocks() + 1, || {
            let writer = writer.insert(tables.create(7).unwrap().unwrap());
            assert!(tables.create(8).unwrap().is_none(), "it goes to the file system at once");
            if is_store_full {
                writer.append(&content).unwrap();
            }
        });
        let mut writer = writer.unwrap();
        tables.stop_serving();
        if !is_store_full {
            writer.append(&content).unwrap();
        }
        writer.finish().unwrap();

        assert!(std::fs::read(tables.path(7, "sst")).unwrap() == content);
        assert_eq!(total(tables.spill().take_returned()), tables.lease_blocks());
        assert!(!has_stubs(dir.path()));
    }
}

/// The writer keeps this many objects, and removes the older ones.
const WINDOW: u64 = 1024;

#[test]
#[ignore = "the child of `committed_objects_survive_kills_and_no_block_leaks`"]
fn write_until_killed() {
    let Some(dir) = std::env::var_os(CHILD_DIR) else { return };
    let mut rig = Rig::mount(Path::new(&dir));
    let start: u64 = std::env::var("FIRST").unwrap().parse().unwrap();
    for first in (start..).step_by(32) {
        rig.put(first..first + 32);
        println!("committed {}", first + 32);
        rig.remove(first.saturating_sub(WINDOW + 64)..first.saturating_sub(WINDOW));
    }
}

#[test]
fn committed_objects_survive_kills_and_no_block_leaks() {
    let dir = tempfile::tempdir().unwrap();
    drop(Rig::forced(dir.path()).allow_spilling());

    let (mut rng, mut committed) = (Rng::new(3), 0_u64);
    for _ in 0..12 {
        let mut command = Command::new("env");
        with_child(command.arg(format!("FIRST={committed}")), "write_until_killed", dir.path());
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
        let mut reports = lines.filter_map(|line| line.split_once("committed ")?.1.parse().ok());

        committed = reports.nth(rng.below(60) as usize).expect("the writer runs");
        std::thread::sleep(Duration::from_micros(rng.below(30_000)));
        child.kill().unwrap();
        child.wait().unwrap();
        committed = reports.last().unwrap_or(committed);

        Rig::mount(dir.path()).verify(committed.saturating_sub(WINDOW)..committed);
    }

    let mut rig = Rig::mount(dir.path());
    assert!(!rig.stubs().is_empty());
    rig.remove(0..committed + 32);
    rig.checkpoint();
    rig.run_until("free space", |rig| rig.store.usage().used_bytes < 1 << 20);
    rig.fsck();
}

#[test]
#[ignore = "the child of `a_full_index_goes_on_until_the_disk_is_full`"]
fn fill_the_disk() {
    let Some(dir) = std::env::var_os(CHILD_DIR).map(PathBuf::from) else { return };
    Rig::format(&dir, 512 << 20);

    // Before its upgrade, the index fills as far as an OSD lets it.
    let (mut rig, mut count) = (Rig::mount(&dir), 0);
    while reserve::space(&rig.kv_dir).is_some_and(|(total, free)| free > total / 2) {
        rig.put(count..count + 32);
        count += 32;
    }
    assert!(rig.used_permille() < 100);

    let mut rig = rig.allow_spilling();
    let needed_space = rig.flushes.needed_space_meter();
    while rig.used_permille() < 950 {
        rig.put(count..count + 32);
        count += 32;
        let (needed, free) = needed_space().unwrap();
        assert!(free > needed / 2, "the index counts as full at {} permille", rig.used_permille());
    }
    // The disk is full of objects, and not of a compaction's output.
    let stored = count * VALUE_BYTES as u64 * 9 / 8;
    assert!(stored * 10 > rig.store.usage().total_bytes * 9, "it took only {stored} bytes");

    // A full OSD starts again, and deletions make room.
    drop((needed_space, rig));
    let mut rig = Rig::mount(&dir);
    rig.remove(0..count / 5);
    rig.checkpoint();
    rig.run_until("free space", |rig| rig.used_permille() < 850);
    assert_eq!(rig.store.stat(&object(0)).unwrap(), None);
    rig.verify(count / 5..count);
    rig.fsck();
}

#[test]
fn a_full_index_goes_on_until_the_disk_is_full() {
    let unshares = Command::new("unshare").args(["-m", "true"]).status();
    if !unshares.is_ok_and(|status| status.success()) || !Path::new(LOOP_CONTROL).exists() {
        return eprintln!("skipped: it needs root and loop devices");
    }

    // The mount and its loop device end with the child's namespace.
    const SCRIPT: &str = "mkdir osd; truncate -s 96M index; mkfs.ext4 -q -m 0 -b 4096 index
        mount -o loop index osd; exec \"$@\"";
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new("unshare");
    command.current_dir(&dir).args(["-m", "sh", "-ec", SCRIPT, "sh"]);
    let output = with_child(&mut command, "fill_the_disk", dir.path()).output().unwrap();

    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(said.contains("1 passed"), "{said}");
}
