//! `nacre upgrade`: shows and raises the cluster's level.

use super::Context;
use crate::output;
use clap::Subcommand;
use nacre_admin::Answer as _;
use nacre_admin::upgrade::{Check, Finish, Readiness, RequireClients};
use nacre_client::{ErrorCode, OpError};
use nacre_types::Level;
use nacre_types::wording::Phrase;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// The monitors learn of a restarted daemon's version within this time.
const SETTLE_TIME: Duration = Duration::from_secs(3);
const RETRY_PERIOD: Duration = Duration::from_millis(250);

#[derive(Subcommand)]
pub enum UpgradeCommand {
    /// Check whether all daemons run the new release. Exits with status 1 if the upgrade cannot be
    /// finished yet.
    Check,
    /// Finish an upgrade by raising the cluster's level.
    ///
    /// The level determines the formats that daemons write. This cannot be undone: afterwards the
    /// old release cannot open the daemons' data.
    Finish,
    /// Refuse clients below a level, in the whole cluster or in one pool.
    ///
    /// The cluster and each pool have separate requirements, and a client must meet both. Level 1
    /// lifts only the one that you name: the pool's with --pool, otherwise the cluster's. Raising a
    /// requirement fails while older clients that it could affect are connected.
    RequireClients {
        /// Lowest level that clients must support, from 1 to the cluster's level.
        level: u32,
        /// Set this pool's own requirement, and leave the cluster's unchanged. For a file system,
        /// name its data pool.
        #[arg(long)]
        pool: Option<String>,
    },
}

impl UpgradeCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<ExitCode> {
        match self {
            UpgradeCommand::Check => {
                let readiness = readiness(context)?;
                if Level::new(readiness.newest_level.into()) < Level::NEWEST {
                    eprintln!("{}", stays_at(readiness.newest_level, "an older release"));
                }
                let json = serde_json::to_value(&readiness)?;
                output::print(context.format, &json, |_| readiness.text());
                return Ok(ExitCode::from(u8::from(!readiness.blockers.is_empty())));
            }
            UpgradeCommand::Finish => {
                let Readiness { level, newest_level, .. } = readiness(context)?;
                anyhow::ensure!(
                    level < newest_level || Level::new(level.into()) >= Level::NEWEST,
                    stays_at(level, "an older release")
                );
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
    let _progress = output::progress::waiting("checking daemons");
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
        error.code != ErrorCode::NotPermitted && Phrase::UnknownCommand.is_in(&error.message)
    };
    match error.downcast_ref().is_some_and(is_unknown) {
        true => anyhow::anyhow!(stays_at(1, "0.1.0")),
        false => error,
    }
}

fn stays_at(level: u32, old_release: &str) -> String {
    format!(
        "the cluster stays at level {level}: a monitor runs {old_release}. Install {} on every \
         monitor's machine, and run `nacre host restart` there",
        Level::NEWEST.release()
    )
}
