//! The things that can be backed up, by their names on the command line and in a backup.

use anyhow::{anyhow, bail};
use std::fmt;
use std::str::FromStr;

const DEFAULT_S3_POOL: &str = "s3";

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Source {
    /// `pool` may be `POOL/NAMESPACE`.
    Image {
        pool: String,
        name: String,
    },
    /// A subvolume, or the files of a file system outside its subvolumes.
    Tree {
        fs: String,
        subvolume: Option<String>,
    },
    Bucket {
        pool: String,
        name: String,
    },
    /// The objects of a pool that are no part of an image, a file system or a bucket.
    Objects {
        pool: String,
    },
}

/// A name as a directory's. No pool, image, subvolume or bucket has an `@` in its own.
pub fn component(name: &str) -> String {
    if matches!(name, "." | "..") { format!("@{name}") } else { name.replace('/', "@") }
}

impl Source {
    /// Its directory in a backup.
    pub(crate) fn path(&self) -> String {
        let (kind, parent, name) = match self {
            Source::Image { pool, name } => ("images", pool, Some(name)),
            Source::Tree { fs, subvolume: None } => ("filesystems", fs, None),
            Source::Tree { fs, subvolume } => ("subvolumes", fs, subvolume.as_ref()),
            Source::Bucket { pool, name } => ("buckets", pool, Some(name)),
            Source::Objects { pool } => ("objects", pool, None),
        };
        let names = [parent].into_iter().chain(name);
        names.fold(kind.into(), |path, name| format!("{path}/{}", component(name)))
    }

    /// What `restore --to` names, which must be of the same kind.
    pub(crate) fn renamed(&self, to: &str) -> anyhow::Result<Source> {
        let text = self.to_string();
        let (kind, _) = text.split_once(':').unwrap_or_default();
        let name = to.strip_prefix(&format!("{kind}:")).unwrap_or(to);

        // Each pool has its own accounts, so a bucket that lands in another gets another owner.
        if let Source::Bucket { pool, .. } = self
            && pool != DEFAULT_S3_POOL
            && !name.contains(['/', ':'])
        {
            bail!(
                "{self} is not in the pool {DEFAULT_S3_POOL}, so name the pool: --to {pool}/{name}"
            );
        }

        // A colon before the first slash ends a kind, because no pool or file system has one.
        let has_other_kind = name.split('/').next().is_some_and(|first| first.contains(':'));
        let target = format!("{kind}:{name}").parse().ok().filter(|_| !has_other_kind);
        target.ok_or_else(|| {
            anyhow!("--to must be a name of the same kind as {self}, but is '{name}'")
        })
    }
}

impl FromStr for Source {
    type Err = String;

    fn from_str(text: &str) -> Result<Source, String> {
        let (kind, path) = text.split_once(':').unwrap_or_default();
        let names: Vec<&str> = path.split('/').collect();
        let is_plain = !names.contains(&"") && !path.contains('@');
        Ok(match (if is_plain { kind } else { "" }, &names[..]) {
            ("image", &[ref pool @ .., name]) if matches!(pool.len(), 1 | 2) => {
                Source::Image { pool: pool.join("/"), name: name.into() }
            }
            ("subvolume", &[fs, name]) => {
                Source::Tree { fs: fs.into(), subvolume: Some(name.into()) }
            }
            ("fs", &[fs]) => Source::Tree { fs: fs.into(), subvolume: None },
            ("bucket", &[name]) => {
                Source::Bucket { pool: DEFAULT_S3_POOL.into(), name: name.into() }
            }
            ("bucket", &[pool, name]) => Source::Bucket { pool: pool.into(), name: name.into() },
            ("objects", &[pool]) => Source::Objects { pool: pool.into() },
            _ => {
                Err("write image:POOL/NAME, subvolume:FS/NAME, fs:FS, bucket:NAME or objects:POOL")?
            }
        })
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Image { pool, name } => write!(f, "image:{pool}/{name}"),
            Source::Tree { fs, subvolume: None } => write!(f, "fs:{fs}"),
            Source::Tree { fs, subvolume: Some(name) } => write!(f, "subvolume:{fs}/{name}"),
            Source::Bucket { pool, name } if pool == DEFAULT_S3_POOL => write!(f, "bucket:{name}"),
            Source::Bucket { pool, name } => write!(f, "bucket:{pool}/{name}"),
            Source::Objects { pool } => write!(f, "objects:{pool}"),
        }
    }
}

impl serde::Serialize for Source {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> serde::Deserialize<'de> for Source {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Source, D::Error> {
        String::deserialize(from)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_name_has_the_same_kind_and_changes_the_pool_only_if_it_says_so() {
        let renamed = |source: &str, to| source.parse::<Source>().unwrap().renamed(to);
        for (source, to, target) in [
            ("image:rbd/a", "cold/a:b", "image:cold/a:b"),
            ("image:rbd/a", "image:rbd/b", "image:rbd/b"),
            ("bucket:a", "b", "bucket:s3/b"),
            ("bucket:cold/a", "cold/b", "bucket:cold/b"),
            ("bucket:cold/a", "bucket:s3/b", "bucket:s3/b"),
        ] {
            assert_eq!(renamed(source, to).unwrap(), target.parse().unwrap());
        }
        for (source, to, error) in [
            ("bucket:cold/a", "b", "--to cold/b"),
            ("bucket:cold/a", "bucket:b", "--to cold/b"),
            ("image:rbd/a", "subvolume:files/b", "the same kind"),
            ("image:rbd/a", "b", "the same kind"),
        ] {
            assert!(renamed(source, to).unwrap_err().to_string().contains(error), "{to}");
        }
    }
}
