//! The pressure on a coded PG over the last minute or so, without the bursts of its own jobs.

use nacre_types::Instant;
use std::time::Duration;

/// The trend moves by one permille in this time. A burst of jobs lasts about a second.
const STEP: Duration = Duration::from_millis(100);
/// After a time without turns, one sample may show a burst, so it raises the trend by no more.
const RISE_MAX: u32 = 10;

#[derive(Debug, Default)]
pub(crate) struct Trend {
    pub permille: u32,
    moved_at: Instant,
}

impl Trend {
    /// Moves towards the present pressure, as far as the time since the last move allows.
    pub fn follow(&mut self, now: Instant, permille: u32) {
        let steps = (now.since(self.moved_at).as_millis() / STEP.as_millis()).min(1000) as u32;
        if steps > 0 {
            let lowest = self.permille.saturating_sub(steps);
            self.permille = permille.clamp(lowest, self.permille + steps.min(RISE_MAX));
            self.moved_at = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_hardly_moves_it_and_a_lasting_change_does() {
        let (mut trend, mut now) = (Trend::default(), Instant::ZERO);
        let mut follow = |seconds: u32, permille| {
            for _ in 0..seconds * 100 {
                now = now + STEP / 10;
                trend.follow(now, permille);
            }
            trend.permille
        };
        let steps = [follow(60, 500), follow(1, 810), follow(2, 500), follow(60, 0)];
        assert_eq!(steps, [500, 510, 500, 0]);

        trend.follow(now + STEP * 1000, 810);
        assert_eq!(trend.permille, RISE_MAX);
    }
}
