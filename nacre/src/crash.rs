//! `nacre crash`: lists, shows and archives crash reports.

mod systemd;

use crate::admin::Context;
use crate::output;
use anyhow::Context as _;
use clap::{Args, Subcommand};
use nacre_admin::Answer;
use nacre_admin::crash::{Archive, ArchiveAll, Crash, Crashes, Info, Ls};
use nacre_console::{daemons_dir, run_new_command};
use nacre_telemetry::crash::spool;
use std::path::PathBuf;

#[derive(Subcommand)]
pub enum CrashCommand {
    /// List crash reports, the oldest first.
    Ls {
        /// List only reports that are not archived.
        #[arg(long, conflicts_with_all = ["local", "dir"])]
        new: bool,
        #[command(flatten)]
        source: Source,
    },
    /// Show a report with its backtrace and the last log lines.
    #[command(alias = "info")]
    Show {
        /// Report ID from `nacre crash ls`.
        id: String,
        #[command(flatten)]
        source: Source,
    },
    /// Acknowledge reports, so that they no longer raise RECENT_CRASH.
    Archive {
        /// Report ID from `nacre crash ls`.
        #[arg(required_unless_present = "all")]
        id: Option<String>,
        /// Archive all reports.
        #[arg(long, conflicts_with = "id")]
        all: bool,
    },
    /// Record why a service ended. For `ExecStopPost=` in a systemd unit.
    Record(systemd::RecordArgs),
}

#[derive(Args)]
pub struct Source {
    /// Read the reports on this host's disks instead of asking the monitors.
    #[arg(long)]
    local: bool,
    /// Like --local, for one daemon's directory or a directory that contains several.
    #[arg(long, value_name = "D")]
    dir: Option<PathBuf>,
}

impl Source {
    /// `None` if the monitors are to be asked.
    fn local_reports(&self, context: &Context) -> anyhow::Result<Option<Vec<Crash>>> {
        let spools = match &self.dir {
            Some(dir) => {
                spool::below(dir).with_context(|| format!("cannot read {}", dir.display()))?
            }
            None if self.local => spool::of_host(&daemons_dir(context))?,
            None => return Ok(None),
        };
        let mut crashes = Vec::new();
        for read in spools.iter().flat_map(spool::Spool::crashes) {
            match read {
                Ok(crash) => crashes.push(crash),
                Err(error) => eprintln!("warning: {}", output::harmless(&format!("{error:#}"))),
            }
        }
        crashes.sort_by_key(|crash| crash.report.timestamp_ms);
        Ok(Some(crashes))
    }
}

impl CrashCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            CrashCommand::Ls { new, source } => match source.local_reports(context)? {
                Some(crashes) => print(context, &Crashes(crashes)),
                None => run_new_command(context, &Ls { new }),
            },
            CrashCommand::Show { id, source } => match source.local_reports(context)? {
                Some(crashes) => {
                    let crash = crashes.iter().find(|crash| crash.report.crash_id == id);
                    let absent = || {
                        format!(
                            "there is no local crash report '{id}': `nacre crash ls --local` lists them"
                        )
                    };
                    print(context, crash.with_context(absent)?)
                }
                None => run_new_command(context, &Info { id }),
            },
            CrashCommand::Archive { id: Some(id), .. } => run_new_command(context, &Archive { id }),
            CrashCommand::Archive { id: None, .. } => run_new_command(context, &ArchiveAll {}),
            CrashCommand::Record(args) => args.run(context),
        }
    }
}

fn print(context: &Context, answer: &impl Answer) -> anyhow::Result<()> {
    output::print(context.format, &serde_json::to_value(answer)?, |_| answer.text());
    Ok(())
}
