//! `nacre upgrade`: shows and raises the cluster's level.

use super::Context;
use crate::output;
use clap::Subcommand;
use nacre_admin::Answer as _;
use nacre_admin::upgrade::{Check, Finish, Readiness, RequireClients};
use nacre_client::{ErrorCode, OpError};
use nacre_types::Level;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// The monitors learn of a restarted daemon's version within this time.
const SETTLE_TIME: Duration = Duration::from_secs(3);
const RETRY_PERIOD: Duration = Duration::from_millis(250);

#[derive(Subcommand)]
pub enum UpgradeCommand {
    /// Shows whether all daemons run the new release. Exits with 1 if some do not.
    Check,
    /// Raises the cluster's level. After this, the old release cannot open the daemons' data.
    Finish,
    /// Refuses clients that know less than LEVEL. Level 1 admits all clients again.
    RequireClients {
        level: u32,
        /// Only in this pool. A file system's clients are refused by its data pool.
        #[arg(long)]
        pool: Option<String>,
    },
}

impl UpgradeCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<ExitCode> {
        match self {
            UpgradeCommand::Check => {
                let readiness = readiness(context)?;
                let json = serde_json::to_value(&readiness)?;
                output::print(context.format, &json, |_| readiness.text());
                return Ok(ExitCode::from(u8::from(!readiness.blockers.is_empty())));
            }
            UpgradeCommand::Finish => {
                readiness(context)?;
                context.run(&Finish {}).map_err(explain_old_leader)?;
            }
            UpgradeCommand::RequireClients { level, pool } => {
                context.run(&RequireClients { level, pool }).map_err(explain_old_leader)?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn readiness(context: &Context) -> anyhow::Result<Readiness> {
    let until = Instant::now() + SETTLE_TIME;
    loop {
        let readiness = context.ask(&Check {}).map_err(explain_old_leader)?;
        if readiness.blockers.is_empty() || Instant::now() >= until {
            return Ok(readiness);
        }
        std::thread::sleep(RETRY_PERIOD);
    }
}

fn explain_old_leader(error: anyhow::Error) -> anyhow::Error {
    let is_unknown = |error: &OpError| {
        error.code != ErrorCode::NotPermitted && error.message.contains("is no command")
    };
    match error.downcast_ref().is_some_and(is_unknown) {
        true => anyhow::anyhow!(
            "the cluster stays at level 1: a monitor runs 0.1.0. Install {} on every monitor's \
             machine, and run `nacre host restart` there",
            Level::new(2).release()
        ),
        false => error,
    }
}
