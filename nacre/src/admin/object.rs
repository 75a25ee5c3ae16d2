//! `nacre object`: objects in pools, named POOL/OBJECT.

use super::Context;
use super::bench::{self, BenchArgs, Workload};
use super::object_value::NewValue;
use crate::cli::examples;
use crate::files::{Input, Output};
use crate::output::{self, progress};
use anyhow::Context as _;
use bytes::Bytes;
use clap::{Args, Subcommand};
use nacre_admin::text::cell;
use nacre_client::{Cluster, Object, ObjectRequest, Pool};
use nacre_wire::transaction::OBJECT_BYTES_MAX;
use serde_json::{Value, json};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::str::FromStr;

/// Data moved per request.
const PIECE_BYTES: u64 = 4 << 20;
/// What a put writes with one request, which takes effect as a whole or not at all.
const REQUEST_BYTES_MAX: usize = 16 << 20;
/// An xattr that an object has while a put of several requests is under way, and for good if that
/// was cut short.
const INCOMPLETE: &str = "nacre.incomplete";

/// POOL/OBJECT; the object's name may hold further slashes.
#[derive(Clone, Debug)]
pub struct ObjectSpec {
    pool: String,
    object: String,
}

impl FromStr for ObjectSpec {
    type Err = String;

    fn from_str(text: &str) -> Result<ObjectSpec, String> {
        match text.split_once('/') {
            Some((pool, object)) if !pool.is_empty() && !object.is_empty() => {
                Ok(ObjectSpec { pool: pool.into(), object: object.into() })
            }
            _ => Err(format!("'{text}' is not an object name: write POOL/OBJECT")),
        }
    }
}

#[derive(Subcommand)]
pub enum ObjectCommand {
    /// Create or replace an object with the contents of a file.
    #[command(after_help = examples!("nacre object put rbd/report report.pdf"))]
    Put {
        /// Object, as POOL/OBJECT.
        object: ObjectSpec,
        /// File, block device or pipe to read, or `-` for stdin.
        file: PathBuf,
    },
    /// Copy an object's data to a file.
    #[command(after_help = examples!("nacre object get rbd/report report.pdf"))]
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

#[derive(Args)]
pub struct ObjectBenchArgs {
    /// Pool name.
    pool: String,
    /// Number of objects over which to spread the requests.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    objects: u64,
    #[command(flatten)]
    bench: BenchArgs,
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

impl ObjectSpec {
    async fn open(&self, cluster: &Cluster) -> anyhow::Result<Object> {
        self.open_in(cluster, "").await
    }

    async fn open_in(&self, cluster: &Cluster, namespace: &str) -> anyhow::Result<Object> {
        Ok(cluster.pool(&self.pool).await?.with_namespace(namespace).object(&self.object))
    }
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
            ObjectCommand::Put { object, file } => {
                // All of it is here before the old object is touched.
                let data = Input::open(&file)?.read_all(OBJECT_BYTES_MAX, "the largest object")?;
                context.with_cluster(async |cluster: Cluster| {
                    put(&object.open(&cluster).await?, data).await
                })
            }
            ObjectCommand::Get { object, file, namespace } => {
                context.with_cluster(async |cluster: Cluster| {
                    get(&object.open_in(&cluster, &namespace).await?, &file).await
                })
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

/// Replaces an object. What needs several requests says so in an xattr until the last of them, and
/// `get` refuses it.
async fn put(object: &Object, data: Vec<u8>) -> anyhow::Result<()> {
    let data = Bytes::from(data);
    let bar = progress::bytes(data.len() as u64, "put");
    let mut at = 0;
    loop {
        let end = data.len().min(at + REQUEST_BYTES_MAX);
        let piece = data.slice(at..end);
        let mut request = match at {
            0 => ObjectRequest::new().write_full(piece),
            at => ObjectRequest::new().write(at as u64, piece),
        };
        request = match (at, end == data.len()) {
            (_, true) => request.remove_xattr(INCOMPLETE),
            (0, false) => request.set_xattr(INCOMPLETE, "a put of several requests"),
            (_, false) => request,
        };
        object.run(request).await?;
        bar.set_position(end as u64);
        if end == data.len() {
            bar.finish_and_clear();
            return Ok(());
        }
        at = end;
    }
}

async fn get(object: &Object, file: &Path) -> anyhow::Result<()> {
    let before = object.stat().await?;
    let size = before.size;
    anyhow::ensure!(
        !object.xattrs().await?.iter().any(|(name, _)| name == INCOMPLETE),
        "{} is not complete: a put is in progress, or was interrupted and must be repeated",
        object.name()
    );
    let mut output = Output::create(file, size)?;
    // Erasing a bar could erase a short text that a pipe has printed on the same line.
    let bar = match size > PIECE_BYTES {
        true => progress::bytes_to(file, size, "get"),
        false => indicatif::ProgressBar::hidden(),
    };
    let mut offset = 0;
    while offset < size {
        let piece = object.read(offset, PIECE_BYTES.min(size - offset)).await?;
        anyhow::ensure!(!piece.is_empty(), "{} became shorter while it was read", object.name());
        output.write(&piece)?;
        offset += piece.len() as u64;
        bar.set_position(offset);
    }
    let after = object.stat().await?;
    anyhow::ensure!(
        after.version == before.version,
        "{} was changed while it was read",
        object.name()
    );
    output.finish()?;
    bar.finish_and_clear();
    Ok(())
}

fn bench_objects(context: &Context, args: &ObjectBenchArgs) -> anyhow::Result<()> {
    let report = context.with_cluster(async |cluster: Cluster| {
        let pool: Pool = cluster.pool(&args.pool).await?;
        let size = (4 << 20).max(args.bench.bs);
        let name = |at: u64| format!("nacre-bench-{at}");
        let all = args.objects;
        if args.bench.rw.reads() {
            let filled = Bytes::from(vec![0x5a; size as usize]);
            for at in progress::items(all, "prepare", "objects").wrap_iter(0..all) {
                pool.object(name(at)).write_full(filled.clone()).await?;
            }
        }
        let workload = Workload { span: all * size, boundary: size, args: args.bench.clone() };
        let pool = Rc::new(pool);
        let report = bench::run(workload, move |write, offset, length, data| {
            let object = pool.object(name(offset / size));
            async move {
                match write {
                    true => object.write(offset % size, data).await,
                    false => object.read(offset % size, length).await.map(drop),
                }
            }
        })
        .await?;
        let pool = cluster.pool(&args.pool).await?;
        for at in progress::items(all, "clean up", "objects").wrap_iter(0..all) {
            // A write bench may not have touched all of them.
            let _ = pool.object(name(at)).remove().await;
        }
        Ok(report)
    })?;
    report.print(context);
    Ok(())
}
