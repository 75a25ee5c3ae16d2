//! Whether the other replicas can do without some OSDs.
//!
//! The monitors cannot always tell: an object counts as unfound only once recovery has looked for
//! it, and a dead OSD counts as up for some seconds. So the OSDs are asked.

use super::{Context, pg};
use anyhow::{Context as _, bail};
use futures_util::future::join_all;
use nacre_admin::osd;
use nacre_admin::osd_daemon::pg::{Detail, Query};
use nacre_admin::osd_daemon::status::Status;
use nacre_admin::pg::Pg;
use nacre_client::{Cluster, ErrorCode};
use nacre_maps::shared_disk;
use nacre_types::OsdId;
use std::collections::BTreeSet;

fn has_complete_replica(pg: &Detail, gone: &[OsdId]) -> bool {
    let is_complete = |osd: u32| match pg.acting.first() == Some(&osd) {
        true => pg.missing == 0,
        false => pg.peers.iter().any(|peer| peer.osd == osd && peer.complete && peer.missing == 0),
    };
    pg.state.split('+').any(|word| matches!(word, "active" | "peered"))
        && pg.acting.iter().any(|&osd| !gone.contains(&OsdId(osd)) && is_complete(osd))
}

/// The recovering PGs of which no running OSD outside `gone` is known to have every object.
pub fn incomplete_without(
    context: &Context,
    pgs: &[Pg],
    gone: &[OsdId],
) -> anyhow::Result<Vec<Pg>> {
    context.with_cluster(async |cluster: Cluster| {
        let mut found = Vec::new();
        for pg in pgs.iter().filter(|pg| pg.state.contains("recover")) {
            let Some(primary) = pg.acting.first().copied().map(OsdId) else {
                found.push(pg.clone());
                continue;
            };
            let query = match cluster.ask_osd(primary, &Query { pgid: Some(pg.pgid) }).await {
                Ok(detail) => Some(detail),
                // The PG has moved since it was listed.
                Err(error) if error.code == ErrorCode::NotFound => None,
                Err(error) => bail!("cannot ask {primary} about PG {}: {error}", pg.pgid),
            };
            if !query.is_some_and(|query| {
                query.acting == pg.acting && has_complete_replica(&query, gone)
            }) {
                found.push(pg.clone());
            }
        }
        Ok(found)
    })
}

/// Refuses a mistyped OSD, which no PG uses and which would therefore pass every check.
pub fn check_exist(context: &Context, osds: &[OsdId]) -> anyhow::Result<()> {
    let known = context.ask(&osd::Dump::default())?.osds;
    match osds.iter().find(|id| known.iter().all(|osd| osd.osd != id.0)) {
        Some(id) => bail!("there is no {id}: see `nacre osd tree`"),
        None => Ok(()),
    }
}

/// The other members of these PGs that do not respond, although the monitors count them as up.
fn silent_peers(context: &Context, pgs: &[Pg], osds: &[OsdId]) -> anyhow::Result<Vec<OsdId>> {
    let members = pgs.iter().flat_map(|pg| pg.acting.iter().copied().map(OsdId));
    let peers: BTreeSet<OsdId> = members.filter(|id| !osds.contains(id)).collect();
    context.with_cluster(async |cluster: Cluster| {
        let probe = async |&id: &OsdId| match cluster.ask_osd(id, &Status {}).await {
            Err(error) if error.code != ErrorCode::NotPermitted => Some(id),
            _ => None,
        };
        Ok(join_all(peers.iter().map(&probe)).await.into_iter().flatten().collect())
    })
}

/// These OSDs, and all that share a disk with one of them.
fn with_siblings(context: &Context, osds: &[OsdId]) -> anyhow::Result<Vec<OsdId>> {
    let known = context.ask(&osd::Dump::default())?.osds;
    let is_named = |osd: &&osd::Osd| osds.contains(&OsdId(osd.osd));
    let disks: BTreeSet<&str> =
        known.iter().filter(is_named).filter_map(|osd| shared_disk(&osd.uuid)).collect();
    let all = known.iter().filter(|osd| {
        is_named(osd) || shared_disk(&osd.uuid).is_some_and(|disk| disks.contains(disk))
    });
    Ok(all.map(|osd| OsdId(osd.osd)).collect())
}

/// Fails if stopping these OSDs would block I/O for a reason that the monitors do not know yet.
pub fn check_stoppable(context: &Context, osds: &[OsdId]) -> anyhow::Result<()> {
    check_exist(context, osds)?;
    let osds = &with_siblings(context, osds)?[..];
    let mut pgs = pg::list(context, None)?;
    pgs.retain(|pg| osds.iter().any(|osd| pg.acting.contains(&osd.0)));
    let silent = silent_peers(context, &pgs, osds)?;
    let gone = [osds, &silent].concat();
    if let Some(first) = silent.first() {
        let question = osd::OkToStop { ids: gone.iter().map(|&id| id.into()).collect() };
        context.ask(&question).with_context(|| format!("{first} does not respond"))?;
    }
    let at_risk = incomplete_without(context, &pgs, &gone)?;
    let Some(first) = at_risk.first() else { return Ok(()) };
    bail!(
        "no: no other OSD is known to have all objects of {} PGs, such as {}. Try again once they have peered and recovered",
        at_risk.len(),
        first.pgid
    )
}
