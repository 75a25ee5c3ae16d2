//! The kernel caches names and attributes, and still shows another mount's change at once.

use anyhow::{Context as _, Result, ensure};
use nacre_tests::cluster::wait_for;
use nacre_tests::files::{ADMIN, Mounted, TIMEOUT, restart_mds, with_files};
use nacre_tests::mounts::Mount;
use rustix::fs::Dir;
use std::fs;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

/// How often this thread has left its CPU. It does so for each FUSE request.
fn context_switches() -> Result<u64> {
    let status = fs::read_to_string("/proc/thread-self/status")?;
    let counts = status.lines().filter_map(|line| line.split_once("ctxt_switches:"));
    counts.map(|(_, count)| Ok(count.trim().parse::<u64>()?)).sum()
}

/// Whether the kernel serves a call without the mount's process, or cannot cache at all.
fn is_cached(mount: &Mounted<'_>, mut call: impl FnMut() -> Result<()>) -> Result<bool> {
    const CALLS: u64 = 20;
    let before = context_switches()?;
    (0..CALLS).try_for_each(|_| call())?;
    let is_cached = context_switches()? - before < CALLS / 2;
    let log = fs::read_to_string(mount.dir.with_extension("log"))?;
    Ok(is_cached || log.contains("names and attributes are not cached"))
}

/// Repeats `stat` of these paths until the kernel has cached them.
pub fn warm(mount: &Mounted<'_>, paths: &[String]) -> Result<()> {
    let stat = || {
        paths.iter().for_each(|path| drop(fs::symlink_metadata(mount.path(path))));
        Ok(())
    };
    wait_for("the kernel to cache", TIMEOUT, || is_cached(mount, stat))
}

/// Creates a directory that no other mount has touched, and has the kernel cache it.
fn cached_directory(mount: &Mounted<'_>, dir: &str) -> Result<()> {
    mount.sh(&format!(
        "mkdir -p {dir}; cd {dir}; mkdir sub; echo old > file; echo o > other; ls . ."
    ))?;
    warm(mount, &["file", "other", "sub", "absent"].map(|name| format!("{dir}/{name}")))
}

/// A command on the mount that caches, one on the other mount, and what the first must then find.
const CASES: &[[&str; 3]] = &[
    [":", "touch absent", "[ -f absent ]; [ $(ls | wc -l) = 4 ]"],
    [":", "rm file", "[ ! -e file ]; [ $(ls | wc -l) = 2 ]"],
    [":", "mv file absent", "[ ! -e file ]; [ $(< absent) = old ]"],
    [":", "mv other file", "[ ! -e other ]; [ $(< file) = o ]"],
    [":", "rmdir sub; ln -s file sub", "[ -L sub ]; [ $(stat -c %h .) = 2 ]"],
    [":", "ln file sub/link", "[ $(stat -c %h file) = 2 ]"],
    [":", "chmod 600 file; chown 7 .", "[ $(stat -c %a file) = 600 ]; [ $(stat -c %u .) = 7 ]"],
    [":", "echo more >> file", "[ $(stat -c %s file) = 9 ]"],
    ["touch -d @5 .; ls . . .", "mv file new; touch -d @5 .", "[ $(ls | grep -c new) = 1 ]"],
    [": > new", "echo data > new", "[ $(stat -c %s new) = 5 ]"],
    [": > new", "cat new; chmod 604 new", "[ $(stat -c %a new) = 604 ]"],
    ["mv file sub/moved", "mv sub/moved new", "[ ! -e sub/moved ]"],
    ["ln file link; stat link", "mv link a; mv file b", "[ ! -e link ]; [ ! -e file ]"],
    ["echo more >> file; mkdir absent", ":", "[ $(stat -c %s file) = 9 ]; [ -d absent ]"],
];

fn each_change_shows(one: &Mounted<'_>, two: &Mounted<'_>) -> Result<()> {
    for (at, case) in CASES.iter().enumerate() {
        cached_directory(one, &format!("case{at}"))?;
        for (mount, script) in [one, two, one].into_iter().zip(case) {
            mount.sh(&format!("cd case{at}; {script}")).with_context(|| format!("{case:?}"))?;
        }
    }
    Ok(())
}

fn an_open_file_shows_new_data(one: &Mounted<'_>, two: &Mounted<'_>) -> Result<()> {
    cached_directory(one, "open")?;
    let (file, mut found) = (fs::File::open(one.path("open/file"))?, [0; 16]);
    assert_eq!(file.read_at(&mut found, 0)?, 4);
    warm(one, &["open/file".into()])?;
    fs::write(two.path("open/file"), "new and long")?;
    let length = file.read_at(&mut found, 0)?;
    assert_eq!(&found[..length], b"new and long");
    Ok(())
}

fn count_names(dir: &mut Dir) -> Result<usize> {
    dir.rewind();
    Ok(dir.collect::<Result<Vec<_>, _>>()?.len() - 2)
}

/// Opens a directory until the kernel lists it without the mount's process.
fn cached_listing(mount: &Mounted<'_>, path: &str) -> Result<Dir> {
    let mut cached = None;
    wait_for("the kernel to cache a listing", TIMEOUT, || {
        let mut dir = Dir::new(fs::File::open(mount.path(path))?)?;
        cached = is_cached(mount, || count_names(&mut dir).map(drop))?.then_some(dir);
        Ok(cached.is_some())
    })?;
    cached.context("no directory is open")
}

/// The kernel validates a listing by the modification time, so each change sets that back.
fn open_directories_show_new_names(one: &Mounted<'_>, two: &Mounted<'_>) -> Result<()> {
    one.sh("mkdir whole half; touch {whole,half}/a; touch -d @5 whole half")?;
    let mut dir = cached_listing(one, "whole")?;
    for (count, mount) in (2..).zip([two, two, one]) {
        mount.sh(&format!("touch whole/{count}; touch -d @5 whole"))?;
        assert_eq!(count_names(&mut dir)?, count);
    }

    // The change comes while the kernel fills its cache.
    one.sh("ls half")?;
    let mut dir = Dir::new(fs::File::open(one.path("half"))?)?;
    dir.next().context("no entry")??;
    two.sh("touch half/b; touch -d @5 half")?;
    dir.try_for_each(|entry| entry.map(drop))?;
    assert_eq!(count_names(&mut dir)?, 2);
    Ok(())
}

/// The kernel alone invalidates a directory's attributes after these calls.
fn own_changes_show_in_the_directory(one: &Mounted<'_>) -> Result<()> {
    cached_directory(one, "own")?;
    for (script, links) in [("mkdir a", 4), ("rmdir a", 3), (": > a", 3), ("rm a", 3)] {
        one.sh("touch -d @5 own")?;
        warm(one, &["own".into()])?;
        one.sh(&format!(
            "cd own; {script}; [ $(stat -c %h .) = {links} ]; [ $(stat -c %Y .) != 5 ]"
        ))?;
    }
    Ok(())
}

fn submounts_and_open_directories_stay(one: &Mounted<'_>, two: &Mounted<'_>) -> Result<()> {
    cached_directory(one, "above")?;
    let _below = Mount::tmpfs(&one.path("above/sub"), 1)?;
    fs::write(one.path("above/sub/local"), "")?;
    let open = fs::File::open(one.path("above"))?;
    two.sh("touch above/new above/sub/hidden")?;
    assert_eq!(fs::read_link(format!("/proc/self/fd/{}", open.as_raw_fd()))?, one.path("above"));
    assert_eq!(one.sh("ls above/sub")?.trim(), "local");
    Ok(())
}

/// The kernel knows the root of such a mount under another number.
fn the_root_of_a_subdirectory_mount_follows(two: &Mounted<'_>) -> Result<()> {
    two.sh("mkdir part")?;
    let part = Mounted::with_credential(two.cluster, "part", ADMIN, &["--path", "/part"])?;
    cached_directory(&part, ".")?;
    two.sh("cd part; mv file absent; chmod 700 .")?;
    part.sh("[ ! -e file ]; [ -f absent ]; [ $(stat -c %a .) = 700 ]").map(drop)
}

/// With a cache, the attributes would outlive the mount's process.
fn the_cache_can_be_turned_off(two: &Mounted<'_>) -> Result<()> {
    let plain = Mounted::with_credential(two.cluster, "plain", ADMIN, &["--no-metadata-cache"])?;
    plain.sh("stat part part part")?;
    plain.kill()?;
    ensure!(plain.path("part").metadata().is_err(), "the kernel has cached attributes");
    Ok(())
}

/// Threads keep lookups in flight while their names and attributes are revoked.
fn lookups_race_with_changes(one: &Mounted<'_>, two: &Mounted<'_>) -> Result<()> {
    const ROUNDS: usize = 60;
    two.sh(&format!("for at in $(seq 0 {ROUNDS}); do mkdir -p race/$at; : > race/$at/a; done"))?;
    let (round, seen) = (AtomicUsize::new(0), one.path("race"));
    let change = |at: usize| {
        round.store(at, Ordering::Relaxed);
        let (here, there) = (seen.join(at.to_string()), two.path(&format!("race/{at}")));
        fs::metadata(here.join("a"))?;
        fs::rename(there.join("a"), there.join("b"))?;
        ensure!(!here.join("a").try_exists()?, "round {at} has a stale name");
        fs::set_permissions(there.join("b"), fs::Permissions::from_mode(0o400))?;
        ensure!(here.join("b").metadata()?.mode() & 0o777 == 0o400, "round {at} has a stale mode");
        Ok(())
    };
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                while let at @ ..ROUNDS = round.load(Ordering::Relaxed) {
                    // The kernel revalidates even a cached name for this call, which then fails.
                    let path = seen.join(format!("{at}/a"));
                    let _ = fs::hard_link("/dev/null", &path);
                    let _ = fs::metadata(&path);
                }
            });
        }
        let changed = (0..ROUNDS).try_for_each(change);
        round.store(ROUNDS, Ordering::Relaxed);
        changed
    })
}

/// Each mount has the directory locked while it waits for the other to expire a name in it.
fn removals_from_both_sides_end(one: &Mounted<'_>, two: &Mounted<'_>) -> Result<()> {
    one.sh("mkdir both; touch both/{a,b}{1..20}")?;
    two.sh("ls -l both")?;
    let other = two.path("both");
    one.sh(&format!("ls -l both; rm both/a* & rm '{}'/b*; wait $!", other.display()))?;
    for mount in [one, two] {
        mount.sh("for name in both/{a,b}{1..20}; do [ ! -e $name ]; done")?;
    }
    Ok(())
}

fn a_frozen_mount_shows_nothing_stale(one: &Mounted<'_>, two: &Mounted<'_>) -> Result<()> {
    cached_directory(one, "frozen")?;
    one.sh("touch -d @5 frozen")?;
    let mut dir = cached_listing(one, "frozen")?;
    one.signal(libc::SIGSTOP)?;
    let moved = two.sh("cd frozen; mv sub absent; mkdir new; touch -d @5 .");
    let paths = ["frozen/sub", "frozen/absent"].map(|name| one.path(name));
    let lookups = paths.map(|path| thread::spawn(move || path.try_exists()));
    let listing = thread::spawn(move || count_names(&mut dir));
    // Leaves them time to be served from the kernel's cache.
    thread::sleep(Duration::from_millis(100));
    one.signal(libc::SIGCONT)?;
    moved?;
    let [old, new] = lookups.map(|lookup| lookup.join().expect("no panic"));
    assert_eq!((old?, new?), (false, true));
    assert_eq!(listing.join().expect("no panic")?, 4);
    Ok(())
}

#[test]
fn cached_names_and_attributes_are_coherent() -> Result<()> {
    with_files(|cluster| {
        let (one, two) = (&Mounted::new(cluster, "one")?, &Mounted::new(cluster, "two")?);
        each_change_shows(one, two)?;
        an_open_file_shows_new_data(one, two)?;
        open_directories_show_new_names(one, two)?;
        own_changes_show_in_the_directory(one)?;
        submounts_and_open_directories_stay(one, two)?;
        removals_from_both_sides_end(one, two)?;
        a_frozen_mount_shows_nothing_stale(one, two)?;

        cached_directory(one, "failover")?;
        restart_mds(cluster)?;
        two.sh("mv failover/file failover/absent")?;
        one.sh("[ ! -e failover/file ]; [ -f failover/absent ]")?;

        // These change the root through the second mount, which stops the first from caching in it.
        lookups_race_with_changes(one, two)?;
        the_root_of_a_subdirectory_mount_follows(two)?;
        the_cache_can_be_turned_off(two)
    })
}
