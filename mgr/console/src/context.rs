//! What every administrative command has: which cluster, how to print, how long to wait; and the
//! asking itself.

use crate::output::{self, Format};
use anyhow::Context as _;
use bytes::Bytes;
use nacre_admin::osd_daemon::OsdCommand;
use nacre_admin::text::utc;
use nacre_admin::{Answer as _, Command};
use nacre_client::Cluster;
use nacre_net::client::connect;
use nacre_net::clock::Clock;
use nacre_net::messenger::EXPIRY_NOTICE_SECONDS;
use nacre_net::reactor::block_on;
use nacre_net::tls::Credentials;
use nacre_process::background::FOLDER;
use nacre_types::OsdId;
use nacre_wire::messages::CommandReply;
use serde_json::Value;
use std::future::Future;
use std::path::PathBuf;
use std::sync::Once;
use std::time::Duration;

/// The administrator's credential file on a host of the cluster.
pub const ADMIN: &str = "/etc/nacre/admin.nacre";
/// With a timeout this short, the error comes soon enough.
const SILENT_WAIT_MAX: Duration = Duration::from_secs(5);

pub struct Context {
    pub cluster: Option<PathBuf>,
    pub format: Format,
    pub timeout: Duration,
}

impl Context {
    pub fn credentials(&self) -> anyhow::Result<Credentials> {
        let path = self.credential_file()?;
        let credentials = Credentials::load_and_follow(&path)?;
        let has_port = |address: &str| {
            address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok())
        };
        if let Some(mon) = credentials.monitors.first()
            && !credentials.monitors.iter().any(|mon| has_port(&mon.address))
        {
            anyhow::bail!(
                "{}: the address '{}' of mon.{} has no port: write HOST:PORT, such as 10.0.0.1:6789",
                path.display(),
                mon.address,
                mon.name
            );
        }
        let end = credentials.expires_at().unwrap_or(i64::MAX);
        let left = end.saturating_sub((Clock::start().wall_ms() / 1000).cast_signed());
        if left < EXPIRY_NOTICE_SECONDS && !credentials.is_renewable() {
            static WARNING: Once = Once::new();
            WARNING.call_once(|| {
                eprintln!(
                    "warning: the certificate in {} expires at {}, and the file is read-only. \
                     Replace it with one from `nacre auth get {} -o FILE`",
                    path.display(),
                    utc(end.unsigned_abs() * 1000),
                    credentials.entity
                );
            });
        }
        Ok(credentials)
    }

    /// Whether a file was named or is in a usual place. Unlike the calls that use it, this issues none.
    pub fn has_credential_file(&self) -> bool {
        self.cluster.is_some() || usual_places().iter().any(|path| path.exists())
    }

    /// For a command that acts on something local of cluster `fsid`: refuses a credential of another
    /// cluster. Such a command must work without a usable credential.
    pub fn check_cluster(&self, fsid: &str, subject: &str, advice: &str) -> anyhow::Result<()> {
        if self.has_credential_file()
            && let Ok(file) = self.credential_file()
            && let Ok(Credentials { fsid: named, .. }) = Credentials::load(&file)
        {
            anyhow::ensure!(
                named == fsid,
                "{subject} serves cluster {fsid}, but {} is of cluster {named}. Nothing was \
                 changed. {advice}",
                file.display()
            );
        }
        Ok(())
    }

    /// The file that was named, else the first there is in the usual places.
    pub fn credential_file(&self) -> anyhow::Result<PathBuf> {
        if let Some(path) = &self.cluster {
            return Ok(path.clone());
        }
        let places = usual_places();
        // One that cannot be looked at is there: reading it says what is wrong.
        let exists = |path: &&PathBuf| path.try_exists().unwrap_or(true);
        if let Some(path) = places.iter().find(exists) {
            return Ok(path.clone());
        }
        if let Some(path) = super::monitor_host::credential_file(self) {
            return Ok(path);
        }
        let places: Vec<String> = places.iter().map(|path| path.display().to_string()).collect();
        anyhow::bail!(
            "no credential file: none was given with --cluster FILE or in $NACRE_CLUSTER, and \
             none is at {}. An administrator creates one with 'nacre auth get client.NAME -o \
             FILE'. To create a cluster, run 'nacre init', or 'nacre dev up --dir DIR' for a \
             development cluster",
            places.join(" or ")
        )
    }

    /// The command still waits, because a script may be about to start the cluster.
    fn warn_if_stopped(&self) {
        if self.timeout > SILENT_WAIT_MAX
            && let Some(dir) = dev_dir(self)
            && dir.join("pids").read_dir().is_ok_and(|mut pids| pids.next().is_none())
        {
            eprintln!(
                "warning: the development cluster is stopped: start it with `nacre dev up --dir \
                 {}`. Waiting for up to {} s",
                nacre_net::private::shell_word(&dir),
                self.timeout.as_secs()
            );
        }
    }

    /// Connects on the present reactor. Finding the credentials can need one of its own.
    pub async fn connect(
        &self,
        credentials: Credentials,
    ) -> anyhow::Result<nacre_net::client::Connection> {
        self.warn_if_stopped();
        let connection = connect(credentials, self.timeout).await?.with_workers()?;
        connection.cluster().observe_migrations(output::progress::migration);
        Ok(connection)
    }

    /// Connects, runs `work`, and disconnects in order.
    pub fn with_cluster<T, F>(&self, work: impl FnOnce(Cluster) -> F) -> anyhow::Result<T>
    where
        F: Future<Output = anyhow::Result<T>>,
    {
        let credentials = self.credentials()?;
        block_on(async {
            let connection = self.connect(credentials).await?;
            let result = work(connection.cluster()).await;
            connection.shutdown().await;
            result
        })?
    }

    /// Asks the monitors.
    pub fn ask<C: Command>(&self, command: &C) -> anyhow::Result<C::Answer> {
        anyhow::ensure!(
            super::plan::wrapped(command).is_none(),
            "'{}' cannot be planned",
            C::WORDS
        );
        self.with_cluster(async |cluster: Cluster| Ok(cluster.ask(command).await?))
    }

    /// The answer as it came, with the bulk that came along; `input` goes with the command.
    pub fn reply<C: Command>(&self, command: &C, input: Bytes) -> anyhow::Result<CommandReply> {
        self.with_cluster(async |cluster: Cluster| {
            Ok(cluster.command(super::plan::to_json(command), input).await?)
        })
    }

    /// Gives the monitors a command and prints what they answer.
    pub fn run<C: Command>(&self, command: &C) -> anyhow::Result<()> {
        self.run_with(command, Bytes::new())
    }

    pub fn run_with<C: Command>(&self, command: &C, input: Bytes) -> anyhow::Result<()> {
        match super::plan::wrapped(command) {
            Some(plan) => self.print_reply(&plan, input).map_err(crate::explain_old_leader),
            None => self.print_reply(command, input),
        }
    }

    fn print_reply<C: Command>(&self, command: &C, input: Bytes) -> anyhow::Result<()> {
        let reply = self.reply(command, input)?;
        match self.format {
            // As it is, whatever this program knows of it.
            Format::Json => output::print(self.format, &parse(&reply.json)?, |_| String::new()),
            Format::Human => {
                let text = C::answer(&reply.json)?.text();
                output::say(if text.is_empty() { &reply.message } else { &text });
            }
        }
        Ok(())
    }

    /// Sends a command to one OSD and prints the answer: as it came with `--json`, else by `text`.
    pub fn run_on_osd<C: OsdCommand>(
        &self,
        osd: OsdId,
        command: &C,
        text: impl FnOnce(&C::Answer, &Value) -> String,
    ) -> anyhow::Result<()> {
        let reply = self.with_cluster(async |cluster: Cluster| {
            Ok(cluster.osd_admin(osd, C::WORDS, &command.to_json()).await?)
        })?;
        let answer = C::answer(&reply.json)?;
        output::print(self.format, &parse(&reply.json)?, |json| text(&answer, json));
        Ok(())
    }
}

/// Like [`Context::run`], for a command that release 0.1.0 lacks.
pub fn run_new_command(context: &Context, command: &impl Command) -> anyhow::Result<()> {
    context.run(command).map_err(crate::explain_old_leader)
}

/// The directory of the development cluster whose credential is in use, or else the host's.
pub fn daemons_dir(context: &Context) -> PathBuf {
    dev_dir(context).unwrap_or_else(|| FOLDER.into())
}

/// The directory of the development cluster whose credential is in use.
pub fn dev_dir(context: &Context) -> Option<PathBuf> {
    let file = context.has_credential_file().then(|| context.credential_file().ok()).flatten();
    let beside = file.and_then(|file| Some(file.canonicalize().ok()?.parent()?.to_owned()));
    beside.filter(|dir| dir.join("dev.json").exists())
}

/// The user's own file, then the machine's.
fn usual_places() -> Vec<PathBuf> {
    let home = std::env::var_os("HOME").filter(|home| !home.is_empty());
    let own = home.map(|home| PathBuf::from(home).join(".config/nacre/admin.nacre"));
    own.into_iter().chain([PathBuf::from(ADMIN)]).collect()
}

fn parse(json: &str) -> anyhow::Result<Value> {
    if json.is_empty() {
        return Ok(Value::Null);
    }
    serde_json::from_str(json).context("the cluster's reply is not valid JSON")
}
