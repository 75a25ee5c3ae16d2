//! When a PG's next scrub is due, by the OSD's settings and its pool's.

use crate::pg::{Pg, PgContext};
use nacre_maps::Flag;
use std::time::Duration;

const DAY_MS: u64 = 86_400_000;

impl Pg {
    /// Whether a scrub ignores pauses and permitted hours.
    pub(super) fn scrub_is_urgent(&self, ctx: &PgContext<'_>, deep: bool) -> bool {
        // Errors count only at the end of a scrub, and until then a bad replica may serve reads.
        let has_errors = self.scrub.has_uncounted_errors();
        self.scrub.is_ordered() || has_errors || self.scrub_is_overdue(ctx, deep)
    }

    /// Whether it is so late that rot could go unseen. That is shortly before health reports
    /// `PG_NOT_DEEP_SCRUBBED`.
    pub(crate) fn scrub_is_overdue(&self, ctx: &PgContext<'_>, deep: bool) -> bool {
        let Some(pool) = ctx.map.pool(self.id.pool) else { return false };
        let (history, tunables) = (&self.info.history, &ctx.config.tunables);
        let seconds = |option: &str, default: Duration| {
            pool.seconds_option(option).unwrap_or(default.as_secs())
        };
        let interval = seconds("deep_scrub_interval", tunables.deep_scrub_interval)
            .max(seconds("scrub_min_interval", tunables.scrub_interval));
        let last = if deep { history.last_deep_scrub_ms } else { history.last_scrub_ms };
        let age_ms =
            ctx.wall_ms.saturating_sub(last.max(pool.created_ms).max(ctx.map.created_ms()));
        age_ms > (2000 * interval).max(DAY_MS)
    }

    /// The scrub to begin now, if any: whether it is deep, and whether it repairs.
    pub(super) fn due(&mut self, ctx: &mut PgContext<'_>) -> Option<(bool, bool)> {
        let (history, pool) = (&self.info.history, ctx.map.pool(self.id.pool)?);
        let is_off = |flag: Flag| ctx.map.flags().contains(flag) || pool.has_option(flag.as_str());
        if let Some((deep, repair)) = self.scrub.asked() {
            // The flags also hold a scheduled scrub that was interrupted.
            let is_held = is_off(Flag::NoScrub) || deep && is_off(Flag::NoDeepScrub);
            if self.scrub.is_ordered() || !is_held {
                return Some((deep, repair));
            }
        }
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
        // Only a deep scrub can find that its errors are gone.
        let is_deep_due = ctx.wall_ms > history.last_deep_scrub_ms + deep_interval
            || history.deep_scrub_errors > 0;
        let deep = deep_interval > 0
            && is_deep_due
            // The shards of the last one are still being read, and a new one would start that over.
            && !self.coding.wants_deep_survey
            && !is_off(Flag::NoDeepScrub)
            && history.last_scrub_ms > 0;
        (ctx.wall_ms >= due && !is_off(Flag::NoScrub)).then_some((deep, false))
    }
}
