//! `nacre restore`. It only creates: what exists is never replaced.

use crate::catalog::{Backup, Manifest};
use crate::cli::RateLimit;
use crate::cluster::{self, Configuration};
use crate::pages::PageReader;
use crate::repository::Intent;
use crate::session::Session;
use crate::{Source, bucket, image, objects, tree};
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use nacre_admin::text::utc;
use nacre_client::if_found;
use nacre_console::Context;
use nacre_restic::Id;
use serde_json::json;
use std::ffi::OsString;
use std::fmt;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;
use tokio::signal::unix::{SignalKind, signal};

/// The error for a target that is in the way.
#[derive(Debug)]
pub struct Exists;

impl fmt::Display for Exists {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("it already exists: remove it first, or restore to another place")
    }
}

#[derive(clap::Args)]
pub struct RestoreArgs {
    /// The repository's name, from `nacre backup repo add`.
    repository: String,
    /// What to restore: image:POOL/NAME, subvolume:FS/NAME, fs:FS, bucket:NAME or objects:POOL.
    #[arg(required_unless_present = "all")]
    source: Option<Source>,
    /// Restore all data and the configuration into an empty cluster.
    #[arg(long, conflicts_with_all = ["source", "path", "to", "output"])]
    all: bool,
    /// Continue a restore of --all, fs: or objects:. It keeps what exists, and restores the rest.
    #[arg(long, conflicts_with_all = ["path", "output"])]
    resume: bool,
    /// The backup's ID, from `nacre backup ls`. Default: the newest that has the source.
    #[arg(long, value_name = "ID")]
    backup: Option<String>,
    /// Restore only this file, directory or object.
    #[arg(long)]
    path: Option<OsString>,
    /// Restore under this name, such as rbd/db-old. With the --path of a file, the new path.
    #[arg(long, value_name = "NAME")]
    to: Option<String>,
    /// Write the image, file or object to a new local file, or to stdout for `-`.
    #[arg(short, long, value_name = "FILE", conflicts_with = "to")]
    output: Option<PathBuf>,
    /// Ignore the repository's locks. A prune that is running can then make the restore fail.
    #[arg(long)]
    no_lock: bool,
    #[command(flatten)]
    limit: RateLimit,
}

impl RestoreArgs {
    pub fn run(self, context: &Context) -> Result<()> {
        let can_resume = matches!(
            self.source,
            None | Some(Source::Objects { .. } | Source::Tree { subvolume: None, .. })
        );
        ensure!(can_resume || !self.resume, "this restore starts over: repeat it without --resume");
        Session::run(context, &self.repository, None, async |session| {
            self.limit.apply(session);
            let work = async {
                tokio::select! {
                    result = Box::pin(self.restore(session)) => result,
                    result = handle_signals(session), if self.output.is_none() => result,
                }
            };
            let (id, time_ms) = match self.no_lock {
                true => work.await?,
                false => session.repository.locked(Intent::Read, work).await?,
            };

            let verb =
                if session.problems.borrow().is_empty() { "Restored" } else { "Partly restored" };
            let summary = format!("{verb} from backup {} of {}.", id.short(), utc(time_ms));
            if self.output.as_ref().is_some_and(|path| path == "-") {
                eprintln!("{summary}");
                let problems = session.problems.take();
                ensure!(problems.is_empty(), "{}", problems.join("\n"));
                return Ok(());
            }
            session.finish(context, json!({ "id": id, "time_ms": time_ms }), summary)
        })
    }

    async fn restore(&self, session: &Session) -> Result<(Id, u64)> {
        let found = session.repository.inventory(Intent::Read).await?;
        if let (None, Some(problem)) = (&self.backup, found.unreadable_snapshots.first()) {
            bail!("{problem}. That may be the newest backup, so choose one with --backup");
        }
        let backups = Backup::among(found.snapshots);
        for backup in self.candidates(session, &backups)? {
            let (mut manifest, id) =
                (backup.manifest(&session.repository).await?, backup.id.short());
            if self.all && !self.resume {
                check_empty(session).await?;
            }
            self.resolve(session, backup, &mut manifest).await?;
            match &self.source {
                None => self.restore_all(session, backup, &manifest).await?,
                Some(source) => {
                    let Some(&tree) = manifest.items.get(source) else { continue };
                    self.report_gaps(session, source, &manifest);
                    let restored = self.restore_one(session, source, tree).await;
                    restored
                        .with_context(|| format!("cannot restore {source} from backup {id}"))?;
                }
            }
            return Ok((backup.id, backup.time_ms()));
        }
        let what = self.source.as_ref().map_or("a whole cluster".into(), Source::to_string);
        let is_foreign = |one: &Backup| one.snapshot.hostname != session.cluster.fsid();
        let hint = match self.backup.is_none() && backups.iter().any(is_foreign) {
            true => ", and choose another cluster's with --backup",
            false => "",
        };
        bail!("found no backup of {what}: see `nacre backup ls {}`{hint}", self.repository)
    }

    /// Replaces the manifest's trees with those that restic has left of them.
    async fn resolve(
        &self,
        session: &Session,
        backup: &Backup,
        manifest: &mut Manifest,
    ) -> Result<()> {
        let (repository, Manifest { items, problems, .. }) = (&session.repository, manifest);
        items.retain(|source, _| self.source.as_ref().is_none_or(|wanted| wanted == source));
        // A restore needs none of the directories above its sources, so they may be damaged.
        let found = repository.trees_of(backup.snapshot.tree, items.keys()).await;
        for ((source, saved), found) in items.clone().into_iter().zip(found.unwrap_or_default()) {
            let resolved = match repository.resolve(&source, saved, found).await {
                Err(error) if self.all => {
                    items.remove(&source);
                    problems.push(format!("{source}: {error:#}"));
                    continue;
                }
                resolved => resolved?,
            };
            if !resolved.is_exact {
                session.problems.borrow_mut().push(format!(
                    "{source}: `restic repair` has removed its quotas, or the data that it reported"
                ));
            }
            items.insert(source, resolved.tree);
        }
        Ok(())
    }

    /// What an incomplete backup lacks may lie outside a `--path`, and then is no failure.
    fn report_gaps(&self, session: &Session, source: &Source, manifest: &Manifest) {
        let gaps = manifest.problems.iter().filter(|it| it.starts_with(&format!("{source}: ")));
        let list = if self.path.is_some() { &session.notes } else { &session.problems };
        list.borrow_mut().extend(gaps.map(|gap| format!("the backup lacks {gap}")));
        let notes = manifest.notes.iter().filter(|it| it.contains(&format!(" {source} ")));
        session.notes.borrow_mut().extend(notes.filter(|_| self.path.is_none()).cloned());
    }

    fn candidates<'a>(&self, session: &Session, all: &'a [Backup]) -> Result<Vec<&'a Backup>> {
        let mut found = match &self.backup {
            Some(id) => vec![Backup::find(all, id)?],
            None => all.iter().collect(),
        };
        found.retain(|one| {
            self.source.as_ref().map_or(one.is_whole_cluster(), |it| one.may_have(it))
        });
        let is_own = |one: &&Backup| one.snapshot.hostname == session.cluster.fsid();
        if !self.all && found.iter().any(is_own) {
            found.retain(is_own);
        }
        ensure!(
            found.iter().all(|one| one.snapshot.hostname == found[0].snapshot.hostname),
            "the repository has backups of several clusters: choose one with --backup"
        );
        Ok(found)
    }

    async fn restore_one(&self, session: &Session, source: &Source, tree: Id) -> Result<()> {
        let repository = &session.repository;
        match (source, &self.path, &self.output) {
            (Source::Image { .. }, Some(_), _) => bail!("an image has no --path"),
            (_, Some(path), _) => self.restore_part(session, source, tree, path.as_bytes()).await,
            (Source::Image { .. }, None, Some(output)) => {
                repository.export(&repository.node(tree, image::DISK).await?, output).await
            }
            (_, None, Some(_)) => bail!("--output needs the --path of one file or object"),
            (_, None, None) => {
                let target =
                    self.to.as_ref().map_or(Ok(source.clone()), |to| source.renamed(to))?;
                let restored = self.restore_item(session, tree, &target, None).await;
                restored.with_context(|| format!("the target {target}"))
            }
        }
    }

    async fn restore_part(
        &self,
        session: &Session,
        source: &Source,
        tree: Id,
        path: &[u8],
    ) -> Result<()> {
        let repository = &session.repository;
        if let Source::Tree { fs, subvolume } = source {
            let node = repository.find(tree, [tree::FILES.as_bytes(), b"/", path].concat()).await?;
            let node = node.context("it has no such path: choose an earlier one with --backup")?;
            let to = self.to.as_ref().map_or(path, String::as_bytes);
            return match &self.output {
                Some(output) => repository.export(&node, output).await,
                None => tree::restore_path(session, (fs, subvolume.as_deref()), node, to).await,
            };
        }
        ensure!(self.to.is_none(), "an object keeps its name: use --output instead of --to");
        let entry = PageReader::open(repository, Some(tree)).await?.current(path).await?;
        match (source, &self.output) {
            (_, Some(_)) if entry.is_opaque => bail!("it uses SSE-C: restore it into its bucket"),
            (_, Some(output)) => repository.export(&entry.file(), output).await,
            (Source::Bucket { pool, name }, None) => {
                bucket::restore_one(session, pool, name, &entry).await
            }
            (Source::Objects { pool }, None) => {
                objects::restore_one(session, &session.cluster.pool(pool).await?, &entry).await
            }
            _ => bail!("it has no objects"),
        }
    }

    async fn restore_item(
        &self,
        session: &Session,
        tree: Id,
        target: &Source,
        all: Option<&Manifest>,
    ) -> Result<()> {
        session.begin(target);
        let result = match target {
            Source::Image { pool, name } => {
                Box::pin(image::restore(session, tree, pool, name, all)).await
            }
            Source::Tree { fs, subvolume } => {
                Box::pin(tree::restore(session, tree, fs, subvolume.as_deref(), self.resume)).await
            }
            Source::Bucket { pool, name } => {
                Box::pin(bucket::restore(session, tree, pool, name)).await
            }
            Source::Objects { pool } => Box::pin(objects::restore(session, tree, pool)).await,
        };
        let is_part = self.all || matches!(target, Source::Objects { .. });
        match result {
            Err(error) if self.resume && is_part && error.is::<Exists>() => {
                session.note(format!("{target} exists, and is kept as it is"));
                Ok(())
            }
            result => result,
        }
    }

    async fn restore_all(
        &self,
        session: &Session,
        backup: &Backup,
        manifest: &Manifest,
    ) -> Result<()> {
        let repository = &session.repository;
        let saved: Configuration =
            repository.load_json(backup.snapshot.tree, cluster::RECORD).await?;
        session.notes.replace(manifest.notes.clone());
        let lacking = manifest.problems.iter().map(|problem| format!("the backup lacks {problem}"));
        session.problems.borrow_mut().extend(lacking);
        saved.restore_before_data(session).await?;
        let mut items = Vec::new();
        for (source, &tree) in &manifest.items {
            let record = repository.load_json::<image::Record>(tree, image::RECORD).await.ok();
            let (created_ms, group) =
                record.map(|it| (it.created_ms, it.group)).unwrap_or_default();
            items.push((created_ms, source, tree, group));
        }
        // A parent is older than its clones.
        items.sort();
        for (_, source, tree, group) in items {
            let restore = async {
                self.restore_item(session, tree, source, Some(manifest)).await?;
                join_group(session, source, group).await
            };
            session.attempt(source, restore.await);
            repository.check_interruption().context("continue this restore with --resume")?;
        }
        saved.restore_after_data(session, manifest).await
    }
}

/// The first signal makes the restore fail, so that it removes what is unfinished.
async fn handle_signals<T>(session: &Session) -> Result<T> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    loop {
        tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
        session.repository.check_interruption()?;
        session.repository.interrupt();
        eprintln!("Removing what is unfinished. Interrupt again to leave it.");
    }
}

/// In a cluster that is in use, the restore would bring back revoked keys and clients.
async fn check_empty(session: &Session) -> Result<()> {
    let advice = "restore single things, or use --resume to add all that it lacks";
    for source in cluster::sources(session).await? {
        match &source {
            Source::Tree { subvolume: None, .. } => {}
            Source::Objects { pool } => {
                if let Some(store) = bucket::existing_store(&session.cluster, pool).await? {
                    let is_empty = store.users().await?.is_empty();
                    ensure!(is_empty, "the cluster is not empty, it has S3 accounts: {advice}");
                }
            }
            _ => bail!("the cluster is not empty, it has {source}: {advice}"),
        }
    }
    session.problems.take().first().map_or(Ok(()), |problem| Err(anyhow!("{problem}")))
}

async fn join_group(
    session: &Session,
    source: &Source,
    group: Option<(String, String)>,
) -> Result<()> {
    let (Source::Image { pool, name }, Some((home, group))) = (source, group) else {
        return Ok(());
    };
    let pool = session.cluster.image_pool(pool).await?;
    let group = session.cluster.image_pool(&home).await?.image_group(&group);
    if if_found(group.id().await)?.is_none() {
        group.create().await?;
    }
    if pool.group_of(&pool.image_info(name).await?).await?.is_none() {
        group.add_image(&pool, name).await?;
    }
    Ok(())
}
