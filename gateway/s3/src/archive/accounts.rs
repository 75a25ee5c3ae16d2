//! Accounts, with their keys and limits.

use super::{Archive, Result, refuse};
use crate::teams::{self, Integrations, Stored};
use crate::{KeyPair, Seal, SealError};
use nacre_bucket::{ANONYMOUS, Error, Limits, QuotaSubject};
use prost::Message;
use std::collections::BTreeMap;

#[derive(Message)]
struct Accounts {
    #[prost(message, repeated, tag = "1")]
    accounts: Vec<Account>,
    #[prost(message, repeated, tag = "2")]
    keys: Vec<Key>,
    /// Whether each is disabled. Restored objects are encrypted again, so no secret is needed.
    #[prost(btree_map = "string, bool", tag = "3")]
    master_keys: BTreeMap<String, bool>,
    #[prost(string, repeated, tag = "4")]
    removed: Vec<String>,
    /// Webhooks and OpenID issuers, as JSON.
    #[prost(string, optional, tag = "5")]
    integrations: Option<String>,
}

#[derive(Message)]
struct Account {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(uint32, optional, tag = "2")]
    rate: Option<u32>,
    #[prost(message, required, tag = "3")]
    quota: Limits,
    /// Its users, groups, roles and policies.
    #[prost(bytes = "bytes", tag = "4")]
    directory: bytes::Bytes,
}

#[derive(Message)]
struct Key {
    #[prost(string, tag = "1")]
    user: String,
    #[prost(string, tag = "2")]
    access_key: String,
    #[prost(string, tag = "3")]
    secret_key: String,
    #[prost(string, tag = "4")]
    policy: String,
}

impl Archive {
    /// The record of all accounts. It contains their secret keys in the clear.
    pub async fn accounts(&self) -> Result<Vec<u8>> {
        let (store, seal) = (&self.store, Seal::open(self.store.pool()).await?);
        let mut all = Accounts { removed: store.removed_users().await?, ..Accounts::default() };
        for key in store.access_keys(None).await? {
            let record = match store.key(&key.id).await {
                Err(Error::NoKey(_)) => continue,
                record => record?,
            };
            let secret_key = seal.open_secret(&key.id, &record.secret).ok_or(SealError::Damaged)?;
            let (user, policy) = (record.user, record.policy);
            all.keys.push(Key { user, access_key: key.id, secret_key, policy });
        }
        let names = store.users().await?.into_iter().map(|user| user.name);
        for name in names.chain([ANONYMOUS.into()]) {
            let quota = store.quota(&QuotaSubject::Account(name.clone())).await?;
            let directory = Stored::read(store.directory(&name)).await?.bytes;
            all.accounts.push(Account {
                directory,
                rate: store.rate_limit(&name).await?,
                name,
                quota,
            });
        }
        for name in store.master_key_names().await? {
            let is_disabled = store.master_key(&name).await?.is_some_and(|(key, _)| key.disabled);
            all.master_keys.insert(name, is_disabled);
        }
        all.integrations = Some(Integrations::load(store, Some(&seal)).await?.to_json());
        Ok(all.encode_to_vec())
    }

    /// Adds what is missing, and returns a line for each key that it has left out.
    pub async fn restore_accounts(&self, record: &[u8]) -> Result<Vec<String>> {
        let (all, mut conflicts) = (Accounts::decode(record)?, Vec::new());
        for account in all.accounts {
            let (name, saved) = (account.name.clone(), account.directory.clone());
            self.restore_account(account).await?;
            let stored = Stored::read(self.store.directory(&name)).await?;
            if !saved.is_empty() && stored.bytes != saved {
                teams::require_level(&self.store).await?;
                if stored.version.is_some() || !stored.replace(saved).await? {
                    conflicts.push(format!(
                        "account '{name}' keeps its present users, roles and policies"
                    ));
                }
            }
        }
        if let Some(json) = all.integrations {
            let saved: Integrations =
                serde_json::from_str(&json).or_else(|error| refuse(error.to_string()))?;
            // What the pool lacks may have been removed for a reason.
            let is_new = Integrations::version(&self.store).await?.is_none();
            let add = |present: &mut Integrations| {
                is_new && std::mem::replace(present, saved.clone()) != saved
            };
            Integrations::update(&self.store, &add).await?;
            let present = Integrations::load(&self.store, None).await?;
            let webhooks = saved.webhooks.keys().filter(|it| !present.webhooks.contains_key(*it));
            let issuers = saved.issuers.keys().filter(|it| !present.issuers.contains_key(*it));
            let absent =
                |name| format!("the pool keeps its present webhooks and issuers, without '{name}'");
            conflicts.extend(webhooks.chain(issuers).map(absent));
        }
        for name in all.removed {
            self.store.reserve_user(&name).await?;
        }
        for Key { user, access_key, secret_key, policy } in all.keys {
            match self.add_key(&user, &KeyPair { access_key, secret_key }, &policy).await {
                Err(error @ (super::Error::Refused(_) | super::Error::Store(Error::NoUser(_)))) => {
                    conflicts.push(error.to_string())
                }
                added => added?,
            }
        }
        for (name, is_disabled) in all.master_keys {
            if self.ensure_key(&name).await? && is_disabled {
                self.keys.set_disabled(&name, true).await?;
            }
        }
        Ok(conflicts)
    }

    async fn restore_account(&self, Account { name, rate, quota, .. }: Account) -> Result<()> {
        let store = &self.store;
        if name != ANONYMOUS && !store.has_user(&name).await? {
            store.restore_user(&name).await?;
        }
        if rate.is_some() && store.rate_limit(&name).await?.is_none() {
            self.require_controls().await?;
            store.set_rate_limit(&name, rate).await?;
        }
        let subject = QuotaSubject::Account(name);
        match store.quota(&subject).await? == Limits::default() {
            true => self.limit(&subject, quota).await,
            false => Ok(()),
        }
    }

    pub(super) async fn limit(&self, subject: &QuotaSubject, quota: Limits) -> Result<()> {
        if quota != Limits::default() {
            self.require_controls().await?;
            self.store.set_quota(subject, quota).await?;
        }
        Ok(())
    }

    /// Gives an account an existing key. It can be repeated, and never replaces another key.
    pub async fn add_key(&self, user: &str, pair: &KeyPair, policy: &str) -> Result<()> {
        if !policy.is_empty() {
            self.require_controls().await?;
        }
        let (seal, id) = (Seal::open(self.store.pool()).await?, &pair.access_key);
        let old = match self.store.create_limited_key(user, id, seal.seal(pair)?, policy).await {
            Err(Error::KeyExists(_)) => self.store.key(id).await?,
            created => return Ok(created?),
        };
        let secret = seal.open_secret(id, &old.secret);
        match old.user == user && old.policy == policy && secret.as_ref() == Some(&pair.secret_key)
        {
            true => Ok(()),
            false => {
                refuse(format!("access key '{id}' exists with another account, secret or policy"))
            }
        }
    }
}
