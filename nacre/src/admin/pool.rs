//! `nacre pool`.

use super::Context;
use crate::units::{parse_size, warn_if_bare};
use clap::{Args, Subcommand};
use nacre_admin::pool::{Create, EnableApplication, Get, Ls, Rename, Rm, Set};
use nacre_client::Cluster;

#[derive(Subcommand)]
pub enum PoolCommand {
    /// Create a pool.
    Create(CreateArgs),
    /// List pools.
    Ls,
    /// Change a pool setting.
    ///
    /// pg_num overrides the autoscaler until it is set to auto; it can rise but not fall. Changing
    /// size raises min_size only from size 1, so check both afterwards.
    Set {
        /// Pool name.
        pool: String,
        /// One of size, min_size, pg_num, bulk, rule, quota_max_bytes, quota_max_objects, nodelete,
        /// nosizechange, confirm_reads, noscrub, nodeep-scrub, recovery_priority (-10 to 10), and, in seconds, scrub_min_interval,
        /// scrub_max_interval and deep_scrub_interval. For erasure coding: erasure, erasure_rule,
        /// erasure_idle_seconds and erasure_min_bytes. For compression: compression_mode (none,
        /// aggressive or force) and compression_algorithm (lz4 or zstd).
        key: String,
        /// New value: a number, the name of a CRUSH rule, or true or false. quota_max_bytes also
        /// takes a size such as 50G, and a setting in seconds a duration such as 7d. 0 removes a
        /// quota. erasure takes K+M, K+M,per_host=N or none.
        #[arg(allow_negative_numbers = true)]
        value: String,
        /// Allow lowering min_size below a majority of the replicas, which risks data loss, or a
        /// rule that maps PGs to fewer than min_size OSDs, or erasure coding with one parity shard.
        #[arg(long)]
        yes_i_really_mean_it: bool,
    },
    /// Show a pool's settings.
    Get {
        /// Pool name.
        pool: String,
        /// Setting to show, such as size or pg_num, or `all`.
        #[arg(default_value = "all")]
        key: String,
    },
    /// Tag a pool with an application that uses it.
    Application {
        /// Pool name.
        pool: String,
        /// Application name: rbd, cephfs, rgw or one of your own.
        app: String,
    },
    /// Rename a pool.
    ///
    /// Capabilities, gateways' options and storage classes name pools, and must be changed too.
    /// Refused while the pool belongs to a file system or an image in it is open for writing.
    Rename {
        /// Pool name.
        pool: String,
        /// New name.
        to: String,
    },
    /// Delete a pool and all its data, including images and S3 buckets.
    ///
    /// Refused unless the setting mon_allow_pool_delete is true, and while the pool belongs to a
    /// file system, has nodelete set, or has an image that is open for writing. If the pool does not
    /// answer within 10 s, it is deleted with a warning, so that a broken pool can be removed.
    Rm {
        /// Pool name.
        pool: String,
        /// Pool name again, as confirmation. Required.
        again: Option<String>,
        /// Confirm the deletion. Required.
        #[arg(long)]
        yes_i_really_really_mean_it: bool,
        /// Delete it although images in it are open for writing. Their users get I/O errors.
        #[arg(long)]
        force: bool,
    },
}

#[derive(Args)]
pub struct CreateArgs {
    /// Name of the new pool.
    pool: String,
    /// Number of replicas. Default: the setting osd_pool_default_size, initially 3.
    #[arg(long)]
    size: Option<u32>,
    /// Number of replicas below which a PG stops serving I/O. Default: the setting
    /// osd_pool_default_min_size, initially a majority.
    #[arg(long)]
    min_size: Option<u32>,
    /// Number of placement groups, which overrides the autoscaler. Default: the setting
    /// osd_pool_default_pg_num, initially automatic.
    #[arg(long)]
    pg_num: Option<u32>,
    /// Name of the CRUSH rule. Default: the first rule in the CRUSH map.
    #[arg(long)]
    rule: Option<String>,
    /// Store data in K data shards and M parity shards, such as 4+2. Needs K+M
    /// failure domains, and a size above M. 4+2,per_host=2 puts two shards on each host.
    #[arg(long, value_name = "K+M")]
    erasure: Option<String>,
    /// Name of the CRUSH rule for shards. Default: the pool's rule.
    #[arg(long, requires = "erasure", value_name = "RULE")]
    erasure_rule: Option<String>,
    /// Application that uses the pool: rbd, cephfs, rgw or a name of your own.
    #[arg(long, default_value = "rbd", value_name = "APP")]
    application: String,
}

impl PoolCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            PoolCommand::Create(args) => {
                let base = Create {
                    pool: args.pool,
                    size: args.size,
                    min_size: args.min_size,
                    pg_num: args.pg_num,
                    rule: args.rule,
                    application: Some(args.application),
                };
                let Some(profile) = args.erasure else { return context.run(&base) };
                let coded = nacre_admin::erasure::Create::new(base, profile, args.erasure_rule);
                nacre_console::run_new_command(context, &coded)
            }
            PoolCommand::Ls => context.run(&Ls { detail: true }),
            PoolCommand::Set { pool, key: var, value, yes_i_really_mean_it: yes } => {
                let value = match var.as_str() {
                    "quota_max_bytes" | "target_max_bytes" => quota_bytes(&value)?.to_string(),
                    "erasure_min_bytes" => {
                        parse_size(&value).map_err(anyhow::Error::msg)?.to_string()
                    }
                    _ => nacre_console::times::setting_value(&var, value)?,
                };
                context.run(&Set { pool, var, val: value.into(), yes })
            }
            PoolCommand::Get { pool, key } => context.run(&Get { pool, var: Some(key) }),
            PoolCommand::Application { pool, app } => context.run(&EnableApplication { pool, app }),
            PoolCommand::Rename { pool, to } => {
                refuse_if_used(context, &pool, "")?;
                context.run(&Rename { pool, to }.even_if_in_use(true))
            }
            PoolCommand::Rm { pool, again: pool2, yes_i_really_really_mean_it: yes, force } => {
                if !force {
                    refuse_if_used(context, &pool, ", or add --force")?;
                }
                context.run(&Rm { pool, pool2, yes }.even_if_in_use(true))
            }
        }
    }
}

/// Monitors take a plain number. A fraction of a byte must not become 0, which removes the quota.
fn quota_bytes(text: &str) -> anyhow::Result<u64> {
    let bytes = text.parse().or_else(|_| parse_size(text)).map_err(anyhow::Error::msg)?;
    anyhow::ensure!(
        bytes > 0 || !text.contains('.'),
        "'{text}' is less than one byte: give a size such as 50G, or 0 for no quota"
    );
    warn_if_bare(text);
    Ok(bytes)
}

/// Runs the library's guard ahead of the command, to print its warnings and add `advice` to its
/// refusal. The command then overrides the guard, which could take another 10 s.
fn refuse_if_used(context: &Context, pool: &str, advice: &str) -> anyhow::Result<()> {
    context.with_cluster(async |cluster: Cluster| {
        let checked = cluster.check_pool_unused(pool, &|text| eprintln!("warning: {text}")).await;
        checked.map_err(|error| anyhow::anyhow!("{error}{advice}"))
    })
}
