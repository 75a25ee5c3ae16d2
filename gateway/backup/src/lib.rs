//! Backup to a restic repository, and restore from it.
//!
//! This crate is internal: its items can change in any release.

use nacre_admin::job::{Job, Outcome};
use nacre_console::Context;

pub fn run_job(_: &Context, _: &Job) -> anyhow::Result<Outcome> {
    anyhow::bail!("this is not supported yet")
}

#[derive(clap::Subcommand)]
pub enum BackupCommand {}

impl BackupCommand {
    pub fn run(self, _: &Context) -> anyhow::Result<()> {
        anyhow::bail!("this is not supported yet")
    }
}

#[derive(clap::Args)]
pub struct RestoreArgs {}

impl RestoreArgs {
    pub fn run(self, _: &Context) -> anyhow::Result<()> {
        anyhow::bail!("this is not supported yet")
    }
}
