//! `nacre balancer`: shows and switches the balancer.

use super::Context;
use clap::Subcommand;
use nacre_admin::balancer::{Off, On, Status};
use std::process::ExitCode;

#[derive(Subcommand)]
pub enum BalancerCommand {
    /// Show what is moving and queued, and the fullest and emptiest OSD.
    Status,
    /// Keep the OSDs evenly filled. This is the default.
    On,
    /// Stop moving data for balance alone. Drains and weight changes still take effect.
    Off,
}

impl BalancerCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<ExitCode> {
        match self {
            BalancerCommand::Status => context.run(&Status {})?,
            BalancerCommand::On => context.run(&On {})?,
            BalancerCommand::Off => context.run(&Off {})?,
        };
        Ok(ExitCode::SUCCESS)
    }
}
