//! `nacre s3 quota` and `nacre s3 rate`.

use super::{open, require_level};
use crate::admin::Context;
use crate::output;
use clap::{ArgGroup, Args, Subcommand};
use nacre_bucket::{ANONYMOUS, Error, Limits, QuotaSubject, Store};
use nacre_client::Cluster;
use nacre_gateway::parse_size;
use serde_json::{Value, json};

#[derive(Args)]
#[group(required = true, multiple = false)]
pub struct Subject {
    /// All buckets that this account owns, together.
    #[arg(long = "account", visible_alias = "user", value_name = "ACCOUNT")]
    user: Option<String>,
    /// One bucket.
    #[arg(long)]
    bucket: Option<String>,
}

#[derive(Subcommand)]
pub enum QuotaCommand {
    /// Set a quota. It counts all versions, and the parts of incomplete uploads.
    ///
    /// A limit that is not given stays as it is. Writes that would exceed a limit fail with
    /// QuotaExceeded. Data that is already above it stays.
    #[command(group(ArgGroup::new("limits").required(true).multiple(true)))]
    Set {
        #[command(flatten)]
        subject: Subject,
        /// Most bytes, before replication, such as 500M or 2T.
        #[arg(long, group = "limits", value_parser = parse_size)]
        size: Option<u64>,
        /// Most object versions.
        #[arg(long, group = "limits", value_name = "N")]
        objects: Option<u64>,
    },
    /// List quotas, and how much of each is used.
    Ls,
    /// Remove both limits of an account or a bucket.
    Rm {
        #[command(flatten)]
        subject: Subject,
    },
}

#[derive(Args)]
#[group(required = true, multiple = false)]
pub struct Sender {
    /// Requests that this account signs.
    #[arg(long = "account", visible_alias = "user", value_name = "ACCOUNT")]
    user: Option<String>,
    /// All unsigned requests together.
    #[arg(long)]
    anonymous: bool,
}

#[derive(Subcommand)]
pub enum RateCommand {
    /// Set a limit for each gateway. Further requests fail with SlowDown, which clients retry.
    Set {
        #[command(flatten)]
        sender: Sender,
        /// Most requests per second.
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
        requests: u32,
    },
    /// List rate limits.
    Ls,
    /// Remove a rate limit.
    Rm {
        #[command(flatten)]
        sender: Sender,
    },
}

/// Fails if there is no such account.
pub async fn account(store: &Store, name: String) -> anyhow::Result<String> {
    if store.has_user(&name).await? { Ok(name) } else { Err(Error::NoUser(name).into()) }
}

impl Subject {
    async fn find(self, store: &Store) -> anyhow::Result<QuotaSubject> {
        Ok(match self.bucket {
            Some(name) => QuotaSubject::Bucket(Box::new(store.bucket(&name).await?)),
            None => QuotaSubject::Account(account(store, self.user.unwrap_or_default()).await?),
        })
    }
}

impl Sender {
    async fn find(self, store: &Store) -> anyhow::Result<String> {
        match self.user {
            Some(name) => account(store, name).await,
            None => Ok(ANONYMOUS.into()),
        }
    }
}

/// A table in which the fields that end with `bytes` are sizes.
pub fn with_sizes(list: &Value, columns: &[(&str, &str)]) -> String {
    let mut list = list.clone();
    let rows = list.as_array_mut().into_iter().flatten().filter_map(Value::as_object_mut);
    for (_, value) in rows.flatten().filter(|(name, _)| name.ends_with("bytes")) {
        *value = value.as_u64().map(nacre_admin::text::human_bytes).into();
    }
    output::rows(&list, columns)
}

impl QuotaCommand {
    pub fn run(self, context: &Context, pool: &str) -> anyhow::Result<()> {
        context.with_cluster(async |cluster: Cluster| {
            let store = open(&cluster, pool).await?;
            match self {
                QuotaCommand::Set { subject, size, objects } => {
                    let subject = subject.find(&store).await?;
                    require_level(&store, "quotas").await?;
                    let before = store.quota(&subject).await?;
                    store
                        .set_quota(
                            &subject,
                            Limits {
                                bytes: size.or(before.bytes),
                                objects: objects.or(before.objects),
                            },
                        )
                        .await?;
                }
                QuotaCommand::Ls => {
                    let mut list = Vec::new();
                    for (subject, limits) in store.quotas().await? {
                        let used = store.usage(&subject).await?;
                        let (kind, name) = match &subject {
                            QuotaSubject::Account(name) => ("user", name),
                            QuotaSubject::Bucket(bucket) => ("bucket", &bucket.name),
                        };
                        list.push(json!({
                            "kind": kind,
                            "name": name,
                            "bytes": used.bytes,
                            "max_bytes": limits.bytes,
                            "objects": used.objects,
                            "max_objects": limits.objects,
                        }));
                    }
                    let columns = [
                        ("KIND", "kind"),
                        ("NAME", "name"),
                        ("SIZE", "bytes"),
                        ("MAX SIZE", "max_bytes"),
                        ("OBJECTS", "objects"),
                        ("MAX OBJECTS", "max_objects"),
                    ];
                    output::print(context.format, &Value::Array(list), |list| {
                        with_sizes(list, &columns)
                    });
                }
                QuotaCommand::Rm { subject } => {
                    let (subject, none) =
                        (subject.find(&store).await?, Limits { bytes: None, objects: None });
                    if store.quota(&subject).await? != none {
                        store.set_quota(&subject, none).await?;
                    }
                }
            }
            Ok(())
        })
    }
}

impl RateCommand {
    pub fn run(self, context: &Context, pool: &str) -> anyhow::Result<()> {
        context.with_cluster(async |cluster: Cluster| {
            let store = open(&cluster, pool).await?;
            match self {
                RateCommand::Set { sender, requests } => {
                    let name = sender.find(&store).await?;
                    require_level(&store, "rate limits").await?;
                    store.set_rate_limit(&name, Some(requests)).await?;
                }
                RateCommand::Ls => {
                    let mut list = Vec::new();
                    for name in store
                        .users()
                        .await?
                        .into_iter()
                        .map(|user| user.name)
                        .chain([ANONYMOUS.into()])
                    {
                        list.extend(
                            store
                                .rate_limit(&name)
                                .await?
                                .map(|limit| json!({ "user": name, "requests_per_second": limit })),
                        );
                    }
                    output::print(context.format, &Value::Array(list), |list| {
                        output::rows(
                            list,
                            &[("USER", "user"), ("REQUESTS/S", "requests_per_second")],
                        )
                    });
                }
                RateCommand::Rm { sender } => {
                    store.set_rate_limit(&sender.find(&store).await?, None).await?
                }
            }
            Ok(())
        })
    }
}
