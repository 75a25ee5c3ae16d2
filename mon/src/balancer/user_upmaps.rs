//! Keeps an administrator's upmaps apart from the planner's, which share a table in the osdmap.

use super::records::UserUpmap;
use crate::draft::Draft;
use nacre_types::{Level, OsdId, PgId};

/// Whether the PG's upmap, if it has one, is an administrator's.
pub(crate) fn is_users(draft: &Draft<'_>, pg: PgId) -> bool {
    draft.state.osdmap.level() == Level::FIRST || draft.record::<UserUpmap>(pg.as_u64()).is_some()
}

/// Records that an administrator sets or removes the PG's upmap.
pub(crate) fn mark(draft: &mut Draft<'_>, pg: PgId, is_set: bool) {
    if draft.flags().level() > Level::FIRST {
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
