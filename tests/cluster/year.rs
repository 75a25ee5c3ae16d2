//! A short run of the first-year drill in `tests/year`. `./x suites year` runs every event.

use anyhow::ensure;
use nacre_tests::node::is_root;
use nacre_tests::tool::{nacre, text};
use std::process::Command;

/// What the drill needs besides root, each with a shell command that succeeds if it is there.
const NEEDS: [(&str, &str); 4] = [
    ("Python 3.11, python3-boto3 and python3-libnbd", "python3 -c 'import boto3, nbd, tomllib'"),
    ("mkfs.ext4", "command -v mkfs.ext4"),
    ("loop devices and FUSE", "test -w /dev/loop-control && test -w /dev/fuse"),
    ("iproute2 and namespaces", "unshare --net --mount --pid --fork ip link add type veth"),
];

fn can_run() -> bool {
    let is_met = |(need, probe): (&str, &str)| {
        let mut shell = Command::new("sh");
        shell.args(["-c", probe]).env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
        let is_there = shell.output().is_ok_and(|output| output.status.success());
        if !is_there {
            eprintln!("skipped: the drill needs {need}");
        }
        is_there
    };
    is_root() && NEEDS.into_iter().all(is_met)
}

#[test]
fn a_cluster_installed_by_the_manual_survives_failures() -> anyhow::Result<()> {
    if !can_run() {
        return Ok(());
    }
    let output = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/year/run"))
        .args(["--self-test", "--only", "lose-host,reinstall-host,move-disk,cut-all-power"])
        // On a loaded machine, with a debug binary, pauses are reported but not judged.
        .args(["--pause-limit", "none"])
        .env("NACRE_BIN", nacre())
        .output()?;
    println!("{}", text(&output));
    ensure!(output.status.success(), "the drill failed: its last lines list the faults");
    Ok(())
}
