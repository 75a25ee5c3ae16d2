//! Removing OSDs, with a confirmation that depends on what it would cost.

use super::{Context, pg, replicas};
use crate::output::progress;
use anyhow::{bail, ensure};
use clap::Args;
use nacre_admin::osd;
use nacre_admin::pg::Pg;
use nacre_client::{ErrorCode, OpError};
use nacre_types::OsdId;
use std::time::{Duration, Instant};

/// PGs peer for a moment after an OSD has gone down.
const PEERING_TIME_MAX: Duration = Duration::from_secs(15);
const POLL_PERIOD: Duration = Duration::from_millis(250);

#[derive(Args)]
pub struct Confirmation {
    /// Remove it although PGs then lack a replica until they have recovered.
    #[arg(long)]
    yes_i_really_mean_it: bool,
    /// Remove it although it may have the last copy of some data, which is then lost.
    #[arg(long)]
    destroy_last_copy: bool,
}

/// Fails unless these OSDs are down, and `confirmed` covers their removal.
pub fn check(context: &Context, ids: &[OsdId], confirmed: &Confirmation) -> anyhow::Result<()> {
    let map = context.ask(&osd::Dump::default())?;
    let own: Vec<&osd::Osd> = map.osds.iter().filter(|osd| ids.contains(&OsdId(osd.osd))).collect();
    if let Some(osd) = own.iter().find(|osd| osd.up == 1) {
        bail!("osd.{} is up: stop its daemon first", osd.osd);
    }
    // One that was never up has no data.
    if confirmed.destroy_last_copy || own.iter().all(|osd| osd.up_from == 0) {
        return Ok(());
    }
    let names = ids.iter().map(OsdId::to_string).collect::<Vec<_>>().join(", ");
    let last_down = map.osds.iter().map(|osd| osd.down_at).max().unwrap_or(0);
    let is_whole_elsewhere = |pg: &Pg| {
        let is_current = pg.reported_epoch >= last_down && !pg.is("stale");
        // The only good copy of an inconsistent object may be the one that is missing now.
        let is_sound = pg.stat_sum.num_objects_unfound == 0
            && (pg.stat_sum.num_scrub_errors == 0 || pg.is("clean"));
        is_current && is_sound && (pg.is("active") || pg.is("peered"))
    };
    let bar = progress::waiting("checking replicas");
    let began = Instant::now();
    let (pgs, at_risk) = loop {
        let pgs = pg::list(context, None)?;
        let mut at_risk: Vec<Pg> =
            pgs.iter().filter(|pg| !is_whole_elsewhere(pg)).cloned().collect();
        if at_risk.is_empty() {
            at_risk = replicas::incomplete_without(context, &pgs, ids)?;
        }
        if at_risk.is_empty() || began.elapsed() >= PEERING_TIME_MAX {
            break (pgs, at_risk);
        }
        bar.set_message(format!("waiting for {} PGs", at_risk.len()));
        std::thread::sleep(POLL_PERIOD);
    };
    if let Some(first) = at_risk.first() {
        let count = at_risk.len();
        bail!(
            "{names} may have the last copy of data: no running OSD has all of {count} PGs, such as {} \
             ({}). Nothing was removed. See `nacre explain pg {0}`. If that data is gone for good, \
             repeat with --destroy-last-copy",
            first.pgid,
            first.state
        );
    }
    let question = osd::SafeToDestroy { ids: ids.iter().map(|&id| id.into()).collect() };
    let Err(error) = context.ask(&question) else { return Ok(()) };
    ensure!(
        error.downcast_ref().is_some_and(|error: &OpError| error.code == ErrorCode::Busy),
        error
    );
    let count = pgs.iter().filter(|pg| !pg.is("clean")).count();
    // The monitors have answered for the entire disk, whose other OSDs stay.
    if count == 0 && own.iter().any(|osd| nacre_maps::shared_disk(&osd.uuid).is_some()) {
        return Ok(());
    }
    ensure!(
        confirmed.yes_i_really_mean_it,
        "{count} PGs lack a replica or are moving, and {names} cannot rejoin after removal. Other OSDs \
         have all the data. To confirm, repeat with --yes-i-really-mean-it"
    );
    Ok(())
}
