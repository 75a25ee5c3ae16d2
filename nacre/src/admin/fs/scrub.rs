//! `nacre fs scrub`: checks and repairs a file system and its subvolumes, one tree at a time.

use crate::admin::Context;
use crate::output::{self, progress};
use anyhow::ensure;
use clap::{Args, Subcommand};
use nacre_admin::Answer as _;
use nacre_admin::fs_clients::{File, MdsCommand};
use nacre_admin::fs_scrub::{Finding, ScrubMode, ScrubState, ScrubStatus};
use nacre_client::fs::{Subvolumes, admin};
use nacre_client::{Cluster, OpError};
use nacre_procedures::losses::{self, Losses, Scope};
use serde_json::{Value, json};

#[derive(Subcommand)]
pub enum ScrubCommand {
    /// Check metadata and data objects for damage, while the file system stays in use.
    ///
    /// Waits for the result, and fails if damage remains. If you interrupt the command, the
    /// metadata server finishes the file system or subvolume that it is checking.
    Start {
        #[command(flatten)]
        target: Target,
        /// Repair the damage. Repairs delete no file data, and can be undone for a week.
        #[arg(long)]
        repair: bool,
        /// Also check every subvolume of the file system.
        #[arg(long, conflicts_with = "subvolume")]
        all: bool,
    },
    /// Show the progress or the findings of the latest scrub.
    Status(Target),
    /// Stop a running scrub. Its repairs remain.
    Abort(Target),
    /// Revert the repairs of the latest scrub that made any, which brings the damage back.
    Undo(Target),
}

#[derive(Args)]
pub struct Target {
    /// File system name, or FS/NAME for a subvolume.
    fs: String,
    /// Use this subvolume instead of the file system's own directory tree.
    #[arg(long, value_name = "NAME")]
    subvolume: Option<String>,
}

/// What is done with each tree.
enum Action {
    Run(ScrubMode),
    Send(MdsCommand),
}

impl ScrubCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let (target, all, action) = match self {
            ScrubCommand::Start { target, repair, all } => (
                target,
                all,
                Action::Run(if repair { ScrubMode::Repair } else { ScrubMode::Check }),
            ),
            ScrubCommand::Undo(target) => (target, false, Action::Run(ScrubMode::Undo)),
            ScrubCommand::Status(target) => {
                (target, false, Action::Send(MdsCommand::ScrubStatus {}))
            }
            ScrubCommand::Abort(target) => (target, false, Action::Send(MdsCommand::ScrubAbort {})),
        };
        let (mut reports, mut text, mut errors) = (Vec::new(), String::new(), Vec::new());
        context.with_cluster(async |cluster: Cluster| {
            for (id, name) in target.trees(&cluster, all).await? {
                match action.apply(&cluster, id, &name).await {
                    Ok(mut status) => {
                        errors.extend(action.failure(&name, &status));
                        let Losses { losses, unknown, .. } =
                            add_losses(&cluster, id, &mut status).await;
                        if !losses.is_empty() && matches!(action, Action::Run(_)) {
                            errors.push(format!(
                                "'{name}' has unreadable file data: see `nacre losses`"
                            ));
                        }
                        text += &format!("{name}: {}", status.text());
                        unknown.iter().for_each(|what| text += &format!("not examined: {what}\n"));
                        let mut report = json!(status);
                        report["not_examined"] = unknown.into();
                        report["filesystem"] = name.into();
                        reports.push(report);
                    }
                    Err(error) if all => errors.push(format!("{name}: {}", error.message)),
                    Err(error) => return Err(error.into()),
                }
            }
            Ok(())
        })?;
        let json = if all { Value::Array(reports) } else { reports.pop().unwrap_or_default() };
        output::print(context.format, &json, |_| text);
        ensure!(errors.is_empty(), "{}", errors.join("; "));
        Ok(())
    }
}

/// Adds the files whose data the OSDs cannot read, which the metadata server never asks for. What
/// could not be examined is no failure, because a PG of a healthy pool may be peering.
async fn add_losses(cluster: &Cluster, tree: u32, status: &mut ScrubStatus) -> Losses {
    if status.state != ScrubState::Finished || status.mode == ScrubMode::Undo {
        return Losses::default();
    }
    let all = losses::find(cluster, Scope::Tree(tree)).await.unwrap_or_else(|error| Losses {
        unknown: vec![format!("the files' data: {error}")],
        ..Losses::default()
    });

    status.found += all.losses.len() as u64;
    status.findings.extend(all.losses.iter().map(|loss| {
        let path = loss.subject.path.clone().filter(|path| path.starts_with('/'));
        let file = File { ino: loss.subject.ino.unwrap_or(0), path };
        let kind = if loss.may_return { "unreadable" } else { "lost_data" };
        Finding { kind: kind.into(), file, detail: loss.detail(), repaired: false }
    }));
    all
}

impl Target {
    /// The ID and the name of each tree.
    async fn trees(&self, cluster: &Cluster, all: bool) -> Result<Vec<(u32, String)>, OpError> {
        let mut trees = vec![admin::find_tree(cluster, &self.fs, self.subvolume.as_deref()).await?];
        if all {
            let subvolumes = Subvolumes::new(cluster, &self.fs).list().await?;
            trees
                .extend(subvolumes.iter().map(|one| (one.id, format!("{}/{}", self.fs, one.name))));
        }
        Ok(trees)
    }
}

impl Action {
    async fn apply(&self, cluster: &Cluster, id: u32, name: &str) -> Result<ScrubStatus, OpError> {
        match self {
            Action::Send(command) => admin::ask(cluster, id, command).await,
            Action::Run(mode) => {
                let bar = progress::fraction(name);
                let show = |status: &ScrubStatus| {
                    progress::set_fraction(&bar, f64::from(status.percent) / 100.0);
                };
                let result = admin::run_scrub(cluster, id, *mode, &show).await;
                bar.finish_and_clear();
                result
            }
        }
    }

    fn failure(&self, name: &str, status: &ScrubStatus) -> Option<String> {
        let Action::Run(mode) = self else { return None };
        let problem = match mode {
            _ if status.state != ScrubState::Finished => "is not done: the scrub was aborted",
            _ if status.unrepaired() == 0 => return None,
            ScrubMode::Check => "is damaged: run the command again with --repair",
            _ => "still has damage: see docs/operations/filesystem-scrub.md",
        };
        Some(format!("'{name}' {problem}"))
    }
}
