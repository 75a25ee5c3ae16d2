//! Drains OSDs and hosts. The command only sets marks, after the planner has found a place for
//! every replica. The balancer moves the data.

use super::osd::{list, named, no_osd};
use super::{Context, Done, Failure};
use crate::balancer::{self, Drain, Usage};
use crate::draft::Draft;
use crate::{failure_domain, placement, shared_disks};
use nacre_admin::Word;
use nacre_admin::growth::{HostDrain, HostUndrain, OsdDrain, OsdUndrain};
use nacre_types::{Feature, OsdId, PgId, mutant};
use nacre_wire::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn require_level(draft: &Draft<'_>, what: &str) -> Result<(), Failure> {
    if draft.has(Feature::Drain) {
        return Ok(());
    }
    let text = format!("{what} needs cluster level 2: run `nacre upgrade finish` first");
    Err(Failure::new(ErrorCode::NotSupported, text))
}

pub(crate) fn is_marked(draft: &Draft<'_>, id: OsdId) -> bool {
    draft.record::<Drain>(id.0.into()).is_some()
}

/// Removes an OSD's mark, and returns whether it had one.
pub(super) fn clear(draft: &mut Draft<'_>, id: OsdId) -> bool {
    let was_marked = is_marked(draft, id);
    draft.set_record::<Drain>(id.0.into(), None);
    was_marked
}

pub(super) fn osds(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &OsdDrain,
) -> Result<Done, Failure> {
    let osds = of_disks(draft, &order.ids)?;
    drain(draft, context, &osds, false)
}

pub(super) fn hosts(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    order: &HostDrain,
) -> Result<Done, Failure> {
    let osds = of_hosts(draft, &order.names)?;
    drain(draft, context, &osds, order.allow_shared_hosts)
}

pub(super) fn undo_osds(draft: &mut Draft<'_>, order: &OsdUndrain) -> Result<Done, Failure> {
    let osds = of_disks(draft, &order.ids)?;
    undrain(draft, &osds)
}

pub(super) fn undo_hosts(draft: &mut Draft<'_>, order: &HostUndrain) -> Result<Done, Failure> {
    let osds = of_hosts(draft, &order.names)?;
    undrain(draft, &osds)
}

/// The named OSDs with all others of their disks, for which `safe-to-destroy` also answers.
fn of_disks(draft: &Draft<'_>, ids: &[Word<OsdId>]) -> Result<Vec<OsdId>, Failure> {
    let mut osds = BTreeSet::new();
    for id in named(ids)? {
        draft.osd(id).ok_or_else(|| no_osd(id))?;
        if osds.insert(id) {
            osds.extend(shared_disks::siblings(draft, id));
        }
    }
    Ok(osds.into_iter().collect())
}

fn of_hosts(draft: &Draft<'_>, names: &[String]) -> Result<Vec<OsdId>, Failure> {
    let (crush, mut osds) = (draft.crush(), BTreeSet::new());
    for name in BTreeSet::from_iter(names) {
        let bucket = crush.bucket_by_name(name);
        let Some(host) = bucket.filter(|one| crush.type_name(one.type_id) == Some("host")) else {
            let text = format!("there is no host '{name:.64}': `nacre osd tree` lists them");
            return Err(Failure::not_found(text));
        };
        osds.extend(placement::osds_below(crush, host.id));
    }
    osds.retain(|&id| draft.osd(id).is_some());
    if osds.is_empty() {
        return Err(Failure::invalid("name a host that has OSDs: `nacre osd tree` lists them"));
    }
    Ok(osds.into_iter().collect())
}

fn refused(why: &str) -> Failure {
    Failure::new(ErrorCode::Busy, format!("nothing was drained: {why}"))
}

fn drain(
    draft: &mut Draft<'_>,
    context: &Context<'_>,
    osds: &[OsdId],
    allow_shared_hosts: bool,
) -> Result<Done, Failure> {
    require_level(draft, "draining")?;
    for &id in osds {
        if draft.osd(id).is_some_and(|info| !info.up && info.is_in()) {
            return Err(refused(&format!("{id} is down. Start it, or run `nacre osd out {id}`")));
        }
        if !is_marked(draft, id) {
            draft.set_record(id.0.into(), Some(Drain { since_ms: draft.at_ms }));
        }
    }
    let narrowed = failure_domain::narrow(draft, allow_shared_hosts)?;
    if !mutant!(DrainUnchecked) {
        check_room(draft, context)?;
    }
    let names = list(osds);
    let mut text = format!(
        "draining {names}. `nacre osd safe-to-destroy {}` succeeds when all data has moved",
        names.replace(',', "")
    );
    if !narrowed.is_empty() {
        text += &format!(". These pools no longer survive a host failure: {}", narrowed.join(", "));
    }
    Ok(Done::new(text))
}

fn check_room(draft: &Draft<'_>, context: &Context<'_>) -> Result<(), Failure> {
    let usage = Usage::new(&draft.state.osdmap, context.memory, context.now);
    if !usage.is_complete() {
        return Err(refused(
            "not all PGs have reported their size. Try again, or see `nacre health`",
        ));
    }
    let outcome = balancer::plan(draft, &usage);
    if let Some(&(pg, osd)) = outcome.stuck.first() {
        let (count, why) = (outcome.stuck.len(), why_stuck(draft, pg));
        return Err(refused(&format!(
            "{count} replicas cannot move, such as {pg} on {osd}: {why}"
        )));
    }
    let mut overfull = overfull_while_down(draft, &usage, &outcome.targets);
    overfull.extend(outcome.overfull);
    if !overfull.is_empty() {
        return Err(refused(&format!(
            "there is no room: {} would pass the nearfull ratio of {} %. Add a disk, or delete data",
            list(&Vec::from_iter(overfull)),
            f64::from(draft.ratios().nearfull_permille) / 10.0
        )));
    }
    Ok(())
}

/// The down OSDs that would receive data and pass the nearfull ratio. They report no usage, so it
/// is estimated from their PGs.
fn overfull_while_down(
    draft: &Draft<'_>,
    usage: &Usage<'_>,
    targets: &BTreeMap<PgId, Vec<OsdId>>,
) -> BTreeSet<OsdId> {
    let map = &draft.state.osdmap;
    let (mut used, mut receivers) = (BTreeMap::<OsdId, f64>::new(), BTreeSet::<OsdId>::new());
    for (&pg, members) in targets {
        for &osd in members.iter().filter(|&&osd| !map.is_up(osd)) {
            *used.entry(osd).or_default() += usage.bytes(pg) as f64;
            if !map.pg_members(pg).contains(&osd) {
                receivers.insert(osd);
            }
        }
    }
    let ratio = f64::from(draft.ratios().nearfull_permille) / 1000.0;
    receivers.retain(|osd| {
        map.osd(*osd).is_some_and(|info| used[osd] > info.capacity_bytes as f64 * ratio)
    });
    receivers
}

fn why_stuck(draft: &Draft<'_>, pg: PgId) -> String {
    let Some(pool) = draft.pool(pg.pool) else { return "its pool is gone".into() };
    let (name, size) = (&pool.name, pool.size);
    if failure_domain::lacks_hosts(draft, pool) {
        return format!(
            "pool '{name}' needs {size} hosts. Add a host, or use `nacre host drain \
             --allow-shared-hosts`"
        );
    }
    if draft.record::<balancer::UserUpmap>(pg.as_u64()).is_some() {
        return format!("it has an upmap. Run `nacre pg rm-upmap {pg}`");
    }
    format!(
        "the rule of pool '{name}' finds no {size} failure domains among the other OSDs. Add or \
         start one. For a rule with several take or choose steps, use `nacre osd out`"
    )
}

fn undrain(draft: &mut Draft<'_>, osds: &[OsdId]) -> Result<Done, Failure> {
    require_level(draft, "draining")?;
    let marked: Vec<OsdId> = osds.iter().copied().filter(|&id| clear(draft, id)).collect();
    Ok(Done::new(match marked.is_empty() {
        true => format!("not draining: {}", list(osds)),
        false => format!("no longer draining {}", list(&marked)),
    }))
}
