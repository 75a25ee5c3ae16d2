//! Mirroring of images and subvolumes to another cluster.
//!
//! This crate is internal: its items can change in any release.

use nacre_admin::job::{Job, Outcome};
use nacre_console::Context;

pub fn run_job(_: &Context, _: &Job) -> anyhow::Result<Outcome> {
    anyhow::bail!("this is not supported yet")
}

#[derive(clap::Subcommand)]
pub enum MirrorCommand {}

impl MirrorCommand {
    pub fn run(self, _: &Context) -> anyhow::Result<()> {
        anyhow::bail!("this is not supported yet")
    }
}
