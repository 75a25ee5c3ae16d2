//! `nacre s3 user` and `nacre s3 key`.

use super::{open, open_or_make, require_level};
use crate::admin::Context;
use crate::cli::examples;
use crate::output;
use anyhow::Context as _;
use clap::Subcommand;
use nacre_bucket::Store;
use nacre_client::Cluster;
use nacre_replication::keys;
use nacre_s3::{KeyPair, Seal};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

const NAME_BYTES_MAX: usize = 64;

#[derive(Subcommand)]
pub enum UserCommand {
    /// Create an account, and print its first access key.
    ///
    /// The secret key is shown only once. Creates the pool if necessary.
    #[command(after_help = examples!("nacre s3 user create alice"))]
    Create {
        /// Account name: 1 to 64 letters, digits, `-`, `_`, `.` or `@`.
        #[arg(value_parser = name)]
        user: String,
        /// Allow the name of a deleted account. The new account gets all access that the old one had.
        #[arg(long)]
        reuse_name: bool,
    },
    /// List accounts.
    Ls,
    /// Delete an account and its access keys. Refused while it owns a bucket.
    Rm {
        /// Account name.
        user: String,
    },
}

#[derive(Subcommand)]
pub enum KeyCommand {
    /// Create another access key for an account. The secret key is shown only once.
    #[command(after_help = examples!("nacre s3 key create alice --policy read-only.json"))]
    Create {
        /// Account name.
        user: String,
        /// Limit the key to what this JSON policy allows. It cannot exceed the account's rights.
        #[arg(long, value_name = "FILE")]
        policy: Option<PathBuf>,
    },
    /// Import access keys from another store, and create their accounts.
    #[command(after_help = examples!("nacre s3 key import users.json"))]
    Import {
        /// JSON from `radosgw-admin user info` or `mc admin cluster iam export`, or objects with
        /// user, access_key and secret_key. `-` is standard input.
        file: PathBuf,
        /// Give all keys to this account.
        #[arg(long, value_parser = name)]
        user: Option<String>,
        /// Limit the keys to what this JSON policy allows. Keys with their own are then skipped.
        #[arg(long, value_name = "FILE")]
        policy: Option<PathBuf>,
    },
    /// List access keys, without their secret keys.
    Ls {
        /// List only the keys of this account.
        user: Option<String>,
    },
    /// Revoke an access key on all gateways.
    Rm {
        /// Access key ID from `nacre s3 key ls`.
        access_key: String,
    },
}

/// It is shown to clients in XML, and belongs to policies later.
fn name(text: &str) -> Result<String, String> {
    let legal = |c: char| c.is_ascii_alphanumeric() || "-_.@".contains(c);
    match text.len() {
        _ if text == "anonymous" => Err("this name is reserved for unsigned requests".into()),
        1..=NAME_BYTES_MAX if text.chars().all(legal) => Ok(text.into()),
        _ => Err(format!(
            "an account name must be 1 to {NAME_BYTES_MAX} letters, digits, '-', '_', '.' or '@'"
        )),
    }
}

fn read_policy(path: &Path) -> anyhow::Result<String> {
    use std::io::Read as _;
    let text = nacre_os::text::read(std::fs::File::open(path)?.take(1 << 20))?;
    nacre_s3::check_key_policy(&text).map_err(anyhow::Error::msg)?;
    Ok(text)
}

async fn give_key(store: &Store, user: &str, policy: Option<String>) -> anyhow::Result<Value> {
    let (seal, pair) = (Seal::open(store.pool()).await?, KeyPair::generate()?);
    match policy {
        None => store.create_key(user, &pair.access_key, seal.seal(&pair)?).await?,
        Some(policy) => {
            require_level(store, "a key with a policy").await?;
            store.create_limited_key(user, &pair.access_key, seal.seal(&pair)?, &policy).await?;
        }
    }
    crate::support::audit::note_created(&pair.access_key);
    Ok(json!({ "user": user, "access_key": pair.access_key, "secret_key": pair.secret_key }))
}

fn as_variables(key: &Value) -> String {
    let text = |field: &str| key[field].as_str().unwrap_or_default().to_string();
    format!(
        "export AWS_ACCESS_KEY_ID={}\nexport AWS_SECRET_ACCESS_KEY={}",
        text("access_key"),
        text("secret_key")
    )
}

impl UserCommand {
    pub fn run(self, context: &Context, pool: &str) -> anyhow::Result<()> {
        context.with_cluster(async |cluster: Cluster| {
            match self {
                UserCommand::Create { user, reuse_name } => {
                    let store = open_or_make(&cluster, pool).await?;
                    match reuse_name {
                        true => store.restore_user(&user).await?,
                        false => match store.create_user(&user).await {
                            Err(error @ nacre_bucket::Error::UserWasRemoved(_)) => {
                                anyhow::bail!("{error}: choose another name, or add --reuse-name")
                            }
                            result => result?,
                        },
                    }
                    let key = give_key(&store, &user, None).await?;
                    output::print(context.format, &key, as_variables);
                }
                UserCommand::Ls => {
                    let users = open(&cluster, pool).await?.users().await?.into_iter();
                    let users = users
                        .map(|user| json!({ "user": user.name, "created_ms": user.created_ms }));
                    let list = Value::Array(users.collect());
                    output::print(context.format, &list, |list| {
                        output::rows(list, &[("USER", "user")])
                    });
                }
                UserCommand::Rm { user } => open(&cluster, pool).await?.remove_user(&user).await?,
            }
            Ok(())
        })
    }
}

impl KeyCommand {
    pub fn run(self, context: &Context, pool: &str) -> anyhow::Result<()> {
        context.with_cluster(async |cluster: Cluster| {
            let store = match self {
                KeyCommand::Import { .. } => open_or_make(&cluster, pool).await?,
                _ => open(&cluster, pool).await?,
            };
            let read = |path: PathBuf| {
                read_policy(&path)
                    .with_context(|| format!("cannot use the policy {}", path.display()))
            };
            match self {
                KeyCommand::Import { file, user, policy } => {
                    let found = keys::read(&file, user, policy.map(read).transpose()?)?;
                    keys::import(context, &store, found, name).await?;
                }
                KeyCommand::Create { user, policy } => {
                    let policy = policy.map(read).transpose()?;
                    output::print(
                        context.format,
                        &give_key(&store, &user, policy).await?,
                        as_variables,
                    );
                }
                KeyCommand::Ls { user } => {
                    let mut keys = Vec::new();
                    for key in store.access_keys(user.as_deref()).await? {
                        let policy = match store.key(&key.id).await {
                            Err(nacre_bucket::Error::NoKey(_)) => continue,
                            record => Some(record?.policy).filter(|policy| !policy.is_empty()),
                        };
                        keys.push(json!({
                            "access_key": key.id,
                            "user": key.user,
                            "created_ms": key.created_ms,
                            "limited": policy.is_some(),
                            "policy": policy,
                        }));
                    }
                    output::print(context.format, &Value::Array(keys), |list| {
                        output::rows(
                            list,
                            &[
                                ("ACCESS KEY", "access_key"),
                                ("USER", "user"),
                                ("LIMITED", "limited"),
                            ],
                        )
                    });
                }
                KeyCommand::Rm { access_key } => store.remove_key(&access_key).await?,
            }
            Ok(())
        })
    }
}
