//! `nacre audit`, and the entries for commands that change data without the monitors.

use super::times;
use crate::admin::Context;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args};
use nacre_admin::audit::{ENTRIES_MAX, Ls, Report};
use nacre_client::Cluster;
use nacre_types::{EntityName, Feature};
use std::sync::OnceLock;
use std::time::Duration;

/// Their arguments are recorded, so none of them may take a secret.
const REPORTED: &[&str] = &[
    "backup prune",
    "backup release",
    "backup rm",
    "fs client clear-losses",
    "fs client evict",
    "fs quota set",
    "fs scrub start",
    "fs scrub undo",
    "fs snapshot create",
    "fs snapshot rename",
    "fs snapshot rm",
    "fs subvolume snapshot create",
    "fs subvolume snapshot rm",
    "fs subvolume snapshot rollback",
    "image clone",
    "image create",
    "image flatten",
    "image group rm",
    "image group snap create",
    "image group snap rm",
    "image group snap rollback",
    "image import",
    "image import-diff",
    "image migrate",
    "image namespace create",
    "image namespace rm",
    "image rename",
    "image resize",
    "image rm",
    "image snap create",
    "image snap purge",
    "image snap rename",
    "image snap rm",
    "image snap rollback",
    "image take-over",
    "image trash mv",
    "image trash purge",
    "image trash restore",
    "image trash rm",
    "image unfence",
    "mirror demote",
    "mirror disable",
    "mirror enable",
    "mirror promote",
    "mirror resync",
    "node forget",
    "object rm",
    "osd clear-errors",
    "pg mark-unfound-lost",
    "pg repair",
    "restore",
    "s3 bucket chown",
    "s3 bucket rm",
    "s3 import",
    "s3 issuer add",
    "s3 issuer rm",
    "s3 key create",
    "s3 key import",
    "s3 key rm",
    "s3 key set",
    "s3 kms create",
    "s3 kms disable",
    "s3 kms enable",
    "s3 kms rotate",
    "s3 quota rm",
    "s3 quota set",
    "s3 rate rm",
    "s3 rate set",
    "s3 replication resync",
    "s3 user create",
    "s3 user rm",
    "s3 user set",
    "s3 webhook rm",
];
const GLOBAL_OPTIONS: [&str; 3] = ["cluster", "json", "timeout"];
/// The command itself has succeeded, and should not wait long for a quorum.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// The ID that this process's command gave to what it created, which its arguments do not show.
static CREATED: OnceLock<String> = OnceLock::new();

#[derive(Args)]
pub struct AuditArgs {
    /// Number of most recent entries to show, at most 1000.
    #[arg(default_value_t = 50, value_parser = clap::value_parser!(u64).range(1..=ENTRIES_MAX))]
    entries: u64,
    /// Show only changes by this entity, such as client.admin.
    #[arg(long, value_name = "ENTITY")]
    who: Option<EntityName>,
    /// Show only changes from this time on: an age such as 2h, or a UTC time such as 2026-12-24 or
    /// '2026-12-24 18:00:00'.
    #[arg(long, value_name = "TIME", value_parser = times::wall_ms)]
    since: Option<u64>,
    /// Show only changes before this time.
    #[arg(long, value_name = "TIME", value_parser = times::wall_ms)]
    until: Option<u64>,
}

impl AuditArgs {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let AuditArgs { entries, who, since, until } = self;
        let is_ordered = since.zip(until).is_none_or(|(since, until)| since < until);
        anyhow::ensure!(is_ordered, "--since must be earlier than --until");
        nacre_console::run_new_command(
            context,
            &Ls { num: Some(entries), who: who.map(Into::into), since_ms: since, until_ms: until },
        )
    }
}

/// Adds an ID to the entry of the running command.
pub fn note_created(id: &str) {
    CREATED.get_or_init(|| id.into());
}

/// Reports a command that has succeeded, if it is one of [`REPORTED`].
pub(super) fn report(context: &Context, command: String, arguments: &ArgMatches) {
    // Programs that read the audit log know these commands by their first name.
    let command = command.replace("s3 account ", "s3 user ");
    if !REPORTED.contains(&command.as_str()) {
        return;
    }
    let report = Report { command, arguments: describe(arguments) };
    let sent = context.with_cluster(async |cluster: Cluster| {
        cluster.set_timeout(Some(context.timeout.min(REPORT_TIMEOUT)));
        if cluster.osdmap().await?.has(Feature::ClientAudit) {
            cluster.ask(&report).await?;
        }
        Ok(())
    });
    if let Err(error) = sent {
        eprintln!(
            "warning: the command succeeded, but may be missing from the audit log: {error:#}"
        );
    }
}

/// What was typed, as `name="value"`.
fn describe(arguments: &ArgMatches) -> String {
    let mut words = Vec::new();
    for id in arguments.ids().map(clap::Id::as_str) {
        let is_group = arguments.try_get_many::<clap::Id>(id).is_ok();
        let is_typed = arguments.value_source(id) == Some(ValueSource::CommandLine);
        if is_typed && !is_group && !GLOBAL_OPTIONS.contains(&id) {
            let values = arguments.get_raw(id).into_iter().flatten();
            words.extend(values.map(|value| format!("{id}={value:?}")));
        }
    }
    words.extend(CREATED.get().map(|id| format!("created={id:?}")));
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    #[test]
    fn the_reported_commands_exist() {
        let root = crate::cli::Cli::command();
        for words in super::REPORTED {
            let found =
                words.split(' ').try_fold(&root, |command, word| command.find_subcommand(word));
            assert!(found.is_some_and(|command| !command.has_subcommands()), "{words}");
        }
    }
}
