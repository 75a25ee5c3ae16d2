//! `nacre qos`.

use super::Context;
use anyhow::Context as _;
use clap::{ArgGroup, Args, Subcommand};
use nacre_admin::qos::{Limit, Ls, Set, parse_bandwidth, parse_burst, parse_iops};
use nacre_client::fs::Subvolumes;
use nacre_client::{Cluster, OpError};
use nacre_console::names::{self, Named};
use nacre_console::{run_new_command, times};
use nacre_types::PoolId;
use nacre_wire::ErrorCode;

#[derive(Subcommand)]
pub enum QosCommand {
    /// Limit an image, subvolume, bucket or pool, for all its clients together.
    ///
    /// Values that are not given stay as they are, and `none` removes one.
    #[command(group = ArgGroup::new("values").required(true).multiple(true))]
    Set {
        #[command(flatten)]
        target: Target,
        /// Reads and writes per second.
        #[arg(long, value_name = "N", group = "values", value_parser = parse_iops)]
        iops: Option<u64>,
        /// Bytes read and written per second, such as 100M.
        #[arg(long, value_name = "RATE", group = "values", value_parser = parse_bandwidth)]
        bandwidth: Option<u64>,
        /// Save unused rate for this long, such as 30s, to spend it at full speed.
        #[arg(long, value_name = "DURATION", group = "values", value_parser = burst)]
        burst: Option<u64>,
    },
    /// List all limits.
    Ls,
    /// Remove a limit. That of a deleted image, subvolume or bucket is found by its old name.
    Rm(Target),
}

#[derive(Args)]
#[group(required = true, multiple = false)]
pub struct Target {
    /// image:POOL/IMAGE, subvolume:FS/NAME, bucket:BUCKET or pool:POOL, in place of its option.
    #[arg(value_name = "KIND:NAME")]
    #[arg(value_parser = names::one_of(&["image", "subvolume", "bucket", "pool"]))]
    named: Option<Named>,
    /// An image, with its snapshots.
    #[arg(long, value_name = "POOL/IMAGE")]
    image: Option<String>,
    /// The file data of a subvolume.
    #[arg(long, value_name = "FS/NAME")]
    subvolume: Option<String>,
    /// A bucket of the pool s3, or POOL/BUCKET.
    #[arg(long, value_name = "BUCKET")]
    bucket: Option<String>,
    /// Everything in a pool, or in POOL/NAMESPACE.
    #[arg(long, value_name = "POOL")]
    pool: Option<String>,
    /// An existing limit, by the fields of `nacre qos ls --json`.
    #[arg(long, value_name = "POOL_ID/GROUP/NAMESPACE")]
    id: Option<String>,
}

/// The parser that Kubernetes volumes share knows fewer units.
fn burst(text: &str) -> Result<u64, String> {
    match times::seconds(text) {
        Ok(seconds) => parse_burst(&format!("{seconds}s")),
        Err(why) => parse_burst(text).map_err(|_| why),
    }
}

impl Target {
    fn parts(&self) -> (&'static str, &str) {
        if let Some(Named { kind, name }) = &self.named {
            return (kind, name);
        }
        let all = [
            ("image", &self.image),
            ("subvolume", &self.subvolume),
            ("bucket", &self.bucket),
            ("pool", &self.pool),
            ("id", &self.id),
        ];
        all.into_iter().find_map(|(kind, path)| Some((kind, path.as_deref()?))).unwrap_or_default()
    }

    fn name(&self) -> String {
        <[&str; 2]>::from(self.parts()).join(" ")
    }

    async fn find(&self, cluster: Cluster) -> anyhow::Result<Set> {
        Target::find_named(self.parts(), cluster).await
    }

    async fn find_named((kind, path): (&str, &str), cluster: Cluster) -> anyhow::Result<Set> {
        let (pool, group) = match (kind, path.rsplit_once('/')) {
            ("id", _) => {
                let found =
                    cluster.ask(&Ls::default()).await?.into_iter().find(|it| it.key() == path);
                let found = found.context("there is no such limit: see `nacre qos ls`")?;
                return Ok(Set::of(found.pool_id, &found.namespace, &found.group, found.name));
            }
            ("image", parts) => {
                let (pool, image) = parts.context("write the image as POOL/IMAGE")?;
                let pool = cluster.image_pool(pool).await?;
                (pool.clone(), pool.image_info(image).await?.id)
            }
            ("subvolume", parts) => {
                let (fs, name) = parts.context("write the subvolume as FS/NAME")?;
                let found = Subvolumes::new(&cluster, fs).get(name).await?;
                (
                    cluster.pool(&found.data_pool).await?.with_namespace(&found.pool_namespace),
                    String::new(),
                )
            }
            ("bucket", parts) => {
                let (pool, name) = parts.unwrap_or(("s3", path));
                let store = nacre_servers::s3::open(&cluster, pool).await?;
                (store.pool().clone(), store.bucket(name).await?.group().into())
            }
            _ => (cluster.image_pool(path).await?, String::new()),
        };
        Ok(Set::of(pool.id().0, pool.namespace(), &group, format!("{kind} {path}")))
    }
}

/// A limit follows an ID, so the name in the list can belong to nothing, or to something unlimited.
async fn warn_of_stale_names(cluster: Cluster) -> anyhow::Result<()> {
    for limit in cluster.ask(&Ls::default()).await? {
        let named = limit.name.split_once(' ');
        let Some(named @ ("image" | "subvolume" | "bucket", _)) = named else { continue };
        let is_stale = match Target::find_named(named, cluster.clone()).await {
            Ok(own) => {
                (own.pool_id, &own.namespace, &own.group)
                    != (limit.pool_id, &limit.namespace, &limit.group)
            }
            Err(error) if is_missing(&error) => true,
            // The list is complete without this, also for a user who may not read the pool.
            Err(error) if has_code(&error, ErrorCode::NotPermitted) => false,
            Err(_) => break,
        };
        if !is_stale {
            continue;
        }
        let (name, id) = (&limit.name, limit.key());
        match present_name(&cluster, &limit).await {
            Some(new) => eprintln!("warning: {name} is now called {new}, and still has its limit"),
            None => eprintln!(
                "warning: {name} was deleted or moved, and its limit does not cover a new one of \
                 that name. To remove the limit: nacre qos rm --id {id}"
            ),
        }
    }
    Ok(())
}

/// What the image or subvolume of a limit is called now.
async fn present_name(cluster: &Cluster, limit: &Limit) -> Option<String> {
    if let Some((fs, _)) = limit.name.strip_prefix("subvolume ").and_then(|it| it.split_once('/')) {
        let all = Subvolumes::new(cluster, fs).list().await.ok()?;
        return all.into_iter().find(|it| it.pool_namespace == limit.namespace).map(|it| it.name);
    }
    let map = cluster.osdmap().await.ok()?;
    let pool = cluster.pool(&map.pool(PoolId(limit.pool_id))?.name).await.ok()?;
    pool.with_namespace(&limit.namespace).image_names().await.ok()?.remove(&limit.group)
}

fn has_code(error: &anyhow::Error, code: ErrorCode) -> bool {
    error.downcast_ref::<OpError>().is_some_and(|it| it.code == code)
}

fn is_missing(error: &anyhow::Error) -> bool {
    has_code(error, ErrorCode::NotFound)
        || matches!(error.downcast_ref(), Some(nacre_bucket::Error::NoBucket(_)))
}

impl QosCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            QosCommand::Ls => {
                run_new_command(context, &Ls::default())?;
                context.with_cluster(warn_of_stale_names)
            }
            QosCommand::Set { target, iops, bandwidth, burst } => {
                let scope = context.with_cluster(|cluster| target.find(cluster))?;
                run_new_command(context, &scope.to([iops, bandwidth, burst]))
            }
            QosCommand::Rm(target) => {
                let all = context.ask(&Ls::default()).map_err(nacre_console::explain_old_leader)?;
                let all = Vec::from_iter(
                    all.into_iter()
                        .map(|it| Set::of(it.pool_id, &it.namespace, &it.group, it.name)),
                );
                let place = |it: &Set| (it.pool_id, it.namespace.clone(), it.group.clone());
                let present = context.with_cluster(|cluster| target.find(cluster));
                let own =
                    all.iter().find(|it| present.as_ref().is_ok_and(|own| place(own) == place(it)));
                // The limit that is listed under this name may be that of a renamed image.
                let named = all.iter().find(|it| it.name == target.name());
                let listed = own.or(named.filter(|_| present.is_err()));
                context.run(&listed.cloned().map_or(present, Ok)?.to([Some(0); 3]))
            }
        }
    }
}
