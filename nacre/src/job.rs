//! `nacre job`: what scheduled backups, mirrors and bucket replication have in common.

use crate::admin::Context;
use anyhow::Context as _;
use clap::{Args, Subcommand};
use nacre_admin::job::{Id, Job, Kind, Ls, Outcome, Pause, Rm, Start};
use nacre_console::{output, run_new_command, sentence};
use rustix::process::{Signal, nice, set_parent_process_death_signal};

/// A job yields the CPU to the daemons on its host.
const NICENESS: i32 = 10;

#[derive(Subcommand)]
pub enum JobCommand {
    /// List the jobs, with the age of their copies, their progress and their errors.
    Ls,
    /// Stop a job until `nacre job start`.
    Pause(JobArgs),
    /// Have the leading monitor run a job now, and end its pause.
    Start(JobArgs),
    /// Remove a job. What it has copied stays.
    Rm(JobArgs),
    /// Run a job once on this host, even if it is paused, and record the result.
    Run {
        #[command(flatten)]
        job: JobArgs,
        /// End with the parent process, and fail only if the result is not recorded.
        #[arg(long, hide = true)]
        supervised: bool,
    },
    /// Record that a run was killed.
    #[command(hide = true)]
    Fail {
        #[command(flatten)]
        job: JobArgs,
        /// What happened to it.
        cause: String,
    },
}

#[derive(Args)]
pub struct JobArgs {
    /// The job, such as backup/nightly.
    #[arg(value_name = "KIND/NAME")]
    id: Id,
}

impl JobArgs {
    fn find(&self, context: &Context) -> anyhow::Result<Job> {
        let found = context.ask(&Ls::default())?.into_iter().find(|job| *job.rules.id == self.id);
        found.with_context(|| format!("there is no job {}: see `nacre job ls`", self.id))
    }
}

impl JobCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            JobCommand::Ls => run_new_command(context, &Ls::default()),
            JobCommand::Pause(job) => run_new_command(context, &Pause::new(job.id)),
            JobCommand::Start(job) => run_new_command(context, &Start::new(job.id)),
            JobCommand::Rm(job) => run_new_command(context, &Rm::new(job.id)),
            JobCommand::Fail { job, cause } => {
                context.ask(&job.find(context)?.final_report(failure(cause)))
            }
            JobCommand::Run { job, supervised: true } => {
                set_parent_process_death_signal(Some(Signal::KILL))?;
                nice(NICENESS)?;
                // Without memory, the kernel should kill this before a daemon. Sandboxes may refuse.
                let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
                run_and_report(context, &job.find(context)?, true).map(drop)
            }
            JobCommand::Run { job, supervised: false } => {
                let outcome = run_and_report(context, &job.find(context)?, false)?;
                output::print(context.format, &serde_json::to_value(&outcome)?, |_| {
                    outcome.summary.clone()
                });
                anyhow::ensure!(outcome.problems.is_empty(), "{}", outcome.problems.join("\n"));
                Ok(())
            }
        }
    }
}

fn failure(cause: String) -> Outcome {
    let mut outcome = Outcome::default();
    outcome.problems.push(cause);
    outcome
}

fn run_and_report(context: &Context, job: &Job, supervised: bool) -> anyhow::Result<Outcome> {
    let result = match job.rules.id.kind {
        Kind::Backup | Kind::Verify => nacre_backup::run_job(context, job),
        Kind::Mirror => nacre_mirror::run_job(context, job, supervised),
        Kind::Replication => nacre_replication::run_job(context, job),
        kind => Err(anyhow::anyhow!("this release cannot run a job of the kind '{kind}'")),
    };
    let outcome = result.unwrap_or_else(|error| failure(sentence(&error)));
    context.ask(&job.final_report(outcome.clone()))?;
    Ok(outcome)
}
