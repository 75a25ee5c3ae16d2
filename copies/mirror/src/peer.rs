//! A pool's peer. The monitors store it as the job and the remote `mirror/POOL`.

pub use crate::pairing::{add, token};

use anyhow::{Result, anyhow, ensure};
use nacre_admin::job::{Add, Id, Kind, Ls, LsRemotes, Rm, RmRemote};
use nacre_client::{Cluster, Pool, if_found};
use nacre_mirroring::{Record, Site, peer_entity};
use nacre_types::EntityName;
use nacre_volumes::opening::to_write;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The address of a remote whose token no cluster has used yet.
pub(crate) const UNPAIRED: &str = "unpaired";
const RATE_MIN: u64 = 64 << 10;
/// These bound what a peer can make a job hold in memory.
const NAMESPACES_MAX: usize = 1_000;
const RECORDS_MAX: usize = 10_000;

/// Records by namespace and ID.
pub(crate) type Records = BTreeMap<(String, String), Record>;

/// The settings of one site.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Settings {
    /// The same on both sites. For subvolumes, the data pool.
    pub pool: String,
    /// The file system whose subvolumes are mirrored, instead of images.
    pub fs: Option<String>,
    /// How often this site takes points of its primaries.
    pub every_seconds: u64,
    /// Mirror everything, also what is created later.
    pub all: bool,
    /// The most that this site pulls.
    pub bytes_per_second: Option<u64>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Peer {
    #[serde(flatten)]
    pub settings: Settings,
    /// Absent until a cluster has used the token.
    pub fsid: Option<String>,
}

impl Settings {
    pub fn new(pool: &str) -> Settings {
        let pool = pool.into();
        Settings { pool, fs: None, every_seconds: 60, all: false, bytes_per_second: None }
    }

    /// What the user calls the pool or the file system.
    pub(crate) fn name(&self) -> &str {
        self.fs.as_ref().unwrap_or(&self.pool)
    }

    pub(crate) fn path(&self, namespace: &str, name: &str) -> String {
        let parts = [self.name(), namespace, name].into_iter().filter(|part| !part.is_empty());
        parts.collect::<Vec<_>>().join("/")
    }

    pub(crate) fn check(&self) -> Result<()> {
        ensure!((1..=30 * 86_400).contains(&self.every_seconds), "the interval must be 1s to 30d");
        let is_usable = self.bytes_per_second.is_none_or(|rate| rate >= RATE_MIN);
        ensure!(is_usable, "the rate must be at least 64K, or 0 for no limit");
        entity(&self.pool).map(drop)
    }

    pub(crate) fn site(&self, pool: &Pool, namespace: &str) -> Site {
        self.site_keeping_scope(pool, namespace).pool_wide(self.all)
    }

    /// For settings that are only the defaults: its mirrors keep [`Record::is_pool_wide`].
    pub(crate) fn site_keeping_scope(&self, pool: &Pool, namespace: &str) -> Site {
        match &self.fs {
            Some(fs) => Site::subvolumes(pool, fs, to_write("mirror")),
            None => Site::images(&pool.with_namespace(namespace), to_write("mirror")),
        }
    }

    pub(crate) async fn namespaces(&self, pool: &Pool) -> Result<Vec<String>> {
        let mut all = vec![String::new()];
        if self.fs.is_none() {
            all.extend(pool.image_namespaces().await?);
        }
        ensure!(
            all.len() <= NAMESPACES_MAX,
            "a mirrored pool has under {NAMESPACES_MAX} namespaces"
        );
        Ok(all)
    }

    /// Also returns what was left out. A tenant's damaged records must stop no others.
    pub(crate) async fn records(&self, pool: &Pool) -> Result<(Records, Vec<String>)> {
        let (mut all, mut problems) = (Records::new(), Vec::new());
        for namespace in self.namespaces(pool).await? {
            let (records, damage) = self.site(pool, &namespace).list_readable().await?;
            let path = self.path(&namespace, "");
            problems.extend(damage.map(|error| format!("{path}: {error}")));
            if all.len() + records.len() > RECORDS_MAX {
                problems.push(format!("{path}: the pool has too many mirrors"));
                continue;
            }
            all.extend(records.into_iter().map(|it| ((namespace.clone(), it.id.clone()), it)));
        }
        Ok((all, problems))
    }
}

pub(crate) fn job_id(pool: &str) -> Id {
    Id::new(Kind::Mirror, pool)
}

/// The name under which the peer reads this cluster.
pub(crate) fn entity(pool: &str) -> Result<EntityName> {
    peer_entity(pool).parse().map_err(|_| {
        anyhow!("the name of a mirrored pool has up to 57 ASCII letters, digits, '.', '_' or '-'")
    })
}

/// Changes the settings of a pool that has a peer or a token. A paused job stays paused.
pub async fn configure(cluster: &Cluster, settings: &Settings) -> Result<()> {
    settings.check()?;
    let (id, spec) = (job_id(&settings.pool), serde_json::to_string(settings)?);
    let mut job = Add::new(id.clone(), Some(id.clone()), spec, settings.every_seconds);
    let jobs = cluster.ask(&Ls::default()).await?;
    job.paused = jobs.iter().any(|old| *old.rules.id == id && old.rules.paused);
    Ok(cluster.ask(&job).await?)
}

/// Stops the job, and revokes the peer's access and all tokens. The mirrors keep their roles.
pub async fn remove(cluster: &Cluster, pool: &str) -> Result<()> {
    if_found(cluster.ask(&Rm::new(job_id(pool))).await)?;
    if_found(cluster.ask(&nacre_admin::auth::Rm { entity: entity(pool)?.into() }).await)?;
    if_found(cluster.ask(&RmRemote::new(job_id(pool))).await)?;
    Ok(())
}

pub async fn list(cluster: &Cluster) -> Result<Vec<Peer>> {
    let (remotes, mut peers) = (cluster.ask(&LsRemotes::default()).await?, Vec::new());
    for job in cluster.ask(&Ls::default()).await? {
        if job.rules.id.kind == Kind::Mirror {
            let remote = remotes.iter().find(|remote| *remote.id == *job.rules.id);
            let fsid = remote.map(|remote| remote.address.clone()).filter(|it| it != UNPAIRED);
            peers.push(Peer { settings: serde_json::from_str(&job.rules.spec)?, fsid });
        }
    }
    Ok(peers)
}

pub(crate) async fn find(cluster: &Cluster, pool: &str) -> Result<Option<Peer>> {
    Ok(list(cluster).await?.into_iter().find(|peer| peer.settings.pool == pool))
}
