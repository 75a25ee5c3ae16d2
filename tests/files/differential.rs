//! The file system against ext4, through the kernel: a short run of the scripts in `tests/files/`.

use nacre_tests::cluster::alone;
use nacre_tests::mounts::can_mount;
use nacre_tests::tool::{installed, nacre, run};
use std::path::Path;
use std::process::Command;

fn run_script(name: &str, arguments: &str, tools: &[&str]) -> anyhow::Result<()> {
    let _alone = alone();
    if !can_mount() || !tools.iter().copied().all(installed) {
        return Ok(());
    }
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("files").join(name);
    run(Command::new(script).args(arguments.split_whitespace()).env("NACRE_BIN", nacre())).map(drop)
}

fn differential(arguments: &str) -> anyhow::Result<()> {
    run_script("differential", arguments, &["python3"])
}

#[test]
fn random_calls_on_two_mounts_match_ext4() -> anyhow::Result<()> {
    differential("--seed 1 --steps 2000")
}

#[test]
fn a_frozen_mount_a_failover_and_a_quota_lose_nothing() -> anyhow::Result<()> {
    differential("--seed 2 --steps 400 --round 100 --faults freeze,failover,quota")
}

#[test]
fn a_killed_evicted_or_unmounted_mount_loses_nothing_durable() -> anyhow::Result<()> {
    differential("--seed 3 --steps 300 --round 100 --faults kill,evict,umount")
}

#[test]
fn a_subvolume_and_its_clones_match_ext4_through_a_failover() -> anyhow::Result<()> {
    differential("--seed 4 --steps 600 --round 300 --tree clone --faults failover,freeze")
}

#[test]
fn everyday_programs_leave_the_same_tree_as_on_ext4() -> anyhow::Result<()> {
    run_script("trees", "", &["getfattr", "git", "rsync", "sqlite3"])
}
