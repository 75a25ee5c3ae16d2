//! The access log: one line of JSON for each request. A thread writes it, so that a slow disk holds
//! up no request, and reopens the file after it was rotated.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Further lines are dropped and counted.
const QUEUED_LINES_MAX: usize = 20_000;
const WARNING_PERIOD: Duration = Duration::from_secs(10);

/// An open access log.
pub struct AccessLog {
    lines: SyncSender<Option<String>>,
    dropped: Arc<AtomicU64>,
    writer: JoinHandle<()>,
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o640).open(path)
}

impl AccessLog {
    /// Appends to the file at `path`, which is created if necessary.
    pub fn open(path: &Path) -> io::Result<AccessLog> {
        let (file, path) = (open(path)?, path.to_path_buf());
        let ((lines, queue), dropped) =
            (sync_channel(QUEUED_LINES_MAX), Arc::<AtomicU64>::default());
        let writer = Writer { file, path, dropped: dropped.clone(), warned: None };
        let writer = std::thread::Builder::new()
            .name("access-log".into())
            .spawn(move || writer.run(&queue))?;
        Ok(AccessLog { lines, dropped, writer })
    }

    pub(crate) fn write(&self, line: String) {
        if self.lines.try_send(Some(line)).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Writes what is queued, and ends the log. Later lines are dropped.
    pub(crate) fn close(&self) {
        // It fails if the log has been closed before.
        let _ = self.lines.send(None);
        let until = Instant::now() + WARNING_PERIOD;
        while !self.writer.is_finished() && Instant::now() < until {
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

struct Writer {
    file: File,
    path: PathBuf,
    dropped: Arc<AtomicU64>,
    warned: Option<Instant>,
}

impl Writer {
    fn run(mut self, queue: &Receiver<Option<String>>) {
        let mut is_open = true;
        while is_open && let Ok(first) = queue.recv() {
            let batch: Vec<Option<String>> =
                [first].into_iter().chain(queue.try_iter().take(1000)).collect();
            is_open = !batch.contains(&None);
            let written = self
                .append(&batch.iter().flatten().flat_map(|line| [line, "\n"]).collect::<String>());
            if written.is_err() {
                self.dropped.fetch_add(batch.len() as u64, Ordering::Relaxed);
            }
            if self.dropped.load(Ordering::Relaxed) > 0
                && self.warned.is_none_or(|at| at.elapsed() >= WARNING_PERIOD)
            {
                let why =
                    written.err().map_or("the disk is too slow".into(), |error| error.to_string());
                let (path, lines) = (self.path.display(), self.dropped.swap(0, Ordering::Relaxed));
                tracing::warn!("{lines} lines of the access log {path} were lost: {why}");
                self.warned = Some(Instant::now());
            }
        }
    }

    fn append(&mut self, text: &str) -> io::Result<()> {
        let own = self.file.metadata()?;
        if !fs::metadata(&self.path)
            .is_ok_and(|now| (now.dev(), now.ino()) == (own.dev(), own.ino()))
        {
            self.file = open(&self.path)?;
        }
        self.file.write_all(text.as_bytes())
    }
}
