//! Tells the daemon when to run snapshot schedules.

use super::Mon;
use nacre_types::EntityName;
use std::collections::BTreeSet;

impl Mon {
    /// The entities that own a schedule that is due. Empty unless this monitor leads.
    pub fn due_schedule_owners(&self, wall_ms: u64) -> BTreeSet<EntityName> {
        let due = self.service.support.schedules.values().filter(|schedule| {
            self.is_leader()
                && schedule.is_due(wall_ms)
                && !schedule.has_just_failed(wall_ms)
                && schedule.owner_may_run(&self.service.auth)
        });
        due.filter_map(|schedule| schedule.owner.parse().ok()).collect()
    }
}
