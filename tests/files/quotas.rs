//! Directory quotas and recursive sizes, through mounts.

use nacre_tests::cluster::{says, wait_for};
use nacre_tests::files::{Mounted, TIMEOUT, restart_mds, with_files};
use nacre_tests::page::{section, type_page};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::thread;

const EXCEEDED: &[&str] = &["quota exceeded"];

/// The content of a writer's file in this range.
fn content(writer: usize, range: std::ops::Range<usize>) -> Vec<u8> {
    range.map(|at| (at % 251 + writer) as u8).collect()
}

/// Writes files until not one more byte fits. Returns their names and accepted lengths.
fn fill(mount: &Mounted<'_>, writer: usize) -> anyhow::Result<Vec<(String, usize)>> {
    let (mut files, mut piece) = (Vec::new(), 30_011 * (writer + 1));
    while piece > 0 {
        let (name, mut length) = (format!("q/{}/{writer}.{}", writer % 3, files.len()), 0);
        let mut options = File::options();
        options.create_new(true).write(true).append(writer < 2);
        let mut file = options.open(mount.path(&name))?;
        while piece > 0 && length < 100_000 << writer {
            match file.write(&content(writer, length..length + piece)) {
                Ok(written) => length += written,
                Err(error) if error.kind() == ErrorKind::QuotaExceeded => piece /= 2,
                Err(error) => return Err(error.into()),
            }
        }
        files.push((name, length));
    }
    Ok(files)
}

#[test]
fn eight_writers_on_four_mounts_fill_a_quota_to_the_byte_and_lose_nothing() -> anyhow::Result<()> {
    const QUOTA: u64 = 40_000_003;
    with_files(|cluster| {
        let mounts = ["a", "b", "c", "d"].iter().map(|name| Mounted::new(cluster, name));
        let mounts = mounts.collect::<anyhow::Result<Vec<_>>>()?;
        mounts[0].sh(&format!("mkdir q; setfattr -n ceph.quota.max_bytes -v {QUOTA} q"))?;
        let used = || mounts[0].number("q", "ceph.dir.rbytes");
        for fails_over in [false, true] {
            mounts[0].sh("rm -rf q/*; mkdir q/{0,1,2}")?;
            let written = thread::scope(|scope| {
                let writers = mounts.iter().cycle().take(8).enumerate();
                let writers = writers.map(|(at, mount)| scope.spawn(move || fill(mount, at)));
                let writers: Vec<_> = writers.collect();
                if fails_over {
                    wait_for("the first file", TIMEOUT, || Ok(used()? > 0))?;
                    restart_mds(cluster)?;
                }
                writers.into_iter().map(|one| one.join().unwrap()).collect::<Result<Vec<_>, _>>()
            })?;
            let accepted: usize = written.iter().flatten().map(|(_, length)| length).sum();
            assert_eq!((accepted as u64, used()?), (QUOTA, QUOTA));
            for (writer, files) in written.iter().enumerate() {
                for (name, length) in files {
                    let found = fs::read(mounts[(writer + 1) % 4].path(name))?;
                    assert!(found == content(writer, 0..*length), "{name} differs");
                }
            }
        }
        Ok(())
    })
}

#[test]
fn quotas_hold_for_every_kind_of_change() -> anyhow::Result<()> {
    with_files(|cluster| {
        let (one, two) = (Mounted::new(cluster, "m")?, Mounted::new(cluster, "n")?);
        small_files(&one, &two)?;
        names(&one, &two)?;
        open_files(&one, &two)?;
        bad_input(&one)?;
        // Unmounted also if a line fails.
        let _mount = Mounted { cluster, dir: cluster.path("files") };
        let guide = section(include_str!("../../docs/guide/filesystem.md"), "Directory quotas");
        let page = type_page(cluster, guide)?;
        says(&page, &["10M", "quota exceeded", "nacre.dir.rbytes=\"10485760\""])
    })
}

fn small_files(one: &Mounted<'_>, two: &Mounted<'_>) -> anyhow::Result<()> {
    one.sh("mkdir -p small/sub")?;
    one.cluster.line("fs quota set files /small --max-bytes 40K --max-files 41")?;
    one.sh("for i in {1..40}; do head -c 1K /dev/zero > small/sub/$i; done")?;
    assert_eq!(two.sh("stat -fc '%S %b %a %c %d' small/sub")?.trim(), "4096 10 0 41 0");
    for more in ["echo >> 1", "truncate -s 1025 1", "fallocate -l 2K 1", "mkdir d", "ln -s 1 l"] {
        two.sh_fails(&format!("cd small/sub; {more}"), EXCEEDED)?;
    }
    one.cluster.line("fs quota set files small --max-bytes 1 --max-files 1")?;
    two.sh("cd small/sub; echo 1<> 1; truncate -s 24 2; : > 3; mv 4 5; mv 6 ..; rm 7")?;
    let quota = one.cluster.json(&["fs", "quota", "get", "files", "/small"])?;
    assert_eq!((&quota["bytes"], &quota["files"]), (&(36 * 1024 + 24).into(), &39.into()));
    two.sh("setfattr -x nacre.quota.max_bytes small; echo >> small/6").map(drop)
}

fn names(one: &Mounted<'_>, two: &Mounted<'_>) -> anyhow::Result<()> {
    one.sh("mkdir -p in/sub out/dir; setfattr -n nacre.quota.max_bytes -v 100 in
            truncate -s 60 in/a; truncate -s 100 out/b; truncate -s 101 out/dir/c")?;
    let rename = |from, to, flags| renameat_with(CWD, two.path(from), CWD, two.path(to), flags);
    let bytes = |dir| one.number(dir, "ceph.dir.rbytes");
    assert_eq!(rename("out/b", "in/b", RenameFlags::empty()), Err(Errno::DQUOT));
    assert_eq!(rename("in/a", "out/dir", RenameFlags::EXCHANGE), Err(Errno::DQUOT));
    rename("in/a", "out/b", RenameFlags::EXCHANGE)?;
    assert_eq!((bytes("in")?, bytes("out")?), (100, 161));
    two.sh("ln in/a in/sub/a")?;
    two.sh_fails("ln out/b in/b", &["cross-device"])?;
    assert_eq!(rename("in/a", "out/a", RenameFlags::empty()), Err(Errno::XDEV));
    assert_eq!((bytes("in")?, bytes("in/sub")?), (100, 0));
    two.sh("rm in/a")?;
    assert_eq!((bytes("in")?, bytes("in/sub")?), (100, 100));
    rename("out/b", "in/sub/a", RenameFlags::empty())?;
    assert_eq!((bytes("in")?, bytes("out")?), (60, 101));
    Ok(())
}

fn open_files(one: &Mounted<'_>, two: &Mounted<'_>) -> anyhow::Result<()> {
    one.sh("mkdir -p open/sub")?;
    let mut file = File::create(one.path("open/sub/f"))?;
    file.write_all(&[1; 600])?;
    two.sh("setfattr -n ceph.quota.max_bytes -v 1000 open")?;
    assert_eq!(file.write(&[1; 401]).unwrap_err().kind(), ErrorKind::QuotaExceeded);
    two.sh("rm -r open/sub; truncate -s 300 open/g")?;
    file.write_all(&[1; 100])?;
    assert_eq!(file.write(&[1]).unwrap_err().kind(), ErrorKind::QuotaExceeded);
    two.sh_fails("echo >> open/g", EXCEEDED)?;
    drop(file);
    // The kernel reports the last close in the background.
    wait_for("the space to be free", TIMEOUT, || Ok(two.sh("truncate -s 1000 open/g").is_ok()))
}

fn bad_input(mount: &Mounted<'_>) -> anyhow::Result<()> {
    mount.sh("mkdir -m 777 bad; touch bad/file")?;
    let user = "setpriv --reuid 1234 setfattr -n ceph.quota.max_bytes -v 1 bad";
    mount.sh_fails(user, &["not permitted"])?;
    mount.sh_fails("setfattr -n ceph.dir.rbytes -v 1 bad", &["not permitted"])?;
    mount.sh_fails("setfattr -n ceph.quota.max_bytes -v -1 bad", &["Invalid"])?;
    mount.sh_fails("setfattr -n ceph.quota.max_files -v 1 bad/file", &["Not a directory"])?;
    mount.sh_fails("getfattr -n ceph.quota.max_bytes bad", &["No such attribute"])?;
    mount.cluster.line_fails("fs quota get files /none", &["'/none'", "does not exist"])?;
    mount.cluster.line_fails("fs quota set files /bad/file --max-files 1", &["not a directory"])?;
    mount.cluster.line("fs subvolume create files v --size 1M")?;
    mount.cluster.line_fails("fs quota set files / --subvolume v --max-bytes 1G", &["resize"])?;
    let set = mount.cluster.line("fs quota set files / --subvolume v --max-files 77")?;
    says(&set, &["MiB", "77"])
}
