//! Accounts and their access keys.

use crate::records::{KeyRecord, Record, UserRecord};
use crate::{Error, Result, Store};
use bytes::Bytes;
use nacre_client::OpError;

/// In place of an account's name, for the rate limit and the traffic of unsigned requests.
pub const ANONYMOUS: &str = "*";

/// What is stored about an account's name. It outlasts the account.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct AccountRecord {
    #[prost(bool, tag = "1")]
    was_removed: bool,
    #[prost(uint32, optional, tag = "2")]
    requests_per_second: Option<u32>,
}

impl Record for AccountRecord {}

/// An account as a listing tells it. `created_ms` is wall time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct User {
    pub name: String,
    pub created_ms: u64,
}

/// An access key as a listing tells it: without its secret.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AccessKey {
    pub id: String,
    pub user: String,
    pub created_ms: u64,
}

impl Store {
    /// Makes an account, without any access key yet. `UserExists` if the name is taken, and
    /// `UserWasRemoved` if it was taken before.
    pub async fn create_user(&self, name: &str) -> Result<()> {
        let known = self.shared.accounts.get(name).await?;
        if known.is_some_and(|(known, _)| known.was_removed) && !self.has_user(name).await? {
            return Err(Error::UserWasRemoved(name.into()));
        }
        self.restore_user(name).await
    }

    /// Creates an account that takes over all objects and grants of a removed one of that name.
    pub async fn restore_user(&self, name: &str) -> Result<()> {
        let record = UserRecord { created_ms: self.pool().cluster().wall_ms() };
        let made = self.shared.users.put(name, &record, None).await?;
        made.map(drop).ok_or_else(|| Error::UserExists(name.into()))
    }

    /// The names of removed accounts, which [`Store::create_user`] refuses.
    pub async fn removed_users(&self) -> Result<Vec<String>> {
        let mut names = Vec::new();
        for listed in self.shared.accounts.all().await? {
            let known = self.shared.accounts.get(&listed.name).await?;
            if known.is_some_and(|(known, _)| known.was_removed) {
                names.push(listed.name);
            }
        }
        Ok(names)
    }

    /// Adds a name to [`Store::removed_users`]. An account that has it stays.
    pub async fn reserve_user(&self, name: &str) -> Result<()> {
        self.shared.accounts.update(name, |record| record.was_removed = true).await.map(drop)
    }

    /// Whether there is an account of that name; never for the empty one.
    pub async fn has_user(&self, name: &str) -> Result<bool> {
        Ok(!name.is_empty() && self.shared.users.get(name).await?.is_some())
    }

    /// All accounts, in the order of their names.
    pub async fn users(&self) -> Result<Vec<User>> {
        let users = self.shared.users.all().await?.into_iter();
        Ok(users.map(|user| User { name: user.name, created_ms: user.created_ms }).collect())
    }

    /// Removes an account with its keys. Refuses while it owns a bucket. On a full pool it may fail
    /// after it has removed the keys.
    pub async fn remove_user(&self, name: &str) -> Result<()> {
        let Some((_, seen)) = self.shared.users.get(name).await? else {
            return Err(Error::NoUser(name.into()));
        };
        if let Some(bucket) = self.buckets(Some(name), "", "", 1).await?.0.pop() {
            return Err(Error::UserHasBucket { user: name.into(), bucket: bucket.name });
        }
        // The keys go first: that needs no space, and the mark does.
        self.remove_keys_of(name).await?;
        crate::error::found(self.directory(name).remove().await)?;
        let marked = self.shared.accounts.update(name, |record| record.was_removed = true).await;
        if let Err(Error::Cluster(cause)) = &marked {
            let text =
                format!("the keys of '{name}' are revoked, but the account remains: {cause}");
            return Err(OpError::new(cause.code, text).into());
        }
        marked?;
        self.shared.users.remove(name, seen).await?;
        // A key that was made meanwhile is found here, or by its maker.
        self.remove_keys_of(name).await
    }

    /// How many requests per second an account, or [`ANONYMOUS`], may send to each gateway.
    pub async fn rate_limit(&self, name: &str) -> Result<Option<u32>> {
        let record = self.shared.accounts.get(name).await?;
        Ok(record.and_then(|(record, _)| record.requests_per_second))
    }

    /// Sets or removes the [`rate_limit`](Self::rate_limit).
    pub async fn set_rate_limit(&self, name: &str, requests_per_second: Option<u32>) -> Result<()> {
        if name != ANONYMOUS && !self.has_user(name).await? {
            return Err(Error::NoUser(name.into()));
        }
        let set = |record: &mut AccountRecord| record.requests_per_second = requests_per_second;
        self.shared.accounts.update(name, set).await.map(drop)
    }

    async fn remove_keys_of(&self, user: &str) -> Result<()> {
        for key in self.access_keys(Some(user)).await? {
            match self.remove_key(&key.id).await {
                Err(Error::NoKey(_)) => {}
                removed => removed?,
            }
        }
        Ok(())
    }

    /// Gives an account another key. `secret` is kept as it is: whoever calls seals it.
    pub async fn create_key(&self, user: &str, id: &str, secret: Bytes) -> Result<()> {
        self.create_limited_key(user, id, secret, "").await
    }

    /// Creates a key that may do only what `policy` allows. Gateways below level 2 would ignore the
    /// policy, so the caller first raises the pool's client level.
    pub async fn create_limited_key(
        &self,
        user: &str,
        id: &str,
        secret: Bytes,
        policy: &str,
    ) -> Result<()> {
        if self.shared.users.get(user).await?.is_none() {
            return Err(Error::NoUser(user.into()));
        }
        let created_ms = self.pool().cluster().wall_ms();
        let record = KeyRecord { created_ms, user: user.into(), secret, policy: policy.into() };
        let made = self.shared.keys.put(id, &record, None).await?;
        let made = made.ok_or_else(|| Error::KeyExists(id.into()))?;
        if !self.has_user(user).await? {
            self.shared.keys.remove(id, made).await?;
            return Err(Error::NoUser(user.into()));
        }
        Ok(())
    }

    /// Stores what `reseal` makes of a key's secret, unless the key goes meanwhile.
    pub async fn reseal_key(
        &self,
        id: &str,
        reseal: &dyn Fn(&[u8]) -> Option<Bytes>,
    ) -> Result<()> {
        while let Some((record, seen)) = self.shared.keys.get(id).await?
            && let Some(secret) = reseal(&record.secret)
            && self
                .shared
                .keys
                .put(id, &KeyRecord { secret, ..record }, Some(seen))
                .await?
                .is_none()
        {}
        Ok(())
    }

    /// Whose key that is, and its secret.
    pub async fn key(&self, id: &str) -> Result<KeyRecord> {
        let found = self.shared.key_reads.get(id).await?;
        found.map(|(record, _)| record).ok_or_else(|| Error::NoKey(id.into()))
    }

    /// The access keys of one account, or with `None` of all. It lists all keys in either case.
    pub async fn access_keys(&self, user: Option<&str>) -> Result<Vec<AccessKey>> {
        let keys = self.shared.keys.all().await?.into_iter();
        let keys = keys.filter(|key| user.is_none_or(|user| user == key.owner));
        let key = |key: crate::records::Listed| AccessKey {
            id: key.name,
            user: key.owner,
            created_ms: key.created_ms,
        };
        Ok(keys.map(key).collect())
    }

    /// From here on nobody gets in with it.
    pub async fn remove_key(&self, id: &str) -> Result<()> {
        let mut stored =
            Some(self.shared.keys.get(id).await?.ok_or_else(|| Error::NoKey(id.into()))?);
        // The record can change meanwhile, when it is marked or resealed.
        while let Some((_, seen)) = stored
            && !self.shared.keys.remove(id, seen).await?
        {
            stored = self.shared.keys.get(id).await?;
        }
        self.forget_key_use(id).await;
        Ok(())
    }
}
