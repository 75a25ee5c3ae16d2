//! What a command names: a pool or a file system, or one mirror in it.

use crate::peer::{self, Records, Settings};
use anyhow::{Context as _, Result, bail, ensure};
use clap::Args;
use nacre_client::{Cluster, Pool};
use nacre_mirroring::Kind;
use nacre_types::Epoch;
use std::fmt;

#[derive(Args)]
pub struct Place {
    /// The pool. It has the same name on both sites.
    #[arg(value_name = "POOL")]
    name: String,
    /// The name is that of a file system, whose subvolumes are mirrored.
    #[arg(long)]
    fs: bool,
}

#[derive(Args)]
pub struct Target {
    /// image:POOL/IMAGE, subvolume:FS/NAME, or POOL for all its images. `image:` is optional.
    #[arg(value_name = "NAME")]
    pub name: String,
    /// The name is that of a group of images: POOL/GROUP.
    #[arg(long)]
    group: bool,
    /// The name is FS/SUBVOLUME, or FS for all subvolumes.
    #[arg(long, conflicts_with = "group")]
    fs: bool,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.fs { "--fs " } else { "" }, self.name)
    }
}

impl Place {
    pub async fn defaults(&self, cluster: &Cluster) -> Result<Settings> {
        if self.name.contains(':') {
            bail!(
                "'{}' is no pool or file system: write image:POOL/IMAGE, subvolume:FS/NAME or POOL",
                self.name
            );
        }
        let (name, map) = (&self.name, cluster.fsmap_after(Epoch::ZERO, cluster.timeout()).await?);
        let mut all = map.file_systems.values().filter(|fs| !fs.is_subvolume());
        if !self.fs {
            let id = cluster.pool(name).await.ok().map(|pool| pool.id());
            if let Some(fs) =
                all.find(|fs| [fs.data_pool, fs.metadata_pool].map(Some).contains(&id))
            {
                bail!("the pool '{name}' belongs to a file system: write --fs {}", fs.name);
            }
            return Ok(Settings::new(name));
        }
        let found = all.find(|fs| fs.name == *name);
        let fs = found.context(format!("there is no file system '{name}': see `nacre fs ls`"))?;
        let pool = cluster.pool_of_id(fs.data_pool).await?;
        Ok(Settings { fs: Some(name.clone()), ..Settings::new(pool.name()) })
    }

    /// The stored settings. It fails unless there is a peer or a token.
    pub async fn settings(&self, cluster: &Cluster) -> Result<Settings> {
        let found = peer::find(cluster, &self.defaults(cluster).await?.pool).await?;
        let text = format!("'{}' has no peer: run `nacre mirror token {self}` first", self.name);
        Ok(found.context(text)?.settings)
    }
}

impl Target {
    pub fn place(&self) -> Place {
        Place { name: self.name.split('/').next().unwrap_or_default().into(), fs: self.fs }
    }

    pub fn is_whole(&self) -> bool {
        !self.name.contains('/') && !self.group
    }

    /// The kind, the namespace and the name of the one thing that it names.
    pub fn single(&self) -> Result<(Kind, &str, &str)> {
        let (_, rest) = self.name.split_once('/').context("write a group as POOL/GROUP")?;
        let (namespace, name) = rest.split_once('/').unwrap_or(("", rest));
        ensure!(!self.fs || namespace.is_empty(), "write a subvolume as FS/SUBVOLUME");
        let kind = match self {
            Target { fs: true, .. } => Kind::Subvolume,
            Target { group: true, .. } => Kind::Group,
            _ => Kind::Image,
        };
        Ok((kind, namespace, name))
    }

    pub async fn records(&self, settings: &Settings, pool: &Pool) -> Result<Records> {
        if self.is_whole() {
            let (records, problems) = settings.records(pool).await?;
            problems.iter().for_each(|problem| eprintln!("warning: skipped in {problem}"));
            return Ok(records);
        }
        let (kind, namespace, name) = self.single()?;
        let found = settings.site(pool, namespace).find(kind, name).await?;
        let record = found.context(format!("{} is not mirrored", self.name))?;
        Ok(Records::from([((namespace.into(), record.id.clone()), record)]))
    }
}
