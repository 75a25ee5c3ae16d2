//! Removing OSDs, with a confirmation that depends on what it would cost.

use crate::pg;
use anyhow::{bail, ensure};
use clap::Args;
use nacre_admin::guard::Override;
use nacre_admin::osd;
use nacre_client::{Cluster, ErrorCode, OpError};
use nacre_console::Context;
use nacre_console::output::progress;
use nacre_types::OsdId;

#[derive(Args)]
pub struct Confirmation {
    /// Remove it although PGs then lack a replica until they have recovered.
    #[arg(long)]
    yes_i_really_mean_it: bool,
    /// Remove it although it may have the last copy of some data, which is then lost.
    #[arg(long)]
    destroy_last_copy: bool,
}

impl Confirmation {
    /// The command that removes these OSDs.
    pub fn removal(&self, ids: &[OsdId]) -> Override<osd::Rm> {
        let ids = ids.iter().map(|&id| id.into()).collect();
        osd::Rm { ids, force: true }.destroy_last_copy(self.destroy_last_copy)
    }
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
    let bar = progress::waiting("checking replicas");
    let show = |count| bar.set_message(format!("waiting for {count} PGs"));
    context
        .with_cluster(async |cluster: Cluster| Ok(cluster.check_last_copy(ids, &show).await?))?;
    let question = osd::SafeToDestroy { ids: ids.iter().map(|&id| id.into()).collect() };
    let Err(error) = context.ask(&question) else { return Ok(()) };
    ensure!(
        error.downcast_ref().is_some_and(|error: &OpError| error.code == ErrorCode::Busy),
        error
    );
    let count = pg::list(context, None)?.iter().filter(|pg| !pg.is("clean")).count();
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
