//! When a PG's next scrub is due, by the OSD's settings and its pool's.

use crate::pg::{Pg, PgContext};
use nacre_maps::Flag;
use std::time::Duration;

impl Pg {
    /// The scrub to begin now, if any: whether it is deep, and whether it repairs.
    pub(super) fn due(&mut self, ctx: &mut PgContext<'_>) -> Option<(bool, bool)> {
        if let Some(asked) = self.scrub.asked() {
            return Some(asked);
        }
        let (history, pool) = (&self.info.history, ctx.map.pool(self.id.pool)?);
        let millis = |option: &str, default: Duration| {
            let seconds = pool.seconds_option(option);
            seconds.map_or(default.as_millis() as u64, |seconds| seconds * 1000)
        };
        let tunables = &ctx.config.tunables;
        let interval = millis("scrub_min_interval", tunables.scrub_interval);
        let deep_interval = millis("deep_scrub_interval", tunables.deep_scrub_interval);
        let longest = millis("scrub_max_interval", Duration::from_millis(2 * interval));
        if interval == 0 {
            return None;
        }
        let spread = ctx.rng.below(interval);
        let due = self.scrub.due_ms((interval, longest), || match history.last_scrub_ms {
            0 => ctx.wall_ms + spread.min(longest),
            last => last + (interval + spread / 2).min(longest),
        });
        let is_off = |flag: Flag| ctx.map.flags().contains(flag) || pool.has_option(flag.as_str());
        // Only a deep scrub can find that its errors are gone.
        let is_deep_due = ctx.wall_ms > history.last_deep_scrub_ms + deep_interval
            || history.deep_scrub_errors > 0;
        let deep = deep_interval > 0
            && is_deep_due
            && !is_off(Flag::NoDeepScrub)
            && history.last_scrub_ms > 0;
        (ctx.wall_ms >= due && !is_off(Flag::NoScrub)).then_some((deep, false))
    }
}
