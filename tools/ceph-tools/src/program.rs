//! What the three programs share: connecting, printing, the audit log and exit codes.

use crate::arguments::Arguments;
use crate::{ceph, rados, rbd};
use futures_util::future::LocalBoxFuture;
use nacre_admin::audit::Report;
use nacre_ceph::{Error, Result};
use nacre_client::{Cluster, OpError};
use nacre_console::output::harmless;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

/// Programs parse this line. It names the release of Ceph that the tests compare with.
const VERSION: &str =
    concat!("ceph version 16.2.15 (nacre) compatible, Nacre ", env!("CARGO_PKG_VERSION"), "\n");
const COMMON_OPTIONS: &str = "\nEvery command takes -c FILE, --cluster NAME, --id ID, -n NAME, -m MONITORS and -k KEYRING.\n\
This program is part of Nacre. For everything else, see `nacre --help`.\n";
const AUDIT_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Program {
    pub(crate) name: &'static str,
    /// Pairs such as `-p=pool`.
    pub(crate) aliases: &'static str,
    /// The options that take a value. They may come before the command.
    pub(crate) valued: &'static str,
    pub(crate) usage: fn() -> String,
    pub(crate) main: fn(Arguments) -> Result<()>,
    /// Returns the exit code and the message.
    pub(crate) failure: fn(&Error) -> (i32, String),
}

pub const PROGRAMS: [Program; 3] = [ceph::PROGRAM, rados::PROGRAM, rbd::PROGRAM];

impl Program {
    /// The program by whose name this process was started.
    pub fn called() -> Option<Program> {
        let path = PathBuf::from(std::env::args_os().next()?);
        PROGRAMS.into_iter().find(|program| path.ends_with(program.name))
    }

    pub fn run(&self) -> ExitCode {
        let Err(error) = self.try_run() else { return ExitCode::SUCCESS };
        let (code, text) = (self.failure)(&error);
        if error.errno != libc::EPIPE {
            note(&text);
        }
        ExitCode::from(u8::try_from(code).unwrap_or(1).max(1))
    }

    fn try_run(&self) -> Result<()> {
        let arguments = Arguments::parse(self)?;
        if arguments.has("version") {
            print(VERSION)
        } else if arguments.has("help") || arguments.words.first().is_some_and(|it| it == "help") {
            print(&((self.usage)() + COMMON_OPTIONS))
        } else {
            (self.main)(arguments)
        }
    }
}

fn write(bytes: &[u8]) -> Result<()> {
    Ok(io::stdout().write_all(bytes).and_then(|()| io::stdout().flush())?)
}

/// Names come from other clients, so a terminal does not get their control characters.
pub fn print(text: &str) -> Result<()> {
    match io::IsTerminal::is_terminal(&io::stdout()) {
        true => write(harmless(&text.replace('\t', "    ")).as_bytes()),
        false => write(text.as_bytes()),
    }
}

pub fn note(text: &str) {
    let _ = writeln!(io::stderr(), "{}", harmless(text));
}

/// Ends as Ceph's messages do, which scripts match: `(2) No such file or directory`.
pub fn with_errno(error: &Error) -> String {
    let text = io::Error::from_raw_os_error(error.errno).to_string();
    let text = format!("({}) {}", error.errno, text.split(" (os").next().unwrap_or_default());
    match error.errno {
        0 => error.message.clone(),
        _ if error.message.is_empty() => text,
        _ => format!("{}: {text}", error.message),
    }
}

/// Keeps the error number of the cause.
pub fn from_anyhow(error: anyhow::Error) -> Error {
    let of_cluster = error.downcast_ref::<OpError>().map(|it| Error::from(it.clone()).errno);
    let errno = of_cluster.or_else(|| error.downcast_ref::<io::Error>()?.raw_os_error());
    Error::new(errno.unwrap_or(libc::EINVAL), format!("{error:#}"))
}

pub type Work<T = ()> = for<'a> fn(&'a Arguments, &'a Cluster) -> LocalBoxFuture<'a, Result<T>>;

/// Connects, runs the command, and reports it to the audit log if its syntax says so.
pub fn connected<T>(arguments: &Arguments, work: Work<T>) -> Result<T> {
    nacre_net::reactor::block_on(async {
        let connection = arguments.config.connect().await?;
        let cluster = connection.cluster();
        let result = work(arguments, &cluster).await;
        if let (Ok(_), Some(report)) = (&result, &arguments.report)
            && cluster
                .current_osdmap()
                .is_some_and(|map| map.has(nacre_types::Feature::ClientAudit))
            && let Err(error) = cluster.ask_within::<Report>(report, AUDIT_TIMEOUT).await
        {
            note(&format!("warning: the command succeeded, but the audit log lacks it: {error}"));
        }
        connection.shutdown().await;
        result
    })?
}
