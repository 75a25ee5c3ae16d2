//! A bucket's settings, and the bucket that a restore fills before any client can use it.

use super::{Archive, Result, refuse};
use crate::encryption::FORMER_IDS;
use crate::events::{self, NOTIFICATION};
use crate::policy::{Kind, Policy, pins};
use crate::replication::BACKFILL;
use crate::requests::settings::INLINE_BYTES_MAX;
use crate::settings::{self, ENCRYPTION, POLICY};
use nacre_bucket::{
    Bucket, BucketRecord, Error, LIFECYCLE, Limits, QuotaSubject, REPLICATION, hex,
};
use nacre_index::{Delete, Deletion, List, Listing, Target};
use prost::Message;

/// The owner of an unfinished bucket, which no account can be, and the setting for its token.
const RESTORING: &str = "(restoring)";

#[derive(Message)]
struct Settings {
    #[prost(string, tag = "1")]
    name: String,
    /// It contains all documents, however large.
    #[prost(message, required, tag = "2")]
    record: BucketRecord,
    #[prost(message, required, tag = "3")]
    quota: Limits,
}

/// Empties and removes what a restore of something else has left.
async fn discard(bucket: &Bucket) -> Result<()> {
    loop {
        let list = List { listing: Listing::Versions as i32, max: 1000, ..List::default() };
        let items = bucket.list(list).await?.items.into_iter();
        let targets: Vec<Target> = items
            .map(|item| Target { key: item.name, version: Some(item.order), condition: None })
            .collect();
        if targets.is_empty() {
            return Ok(bucket.remove_with_uploads().await?);
        }
        let deleted = bucket.delete(Delete { targets, bypass: true, ..Delete::default() }).await?;
        if deleted.iter().any(|deleted| deleted.outcome == Deletion::Locked) {
            return refuse(format!(
                "an unfinished restore has left locked versions in bucket '{}': repeat that \
                 restore, or choose another name",
                bucket.name
            ));
        }
    }
}

impl Archive {
    /// The record of a bucket's owner, ACL, versioning, documents and quota.
    pub async fn settings(&self, bucket: &Bucket) -> Result<Vec<u8>> {
        let mut record = bucket.record.clone();
        record.set(BACKFILL, None);
        for setting in &mut record.settings {
            let document = self.store.document(&bucket.record, &setting.name).await?;
            setting.document = document.as_deref().unwrap_or_default().into();
        }
        record.set(NOTIFICATION, events::stored(bucket).await?);
        let quota = self.store.quota(&QuotaSubject::Bucket(Box::new(bucket.clone()))).await?;
        Ok(Settings { name: bucket.name.clone(), record, quota }.encode_to_vec())
    }

    /// Creates a bucket that denies every request. An unfinished one is continued if it has the
    /// same token, and is otherwise replaced.
    pub async fn begin_bucket(&self, name: &str, settings: &[u8], token: &str) -> Result<Bucket> {
        self.check_level()?;
        Archive::check_name(name)?;
        let saved = Settings::decode(settings)?.record;
        // An earlier gateway would not know a former owner, and could not read such a policy.
        let is_later =
            |text: &str| Policy::cached(text, Kind::Bucket).is_some_and(|it| it.is_later(text));
        if saved.has_former_owners() || saved.setting(POLICY).is_some_and(is_later) {
            crate::teams::require_level(&self.store).await?;
        }
        let token = format!("{} {token}", hex(&saved.id));
        match self.store.bucket(name).await {
            Ok(old) if old.record.owner != RESTORING => {}
            Ok(old) if old.record.setting(RESTORING) == Some(&token) => return Ok(old),
            Ok(old) => discard(&old).await?,
            Err(Error::NoBucket(_)) => {}
            Err(error) => return Err(error.into()),
        }
        let (owner, versioning) = (RESTORING.into(), saved.versioning);
        let mut first = BucketRecord { owner, versioning, ..BucketRecord::default() };
        first.set(RESTORING, Some(token));
        // A policy that does not parse denies everything, also to the owners of objects.
        first.set(POLICY, Some(RESTORING.into()));
        Ok(self.store.create_bucket_with(name, first).await?)
    }

    /// Refuses a name that S3 clients could not use.
    pub fn check_name(name: &str) -> Result<()> {
        match s3s::path::check_bucket_name(name) {
            true => Ok(()),
            false => refuse("a bucket's name has 3 to 63 lower-case letters, digits, '.' or '-'"),
        }
    }

    /// Gives the bucket its owner and settings in one step. Returns what the operator must know.
    pub async fn finish_bucket(&self, bucket: &Bucket, settings: &[u8]) -> Result<Vec<String>> {
        let Settings { name, record: mut saved, quota } = Settings::decode(settings)?;
        let mut notes = adapt(&mut saved, &name, &bucket.name);
        if let Some(rules) = saved.setting(NOTIFICATION) {
            let mut owned = bucket.clone();
            owned.record.owner.clone_from(&saved.owner);
            let known = crate::teams::Integrations::load(&self.store, None).await?;
            let has_webhooks = events::parse(rules)?
                .iter()
                .all(|it| known.webhook(&it.webhook, &saved.owner).is_some());
            match name == bucket.name && has_webhooks {
                true => events::subscribe(&owned, rules).await?,
                false => notes.push(format!(
                    "bucket '{}' has no notifications: they need the same name and webhooks",
                    bucket.name
                )),
            }
            saved.set(NOTIFICATION, None);
        }
        if saved.owner != RESTORING && !self.store.has_user(&saved.owner).await? {
            self.store.restore_user(&saved.owner).await?;
            notes.push(format!("created the account '{}', without keys", saved.owner));
        }
        for setting in &mut saved.settings {
            setting.document = self.prepare(bucket, &setting.name, &setting.document).await?;
        }
        self.limit(&QuotaSubject::Bucket(Box::new(bucket.clone())), quota).await?;
        let edit = |record: &mut BucketRecord| {
            let is_same = record.setting(RESTORING) == bucket.record.setting(RESTORING);
            let former = record.setting(FORMER_IDS).map(String::from);
            (record.owner, record.acl) = (saved.owner.clone(), saved.acl.clone());
            (record.created_ms, record.settings) = (saved.created_ms, saved.settings.clone());
            record.set(FORMER_IDS, former);
            is_same
        };
        bucket.change(edit).await?;
        bucket.sync_log().await?;
        // The owner's ledger has not counted this bucket yet.
        let owner = QuotaSubject::Account(saved.owner);
        self.limit(&owner, self.store.quota(&owner).await?).await?;
        Ok(notes)
    }

    /// Creates what a setting depends on, and returns its value for the bucket's record.
    pub(super) async fn prepare(&self, bucket: &Bucket, name: &str, text: &str) -> Result<String> {
        if name == ENCRYPTION {
            let all: s3s::dto::ServerSideEncryptionConfiguration = settings::parse(text)?;
            let default = crate::requests::encryption::default_of(&all)?;
            let key_id = default.kms_master_key_id.as_deref().unwrap_or_default();
            crate::encryption::Envelope::requested(default.sse_algorithm.as_str(), key_id)?;
            self.ensure_key(crate::encryption::key_name(key_id)).await?;
        }
        let is_large = text.len() > INLINE_BYTES_MAX;
        if is_large || name == LIFECYCLE {
            self.require_controls().await?;
        }
        Ok(if is_large { bucket.store_document(text).await? } else { text.into() })
    }
}

/// Points a policy's resources at a bucket's new name. Its denials would otherwise stop applying.
pub(super) fn rename(policy: &str, old: &str, new: &str) -> String {
    ["\"", "/", "\\/", "*"].iter().fold(policy.into(), |policy: String, end| {
        policy.replace(&format!(":s3:::{old}{end}"), &format!(":s3:::{new}{end}"))
    })
}

fn adapt(saved: &mut BucketRecord, old: &str, new: &str) -> Vec<String> {
    let mut notes = Vec::new();
    if let Some(policy) = saved.setting(POLICY).filter(|_| old != new) {
        let mut policy = rename(policy, old, new);
        let checked = Policy::parse_new(pins::split(&policy).0, new);
        if let Err(why) = checked {
            notes.push(format!(
                "bucket '{new}' denies all access until it gets a new policy: {why}"
            ));
            policy = RESTORING.into();
        }
        saved.set(POLICY, Some(policy));
    }
    // Versions keep their times, so the rules could delete at once what was just restored.
    if let Some(rules) = saved.setting(LIFECYCLE) {
        let rules = rules.replace(">Enabled</Status>", ">Disabled</Status>");
        saved.set(LIFECYCLE, Some(rules));
        notes.push(format!("the lifecycle rules of '{new}' are disabled: check and enable them"));
    }
    if saved.setting(REPLICATION).is_some() {
        notes.push(match old == new {
            true => format!(
                "run `nacre s3 replication resync {new}`: until then, the restored versions and \
                 changes to their tags and locks are not replicated"
            ),
            false => {
                saved.set(REPLICATION, None);
                format!("bucket '{new}' does not have the replication rules of '{old}'")
            }
        });
    }
    notes
}
