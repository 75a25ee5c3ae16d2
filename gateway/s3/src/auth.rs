//! Who sends a request: access keys, temporary credentials, and the accounts they belong to.

mod session;

pub use session::Session;

use crate::error::to_s3;
use crate::gateway::Inner;
use nacre_bucket::{ANONYMOUS, Error, Store};
use s3s::{S3Result, s3_error};
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// The cache of accounts is emptied when it has more.
const ACCOUNTS_MAX: usize = 10_000;
/// An older entry is still used, and is read again in the background.
const ACCOUNT_FRESH: Duration = Duration::from_secs(1);
/// An older entry is not used.
const ACCOUNT_VALID: Duration = Duration::from_secs(5);

/// The sender of a request. The default is anonymous.
#[derive(Clone, Default)]
pub struct Identity {
    pub user: Option<String>,
    /// The account's key, also behind temporary credentials.
    pub access_key: String,
    pub key_created_ms: u64,
    /// The key's policy and the session's. Each must allow a request.
    pub policies: Vec<String>,
    pub is_temporary: bool,
    /// The values of `s3:signatureversion` and `s3:authType`.
    pub scheme: Option<(&'static str, &'static str)>,
}

impl Identity {
    /// Whose rate limit, memory share and traffic a request counts towards.
    pub fn account(&self) -> &str {
        self.user.as_deref().unwrap_or(ANONYMOUS)
    }
}

#[derive(Clone, Copy)]
struct Account {
    requests_per_second: Option<u32>,
    read_at: Instant,
    is_being_read: bool,
}

/// Accounts that are known to exist, with their rate limits.
#[derive(Clone, Default)]
pub struct Accounts(Rc<RefCell<HashMap<String, Account>>>);

impl Accounts {
    /// An account's rate limit. Fails if the account has been removed.
    pub async fn rate_limit(&self, store: &Store, name: &str) -> S3Result<Option<u32>> {
        if let Some(known) = self
            .0
            .borrow_mut()
            .get_mut(name)
            .filter(|known| known.read_at.elapsed() < ACCOUNT_VALID)
        {
            if known.read_at.elapsed() >= ACCOUNT_FRESH
                && !std::mem::replace(&mut known.is_being_read, true)
            {
                let (accounts, store, name) = (self.clone(), store.clone(), name.to_string());
                // If this fails, the entry runs out and a request reports the error.
                tokio::task::spawn_local(async move { accounts.read(&store, &name).await.ok() });
            }
            return Ok(known.requests_per_second);
        }
        Box::pin(self.read(store, name)).await
    }

    async fn read(&self, store: &Store, name: &str) -> S3Result<Option<u32>> {
        let (exists, limit) =
            futures_util::future::join(store.has_user(name), store.rate_limit(name)).await;
        let mut known = self.0.borrow_mut();
        if !exists.map_err(to_s3)? && name != ANONYMOUS {
            known.remove(name);
            return Err(s3_error!(
                InvalidAccessKeyId,
                "the account of this access key was removed"
            ));
        }
        if known.len() >= ACCOUNTS_MAX {
            known.clear();
        }
        let requests_per_second = limit.map_err(to_s3)?;
        known.insert(
            name.into(),
            Account { requests_per_second, read_at: Instant::now(), is_being_read: false },
        );
        Ok(requests_per_second)
    }
}

impl Inner {
    /// The owner of an access key, and the secret to check a signature with. The key is read each
    /// time, so a revoked one fails at once, and so do its temporary credentials.
    pub async fn credential(
        &self,
        access_key: &str,
        token: Option<&str>,
    ) -> S3Result<(Identity, String)> {
        let session = match token.filter(|token| !token.is_empty()) {
            Some(token) => {
                let seal = Box::pin(self.current_seal(false)).await?;
                Some(Session::open(&seal, access_key, token, self.now_ms())?)
            }
            None => None,
        };
        let access_key = session.as_ref().map_or(access_key, |session| &session.parent_key);
        let unknown = || s3_error!(InvalidAccessKeyId, "the access key ID does not exist");
        if access_key.is_empty() || access_key.len() > 128 {
            return Err(unknown());
        }
        let record = match self.store.key(access_key).await {
            Err(Error::NoKey(_)) => return Err(unknown()),
            result => result.map_err(to_s3)?,
        };
        let mut identity = Identity {
            user: Some(record.user),
            access_key: access_key.into(),
            key_created_ms: record.created_ms,
            policies: Some(record.policy).filter(|policy| !policy.is_empty()).into_iter().collect(),
            is_temporary: session.is_some(),
            scheme: None,
        };
        if let Some(session) = &session {
            if session.parent_created_ms != record.created_ms {
                return Err(unknown());
            }
            identity.policies.extend(session.policy.clone());
            return Ok((identity, session.secret_key.clone()));
        }
        let mut secret = self.seal.borrow().1.open_secret(access_key, &record.secret);
        if secret.is_none() {
            secret =
                Box::pin(self.current_seal(true)).await?.open_secret(access_key, &record.secret);
        }
        let secret = secret.ok_or_else(|| {
            tracing::error!("cannot decrypt the secret of access key {access_key}");
            s3_error!(
                InternalError,
                "the stored secret of this access key is corrupt: create a new key"
            )
        })?;
        Ok((identity, secret))
    }
}
