//! `nacre osd defragment`.

use crate::background::count_pgs;
use anyhow::{Context as _, ensure};
use nacre_admin::osd_daemon::background::{Defragment, FullStatus};
use nacre_admin::text::human_bytes;
use nacre_client::Cluster;
use nacre_console::{Context, output};
use nacre_types::OsdId;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(500);
/// The store moves nothing into the last part in so many of its disk.
const KEPT_SHARE: u64 = 16;

/// Orders the rewrite, and prints how far it is. If it `waits`, that is its end.
pub fn run(context: &Context, osd: OsdId, waits: bool) -> anyhow::Result<()> {
    let progress = context.with_cluster(async |cluster: Cluster| {
        let is_down = cluster.osdmap().await?.osd(osd).is_some_and(|info| !info.up);
        ensure!(!is_down, "{osd} is down: start it, and repeat the command");
        let before = cluster.ask_osd(osd, &FullStatus {}).await?;
        let work = before
            .background
            .with_context(|| format!("the release that {osd} runs cannot do this: upgrade it"))?;
        let store = &before.daemon.store;
        if store.used_bytes > store.total_bytes - store.total_bytes / KEPT_SHARE {
            eprintln!("warning: {osd} is too full to move its data, and can only compress it");
        }

        let mut progress = cluster.ask_osd(osd, &Defragment {}).await?;
        while waits && progress.pgs > 0 {
            cluster.sleep(POLL).await;
            let status = cluster.ask_osd(osd, &FullStatus {}).await?;
            ensure!(
                status.daemon.instance == before.daemon.instance,
                "{osd} has restarted before it had finished: repeat the command"
            );
            progress = status.background.unwrap_or_default().defragmenting;
        }
        progress.rewritten_bytes =
            progress.rewritten_bytes.saturating_sub(work.defragmenting.rewritten_bytes);
        progress.errors = progress.errors.saturating_sub(work.defragmenting.errors);
        Ok(progress)
    })?;

    output::print(context.format, &serde_json::to_value(&progress)?, |_| match progress.pgs {
        0 => format!("{osd} has rewritten {}", human_bytes(progress.rewritten_bytes)),
        pgs => format!("{osd} defragments {}: see `nacre background status`", count_pgs(pgs)),
    });
    ensure!(
        progress.errors == 0,
        "{osd} has left damaged data as it is: repair the PGs that `nacre log` names, and repeat the command"
    );
    Ok(())
}
