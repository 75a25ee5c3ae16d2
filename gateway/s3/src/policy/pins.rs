//! Binds a policy to the users and roles that it names. As in AWS, a grant then follows a rename, and
//! does not pass to a later user of the same name.
//!
//! The stored text is the policy, and then a NUL, an ARN, a space and an ID for each of them.

use super::{Policy, Principal};
use crate::gateway::Inner;
use crate::teams::Stored;
use nacre_bucket::Store;
use nacre_iam::{Directory, Kind, PIN, account_in};
use s3s::S3Result;
use serde_json::Value;

/// The policy in a stored text, and each ARN with its ID.
pub fn split(stored: &str) -> (&str, impl Iterator<Item = (&str, &str)> + Clone) {
    let mut parts = stored.split(PIN);
    (parts.next().unwrap_or_default(), parts.filter_map(|pin| pin.rsplit_once(' ')))
}

impl Policy {
    pub(super) fn pin(mut self, stored: &str) -> Policy {
        let pins = std::collections::BTreeMap::from_iter(split(stored).1);
        for principal in self.statements.iter_mut().flat_map(|it| &mut it.principals) {
            if let Principal::Arn(arn, id) = principal {
                *id = pins.get(&**arn).map(|id| (*id).into());
            }
        }
        self
    }

    /// What to store after its text, or else which of its principals does not exist.
    pub async fn pins(&self, store: &Store) -> nacre_bucket::Result<Result<String, String>> {
        let missing =
            |what: String| Ok(Err(format!("Invalid principal in policy: there is no {what}")));
        for account in self.accounts() {
            if account.len() > 128 || !store.has_user(account).await? {
                return missing(format!("account '{account}'"));
            }
        }
        let (mut read, mut pins) = (("", Directory::default()), String::new());
        for arn in self.arns() {
            let (account, resource) = account_in(arn).unwrap_or_default();
            if read.0 != account {
                read = (account, Stored::read(store.directory(account)).await?.directory()?);
            }
            let directory = &read.1;
            let found = match resource.split_once('/').unwrap_or_default() {
                ("oidc-provider", name) if directory.providers.contains_key(name) => continue,
                ("assumed-role", name) => {
                    directory.all(Kind::Role).find(|it| name.starts_with(&format!("{}/", it.name)))
                }
                ("role", _) => directory.by_arn(account, Kind::Role, arn),
                _ => directory.by_arn(account, Kind::User, arn),
            };
            let Some(entity) = found else { return missing(arn.into()) };
            pins += &format!("{PIN}{arn} {}", entity.id);
        }
        Ok(Ok(pins))
    }
}

fn replace(value: &mut Value, changes: &[(&str, String)]) {
    match value {
        Value::String(given) => {
            let change = changes.iter().find(|(old, _)| account_in(old) == account_in(given));
            change.inspect(|(_, new)| given.clone_from(new));
        }
        Value::Array(all) => all.iter_mut().for_each(|it| replace(it, changes)),
        Value::Object(all) => {
            let leads_there = |name: &str| ["Statement", "Principal", "AWS"].contains(&name);
            let below = all.iter_mut().filter(|(name, _)| leads_there(name));
            below.for_each(|(_, it)| replace(it, changes));
        }
        _ => {}
    }
}

impl Inner {
    /// The policy as it was sent, with the ID of a deleted principal and the new ARN of a renamed one.
    /// Terraform sees by this that it must store the policy again.
    pub async fn shown_policy(&self, stored: &str) -> S3Result<String> {
        let ((text, pins), mut changes) = (split(stored), Vec::new());
        for (arn, id) in pins {
            let account = account_in(arn).unwrap_or_default().0;
            let present = match self.directory(account).await?.directory.by_id(id) {
                Some(user) if user.kind == Kind::User => user.arn(account),
                Some(_) => continue,
                None => id.into(),
            };
            changes.extend((present != arn).then_some((arn, present)));
        }
        if changes.is_empty() {
            return Ok(text.into());
        }
        let mut policy = serde_json::from_str(text).unwrap_or_default();
        replace(&mut policy, &changes);
        Ok(policy.to_string())
    }
}
