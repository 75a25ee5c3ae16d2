//! `nacre s3 account` and `nacre s3 key`.

use super::{open, open_or_make, require_level};
use crate::admin::Context;
use crate::output;
use anyhow::Context as _;
use clap::Subcommand;
use nacre_bucket::Store;
use nacre_client::Cluster;
use nacre_replication::keys;
use nacre_s3::teams::{self, KEY_MARK, Stored};
use nacre_s3::{KeyPair, Seal};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

const NAME_BYTES_MAX: usize = 64;
/// The lifetime in seconds of a key that does not expire.
const NEVER: u64 = u64::MAX;

#[derive(Subcommand)]
pub enum UserCommand {
    /// Create an account, and print its first access key.
    ///
    /// The secret key is shown only once. Creates the pool if necessary.
    Create {
        /// Account name: 1 to 64 letters, digits, `-`, `_`, `.` or `@`.
        #[arg(value_name = "ACCOUNT", value_parser = name)]
        user: String,
        /// Allow the name of a deleted account. The new account gets all access that the old one had.
        #[arg(long)]
        reuse_name: bool,
    },
    /// Limit the number of an account's buckets.
    Set {
        /// Account name.
        #[arg(value_name = "ACCOUNT")]
        user: String,
        /// A number, or `none`.
        #[arg(long, value_name = "N")]
        max_buckets: String,
    },
    /// List accounts.
    Ls,
    /// Delete an account and its access keys. Refused while it owns a bucket.
    Rm {
        /// Account name.
        #[arg(value_name = "ACCOUNT")]
        user: String,
    },
}

#[derive(Subcommand)]
pub enum KeyCommand {
    /// Create another access key for an account. The secret key is shown only once.
    Create {
        /// Account name.
        #[arg(value_name = "ACCOUNT")]
        user: String,
        /// Limit the key to what this JSON policy allows. It cannot exceed the account's rights.
        #[arg(long, value_name = "FILE")]
        policy: Option<PathBuf>,
        #[command(flatten)]
        details: Details,
    },
    /// Change the label, the expiry or the state of an access key.
    #[command(mut_group("Details", |group| group.required(true)))]
    Set {
        /// Access key ID from `nacre s3 key ls`.
        access_key: String,
        #[command(flatten)]
        details: Details,
    },
    /// Import access keys from another store, and create their accounts.
    Import {
        /// JSON from `radosgw-admin user info` or `mc admin cluster iam export`, or objects with
        /// user, access_key and secret_key. `-` is standard input.
        file: PathBuf,
        /// Give all keys to this account.
        #[arg(long = "account", visible_alias = "user")]
        #[arg(value_name = "ACCOUNT", value_parser = name)]
        user: Option<String>,
        /// Limit the keys to what this JSON policy allows. Keys with their own are then skipped.
        #[arg(long, value_name = "FILE")]
        policy: Option<PathBuf>,
    },
    /// List access keys, without their secret keys.
    Ls {
        /// List only the keys of this account.
        #[arg(value_name = "ACCOUNT")]
        user: Option<String>,
    },
    /// Revoke an access key on all gateways.
    Rm {
        /// Access key ID from `nacre s3 key ls`.
        access_key: String,
    },
}

#[derive(clap::Args, Default, PartialEq)]
pub struct Details {
    /// A note on what the key is for.
    #[arg(long, value_name = "TEXT")]
    label: Option<String>,
    /// The key stops working after this time, such as 12h or 90d, or `never`.
    #[arg(long, value_name = "DURATION", value_parser = lifetime)]
    expires: Option<u64>,
    /// Whether the key works. Its owner can activate it again, so remove a key that has leaked.
    #[arg(long, value_name = "BOOL")]
    active: Option<bool>,
}

fn lifetime(text: &str) -> Result<u64, String> {
    if text == "never" {
        return Ok(NEVER);
    }
    match nacre_console::times::seconds(text)? {
        seconds if seconds < 1 << 32 => Ok(seconds),
        _ => Err("it is over a century: write 'never'".into()),
    }
}

impl Details {
    async fn store(
        &self,
        store: &Store,
        user: &str,
        id: &str,
        created_ms: u64,
    ) -> anyhow::Result<()> {
        let is_plain = |label: &String| label.len() <= 256 && !label.contains(char::is_control);
        anyhow::ensure!(
            self.label.iter().all(is_plain),
            "a label is one line of at most 256 bytes"
        );
        let seconds = self.expires.filter(|&seconds| seconds != NEVER);
        let expires_ms = seconds.map(|seconds| store.pool().cluster().wall_ms() + seconds * 1000);
        // A marked key without an entry was a user's, and must not become the account's own.
        let is_marked = match store.key(id).await {
            Err(nacre_bucket::Error::NoKey(_)) => false,
            record => record?.policy.starts_with(KEY_MARK),
        };
        Ok(teams::update(store, user, &|directory| {
            if !is_marked {
                directory.keys.entry(id.into()).or_default().created_ms = created_ms;
            }
            if let Some(key) = directory.keys.get_mut(id) {
                self.label.iter().for_each(|label| key.label.clone_from(label));
                self.expires.iter().for_each(|_| key.expires_ms = expires_ms);
                self.active.iter().for_each(|is_active| key.is_inactive = !is_active);
            }
        })
        .await?)
    }
}

async fn list_keys(store: &Store, user: Option<&str>) -> anyhow::Result<Value> {
    let (mut keys, mut directories) = (Vec::new(), std::collections::BTreeMap::new());
    for key in store.access_keys(user).await? {
        let stored = match store.key(&key.id).await {
            Err(nacre_bucket::Error::NoKey(_)) => continue,
            record => record?.policy,
        };
        if !directories.contains_key(&key.user) {
            directories.insert(
                key.user.clone(),
                Stored::read(store.directory(&key.user)).await?.directory()?,
            );
        }
        let policy = Some(stored.trim_start_matches(KEY_MARK)).filter(|policy| !policy.is_empty());
        let (directory, is_marked) = (&directories[&key.user], stored.starts_with(KEY_MARK));
        let entry = directory.keys.get(&key.id).filter(|_| is_marked);
        let member = entry.and_then(|entry| directory.by_id(entry.user.as_ref()?));
        let (expires_ms, now_ms) =
            (entry.and_then(|entry| entry.expires_ms), store.pool().cluster().wall_ms());
        let is_active = entry.map_or(!is_marked, |it| !it.is_inactive)
            && expires_ms.is_none_or(|ms| ms > now_ms);
        keys.push(json!({
            "access_key": key.id, "user": key.user, "created_ms": key.created_ms,
            "limited": policy.is_some() || member.is_some(), "policy": policy,
            "iam_user": member.map(|it| &it.name), "label": entry.map(|it| &it.label),
            "active": is_active, "expires_ms": expires_ms,
            "last_used_ms": store.last_key_use(&key.id).await?,
        }));
    }
    Ok(keys.into())
}

fn key_table(list: &Value) -> String {
    let mut list = list.clone();
    for key in list.as_array_mut().into_iter().flatten() {
        for time in ["expires_ms", "last_used_ms"] {
            key[time] = key[time].as_u64().map(nacre_admin::text::utc).into();
        }
    }
    output::rows(
        &list,
        &[
            ("ACCESS KEY", "access_key"),
            ("USER", "user"),
            ("LIMITED", "limited"),
            ("IAM USER", "iam_user"),
            ("ACTIVE", "active"),
            ("EXPIRES", "expires_ms"),
            ("LAST USED", "last_used_ms"),
            ("LABEL", "label"),
        ],
    )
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

async fn give_key(
    store: &Store,
    user: &str,
    mut policy: Option<String>,
    details: Details,
) -> anyhow::Result<Value> {
    let (seal, pair) = (Seal::open(store.pool()).await?, KeyPair::generate()?);
    if details != Details::default() {
        super::quotas::account(store, user.into()).await?;
        details.store(store, user, &pair.access_key, store.pool().cluster().wall_ms()).await?;
        policy.get_or_insert_default().insert_str(0, KEY_MARK);
    }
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
                    let key = give_key(&store, &user, None, Details::default()).await?;
                    output::print(context.format, &key, as_variables);
                }
                UserCommand::Set { user, max_buckets } => {
                    let most = Some(max_buckets)
                        .filter(|text| text != "none")
                        .map(|text| text.parse())
                        .transpose()
                        .context("--max-buckets takes a number, or 'none'")?;
                    let store = open(&cluster, pool).await?;
                    let user = super::quotas::account(&store, user).await?;
                    teams::update(&store, &user, &|directory| directory.buckets_max = most).await?;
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
                KeyCommand::Create { user, policy, details } => {
                    let policy = policy.map(read).transpose()?;
                    output::print(
                        context.format,
                        &give_key(&store, &user, policy, details).await?,
                        as_variables,
                    );
                }
                KeyCommand::Ls { user } => output::print(
                    context.format,
                    &list_keys(&store, user.as_deref()).await?,
                    key_table,
                ),
                KeyCommand::Set { access_key, details } => {
                    let record = store.key(&access_key).await?;
                    details.store(&store, &record.user, &access_key, record.created_ms).await?;
                    store.mark_key(&access_key, KEY_MARK).await?;
                }
                KeyCommand::Rm { access_key } => {
                    let user = store.key(&access_key).await?.user;
                    store.remove_key(&access_key).await?;
                    if let Err(error) =
                        teams::update(&store, &user, &|it| drop(it.keys.remove(&access_key))).await
                    {
                        eprintln!("warning: the key is revoked, but IAM still lists it: {error}");
                    }
                }
            }
            Ok(())
        })
    }
}
