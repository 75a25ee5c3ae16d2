//! Who sends a request: access keys, temporary credentials, and the accounts they belong to.

mod members;
mod session;

pub use members::{CLAIMS, Directories, Loaded, Member, UNVERIFIED_EMAIL};
pub use session::{RoleSession, Session};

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
    pub key_expires_ms: Option<u64>,
    pub key_policy: Option<String>,
    pub session_policy: Option<String>,
    /// The user or role, if it is not the account itself.
    pub member: Option<Rc<Member>>,
    pub session: Option<Rc<Session>>,
    /// When the request was signed. It is 0 if the signature does not say.
    pub signed_ms: u64,
    /// The values of `s3:signatureversion` and `s3:authType`.
    pub scheme: Option<(&'static str, &'static str)>,
}

impl Identity {
    /// Whether it may have fewer rights than its account.
    pub fn is_limited(&self) -> bool {
        self.member.is_some() || self.key_policy.is_some() || self.session_policy.is_some()
    }

    /// The ARN that `GetCallerIdentity` returns.
    pub fn arn(&self) -> String {
        let own = self.member.as_ref().and_then(|member| member.arns.last().cloned());
        own.unwrap_or_else(|| crate::policy::arn_of(self.account()))
    }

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

fn unknown(why: &str) -> s3s::S3Error {
    s3_error!(InvalidAccessKeyId, "the access key ID {why}")
}

impl Inner {
    /// The owner of a stored key, and its sealed secret.
    async fn key_owner(&self, access_key: &str) -> S3Result<(Identity, bytes::Bytes)> {
        let absent = || unknown("does not exist");
        if access_key.is_empty() || access_key.len() > 128 {
            return Err(absent());
        }
        let record = match self.store.key(access_key).await {
            Err(Error::NoKey(_)) => return Err(absent()),
            result => result.map_err(to_s3)?,
        };
        let (marked, mut member) = (record.policy.strip_prefix(crate::teams::KEY_MARK), None);
        let mut key_expires_ms = None;
        if marked.is_some() {
            let loaded = self.directory(&record.user).await?;
            let key = loaded.directory.keys.get(access_key).ok_or_else(absent)?;
            if key.is_inactive {
                return Err(unknown("is inactive"));
            }
            if key.expires_ms.is_some_and(|ms| ms <= self.now_ms()) {
                return Err(unknown("has expired"));
            }
            key_expires_ms = key.expires_ms;
            member = key
                .user
                .as_ref()
                .map(|id| loaded.member(&record.user, id).ok_or_else(absent))
                .transpose()?;
        }
        let identity = Identity {
            key_policy: Some(marked.unwrap_or(&record.policy).to_owned())
                .filter(|text| !text.is_empty()),
            user: Some(record.user),
            access_key: access_key.into(),
            key_created_ms: record.created_ms,
            key_expires_ms,
            member,
            ..Identity::default()
        };
        Ok((identity, record.secret))
    }

    async fn temporary_credential(
        &self,
        access_key: &str,
        token: &str,
    ) -> S3Result<(Identity, String)> {
        let session =
            Session::open(&*self.current_seal(false).await?, access_key, token, self.now_ms())?;
        // Only the session of a web identity has no key behind it.
        let mut identity = match session.role.is_some() && session.parent_key.is_empty() {
            true => Identity::default(),
            false => self.key_owner(&session.parent_key).await?.0,
        };
        if session.parent_created_ms != identity.key_created_ms {
            return Err(unknown("does not exist"));
        }
        if let Some(role) = &session.role {
            let member = self.directory(&role.account).await?.session(role);
            identity.member =
                Some(member.ok_or_else(|| unknown("is of a role or provider that was deleted"))?);
            identity.user = Some(role.account.clone());
        }
        let (secret, mut session_policy) = (session.secret_key.clone(), session.policy.clone());
        if !session.policy_ids.is_empty() {
            let loaded = self.directory(identity.account()).await?;
            let all = session.whole_policy(&loaded.directory);
            session_policy = Some(all.ok_or_else(|| unknown("is limited by a deleted policy"))?);
        }
        Ok((Identity { session_policy, session: Some(session.into()), ..identity }, secret))
    }

    /// The owner of an access key, and the secret to check a signature with. The key is read each
    /// time, so a revoked one fails at once, and so do its temporary credentials.
    pub async fn credential(
        &self,
        access_key: &str,
        token: Option<&str>,
    ) -> S3Result<(Identity, String)> {
        if let Some(token) = token.filter(|token| !token.is_empty()) {
            return Box::pin(self.temporary_credential(access_key, token)).await;
        }
        let (identity, sealed) = self.key_owner(access_key).await?;
        let mut secret = self.seal.borrow().1.open_secret(access_key, &sealed);
        if secret.is_none() {
            secret = Box::pin(self.current_seal(true)).await?.open_secret(access_key, &sealed);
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
