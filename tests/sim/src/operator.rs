//! The person who reads what `nacre explain` says when all is healed, and does what it calls safe.

use crate::cluster::SimCluster;
use nacre_admin::pg::Ls;
use nacre_client::Cluster;
use nacre_types::PgId;
use serde_json::{Value, json};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// Between two looks.
const LOOK: Duration = Duration::from_secs(5);

/// Looks for unfound objects until told to stop, and has those go back whose newest version no
/// client has seen. It also confirms a salvage, which undoes no write.
pub struct Operator {
    stop: Rc<Cell<bool>>,
    reverted: Rc<Cell<u64>>,
}

impl Operator {
    /// Starts looking, as a task of the administrator's client.
    pub fn begin(cluster: &mut SimCluster) -> Operator {
        let operator = Operator { stop: Rc::default(), reverted: Rc::default() };
        let (stop, reverted) = (operator.stop.clone(), operator.reverted.clone());
        cluster.as_admin(move |handle| async move {
            while !stop.get() {
                handle.sleep(LOOK).await;
                for pg in pgs(&handle).await {
                    reverted.set(reverted.get() + look(&handle, pg).await);
                }
            }
        });
        operator
    }

    /// Has the task stop after its next look, and counts in the run's marks what was reverted so
    /// far.
    pub fn end(self, cluster: &mut SimCluster) {
        self.stop.set(true);
        cluster
            .world
            .mark_times("operator: reverted to what clients have seen", self.reverted.get());
    }
}

/// What the PGs say of their unfound objects, for the report of a failure.
pub(crate) fn unfound(cluster: &mut SimCluster) -> String {
    let list = async |handle: Cluster| {
        let mut text = String::new();
        for pg in pgs(&handle).await {
            let unfound = ask(&handle, pg, "list_unfound", "{}").await;
            if unfound["num_unfound"].as_u64() > Some(0) {
                text += &format!("; {unfound}");
            }
        }
        Ok(text)
    };
    crate::run::admin(cluster, 4 * LOOK, "listing unfound objects", list).unwrap_or_default()
}

async fn pgs(handle: &Cluster) -> Vec<PgId> {
    let page = handle.ask(&Ls::default()).await.unwrap_or_default();
    page.pg_stats.into_iter().map(|pg| pg.pgid.0).collect()
}

/// Whether a revert leads forward, to a copy with discarded writes on top of the lost version.
fn is_salvage(object: &Value) -> bool {
    let seq = |version: &Value| version.as_str()?.split_once('\'')?.1.parse::<u64>().ok();
    seq(&object["revert"]["to"]).zip(seq(&object["need"])).is_some_and(|(to, need)| to > need)
}

/// How many objects were reverted.
async fn look(handle: &Cluster, pg: PgId) -> u64 {
    let unfound = ask(handle, pg, "list_unfound", "{}").await;
    let objects: &[Value] = unfound["objects"].as_array().map_or(&[], Vec::as_slice);
    let is_safe = |object: &Value| object["revert"]["loses_nothing"] == true;

    // A salvage needs confirmation beside a dead disk. That covers the whole PG, so it is given only
    // if no object would lose a write.
    let confirms: bool = unfound["num_unfound"] == objects.len()
        && objects.iter().all(|object| is_safe(object) || is_salvage(object))
        && !objects.iter().all(is_safe);
    if !confirms && !objects.iter().any(is_safe) {
        return 0;
    }

    let args: String = json!({"mode": "revert", "yes": confirms}).to_string();
    let done = ask(handle, pg, "mark_unfound_lost", &args).await;
    done["reverted"].as_u64().unwrap_or_default()
}

async fn ask(handle: &Cluster, pg: PgId, command: &str, json: &str) -> Value {
    let reply = handle.pg_admin(pg, command, json).await;
    reply.ok().and_then(|reply| serde_json::from_str(&reply.json).ok()).unwrap_or_default()
}
