//! Object lock: of a bucket, and of its versions.

use super::get::find;
use crate::access::{Action, Asker, Deed};
use crate::describe::{key, wanted};
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::lock::{check, check_locks, configuration, hold, retention, shown};
use crate::settings::{self, OBJECT_LOCK};
use nacre_bucket::{Bucket, BucketRecord};
use nacre_index::{Amend, Get, Got, Lock, Versioning};
use s3s::dto::*;
use s3s::{S3ErrorCode, S3Request, S3Response, S3Result, s3_error};

/// Answers `PutObjectLockConfiguration`: turns object lock on for good, and sets the default
/// retention. Versioning must be enabled.
pub async fn put_object_lock_configuration(
    gateway: &Inner,
    request: S3Request<PutObjectLockConfigurationInput>,
) -> S3Result<S3Response<PutObjectLockConfigurationOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (expected, action) =
        (&input.expected_bucket_owner, Action::PutBucketObjectLockConfiguration);
    let bucket = gateway.bucket(&asker, &input.bucket, expected, action).await?;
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
        true => Ok(S3Response::new(PutObjectLockConfigurationOutput::default())),
        false => Err(s3_error!(InvalidBucketState, "object lock needs versioning to be enabled")),
    }
}

/// Answers `GetObjectLockConfiguration`; an error if the bucket has no object lock.
pub async fn get_object_lock_configuration(
    gateway: &Inner,
    request: S3Request<GetObjectLockConfigurationInput>,
) -> S3Result<S3Response<GetObjectLockConfigurationOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (expected, action) =
        (&input.expected_bucket_owner, Action::GetBucketObjectLockConfiguration);
    let bucket = gateway.bucket(&asker, &input.bucket, expected, action).await?;
    let missing = S3ErrorCode::ObjectLockConfigurationNotFoundError;
    let object_lock_configuration = Some(configuration(&bucket.record).ok_or(missing)?);
    Ok(S3Response::new(GetObjectLockConfigurationOutput { object_lock_configuration }))
}

/// A version of a bucket that has locks.
async fn version(
    gateway: &Inner,
    asker: &Asker,
    (bucket, expected): (&str, &Option<String>),
    (name, id): (&str, &Option<String>),
    action: Action,
) -> S3Result<(Bucket, Got)> {
    let bucket = gateway.unasked(bucket, expected).await?;
    let (key, version) = (key(name)?, wanted(id)?);
    let got = find(asker, &bucket, action, Get { key, version, head: true, ..Get::default() });
    let got = got.await?;
    check_locks(&bucket.record)?;
    Ok((bucket, got))
}

macro_rules! version {
    ($gateway:expr, $asker:expr, $input:expr, $action:ident) => {{
        let of = (&*$input.bucket, &$input.expected_bucket_owner);
        version($gateway, $asker, of, (&$input.key, &$input.version_id), Action::$action).await?
    }};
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
    request: S3Request<PutObjectRetentionInput>,
) -> S3Result<S3Response<PutObjectRetentionOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (bucket, got) = version!(gateway, &asker, input, PutObjectRetention);
    let new = match input.retention {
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
    let amend = Amend {
        key: key(&input.key)?,
        version: Some(got.version.order),
        retention: Some(new),
        bypass: bypass(&asker, &bucket, &input.key, input.bypass_governance_retention),
        ..Amend::default()
    };
    bucket.amend(amend).await.map_err(to_s3)?;
    Ok(S3Response::new(PutObjectRetentionOutput::default()))
}

fn no_lock() -> S3ErrorCode {
    S3ErrorCode::NoSuchObjectLockConfiguration
}

/// Answers `GetObjectRetention`; `NoSuchObjectLockConfiguration` if the version has none.
pub async fn get_object_retention(
    gateway: &Inner,
    request: S3Request<GetObjectRetentionInput>,
) -> S3Result<S3Response<GetObjectRetentionOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (_, got) = version!(gateway, &asker, input, GetObjectRetention);
    let (mode, until) = shown(&got.version.lock).ok_or_else(no_lock)?;
    let mode = Some(ObjectLockRetentionMode::from_static(mode));
    let retention = Some(ObjectLockRetention { mode, retain_until_date: Some(until) });
    Ok(S3Response::new(GetObjectRetentionOutput { retention }))
}

/// Answers `PutObjectLegalHold`: sets or lifts a version's hold, and leaves its retention as it is.
pub async fn put_object_legal_hold(
    gateway: &Inner,
    request: S3Request<PutObjectLegalHoldInput>,
) -> S3Result<S3Response<PutObjectLegalHoldOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (bucket, got) = version!(gateway, &asker, input, PutObjectLegalHold);
    let status = input.legal_hold.and_then(|hold| hold.status);
    let status = status
        .ok_or_else(|| s3_error!(MalformedXML, "LegalHold requires a Status of ON or OFF"))?;
    let (key, version) = (key(&input.key)?, Some(got.version.order));
    let hold = Some(hold(status.as_str())?);
    bucket.amend(Amend { key, version, hold, ..Amend::default() }).await.map_err(to_s3)?;
    Ok(S3Response::new(PutObjectLegalHoldOutput::default()))
}

/// Answers `GetObjectLegalHold`; `OFF` also for a version that never had one.
pub async fn get_object_legal_hold(
    gateway: &Inner,
    request: S3Request<GetObjectLegalHoldInput>,
) -> S3Result<S3Response<GetObjectLegalHoldOutput>> {
    let (input, asker) = gateway.open(request).await?;
    let (_, got) = version!(gateway, &asker, input, GetObjectLegalHold);
    let status = if got.version.lock.is_some_and(|lock| lock.hold) { "ON" } else { "OFF" };
    let status = Some(ObjectLockLegalHoldStatus::from_static(status));
    let legal_hold = Some(ObjectLockLegalHold { status });
    Ok(S3Response::new(GetObjectLegalHoldOutput { legal_hold }))
}
