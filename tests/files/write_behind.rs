//! A mount with `--write-behind`, as a second mount sees it.

use anyhow::{Result, ensure};
use nacre_tests::cluster::wait_for;
use nacre_tests::files::{ADMIN, Mounted, TIMEOUT, with_files};
use std::fs::{self, File};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

const LISTING: &str = "find tree -printf '%p %i %M %n %U %G %s %T@ %C@\n' | sort";

fn both_see_the_same(one: &Mounted<'_>, two: &Mounted<'_>) -> Result<()> {
    // More inodes than one chunk of numbers has.
    one.sh("mkdir -m 2775 tree; cd tree; mkdir -p a/b c; touch a/b/{1..600}; rm a/b/*7
            echo text > c/file; chmod 640 c/file a/b/1; touch -d @5 a c/file; mv a/b/2 c")?;
    ensure!(two.sh("ls tree/a/b | wc -l; cat tree/c/file")?.trim() == "539\ntext");
    let expected = one.sh(&format!("mkdir -p tree/d/e; touch tree/d/e/f; {LISTING}"))?;
    ensure!(two.sh(LISTING)? == expected, "the mounts show different trees");
    Ok(())
}

fn a_new_quota_is_exact(one: &Mounted<'_>) -> Result<()> {
    one.sh("mkdir -p limited/sub; touch limited/sub/{1..5}")?;
    let (name, flags) = ("ceph.quota.max_files", rustix::fs::XattrFlags::empty());
    rustix::fs::setxattr(one.path("limited"), name, b"7", flags)?;
    one.sh("touch limited/sub/6")?;
    one.sh_fails("touch limited/sub/7", &["quota exceeded"])
}

fn a_kill_loses_only_an_unsynced_suffix(one: &Mounted<'_>, two: &Mounted<'_>) -> Result<()> {
    const SYNCED: usize = 100;
    let (dir, created) = (one.path("killed"), AtomicUsize::new(0));
    fs::create_dir(&dir)?;
    (0..SYNCED).try_for_each(|number| fs::write(dir.join(number.to_string()), "synced"))?;
    File::open(&dir)?.sync_all()?;
    thread::scope(|scope| {
        scope.spawn(|| {
            let create = |number: usize| File::create_new(dir.join(number.to_string())).ok();
            for _ in (SYNCED..20_000).map_while(create) {
                created.fetch_add(1, Ordering::Relaxed);
            }
        });
        wait_for("creations", TIMEOUT, || Ok(created.load(Ordering::Relaxed) > 100))?;
        one.kill()
    })?;
    let names = two.sh("ls killed | sort -n")?;
    ensure!(names.lines().zip(0..).all(|(name, at)| name.parse() == Ok(at)), "a gap in {names}");
    for number in 0..SYNCED {
        ensure!(fs::read(two.path(&format!("killed/{number}")))? == b"synced");
    }
    Ok(())
}

#[test]
fn write_behind_keeps_coherence_quotas_and_order() -> Result<()> {
    with_files(|cluster| {
        let refused =
            Mounted::with_credential(cluster, "no", ADMIN, &["--write-behind", "--dirsync"]);
        ensure!(refused.is_err_and(|error| format!("{error:#}").contains("cannot be used with")));
        let one = Mounted::with_credential(cluster, "one", ADMIN, &["--write-behind"])?;
        let two = Mounted::new(cluster, "two")?;
        both_see_the_same(&one, &two)?;
        a_new_quota_is_exact(&one)?;
        a_kill_loses_only_an_unsynced_suffix(&one, &two)
    })
}

#[test]
fn write_behind_in_a_subvolume_keeps_coherence_and_its_size() -> Result<()> {
    with_files(|cluster| {
        cluster.line("fs subvolume create files web --size 300M")?;
        let one = Mounted::with_credential(
            cluster,
            "one",
            ADMIN,
            &["--write-behind", "--subvolume=web"],
        )?;
        let two = Mounted::subvolume(cluster, "two", "web")?;
        both_see_the_same(&one, &two)?;
        a_new_quota_is_exact(&one)?;
        one.sh(
            "mkdir more; for name in {1..300}; do echo x > more/$name; done; truncate -s 299M big",
        )?;
        one.sh_fails("truncate -s 2M surplus", &["quota exceeded"])?;
        two.sh("rm big")?;
        ensure!(two.sh("cat more/* | wc -l")?.trim() == "300");
        a_kill_loses_only_an_unsynced_suffix(&one, &two)
    })
}
