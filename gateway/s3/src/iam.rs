//! Runs an IAM action on the caller's own account, and stores its result.

use crate::KeyPair;
use crate::access::{Asker, Context, Question};
use crate::error::{internal, of_iam, to_s3};
use crate::gateway::Inner;
use crate::policy::Policy;
use crate::teams::{self, DOCUMENT_BYTES_MAX, Integrations, KEY_MARK, Stored};
use nacre_bucket::Error;
use nacre_iam::{Call, Directory, Host, Key, Kind, Parameters, Tags};
use s3s::{S3Result, s3_error};
use serde_json::Value;
use std::cell::Cell;

const ATTEMPTS_MAX: u32 = 100;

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
        if let Some(arn) = parameters.get("PolicyArn") {
            let [short, long] =
                ["", self.asker.name()].map(|account| format!("arn:aws:iam::{account}:policy/"));
            context.add("iam:PolicyARN", &arn.replacen(&short, &long, 1));
            context.add("iam:PolicyARN", &arn.replacen(&long, &short, 1));
        }
        let question =
            Question::about(self.asker, &self.action, [self.asker.name(), resource], &context);
        self.asker.check_own(&question).map_err(|error| nacre_iam::Error {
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

    fn has_issuer(&self, name: &str) -> bool {
        self.integrations.issuers.contains_key(name)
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
        let turn = self.iam_turns
            [nacre_types::fnv1a64(account.as_bytes()) as usize % self.iam_turns.len()]
        .lock()
        .await;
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
                self.add_plain_keys(account, &mut before).await.map_err(to_s3)?;
            }
            let (directory, now_ms, new_id) =
                (&mut before.clone(), self.now_ms(), &pair.access_key);
            let mut result =
                Call { account, caller, directory, parameters, host: &host, now_ms, new_id }
                    .run()
                    .map_err(of_iam)?;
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
        directory: &mut Directory,
    ) -> nacre_bucket::Result<()> {
        for key in self.store.access_keys(Some(account)).await? {
            if !directory.keys.contains_key(&key.id)
                && self
                    .own_policy(account, &key.id)
                    .await?
                    .is_some_and(|it| !it.starts_with(KEY_MARK))
            {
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
