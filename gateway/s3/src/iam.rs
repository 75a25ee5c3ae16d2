//! Runs an IAM action on the caller's own account, and stores its result.

use crate::KeyPair;
use crate::access::{Asker, Context, Question};
use crate::error::{internal, of_iam, to_s3};
use crate::gateway::Inner;
use crate::policy::Policy;
use crate::teams::{self, Integrations, KEY_MARK, Stored};
use nacre_bucket::Error;
use nacre_iam::{Call, DOCUMENT_BYTES_MAX, Directory, Host, Key, Kind, Parameters, Tags};
use s3s::{S3Result, s3_error};
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use tokio::sync::{Mutex, Semaphore};

const ATTEMPTS_MAX: u32 = 100;
const ACTIONS_AT_ONCE_MAX: usize = 8;

struct Caller<'a> {
    asker: &'a Asker,
    action: String,
    parameters: &'a Parameters,
    integrations: Integrations,
    /// The trust policy that the action has accepted.
    trust: Cell<Option<Policy>>,
}

impl Host for Caller<'_> {
    fn authorize(&self, resource: &str, tags: &Tags) -> nacre_iam::Result<()> {
        let (mut context, mut given) = (Context::default(), Tags::new());
        context.add_resource_tags(tags);
        // A copy does not count them as read, so an action that has no use for them refuses them.
        let parameters = self.parameters.clone();
        parameters.add_tags(&mut given)?;
        given.iter().for_each(|(key, value)| context.add_request_tag(key, value));
        parameters.list("TagKeys", "").iter().for_each(|key| context.add("aws:TagKeys", key));
        let account = self.asker.name();
        if let Some(arn) = parameters.get("PolicyArn") {
            let [short, long] = ["", account].map(|it| format!("arn:aws:iam::{it}:policy/"));
            context.add("iam:PolicyARN", &arn.replacen(&long, &short, 1));
            context.policy_alias = Some(arn.replacen(&short, &long, 1));
        }
        // Tags can grant rights, so they need their own action when something is created too.
        let created = self.action.strip_prefix("iam:Create").filter(|_| !given.is_empty());
        let mut actions =
            [self.action.clone()].into_iter().chain(created.map(|it| format!("iam:Tag{it}")));
        let check = |action: String| {
            self.asker.check_own(&Question::about(
                self.asker,
                &action,
                [account, resource],
                &context,
            ))
        };
        actions.try_for_each(check).map_err(|error| nacre_iam::Error {
            code: "AccessDenied",
            status: 403,
            message: error.message().unwrap_or_default().into(),
        })
    }

    fn check_policy(&self, text: &str, is_trust: bool) -> nacre_iam::Result<()> {
        let policy = Policy::parse_for_iam(text, self.asker.name(), is_trust)
            .map_err(nacre_iam::Error::malformed)?;
        self.trust.set(is_trust.then_some(policy));
        Ok(())
    }

    fn audiences(&self, issuer: &str) -> Option<&[String]> {
        Some(self.integrations.issuers.get(issuer)?.client_id.as_slice())
    }
}

/// Few actions run at once, because each holds copies of a whole directory. An account has one of them.
pub struct Turns {
    of_accounts: RefCell<HashMap<String, Weak<Mutex<()>>>>,
    of_all: Semaphore,
}

impl Default for Turns {
    fn default() -> Turns {
        Turns { of_accounts: RefCell::default(), of_all: Semaphore::new(ACTIONS_AT_ONCE_MAX) }
    }
}

impl Turns {
    async fn take(&self, account: &str) -> impl Sized {
        let own: Arc<Mutex<()>> = {
            let mut all = self.of_accounts.borrow_mut();
            all.retain(|_, turn| turn.strong_count() > 0);
            let own = all.get(account).and_then(Weak::upgrade).unwrap_or_default();
            all.insert(account.into(), Arc::downgrade(&own));
            own
        };
        (own.lock_owned().await, self.of_all.acquire().await)
    }
}

impl Inner {
    pub async fn iam(
        &self,
        asker: &Asker,
        action: &str,
        parameters: &Parameters,
    ) -> S3Result<Value> {
        let (account, identity, store) = (asker.account()?, &asker.identity, &self.store);
        // Their policies may be older than IAM, and must not be escaped through a new key.
        if identity.key_policy.is_some()
            || identity.session.as_ref().is_some_and(|it| it.role.is_none() && !it.is_console)
        {
            return Err(s3_error!(
                AccessDenied,
                "a limited key, or a session without a role, cannot use IAM"
            ));
        }
        teams::require_level(store).await.map_err(to_s3)?;
        let turn = self.iam_turns.take(account).await;
        let integrations = self.integrations().await?;
        let host = Caller {
            asker,
            action: format!("iam:{action}"),
            parameters,
            integrations,
            trust: Cell::default(),
        };
        let pair = KeyPair::generate().map_err(|error| internal(&error.to_string()))?;
        for _ in 0..ATTEMPTS_MAX {
            let stored = Stored::read(store.directory(account)).await.map_err(to_s3)?;
            let mut before = stored.directory().map_err(to_s3)?;
            let caller = identity.member.as_ref().map(|member| member.id.as_str());
            if action.contains("AccessKey")
                && caller.or(parameters.clone().get("UserName")).is_none()
            {
                self.add_plain_keys(account, action, &mut before).await.map_err(to_s3)?;
            }
            let (directory, now_ms, new_id) =
                (&mut before.clone(), self.now_ms(), &pair.access_key);
            let mut result =
                Call { account, caller, directory, parameters, host: &host, now_ms, new_id }
                    .run()
                    .map_err(of_iam)?;
            if let Some(new) = directory.keys.get(new_id)
                && identity
                    .key_expires_ms
                    .is_some_and(|own| new.expires_ms.is_none_or(|it| it > own))
            {
                let text = "a key that expires cannot create one that outlasts it: use another key";
                return Err(s3_error!(AccessDenied, "{text}"));
            }
            let name = parameters.clone().get("RoleName").map(String::from);
            let role = name.and_then(|name| directory.named(Kind::Role, &name)).cloned();
            if let Some((trust, mut role)) = host.trust.take().zip(role.clone()) {
                let pins = trust.pins(store).await.map_err(to_s3)?;
                role.trust += &pins.map_err(|why| of_iam(nacre_iam::Error::malformed(why)))?;
                directory.entities.insert(role.id.clone(), role);
            } else if let Some(role) = role.filter(|_| action == "GetRole") {
                let shown = self.shown_policy(&role.trust).await?;
                result["Role"]["AssumeRolePolicyDocument"] = nacre_iam::encoded(&shown).into();
            }
            if *directory != before
                && !self.store_directory(account, &stored, [&before, directory]).await?
            {
                continue;
            }
            drop((turn, stored, before, std::mem::take(directory)));
            self.complete_keys(account, action, parameters, &pair, &mut result).await?;
            if !action.starts_with("Get") && !action.starts_with("List") {
                teams::outwait_caches().await;
            }
            return Ok(result);
        }
        Err(s3_error!(ServiceUnavailable, "the account is being changed concurrently; retry later"))
    }

    /// Adds the account's keys that need no entry. A marked key without one is revoked.
    async fn add_plain_keys(
        &self,
        account: &str,
        action: &str,
        directory: &mut Directory,
    ) -> nacre_bucket::Result<()> {
        for key in self.store.access_keys(Some(account)).await? {
            let is_listed = action == "ListAccessKeys";
            if directory.keys.get(&key.id).is_none_or(|it| is_listed && it.user.is_none())
                && self
                    .own_policy(account, &key.id)
                    .await?
                    .is_some_and(|it| !it.starts_with(KEY_MARK))
            {
                // It has an entry if a change was interrupted, which is then not in force.
                directory.keys.insert(key.id, Key { created_ms: key.created_ms, ..Key::default() });
            }
        }
        Ok(())
    }

    /// The policy in a key's record, if the account has that key.
    async fn own_policy(&self, account: &str, id: &str) -> nacre_bucket::Result<Option<String>> {
        match self.store.key(id).await {
            Err(Error::NoKey(_)) => Ok(None),
            record => record.map(|it| (it.user == account).then_some(it.policy)),
        }
    }

    async fn store_directory(
        &self,
        account: &str,
        stored: &Stored,
        [before, after]: [&Directory; 2],
    ) -> S3Result<bool> {
        // The record goes first, which works on a full pool too.
        for id in before.keys.keys().filter(|id| !after.keys.contains_key(*id)) {
            if self.own_policy(account, id).await.map_err(to_s3)?.is_some() {
                self.store.remove_key(id).await.map_err(to_s3)?;
            }
        }
        let bytes = after.encode();
        nacre_iam::Error::limit(
            "bytes for an account's users, roles and policies",
            bytes.len(),
            DOCUMENT_BYTES_MAX,
        )
        .map_err(of_iam)?;
        stored.replace(bytes.into()).await.map_err(to_s3)
    }

    /// The part of an action that is about a key's record.
    async fn complete_keys(
        &self,
        account: &str,
        action: &str,
        parameters: &Parameters,
        pair: &KeyPair,
        result: &mut Value,
    ) -> S3Result<()> {
        let (store, id) = (&self.store, parameters.get("AccessKeyId").unwrap_or_default());
        match action {
            "CreateAccessKey" => {
                let secret = self
                    .current_seal(true)
                    .await?
                    .seal(pair)
                    .map_err(|error| internal(&error.to_string()))?;
                store
                    .create_limited_key(account, &pair.access_key, secret, KEY_MARK)
                    .await
                    .map_err(to_s3)?;
                result["AccessKey"]["SecretAccessKey"] = pair.secret_key.as_str().into();
            }
            "UpdateAccessKey" if self.own_policy(account, id).await.map_err(to_s3)?.is_some() => {
                store.mark_key(id, KEY_MARK).await.map_err(to_s3)?;
            }
            "GetAccessKeyLastUsed" => {
                result["AccessKeyLastUsed"]["LastUsedDate"] =
                    store.last_key_use(id).await.map_err(to_s3)?.map(nacre_iam::date).into();
            }
            _ => {}
        }
        Ok(())
    }
}
