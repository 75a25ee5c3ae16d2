//! Why moves and drains cannot advance. A move that only waits for its turn has no obstacle.

use super::records::{Drain, Move};
use super::release::{has_room, restores_redundancy, room_limit, without};
use super::usage::{TOO_FULL, Usage};
use crate::service::Service;
use nacre_admin::balancer::Blocked;
use nacre_maps::OsdMap;
use nacre_types::{OsdId, PgId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    Down(OsdId),
    /// With the limit in permille.
    NoRoom(OsdId, u32),
    TooFull,
    ScrubErrors,
    NoSource,
    NoPlace(OsdId),
}

impl Obstacle {
    fn reason(self) -> String {
        match self {
            Obstacle::Down(osd) => format!("{osd} is down. Start it, or mark it out"),
            Obstacle::NoRoom(osd, permille) => format!(
                "{osd} or its index would be over {} % full. Add a disk, or delete data",
                f64::from(permille) / 10.0
            ),
            Obstacle::TooFull => "a destination is too full. Add a disk, or delete data".into(),
            Obstacle::ScrubErrors => "there are scrub errors. Run `nacre pg repair`".into(),
            Obstacle::NoSource => "no running OSD has all data. Run `nacre explain pg`".into(),
            Obstacle::NoPlace(osd) => format!(
                "the rule or your upmap allows no replacement for {osd}. Add an OSD in another \
                 failure domain, or remove the upmap"
            ),
        }
    }
}

fn of_move(map: &OsdMap, usage: &Usage<'_>, pg: PgId, queued: &Move) -> Option<Obstacle> {
    let (members, target) = (map.pg_members(pg), queued.target());
    let (leaving, joining) = (without(members, &target), without(&target, members));
    let is_urgent = restores_redundancy(map, queued.reason(), &leaving);
    let mut needed = joining.iter().chain(members.iter().filter(|_| !is_urgent));
    if let Some(&osd) = needed.find(|&&osd| !map.is_up(osd)) {
        return Some(Obstacle::Down(osd));
    }
    let (permille, bytes) = (room_limit(map, usage, queued.reason(), &leaving), usage.bytes(pg));
    let is_full = |&osd: &OsdId| has_room(map, usage, osd, permille, bytes as f64) == Some(false);
    if let Some(osd) = joining.into_iter().find(is_full) {
        return Some(Obstacle::NoRoom(osd, permille));
    }
    let has_errors = usage.stat(pg).is_some_and(|stat| stat.scrub_errors > 0);
    (has_errors && !is_urgent).then_some(Obstacle::ScrubErrors)
}

/// A member that is down, while an OSD that is leaving the PG serves it instead.
pub(crate) fn down_destination(map: &OsdMap, pg: PgId) -> Option<OsdId> {
    let members = map.pg_members(pg);
    let down = members.iter().copied().find(|&osd| !map.is_up(osd))?;
    let place = map.pg(pg)?;
    let is_copying = place.up.iter().any(|osd| !place.acting.contains(osd));
    (!is_copying && place.acting.iter().any(|osd| !members.contains(osd))).then_some(down)
}

/// Those of `pgs` that are blocked, grouped by their first obstacle.
pub(crate) fn blocked(
    state: &Service,
    usage: &Usage<'_>,
    pgs: impl Iterator<Item = PgId>,
) -> Vec<Blocked> {
    let map = &state.osdmap;
    let draining: BTreeSet<OsdId> =
        state.movement.all::<Drain>().map(|(id, _)| OsdId(id as u32)).collect();
    let obstacle = |pg: PgId| {
        if usage.is_in_state(pg, TOO_FULL) {
            return Some(Obstacle::TooFull);
        }
        let queued = state.movement.get::<Move>(pg.as_u64());
        let target = queued.as_ref().map(Move::target);
        let members = target.as_deref().unwrap_or(map.pg_members(pg));
        let stays = members.iter().copied().find(|osd| draining.contains(osd));
        // A PG that is being rebuilt on a draining OSD still advances.
        let stays = stays.filter(|_| !usage.is_in_state(pg, &["backfill", "recover"]));
        queued
            .and_then(|queued| of_move(map, usage, pg, &queued))
            .or_else(|| usage.lacks_source(map, pg).then_some(Obstacle::NoSource))
            .or_else(|| down_destination(map, pg).map(Obstacle::Down))
            .or(stays.map(Obstacle::NoPlace))
    };
    let mut groups: BTreeMap<Obstacle, Blocked> = BTreeMap::new();
    for (pg, obstacle) in pgs.filter_map(|pg| Some((pg, obstacle(pg)?))) {
        let first = || Blocked { pgs: 0, first_pg: pg.to_string(), reason: obstacle.reason() };
        groups.entry(obstacle).or_insert_with(first).pgs += 1;
    }
    groups.into_values().collect()
}
