//! `nacre s3 user` and `nacre s3 key`.

use super::{open, open_or_make};
use crate::admin::Context;
use crate::cli::examples;
use crate::output;
use clap::Subcommand;
use nacre_bucket::Store;
use nacre_client::Cluster;
use nacre_s3::{KeyPair, Seal};
use serde_json::{Value, json};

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
    Create {
        /// Account name.
        user: String,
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
        1..=NAME_BYTES_MAX if text.chars().all(legal) => Ok(text.into()),
        _ => Err(format!(
            "an account name must be 1 to {NAME_BYTES_MAX} letters, digits, '-', '_', '.' or '@'"
        )),
    }
}

async fn give_key(store: &Store, user: &str) -> anyhow::Result<Value> {
    let (seal, pair) = (Seal::open(store.pool()).await?, KeyPair::generate()?);
    store.create_key(user, &pair.access_key, seal.seal(&pair)?).await?;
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
                UserCommand::Create { user } => {
                    let store = open_or_make(&cluster, pool).await?;
                    store.create_user(&user).await?;
                    let key = give_key(&store, &user).await?;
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
            let store = open(&cluster, pool).await?;
            match self {
                KeyCommand::Create { user } => {
                    output::print(context.format, &give_key(&store, &user).await?, as_variables);
                }
                KeyCommand::Ls { user } => {
                    let keys = store.access_keys(user.as_deref()).await?.into_iter();
                    let keys = keys.map(|key| {
                        json!({
                            "access_key": key.id,
                            "user": key.user,
                            "created_ms": key.created_ms,
                        })
                    });
                    let list = Value::Array(keys.collect());
                    output::print(context.format, &list, |list| {
                        output::rows(list, &[("ACCESS KEY", "access_key"), ("USER", "user")])
                    });
                }
                KeyCommand::Rm { access_key } => store.remove_key(&access_key).await?,
            }
            Ok(())
        })
    }
}
