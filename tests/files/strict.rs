//! A strict mount lets the kernel cache nothing, and refuses what would need its cache.

use anyhow::{Result, ensure};
use nacre_tests::files::{ADMIN, Mounted, with_files};
use std::fs;
use std::os::unix::fs::FileExt as _;

const MAP: &str = "python3 -c 'import errno, mmap, sys
try: print(mmap.mmap(3, 0, getattr(mmap, sys.argv[1]))[:3].decode())
except OSError as error: print(errno.errorcode[error.errno])'";

#[test]
fn a_strict_mount_caches_nothing_and_refuses_shared_mappings() -> Result<()> {
    with_files(|cluster| {
        let plain = Mounted::new(cluster, "plain")?;
        let strict = Mounted::with_credential(cluster, "strict", ADMIN, &["--strict"])?;
        strict.sh("printf one > file; cp /bin/true program; ./program")?;

        let map = |mount: &Mounted<'_>, kind| mount.sh(&format!("{MAP} {kind} 3<> file"));
        assert_eq!(map(&plain, "MAP_SHARED")?.trim(), "one");
        assert_eq!(map(&strict, "MAP_SHARED")?.trim(), "ENODEV");
        assert_eq!(map(&strict, "MAP_PRIVATE")?.trim(), "one");

        // Both mounts write parts of one page, and the open file follows its growth.
        let open = fs::File::options().read(true).write(true).open(strict.path("file"))?;
        plain.sh("printf ' two' >> file")?;
        open.write_all_at(b"O", 0)?;
        strict.sh("printf ' three' >> file")?;
        let mut seen = [0; 13];
        open.read_exact_at(&mut seen, 0)?;
        assert_eq!((&seen, plain.sh("cat file")?.trim()), (b"One two three", "One two three"));

        strict.sh("sqlite3 db 'create table t(a); insert into t values (7)'")?;
        assert_eq!(plain.sh("sqlite3 db 'select a from t'")?.trim(), "7");

        // A cache would outlive the mount's process.
        open.read_exact_at(&mut seen, 0)?;
        strict.kill()?;
        ensure!(open.read_exact_at(&mut seen, 0).is_err(), "the kernel has cached data");
        ensure!(strict.path("file").metadata().is_err(), "the kernel has cached attributes");
        Ok(())
    })
}
