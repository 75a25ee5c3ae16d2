//! `nacre object`: objects in pools, named POOL/OBJECT.

use super::Context;
use super::object_value::NewValue;
use crate::output::{self, progress};
use anyhow::Context as _;
use bytes::Bytes;
use clap::Subcommand;
use nacre_admin::text::cell;
use nacre_client::Cluster;
use nacre_transfer::object::{ObjectBenchArgs, ObjectSpec, bench_objects, run_get, run_put};
use serde_json::{Value, json};
use std::io::Write as _;
use std::path::PathBuf;

#[derive(Subcommand)]
pub enum ObjectCommand {
    /// Create or replace an object with the contents of a file.
    Put {
        /// Object, as POOL/OBJECT.
        object: ObjectSpec,
        /// File, block device or pipe to read, or `-` for stdin.
        file: PathBuf,
    },
    /// Copy an object's data to a file.
    Get {
        /// Object, as POOL/OBJECT.
        object: ObjectSpec,
        /// File, block device or pipe to write, or `-` for stdout.
        file: PathBuf,
        /// Namespace in the pool, such as fs1 for a file system's objects.
        #[arg(long, default_value = "", hide_default_value = true)]
        namespace: String,
    },
    /// List the objects in a pool.
    Ls {
        /// Pool name.
        pool: String,
        /// List only names that start with this prefix.
        #[arg(long, default_value = "")]
        prefix: String,
        /// Namespace in the pool, such as fs1 for a file system's objects.
        #[arg(long, default_value = "", hide_default_value = true)]
        namespace: String,
    },
    /// Delete objects.
    Rm {
        /// Objects, each as POOL/OBJECT.
        #[arg(required = true)]
        objects: Vec<ObjectSpec>,
        /// Namespace in the pool, such as fs1 for a file system's objects.
        #[arg(long, default_value = "", hide_default_value = true)]
        namespace: String,
    },
    /// Show an object's size and version. With --json, also its modification time.
    Stat {
        /// Object, as POOL/OBJECT.
        object: ObjectSpec,
    },
    /// Manage an object's extended attributes.
    #[command(subcommand)]
    Xattr(XattrCommand),
    /// Manage an object's omap, its ordered key-value map.
    #[command(subcommand)]
    Omap(OmapCommand),
    /// Measure the throughput and latency of object I/O.
    ///
    /// Writes objects named nacre-bench-N, and deletes them afterwards.
    Bench(ObjectBenchArgs),
}

#[derive(Subcommand)]
pub enum XattrCommand {
    /// List an object's extended attributes and their values.
    Ls {
        /// Object, as POOL/OBJECT.
        object: ObjectSpec,
    },
    /// Print the value of an extended attribute.
    Get {
        /// Object, as POOL/OBJECT.
        object: ObjectSpec,
        /// Attribute name.
        name: String,
    },
    /// Set an extended attribute.
    Set {
        /// Object, as POOL/OBJECT.
        object: ObjectSpec,
        /// Attribute name.
        name: String,
        #[command(flatten)]
        value: NewValue,
    },
    /// Remove an extended attribute.
    Rm {
        /// Object, as POOL/OBJECT.
        object: ObjectSpec,
        /// Attribute name.
        name: String,
    },
}

#[derive(Subcommand)]
pub enum OmapCommand {
    /// List an object's omap keys and their values.
    Ls {
        /// Object, as POOL/OBJECT.
        object: ObjectSpec,
        /// List only keys that start with this prefix.
        #[arg(long, default_value = "")]
        prefix: String,
    },
    /// Print the value of an omap key.
    Get {
        /// Object, as POOL/OBJECT.
        object: ObjectSpec,
        /// Omap key.
        key: String,
    },
    /// Set an omap key.
    Set {
        /// Object, as POOL/OBJECT.
        object: ObjectSpec,
        /// Omap key.
        key: String,
        #[command(flatten)]
        value: NewValue,
    },
    /// Remove an omap key.
    Rm {
        /// Object, as POOL/OBJECT.
        object: ObjectSpec,
        /// Omap key.
        key: String,
    },
    /// Remove all of an object's omap keys.
    Clear {
        /// Object, as POOL/OBJECT.
        object: ObjectSpec,
    },
}

/// Prints bytes as text, escaped where they are none.
fn shown(bytes: &[u8]) -> Value {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_) => bytes.escape_ascii().to_string().into(),
    }
}

fn pairs_json(pairs: &[(Bytes, Bytes)]) -> Value {
    let entry = |(key, value): &(Bytes, Bytes)| json!({"key": shown(key), "value": shown(value)});
    pairs.iter().map(entry).collect()
}

fn print_pairs(context: &Context, pairs: &[(Bytes, Bytes)]) {
    output::print(context.format, &pairs_json(pairs), |list| {
        output::rows(list, &[("KEY", "key"), ("VALUE", "value")])
    });
}

fn print_value(value: &[u8]) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    out.write_all(value)?;
    Ok(out.write_all(b"\n")?)
}

impl ObjectCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            ObjectCommand::Put { object, file } => run_put(context, &object, &file),
            ObjectCommand::Get { object, file, namespace } => {
                run_get(context, &object, &namespace, &file)
            }
            ObjectCommand::Ls { pool, prefix, namespace } => {
                let listed = context.with_cluster(async |cluster: Cluster| {
                    let (pool, bar) = (cluster.pool(&pool).await?, progress::fraction("ls"));
                    let show = |share| progress::set_fraction(&bar, share);
                    Ok(pool.with_namespace(&namespace).list_with_progress(&prefix, &show).await?)
                })?;
                let names: Vec<Value> =
                    listed.iter().map(|object| json!({"name": object.name})).collect();
                output::print(context.format, &names.into(), |names| {
                    let line = |name: &Value| format!("{}\n", cell(&name["name"]));
                    names.as_array().into_iter().flatten().map(line).collect()
                });
                Ok(())
            }
            ObjectCommand::Rm { objects, namespace } => {
                context.with_cluster(async |cluster: Cluster| {
                    let bar = progress::items(objects.len() as u64, "rm", "objects");
                    for spec in bar.wrap_iter(objects.iter()) {
                        let removed = spec.open_in(&cluster, &namespace).await?.remove().await;
                        removed.with_context(|| {
                            format!("cannot remove {}/{}", spec.pool, spec.object)
                        })?;
                    }
                    Ok(())
                })
            }
            ObjectCommand::Stat { object } => {
                let stat = context.with_cluster(async |cluster: Cluster| {
                    Ok(object.open(&cluster).await?.stat().await?)
                })?;
                let version = stat.version.map(|v| format!("{}'{}", v.epoch, v.seq));
                let json =
                    json!({"size": stat.size, "mtime_ms": stat.modified_ms, "version": version});
                output::print(context.format, &json, |stat| {
                    let (pool, name) = (&object.pool, &object.object);
                    format!(
                        "{pool}/{name}: {} bytes, version {}",
                        stat["size"],
                        cell(&stat["version"])
                    )
                });
                Ok(())
            }
            ObjectCommand::Xattr(command) => command.run(context),
            ObjectCommand::Omap(command) => command.run(context),
            ObjectCommand::Bench(args) => bench_objects(context, &args),
        }
    }
}

impl XattrCommand {
    fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            XattrCommand::Ls { object } => {
                let pairs = context.with_cluster(async |cluster: Cluster| {
                    Ok(object.open(&cluster).await?.xattrs().await?)
                })?;
                print_pairs(context, &pairs);
                Ok(())
            }
            XattrCommand::Get { object, name } => {
                print_value(&context.with_cluster(async |cluster: Cluster| {
                    Ok(object.open(&cluster).await?.get_xattr(&name).await?)
                })?)
            }
            XattrCommand::Set { object, name, value } => {
                context.with_cluster(async |cluster: Cluster| {
                    Ok(object.open(&cluster).await?.set_xattr(&name, value.read()?).await?)
                })
            }
            XattrCommand::Rm { object, name } => context.with_cluster(async |cluster: Cluster| {
                Ok(object.open(&cluster).await?.remove_xattr(&name).await?)
            }),
        }
    }
}

impl OmapCommand {
    fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            OmapCommand::Ls { object, prefix } => {
                let pairs = context.with_cluster(async |cluster: Cluster| {
                    Ok(object.open(&cluster).await?.omap(&prefix).await?)
                })?;
                print_pairs(context, &pairs);
                Ok(())
            }
            OmapCommand::Get { object, key } => {
                let pairs = context.with_cluster(async |cluster: Cluster| {
                    Ok(object.open(&cluster).await?.omap_get([&key]).await?)
                })?;
                let (_, value) = pairs.first().with_context(|| {
                    format!("{}/{} has no omap key '{key}'", object.pool, object.object)
                })?;
                print_value(value)
            }
            OmapCommand::Set { object, key, value } => {
                context.with_cluster(async |cluster: Cluster| {
                    Ok(object.open(&cluster).await?.omap_set([(key, value.read()?)]).await?)
                })
            }
            OmapCommand::Rm { object, key } => context.with_cluster(async |cluster: Cluster| {
                Ok(object.open(&cluster).await?.omap_remove([key]).await?)
            }),
            OmapCommand::Clear { object } => context.with_cluster(async |cluster: Cluster| {
                Ok(object.open(&cluster).await?.omap_clear().await?)
            }),
        }
    }
}
