//! `nacre s3`: the S3 endpoint, and the accounts, keys and buckets behind it.

mod accounts;
mod buckets;
mod serve;

use super::Context;
use clap::{Args, Subcommand};
use nacre_admin::pool::Create;
use nacre_bucket::Store;
use nacre_client::Cluster;

#[derive(Args)]
pub struct S3Args {
    /// The pool that holds buckets and accounts.
    #[arg(long, global = true, default_value = "s3", value_name = "POOL")]
    pool: String,
    #[command(subcommand)]
    command: S3Command,
}

#[derive(Subcommand)]
enum S3Command {
    /// Serves the buckets over HTTP until stopped.
    Serve(serve::ServeArgs),
    /// Accounts: who owns buckets.
    #[command(subcommand)]
    User(accounts::UserCommand),
    /// Access keys of accounts.
    #[command(subcommand)]
    Key(accounts::KeyCommand),
    /// Buckets.
    #[command(subcommand)]
    Bucket(buckets::BucketCommand),
    /// Frees the space of what was deleted or replaced. Gateways do it by themselves, a quarter of
    /// an hour later.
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
