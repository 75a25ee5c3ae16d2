//! `nacre s3`: the S3 endpoint, and the accounts, keys and buckets behind it.

mod accounts;
mod buckets;
pub mod explain;
mod kms;
mod quotas;
mod usage;

use super::Context;
use clap::{Args, Subcommand};
use nacre_bucket::Store;
use nacre_servers::s3::{integrations, open, open_or_make, serve};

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
    /// Creates the pool if necessary. The gateway serves HTTPS with --tls or --tls-cert, and
    /// otherwise plain HTTP. Any number of gateways can serve the same pool.
    Serve(Box<serve::ServeArgs>),
    /// Manage S3 accounts.
    #[command(subcommand, name = "account", visible_alias = "user")]
    User(accounts::UserCommand),
    /// Manage the access keys of S3 accounts.
    #[command(subcommand)]
    Key(accounts::KeyCommand),
    /// List and delete buckets, and change their owners.
    #[command(subcommand)]
    Bucket(buckets::BucketCommand),
    /// Copy a bucket from another S3 store, with its versions, metadata, tags and settings.
    ///
    /// Repeat it to copy what has changed since. It names what it cannot carry.
    Import(Box<nacre_replication::ImportArgs>),
    /// Manage the replication of buckets to other S3 stores.
    #[command(subcommand)]
    Replication(nacre_replication::ReplicationCommand),
    /// Choose the destinations for buckets' event notifications.
    #[command(subcommand)]
    Webhook(integrations::WebhookCommand),
    /// Choose the OpenID providers that accounts may trust.
    #[command(subcommand)]
    Issuer(integrations::IssuerCommand),
    /// Apply lifecycle rules, and free the space of deleted and overwritten objects.
    ///
    /// Gateways do this automatically, 15 to 30 minutes after the deletion. Exits with an error if
    /// it failed in any bucket.
    Gc(buckets::GcArgs),
    /// Show when garbage collection last ran, and what it found.
    Status,
    /// Limit what an account or a bucket may store.
    #[command(subcommand)]
    Quota(quotas::QuotaCommand),
    /// Limit how many requests an account may send.
    #[command(subcommand)]
    Rate(quotas::RateCommand),
    /// Show what accounts and buckets store, and their requests and traffic.
    Usage(usage::UsageArgs),
    /// Manage the master keys of server-side encryption.
    #[command(subcommand)]
    Kms(kms::KmsCommand),
    /// Encrypt the pool's access keys and master keys with the monitors' newest root key.
    ///
    /// `nacre ca rotate --finish` does this too. It ends temporary credentials.
    Reseal,
    /// Print the certificate of the cluster's CA, which clients of `nacre s3 serve --tls` must trust.
    Ca,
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
            S3Command::Import(args) => args.run(context, &self.pool),
            S3Command::Replication(command) => command.run(context, &self.pool),
            S3Command::Webhook(command) => command.run(context, &self.pool),
            S3Command::Issuer(command) => command.run(context, &self.pool),
            S3Command::Gc(args) => args.run(context, &self.pool),
            S3Command::Status => buckets::status(context, &self.pool),
            S3Command::Quota(command) => command.run(context, &self.pool),
            S3Command::Rate(command) => command.run(context, &self.pool),
            S3Command::Usage(args) => args.run(context, &self.pool),
            S3Command::Kms(command) => command.run(context, &self.pool),
            S3Command::Reseal => context.with_cluster(async |cluster: nacre_client::Cluster| {
                Ok(nacre_s3::reseal(&open(&cluster, &self.pool).await?).await?)
            }),
            S3Command::Ca => {
                let pem = nacre_host::rotation::trusted_cas(context)?;
                crate::output::print(
                    context.format,
                    &serde_json::json!({ "certificate": pem }),
                    |_| pem.trim_end().into(),
                );
                Ok(())
            }
        }
    }
}

/// Shuts older gateways out of the pool, before something is stored that they would ignore.
async fn require_level(store: &Store, feature: &str) -> anyhow::Result<()> {
    use anyhow::Context as _;
    nacre_s3::require_level(store.pool()).await.with_context(|| format!("cannot use {feature} yet"))
}
