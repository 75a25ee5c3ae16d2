//! `nacre s3`: the S3 endpoint, and the accounts, keys and buckets behind it.

mod accounts;
mod buckets;
mod serve;

use super::Context;
use crate::cli::examples;
use clap::{Args, Subcommand};
use nacre_admin::pool::Create;
use nacre_bucket::Store;
use nacre_client::Cluster;

#[derive(Args)]
pub struct S3Args {
    /// Pool that stores the S3 buckets and accounts.
    #[arg(long, global = true, default_value = "s3", value_name = "POOL")]
    pool: String,
    #[command(subcommand)]
    command: S3Command,
}

#[derive(Subcommand)]
enum S3Command {
    /// Run an S3 gateway in the foreground.
    ///
    /// Creates the pool if necessary. The gateway serves plain HTTP, so put a proxy that terminates
    /// TLS in front of it. Any number of gateways can serve the same pool.
    #[command(after_help = examples!("nacre s3 serve --listen 127.0.0.1:7481"))]
    Serve(serve::ServeArgs),
    /// Manage S3 accounts.
    #[command(subcommand)]
    User(accounts::UserCommand),
    /// Manage the access keys of S3 accounts.
    #[command(subcommand)]
    Key(accounts::KeyCommand),
    /// List and delete buckets.
    #[command(subcommand)]
    Bucket(buckets::BucketCommand),
    /// Run garbage collection, which frees the space of deleted and overwritten objects.
    ///
    /// Gateways do this automatically, 15 to 30 minutes after the deletion.
    Gc(buckets::GcArgs),
}

impl S3Args {
    pub fn is_long_running(&self) -> bool {
        matches!(self.command, S3Command::Serve(_))
    }

    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self.command {
            S3Command::Serve(args) => args.run(context, &self.pool),
            S3Command::User(command) => command.run(context, &self.pool),
            S3Command::Key(command) => command.run(context, &self.pool),
            S3Command::Bucket(command) => command.run(context, &self.pool),
            S3Command::Gc(args) => args.run(context, &self.pool),
        }
    }
}

/// The store of a pool that is there.
async fn open(cluster: &Cluster, pool: &str) -> anyhow::Result<Store> {
    Ok(Store::open(cluster.pool(pool).await?).await?)
}

/// The same, and the pool is made if it is not there.
async fn open_or_make(cluster: &Cluster, pool: &str) -> anyhow::Result<Store> {
    if cluster.osdmap().await?.pool_by_name(pool).is_none() {
        // Asked for a pool that somebody else has made meanwhile, the monitors answer that one.
        let application = Some("rgw".into());
        cluster.ask(&Create { pool: pool.into(), application, ..Create::default() }).await?;
    }
    open(cluster, pool).await
}
