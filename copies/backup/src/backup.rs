//! One run of a backup. A source that fails is named, and the others are still saved.
//!
//! Images and trees are read from a snapshot, the *point*, which stays as the base of the next run.
//! Its name is `.backup.REPOSITORY.JOB.TIME`, so that no job removes the points of another.

use crate::catalog::{Backup, FORMAT, INCOMPLETE_TAG, JOB_TAG, MANIFEST, Manifest, TAG};
use crate::folder::Folder;
use crate::repository::{Intent, now_ns};
use crate::session::Session;
use crate::{Source, bucket, cluster, image, objects, tree};
use anyhow::{Context as _, Result, anyhow, ensure};
use nacre_admin::text::human_bytes;
use nacre_client::Cluster;
use nacre_restic::{Id, Node, Snapshot};
use std::collections::{BTreeMap, BTreeSet};

pub const POINT_PREFIX: &str = ".backup.";
/// A source that is in none of this many earlier backups is read in full.
const BASES_MAX: usize = 20;

pub struct Run<'a> {
    pub session: &'a Session,
    pub sources: BTreeSet<Source>,
    pub point: String,
    /// How the names of this job's points begin.
    series: String,
    is_whole_cluster: bool,
}

/// The tree of a source, or why a backup of the whole cluster leaves the source out.
pub type Saved = std::result::Result<Id, &'static str>;

/// How the names of all points for a repository begin.
pub fn point_prefix(repository: &str) -> String {
    format!("{POINT_PREFIX}{}.", Id::of(repository.as_bytes()).short())
}

/// Removes the selected points of a source.
pub async fn release(
    cluster: &Cluster,
    source: &Source,
    selects: &dyn Fn(&str) -> bool,
) -> Result<()> {
    let released = match source {
        Source::Image { pool, name } => image::release(cluster, pool, name, selects).await,
        Source::Tree { fs, subvolume } => {
            tree::release(cluster, fs, subvolume.as_deref(), selects).await
        }
        Source::Bucket { .. } | Source::Objects { .. } => Ok(()),
    };
    Ok(nacre_client::if_found(released).map(drop)?)
}

pub fn summary(session: &Session, backup: &Backup) -> String {
    let repository = &session.repository;
    let bytes = [repository.content_bytes.get(), repository.backend.written_bytes.get()];
    let ([read, sent], id) = (bytes.map(human_bytes), backup.id.short());
    let state = if backup.is_complete() { "" } else { " (incomplete)" };
    format!("backup {id}{state}: {read} read, {sent} sent")
}

/// Backs up the sources, or without any the whole cluster.
pub async fn run(
    session: &Session,
    sources: &[Source],
    job: Option<&str>,
    is_full: bool,
) -> Result<Backup> {
    let work = async {
        session.repository.fill_reserve().await?;
        let found = session.repository.inventory(Intent::Append).await?;
        let (hostname, time) = (session.cluster.fsid(), now_ns());
        let mut earlier = Backup::among(found.snapshots);
        earlier.retain(|one| !is_full && one.snapshot.hostname == hostname && one.job() == job);
        let series = point_prefix(&session.name) + &Id::of(job.unwrap_or("").as_bytes()).short();
        let point =
            format!("{series}.{:012x}{:04x}", time / 1_000_000, session.cluster.random() as u16);
        let (is_whole_cluster, mut sources) =
            (sources.is_empty(), BTreeSet::from_iter(sources.to_vec()));
        let mut paths = Vec::from_iter(sources.iter().map(|one| format!("/{}", one.path())));
        if is_whole_cluster {
            (sources, paths) = (cluster::sources(session).await?, vec!["/".into()]);
        }
        let tags =
            [TAG.into()].into_iter().chain(job.map(|job| format!("{JOB_TAG}{job}"))).collect();
        let run = Run { session, sources, point, series, is_whole_cluster };
        run.execute(&earlier, Snapshot { time, tree: Id::default(), paths, hostname, tags }).await
    };
    session.repository.locked(Intent::Append, work).await
}

impl Run<'_> {
    async fn execute(&self, earlier: &[Backup], snapshot: Snapshot) -> Result<Backup> {
        let (session, bases) = (self.session, self.bases(earlier).await);
        let has_unknown_gaps = !session.problems.borrow().is_empty();
        let (mut items, mut gaps) = (BTreeMap::new(), BTreeSet::new());
        for source in self.sources.iter().take_while(|_| session.repository.check_uploads().is_ok())
        {
            session.begin(source);
            let saved = Box::pin(self.save(source, bases.get(source))).await;
            items.extend(Some(source.clone()).zip(session.attempt(source, saved).flatten()));
            if !items.contains_key(source) || session.skipped.get() > 0 {
                gaps.insert(source.clone());
            }
        }
        let mut found =
            Manifest { items: items.clone(), gaps, has_unknown_gaps, ..Manifest::default() };
        let result = match self.check_unbased(&mut found, &bases).await {
            Ok(()) => self.commit(found, snapshot).await,
            Err(error) => Err(error),
        };
        for source in &self.sources {
            let is_saved = result.is_ok() && items.contains_key(source);
            let selects =
                |name: &str| if is_saved { self.is_earlier(name) } else { name == self.point };
            if let Err(error) = release(&session.cluster, source, &selects).await {
                session.note(format!("{source} keeps a snapshot until the next run: {error}"));
            }
            session.advance();
        }
        result
    }

    /// An unchanged directory gets its old blob again, also if that is damaged. Only a base was
    /// checked before.
    async fn check_unbased(
        &self,
        found: &mut Manifest,
        bases: &BTreeMap<Source, (String, Id)>,
    ) -> Result<()> {
        let repository = &self.session.repository;
        for (source, &tree) in &found.items {
            if !bases.get(source).is_some_and(|(_, base)| repository.is_marked(*base)) {
                repository.flush().await?;
                let checked = repository.mark_tree(tree).await.context("run `nacre backup verify`");
                if self.session.attempt(source, checked).is_none() {
                    found.gaps.insert(source.clone());
                }
            }
        }
        Ok(())
    }

    fn is_earlier(&self, point: &str) -> bool {
        point.starts_with(&self.series) && *point < *self.point
    }

    /// The point and the tree of each source in its last backup.
    async fn bases(&self, earlier: &[Backup]) -> BTreeMap<Source, (String, Id)> {
        let (mut bases, mut loaded) = (BTreeMap::new(), 0);
        for backup in earlier {
            let mut lacking = self.sources.iter().filter(|source| !bases.contains_key(*source));
            if loaded < BASES_MAX && lacking.any(|source| backup.may_have(source)) {
                loaded += 1;
                let manifest = backup.manifest(&self.session.repository).await.unwrap_or_default();
                for (source, tree) in manifest.items {
                    bases.entry(source).or_insert((manifest.point.clone(), tree));
                }
            }
        }
        bases
    }

    async fn save(&self, source: &Source, base: Option<&(String, Id)>) -> Result<Option<Id>> {
        let (session, (point, mut base)) = (self.session, base.cloned().unzip());
        let is_leftover = |name: &str| self.is_earlier(name) && Some(name) != point.as_deref();
        release(&session.cluster, source, &is_leftover).await?;
        // Parts of a base are reused unread, so the repository must still have all of it. A tree
        // checks that while it waits for its diff.
        if let Some(tree) = base.filter(|_| !matches!(source, Source::Tree { .. })) {
            base = session.repository.mark_tree(tree).await.ok().and(base);
        }
        let saved = match source {
            Source::Image { pool, name } => image::save(self, pool, name, base).await?,
            Source::Tree { fs, subvolume } => {
                tree::save(self, fs, subvolume.as_deref(), base).await?
            }
            Source::Bucket { pool, name } => bucket::save(session, pool, name, base).await?,
            Source::Objects { pool } => objects::save(session, pool, base).await?,
        };
        match saved {
            Err(reason) if self.is_whole_cluster => {
                session.note(format!("{source} is not backed up: {reason}"));
                Ok(None)
            }
            saved => saved.map(Some).map_err(|reason| anyhow!(reason)),
        }
    }

    async fn commit(&self, found: Manifest, mut snapshot: Snapshot) -> Result<Backup> {
        let (session, repository) = (self.session, &self.session.repository);
        repository.check_uploads()?;
        let mut root = Folder::default();
        if self.is_whole_cluster {
            let file = cluster::save(session).await?;
            root.insert(&file.name, &file);
        }
        for (source, tree) in &found.items {
            let is_new = root.insert(source.path().as_bytes(), &Node::directory(b"", *tree));
            ensure!(is_new, "{source} cannot be a directory's name: rename it");
        }
        let (notes, problems) = (session.notes.borrow().clone(), session.problems.borrow().clone());
        ensure!(self.is_whole_cluster || !found.items.is_empty(), "{}", problems.join("\n"));
        snapshot.tags.extend((!problems.is_empty()).then(|| INCOMPLETE_TAG.to_string()));
        let manifest =
            Manifest { format: FORMAT, point: self.point.clone(), notes, problems, ..found };
        root.insert(MANIFEST.as_bytes(), &repository.save_json(MANIFEST, &manifest).await?);
        snapshot.tree = root.save(repository).await?;
        Ok(Backup { id: repository.commit(&snapshot).await?, snapshot })
    }
}
