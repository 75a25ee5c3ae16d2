//! `nacre status`, `nacre health`, `nacre df`, `nacre versions`, `nacre log`.

use super::Context;
use crate::output;
use crate::support::{follow, times};
use clap::{Args, Subcommand};
use nacre_admin::Answer as _;
use nacre_admin::erasure::FullDf;
use nacre_admin::full_status::FullStatus;
use nacre_admin::mute::{Mute, Unmute};
use nacre_admin::status::{Health, Level, LogLast, Severity, Versions};
use nacre_client::{ErrorCode, OpError};
use nacre_console::run_new_command;
use serde_json::json;
use std::process::ExitCode;
use std::time::Duration;

#[derive(Args)]
pub struct StatusArgs {
    /// Keep showing the status until interrupted.
    #[arg(short, long)]
    watch: bool,
    /// Time between updates. A bare number means seconds.
    #[arg(long, requires = "watch", default_value = "2s", value_name = "DURATION")]
    #[arg(value_parser = times::seconds_in(1..=3600, Some(times::SECONDS)))]
    interval: u64,
}

#[derive(Subcommand)]
enum MuteCommand {
    /// Exclude a failing check from the cluster's health for a while.
    ///
    /// The mute ends early if the finding gets worse, or if the check passes.
    Mute {
        /// Code from `nacre health`, such as OSD_DOWN.
        code: String,
        /// How long, such as 30m, 4h or 2d.
        #[arg(default_value = "1d", value_parser = times::seconds)]
        duration: u64,
    },
    /// End a mute.
    Unmute {
        /// Code from `nacre health`, such as OSD_DOWN.
        code: String,
    },
}

#[derive(Args)]
pub struct HealthArgs {
    #[command(subcommand)]
    command: Option<MuteCommand>,
    /// Add `detail` to list every finding with its fix.
    #[arg(value_parser = ["detail"])]
    detail: Option<String>,
    /// Exit as a monitoring plugin does: 0 for HEALTH_OK, 1 for HEALTH_WARN, 2 for HEALTH_ERR or no
    /// reply from the cluster, and 3 if the credential is missing or refused.
    #[arg(long)]
    check: bool,
}

#[derive(Args)]
pub struct LogArgs {
    /// Number of most recent lines to show.
    #[arg(default_value_t = 50)]
    lines: u64,
    /// Show only lines of this level or higher: debug, info, warn or error.
    #[arg(long, value_name = "LEVEL")]
    level: Option<Level>,
    /// Keep printing new lines until interrupted.
    #[arg(short, long)]
    follow: bool,
}

pub fn status_or_watch(context: &Context, args: &StatusArgs) -> anyhow::Result<()> {
    if args.watch {
        return follow::status(context, Duration::from_secs(args.interval));
    }
    context.run(&FullStatus {})
}

pub fn health(context: &Context, args: &HealthArgs) -> anyhow::Result<ExitCode> {
    if let Some(command) = &args.command {
        anyhow::ensure!(
            !args.check && args.detail.is_none(),
            "`detail` and --check cannot be used with `mute` or `unmute`"
        );
        match command {
            MuteCommand::Mute { code, duration } => {
                run_new_command(context, &Mute { code: code.clone(), seconds: *duration })?
            }
            MuteCommand::Unmute { code } => {
                run_new_command(context, &Unmute { code: code.clone() })?
            }
        }
        return Ok(ExitCode::SUCCESS);
    }
    let question = Health { detail: args.detail.is_some() };
    if !args.check {
        return context.run(&question).map(|()| ExitCode::SUCCESS);
    }
    // A plugin's text goes to stdout, also for a failure.
    let (status, json, text) = match context.ask(&question) {
        Ok(findings) => {
            let status = match findings.status {
                Severity::Ok => 0,
                Severity::Warning => 1,
                Severity::Error => 2,
            };
            (status, serde_json::to_value(&findings)?, findings.text())
        }
        Err(error) => {
            let code = error.downcast_ref::<OpError>().map(|error| error.code);
            let is_down = code.is_some_and(|code| code != ErrorCode::NotPermitted);
            let (status, word) = if is_down { (2, "CRITICAL") } else { (3, "UNKNOWN") };
            (status, json!({"status": word, "error": error.to_string()}), format!("{word} {error}"))
        }
    };
    output::print(context.format, &json, |_| text.clone());
    Ok(ExitCode::from(status))
}

pub fn df(context: &Context) -> anyhow::Result<()> {
    context.run(&FullDf::default())
}

pub fn versions(context: &Context) -> anyhow::Result<()> {
    context.run(&Versions {})
}

pub fn log(context: &Context, args: &LogArgs) -> anyhow::Result<()> {
    let last = LogLast { num: Some(args.lines), level: args.level.map(Into::into) };
    if args.follow { follow::log(context, &last) } else { context.run(&last) }
}
