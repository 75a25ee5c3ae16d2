//! `nacre fs trash`: removed subvolumes. The monitors purge them when they expire.

use super::{Target, call, print, print_list, print_ready};
use crate::admin::Context;
use crate::output::confirm;
use clap::Subcommand;
use nacre_admin::subvolume::{State, Subvolume, by_id};

#[derive(Subcommand)]
pub enum TrashCommand {
    /// List removed subvolumes, also those that only snapshots or clones still need.
    Ls {
        /// File system name.
        fs: String,
    },
    /// Restore a subvolume with its snapshots and its clients' access.
    Restore {
        #[command(flatten)]
        target: Target,
        /// Restore it under this name.
        #[arg(long = "name", value_name = "NAME")]
        new_name: Option<String>,
    },
    /// Permanently delete subvolumes in the trash before they expire.
    Purge {
        /// File system name, or FS/NAME for a subvolume.
        fs: String,
        /// Former name of the subvolume, or its ID, such as @7.
        #[arg(required_unless_present = "all")]
        name: Option<String>,
        /// Delete every subvolume in the file system's trash.
        #[arg(long, conflicts_with = "name")]
        all: bool,
        /// Do not ask for confirmation. Required without a terminal.
        #[arg(long)]
        yes: bool,
    },
}

pub(super) fn purge_text(subvolume: &Subvolume) -> String {
    let Subvolume { filesystem, name, id, snapshots, .. } = subvolume;
    let text = format!("subvolume '{name}' is deleted; its space is freed in the background");
    match snapshots {
        0 => text,
        _ => format!(
            "{text}. Its snapshots remain: nacre fs subvolume snapshot ls {filesystem} {}",
            by_id(*id)
        ),
    }
}

impl TrashCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            TrashCommand::Ls { fs } => {
                print_list(context, call(context, &fs, async |all| all.list_removed().await)?)
            }
            TrashCommand::Restore { target: Target { fs, name }, new_name } => {
                let to = new_name.as_deref();
                print_ready(context, &call(context, &fs, async |all| all.restore(&name, to).await)?)
            }
            TrashCommand::Purge { fs, name: Some(name), yes, .. } => {
                confirm(&format!("permanently delete subvolume '{name}'?"), yes)?;
                purge(context, &fs, &[name])
            }
            TrashCommand::Purge { fs, name: None, yes, .. } => {
                let removed = call(context, &fs, async |all| all.list_removed().await)?;
                let trashed = removed.iter().filter(|one| one.state == State::Trashed);
                let ids: Vec<String> = trashed.map(|one| by_id(one.id)).collect();
                if ids.is_empty() {
                    return print(context, &ids, "nothing to purge".into());
                }
                confirm(
                    &format!("permanently delete all {} in the trash of '{fs}'?", ids.len()),
                    yes,
                )?;
                purge(context, &fs, &ids)
            }
        }
    }
}

fn purge(context: &Context, fs: &str, names: &[String]) -> anyhow::Result<()> {
    let purged = call(context, fs, async |all| {
        let mut purged = Vec::new();
        for name in names {
            purged.push(all.purge(name).await?);
        }
        Ok(purged)
    })?;
    print(context, &purged, purged.iter().map(purge_text).collect::<Vec<_>>().join("\n"))
}
