//! `nacre status`, `nacre health`, `nacre df`, `nacre versions`, `nacre log`.

use super::Context;
use crate::output;
use clap::Args;
use nacre_admin::Answer as _;
use nacre_admin::status::{Df, Health, Level, LogLast, Severity, Status, Versions};
use nacre_client::{ErrorCode, OpError};
use serde_json::json;
use std::process::ExitCode;

#[derive(Args)]
pub struct HealthArgs {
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
}

pub fn status(context: &Context) -> anyhow::Result<()> {
    context.run(&Status {})
}

pub fn health(context: &Context, args: &HealthArgs) -> anyhow::Result<ExitCode> {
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
    context.run(&Df::default())
}

pub fn versions(context: &Context) -> anyhow::Result<()> {
    context.run(&Versions {})
}

pub fn log(context: &Context, args: &LogArgs) -> anyhow::Result<()> {
    context.run(&LogLast { num: Some(args.lines), level: args.level.map(Into::into) })
}
