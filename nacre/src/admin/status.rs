//! `nacre status`, `nacre health`, `nacre df`, `nacre versions`, `nacre log`.

use super::Context;
use clap::Args;
use nacre_admin::status::{Df, Health, Level, LogLast, Status, Versions};

#[derive(Args)]
pub struct HealthArgs {
    /// Add `detail` to list every finding with its fix.
    #[arg(value_parser = ["detail"])]
    detail: Option<String>,
}

#[derive(Args)]
pub struct LogArgs {
    /// Number of most recent lines to show.
    #[arg(default_value_t = 50)]
    lines: u64,
    /// Show only lines of this level or higher: debug, info, warn or error.
    #[arg(long, value_name = "LEVEL")]
    level: Option<Level>,
}

pub fn status(context: &Context) -> anyhow::Result<()> {
    context.run(&Status {})
}

pub fn health(context: &Context, args: &HealthArgs) -> anyhow::Result<()> {
    context.run(&Health { detail: args.detail.is_some() })
}

pub fn df(context: &Context) -> anyhow::Result<()> {
    context.run(&Df::default())
}

pub fn versions(context: &Context) -> anyhow::Result<()> {
    context.run(&Versions {})
}

pub fn log(context: &Context, args: &LogArgs) -> anyhow::Result<()> {
    context.run(&LogLast { num: Some(args.lines), level: args.level.map(Into::into) })
}
