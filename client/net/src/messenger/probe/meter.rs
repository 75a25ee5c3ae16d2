//! The probes of one session, and what their echoes show.
//!
//! *Single* probes show loss and delay. They are spaced out, because a full queue drops bursts,
//! while a bad cable drops any packet. A *train* is a burst, whose duration shows the speed.
//! A probe is its kind, its number and the time when it was sent, and then padding.

use bytes::{Buf as _, BufMut as _, Bytes};
use nacre_extension::LinkSample;
use std::time::Duration;
use tokio::time::Instant;

/// It fits into QUIC's smallest packet. Bit errors hit small packets much less often.
pub(super) const PROBE_BYTES: usize = 1100;
/// About 128 KiB, which is more than a traffic shaper usually lets pass at once.
const TRAIN_PROBES: u32 = 120;
/// The time between two trains, and the same while a slow one is being confirmed.
pub(super) const TRAIN_GAP: Duration = Duration::from_secs(10);
pub(super) const TRAIN_GAP_ALERT: Duration = Duration::from_secs(1);
const TRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// After this many slow trains in a row, the monitors have enough, and the usual gap applies.
const CONFIRMATIONS: u32 = 30;
/// A sign of loss or of new delay earns a link extra probes for this long.
const WATCH_FOR: Duration = Duration::from_secs(20);
/// With so many losses among the last 32 single probes, a link gets no trains.
const HEAVY_LOSSES: u32 = 4;

const SINGLE: u8 = 1;
const IN_TRAIN: u8 = 2;
const END_OF_TRAIN: u8 = 3;

/// A train whose echoes are awaited.
struct Train {
    sent: Instant,
    last_echo: Instant,
    echoes: u32,
}

pub(in crate::messenger) struct Meter {
    start: Instant,
    /// What was measured since the last report.
    sample: LinkSample,

    /// The numbers of the last single probe that was sent, and of the last that came back.
    sent: u64,
    echoed: u64,
    last_single: Instant,
    /// One bit for each recent echo, which is set if probes before it were lost.
    recent_losses: u32,
    rtt_min: Option<Duration>,
    is_delayed: bool,
    lost_packets: u64,
    watched_until: Instant,

    trains: u64,
    train: Option<Train>,
    next_train: Instant,
    slow_trains: u32,
}

impl Meter {
    pub fn new(now: Instant) -> Meter {
        Meter {
            start: now,
            sample: LinkSample::default(),
            sent: 0,
            echoed: 0,
            last_single: now,
            recent_losses: 0,
            rtt_min: None,
            is_delayed: false,
            lost_packets: 0,
            watched_until: now,
            trains: 0,
            train: None,
            next_train: now,
            slow_trains: 0,
        }
    }

    /// Takes in QUIC's count of lost packets, and ends a train that has timed out.
    pub fn look(&mut self, now: Instant, lost_packets: u64) {
        if std::mem::replace(&mut self.lost_packets, lost_packets) < lost_packets {
            self.watched_until = now + WATCH_FOR;
        }
        if self.train.as_ref().is_some_and(|train| now >= train.sent + TRAIN_TIMEOUT) {
            self.end_train(now);
        }
    }

    pub fn is_watched(&self, now: Instant) -> bool {
        now < self.watched_until
    }

    /// Whether the last train was slow, and more are needed to be sure.
    pub fn is_confirming(&self) -> bool {
        (1..CONFIRMATIONS).contains(&self.slow_trains)
    }

    /// How far the link has come towards being proven slow, while that is still open.
    pub fn lead(&self) -> u32 {
        if self.is_confirming() { self.slow_trains } else { 0 }
    }

    pub fn last_single(&self) -> Instant {
        self.last_single
    }

    /// Since when a train is due, if one is.
    pub fn train_due(&self, now: Instant) -> Option<Instant> {
        // A train suspends the count by which a link with heavy loss is found and left.
        let is_lossy: bool = self.recent_losses.count_ones() >= HEAVY_LOSSES;
        (self.train.is_none() && !is_lossy && now >= self.next_train).then_some(self.next_train)
    }

    pub fn single(&mut self, now: Instant) -> Bytes {
        self.sent += 1;
        self.last_single = now;
        self.encode(SINGLE, self.sent, now)
    }

    pub fn train(&mut self, now: Instant) -> Vec<Bytes> {
        assert!(self.train.is_none(), "a session has one train at a time");
        self.trains += 1;
        self.train = Some(Train { sent: now, last_echo: now, echoes: 0 });

        let mut all = vec![self.encode(IN_TRAIN, self.trains, now); TRAIN_PROBES as usize - 1];
        all.push(self.encode(END_OF_TRAIN, self.trains, now));
        all
    }

    fn encode(&self, kind: u8, number: u64, now: Instant) -> Bytes {
        let mut probe: Vec<u8> = Vec::with_capacity(PROBE_BYTES);
        probe.put_u8(kind);
        probe.put_u64_le(number);
        probe.put_u64_le((now - self.start).as_micros() as u64);
        probe.resize(PROBE_BYTES, 0);
        probe.into()
    }

    /// Takes in a datagram from the peer. One that is no echo of an open probe shows nothing.
    pub fn on_echo(&mut self, now: Instant, mut echo: &[u8]) {
        if echo.len() != PROBE_BYTES {
            return;
        }
        let (kind, number, sent_us) = (echo.get_u8(), echo.get_u64_le(), echo.get_u64_le());

        if kind == SINGLE && (self.echoed + 1..=self.sent).contains(&number) {
            let rtt: Duration = (now - self.start).saturating_sub(Duration::from_micros(sent_us));
            self.on_single(now, number, rtt);
        } else if matches!(kind, IN_TRAIN | END_OF_TRAIN)
            && number == self.trains
            && let Some(train) = &mut self.train
        {
            train.echoes += 1;
            train.last_echo = now;
            if kind == END_OF_TRAIN {
                self.end_train(now);
            }
        }
    }

    fn on_single(&mut self, now: Instant, number: u64, rtt: Duration) {
        // A gap counts once, so neither an outage nor a paused peer looks like steady loss.
        let has_gap: bool = number > std::mem::replace(&mut self.echoed, number) + 1;
        self.sample.probes += 1 + u32::from(has_gap);
        self.sample.losses += u32::from(has_gap);
        self.recent_losses = self.recent_losses << 1 | u32::from(has_gap);

        let rtt_us: u32 = rtt.as_micros().try_into().unwrap_or(u32::MAX);
        self.sample.rtt_us = Some(self.sample.rtt_us.unwrap_or(rtt_us).min(rtt_us));
        self.rtt_min = Some(self.rtt_min.unwrap_or(rtt).min(rtt));

        // A link that is always long, as between two sites, draws attention only once.
        let was_delayed =
            std::mem::replace(&mut self.is_delayed, rtt_us >= LinkSample::SLOW_RTT_US);
        if has_gap || (self.is_delayed && !was_delayed) {
            self.watched_until = now + WATCH_FOR;
        }
    }

    fn end_train(&mut self, now: Instant) {
        let Some(train) = self.train.take() else { return };
        self.next_train = train.sent + TRAIN_GAP;
        if train.echoes == 0 {
            // The peer is gone or paused, which heartbeats find.
            return;
        }
        if train.echoes < TRAIN_PROBES {
            self.watched_until = now + WATCH_FOR;
        }

        // A policer passes the head of a train at full speed, and drops the rest.
        let is_truncated: bool = 4 * train.echoes < 3 * TRAIN_PROBES;
        let took: Duration = match is_truncated {
            true => TRAIN_TIMEOUT,
            false => {
                (train.last_echo - train.sent).saturating_sub(self.rtt_min.unwrap_or_default())
            }
        };
        let bits = u128::from(train.echoes) * PROBE_BYTES as u128 * 8;
        let mbit: u32 = (bits / took.as_micros().max(1)).try_into().unwrap_or(u32::MAX);
        self.sample.speed_mbit = self.sample.speed_mbit.max(Some(mbit));

        let is_slow: bool = mbit < LinkSample::SLOW_MBIT;
        self.slow_trains = if is_slow { self.slow_trains.saturating_add(1) } else { 0 };
        if self.is_confirming() {
            self.next_train = train.sent + TRAIN_GAP_ALERT;
        }
    }

    /// What was measured since the last call, if anything.
    pub fn take_sample(&mut self) -> Option<LinkSample> {
        Some(std::mem::take(&mut self.sample)).filter(|sample| *sample != LinkSample::default())
    }
}

#[cfg(test)]
mod tests;
