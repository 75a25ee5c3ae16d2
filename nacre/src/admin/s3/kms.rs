//! `nacre s3 kms`.

use super::{open, open_or_make, require_level};
use crate::admin::Context;
use crate::output;
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use nacre_client::Cluster;
use nacre_s3::MasterKeys;
use serde_json::{Value, json};

#[derive(Subcommand)]
pub enum KmsCommand {
    /// Create a master key, which clients name as their KMS key ID. Every account can use it.
    Create {
        /// Key name: 1 to 64 letters, digits, `-`, `_` or `.`.
        key: String,
        /// Protect it with this transit key of OpenBao or Vault. This command and all gateways then
        /// need $VAULT_ADDR, and $VAULT_TOKEN_FILE or $VAULT_TOKEN.
        #[arg(long, value_name = "MOUNT/NAME", value_parser = NonEmptyStringValueParser::new())]
        vault_key: Option<String>,
    },
    /// List master keys. SSE-S3 creates the key `default` when it is first used.
    Ls,
    /// Add a new version of a key, for new objects. Existing objects stay readable.
    Rotate {
        /// Key name.
        key: String,
        /// Protect it with this transit key of OpenBao or Vault. This command and all gateways then
        /// need $VAULT_ADDR, and $VAULT_TOKEN_FILE or $VAULT_TOKEN.
        #[arg(long, value_name = "MOUNT/NAME", value_parser = NonEmptyStringValueParser::new())]
        vault_key: Option<String>,
        /// Protect it without a key server. `--finish` then needs that server for the last time.
        #[arg(long, conflicts_with_all = ["vault_key", "status", "finish"])]
        no_vault_key: bool,
        /// Only count the objects that use earlier versions.
        #[arg(long, conflicts_with_all = ["vault_key", "finish"])]
        status: bool,
        /// Move those objects to the newest version. Their content is not rewritten.
        #[arg(long, conflicts_with = "vault_key")]
        finish: bool,
    },
    /// Refuse all reads and writes of objects that use a key, until it is enabled again.
    Disable {
        /// Key name.
        key: String,
    },
    /// Allow the use of a disabled key.
    Enable {
        /// Key name.
        key: String,
    },
}

impl KmsCommand {
    pub fn run(self, context: &Context, pool: &str) -> anyhow::Result<()> {
        context.with_cluster(async |cluster: Cluster| {
            let store = match self {
                KmsCommand::Create { .. } => open_or_make(&cluster, pool).await?,
                _ => open(&cluster, pool).await?,
            };
            let keys = MasterKeys::new(store.clone());
            match self {
                KmsCommand::Create { key, vault_key } => {
                    require_level(&store, "server-side encryption").await?;
                    keys.create_in(&key, vault_key.as_deref()).await?;
                }
                KmsCommand::Ls => {
                    let mut list = Vec::new();
                    for name in store.master_key_names().await? {
                        let Some((key, _)) = store.master_key(&name).await? else { continue };
                        let state = if key.disabled { "disabled" } else { "enabled" };
                        list.push(json!({
                            "key": name,
                            "version": key.versions.len(),
                            "state": state,
                            "vault_key": MasterKeys::transit_key(&key),
                            "rotated_ms": key.rotated_ms,
                        }));
                    }
                    output::print(context.format, &Value::Array(list), |list| {
                        output::rows(
                            list,
                            &[("KEY", "key"), ("VERSION", "version"), ("STATE", "state")],
                        )
                    });
                }
                KmsCommand::Rotate { key, status, finish, .. } if status || finish => {
                    let is_allowed =
                        status || cluster.osdmap().await?.has(nacre_types::Feature::KeyRotation);
                    anyhow::ensure!(is_allowed, "run `nacre upgrade finish` first");
                    let counts = keys.old_users(&key, finish).await?;
                    output::print(context.format, &json!({"key": key, "objects": counts}), |_| {
                        let verb = if finish { "were moved from" } else { "use" };
                        let each =
                            counts.iter().map(|(bucket, count)| format!("\n    {bucket}: {count}"));
                        let total: usize = counts.values().sum();
                        format!(
                            "{total} objects {verb} earlier versions of '{key}'{}",
                            String::from_iter(each)
                        )
                    });
                }
                KmsCommand::Rotate { key, vault_key, no_vault_key, .. } => {
                    let vault_key = vault_key.or(no_vault_key.then(String::new));
                    let version = keys.rotate_in(&key, vault_key.as_deref()).await?;
                    output::print(
                        context.format,
                        &json!({ "key": key, "version": version }),
                        |_| format!("new objects use version {version} of key '{key}'"),
                    );
                }
                KmsCommand::Disable { key } => keys.set_disabled(&key, true).await?,
                KmsCommand::Enable { key } => keys.set_disabled(&key, false).await?,
            }
            Ok(())
        })
    }
}
