//! Giving a bucket to another account. Its objects are not rewritten: gateways of level 3 take those
//! of a former owner for the present owner's.

use crate::{Acl, Bucket, BucketRecord, Error, Extra, Result};
use nacre_index::Object;

/// The setting that lists them, separated by spaces.
const FORMER_OWNERS: &str = "former-owners";

impl BucketRecord {
    fn former_owners(&self) -> impl Iterator<Item = &str> {
        self.setting(FORMER_OWNERS).unwrap_or_default().split_whitespace()
    }

    /// Whether the bucket has ever changed its owner.
    pub fn has_former_owners(&self) -> bool {
        self.former_owners().next().is_some()
    }

    /// Who owns an object that was stored with this owner.
    pub fn heir<'a>(&'a self, stored: &'a str) -> &'a str {
        if self.former_owners().any(|former| former == stored) { &self.owner } else { stored }
    }

    /// An object's ACL, in which the grants to former owners are the present owner's.
    pub fn acl_of(&self, object: &Object) -> Option<Acl> {
        let mut acl = Extra::of(object).acl?;
        acl.grants.iter_mut().for_each(|grant| grant.user = self.heir(&grant.user).into());
        Some(acl)
    }
}

impl Bucket {
    /// Changes the owner, and ends the subscription. Repeating it finishes an interrupted change.
    pub async fn set_owner(&self, account: &str) -> Result<()> {
        if !self.store.has_user(account).await? {
            return Err(Error::NoUser(account.into()));
        }
        self.store.overtake_quota(account, &self.record.owner).await?;
        self.unsubscribe_others(account).await?;
        let edit = |record: &mut BucketRecord| {
            if record.acl != self.record.acl {
                return false;
            }
            let old = std::mem::replace(&mut record.owner, account.into());
            let former = record.former_owners().chain([&*old]).filter(|name| *name != account);
            record.set(FORMER_OWNERS, Some(Vec::from_iter(former).join(" ")));
            let grants = record.acl.iter_mut().flat_map(|acl| &mut acl.grants);
            grants.filter(|grant| grant.user == old).for_each(|grant| grant.user = account.into());
            // The caller has judged the settings as it has read them.
            record
                .settings
                .iter()
                .all(|it| it.name == FORMER_OWNERS || self.record.settings.contains(it))
        };
        if self.record.owner != account && !self.change(edit).await? {
            let what = format!("bucket '{}', whose notifications have ended,", self.name);
            return Err(Error::busy(&what));
        }
        // The former owner may have subscribed again just before the change.
        self.unsubscribe_others(account).await?;
        // A recount for the former owner may have raised the ranges' epochs meanwhile.
        for former in self.reread().await?.record.former_owners() {
            self.store.overtake_quota(account, former).await?;
        }
        Ok(())
    }
}
