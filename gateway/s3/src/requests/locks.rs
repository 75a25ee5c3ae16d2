//! Object lock: of a bucket, and of its versions.

use super::get::head;
use super::replication;
use crate::access::{Action, Asker, Deed};
use crate::error::{locked, to_s3};
use crate::gateway::Inner;
use crate::lock::{HOLD, MODE, UNTIL, check, check_locks, configuration, hold, retention, shown};
use crate::settings::{self, OBJECT_LOCK};
use crate::version::{time, to_ms};
use nacre_bucket::{Bucket, BucketRecord};
use nacre_index::{Amend, Got, Lock, Versioning};
use s3s::dto::*;
use s3s::{S3ErrorCode, S3Result, s3_error};

/// Answers `PutObjectLockConfiguration`: turns object lock on for good, and sets the default
/// retention. Versioning must be enabled.
pub async fn put_object_lock_configuration(
    gateway: &Inner,
    asker: &Asker,
    input: PutObjectLockConfigurationInput,
) -> S3Result<PutObjectLockConfigurationOutput> {
    let bucket = gateway.bucket(asker).await?;
    let nothing = || s3_error!(MalformedXML, "the request needs an ObjectLockConfiguration");
    let new = input.object_lock_configuration.ok_or_else(nothing)?;
    check(&new)?;
    let document = settings::write(&new)?;
    // Once it is on, versions are kept for good.
    let edit = |record: &mut BucketRecord| {
        record.set(OBJECT_LOCK, Some(document.clone()));
        record.versioning == Versioning::Enabled as i32
    };
    match bucket.change(edit).await.map_err(to_s3)? {
        true => Ok(PutObjectLockConfigurationOutput::default()),
        false => Err(s3_error!(InvalidBucketState, "object lock needs versioning to be enabled")),
    }
}

/// Answers `GetObjectLockConfiguration`; an error if the bucket has no object lock.
pub async fn get_object_lock_configuration(
    gateway: &Inner,
    asker: &Asker,
    _: GetObjectLockConfigurationInput,
) -> S3Result<GetObjectLockConfigurationOutput> {
    let bucket = gateway.bucket(asker).await?;
    let missing = S3ErrorCode::ObjectLockConfigurationNotFoundError;
    let object_lock_configuration = Some(configuration(&bucket.record).ok_or(missing)?);
    Ok(GetObjectLockConfigurationOutput { object_lock_configuration })
}

/// A version of a bucket that has locks.
async fn version(gateway: &Inner, asker: &Asker) -> S3Result<(Bucket, Got)> {
    let bucket = gateway.unchecked_bucket(asker).await?;
    let got = head(asker, &bucket, None).await?;
    check_locks(&bucket.record)?;
    Ok((bucket, got))
}

/// Whether the sender asks to bypass governance, and may.
pub fn bypass(asker: &Asker, bucket: &Bucket, name: &str, asked: Option<bool>) -> bool {
    let deed = Deed::from((Action::BypassGovernanceRetention, name));
    asked == Some(true) && asker.may(bucket, deed)
}

/// Answers `PutObjectRetention`: sets or removes how long a version is kept. The range judges
/// whether the present retention allows that.
pub async fn put_object_retention(
    gateway: &Inner,
    asker: &Asker,
    input: PutObjectRetentionInput,
) -> S3Result<PutObjectRetentionOutput> {
    if let Some(ObjectLockRetention { mode: Some(mode), retain_until_date: Some(until) }) =
        &input.retention
    {
        let mut date = Vec::new();
        // s3s writes a time with an offset as if it had none.
        time(to_ms(until))
            .format(TimestampFormat::DateTime, &mut date)
            .map_err(|_| s3_error!(MalformedXML, "RetainUntilDate is out of range"))?;
        asker.imply(UNTIL, date);
        asker.imply(MODE, mode.as_str().to_string());
    }
    let (bucket, got) = version(gateway, asker).await?;
    let mut new = match input.retention {
        // An empty one takes it away.
        None | Some(ObjectLockRetention { mode: None, retain_until_date: None }) => Lock::default(),
        Some(ObjectLockRetention { mode: Some(mode), retain_until_date: Some(until) }) => {
            retention(mode.as_str(), &until, asker.now_ms)?
        }
        Some(_) => {
            return Err(s3_error!(
                MalformedXML,
                "Retention requires both Mode and RetainUntilDate"
            ));
        }
    };
    // A default retention has milliseconds, which clients never see.
    if let Some(old) = got.version.lock.filter(|old| old.until_ms / 1000 == new.until_ms / 1000) {
        new.until_ms = old.until_ms;
    }
    let amend = Amend {
        key: asker.key()?,
        version: Some(got.version.order),
        retention: Some(new),
        bypass: bypass(asker, &bucket, &input.key, input.bypass_governance_retention),
        ..Amend::default()
    };
    // The range checks this by its OSD's clock. One clock that is ahead must not end a retention.
    if got.version.lock.is_some_and(|lock| !lock.may_become(new, asker.now_ms, amend.bypass)) {
        return Err(locked());
    }
    replication::amend(asker, &bucket, amend).await?;
    Ok(PutObjectRetentionOutput::default())
}

fn no_lock() -> S3ErrorCode {
    S3ErrorCode::NoSuchObjectLockConfiguration
}

/// Answers `GetObjectRetention`; `NoSuchObjectLockConfiguration` if the version has none.
pub async fn get_object_retention(
    gateway: &Inner,
    asker: &Asker,
    _: GetObjectRetentionInput,
) -> S3Result<GetObjectRetentionOutput> {
    let (_, got) = version(gateway, asker).await?;
    let (mode, until) = shown(&got.version.lock).ok_or_else(no_lock)?;
    let mode = Some(ObjectLockRetentionMode::from_static(mode));
    let retention = Some(ObjectLockRetention { mode, retain_until_date: Some(until) });
    Ok(GetObjectRetentionOutput { retention })
}

/// Answers `PutObjectLegalHold`: sets or lifts a version's hold, and leaves its retention as it is.
pub async fn put_object_legal_hold(
    gateway: &Inner,
    asker: &Asker,
    input: PutObjectLegalHoldInput,
) -> S3Result<PutObjectLegalHoldOutput> {
    let status = input.legal_hold.and_then(|hold| hold.status);
    let status = status
        .ok_or_else(|| s3_error!(MalformedXML, "LegalHold requires a Status of ON or OFF"))?;
    asker.imply(HOLD, status.as_str().to_string());
    let (bucket, got) = version(gateway, asker).await?;
    let (key, version) = (asker.key()?, Some(got.version.order));
    let hold = Some(hold(status.as_str())?);
    replication::amend(asker, &bucket, Amend { key, version, hold, ..Amend::default() }).await?;
    Ok(PutObjectLegalHoldOutput::default())
}

/// Answers `GetObjectLegalHold`; `OFF` also for a version that never had one.
pub async fn get_object_legal_hold(
    gateway: &Inner,
    asker: &Asker,
    _: GetObjectLegalHoldInput,
) -> S3Result<GetObjectLegalHoldOutput> {
    let (_, got) = version(gateway, asker).await?;
    let status = if got.version.lock.is_some_and(|lock| lock.hold) { "ON" } else { "OFF" };
    let status = Some(ObjectLockLegalHoldStatus::from_static(status));
    let legal_hold = Some(ObjectLockLegalHold { status });
    Ok(GetObjectLegalHoldOutput { legal_hold })
}
