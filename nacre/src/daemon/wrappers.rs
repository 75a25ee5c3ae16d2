//! Gives a monitor or an OSD what it cannot find out itself, because it does no I/O.

use nacre_mon::{Mon, MonEffect, MonEvent};
use nacre_runtime::messenger::Messenger;
use nacre_runtime::tls::{Credentials, MonAddress};
use nacre_types::{Instant, Machine, Outbox};
use nacre_wire::messages::HostState;
use std::path::Path;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

const SAMPLE_PERIOD: Duration = Duration::from_secs(2);

/// Passes everything through to a machine, and hands it each new state of its host.
pub struct WatchHost<M> {
    pub machine: M,
    set: fn(&mut M, HostState),
    samples: Receiver<HostState>,
    next_look: Instant,
}

impl<M> WatchHost<M> {
    /// A thread takes the samples, because a file system that hangs must not stop the daemon.
    pub fn new(
        machine: M,
        set: fn(&mut M, HostState),
        dir: &Path,
        credentials: &Credentials,
    ) -> std::io::Result<WatchHost<M>> {
        let dir = dir.canonicalize()?;
        let end_seconds = credentials.expires_at().unwrap_or(0).unsigned_abs();
        let (sender, samples) = sync_channel(0);
        let sample = move || {
            // While this fails, the size is 0, which health does not report.
            let space = rustix::fs::statvfs(&dir).ok();
            let (total, free) = space.map_or((0, 0), |space| {
                (space.f_blocks * space.f_frsize, space.f_bavail * space.f_frsize)
            });
            HostState {
                dir: dir.display().to_string(),
                dir_total_bytes: total,
                dir_free_bytes: free,
                certificate_end_ms: end_seconds * 1000,
            }
        };
        std::thread::Builder::new().name("host-state".into()).spawn(move || {
            while sender.send(sample()).is_ok() {
                std::thread::sleep(SAMPLE_PERIOD);
            }
        })?;
        Ok(WatchHost { machine, set, samples, next_look: Instant::ZERO })
    }
}

impl<M: Machine> Machine for WatchHost<M> {
    type Event = M::Event;
    type Effect = M::Effect;

    fn step(&mut self, now: Instant, event: M::Event, out: &mut Outbox<M::Effect>) {
        if now >= self.next_look {
            self.next_look = now + SAMPLE_PERIOD / 4;
            if let Ok(host) = self.samples.try_recv() {
                (self.set)(&mut self.machine, host);
            }
        }
        self.machine.step(now, event, out);
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.machine.next_deadline()
    }

    fn check(&self) {
        self.machine.check();
    }
}

/// Passes everything through to a monitor, and tells its messenger the maps that it has applied.
pub struct ShareMaps<'a> {
    pub mon: WatchHost<Mon>,
    pub messenger: &'a Messenger,
}

impl Machine for ShareMaps<'_> {
    type Event = MonEvent;
    type Effect = MonEffect;

    fn step(&mut self, now: Instant, event: MonEvent, out: &mut Outbox<MonEffect>) {
        let is_tick = matches!(event, MonEvent::Tick { .. });
        self.mon.step(now, event, out);
        self.messenger.learn_authmap(self.mon.machine.authmap());
        if is_tick {
            let monitors = self.mon.machine.monitors().into_iter();
            let monitors: Vec<_> =
                monitors.map(|(name, address)| MonAddress { name, address }).collect();
            self.messenger.learn_monitors(&monitors);
        }
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.mon.next_deadline()
    }

    fn check(&self) {
        self.mon.check();
    }
}
