//! Errors in S3's words. What a client cannot help is logged here, once.

use nacre_bucket::Error;
use nacre_client::ErrorCode;
use nacre_index::Reason;
use s3s::{S3Error, S3ErrorCode, s3_error};

/// A code that s3s has no name for.
pub fn custom(code: &'static str, status: u16, text: String) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), text);
    if let Ok(status) = http::StatusCode::from_u16(status) {
        error.set_status_code(status);
    }
    error
}

pub fn of_iam(error: nacre_iam::Error) -> S3Error {
    custom(error.code, error.status, error.message)
}

/// What a client is told of an error of the buckets. Of an internal one it hears no details: those
/// are logged.
pub fn to_s3(error: Error) -> S3Error {
    let text = error.to_string();
    let coded = |code: S3ErrorCode| S3Error::with_message(code, text.clone());
    match &error {
        Error::NoBucket(_) => coded(S3ErrorCode::NoSuchBucket),
        Error::BucketExists { .. } => coded(S3ErrorCode::BucketAlreadyExists),
        Error::BucketNotEmpty(_) => coded(S3ErrorCode::BucketNotEmpty),
        Error::NoKey(_) | Error::NoUser(_) => coded(S3ErrorCode::InvalidAccessKeyId),
        Error::QuotaExceeded { .. } => custom("QuotaExceeded", 403, text),
        Error::Length { .. } => coded(S3ErrorCode::IncompleteBody),
        Error::Refused(refused) => refused_as(error.reason(), refused.part),
        Error::Cluster(cause) => match cause.code {
            ErrorCode::NotSupported => s3_error!(NotImplemented, "{}", cause.message),
            ErrorCode::NoSpace => custom("InsufficientStorage", 507, "the cluster is full".into()),
            ErrorCode::QuotaExceeded => {
                custom("QuotaExceeded", 403, "the pool's quota is exceeded".into())
            }
            ErrorCode::TimedOut | ErrorCode::TryAgain | ErrorCode::Busy | ErrorCode::NoQuorum => {
                tracing::warn!("a request was not served: {text}");
                s3_error!(ServiceUnavailable, "the storage cluster is unavailable; retry later")
            }
            _ => internal(&text),
        },
        Error::Gone(_)
        | Error::UserExists(_)
        | Error::UserWasRemoved(_)
        | Error::UserHasBucket { .. }
        | Error::KeyExists(_) => internal(&text),
    }
}

/// Logs a failure that the client cannot help, and tells the client no details.
pub fn internal(text: &str) -> S3Error {
    tracing::error!("a request failed: {text}");
    s3_error!(InternalError, "internal error: see the gateway's log")
}

pub const LOCKED: &str = "the object version is protected by object lock. Only governance retention \
                          can be bypassed, with s3:BypassGovernanceRetention";

/// For a request that Object Lock forbids.
pub fn locked() -> S3Error {
    s3_error!(AccessDenied, "{LOCKED}")
}

fn refused_as(reason: Option<Reason>, part: u32) -> S3Error {
    match reason {
        Some(Reason::NotFound) => s3_error!(NoSuchKey, "the key does not exist"),
        Some(Reason::ConditionFailed) => {
            s3_error!(PreconditionFailed, "a precondition of the request failed")
        }
        Some(Reason::Locked) => locked(),
        Some(Reason::NoIntent) => {
            s3_error!(RequestTimeout, "the upload took too long and was aborted")
        }
        Some(Reason::NoUpload) => s3_error!(
            NoSuchUpload,
            "the multipart upload does not exist: it may have been completed or aborted"
        ),
        Some(Reason::BadPart) => {
            s3_error!(InvalidPart, "part {part} does not exist, or its ETag does not match")
        }
        Some(Reason::PartOrder) => s3_error!(InvalidPartOrder, "part {part} is out of order"),
        Some(Reason::SmallPart) => {
            s3_error!(EntityTooSmall, "part {part} is smaller than 5 MiB and is not the last part")
        }
        Some(Reason::TooLarge) => {
            s3_error!(MetadataTooLarge, "the object's headers, metadata and tags are too large")
        }
        Some(reason) => {
            tracing::warn!("a request was not served: {reason:?}");
            s3_error!(SlowDown, "the bucket index is busy; retry later")
        }
        None => internal("the bucket index refused the request with an unknown reason code"),
    }
}

/// Messages quote clients, and s3s refuses to write control characters.
pub fn printable(mut error: S3Error) -> S3Error {
    if let Some(message) = error.message().filter(|it| it.contains(char::is_control)) {
        error.set_message(message.replace(char::is_control, "\u{fffd}"));
    }
    error
}
