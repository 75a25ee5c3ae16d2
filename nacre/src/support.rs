//! Finding out what happened: the audit log and the live cluster log.

pub mod audit;
pub mod follow;

pub use nacre_console::times;

use crate::admin::Context;
use anyhow::Context as _;
use clap::ArgMatches;
use nacre_net::tls::Credentials;
use nacre_telemetry::crash::spool::Spool;
use nacre_telemetry::crash::{recorder, submit};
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
