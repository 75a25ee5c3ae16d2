//! The things that can be backed up, by their names on the command line and in a backup.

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
