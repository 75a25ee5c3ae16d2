//! The command line of `nacre mirror`.

mod change;
mod target;

use crate::pairing::{TOKEN_BYTES_MAX, Token};
use crate::peer::{self, Settings};
use crate::status;
use anyhow::{Context as _, Result};
use change::Change;
use clap::{Args, Subcommand};
use nacre_admin::job::Ls;
use nacre_client::Cluster;
use nacre_console::{Context, output, rates, times};
use nacre_os::file::{Access, replace};
use serde_json::{Value, json};
use std::io::Read;
use std::path::{Path, PathBuf};
use target::{Place, Target};

#[derive(Subcommand)]
pub enum MirrorCommand {
    /// Write the token with which another cluster becomes a pool's peer.
    Token {
        #[command(flatten)]
        options: Options,
        /// The file to write, or - for stdout. Keep it secret: it can read the pool.
        #[arg(short, long, value_name = "FILE")]
        output: PathBuf,
    },
    /// Add, list, change and remove peers.
    #[command(subcommand)]
    Peer(PeerCommand),
    /// Start to mirror an image, a group, a subvolume, or all present and future ones.
    Enable(Target),
    /// Stop mirroring. The peer moves its copy to the trash.
    Disable {
        #[command(flatten)]
        target: Target,
        /// Do not ask before disabling a whole pool or file system.
        #[arg(long)]
        yes: bool,
    },
    /// Show roles, lag and split brains.
    #[command(mut_arg("name", |name| {
        name.required(false).default_value("").hide_default_value(true)
    }))]
    Status(Target),
    /// Make the primary read-only, and hand it over to the peer.
    Demote(Target),
    /// Make this site the primary, once it has all data of the demoted peer.
    Promote {
        #[command(flatten)]
        target: Target,
        /// Do without the peer: continue from the last complete point, and lose later writes.
        #[arg(long)]
        force: bool,
    },
    /// End a split brain: keep this site's data as a snapshot, and follow the peer.
    Resync(Target),
}

#[derive(Subcommand)]
pub enum PeerCommand {
    /// Pair with the cluster that wrote a token, in both directions.
    Add {
        #[command(flatten)]
        options: Options,
        /// The token's file, or - for stdin.
        #[arg(value_name = "FILE")]
        token: PathBuf,
    },
    /// List the peers and this site's settings.
    Ls,
    /// Change this site's interval or rate limit.
    Set {
        #[command(flatten)]
        options: Options,
        /// Stop mirroring new images or subvolumes by default. Present mirrors stay.
        #[arg(long)]
        only_enabled: bool,
    },
    /// Stop mirroring with the peer, and revoke its access. All data and roles stay.
    Rm(Place),
}

#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    place: Place,
    /// How often this site takes a point, such as 10s. At first 1m, or what the token says.
    #[arg(long, value_name = "DURATION", value_parser = times::seconds)]
    every: Option<u64>,
    /// The most bytes per second that this site pulls, such as 50M, or `none`.
    #[arg(long = "bandwidth", visible_alias = "rate")]
    #[arg(value_name = "RATE", value_parser = rates::bytes_per_second)]
    rate: Option<u64>,
}

/// A command's result as JSON and as text.
type Output = (Value, String);

impl Options {
    async fn settings(&self, cluster: &Cluster, token: Option<&Token>) -> Result<Settings> {
        let mut new = self.place.defaults(cluster).await?;
        new.every_seconds = token.map_or(new.every_seconds, |it| it.settings.every_seconds);
        let mut settings = peer::find(cluster, &new.pool).await?.map_or(new, |it| it.settings);
        settings.every_seconds = self.every.unwrap_or(settings.every_seconds);
        settings.bytes_per_second = self.rate.or(settings.bytes_per_second).filter(|it| *it > 0);
        Ok(settings)
    }
}

impl MirrorCommand {
    pub fn run(self, context: &Context) -> Result<()> {
        if let MirrorCommand::Disable { target, yes } = &self {
            let question =
                format!("Move all of the peer's copies of {} to its trash?", target.name);
            output::confirm(&question, *yes || !target.is_whole())?;
        }
        let (value, text) = context.with_cluster(async |cluster: Cluster| {
            let (target, change) = match self {
                MirrorCommand::Token { options, output } => {
                    return write_token(&cluster, &options, &output).await;
                }
                MirrorCommand::Peer(command) => return command.run(&cluster).await,
                MirrorCommand::Status(target) => return show_status(&cluster, &target).await,
                MirrorCommand::Enable(target) => return change::enable(&cluster, &target).await,
                MirrorCommand::Disable { target, .. } => (target, Change::Disable),
                MirrorCommand::Demote(target) => (target, Change::Demote),
                MirrorCommand::Promote { target, force: false } => (target, Change::Promote),
                MirrorCommand::Promote { target, force: true } => (target, Change::Force),
                MirrorCommand::Resync(target) => (target, Change::Resync),
            };
            let connect = crate::mounts::connector(context.credentials()?);
            Box::pin(change.apply_to_all(&cluster, &target, connect)).await
        })?;
        output::print(context.format, &value, |_| text);
        Ok(())
    }
}

async fn write_token(cluster: &Cluster, options: &Options, file: &Path) -> Result<Output> {
    let token = peer::token(cluster, &options.settings(cluster, None).await?).await?;
    if file == Path::new("-") {
        return Ok((json!({ "token": token }), token));
    }
    let (name, place) = (file.display().to_string(), &options.place);
    replace(file, token.as_bytes(), Access::Private).context(format!("cannot write {name}"))?;
    let text =
        format!("Wrote {name}. On the other cluster, run `nacre mirror peer add {place} {name}`.");
    Ok((json!({ "file": name }), text))
}

fn read_token(file: &Path) -> std::io::Result<String> {
    let input: Box<dyn Read> = match file == Path::new("-") {
        true => Box::new(std::io::stdin()),
        false => Box::new(std::fs::File::open(file)?),
    };
    std::io::read_to_string(input.take(TOKEN_BYTES_MAX))
}

async fn show_status(cluster: &Cluster, target: &Target) -> Result<Output> {
    let (mut all, mut problems, mut places) = (Vec::new(), String::new(), Vec::new());
    if target.name.is_empty() {
        places.extend(peer::list(cluster).await?.into_iter().map(|peer| peer.settings));
    } else {
        places.push(target.place().defaults(cluster).await?);
    }
    // A tenant may see its mirrors, and not the jobs.
    let jobs = cluster.ask(&Ls::default()).await.unwrap_or_default();
    for settings in &places {
        let pool = cluster.pool(&settings.pool).await?;
        all.extend(status::gather(settings, &pool, &target.records(settings, &pool).await?).await);
        for job in jobs.iter().filter(|job| *job.rules.id == peer::job_id(&settings.pool)) {
            let problem = if job.rules.paused { Some("is paused") } else { job.problem.as_deref() };
            problems.extend(problem.map(|why| format!("\nJob {}: {why}", job.rules.id)));
        }
    }
    Ok((serde_json::to_value(&all)?, status::text(&all) + &problems))
}

impl PeerCommand {
    async fn run(self, cluster: &Cluster) -> Result<Output> {
        let text = match self {
            PeerCommand::Add { options, token: file } => {
                let token = read_token(&file).context(format!("cannot read {}", file.display()))?;
                let settings = options.settings(cluster, Some(&Token::parse(&token)?)).await?;
                Some(match peer::add(cluster, &settings, &token).await? {
                    true => "Paired in both directions. Delete the token now.",
                    false => "Added the peer. It was paired before, and got no new access here.",
                })
            }
            PeerCommand::Set { options, only_enabled } => {
                options.place.settings(cluster).await?;
                let mut settings = options.settings(cluster, None).await?;
                settings.all &= !only_enabled;
                peer::configure(cluster, &settings).await?;
                None
            }
            PeerCommand::Rm(place) => {
                peer::remove(cluster, &place.defaults(cluster).await?.pool).await?;
                Some(
                    "Removed the peer. Each mirror keeps its role and points until it is disabled.",
                )
            }
            PeerCommand::Ls => None,
        };
        let peers = serde_json::to_value(peer::list(cluster).await?)?;
        let columns = [
            ("POOL", "pool"),
            ("PEER", "fsid"),
            ("INTERVAL (S)", "every_seconds"),
            ("ALL", "all"),
            ("RATE (B/S)", "bytes_per_second"),
        ];
        let text = text.map_or_else(|| output::rows(&peers, &columns), String::from);
        Ok((peers, text))
    }
}
