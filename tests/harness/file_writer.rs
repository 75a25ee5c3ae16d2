//! A verifying client of a mounted file system.

use crate::cluster::wait_for;
use crate::sample::noise;
use anyhow::{Context as _, Result, ensure};
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(120);

fn content(number: u64) -> Vec<u8> {
    noise(number + 1, 1000 + number as usize % 7 * 9000)
}

/// Writes numbered files and syncs each, until it is stopped or fails.
pub struct FileWriter {
    thread: JoinHandle<std::io::Result<Duration>>,
    stop: Arc<AtomicBool>,
    synced: Arc<AtomicU64>,
}

impl FileWriter {
    pub fn start(dir: PathBuf) -> FileWriter {
        let (stop, synced) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let (is_stopped, count) = (stop.clone(), synced.clone());
        let thread = std::thread::spawn(move || {
            let mut longest = Duration::ZERO;
            while !is_stopped.load(Ordering::Relaxed) {
                let (number, began) = (count.load(Ordering::Relaxed), Instant::now());
                let mut file = fs::File::create(dir.join(format!("load-{number}")))?;
                file.write_all(&content(number))?;
                file.sync_all()?;
                fs::File::open(&dir)?.sync_all()?;
                longest = longest.max(began.elapsed());
                count.store(number + 1, Ordering::Relaxed);
                std::thread::sleep(Duration::from_millis(50));
            }
            Ok(longest)
        });
        FileWriter { thread, stop, synced }
    }

    pub fn wait_progress(&self) -> Result<()> {
        let target = self.synced.load(Ordering::Relaxed) + 2;
        wait_for("more files", TIMEOUT, || Ok(self.synced.load(Ordering::Relaxed) >= target))
    }

    /// The number of synced files, and the time that the slowest one took or the error that ended it.
    pub fn stop(self) -> (u64, std::io::Result<Duration>) {
        self.stop.store(true, Ordering::Relaxed);
        let ended = self.thread.join().expect("no panic");
        (self.synced.load(Ordering::Relaxed), ended)
    }
}

pub fn verify_files(dir: &Path, count: u64) -> Result<()> {
    for number in 0..count {
        let name = format!("load-{number}");
        ensure!(
            fs::read(dir.join(&name)).context(name.clone())? == content(number),
            "{name} differs"
        );
    }
    Ok(())
}
