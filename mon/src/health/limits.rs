//! Fixed limits that are 80 % used.

use super::{Found, codes, plural};
use crate::commands::auth::{AUTHMAP_BYTES_MAX, ENTITIES_MAX};
use crate::commands::pool::POOLS_MAX;
use crate::service::catalogue::{CATALOGUE_BYTES_MAX, OPEN_MAX, SUBVOLUMES_MAX};
use crate::service::{Service, longest_down};
use nacre_admin::text::printable;
use nacre_maps::{LISTED_SNAPS_MAX, OWNED_SNAPS_MAX, SNAP_OWNERS_MAX};
use nacre_types::NAMESPACE_BYTES_MAX;

const WARN_PERCENT: usize = 80;
const MUTE_STEP_PERCENT: usize = 5;

pub(super) fn tables(state: &Service, found: &mut Found) {
    let (mut items, mut extent) = (Vec::new(), 0);
    let mut check = |used: usize, most: usize, what: &dyn Fn() -> String| {
        if used * 100 >= most * WARN_PERCENT {
            items.push(format!("{used} of {most} {}", what()));
            extent += used * 100 / most / MUTE_STEP_PERCENT;
        }
    };
    check(state.auth.entities.len(), ENTITIES_MAX, &|| "entities".into());
    check(state.auth.encode().len(), AUTHMAP_BYTES_MAX, &|| "bytes of entities and caps".into());
    check(state.osdmap.pools().count(), POOLS_MAX, &|| "pools".into());
    check(state.catalogue.subvolumes().count(), SUBVOLUMES_MAX, &|| "subvolumes".into());
    check(state.fsmap.open_subvolumes(), OPEN_MAX, &|| "open subvolumes".into());
    check(state.catalogue.bytes(), CATALOGUE_BYTES_MAX, &|| {
        "bytes of subvolume and snapshot records".into()
    });
    for (_, pool) in state.osdmap.pools() {
        let (name, counts) = (&pool.name, || pool.snap_counts());
        check(counts().count(), SNAP_OWNERS_MAX, &|| {
            format!("namespaces with snapshots in pool '{name}'")
        });
        let listed = counts().map(|(_, count)| count).sum();
        check(listed, LISTED_SNAPS_MAX, &|| {
            format!("snapshots in the namespaces of pool '{name}'")
        });
        for (namespace, count) in counts() {
            let what =
                || format!("snapshots in '{name}/{}'", printable(namespace, NAMESPACE_BYTES_MAX));
            check(count, OWNED_SNAPS_MAX, &what);
        }
    }
    if !items.is_empty() {
        let count = plural(items.len(), "limit is", "limits are");
        found.add(&codes::LIMIT_NEAR_FULL, format!("{count} nearly reached"), items);
        found.set_extent(extent as u64);
    }
}

pub(super) fn osdmaps(state: &Service, found: &mut Found) {
    // Once the maps of an OSD are gone, nothing more is lost by waiting.
    let Some((since, id)) = longest_down(&state.osdmap, state.history.oldest()) else { return };
    let percent = state.history.held_percent(since);
    if percent >= WARN_PERCENT {
        let summary =
            format!("the osdmaps kept for OSDs that are down are at {percent} % of their limit");
        let item = format!("{id} has been down since epoch {since}");
        found.add(&codes::OSDMAP_HISTORY_NEAR_FULL, summary, vec![item]);
        found.set_extent((percent / MUTE_STEP_PERCENT) as u64);
    }
}
