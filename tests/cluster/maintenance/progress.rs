//! Long commands show their progress at a terminal, and print nothing of it elsewhere.

use anyhow::{Context as _, Result, ensure};
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::releases;
use nacre_tests::sample::noise;
use nacre_tests::tool::{nacre, run};
use std::fs;
use std::process::{Command, Stdio};

const ERASE_LINE: &str = "\x1b[2K";

/// A shell line in a pseudo-terminal of 80 columns, which is also recorded in the file `screen`.
fn terminal(cluster: &Cluster, line: &str) -> Command {
    let mut command = Command::new("script");
    let line = format!("nacre() {{ \"$NACRE_BIN\" \"$@\"; }}; stty cols 80 rows 24; {line}");
    command.args(["--quiet", "--return", "--flush", "--command", &line, "screen"]);
    command.env("SHELL", "/bin/sh").env("TERM", "xterm").env("NACRE_BIN", nacre());
    command.env("NACRE_CLUSTER", cluster.dir().join("admin.nacre"));
    command.current_dir(cluster.path("")).stdin(Stdio::null());
    command
}

/// The command draws these words, erases them, and keeps them out of its JSON.
fn shows(cluster: &Cluster, line: &str, words: &[&str]) -> Result<()> {
    let screen = run(&mut terminal(cluster, &format!("{line} --json > out")))?;
    says(&screen, words).context(line.to_string())?;
    ensure!(screen.ends_with(ERASE_LINE), "{line} left {screen:?}");
    for frame in screen.replace(ERASE_LINE, "").split('\r') {
        ensure!(frame.chars().count() <= 80, "{line}: {frame:?} wraps");
    }
    let out = fs::read_to_string(cluster.path("out"))?;
    ensure!(out.is_empty() || serde_json::from_str::<serde_json::Value>(&out).is_ok(), "{out}");
    Ok(())
}

#[test]
fn long_commands_show_progress_only_at_a_terminal() -> Result<()> {
    let _alone = alone();
    let cluster = &Cluster::up(&["--size", "1G"])?;
    let typed = |line| run(&mut terminal(cluster, line));
    let bar = |line: &str, label: &str| {
        shows(cluster, &format!("nacre {line}"), &[&format!("{label} ["), "/s, ", " left"])
    };
    fs::write(cluster.path("raw"), noise(1, 8 << 20))?;
    typed("nacre pool create rbd --pg-num 4 && nacre s3 user create alice")?;
    bar("image import raw rbd/a", "import")?;
    shows(cluster, "cat raw | nacre image import - rbd/piped", &["import", "B/s", "elapsed"])?;
    a_stalled_export_shows_how_far_it_is(cluster)?;
    typed("nacre image snap create rbd/a@s && nacre image clone rbd/a@s rbd/b")?;
    typed("nacre image trash mv rbd/piped")?;
    for (line, label) in [
        ("image flatten rbd/b", "flatten"),
        ("image snap rollback rbd/a@s", "rollback"),
        ("image resize rbd/b --size 1M --allow-shrink", "shrink"),
        ("image du rbd/a", "du"),
        ("image du rbd", "du"),
        ("image diff rbd/a", "diff"),
        ("image ls rbd", "ls"),
        ("image bench rbd/b --seconds 0.5", "bench"),
        ("image rm rbd/b --yes", "rm"),
        ("image trash purge rbd --all --yes", "rm"),
        ("object put rbd/o raw", "put"),
        ("object get rbd/o copy", "get"),
        ("object ls rbd", "ls"),
        ("object rm rbd/o", "rm"),
        ("object bench rbd --objects 1 --rw read --seconds 0.5", "prepare"),
        ("pg scrub --pool rbd", "start"),
        ("s3 gc", "gc"),
        ("s3 usage", "usage"),
    ] {
        bar(line, label)?;
    }
    shows(cluster, "nacre upgrade check", &["checking daemons ("])?;

    assert_eq!(typed("nacre image export rbd/a copy 2> err && cmp raw copy && cat err")?, "");
    typed("printf short | nacre object put rbd/text -")?;
    assert_eq!(typed("nacre object get rbd/text - | cat")?, "short");
    let failed = typed("! : | nacre image import - rbd/empty")?;
    says(failed.rsplit_once(ERASE_LINE).context("no progress")?.1, &["is empty"])?;

    cluster.dev("stop", "osd.0")?;
    bar("osd fsck cluster/osd.0", "fsck")
}

/// The reader takes 6 of 8 MiB, so the export stands at its second piece of 4 MiB.
fn a_stalled_export_shows_how_far_it_is(cluster: &Cluster) -> Result<()> {
    let line = "nacre image export rbd/a - | { head -c 6M; read go < /dev/tty; cat; } > copy";
    let mut export = terminal(cluster, line).stdin(Stdio::piped()).stdout(Stdio::null()).spawn()?;
    let shown = wait_for("a rate and an estimate", crate::maintenance::TIMEOUT, || {
        let screen = fs::read_to_string(cluster.path("screen"))?;
        let is_half = |frame: &str| says(frame, &["50% of 8.00 MiB", "iB/s", " left"]).is_ok();
        Ok(screen.split('\r').any(|frame| is_half(frame) && !frame.contains('?')))
    });
    std::io::Write::write_all(export.stdin.as_mut().context("no stdin")?, b"\n")?;
    ensure!(export.wait()?.success());
    ensure!(fs::read(cluster.path("copy"))? == fs::read(cluster.path("raw"))?);
    shown
}

#[test]
#[ignore = "needs the release of level 0"]
fn a_migration_shows_progress_in_whichever_command_starts_it() -> Result<()> {
    let _alone = alone();
    let old = releases::of_level(0)?;
    let mut cluster = Cluster::of(old.program, &["--size", "1G"])?;
    cluster.nacre(&["pool", "create", "rbd", "--pg-num", "4"])?;
    cluster.nacre(&["image", "create", "rbd/old", "--size", "8M"])?;
    cluster.kill_everything()?;
    cluster.use_program(nacre());
    for daemon in cluster.daemons()? {
        cluster.dev("start", &daemon)?;
    }
    shows(&cluster, "nacre image info rbd/old", &["migrate old [", "of 8.00 MiB", " left"])
}
