//! Whether the data of lost OSDs would fit on the others, below the backfillfull ratio.

use super::Usage;
use super::rule::Rule;
use crate::leader::Memory;
use crate::placement::osds_of_rule;
use crate::service::Service;
use nacre_admin::text::human_bytes;
use nacre_maps::OsdMap;
use nacre_types::{Instant, OsdId, PgId, PoolId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// One host and its disks are judged in each period, which bounds the leader's work.
const PERIOD: Duration = Duration::from_secs(1);

/// Where a pool's replicas can go.
struct Targets {
    rule: Option<Rule>,
    osds: Vec<OsdId>,
}

fn targets(state: &Service) -> BTreeMap<(u32, u32), Targets> {
    let (map, disks, mut all) = (&state.osdmap, state.movement.all().collect(), BTreeMap::new());
    for (_, pool) in map.pools() {
        all.entry((pool.rule, pool.size)).or_insert_with(|| {
            let rule = Rule::of(map, pool, &disks);
            let mut osds = Vec::from_iter(osds_of_rule(map.crush(), pool.rule));
            osds.retain(|&id| {
                map.is_in(id) && rule.as_ref().is_none_or(|it| it.leaf(id).is_some())
            });
            Targets { rule, osds }
        });
    }
    all
}

/// The running OSDs with a weight that no pool can use. There are none while there is no pool.
pub(crate) fn unused_osds(map: &OsdMap) -> Vec<OsdId> {
    let mut unused = BTreeSet::from_iter(map.osds().map(|(id, _)| id));
    unused.retain(|&id| map.is_up(id) && map.is_in(id) && map.pools().next().is_some());
    map.pgs().flat_map(|pg| map.pg_members(pg)).for_each(|osd| _ = unused.remove(osd));
    for (_, pool) in map.pools() {
        if unused.is_empty() {
            break;
        }
        match Rule::of(map, pool, &BTreeMap::new()) {
            Some(rule) => unused.retain(|&id| rule.leaf(id).is_none()),
            None => unused = &unused - &osds_of_rule(map.crush(), pool.rule),
        }
    }
    unused.into_iter().filter(|&id| crate::placement::weight(map.crush(), id) > 0.0).collect()
}

pub(crate) struct Headroom<'a> {
    map: &'a OsdMap,
    targets: BTreeMap<(u32, u32), Targets>,
    /// What each OSD that has reported can take, after the replicas that are on their way to it.
    rooms: BTreeMap<OsdId, f64>,
    /// Each OSD's PGs that have data, with its size.
    replicas: BTreeMap<OsdId, Vec<(u64, PgId)>>,
}

impl<'a> Headroom<'a> {
    pub fn new(state: &'a Service, memory: &Memory, now: Instant) -> Headroom<'a> {
        let map = &state.osdmap;
        let (usage, limit) = (Usage::new(map, memory, now), map.ratios().backfillfull_permille);
        let room = |id| {
            Some((id, if usage.is_index_full(map, id) { 0.0 } else { usage.room(id, limit)? }))
        };
        let mut rooms = BTreeMap::from_iter(map.osds().filter_map(|(id, _)| room(id)));
        let mut replicas = BTreeMap::<OsdId, Vec<_>>::new();
        for (bytes, pg) in map.pgs().map(|pg| (usage.bytes(pg), pg)).filter(|it| it.0 > 0) {
            for osd in map.pg_members(pg) {
                replicas.entry(*osd).or_default().push((bytes, pg));
                let has =
                    memory.osds.get(osd).and_then(|it| it.stats.replica_bytes.get(&pg.as_u64()));
                let is_new = memory.pgs.get(&pg).is_some_and(|it| !it.stat.up.contains(&osd.0));
                let has = has.or((is_new && map.is_up(*osd)).then_some(&0));
                if let (Some(room), Some(&has)) = (rooms.get_mut(osd), has) {
                    *room -= bytes.saturating_sub(has) as f64;
                }
            }
        }
        Headroom { map, targets: targets(state), rooms, replicas }
    }

    /// The bytes that would find no room without these OSDs, and one of their pools. A replica for
    /// which the rule has no other place at all is not rebuilt, and does not count.
    pub fn shortfall(&self, lost: &[OsdId]) -> Option<(u64, PoolId)> {
        let replicas = lost.iter().filter_map(|osd| self.replicas.get(osd)).flatten();
        let mut replicas = Vec::from_iter(replicas.copied());
        let total: f64 = replicas.iter().map(|(bytes, _)| *bytes as f64).sum();
        if self.rooms.values().all(|room| *room >= total) {
            return None;
        }
        replicas.sort_unstable_by(|a, b| b.cmp(a));
        let (mut rooms, mut short) = (self.rooms.clone(), None::<(u64, PoolId)>);
        let host = |osd: &OsdId| self.map.osd(*osd).map(|info| &info.host);

        // A PG can lose several members with one host, and each needs a place of its own.
        let mut placed = BTreeMap::<PgId, Vec<OsdId>>::new();
        for (bytes, pg) in replicas {
            let Some(pool) = self.map.pool(pg.pool) else { continue };
            let Targets { rule, osds } = &self.targets[&(pool.rule, pool.size)];
            let mut members = self.map.pg_members(pg).to_vec();
            members.retain(|osd| !lost.contains(osd));
            members.extend(placed.get(&pg).into_iter().flatten());
            let is_allowed = |osd: &&OsdId| match rule {
                _ if lost.contains(osd) => false,
                Some(rule) => rule.admits(&members, None, **osd),
                None => members.iter().all(|member| host(member) != host(osd)),
            };
            let allowed =
                osds.iter().filter(is_allowed).filter_map(|id| Some((*id, *rooms.get(id)?)));
            let roomiest = allowed.max_by(|a, b| a.1.total_cmp(&b.1));
            placed.entry(pg).or_default().extend(roomiest.map(|(osd, _)| osd));
            match roomiest {
                Some((osd, room)) if room >= bytes as f64 => {
                    _ = rooms.insert(osd, room - bytes as f64)
                }
                Some(_) => {
                    short = Some((bytes.saturating_add(short.map_or(0, |it| it.0)), pg.pool))
                }
                None => {}
            }
        }
        short
    }
}

/// The losses that could not be repaired, as of each host's last turn.
#[derive(Clone, Default)]
pub(crate) struct Risks {
    by_host: BTreeMap<String, Vec<String>>,
    turn: usize,
    due: Instant,
}

impl Risks {
    pub fn lines(&self) -> Vec<String> {
        self.by_host.values().flatten().cloned().collect()
    }

    pub fn review(state: &Service, memory: &mut Memory, now: Instant) {
        if now < memory.risks.due {
            return;
        }
        let (map, mut hosts) = (&state.osdmap, BTreeMap::<&str, Vec<OsdId>>::new());
        for (id, info) in map.osds().filter(|(_, info)| info.is_in()) {
            hosts.entry(&info.host).or_default().push(id);
        }
        let (headroom, risks) = (Headroom::new(state, memory, now), &mut memory.risks);
        (risks.due, risks.turn) = (now + PERIOD, (risks.turn + 1) % hosts.len().max(1));
        risks.by_host.retain(|host, _| hosts.contains_key(host.as_str()));
        let Some((host, osds)) = hosts.into_iter().nth(risks.turn) else { return };
        let line = |what: String, lost: &[OsdId]| {
            let (bytes, pool) = headroom.shortfall(lost)?;
            let (bytes, pool) = (human_bytes(bytes), &map.pool(pool)?.name);
            let is_down = lost.iter().all(|&osd| !map.is_up(osd));
            let state = if is_down { "is down, and is not" } else { "could not be" };
            Some(format!(
                "{what} {state} rebuilt: there is no room for {bytes}, such as of pool '{pool}'"
            ))
        };
        let of_disk = |&osd: &OsdId| {
            let mut disk = osds.clone();
            disk.retain(|&other| other == osd || map.is_same_disk(osd, other));
            line(osd.to_string(), &disk).filter(|_| osds.len() > 1)
        };
        let lines =
            line(format!("host {host}"), &osds).into_iter().chain(osds.iter().filter_map(of_disk));
        risks.by_host.insert(host.into(), lines.collect());
    }
}
