//! `nacre node ls` and `nacre node forget`: the nodes that failover watches.

use anyhow::{Context as _, ensure};
use clap::Args;
use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use nacre_admin::text::{Table, cell};
use nacre_client::Cluster;
use nacre_console::{Context, output};
use nacre_volumes::roster::{Machine, Roster, State};
use serde_json::{Value, json};

const NODES_AT_ONCE: usize = 16;

#[derive(Args)]
pub struct LsArgs {
    /// Pool that stores the list of nodes: the --nodes-pool, or else the --pool, of `nacre csi`.
    #[arg(long, env = "NACRE_NODES_POOL", default_value = "rbd")]
    pool: String,
}

#[derive(Args)]
pub struct ForgetArgs {
    /// Node name from `nacre node ls`.
    name: String,
    /// Fence the node first if it still owns images. Its devices then fail permanently.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    roster: LsArgs,
}

async fn describe(roster: &Roster, machine: &Machine) -> anyhow::Result<Value> {
    let state = match machine.state() {
        State::Alive => "alive",
        State::Silent => "silent",
        State::Suspended => "suspended",
        State::Lost => "lost",
    };
    let images = roster.held_images(&machine.name).await?;
    Ok(json!({"name": machine.name, "state": state, "lost_ms": machine.lost_ms, "images": images}))
}

pub fn list(context: &Context, args: &LsArgs) -> anyhow::Result<()> {
    let nodes: Vec<Value> = context.with_cluster(async |cluster: Cluster| {
        let roster = Roster(cluster.image_pool(&args.pool).await?);
        let machines = roster.machines().await?;
        let nodes = stream::iter(&machines).map(|machine| describe(&roster, machine));
        nodes.buffered(NODES_AT_ONCE).try_collect().await
    })?;
    output::print(context.format, &nodes.clone().into(), |_| {
        let mut table = Table::new(&["NODE", "STATE", "IMAGES"]);
        for node in &nodes {
            let images = node["images"].as_array().map_or(0, Vec::len);
            table.row([cell(&node["name"]), cell(&node["state"]), images.to_string()]);
        }
        let mut text = table.render();
        if nodes.iter().any(|node| node["state"] == "suspended") {
            text.push_str(
                "\nFailover is suspended for nodes that fell silent together. If they are dead, \
                 delete their pods and run 'nacre node forget NODE'.",
            );
        }
        text
    });
    Ok(())
}

pub fn forget(context: &Context, args: &ForgetArgs) -> anyhow::Result<()> {
    let name = &args.name;
    context.with_cluster(async |cluster: Cluster| {
        let roster = Roster(cluster.image_pool(&args.roster.pool).await?);
        let machine = roster.machines().await?.into_iter().find(|one| one.name == *name);
        let machine =
            machine.with_context(|| format!("there is no node '{name}': see 'nacre node ls'"))?;
        ensure!(
            machine.lease_left.is_zero(),
            "node {name} is alive: stop its daemon first. If it has just died, wait {} s",
            machine.lease_left.as_secs() + 1
        );
        let images = roster.held_images(name).await?;
        if !images.is_empty() && machine.state() != State::Lost {
            let images = images.join(", ");
            ensure!(args.force, "node {name} still owns {images}: add --force to fence it first");
            roster.fence(name).await?;
        }
        Ok(roster.forget(name).await?)
    })?;
    output::print(context.format, &json!({"forgotten": name}), |_| format!("forgot node {name}"));
    Ok(())
}
