//! Gives a monitor or an OSD what it cannot find out itself, because it does no I/O.

use nacre_runtime::kv::KvFlushes;
use nacre_runtime::tls::Credentials;
use nacre_types::{Instant, Machine, Outbox};
use nacre_wire::messages::HostState;
use std::collections::VecDeque;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

const SAMPLE_PERIOD: Duration = Duration::from_millis(250);
/// Free space is the best of so many samples: a file that is being deleted is in no directory, and
/// still takes space.
const SAMPLES_KEPT: usize = 4;
/// Writes cannot use up this much free space between two samples of the longer period.
const AMPLE_BYTES: u64 = 16 << 30;
const AMPLE_PERIOD: Duration = Duration::from_secs(1);

pub fn millis(seconds: i64) -> u64 {
    seconds.unsigned_abs() * 1000
}

/// The size and free space of a file system. While this fails, the size is 0, which health does not
/// report.
pub fn space(dir: &Path) -> HostState {
    let (total, free) = rustix::fs::statvfs(dir)
        .map_or((0, 0), |space| (space.f_blocks * space.f_frsize, space.f_bavail * space.f_frsize));
    HostState { dir_total_bytes: total, dir_free_bytes: free, ..HostState::default() }
}

/// The space of an OSD's index. One that can spill into data blocks needs only a part of its file
/// system. That part is reported, so the tables beside it do not make the OSD count as full.
pub(crate) fn index_space(flushes: &KvFlushes) -> impl Fn(&Path) -> HostState + Send + use<> {
    let (needed_space, scratch_bytes) = (flushes.needed_space_meter(), flushes.scratch_meter());
    move |dir| match needed_space() {
        Some((dir_total_bytes, dir_free_bytes)) => {
            HostState { dir_total_bytes, dir_free_bytes, ..HostState::default() }
        }
        None => lasting_space(dir, &scratch_bytes),
    }
}

/// Counts the scratch space of a compaction as free: the full ratio leaves room for it already.
fn lasting_space(dir: &Path, scratch_bytes: &impl Fn() -> u64) -> HostState {
    let first = space(dir);
    if !first.is_index_low() {
        return first;
    }
    // A compaction may end or grow between two looks.
    let (before, mut host, after) = (scratch_bytes(), space(dir), scratch_bytes());
    host.dir_free_bytes = (host.dir_free_bytes + before.max(after)).min(host.dir_total_bytes);
    host
}

/// Passes everything through to a machine, and hands it each new state of its host.
pub struct WatchHost<M> {
    pub machine: M,
    set: fn(&mut M, HostState),
    samples: Receiver<HostState>,
    next_look: Instant,
    /// What the daemon adds to each sample.
    pub seen: HostState,
}

impl<M> WatchHost<M> {
    /// A thread takes the samples, because a file system that hangs must not stop the daemon.
    /// `measure` returns the space that the daemon has in its directory.
    pub fn new(
        machine: M,
        set: fn(&mut M, HostState),
        dir: &Path,
        credentials: &Credentials,
        measure: impl Fn(&Path) -> HostState + Send + 'static,
    ) -> std::io::Result<WatchHost<M>> {
        let dir = dir.canonicalize()?;
        let is_dir_shared = dir.metadata()?.dev() == dir.join("..").metadata()?.dev();
        let credentials = credentials.clone();
        let (sender, samples) = sync_channel(0);
        let mut recent_free = VecDeque::new();
        // Parsing the certificate for each sample would be most of an idle daemon's work.
        let (mut cert_pem, mut certificate_end_ms) = (String::new(), 0);
        let mut send_sample = move || {
            let current: Credentials = credentials.current();
            if current.cert_pem != cert_pem {
                certificate_end_ms = millis(current.expires_at().unwrap_or(0));
                cert_pem = current.cert_pem;
            }
            let mut space = measure(&dir);
            recent_free.push_front(space.dir_free_bytes);
            recent_free.truncate(SAMPLES_KEPT);
            let is_ample: bool = space.dir_free_bytes >= AMPLE_BYTES.min(space.dir_total_bytes);
            // The total shrinks when an index begins to spill.
            let best = recent_free.iter().copied().max().unwrap_or(0);
            space.dir_free_bytes = best.min(space.dir_total_bytes);
            let dir: String = dir.display().to_string();
            sender.send(HostState { dir, certificate_end_ms, is_dir_shared, ..space }).ok()?;
            Some(if is_ample { AMPLE_PERIOD } else { SAMPLE_PERIOD })
        };
        std::thread::Builder::new().name("host-state".into()).spawn(move || {
            while let Some(period) = send_sample() {
                std::thread::sleep(period);
            }
        })?;
        Ok(WatchHost {
            machine,
            set,
            samples,
            next_look: Instant::ZERO,
            seen: HostState::default(),
        })
    }

    /// For a caller that steps the inner machine itself.
    pub(crate) fn before_step(&mut self, now: Instant) {
        nacre_telemetry::crash::signals::halt_if_dying();
        if now >= self.next_look {
            self.next_look = now + SAMPLE_PERIOD / 4;
            if let Ok(host) = self.samples.try_recv() {
                let HostState { expiring_peers, unreachable, recovery_copy_error, .. } =
                    self.seen.clone();
                let host = HostState { expiring_peers, unreachable, recovery_copy_error, ..host };
                (self.set)(&mut self.machine, host);
            }
        }
    }
}

impl<M: Machine> Machine for WatchHost<M> {
    type Event = M::Event;
    type Effect = M::Effect;

    fn step(&mut self, now: Instant, event: M::Event, out: &mut Outbox<M::Effect>) {
        self.before_step(now);
        self.machine.step(now, event, out);
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.machine.next_deadline()
    }

    fn check(&self) {
        self.machine.check();
    }
}
