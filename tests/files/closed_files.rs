//! A mount and all metadata servers are killed at once, while a program closes new files.

use anyhow::{Context as _, Result, ensure};
use nacre_tests::cluster::{alive, wait_for};
use nacre_tests::files::{Mounted, TIMEOUT, with_files};
use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::fd::IntoRawFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

const SERVERS: [&str; 2] = ["mds.a", "mds.b"];

#[expect(unsafe_code, reason = "the standard library has no close that returns its error")]
fn put(dir: &Path, number: usize) -> io::Result<()> {
    let mut file = File::create_new(dir.join(number.to_string()))?;
    file.write_all(number.to_string().as_bytes())?;
    file.set_permissions(Permissions::from_mode(0o604))?;
    // SAFETY: the descriptor is open and has no other owner.
    match unsafe { libc::close(file.into_raw_fd()) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[test]
fn closed_files_outlast_their_mount_and_its_server() -> Result<()> {
    with_files(|cluster| {
        let (one, closed) = (Mounted::new(cluster, "one")?, AtomicUsize::new(0));
        thread::scope(|scope| {
            scope.spawn(|| {
                for _ in (0..20_000).map_while(|number| put(&one.dir, number).ok()) {
                    closed.fetch_add(1, Ordering::Relaxed);
                }
            });
            wait_for("closed files", TIMEOUT, || Ok(closed.load(Ordering::Relaxed) > 100))?;
            SERVERS.iter().try_for_each(|name| cluster.signal(name, libc::SIGKILL))?;
            one.kill()
        })?;
        for name in SERVERS {
            wait_for("a server to exit", TIMEOUT, || Ok(!alive(cluster.pid(name)?)))?;
            cluster.dev("start", name)?;
        }
        let two = Mounted::new(cluster, "two")?;
        for name in (0..closed.into_inner()).map(|number| number.to_string()) {
            let mode = fs::metadata(two.path(&name)).context(name.clone())?.permissions().mode();
            ensure!(fs::read_to_string(two.path(&name))? == name && mode & 0o777 == 0o604, name);
        }
        Ok(())
    })
}
