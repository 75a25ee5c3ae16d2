//! The whole cluster in a backup: all its sources, and its configuration in `cluster.json`.

mod restore;

use crate::bucket::existing_store;
use crate::session::Session;
use crate::{Source, tree};
use anyhow::Result;
use nacre_admin::schedule::Target;
use nacre_admin::{Command as _, auth, config, crush, fs, job, pool, schedule};
use nacre_client::fs::Subvolumes;
use nacre_client::fs::tree::Tree;
use nacre_client::{Cluster, if_found};
use nacre_restic::Node;
use nacre_restic::text::base64;
use nacre_s3::archive::Archive;
use nacre_types::{EntityName, PoolId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

pub const RECORD: &str = "cluster.json";

#[derive(Serialize, Deserialize)]
pub struct Configuration {
    settings: Vec<config::Setting>,
    /// The CRUSH map as text. Only its rules fit other hosts.
    crush: String,
    pools: Vec<pool::Pool>,
    /// Pools with the names of their image namespaces.
    namespaces: Vec<(String, String)>,
    filesystems: Vec<fs::FileSystem>,
    /// Capabilities name a tree by its ID.
    trees: BTreeMap<u32, Source>,
    clients: Vec<auth::Entity>,
    /// By pool.
    s3_accounts: BTreeMap<String, Accounts>,
    /// The schedule of a directory comes with its path.
    schedules: Vec<(Source, Option<String>, schedule::Add)>,
    jobs: Vec<job::Add>,
}

#[derive(Serialize, Deserialize)]
struct Accounts(#[serde(with = "base64")] Vec<u8>);

async fn pools(cluster: &Cluster) -> Result<Vec<pool::Pool>> {
    match cluster.ask(&pool::Ls { detail: true }).await? {
        pool::Pools::Details(pools) => Ok(pools),
        pool::Pools::Names(_) => anyhow::bail!("the monitors' list of pools has no details"),
    }
}

async fn settings(cluster: &Cluster) -> Result<Vec<config::Setting>> {
    Ok(match cluster.ask(&config::Dump {}).await? {
        config::Settings::All(all) => all,
        config::Settings::One(one) => vec![one],
    })
}

async fn crush_text(cluster: &Cluster) -> Result<String> {
    let reply = cluster.command(crush::Get {}.to_json(), bytes::Bytes::new()).await?;
    Ok(String::from_utf8(reply.output.to_vec())?)
}

/// All file systems and subvolumes, by ID.
pub async fn trees(cluster: &Cluster) -> Result<BTreeMap<u32, Source>> {
    let mut all = BTreeMap::new();
    for fs::FileSystem { id, name: fs, .. } in cluster.ask(&fs::Ls {}).await?.0 {
        for one in Subvolumes::new(cluster, &fs).list().await? {
            all.insert(one.id, Source::Tree { fs: fs.clone(), subvolume: Some(one.name) });
        }
        all.insert(id, Source::Tree { fs, subvolume: None });
    }
    Ok(all)
}

pub async fn sources(session: &Session) -> Result<BTreeSet<Source>> {
    let (cluster, mut all) = (&session.cluster, BTreeSet::new());
    for source in trees(cluster).await?.into_values() {
        match &source {
            Source::Tree { subvolume: Some(name), .. } if name.starts_with(tree::STAGING) => {
                session.note(format!("{source} is not backed up: it is being restored"));
                continue;
            }
            Source::Tree { fs, subvolume: None }
                if !Subvolumes::new(cluster, fs).list_removed().await?.is_empty() =>
            {
                session.note(format!("the removed subvolumes of {source} are not backed up"));
            }
            _ => {}
        }
        all.insert(source);
    }
    for pool::Pool { pool_name: pool, .. } in pools(cluster).await? {
        session.attempt(format!("pool {pool}"), add_sources(session, &pool, &mut all).await);
    }
    Ok(all)
}

async fn add_sources(session: &Session, name: &str, all: &mut BTreeSet<Source>) -> Result<()> {
    let outer = session.cluster.pool(name).await?;
    for namespace in outer.image_namespaces().await?.into_iter().chain([String::new()]) {
        let pool = outer.with_namespace(&namespace);
        all.extend(
            pool.images().await?.into_iter().map(|name| Source::Image { pool: pool.path(), name }),
        );
        if !pool.trash().await?.is_empty() {
            session.note(format!("the images in the trash of {} are not backed up", pool.path()));
        }
        for group in pool.image_groups().await? {
            if !pool.image_group(&group).snapshots().await?.is_empty() {
                let fate = "are backed up as snapshots of its images";
                session.note(format!("the snapshots of group {}/{group} {fate}", pool.path()));
            }
        }
    }
    if let Some(store) = existing_store(&session.cluster, name).await? {
        let buckets = store.buckets(None, "", "", usize::MAX).await?.0.into_iter();
        all.extend(buckets.map(|one| Source::Bucket { pool: name.into(), name: one.name }));
    }
    all.insert(Source::Objects { pool: name.into() });
    Ok(())
}

pub async fn save(session: &Session) -> Result<Node> {
    let cluster = &session.cluster;
    let mut saved = Configuration {
        settings: settings(cluster).await?,
        crush: crush_text(cluster).await?,
        pools: pools(cluster).await?,
        namespaces: Vec::new(),
        filesystems: cluster.ask(&fs::Ls {}).await?.0,
        trees: trees(cluster).await?,
        clients: cluster.ask(&auth::Ls {}).await?.auth_dump,
        s3_accounts: BTreeMap::new(),
        schedules: Vec::new(),
        jobs: cluster.ask(&job::Ls::default()).await?.into_iter().map(|job| job.rules).collect(),
    };
    saved.clients.retain(|one| matches!(*one.entity, EntityName::Client(_)));
    for pool::Pool { pool_name: pool, .. } in saved.pools.clone() {
        session.attempt(format!("pool {pool}"), saved.add_pool(cluster, &pool).await);
    }
    for one in cluster.ask(&schedule::Ls {}).await?.0 {
        let subject = format!("the schedule of {}", one.rules.name);
        session.attempt(subject, if_found(saved.add_schedule(cluster, one.rules).await));
    }
    let own = job::Id::new(job::Kind::Backup, &session.name);
    for remote in cluster.ask(&job::LsRemotes::default()).await?.iter().filter(|it| *it.id != own) {
        session.note(format!("the keys for {} at {} are not backed up", remote.id, remote.address));
    }
    session.repository.save_json(RECORD, &saved).await
}

impl Configuration {
    async fn add_pool(&mut self, cluster: &Cluster, pool: &str) -> Result<()> {
        let names = cluster.pool(pool).await?.image_namespaces().await?;
        self.namespaces.extend(names.into_iter().map(|name| (pool.to_string(), name)));
        if let Some(store) = existing_store(cluster, pool).await? {
            self.s3_accounts.insert(pool.into(), Accounts(Archive::new(store).accounts().await?));
        }
        Ok(())
    }

    async fn add_schedule(
        &mut self,
        cluster: &Cluster,
        rules: schedule::Add,
    ) -> nacre_client::Result<()> {
        let source = match &*rules.target {
            Target::Subvolume { id, .. } => self.trees.get(id).cloned(),
            Target::Image { pool, namespace, id } => {
                let pool = cluster.pool_of_id(PoolId(*pool)).await?.with_namespace(namespace);
                Some(Source::Image { pool: pool.path(), name: pool.image_of_id(id).await?.name })
            }
        };
        let (Some(source), mut path) = (source, None) else { return Ok(()) };
        if let Some((tree, directory)) = rules.target.as_directory() {
            path = Tree::of_id(cluster, tree).paths(&[directory]).await?.remove(&directory);
            if path.is_none() {
                return Ok(());
            }
        }
        self.schedules.push((source, path, rules));
        Ok(())
    }
}
