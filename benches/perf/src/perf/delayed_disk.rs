//! An OSD's data file behind an adjustable delay, without device mapper:
//! OSD -> `nbdfuse` -> a proxy that holds replies back -> `qemu-nbd` -> file.

use anyhow::Context as _;
use nacre_tests::cluster::wait_for;
use nacre_tests::mounts::NbdFuse;
use std::io::{self, Read as _, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::{Child, Command};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

pub struct DelayedDisk {
    delay_ms: Arc<AtomicU64>,
    _mount: NbdFuse,
    _server: Server,
}

struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl DelayedDisk {
    /// Moves the file of a stopped OSD into the new directory `dir`, and leaves a link in its place.
    pub fn wrap(file: &Path, dir: &Path) -> anyhow::Result<DelayedDisk> {
        let [moved, back, front, mount] =
            ["data", "back", "front", "mount"].map(|name| dir.join(name));
        std::fs::create_dir(dir)?;
        std::fs::rename(file, &moved)?;
        let mut server = Command::new("qemu-nbd");
        server.args(["--format=raw", "--socket"]).args([&back, &moved]);
        let server = Server(server.spawn().context("cannot run qemu-nbd")?);
        wait_for("qemu-nbd", Duration::from_secs(10), || Ok(back.exists()))?;
        let (listener, delay_ms) = (UnixListener::bind(&front)?, Arc::<AtomicU64>::default());
        let delay = delay_ms.clone();
        thread::spawn(move || proxy(listener.accept()?.0, UnixStream::connect(back)?, &delay));
        let fuse = NbdFuse::mount(&mount, &format!("nbd+unix:///?socket={}", front.display()))?;
        std::os::unix::fs::symlink(mount.join("nbd"), file)?;
        Ok(DelayedDisk { delay_ms, _mount: fuse, _server: server })
    }

    pub fn set_delay_ms(&self, ms: u64) {
        self.delay_ms.store(ms, Ordering::Relaxed);
    }
}

fn proxy(mut client: UnixStream, mut server: UnixStream, delay_ms: &AtomicU64) -> io::Result<()> {
    let (mut requests, mut to_server) = (client.try_clone()?, server.try_clone()?);
    thread::spawn(move || io::copy(&mut requests, &mut to_server));
    let (sender, replies) = mpsc::channel::<(Instant, Vec<u8>)>();
    thread::spawn(move || {
        replies.into_iter().try_for_each(|(due, bytes)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            client.write_all(&bytes)
        })
    });
    let mut buffer = vec![0; 1 << 20];
    loop {
        let length = server.read(&mut buffer)?;
        let due = Instant::now() + Duration::from_millis(delay_ms.load(Ordering::Relaxed));
        if length == 0 || sender.send((due, buffer[..length].to_vec())).is_err() {
            return Ok(());
        }
    }
}
