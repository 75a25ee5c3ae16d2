//! Warns before the blocklist is so full that takeovers and evictions fail.

use super::{Found, codes};
use crate::commands::fence::{BLOCKLIST_MAX, RUNS_MAX};
use crate::service::Service;
use nacre_types::EntityName;
use std::collections::BTreeMap;

pub(super) fn blocklist(state: &Service, found: &mut Found) {
    let fences = state.osdmap.blocklist();
    let mut counts: BTreeMap<(&EntityName, &str), usize> = BTreeMap::new();
    for fence in fences.keys() {
        let kind = if fence.series.is_some() { "images" } else { "instances" };
        *counts.entry((&fence.entity, kind)).or_default() += 1;
    }
    let mut items: Vec<String> = counts
        .into_iter()
        .filter(|(_, count)| *count >= RUNS_MAX / 2)
        .map(|((entity, kind), count)| {
            format!("{entity} has {count} fences of {kind}; the limit is {RUNS_MAX}")
        })
        .collect();
    if fences.len() >= BLOCKLIST_MAX / 2 {
        let count = fences.len();
        items.push(format!("the blocklist has {count} entries; the limit is {BLOCKLIST_MAX}"));
    }
    if !items.is_empty() {
        found.add(
            &codes::BLOCKLIST_NEAR_FULL,
            "the blocklist is filling up: at its limit, takeovers and evictions fail".into(),
            items,
        );
        found.set_extent((fences.len() * 10 / RUNS_MAX) as u64);
    }
}
