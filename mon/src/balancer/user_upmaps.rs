//! Keeps an administrator's upmaps apart from the planner's, which share a table in the osdmap.

use super::records::UserUpmap;
use super::rule::Rule;
use crate::draft::Draft;
use crate::service::Service;
use nacre_types::{Feature, OsdId, PgId};
use std::collections::{BTreeMap, BTreeSet};

/// Whether the PG's upmap, if it has one, is an administrator's.
pub(crate) fn is_users(draft: &Draft<'_>, pg: PgId) -> bool {
    !draft.state.osdmap.has(Feature::Balancer) || draft.record::<UserUpmap>(pg.as_u64()).is_some()
}

/// Records that an administrator sets or removes the PG's upmap.
pub(crate) fn mark(draft: &mut Draft<'_>, pg: PgId, is_set: bool) {
    if draft.has(Feature::Balancer) {
        draft.set_record(pg.as_u64(), is_set.then_some(UserUpmap {}));
    }
}

/// When the cluster leaves level 1, all its upmaps are an administrator's.
pub(super) fn adopt(draft: &mut Draft<'_>) {
    let Ok(next) = draft.state.osdmap.apply(&draft.step) else { return };
    next.pg_upmap().keys().for_each(|&pg| mark(draft, pg, true));
}

/// Sets a PG's upmap items. An upmap hides them, so they are also applied to the planner's upmap.
pub(crate) fn set_items(draft: &mut Draft<'_>, pg: PgId, items: Vec<(OsdId, OsdId)>) {
    let (map, step) = (&draft.state.osdmap, &draft.step);
    let upmap = step.pg_upmap.get(&pg).or(map.pg_upmap().get(&pg));
    if let Some(mut members) = upmap.filter(|_| !is_users(draft, pg)).cloned() {
        let old = step.pg_upmap_items.get(&pg).or(map.pg_upmap_items().get(&pg));
        let undone = old.into_iter().flatten().rev().map(|&(from, to)| (to, from));
        substitute(draft, &mut members, undone.chain(items.iter().copied()));
        draft.step.pg_upmap.insert(pg, members);
    }
    draft.step.pg_upmap_items.insert(pg, items);
}

/// Applies upmap items as placement does.
pub(super) fn substitute(
    draft: &Draft<'_>,
    members: &mut [OsdId],
    items: impl Iterator<Item = (OsdId, OsdId)>,
) {
    for (from, to) in items {
        if draft.osd(to).is_some_and(|info| info.is_in()) && !members.contains(&to) {
            members.iter_mut().filter(|osd| **osd == from).for_each(|osd| *osd = to);
        }
    }
}

/// The PGs that an administrator has placed against their pool's rule or size.
pub(crate) fn violations(state: &Service) -> BTreeSet<PgId> {
    let map = &state.osdmap;
    let is_users = |pg: &&PgId| {
        !map.has(Feature::Balancer) || state.movement.get::<UserUpmap>(pg.as_u64()).is_some()
    };
    let (mut rules, disks) = (BTreeMap::new(), state.movement.all().collect());
    let violates = |pg: &PgId| {
        let rule =
            rules.entry(pg.pool).or_insert_with(|| Rule::of(map, map.pool(pg.pool)?, &disks));
        let members = map.pg_members(*pg);
        rule.as_ref().is_some_and(|rule| members.len() < rule.width || !rule.allows(members))
    };
    let placed = map.pg_upmap().keys().filter(is_users).chain(map.pg_upmap_items().keys());
    placed.copied().filter(violates).collect()
}
