//! S3 accounts, and the Secrets with their access keys.
//!
//! The key's ID follows from the account's name. So a repeated attempt replaces the key instead of
//! leaving one behind, and deleting the Secret rotates the secret key. A resource that has never
//! had a Secret adopts the existing key, which applications may still use after a restore.

use anyhow::{Context as _, Result, ensure};
use nacre_bucket::{Error, Store, hex};
use nacre_client::ErrorCode;
use ring::digest::{SHA256, digest};
use serde_json::json;

use super::api::{Type, annotation, label, text};
use super::custom::{Custom, has_finalizer};
use super::round::Round;
use super::secrets::encode;
use super::workloads::spec_of;
use crate::planner::store_pool;
use crate::render::DAEMON_LABEL;

pub const USER_COMPONENT: &str = "object-user";
/// The UID that a Secret had when its key was compared with the cluster's. A restore changes the UID.
const CHECKED_ANNOTATION: &str = "nacre.io/key-checked-for";

impl Round<'_> {
    pub fn user_secret(&self, name: &str, store: &str) -> String {
        self.context.name(&format!("{USER_COMPONENT}-{store}-{name}"))
    }

    /// The URL of an object store inside Kubernetes.
    pub fn endpoint(&self, store: &str) -> Result<String> {
        let gateway = &spec_of(&self.desired.stores, store)?.gateway;
        let scheme = if gateway.secure_port.is_some() { "https" } else { "http" };
        let port = gateway.secure_port.or(gateway.port).unwrap_or_default();
        let (service, namespace) = (self.context.s3_name(store), self.context.namespace);
        Ok(format!("{scheme}://{service}.{namespace}.svc:{port}"))
    }

    pub async fn open_store(&self, store: &str) -> Result<Store> {
        let pool = self.cluster()?.pool(&store_pool(store)).await;
        Ok(Store::open(pool.with_context(|| format!("waiting for the object store {store}"))?)
            .await?)
    }

    /// Returns the secret of the key `id` of `user`, which is created unless it exists in this form.
    pub async fn ensure_key(
        &self,
        store: &Store,
        user: &str,
        id: &str,
        policy: Option<&str>,
    ) -> Result<String> {
        match store.key(id).await {
            Ok(key) if key.user == user && key.policy == policy.unwrap_or_default() => {
                return self.administration.unseal(store, id, &key.secret).await;
            }
            Ok(_) => revoke_key(store, id).await?,
            Err(Error::NoKey(_)) => {}
            Err(error) => return Err(error.into()),
        }
        match policy {
            Some(policy) => self.administration.create_limited_key(store, user, id, policy).await,
            None => self.administration.create_key(store, user, id).await,
        }
    }

    /// The Secret that the status names: none until it has first existed.
    pub fn issued_secret(&self, user: &Custom) -> Option<String> {
        let spec = spec_of(&self.desired.users, user.name()).ok();
        let current = spec.map(|spec| self.user_secret(user.name(), &spec.store));
        let current = current.filter(|secret| !user.is_duplicate && self.has_secret(secret));
        current.or_else(|| user.object["status"]["info"]["secretName"].as_str().map(Into::into))
    }

    pub async fn create_user(&mut self, user: &Custom, store: &str) -> Result<()> {
        let name = user.name();
        // Otherwise the resource could be deleted unnoticed, and leave a valid key behind.
        ensure!(has_finalizer(&self.objects.require(user.of(), name)?), "it has no finalizer yet");
        let secret = self.user_secret(name, store);
        ensure!(!self.has_secret(&secret), "another user has the Secret {secret}: rename this one");
        let accounts = self.open_store(store).await?;
        if !accounts.has_user(name).await? {
            accounts.restore_user(name).await?;
        }
        let id = key_id(&secret);
        let key = match accounts.key(&id).await {
            Ok(record) if record.user == name && self.issued_secret(user).is_none() => {
                self.administration.unseal(&accounts, &id, &record.secret).await?
            }
            Ok(_) | Err(Error::NoKey(_)) => {
                revoke_key(&accounts, &id).await?;
                self.administration.create_key(&accounts, name, &id).await?
            }
            Err(error) => return Err(error.into()),
        };
        // After the revocation, which an invalid store must not prevent.
        let endpoint = self.endpoint(store)?;
        let labels = self.context.daemon_labels(USER_COMPONENT, name);
        let data = json!({"AccessKey": encode(&id), "SecretKey": encode(&key), "Endpoint": encode(&endpoint)});
        self.objects.put_secret(json!({"name": secret, "labels": labels}), data).await
    }

    /// The users that have a Secret, and so probably a valid key, but no resource.
    pub fn users_without_resource(&self) -> Vec<String> {
        let secrets = self.of_component(Type::Secret, USER_COMPONENT);
        let names = secrets.map(|secret| label(&secret, DAEMON_LABEL).to_owned());
        names.filter(|name| !self.desired.users.contains_key(name)).collect()
    }

    /// The users' Secrets that lack their store's current URL, each with that URL.
    pub fn outdated_endpoints(&self) -> impl Iterator<Item = (String, String)> {
        self.desired.users.iter().filter_map(|(name, user)| {
            let store = &user.spec.as_ref().ok()?.store;
            let (secret, url) = (self.user_secret(name, store), self.endpoint(store).ok()?);
            let seen = self.objects.get(Type::Secret, &secret)?;
            let is_own = label(&seen, DAEMON_LABEL) == name;
            (is_own && seen["data"]["Endpoint"] != encode(&url)).then_some((secret, url))
        })
    }

    pub async fn update_endpoint(&mut self, secret: &str, url: &str) -> Result<()> {
        let seen = self.objects.require(Type::Secret, secret)?;
        self.objects.merge(Type::Secret, &seen, json!({"data": {"Endpoint": encode(url)}})).await
    }

    /// The users' Secrets that are new or restored, each with its store.
    pub fn unchecked_keys(&self) -> impl Iterator<Item = (String, String)> {
        self.desired.users.iter().filter_map(|(name, user)| {
            let store = &user.spec.as_ref().ok()?.store;
            let secret = self.user_secret(name, store);
            let seen = self.objects.get(Type::Secret, &secret)?;
            let is_checked =
                annotation(&seen, CHECKED_ANNOTATION) == text(&seen["metadata"]["uid"]);
            (label(&seen, DAEMON_LABEL) == name && !is_checked).then(|| (secret, store.clone()))
        })
    }

    /// Writes the cluster's key into a Secret. If there is none, deletes the Secret, so that a key
    /// is created.
    pub async fn check_key(&mut self, secret: &str, store: &str) -> Result<()> {
        let (seen, id) = (self.objects.require(Type::Secret, secret)?, key_id(secret));
        let accounts = self.open_store(store).await?;
        let record = match accounts.key(&id).await {
            Ok(record) if record.user == label(&seen, DAEMON_LABEL) => record,
            Ok(_) | Err(Error::NoKey(_)) => return self.objects.delete(Type::Secret, secret).await,
            Err(error) => return Err(error.into()),
        };
        let key = self.administration.unseal(&accounts, &id, &record.secret).await?;
        let patch = json!({
            "metadata": {"annotations": {CHECKED_ANNOTATION: seen["metadata"]["uid"]}},
            "data": {"AccessKey": encode(&id), "SecretKey": encode(&key)},
        });
        self.objects.merge(Type::Secret, &seen, patch).await
    }

    pub async fn remove_user(&mut self, name: &str, store: &str) -> Result<()> {
        match self.cluster()?.pool(&store_pool(store)).await {
            Err(error) if error.code == ErrorCode::NotFound => {}
            pool => close_account(&Store::open(pool?).await?, name).await?,
        }
        let secret = self.user_secret(name, store);
        let found = self.objects.get(Type::Secret, &secret);
        if found.is_some_and(|found| label(&found, DAEMON_LABEL) == name) {
            self.objects.delete(Type::Secret, &secret).await?;
        }
        Ok(())
    }
}

pub fn key_id(secret: &str) -> String {
    hex(&digest(&SHA256, secret.as_bytes()).as_ref()[..10]).to_uppercase()
}

/// An account that owns buckets stays without keys, so that a new resource can adopt it.
pub async fn close_account(accounts: &Store, name: &str) -> Result<()> {
    match accounts.remove_user(name).await {
        Err(Error::NoUser(_)) => {}
        Err(Error::UserHasBucket { .. }) => {
            for key in accounts.access_keys(Some(name)).await? {
                revoke_key(accounts, &key.id).await?;
            }
        }
        removed => removed?,
    }
    Ok(())
}

pub async fn revoke_key(accounts: &Store, id: &str) -> Result<()> {
    match accounts.remove_key(id).await {
        Err(Error::NoKey(_)) => Ok(()),
        removed => Ok(removed?),
    }
}
