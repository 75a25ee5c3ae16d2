//! `nacre crash record`: the deaths that only the service manager sees. See systemd.exec(5).

use crate::admin::Context;
use crate::output;
use anyhow::{Context as _, ensure};
use clap::Args;
use nacre_admin::crash::Report;
use nacre_procedures::support::host::journal;
use nacre_telemetry::crash::recorder::{invocation_tag, new_report};
use nacre_telemetry::crash::signals::{self, FATAL};
use nacre_telemetry::crash::spool::Spool;
use serde_json::json;
use std::env;
use std::path::PathBuf;

#[derive(Args)]
#[group(required = true, multiple = false)]
pub struct RecordArgs {
    /// Directory of the daemon that ended.
    #[arg(long, value_name = "D")]
    dir: Option<PathBuf>,
    /// Command of the gateway that ended, such as "s3 serve". Use the gateway's credential file.
    #[arg(long, value_name = "COMMAND")]
    gateway: Option<String>,
}

/// `None` for an exit, and for a kill by an operator.
fn cause(result: &str, status: &str) -> Option<String> {
    match result {
        "oom-kill" => Some("killed by the OOM killer".into()),
        "watchdog" => Some("killed by the watchdog".into()),
        _ => FATAL.iter().any(|(_, name)| *name == status).then(|| signals::message(status)),
    }
}

impl RecordArgs {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let result = env::var("SERVICE_RESULT").ok();
        let result = result
            .context("$SERVICE_RESULT is not set: run this from ExecStopPost= of a systemd unit")?;
        let status = env::var("EXIT_STATUS").unwrap_or_default();
        let id = cause(&result, &status)
            .map(|cause| self.record(context, cause, &status))
            .transpose()?;
        let text = id.as_ref().map(|id| format!("Saved crash report {id}."));
        output::print(context.format, &json!({"crash_id": id}), |_| text.unwrap_or_default());
        Ok(())
    }

    fn record(self, context: &Context, message: String, signal: &str) -> anyhow::Result<String> {
        let spool = match self.dir {
            Some(dir) => {
                ensure!(dir.is_dir(), "{} is not a daemon's directory", dir.display());
                Spool(dir)
            }
            None => Spool::of_gateway(&context.credentials()?),
        };
        let is_this_death = |report: &Report| {
            invocation_tag().is_some_and(|tag| report.crash_id.ends_with(&tag))
                && report.message == signals::message(signal)
        };
        // The process's own report has a backtrace, but does not know who sent the signal.
        let report = match spool.pending().into_iter().find(is_this_death) {
            Some(own) => Report { message, ..own },
            None => {
                let run = env::var("INVOCATION_ID").unwrap_or_default();
                let log = journal(&[
                    &format!("_SYSTEMD_INVOCATION_ID={run}"),
                    "--lines=200",
                    "--output=cat",
                ]);
                let log = log.unwrap_or_default().lines().map(String::from).collect();
                Report { log, ..new_report(self.gateway.as_deref().unwrap_or("daemon"), message) }
            }
        };
        spool.write(&report)?;
        Ok(report.crash_id)
    }
}
