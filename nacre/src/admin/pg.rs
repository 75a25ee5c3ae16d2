//! `nacre pg`.

use super::Context;
use crate::output;
use anyhow::Context as _;
use clap::{Args, Subcommand, ValueEnum};
use nacre_admin::pg::{self, ForceCreate, Ls, Map, Pg};
use nacre_admin::text::outline;
use nacre_types::{OsdId, PgId};
use serde_json::{Value, json};

#[derive(Subcommand)]
pub enum PgCommand {
    /// List PGs and their states.
    Ls {
        /// List only the PGs of this pool.
        #[arg(long)]
        pool: Option<String>,
    },
    /// Show the up set and acting set of a PG.
    Map {
        /// PG ID, such as 1.0.
        pg: PgId,
    },
    /// Show a PG's detailed state, as its primary reports it.
    Query {
        /// PG ID, such as 1.0.
        pg: PgId,
    },
    /// Start a scrub, which compares the metadata of a PG's replicas.
    Scrub(Selection),
    /// Start a deep scrub, which also reads and compares all data of a PG's replicas.
    DeepScrub(Selection),
    /// Start a repair, which replaces a PG's damaged object copies with good ones.
    Repair(Selection),
    /// List a PG's unfound objects, the OSDs that were queried, and what a revert would lose.
    ///
    /// An object is unfound if no reachable OSD has a good copy of its newest version.
    ListUnfound {
        /// PG ID, such as 1.0.
        pg: PgId,
    },
    /// Discard the newest versions of a PG's unfound objects.
    MarkUnfoundLost {
        /// PG ID, such as 1.0.
        pg: PgId,
        /// Revert each object to its newest remaining version, or delete it.
        #[arg(value_enum)]
        mode: GiveUp,
        /// Proceed even if clients have seen the data that is discarded.
        #[arg(long)]
        yes_i_really_mean_it: bool,
    },
    /// Pin a PG to OSDs, in place of CRUSH's choice.
    Upmap {
        /// PG ID, such as 1.0.
        pg: PgId,
        /// The OSDs, one for each replica.
        #[arg(required = true)]
        osds: Vec<OsdId>,
    },
    /// Remove the pin that `nacre pg upmap` has set.
    RmUpmap {
        /// PG ID, such as 1.0.
        pg: PgId,
    },
    /// Move single replicas of a PG to other OSDs than CRUSH's choice.
    UpmapItems {
        /// PG ID, such as 1.0.
        pg: PgId,
        /// Pairs of OSDs: from, to.
        #[arg(required = true)]
        osds: Vec<OsdId>,
    },
    /// Remove the moves that `nacre pg upmap-items` has set.
    RmUpmapItems {
        /// PG ID, such as 1.0.
        pg: PgId,
    },
    /// Recreate a PG empty after all its replicas are lost.
    ///
    /// All objects of the PG are lost permanently. Replicas that reappear later are deleted.
    ForceCreate {
        /// PG ID, such as 1.0.
        pg: PgId,
        /// Confirm the loss of data. Required.
        #[arg(long)]
        yes_i_really_mean_it: bool,
    },
}

#[derive(Args)]
#[group(required = true, multiple = false)]
pub struct Selection {
    /// PG ID, such as 1.0.
    pg: Option<PgId>,
    /// All PGs of this pool, in place of one PG.
    #[arg(long)]
    pool: Option<String>,
    /// All PGs with a replica on this OSD, in place of one PG.
    #[arg(long)]
    osd: Option<OsdId>,
}

impl Selection {
    /// Starts a scrub or a repair. A PG that refuses does not stop the others.
    fn start(&self, context: &Context, command: &str) -> anyhow::Result<()> {
        if let Some(pg) = self.pg {
            let (message, json) = ask_primary(context, pg, command, json!({}))?;
            output::print(context.format, &json, |_| message);
            return Ok(());
        }
        let mut pgs = list(context, self.pool.as_deref())?;
        pgs.retain(|pg| self.osd.is_none_or(|osd| pg.acting.contains(&osd.0)));
        anyhow::ensure!(!pgs.is_empty(), "no PG matches: see `nacre pg ls`");
        let (mut started, mut failed) = (Vec::new(), Vec::new());
        context.with_cluster(async |cluster: nacre_client::Cluster| {
            for pg in pgs.iter().map(|pg| pg.pgid.0) {
                match cluster.pg_admin(pg, command, "{}").await {
                    Ok(reply) if reply.code == 0 => started.push(pg.to_string()),
                    Ok(reply) => failed.push(format!("{pg}: {}", reply.message)),
                    Err(error) => failed.push(format!("{pg}: {error}")),
                }
            }
            Ok(())
        })?;
        output::print(context.format, &json!({"started": started}), |_| {
            format!("{command} of {} PGs started", started.len())
        });
        anyhow::ensure!(failed.is_empty(), "not started: {}", failed.join("; "));
        Ok(())
    }
}

impl PgCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            PgCommand::Ls { pool } => {
                let pgs = list(context, pool.as_deref())?;
                output::print(context.format, &serde_json::to_value(&pgs)?, |_| pg::table(&pgs));
                Ok(())
            }
            PgCommand::Map { pg } => context.run(&Map { pgid: pg.into() }),
            PgCommand::Query { pg } => {
                let answer = ask_primary(context, pg, "query", json!({}))?;
                output::print(context.format, &answer.1, outline);
                Ok(())
            }
            PgCommand::Scrub(pgs) => pgs.start(context, "scrub"),
            PgCommand::DeepScrub(pgs) => pgs.start(context, "deep-scrub"),
            PgCommand::Repair(pgs) => pgs.start(context, "repair"),
            PgCommand::ListUnfound { pg } => {
                let (_, unfound) = ask_primary(context, pg, "list_unfound", json!({}))?;
                output::print(context.format, &unfound, list_unfound);
                Ok(())
            }
            PgCommand::MarkUnfoundLost { pg, mode, yes_i_really_mean_it } => {
                let mode = match mode {
                    GiveUp::Revert => "revert",
                    GiveUp::Delete => "delete",
                };
                let args = json!({"mode": mode, "yes": yes_i_really_mean_it});
                let (_, done) = ask_primary(context, pg, "mark_unfound_lost", args)?;
                output::print(context.format, &done, gave_up);
                Ok(())
            }
            PgCommand::Upmap { pg, osds } => context.run(&pg::Upmap {
                pgid: pg.into(),
                ids: osds.into_iter().map(Into::into).collect(),
            }),
            PgCommand::RmUpmap { pg } => context.run(&pg::RmUpmap { pgid: pg.into() }),
            PgCommand::UpmapItems { pg, osds } => context.run(&pg::UpmapItems {
                pgid: pg.into(),
                ids: osds.into_iter().map(Into::into).collect(),
            }),
            PgCommand::RmUpmapItems { pg } => context.run(&pg::RmUpmapItems { pgid: pg.into() }),
            PgCommand::ForceCreate { pg, yes_i_really_mean_it: yes } => {
                context.run(&ForceCreate { pgid: pg.into(), yes })
            }
        }
    }
}

/// What is to become of objects that cannot be found.
#[derive(Clone, Copy, ValueEnum)]
pub enum GiveUp {
    Revert,
    Delete,
}

fn list_unfound(unfound: &Value) -> String {
    let objects = unfound["objects"].as_array().map(Vec::as_slice).unwrap_or_default();
    let mut text = format!("{} unfound objects\n", unfound["num_unfound"]);
    for object in objects {
        let word = |value: &Value| value.as_str().map_or_else(|| value.to_string(), String::from);
        let revert = &object["revert"];
        let outlook = match (&revert["to"], revert["loses_nothing"] == true) {
            (Value::Null, _) => format!("cannot be reverted: {}", word(&revert["impossible"])),
            (to, true) => format!("reverting it to {} loses nothing a client has seen", word(to)),
            (to, false) => format!("reverting it to {} loses what clients have seen", word(to)),
        };
        text +=
            &format!("{} needs {}: {outlook}\n", word(&object["object"]), word(&object["need"]));
        for asked in object["osds"].as_array().into_iter().flatten() {
            text += &format!("    osd.{}: {}\n", asked["osd"], word(&asked["status"]));
        }
    }
    text.trim_end().into()
}

fn gave_up(done: &Value) -> String {
    if let Some(deleted) = done["deleted"].as_u64() {
        return format!("{deleted} objects deleted");
    }
    let mut text = format!("{} objects reverted", done["reverted"]);
    for left in done["left"].as_array().into_iter().flatten() {
        text += &format!(
            "\nleft: {}: {}",
            left["object"].as_str().unwrap_or_default(),
            left["why"].as_str().unwrap_or_default()
        );
    }
    text
}

/// What the monitors know of the PGs, of one pool or of all. Long lists come in pages.
pub fn list(context: &Context, pool: Option<&str>) -> anyhow::Result<Vec<Pg>> {
    let (mut pgs, mut after) = (Vec::new(), None);
    loop {
        let page = context.ask(&Ls { pool: pool.map(String::from), after, ..Ls::default() })?;
        pgs.extend(page.pg_stats);
        after = page.next_after;
        if after.is_none() {
            return Ok(pgs);
        }
    }
}

/// Sends a PG command to the OSD that serves the PG.
fn ask_primary(
    context: &Context,
    pg: PgId,
    command: &str,
    mut args: Value,
) -> anyhow::Result<(String, Value)> {
    let place = context.ask(&Map { pgid: pg.into() })?;
    let primary = place.acting.first().with_context(|| {
        format!("no OSD serves {pg} now: see 'nacre pg ls' and 'nacre osd tree'")
    })?;
    args["pgid"] = pg.to_string().into();
    context.ask_osd(OsdId(*primary), command, args)
}
