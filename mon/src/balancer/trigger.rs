//! Which changes need a plan. Most epochs, such as those of an OSD's restart, need none.

use super::records::{Displaced, Drain, Hold, Off, Reweighted};
use crate::draft::Draft;
use nacre_maps::{OsdInfo, Pool};
use nacre_types::{Feature, OsdId};

/// Why the planner runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Trigger {
    /// Weights, the hierarchy, a rule, a pool's size or a drain have changed.
    Layout,
    /// A new pool or an administrator's upmap: other PGs keep their targets.
    Local,
    /// The draft names the targets.
    Restore,
    /// Time has passed.
    Review,
}

impl Trigger {
    pub fn of(draft: &Draft<'_>) -> Option<Trigger> {
        let (map, step) = (&draft.state.osdmap, &draft.step);
        if !map.has(Feature::Balancer) {
            return None;
        }
        if draft.targets.is_some() {
            return Some(Trigger::Restore);
        }
        let shape = |pool: &Pool| (pool.size, pool.rule, pool.pgp_num);
        let changes_layout = step.crush.is_some()
            || step.osds.keys().any(|&osd| changes_osd(draft, osd))
            || changed_pools(draft).any(|(old, new)| shape(old) != shape(new))
            || draft.changed_records::<Drain>().next().is_some()
            || draft.changed_records::<Hold>().next().is_some()
            || draft.changed_records::<Off>().any(|key| draft.record::<Off>(key).is_none());
        if changes_layout {
            return Some(Trigger::Layout);
        }
        let mut upmaps = step.pg_upmap.keys().chain(step.pg_upmap_items.keys());
        let is_local = upmaps.any(|&pg| map.pg_exists(pg))
            || step.pools.keys().any(|&id| map.pool(id).is_none());
        is_local.then_some(Trigger::Local)
    }
}

/// Whether its weight changes, or it boots and is owed data.
fn changes_osd(draft: &Draft<'_>, osd: OsdId) -> bool {
    let (map, new) = (&draft.state.osdmap, draft.osd(osd));
    let weight = |info: Option<&OsdInfo>| info.map_or(0, |info| info.weight);
    let is_owed = || {
        draft.record::<Reweighted>(osd.0.into()).is_some()
            || draft.state.movement.all::<Displaced>().any(|(_, one)| one.absent.contains(&osd.0))
    };
    let boots = !map.is_up(osd) && new.is_some_and(|info| info.up && info.is_in());
    weight(map.osd(osd)) != weight(new) || (boots && is_owed())
}

fn changed_pools<'a>(draft: &'a Draft<'_>) -> impl Iterator<Item = (&'a Pool, &'a Pool)> {
    draft.step.pools.iter().filter_map(|(&id, new)| draft.state.osdmap.pool(id).zip(new.as_ref()))
}

/// Whether the draft splits PGs.
pub(super) fn splits(draft: &Draft<'_>) -> bool {
    changed_pools(draft).any(|(old, new)| old.pg_num != new.pg_num)
}
