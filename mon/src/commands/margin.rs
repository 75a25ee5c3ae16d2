//! What the failure of one more host would cost.

use super::QuorumView;
use crate::service::Service;
use std::collections::BTreeMap;

/// One line for `status`.
pub(super) fn next_failure(state: &Service, view: &QuorumView) -> String {
    let map = &state.osdmap;
    let mut stopped_by: BTreeMap<&str, usize> = BTreeMap::new();
    let mut stopped = 0;
    for pg in map.pgs() {
        let (Some(place), Some(pool)) = (map.pg(pg), map.pool(pg.pool)) else { continue };
        let mut on_host: BTreeMap<&str, usize> = BTreeMap::new();
        for info in place.acting.iter().filter_map(|&id| map.osd(id)) {
            *on_host.entry(&info.host).or_default() += 1;
        }
        let Some(spare) = place.acting.len().checked_sub(pool.min_size as usize) else {
            stopped += 1;
            continue;
        };
        for (host, _) in on_host.into_iter().filter(|&(_, replicas)| replicas > spare) {
            *stopped_by.entry(host).or_default() += 1;
        }
    }
    let mut costs = Vec::new();
    if stopped > 0 {
        costs.push(format!("{stopped} PGs have too few OSDs already"));
    }
    if let Some((host, count)) = stopped_by.into_iter().max_by_key(|&(_, count)| count) {
        costs.push(format!("losing host {host} would stop {count} PGs"));
    }
    let voters = state.monmap.mons.len() - view.learners.len();
    if view.in_quorum.len() <= voters / 2 + 1 {
        costs.push(format!("losing mon.{} would end the quorum", view.in_quorum.join(" or mon.")));
    }
    if costs.is_empty() { "any one more host may fail".into() } else { costs.join("; ") }
}
