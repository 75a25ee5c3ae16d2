//! The replication configuration of a bucket, the status of its versions, and incoming replicas.

use super::settings::{get, keep, place, too_large};
use crate::access::{Action, Asker, Deed};
use crate::attributes::Attributes;
use crate::describe::value;
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::replication::{BACKFILL, CHANGED, REPLICA, Rules, is_replica};
use crate::settings;
use nacre_bucket::{Bucket, BucketRecord, REPLICATION, hex};
use nacre_index::{Amend, LogEntry, Object, Put, Stamp, Stored, Version, Versioning};
use s3s::dto::*;
use s3s::{S3Result, s3_error};

/// A replica from further in the future would hide what is written until then.
const SKEW_MS_MAX: u64 = 15 * 60_000;

fn check_level(bucket: &Bucket) -> S3Result<()> {
    match crate::level::has_replication(bucket.store().pool()) {
        true => Ok(()),
        false => Err(s3_error!(NotImplemented, "replication needs `nacre upgrade finish` first")),
    }
}

fn unversioned() -> s3s::S3Error {
    s3_error!(InvalidRequest, "replication needs versioning to be enabled on the bucket")
}

/// Answers `PutBucketReplication`. Every change after the reply is in the log.
pub async fn put_bucket_replication(
    gateway: &Inner,
    asker: &Asker,
    input: PutBucketReplicationInput,
) -> S3Result<PutBucketReplicationOutput> {
    let bucket = gateway.bucket(asker).await?;
    check_level(&bucket)?;
    let mut configuration = input.replication_configuration;
    for (at, rule) in configuration.rules.iter_mut().enumerate() {
        rule.id.get_or_insert_with(|| format!("{}-{at}", asker.exchange.id));
    }
    let rules = Rules::new(&configuration)?;
    let users = gateway.store.destination_users(&rules.destination).await.map_err(to_s3)?;
    if asker.name() != bucket.record.owner || !users.contains(&bucket.record.owner) {
        return Err(s3_error!(
            AccessDenied,
            "only the bucket's owner may replicate to '{}', once an administrator has allowed that \
             with `nacre s3 replication add`",
            rules.destination
        ));
    }
    let document = place(gateway, &bucket, Some(settings::write(&configuration)?)).await?;
    let edit = |record: &mut BucketRecord| {
        record.set(REPLICATION, document.clone());
        record.set(BACKFILL, rules.covers_existing().then(String::new));
        record.versioning == Versioning::Enabled as i32
    };
    if !bucket.change(edit).await.map_err(too_large)? {
        return Err(unversioned());
    }
    bucket.sync_log().await.map_err(to_s3)?;
    Ok(PutBucketReplicationOutput::default())
}

/// Answers `GetBucketReplication`.
pub async fn get_bucket_replication(
    gateway: &Inner,
    asker: &Asker,
    _: GetBucketReplicationInput,
) -> S3Result<GetBucketReplicationOutput> {
    let found: ReplicationConfiguration =
        get(gateway, asker, REPLICATION, "ReplicationConfigurationNotFoundError").await?;
    asker.reply_with(&found)?;
    Ok(GetBucketReplicationOutput::default())
}

/// Answers `DeleteBucketReplication`. The replicas stay.
pub async fn delete_bucket_replication(
    gateway: &Inner,
    asker: &Asker,
    _: DeleteBucketReplicationInput,
) -> S3Result<DeleteBucketReplicationOutput> {
    let bucket = gateway.bucket(asker).await?;
    check_level(&bucket)?;
    keep(gateway, &bucket, REPLICATION, None).await?;
    bucket.sync_log().await.map_err(to_s3)?;
    Ok(DeleteBucketReplicationOutput::default())
}

async fn source_status(
    asker: &Asker,
    bucket: &Bucket,
    version: &Version,
) -> S3Result<Option<&'static str>> {
    // Damaged rules must not stop reads. The job reports them.
    let Ok(Some(rules)) = Rules::of(bucket).await else { return Ok(None) };
    let logged = bucket.logged(&asker.key()?, version.order).await.map_err(to_s3)?;
    Ok(match rules.due(version, &logged).and(logged.entry.as_ref()) {
        Some(entry) => Some(if entry.failed { "FAILED" } else { "PENDING" }),
        None => rules.copy_id(&logged).map(|_| "COMPLETED"),
    })
}

/// Adds `x-amz-replication-status` to the reply.
pub async fn announce_status(asker: &Asker, bucket: &Bucket, version: &Version) -> S3Result<()> {
    let status = match bucket.record.setting(REPLICATION) {
        _ if is_replica(version) => Some("REPLICA"),
        Some(_) => Box::pin(source_status(asker, bucket, version)).await?,
        None => None,
    };
    asker.reply("x-amz-replication-status", status);
    Ok(())
}

/// The identity of the version, if the request replicates one. The sender needs `action` for that.
pub fn stamp(asker: &Asker, bucket: &Bucket, action: Action) -> S3Result<Option<Stamp>> {
    let Some(text) = value(&asker.headers, REPLICA) else { return Ok(None) };
    asker.check(bucket, Deed { action, ..asker.deed() })?;
    check_level(bucket)?;
    if bucket.record.versioning != Versioning::Enabled as i32 {
        return Err(unversioned());
    }
    let mut words = text.splitn(3, ' ');
    if words.next() == Some(&hex(&bucket.record.id)) {
        return Err(s3_error!(InvalidRequest, "a bucket cannot replicate to itself"));
    }
    let latest_ms = asker.now_ms + SKEW_MS_MAX;
    let mut number = |most: u64| {
        let number = words.next().and_then(|word| word.parse().ok());
        number.filter(|number| (1..=most).contains(number)).ok_or_else(|| {
            s3_error!(InvalidRequest, "{REPLICA} is malformed or in the future: check the clocks")
        })
    };
    let mut stamp = Stamp::default();
    (stamp.order, stamp.modified_ms) = (number(latest_ms * 1000)?, number(latest_ms)?);
    stamp.replica = true;
    Ok(Some(stamp))
}

/// Like [`stamp`], for a new version. Its tags need a right of their own.
pub fn stamp_version(
    asker: &Asker,
    bucket: &Bucket,
    object: Option<&Object>,
) -> S3Result<Option<Stamp>> {
    if object.is_some_and(|object| !object.tags.is_empty()) {
        stamp(asker, bucket, Action::ReplicateTags)?;
    }
    stamp(asker, bucket, Action::ReplicateObject)
}

/// Stores a replicated delete marker.
pub async fn mark(
    asker: &Asker,
    bucket: &Bucket,
    mut stamp: Stamp,
) -> S3Result<DeleteObjectOutput> {
    stamp.marker = true;
    let extra = Attributes { replica: true, ..Attributes::default() }.to_bytes();
    let object = Object { owner: asker.name().into(), extra, ..Object::default() };
    let put =
        Put { key: asker.key()?, object, invocation: stamp.to_invocation(), ..Put::default() };
    let version_id = crate::version::made(bucket.put(put).await.map_err(to_s3)?.order, false);
    Ok(DeleteObjectOutput { delete_marker: Some(true), version_id, ..Default::default() })
}

/// Whether this bucket has yet to send a later change of what the request would replace.
async fn is_outdated(asker: &Asker, bucket: &Bucket, amend: &Amend) -> S3Result<bool> {
    let changed = value(&asker.headers, CHANGED).and_then(|text| text.parse::<u64>().ok());
    let has_rules = bucket.record.setting(REPLICATION).is_some();
    let (true, Some(changed), Some(order)) = (has_rules, changed, amend.version) else {
        return Ok(false);
    };
    let event = match amend {
        Amend { tags: Some(_), .. } => LogEntry::TAGGED,
        Amend { hold: Some(_), .. } => LogEntry::HELD,
        _ => LogEntry::RETAINED,
    };
    let entry = bucket.logged(&amend.key, order).await.map_err(to_s3)?.entry;
    // A change that the other side refuses, such as a shorter retention, has to yield. A legal hold
    // does not, because its entry can fail for another reason.
    let yields = |own: &LogEntry| own.failed && amend.hold != Some(false);
    Ok(entry.is_some_and(|own| own.has(event) && !yields(&own) && own.sequence_of(event) > changed))
}

/// Changes a version's tags or lock. A replicated change is not sent back.
pub async fn amend(asker: &Asker, bucket: &Bucket, amend: Amend) -> S3Result<Stored> {
    let action = if amend.tags.is_some() { Action::ReplicateTags } else { Action::ReplicateObject };
    match stamp(asker, bucket, action)? {
        Some(_) if is_outdated(asker, bucket, &amend).await? => {
            Err(s3_error!(PreconditionFailed, "this bucket has a later change to send first"))
        }
        Some(_) => bucket.amend_replica(amend).await.map_err(to_s3),
        None => bucket.amend(amend).await.map_err(to_s3),
    }
}
