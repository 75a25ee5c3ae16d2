//! Judges the sending direction of a connection, which can fail while the peer is still heard.

use quinn::ConnectionStats;
use std::time::Duration;

/// Loss is measured over this many looks.
const WINDOW_LOOKS: u32 = 6;
/// A window is lossy with so many lost packets, if those are a third of all.
const LOST_MIN: u64 = 8;
/// They must be spread over so many looks. What a paused peer has dropped shows in one.
const LOSSY_LOOKS_MIN: u32 = 3;
/// The losses of a train of probes show within this many looks.
const TRAIN_LOOKS: u32 = 2;

#[derive(Clone, Copy, Default)]
pub(super) struct Path {
    /// Every acknowledgement changes the round-trip time.
    rtt: Duration,
    frames: u64,
    /// The looks for which frames have waited for any acknowledgement.
    pub unacknowledged_looks: u32,
    looks: u32,
    /// The sent and lost packets when the window began.
    packets: (u64, u64),
    /// The same at the last look.
    sent: u64,
    lost: u64,
    excused_looks: u32,
    lossy_looks: u32,
    lossy_windows: u32,
}

impl Path {
    pub fn look(mut self, stats: &ConnectionStats) -> Path {
        // A sender whose window is full sends only probes.
        let frames = stats.frame_tx.stream + stats.frame_tx.ping + stats.frame_tx.immediate_ack;
        if stats.path.rtt != self.rtt {
            (self.rtt, self.frames) = (stats.path.rtt, frames);
            self.unacknowledged_looks = 0;
        } else if frames > self.frames {
            self.unacknowledged_looks += 1;
        }

        let packets = (stats.path.sent_packets, stats.path.lost_packets);
        let sent_before: u64 = std::mem::replace(&mut self.sent, packets.0);
        if self.excused_looks > 0 {
            self.excused_looks -= 1;
            self.packets.0 += packets.0 - sent_before;
            self.packets.1 += packets.1 - std::mem::replace(&mut self.lost, packets.1);
            return self;
        }

        self.looks = (self.looks + 1) % WINDOW_LOOKS;
        let (sent, lost) = (packets.0 - self.packets.0, packets.1 - self.packets.1);
        self.lossy_looks += u32::from(std::mem::replace(&mut self.lost, packets.1) < packets.1);
        if self.looks == 0 {
            let is_spread = std::mem::take(&mut self.lossy_looks) >= LOSSY_LOOKS_MIN;
            let is_lossy = is_spread && lost >= LOST_MIN && 3 * lost >= sent;
            self.lossy_windows = if is_lossy { self.lossy_windows + 1 } else { 0 };
            self.packets = packets;
        }
        self
    }

    /// Leaves the next looks out of the count of losses. A slow link with a short queue drops most
    /// of a train, and must not be taken for cut because of that.
    pub fn excuse_train(self) -> Path {
        Path { excused_looks: TRAIN_LOOKS, ..self }
    }

    /// All packets that were found lost until the last look.
    pub fn lost_packets(&self) -> u64 {
        self.lost
    }

    pub fn is_lossy(&self) -> bool {
        self.lossy_windows >= 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lasting_heavy_loss_counts() {
        let is_ever_lossy = |lost: &dyn Fn(u32) -> u64| {
            let (mut path, mut stats) = (Path::default(), ConnectionStats::default());
            (0..60).any(|look| {
                stats.path.sent_packets += 20;
                stats.path.lost_packets += lost(look);
                path = path.look(&stats);
                path.is_lossy()
            })
        };
        assert!(is_ever_lossy(&|_| 8));
        assert!(!is_ever_lossy(&|_| 2));
        assert!(!is_ever_lossy(&|look| if look % 3 == 0 { 150 } else { 0 }));
    }

    #[test]
    fn what_a_train_of_probes_loses_does_not_count() {
        let (mut path, mut stats) = (Path::default(), ConnectionStats::default());
        for look in 0..90 {
            if look % 3 == 0 {
                path = path.excuse_train();
            }
            stats.path.sent_packets += if look % 3 == 2 { 20 } else { 60 };
            stats.path.lost_packets += if look % 3 == 2 { 1 } else { 50 };
            path = path.look(&stats);
            assert!(!path.is_lossy());
        }
    }
}
