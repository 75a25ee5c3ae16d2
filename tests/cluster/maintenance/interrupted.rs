//! Commands that are killed in the middle, and then repeated.

use crate::maintenance::TIMEOUT;
use crate::maintenance::machines::{READ, installed};
use anyhow::{Result, ensure};
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::sample::{assert_same_file, noise};
use nacre_tests::tool::{run, text};
use std::fs;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Kills the process before its call number `KILL_AT_SYNC` of `fsync`, `fdatasync` and `rename`, or
/// `KILL_AT_SEND` of `sendmsg`. What it starts is left alone.
const KILLER: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/socket.h>
static long syncs, sends;
static long take(const char *name) {
    long number = getenv(name) ? atol(getenv(name)) : 0;
    unsetenv(name);
    return number;
}
__attribute__((constructor)) static void arm(void) {
    syncs = take("KILL_AT_SYNC");
    sends = take("KILL_AT_SEND");
}
#define WRAP(left, type, name, parameters, arguments) type name parameters { \
    if (__atomic_sub_fetch(&left, 1, __ATOMIC_SEQ_CST) == 0) raise(SIGKILL); \
    return ((type (*) parameters)dlsym(RTLD_NEXT, #name)) arguments; }
WRAP(syncs, int, fsync, (int file), (file))
WRAP(syncs, int, fdatasync, (int file), (file))
WRAP(syncs, int, rename, (const char *from, const char *to), (from, to))
WRAP(sends, ssize_t, sendmsg, (int file, const struct msghdr *message, int flags), (file, message, flags))
"#;

/// Compiles a library for `LD_PRELOAD` in `folder`.
pub fn preload(folder: &Path, name: &str, source: &str) -> Result<PathBuf> {
    let (file, library) = (folder.join(format!("{name}.c")), folder.join(format!("{name}.so")));
    fs::write(&file, source)?;
    run(Command::new("cc").args(["-shared", "-fPIC", "-o"]).args([&library, &file]).arg("-ldl"))?;
    Ok(library)
}

pub fn killer(folder: &Path) -> Result<PathBuf> {
    preload(folder, "killer", KILLER)
}

/// Whether a command was killed. Otherwise it must succeed.
pub fn is_killed(command: &mut Command) -> Result<bool> {
    let output = command.output()?;
    let is_killed = output.status.signal() == Some(libc::SIGKILL);
    ensure!(is_killed || output.status.success(), "{}", text(&output));
    Ok(is_killed)
}

#[test]
fn a_recovery_that_is_killed_leaves_no_monitor_or_a_whole_one() -> Result<()> {
    let _alone = alone();
    let mut machines = installed("127.0.23")?;
    let killer = killer(&machines.path(""))?;
    wait_for("the copy", TIMEOUT, || Ok(machines.path("h1/osd.0/recovery").exists()))?;
    machines.types("1", "cp h1/mon.h1/recovery.key saved")?;
    machines
        .types("1", "for h in 1 2 3; do nacre host stop mon.h$h --dir h$h; done; rm -r h?/mon.*")?;
    let recover = "bin1/installed recover --from-osds --key saved --dir h1 --yes-i-really-mean-it";
    let mut step = 0;
    while !machines.path("h1/mon.h1").exists() {
        step += 1;
        let line =
            format!("exec env LD_PRELOAD={} KILL_AT_SYNC={step} {recover}", killer.display());
        ensure!(is_killed(&mut machines.shell("1", &line))?, "step {step} was not reached");
    }
    let again = text(&machines.shell("1", recover).output()?);
    says(&again, &["intact store", "Start that monitor"])?;
    machines.types("1", "nacre host start --dir h1 && nacre object put rbd/new /etc/passwd")?;
    machines.types("1", READ).map(drop)
}

#[test]
fn a_clone_that_is_killed_while_it_copies_a_family_can_be_repeated() -> Result<()> {
    let _alone = alone();
    let cluster = Cluster::up(&["--size", "1G"])?;
    let killer = killer(&cluster.path(""))?;
    fs::write(cluster.path("gold"), noise(1, 12 << 20))?;
    cluster.nacre(&["pool", "create", "rbd", "--pg-num", "8"])?;
    cluster.nacre(&["image", "import", "gold", "rbd/gold"])?;
    cluster.nacre(&["image", "snap", "create", "rbd/gold@s"])?;
    let clone = |name: &str| cluster.command(&["image", "clone", "rbd/gold@s", name]);
    (0..16).try_for_each(|at| run(&mut clone(&format!("rbd/c{at}"))).map(drop))?;
    // Fewer calls than it takes to send 12 MiB, and more than all that comes before.
    ensure!(is_killed(clone("rbd/copy").env("LD_PRELOAD", killer).env("KILL_AT_SEND", "190"))?);
    cluster.fails(&["image", "export", "rbd/copy", "out"])?;
    wait_for("the copy to be repeated", TIMEOUT, || run(&mut clone("rbd/copy")).map(|_| true))?;
    run(&mut clone("rbd/next"))?;
    let family = |name| {
        Ok::<_, anyhow::Error>(cluster.json(&["image", "info", name])?["block_name_prefix"].clone())
    };
    ensure!(family("rbd/next")? == family("rbd/copy")? && family("rbd/next")? != family("rbd/c0")?);
    for name in ["rbd/c0", "rbd/copy", "rbd/next"] {
        let _ = fs::remove_file(cluster.path("out"));
        cluster.nacre(&["image", "export", name, "out"])?;
        assert_same_file(&cluster.path("gold"), &cluster.path("out"))?;
    }
    Ok(())
}
