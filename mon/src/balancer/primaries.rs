//! Orders the planned members. Only PGs that move anyway get another primary.

use super::model::Pg;
use nacre_types::{OsdId, PgId};
use std::collections::BTreeMap;

/// By how many PGs two OSDs must differ before one becomes primary in place of the other.
const DIFFERENCE_MIN: f64 = 1.5;

fn same_osds(a: &[OsdId], b: &[OsdId]) -> bool {
    a.len() == b.len() && a.iter().all(|osd| b.contains(osd))
}

/// `pgs` are sorted by pool.
pub(super) fn order(pgs: &mut [Pg], crush: &mut impl FnMut(PgId) -> Vec<OsdId>) {
    for pool in pgs.chunk_by_mut(|a, b| a.id.pool == b.id.pool) {
        let open: Vec<usize> =
            (0..pool.len()).filter(|&at| !reuse_order(&mut pool[at], crush)).collect();
        if open.is_empty() {
            continue;
        }
        // An OSD should be the primary of one in `size` of its PGs.
        let mut surplus: BTreeMap<OsdId, f64> = BTreeMap::new();
        for pg in &*pool {
            for (at, &osd) in pg.members.iter().enumerate() {
                *surplus.entry(osd).or_default() +=
                    f64::from(at == 0) - 1.0 / pg.members.len() as f64;
            }
        }
        for at in open {
            let members = &mut pool[at].members;
            let of = |at: usize| surplus[&members[at]];
            let least = (0..members.len()).min_by(|&a, &b| of(a).total_cmp(&of(b)));
            if let Some(least) = least.filter(|&least| of(0) - of(least) > DIFFERENCE_MIN) {
                *surplus.entry(members[0]).or_default() -= 1.0;
                *surplus.entry(members[least]).or_default() += 1.0;
                members.swap(0, least);
            }
        }
    }
}

/// Takes the wanted order, the present one, or CRUSH's, which needs no upmap. False if none fits.
fn reuse_order(pg: &mut Pg, crush: &mut impl FnMut(PgId) -> Vec<OsdId>) -> bool {
    let fits = |order: &Vec<OsdId>| same_osds(order, &pg.members);
    let known = [&pg.wanted, &pg.present].into_iter().find(|order| fits(order)).cloned();
    let Some(order) = known.or_else(|| Some(crush(pg.id)).filter(fits)) else { return false };
    pg.members = order;
    true
}
