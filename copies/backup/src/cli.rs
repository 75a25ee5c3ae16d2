//! `nacre backup`.

use crate::catalog::Backup;
use crate::repository::{FileKind, Intent};
use crate::session::{Session, checked_id};
use crate::{Access, Schedule, Source, add_repository, backup, cluster};
use anyhow::{Context as _, Result, ensure};
use clap::{Args, Subcommand};
use nacre_admin::job::{self, Kind, LsRemotes, RmRemote};
use nacre_admin::text::{human_bytes, printable, utc};
use nacre_client::Cluster;
use nacre_console::{Context, explain_old_leader, output};
use nacre_s3_client::{AccessArgs, split_url};
use nacre_transfer::files::Input;
use serde_json::{Value, json};
use std::path::PathBuf;

/// At a lower rate, one pack would take so long that a job would count as stuck.
const RATE_MIN: u64 = 64 << 10;

#[derive(Subcommand)]
pub enum BackupCommand {
    /// Manage the repositories that this cluster knows.
    #[command(subcommand)]
    Repo(RepoCommand),
    /// Back up now, on this host. Only what has changed since the last such run is read.
    Run {
        /// The repository's name.
        repository: String,
        /// What to back up: image:POOL/NAME, subvolume:FS/NAME, fs:FS, bucket:NAME or objects:POOL.
        /// Default: the whole cluster, with its configuration. The snapshots of file systems and
        /// subvolumes are not included.
        #[arg(value_name = "SOURCE")]
        sources: Vec<Source>,
        /// Read all data again. Only what the repository lacks is sent.
        #[arg(long)]
        full: bool,
        /// Read slowly, so that clients wait less, as a schedule does.
        #[arg(long)]
        background: bool,
        #[command(flatten)]
        limit: RateLimit,
    },
    /// Back up at an interval, remove old backups, and verify and prune the repository daily.
    Schedule(Schedule),
    /// List the backups in a repository, or what one of them contains and lacks.
    Ls {
        /// The repository's name.
        repository: String,
        /// A backup's ID.
        id: Option<String>,
    },
    /// Check that every backup has all its data, and read that data back.
    Verify {
        /// The repository's name.
        repository: String,
        /// Read only this share of the data, chosen at random.
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(0..=100))]
        percent: u64,
        #[command(flatten)]
        limit: RateLimit,
    },
    /// Remove a backup. The next prune frees its space.
    Rm {
        /// The repository's name.
        repository: String,
        /// The backup's ID.
        id: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Free the space that no backup needs. Backups and restores wait meanwhile.
    Prune {
        /// The repository's name.
        repository: String,
        #[command(flatten)]
        limit: RateLimit,
    },
    /// Remove the snapshots that backups keep in the cluster. The next backup reads all data.
    Release {
        /// The repository's name.
        repository: String,
    },
}

#[derive(Subcommand)]
pub enum RepoCommand {
    /// Add a restic repository, and create it if there is none. Repeat this to store new keys.
    Add(AddArgs),
    /// List the repositories.
    Ls,
    /// Forget a repository, and release its snapshots in the cluster. Its backups stay.
    Rm {
        /// The repository's name.
        name: String,
    },
}

#[derive(Args)]
pub struct AddArgs {
    /// A name for the repository in this cluster.
    name: String,
    /// A directory's absolute path, or `s3:https://HOST/BUCKET/PREFIX`.
    location: String,
    /// The file with the repository's password, or `-` for stdin.
    #[arg(long, value_name = "FILE")]
    password_file: PathBuf,
    #[command(flatten)]
    s3: AccessArgs,
}

#[derive(Args, Default)]
pub struct RateLimit {
    /// Transfer at most this much per second to and from the repository, such as 50M, or `none`.
    #[arg(long = "bandwidth", visible_alias = "rate-limit")]
    #[arg(value_name = "RATE", value_parser = parse_rate)]
    pub rate_limit: Option<u64>,
}

fn parse_rate(text: &str) -> Result<u64, String> {
    let rate = nacre_console::rates::bytes_per_second(text)?;
    if (1..RATE_MIN).contains(&rate) {
        Err("give at least 64K, or `none` for no limit".into())
    } else {
        Ok(rate)
    }
}

impl RateLimit {
    pub(crate) fn apply(&self, session: &Session) {
        session.repository.backend.bytes_per_second.set(self.rate_limit.filter(|&rate| rate > 0));
    }
}

impl BackupCommand {
    pub fn run(self, context: &Context) -> Result<()> {
        use BackupCommand::*;
        match &self {
            Repo(command) => command.run(context).map_err(explain_old_leader),
            Schedule(schedule) => add_jobs(context, schedule).map_err(explain_old_leader),
            Release { repository } => release(context, repository),
            Run { repository, sources, full, background, limit } => {
                report(context, repository, limit, async |it| {
                    if *background {
                        it.pacer.enable(&it.cluster).await?;
                    }
                    save(it, sources, *full).await
                })
            }
            Ls { repository, id } => {
                report(context, repository, &RateLimit::default(), async |it| match id {
                    Some(id) => it.repository.locked(Intent::Read, show(it, id)).await,
                    None => list(it).await,
                })
            }
            Verify { repository, percent, limit } => {
                report(context, repository, limit, async |it| verify(it, *percent).await)
            }
            Rm { repository, id, yes } => {
                output::confirm(&format!("Remove the backup {id} for good?"), *yes)?;
                report(context, repository, &RateLimit::default(), async |it| {
                    it.repository.locked(Intent::Read, remove(it, id)).await
                })
            }
            Prune { repository, limit } => report(context, repository, limit, async |it| {
                let freed = it.repository.prune().await?;
                Ok((json!({ "freed_bytes": freed }), format!("Freed {}.", human_bytes(freed))))
            }),
        }
    }
}

/// A command's result as JSON and as text.
type Report = Result<(Value, String)>;

fn report(
    context: &Context,
    repository: &str,
    limit: &RateLimit,
    work: impl AsyncFnOnce(&Session) -> Report,
) -> Result<()> {
    Session::run(context, repository, None, async |session| {
        limit.apply(session);
        let (json, text) = work(session).await?;
        session.finish(context, json, text)
    })
}

async fn save(session: &Session, sources: &[Source], is_full: bool) -> Report {
    let new = backup::run(session, sources, None, is_full).await?;
    let read = session.repository.content_bytes.get();
    let sent = session.repository.backend.written_bytes.get();
    let json = json!({ "id": new.id, "read_bytes": read, "sent_bytes": sent });
    Ok((json, format!("Saved {}.", backup::summary(session, &new))))
}

async fn list(session: &Session) -> Report {
    let found = session.repository.snapshots().await?;
    session.problems.replace(found.unreadable_snapshots);
    let mut table =
        nacre_admin::text::Table::new(&["ID", "TIME (UTC)", "CLUSTER", "JOB", "CONTENT"]);
    let mut rows = Vec::new();
    for one in Backup::among(found.snapshots).iter().rev() {
        let (cluster, paths) = (&one.snapshot.hostname, &one.snapshot.paths);
        let content = if one.is_whole_cluster() { "whole cluster".into() } else { paths.join(" ") };
        table.row([
            one.id.short(),
            utc(one.time_ms()),
            cluster.chars().take(8).collect(),
            one.job().unwrap_or("-").into(),
            printable(&content, 80) + if one.is_complete() { "" } else { " (incomplete)" },
        ]);
        rows.push(json!({
            "id": one.id, "time_ms": one.time_ms(), "cluster": cluster, "job": one.job(),
            "paths": paths, "complete": one.is_complete(),
        }));
    }
    Ok((
        json!({ "backups": rows }),
        if rows.is_empty() { "No backups.".into() } else { table.render() },
    ))
}

async fn show(session: &Session, id: &str) -> Report {
    let all = Backup::among(session.repository.inventory(Intent::Read).await?.snapshots);
    let manifest = Backup::find(&all, id)?.manifest(&session.repository).await?;
    session.notes.replace(manifest.notes);
    let mut lines = Vec::from_iter(manifest.items.keys().map(Source::to_string));
    let json = json!({ "sources": lines, "failed": manifest.problems });
    lines.extend(manifest.problems.iter().map(|problem| format!("failed: {problem}")));
    Ok((json, lines.join("\n")))
}

async fn verify(session: &Session, percent: u64) -> Report {
    let (repository, turn) = (&session.repository, session.cluster.random() % 100);
    let verified = repository.locked(Intent::Read, repository.verify(percent, turn)).await?;
    let (count, read) = (verified.snapshots, repository.backend.read_bytes.get());
    let verdict = match verified.problems.is_empty() {
        true => "No damage found",
        false => "Move the damaged files out of the repository, then back up and prune",
    };
    session.problems.replace(verified.problems);
    let text = format!("Backups checked: {count}, {} read. {verdict}.", human_bytes(read));
    Ok((json!({ "backups": count, "read_bytes": read }), text))
}

async fn remove(session: &Session, id: &str) -> Report {
    let all = Backup::among(session.repository.snapshots().await?.snapshots);
    let id = Backup::find(&all, id)?.id;
    session.repository.backend.remove(FileKind::Snapshot, id).await?;
    Ok((json!({ "id": id }), format!("Removed the backup {}.", id.short())))
}

fn add_jobs(context: &Context, schedule: &Schedule) -> Result<()> {
    let present = context.ask(&job::Ls::default())?;
    let jobs = schedule.jobs(&present)?;
    let id = &jobs[0].id;
    ensure!(
        present.iter().all(|old| old.rules.id != *id || old.rules.remote == jobs[0].remote),
        "{id} writes to another repository: choose another --name, or run `nacre job rm {id}`"
    );
    jobs.iter().try_for_each(|job| context.ask(job))?;
    let [saving, checking] = jobs.map(|job| job.id);
    output::print(context.format, &json!({ "jobs": [saving, checking] }), |_| {
        format!("Scheduled {saving}, which starts now, and {checking}: see `nacre job ls`.")
    });
    Ok(())
}

fn release(context: &Context, repository: &str) -> Result<()> {
    let prefix = backup::point_prefix(repository);
    context.with_cluster(async |cluster: Cluster| {
        let mut all = Vec::from_iter(cluster::trees(&cluster).await?.into_values());
        for pool in cluster.image_pools().await? {
            all.extend(
                pool.images()
                    .await?
                    .into_iter()
                    .map(|name| Source::Image { pool: pool.path(), name }),
            );
        }
        let mut result = Ok(());
        for source in all {
            let released =
                backup::release(&cluster, &source, &|name| name.starts_with(&prefix)).await;
            let advice = || format!("{source} needs `nacre backup release {repository}` again");
            result = result.and(released.with_context(advice));
        }
        result
    })
}

impl RepoCommand {
    fn run(&self, context: &Context) -> Result<()> {
        match self {
            RepoCommand::Add(args) => args.run(context),
            RepoCommand::Ls => {
                let all = context.ask(&LsRemotes::default())?.into_iter();
                let all = all.filter(|remote| remote.id.kind == Kind::Backup);
                let rows = all.map(|one| json!({ "name": one.id.name, "location": one.address }));
                output::print(context.format, &rows.collect(), |rows| {
                    output::rows(rows, &[("NAME", "name"), ("LOCATION", "location")])
                });
                Ok(())
            }
            RepoCommand::Rm { name } => {
                context.run(&RmRemote::new(checked_id(Kind::Backup, name)?))?;
                release(context, name)
            }
        }
    }
}

impl AddArgs {
    fn run(&self, context: &Context) -> Result<()> {
        let password = Input::open(&self.password_file)?.read_all(4_096, "the longest password")?;
        let password =
            String::from_utf8(password).ok().context("the password is not UTF-8 text")?;
        // restic reads the same password from the same file.
        let password = password.trim_start_matches('\u{feff}').trim().into();
        let mut access = Access { location: self.location.clone(), password, ..Access::default() };
        if let Some(url) = self.location.strip_prefix("s3:") {
            let config = self.s3.config(&split_url(url)?.0)?;
            ensure!(
                config.session_token.is_none(),
                "temporary S3 keys expire: use a permanent key"
            );
            (access.access_key, access.secret_key) = (config.access_key, config.secret_key);
            (access.region, access.ca_pem) = (config.region, config.ca_pem.unwrap_or_default());
        }
        let add = async |cluster: Cluster| add_repository(&cluster, &self.name, &access).await;
        let (is_new, name) = (context.with_cluster(add)?, &self.name);
        output::print(
            context.format,
            &json!({ "name": name, "created": is_new }),
            |_| match is_new {
                true => format!(
                    "Created the repository '{name}'. Keep its password outside the cluster."
                ),
                false => format!("Added the existing repository '{name}'."),
            },
        );
        Ok(())
    }
}
