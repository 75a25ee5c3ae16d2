//! OSDs: made, marked, removed, weighed; flags and ratios; how they are and lie.

use super::{Context, Done, Failure, fence, replace};
use crate::balancer::Drain;
use crate::draft::Draft;
use crate::placement;
use crate::service::Service;
use nacre_admin::Word;
use nacre_admin::osd::{
    Counts, Destroyable, Dump, Find, Fullness, Hierarchy, Ids, Instead, Item, Location, Lost, Map,
    New, Node, Osd, OsdSpace, Pinned, PrimaryAffinity, Registered, Reweight, Rm, Space, Stoppable,
};
use nacre_admin::space::FullOsdSpace;
use nacre_crush::CrushMap;
use nacre_maps::{
    AFFINITY_ONE, AuthEntry, Caps, Flag, OsdInfo, OsdMap, Ratios, WEIGHT_IN, WEIGHT_OUT,
    shared_disk,
};
use nacre_types::{EntityName, Epoch, Feature, OsdId, PgId};
use nacre_wire::ErrorCode;
use std::collections::BTreeSet;

const OSDS_MAX: usize = 10_000;

pub(super) fn no_osd(id: OsdId) -> Failure {
    Failure::not_found(format!("there is no {id}: `nacre osd tree` lists them"))
}

/// The OSDs that a command names; it must name some.
pub(super) fn named(ids: &[Word<OsdId>]) -> Result<Vec<OsdId>, Failure> {
    match ids {
        [] => Err(Failure::invalid("the argument 'ids' is missing")),
        ids => Ok(ids.iter().map(|id| id.0).collect()),
    }
}

pub(crate) fn new(draft: &mut Draft<'_>, order: &New) -> Result<Done<Registered>, Failure> {
    let uuid = &order.uuid;
    if uuid.is_empty()
        || uuid.len() > 64
        || !uuid.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    {
        return Err(Failure::invalid("a uuid has 1 to 64 letters, digits and '-'"));
    }
    if shared_disk(uuid).is_some() && !draft.has(Feature::SharedDisks) {
        return Err(Failure::invalid(
            "release 0.1.0 could put two replicas on a disk with several OSDs: run `nacre upgrade \
             finish` first",
        ));
    }
    // Asked twice for one disk, the answer is the same.
    if let Some((id, _)) = draft.osds().find(|(_, info)| info.uuid == *uuid) {
        return Ok(Done::new("").with(Registered { osdid: id.0 }));
    }
    let id = match &order.id {
        Some(id) => id.0,
        None => (0..).map(OsdId).find(|&id| draft.osd(id).is_none()).unwrap_or(OsdId(0)),
    };
    if id.0 > nacre_crush::DEVICE_ID_MAX {
        let text = format!("{id} is above the highest OSD number {}", nacre_crush::DEVICE_ID_MAX);
        return Err(Failure::invalid(text));
    }
    if draft.osd(id).is_some_and(replace::awaits_disk) {
        replace::assign(draft, id, uuid);
        return Ok(Done::new("").with(Registered { osdid: id.0 }));
    }
    if draft.osd(id).is_some() {
        let text = format!(
            "{id} exists with another disk: purge it first, or leave the number to the monitors"
        );
        return Err(Failure::new(ErrorCode::AlreadyExists, text));
    }
    if draft.osd_ids().len() >= OSDS_MAX {
        return Err(Failure::invalid(format!("there are {OSDS_MAX} OSDs already")));
    }
    let info = OsdInfo::new(uuid).created_in(draft.epoch());
    draft.step.osds.insert(id, Some(info));
    create_entity(draft, id);
    Ok(Done::new("").with(Registered { osdid: id.0 }))
}

/// Gives an OSD its entry in the authmap, unless it has one.
pub(crate) fn create_entity(draft: &mut Draft<'_>, id: OsdId) {
    let entity = EntityName::Osd(id);
    if draft.auth(&entity).is_none() {
        let read = "allow r".parse().expect("a built-in cap parses");
        let caps = [("mon".to_string(), read), ("osd".to_string(), Caps::all())].into();
        draft.set_auth(entity, Some(AuthEntry { caps, created_ms: draft.at_ms }));
    }
}

/// Runs `change` on each OSD named; all must exist.
fn each(
    draft: &mut Draft<'_>,
    ids: &[Word<OsdId>],
    mut change: impl FnMut(&mut Draft<'_>, OsdId),
) -> Result<String, Failure> {
    let osds = named(ids)?;
    if let Some(&missing) = osds.iter().find(|&&id| draft.osd(id).is_none()) {
        return Err(no_osd(missing));
    }
    osds.iter().for_each(|&id| change(draft, id));
    Ok(list(&osds))
}

pub(super) fn list(osds: &[OsdId]) -> String {
    osds.iter().map(OsdId::to_string).collect::<Vec<_>>().join(", ")
}

pub(super) fn mark_in(draft: &mut Draft<'_>, ids: &[Word<OsdId>]) -> Result<Done, Failure> {
    let names = each(draft, ids, |draft, id| {
        if draft.osd(id).is_some_and(|info| !info.is_in())
            && let Some(info) = draft.osd_mut(id)
        {
            info.weight =
                if info.weight_before_out == 0 { WEIGHT_IN } else { info.weight_before_out };
            info.auto_out = false;
        }
    })?;
    Ok(Done::new(format!("{names} in")))
}

pub(super) fn mark_out(draft: &mut Draft<'_>, ids: &[Word<OsdId>]) -> Result<Done, Failure> {
    let names = each(draft, ids, |draft, id| {
        if draft.osd(id).is_some_and(|info| info.is_in() || info.auto_out)
            && let Some(info) = draft.osd_mut(id)
        {
            if info.is_in() {
                info.weight_before_out = info.weight;
            }
            info.weight = WEIGHT_OUT;
            info.auto_out = false;
        }
    })?;
    let stay = draft.osds().filter(|(_, info)| info.is_in()).count();
    if let Some((_, pool)) = draft.pools().find(|(_, pool)| pool.size as usize > stay) {
        return Ok(Done::new(format!(
            "{names} out, but pool '{}' keeps {} replicas and only {stay} OSDs are in: its data has \
             nowhere to move until you add a disk",
            pool.name, pool.size
        )));
    }
    Ok(Done::new(format!("{names} out: data moves to the other OSDs")))
}

pub(crate) fn mark_down(draft: &mut Draft<'_>, ids: &[Word<OsdId>]) -> Result<Done, Failure> {
    let names = each(draft, ids, |draft, id| {
        let (epoch, at_ms) = (draft.epoch(), draft.at_ms);
        if draft.osd(id).is_some_and(|info| info.up)
            && let Some(info) = draft.osd_mut(id)
        {
            info.mark_down(epoch, at_ms);
        }
    })?;
    Ok(Done::new(format!("{names} down; one that still runs comes up again")))
}

pub(super) fn lost(draft: &mut Draft<'_>, order: &Lost) -> Result<Done, Failure> {
    let id = order.id.0;
    let info = draft.osd(id).ok_or_else(|| no_osd(id))?;
    if info.up {
        return Err(Failure::new(
            ErrorCode::Busy,
            format!("{id} is up, so it cannot be marked lost"),
        ));
    }
    if !order.yes {
        let text = format!(
            "this gives up whatever only {id} has: repeat with --yes-i-really-mean-it if its disk is gone for good"
        );
        return Err(Failure::new(ErrorCode::NotPermitted, text));
    }
    let epoch = draft.epoch();
    if let Some(info) = draft.osd_mut(id) {
        info.mark_lost(epoch);
    }
    Ok(Done::new(format!("{id} is lost")))
}

/// Purge: out of the map, out of CRUSH, its key invalid.
pub(crate) fn rm(draft: &mut Draft<'_>, order: &Rm) -> Result<Done, Failure> {
    let osds = named(&order.ids)?;
    for &id in &osds {
        let info = draft.osd(id).ok_or_else(|| no_osd(id))?;
        if info.up {
            return Err(Failure::new(
                ErrorCode::Busy,
                format!("{id} is up: stop its daemon first"),
            ));
        }
        if info.is_in() && !order.force {
            let text = format!(
                "{id} is in: `nacre osd out {id}` and wait until `nacre osd safe-to-destroy {id}` says yes, or force"
            );
            return Err(Failure::new(ErrorCode::Busy, text));
        }
        draft.step.osds.insert(id, None);
        draft.set_auth(EntityName::Osd(id), None);
        if draft.crush().device(id.0).is_some() {
            let name = id.to_string();
            placement::edit(draft, |crush| crush.remove_item(&name))
                .map_err(|e| Failure::invalid(e.to_string()))?;
        }
    }
    Ok(Done::new(format!("{} removed", list(&osds))))
}

fn share(weight: f64) -> Result<u32, Failure> {
    if !(0.0..=1.0).contains(&weight) {
        return Err(Failure::invalid(format!("weight {weight} is not between 0 and 1")));
    }
    Ok((weight * f64::from(WEIGHT_IN)).round() as u32)
}

pub(super) fn reweight(draft: &mut Draft<'_>, order: &Reweight) -> Result<Done, Failure> {
    let (id, weight) = (order.id.0, share(order.weight)?);
    let info = draft.osd_mut(id).ok_or_else(|| no_osd(id))?;
    (info.weight, info.auto_out) = (weight, false);
    Ok(Done::new(format!("reweighted {id} to {:.4}", f64::from(weight) / f64::from(WEIGHT_IN))))
}

pub(super) fn primary_affinity(
    draft: &mut Draft<'_>,
    order: &PrimaryAffinity,
) -> Result<Done, Failure> {
    let (id, weight) = (order.id.0, share(order.weight)?);
    let info = draft.osd_mut(id).ok_or_else(|| no_osd(id))?;
    info.primary_affinity = weight;
    Ok(Done::new(format!(
        "primary affinity of {id} is {:.4}",
        f64::from(weight) / f64::from(AFFINITY_ONE)
    )))
}

fn flag(key: &str) -> Result<Flag, Failure> {
    let flag: Flag = key.parse().map_err(Failure::invalid)?;
    if flag == Flag::Full {
        return Err(Failure::invalid(
            "the 'full' flag is set automatically: free space, or raise the full ratio",
        ));
    }
    Ok(flag)
}

pub(super) fn set_flag(draft: &mut Draft<'_>, key: &str) -> Result<Done, Failure> {
    let flag = flag(key)?;
    if !draft.flags().contains(flag) {
        draft.step.flags = Some(draft.flags().with(flag));
    }
    Ok(Done::new(format!("{} is set", flag.as_str())))
}

pub(super) fn unset_flag(draft: &mut Draft<'_>, key: &str) -> Result<Done, Failure> {
    let flag = flag(key)?;
    if draft.flags().contains(flag) {
        draft.step.flags = Some(draft.flags().without(flag));
    }
    Ok(Done::new(format!("{} is unset", flag.as_str())))
}

/// Sets one of the ratios, which `which` finds.
pub(super) fn set_ratio(
    draft: &mut Draft<'_>,
    ratio: f64,
    which: fn(&mut Ratios) -> &mut u32,
) -> Result<Done, Failure> {
    if !(0.0..=1.0).contains(&ratio) {
        return Err(Failure::invalid(format!("ratio {ratio} is not between 0 and 1")));
    }
    let mut ratios = draft.ratios();
    *which(&mut ratios) = (ratio * 1000.0).round() as u32;
    let ordered = ratios.nearfull_permille < ratios.backfillfull_permille
        && ratios.backfillfull_permille < ratios.full_permille
        && ratios.full_permille <= 985;
    if !ordered {
        return Err(Failure::invalid("the ratios must be nearfull < backfillfull < full <= 0.985"));
    }
    if ratios != draft.ratios() {
        draft.step.ratios = Some(ratios);
    }
    Ok(Done::new(format!("the ratio is {ratio}")))
}

// Looking.

fn status_word(info: &OsdInfo) -> &'static str {
    if info.up { "up" } else { "down" }
}

fn share_of(weight: u32) -> f64 {
    f64::from(weight) / f64::from(WEIGHT_IN)
}

pub(super) fn tree(map: &OsdMap) -> Hierarchy {
    let crush = map.crush();
    let mut nodes = Vec::new();
    let roots = crush.buckets().map(|b| b.id).filter(|&id| placement::parent(crush, id).is_none());
    for root in roots {
        tree_below(map, crush, root, 0.0, 0, &mut nodes);
    }
    let strays = map.osds().filter(|(id, _)| placement::parent(crush, id.0 as i32).is_none());
    let stray = strays.map(|(id, _)| osd_node(map, crush, id, 0.0, 0)).collect();
    Hierarchy { nodes, stray }
}

fn tree_below(
    map: &OsdMap,
    crush: &CrushMap,
    id: i32,
    weight: f64,
    depth: u32,
    nodes: &mut Vec<Node>,
) {
    if let Ok(osd) = u32::try_from(id) {
        return nodes.push(osd_node(map, crush, OsdId(osd), weight, depth));
    }
    let Some(bucket) = crush.bucket(id) else { return };
    nodes.push(Node {
        id,
        name: bucket.name.clone(),
        kind: crush.type_name(bucket.type_id).unwrap_or_default().into(),
        type_id: bucket.type_id,
        crush_weight: if depth == 0 { f64::from(bucket.weight()) / 65_536.0 } else { weight },
        depth,
        item: Item::Bucket { children: bucket.items.iter().map(|item| item.id).collect() },
    });
    for item in &bucket.items {
        tree_below(map, crush, item.id, f64::from(item.weight) / 65_536.0, depth + 1, nodes);
    }
}

fn osd_node(map: &OsdMap, crush: &CrushMap, id: OsdId, weight: f64, depth: u32) -> Node {
    let info = map.osd(id);
    Node {
        id: id.0 as i32,
        name: id.to_string(),
        kind: "osd".into(),
        type_id: 0,
        crush_weight: weight,
        depth,
        item: Item::Osd {
            device_class: crush.device(id.0).and_then(|device| device.class.clone()),
            exists: u8::from(info.is_some()),
            status: info.map_or("destroyed", status_word).into(),
            reweight: info.map_or(0.0, |info| share_of(info.weight)),
            primary_affinity: info.map_or(1.0, |info| share_of(info.primary_affinity)),
        },
    }
}

pub(super) fn df(state: &Service, context: &Context<'_>) -> FullOsdSpace {
    let map = &state.osdmap;
    let (used_all, total_all) = context.memory.space();
    let average = if total_all == 0 { 0.0 } else { used_all as f64 / total_all as f64 };
    let space = |(id, info): (OsdId, &OsdInfo)| {
        let stats = context.memory.osds.get(&id).map(|report| &report.stats);
        let (total, used) =
            stats.map_or((info.capacity_bytes, 0), |stats| (stats.total_bytes, stats.used_bytes));
        let use_share = if total == 0 { 0.0 } else { used as f64 / total as f64 };
        OsdSpace {
            id: id.0,
            name: id.to_string(),
            kind: "osd".into(),
            device_class: map
                .crush()
                .device(id.0)
                .and_then(|d| d.class.clone())
                .unwrap_or_default(),
            crush_weight: placement::weight(map.crush(), id),
            reweight: share_of(info.weight),
            kb: total / 1024,
            kb_used: used / 1024,
            kb_avail: total.saturating_sub(used) / 1024,
            utilization: use_share * 100.0,
            var: if average == 0.0 { 0.0 } else { use_share / average },
            pgs: stats.map_or(0, |stats| stats.pg_count),
            objects: stats.map_or(0, |stats| stats.objects),
            commit_latency_us: stats.map_or(0, |stats| stats.commit_latency_us),
            status: status_word(info).into(),
            index_utilization: stats
                .and_then(|stats| stats.host.as_ref())
                .map_or(0.0, |host| f64::from(host.index_permille()) / 10.0),
        }
    };
    let fullness = Fullness {
        nodes: map.osds().map(space).collect(),
        summary: Space {
            total_kb: total_all / 1024,
            total_kb_used: used_all / 1024,
            total_kb_avail: total_all.saturating_sub(used_all) / 1024,
            average_utilization: average * 100.0,
        },
    };
    let stores = context.memory.stores.iter();
    let shares =
        stores.map(|(id, store)| (id.to_string(), f64::from(store.fragmented_permille) / 10.0));
    FullOsdSpace::new(fullness, shares.collect())
}

/// Counts of OSDs: all, up, in.
pub(crate) fn counts(map: &OsdMap) -> (usize, usize, usize) {
    map.osds().fold((0, 0, 0), |(all, up, within), (_, info)| {
        (all + 1, up + usize::from(info.up), within + usize::from(info.is_in()))
    })
}

pub(super) fn stat(map: &OsdMap) -> Counts {
    let (num_osds, num_up_osds, num_in_osds) = counts(map);
    Counts { epoch: map.epoch().0, num_osds, num_up_osds, num_in_osds }
}

pub(super) fn ls(map: &OsdMap) -> Ids {
    Ids(map.osds().map(|(id, _)| id.0).collect())
}

pub(super) fn find(map: &OsdMap, asked: &Find) -> Result<Location, Failure> {
    let id = asked.id.0;
    let info = map.osd(id).ok_or_else(|| no_osd(id))?;
    Ok(Location {
        osd: id.0,
        addrs: info.address.clone(),
        osd_fsid: info.uuid.clone(),
        host: info.host.clone(),
        crush_location: placement::location(map.crush(), id),
    })
}

fn details(map: &OsdMap, (id, info): (OsdId, &OsdInfo)) -> Osd {
    // `join` compares a new disk with what the old one was detected as.
    let class = if replace::awaits_disk(info) { &info.device_class } else { map.device_class(id) };
    Osd {
        osd: id.0,
        uuid: info.uuid.clone(),
        up: info.up.into(),
        is_in: info.is_in().into(),
        weight: share_of(info.weight),
        primary_affinity: share_of(info.primary_affinity),
        up_from: info.up_from().0,
        up_thru: info.up_thru().0,
        down_at: info.down_at().0,
        lost_at: info.lost_at().0,
        public_addr: info.address.clone(),
        instance: format!("{:016x}", info.instance),
        host: info.host.clone(),
        device_class: class.into(),
        version: info.version.clone(),
        capacity_bytes: info.capacity_bytes,
        auto_out: info.auto_out,
    }
}

fn pins<'a, T: 'a, P>(
    map: impl IntoIterator<Item = (&'a PgId, &'a Vec<T>)>,
    item: impl Fn(&T) -> P,
) -> Vec<Pinned<P>> {
    map.into_iter()
        .map(|(pg, list)| Pinned { pgid: (*pg).into(), osds: list.iter().map(&item).collect() })
        .collect()
}

pub(super) fn dump(state: &Service, asked: &Dump) -> Result<Map, Failure> {
    let past = match asked.epoch {
        None => None,
        Some(epoch) => Some(state.history.at(Epoch(epoch)).ok_or_else(|| {
            let (oldest, newest) = (state.history.oldest(), state.history.newest());
            Failure::not_found(format!(
                "the osdmap of epoch {epoch} is not kept: there are {oldest} to {newest}"
            ))
        })?),
    };
    let map = past.as_ref().unwrap_or(&state.osdmap);
    let ratios = map.ratios();
    let permille = |value: u32| f64::from(value) / 1000.0;
    Ok(Map {
        epoch: map.epoch().0,
        fsid: map.fsid().into(),
        hash: format!("{:016x}", map.hash()),
        created_ms: map.created_ms(),
        modified_ms: map.modified_ms(),
        flags: map.flags().to_string(),
        nearfull_ratio: permille(ratios.nearfull_permille),
        backfillfull_ratio: permille(ratios.backfillfull_permille),
        full_ratio: permille(ratios.full_permille),
        oldest_epoch: state.history.oldest().0,
        pools: super::pool::all_details(map),
        osds: map.osds().map(|osd| details(map, osd)).collect(),
        pg_temp: pins(map.pg_temp(), |id| id.0),
        pg_upmap: pins(map.pg_upmap(), |id| id.0),
        pg_upmap_items: pins(map.pg_upmap_items(), |(from, to)| Instead { from: from.0, to: to.0 }),
        blocklist: fence::ls(map),
    })
}

/// PGs that would fall below min_size, and those that would lose their last whole copies, without
/// some OSDs.
pub(super) fn without(
    state: &Service,
    context: &Context<'_>,
    gone: &BTreeSet<OsdId>,
) -> (Vec<String>, Vec<String>) {
    let map = &state.osdmap;
    let (mut stopped, mut held) = (Vec::new(), Vec::new());
    for pg in map.pgs() {
        let (Some(place), Some(pool)) = (map.pg(pg), map.pool(pg.pool)) else { continue };
        let mut concerned = place.acting.iter().any(|id| gone.contains(id));
        let left = place.acting.iter().filter(|id| !gone.contains(id)).count();
        if let Some(shards) = context.memory.shards(context.now, map, pg) {
            concerned |= !shards.holders().is_disjoint(gone);
            if shards.need(0, |id| gone.contains(&id)) && gone.iter().any(|&id| map.is_up(id)) {
                let why =
                    if shards.layouts.is_some() { "too few shards" } else { "not surveyed yet" };
                stopped.push(format!("{pg} ({why})"));
            }
        } else if concerned && left < pool.min_size as usize {
            stopped.push(pg.to_string());
        }
        if concerned {
            held.push(pg.to_string());
        }
    }
    (stopped, held)
}

fn some(names: &[String]) -> String {
    let shown = names.iter().take(5).cloned().collect::<Vec<_>>().join(", ");
    if names.len() > 5 { format!("{shown} and {} more", names.len() - 5) } else { shown }
}

/// The named OSDs with all others of their disks, and words that name those others. The answer must
/// also hold for an operator who then unplugs the disks.
fn with_siblings(map: &OsdMap, ids: &[Word<OsdId>]) -> Result<(BTreeSet<OsdId>, String), Failure> {
    let mut all: BTreeSet<OsdId> = named(ids)?.into_iter().collect();
    let disk = |id: &OsdId| shared_disk(&map.osd(*id)?.uuid);
    let disks: BTreeSet<&str> = all.iter().filter_map(disk).collect();
    let mut others: Vec<OsdId> = map.osds().map(|(id, _)| id).collect();
    others.retain(|id| disk(id).is_some_and(|disk| disks.contains(disk)) && all.insert(*id));
    let note = match others.is_empty() {
        true => String::new(),
        false => format!("counting {} on the same disk, ", list(&others)),
    };
    Ok((all, note))
}

pub(super) fn ok_to_stop(
    state: &Service,
    context: &Context<'_>,
    ids: &[Word<OsdId>],
) -> Result<Stoppable, Failure> {
    let (mut gone, mut note) = with_siblings(&state.osdmap, ids)?;
    for host in super::maintenance::committed(state) {
        gone.extend(state.osdmap.osds().filter(|(_, info)| info.host == host).map(|(id, _)| id));
        note += &format!("with {host} in maintenance, ");
    }
    let (stopped, _) = without(state, context, &gone);
    if stopped.is_empty() {
        return Ok(Stoppable { ok_to_stop: true, bad_become_inactive: Vec::new() });
    }
    let text =
        format!("no: {note}{} PGs would stop serving I/O: {}", stopped.len(), some(&stopped));
    Err(Failure::new(ErrorCode::Busy, text))
}

pub(super) fn safe_to_destroy(
    state: &Service,
    context: &Context<'_>,
    ids: &[Word<OsdId>],
) -> Result<Destroyable, Failure> {
    let (gone, note) = with_siblings(&state.osdmap, ids)?;
    let (_, held) = without(state, context, &gone);
    if !held.is_empty() {
        let is_draining = |id: OsdId| state.movement.get::<Drain>(id.0.into()).is_some();
        let advice = match gone.iter().any(|&id| state.osdmap.is_in(id) && !is_draining(id)) {
            true => "mark them out and wait",
            false => {
                "wait for their data to move. If it does not, and no flag in `nacre status` pauses it, \
                 it has nowhere to go: add a disk or a host, or start the OSDs that are down"
            }
        };
        let text =
            format!("no: {note}{} PGs still use them: {}; {advice}", held.len(), some(&held));
        return Err(Failure::new(ErrorCode::Busy, text));
    }
    let is_receiver = |id: &OsdId| gone.contains(id) && state.osdmap.is_up(*id);
    let queued: Vec<String> = crate::balancer::queued(state)
        .filter(|(_, target)| target.iter().any(is_receiver))
        .map(|(pg, _)| pg.to_string())
        .collect();
    if !queued.is_empty() {
        let text = format!(
            "no: {note}{} PGs are queued to move to them: {}; mark them out first",
            queued.len(),
            some(&queued)
        );
        return Err(Failure::new(ErrorCode::Busy, text));
    }
    let unclean: Vec<String> = state
        .osdmap
        .pgs()
        .filter(|&pg| !context.memory.is_clean(context.now, &state.osdmap, pg))
        .map(|pg| pg.to_string())
        .collect();
    if !unclean.is_empty() {
        let text = format!(
            "no: {} PGs are not clean and may need them: {}",
            unclean.len(),
            some(&unclean)
        );
        return Err(Failure::new(ErrorCode::Busy, text));
    }
    Ok(Destroyable { safe_to_destroy: gone.iter().map(|id| id.0).collect() })
}
