//! A simulated monitor: its records survive, its memory does not.

use crate::world::{Input, Node, Output};
use bytes::Bytes;
use nacre_mon::{Mon, MonConfig, MonEffect, MonEvent, OpenError, Write};
use nacre_types::{Epoch, Instant, Machine, Outbox, Rng};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// What a monitor's disk holds.
#[derive(Clone, Default)]
pub struct MonDisk {
    pub records: BTreeMap<Vec<u8>, Bytes>,
}

impl MonDisk {
    /// A disk with a monitor's first records: those of a bootstrap, or of joining.
    pub fn new(writes: Vec<Write>) -> MonDisk {
        let mut disk = MonDisk::default();
        disk.apply(writes);
        disk
    }

    /// All records, as a monitor's store lists them.
    pub fn scan(&self) -> Vec<(Vec<u8>, Bytes)> {
        self.records.iter().map(|(key, value)| (key.clone(), value.clone())).collect()
    }

    /// Makes a batch durable.
    pub fn apply(&mut self, writes: Vec<Write>) {
        for write in writes {
            match write.value {
                Some(value) => self.records.insert(write.key, value),
                None => self.records.remove(&write.key),
            };
        }
    }
}

/// A running monitor: the real machine over a disk that takes its batches late, and in order.
pub struct MonNode {
    /// Gets the same events, to become a snapshot with memory.
    pub twin: Option<Box<MonNode>>,
    mon: Mon,
    disk: MonDisk,
    /// Batches on their way to the disk, in order.
    writing: VecDeque<(Instant, u64, Vec<Write>)>,
    latency_mean: Duration,
    rng: Rng,
    outbox: Outbox<MonEffect>,
}

impl MonNode {
    /// Starts a monitor from its disk; each batch will take about `latency_mean`. `None` if it has
    /// recorded its removal. Panics if the records do not open otherwise.
    pub fn open(
        config: MonConfig,
        disk: MonDisk,
        now: Instant,
        latency_mean: Duration,
        mut rng: Rng,
    ) -> Option<MonNode> {
        let seed = rng.next_u64();
        let mut mon = match Mon::open(MonConfig { seed, ..config }, disk.scan(), now) {
            Err(OpenError::Removed) => return None,
            mon => mon.expect("what a monitor wrote, a monitor opens"),
        };
        if seed.is_multiple_of(4) {
            // As in a large cluster, other events come between a plan and its proposal.
            mon.plan_in_background(0, |job| job());
        }
        Some(MonNode {
            twin: None,
            mon,
            disk,
            writing: VecDeque::new(),
            latency_mean,
            rng,
            outbox: Outbox::new(),
        })
    }

    /// The process dies: some batches of those under way may still have landed, in order.
    pub fn crash(mut self) -> MonDisk {
        let landed = self.rng.range(0, self.writing.len() as u64 + 1);
        for (_, _, writes) in self.writing.drain(..).take(landed as usize) {
            self.disk.apply(writes);
        }
        self.disk
    }

    /// What a power cut at this moment would leave.
    pub fn disk_image(&self) -> MonDisk {
        self.disk.clone()
    }

    /// The machine itself, for checkers and faults to look at.
    pub fn mon(&self) -> &Mon {
        &self.mon
    }

    fn step(&mut self, now: Instant, event: MonEvent, out: &mut Vec<Output>) {
        let mut outbox = std::mem::take(&mut self.outbox);
        self.mon.step(now, event, &mut outbox);
        for effect in outbox.drain() {
            match effect {
                MonEffect::Send { to, packet } => out.push(Output::Send { to, packet }),
                MonEffect::Persist { token, writes } => {
                    let after =
                        self.latency_mean.mul_f64(0.5 + self.rng.below(1000) as f64 / 1000.0);
                    let earliest = self.writing.back().map_or(now, |(at, _, _)| *at);
                    self.writing.push_back(((now + after).max(earliest), token, writes));
                }
                MonEffect::CloseSession(session) => out.push(Output::CloseSession(session)),
                MonEffect::Sign { token, .. } | MonEffect::SignServer { token, .. } => {
                    // Certificates are the messenger's; here only the answer matters.
                    let result = Ok(format!("certificate {token}"));
                    let mut more = Outbox::new();
                    self.mon.step(now, MonEvent::Signed { token, result }, &mut more);
                    for effect in more.drain() {
                        if let MonEffect::Send { to, packet } = effect {
                            out.push(Output::Send { to, packet });
                        }
                    }
                }
                MonEffect::Log { text, .. } => out.push(Output::Log(text)),
                MonEffect::Stop { reason } if self.mon.is_removed() => {
                    out.push(Output::Ended { reason, failed: true });
                }
                MonEffect::Stop { reason } => panic!("a monitor stops: {reason}"),
            }
        }
        self.outbox = outbox;
    }
}

impl Node for MonNode {
    fn handle(&mut self, now: Instant, wall_ms: u64, input: Input, out: &mut Vec<Output>) {
        if let Some(twin) = &mut self.twin {
            twin.handle(now, wall_ms, input.clone(), &mut Vec::new());
        }
        match input {
            Input::Packet { from, packet } => {
                self.step(now, MonEvent::Received { from, packet }, out)
            }
            Input::SessionClosed(session) => self.step(now, MonEvent::SessionClosed(session), out),
            Input::Refused(..) | Input::NoServer(_) => {
                self.step(now, MonEvent::Tick { wall_ms }, out)
            }
        }
    }

    fn wake(&mut self, now: Instant, wall_ms: u64, out: &mut Vec<Output>) {
        if let Some(twin) = &mut self.twin {
            twin.wake(now, wall_ms, &mut Vec::new());
        }
        while let Some((at, _, _)) = self.writing.front()
            && *at <= now
        {
            let (_, token, writes) = self.writing.pop_front().expect("it has a front");
            self.disk.apply(writes);
            self.step(now, MonEvent::Persisted { token }, out);
        }
        if self.mon.next_deadline().is_some_and(|at| at <= now) {
            self.step(now, MonEvent::Tick { wall_ms }, out);
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        let disk = self.writing.front().map(|(at, _, _)| *at);
        [disk, self.mon.next_deadline()].into_iter().flatten().min()
    }

    fn map(&self) -> Option<(Epoch, u64)> {
        let map = self.mon.osdmap();
        Some((map.epoch(), map.hash()))
    }

    fn check(&self) {
        self.mon.check();
    }
}
