//! Leaves gaps between the requests of busy tenants, on a host that is short of CPU.
//!
//! There, a quiet tenant's request waits for other OSDs and for clients, which no bound on this
//! OSD's own requests prevents. The gaps cost most of the busy tenants' throughput, so only a tenant
//! that sends one request after the other gets them.
//!
//! Pacing is on while two things hold. The daemon has lately reported a shortage of CPU, and a
//! quiet tenant has *credit*, which its requests earn and time uses up. The longer the busy
//! tenants' requests have waited, the less pacing holds them back:
//!
//! ```text
//!  0 s ---- full gaps ---- 2 s ---- shrinking gaps ---- 4 s ---- no gaps, rising depth ---->
//! ```

use nacre_types::Instant;
use std::time::Duration;

/// A shortage of CPU counts for this long, because the gaps themselves hide it.
const SHORTAGE_LASTS: Duration = Duration::from_secs(1);
/// A quiet request earns its tenant this many times its own duration, up to a maximum. So a tenant
/// keeps its credit only while it has a request here for a sixteenth of the time.
const EARNED_TIMES: u32 = 16;
const EARNED_MAX: Duration = Duration::from_millis(25);
/// Gaps are left while a tenant has this much credit. That is more than one request earns.
const CREDIT_MIN: Duration = Duration::from_millis(40);
/// Gaps end soon after a tenant falls silent.
const CREDIT_MAX: Duration = Duration::from_millis(250);
/// Gaps shrink once requests take this long, and end at twice that, before any counts as slow.
const DELAY_LONG: Duration = Duration::from_secs(2);
/// Each such further delay lets one more request run.
const DELAY_STEP: Duration = Duration::from_millis(20);
const GAP_MAX: Duration = Duration::from_millis(50);

#[derive(Debug, Default)]
pub(super) struct Pacing {
    /// Until when the host counts as short of CPU.
    short_until: Instant,
    /// Until when some tenant has enough credit.
    wanted_until: Instant,
    /// The end of the last gap.
    pub resumes: Instant,
    extra_depth: u64,
}

impl Pacing {
    pub fn note_shortage(&mut self, now: Instant) {
        self.short_until = now + SHORTAGE_LASTS;
    }

    pub fn is_on(&self, now: Instant) -> bool {
        now < self.short_until.min(self.wanted_until)
    }

    pub fn depth(&self, now: Instant) -> u64 {
        if now < self.resumes { 0 } else { 1 + self.extra_depth }
    }

    /// A quiet tenant's request has ended. Its credit is the time that is left until `credit_end`.
    pub fn earn(&mut self, now: Instant, took: Duration, credit_end: &mut Instant) {
        let credit = (credit_end.since(now) + EARNED_MAX.min(took * EARNED_TIMES)).min(CREDIT_MAX);
        *credit_end = now + credit;
        self.wanted_until = self.wanted_until.max(now + credit.saturating_sub(CREDIT_MIN));
    }

    /// A busy tenant's request has ended, which had arrived at `received`.
    pub fn leave_gap(&mut self, now: Instant, wanted: Duration, received: Instant) {
        let delay = now.since(received);
        let room = (2 * DELAY_LONG).saturating_sub(delay).min(DELAY_LONG);
        let gap = wanted.min(GAP_MAX) * room.as_millis() as u32 / DELAY_LONG.as_millis() as u32;
        self.resumes = now + gap;

        let excess = delay.saturating_sub(2 * DELAY_LONG);
        self.extra_depth = (excess.as_millis() / DELAY_STEP.as_millis()) as u64;
    }
}
