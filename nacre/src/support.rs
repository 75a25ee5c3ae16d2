//! Finding out what happened: the audit log, the live cluster log and support bundles.

pub mod audit;
pub mod bundle;
mod cluster;
pub mod follow;
pub mod host;
pub mod times;

use crate::admin::Context;
use crate::crash::spool::Spool;
use crate::crash::{recorder, submit};
use anyhow::Context as _;
use clap::ArgMatches;
use nacre_admin::Command;
use nacre_client::{ErrorCode, OpError};
use nacre_runtime::tls::Credentials;
use std::path::PathBuf;

/// Runs a command: with crash reports if it is a daemon or gateway, and followed by an audit entry
/// if it changed something that the monitors do not see.
pub fn supervise<T>(
    context: &Context,
    matches: &ArgMatches,
    run: impl FnOnce() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let (mut words, mut arguments) = (Vec::new(), matches);
    while let Some((word, inner)) = arguments.subcommand() {
        words.push(word);
        arguments = inner;
    }
    let command = words.join(" ");
    if let Some((spool, credential_file)) = crash_spool(context, &command, arguments) {
        recorder::install(&spool, &command)
            .and_then(|()| submit::start(spool, credential_file))
            .context("cannot set up crash reports")?;
    }
    let outcome = run()?;
    audit::report(context, command, arguments);
    Ok(outcome)
}

/// Where a long-running command keeps its reports, and the credential file that submits them.
fn crash_spool(
    context: &Context,
    command: &str,
    arguments: &ArgMatches,
) -> Option<(Spool, PathBuf)> {
    match command {
        "daemon mon" | "daemon osd" | "daemon mds" => {
            let dir: &PathBuf = arguments.get_one("dir")?;
            Some((Spool(dir.clone()), dir.join("keyring.nacre")))
        }
        "fs mount" if !arguments.get_flag("foreground") => None,
        "fs mount" | "s3 serve" | "nbd serve" | "node serve" | "csi" => {
            // The command itself reports an unusable file. A pipe could be read only once.
            let file = context.credential_file().ok().filter(|file| file.is_file())?;
            Some((
                Spool::of_gateway(&Credentials::load(&file).ok()?),
                std::path::absolute(file).ok()?,
            ))
        }
        _ => None,
    }
}

/// Like [`Context::run`], for a command that release 0.1.0 lacks.
pub fn run_new_command(context: &Context, command: &impl Command) -> anyhow::Result<()> {
    context.run(command).map_err(explain_old_leader)
}

/// Rewords the error of a monitor that does not know a command.
pub fn explain_old_leader(error: anyhow::Error) -> anyhow::Error {
    match error.downcast_ref::<OpError>() {
        Some(OpError { code: ErrorCode::InvalidArgument, message, .. })
            if message.contains("is no command of the monitors") =>
        {
            anyhow::anyhow!(
                "the leading monitor is too old for this command: upgrade all daemons, then run `nacre upgrade finish`"
            )
        }
        _ => error,
    }
}

/// The directory of the development cluster whose credential is in use, or else the host's.
pub fn daemons_dir(context: &Context) -> PathBuf {
    let file = context.has_credential_file().then(|| context.credential_file().ok()).flatten();
    let beside = file.and_then(|file| Some(file.canonicalize().ok()?.parent()?.to_owned()));
    beside.filter(|dir| dir.join("dev.json").exists()).unwrap_or_else(|| crate::host::FOLDER.into())
}
