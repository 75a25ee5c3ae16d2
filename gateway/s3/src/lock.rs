//! Object lock: what requests and a bucket's default say of how long a version is kept. The range
//! refuses to remove it before.

use crate::access::Asker;
use crate::describe::value;
use crate::settings::{self, OBJECT_LOCK};
use crate::version::{time, to_ms};
use nacre_bucket::{Bucket, BucketRecord};
use nacre_index::{Lock, Retention};
use s3s::dto::{
    DefaultRetention, ObjectLockConfiguration, ObjectLockEnabled, ObjectLockRetentionMode,
    Timestamp, TimestampFormat,
};
use s3s::{S3Result, s3_error};

const DAY_MS: u64 = 24 * 3_600_000;
/// As in S3: a century.
const DAYS_MAX: i32 = 36_500;

/// What a request says of the lock of the version that it makes.
#[derive(Default)]
pub struct Asked {
    pub mode: Option<String>,
    pub until: Option<Timestamp>,
    pub hold: Option<String>,
}

pub const MODE: &str = "x-amz-object-lock-mode";
pub const UNTIL: &str = "x-amz-object-lock-retain-until-date";
pub const HOLD: &str = "x-amz-object-lock-legal-hold";

/// The lock of a new version: what its request asks for, and else the bucket's default.
pub fn of_request(asker: &Asker, bucket: &Bucket) -> S3Result<Option<Lock>> {
    let [mode, until, hold] = [MODE, UNTIL, HOLD].map(|name| value(&asker.headers, name));
    let until = until.map(|text| Timestamp::parse(TimestampFormat::DateTime, &text)).transpose();
    let until =
        until.map_err(|_| s3_error!(InvalidArgument, "{UNTIL} is not a date in ISO 8601"))?;
    Asked { mode, until, hold }.lock(&bucket.record, asker.now_ms)
}

/// A bucket's configuration of object lock; `None` if it has none that can be read.
pub fn configuration(record: &BucketRecord) -> Option<ObjectLockConfiguration> {
    settings::read(record, OBJECT_LOCK)
}

/// Refuses what is about locks in a bucket that has none.
pub fn check_locks(record: &BucketRecord) -> S3Result<()> {
    match record.setting(OBJECT_LOCK) {
        Some(_) => Ok(()),
        None => Err(s3_error!(InvalidRequest, "Bucket is missing Object Lock Configuration")),
    }
}

/// A lock of that mode until that date, without a legal hold. An unknown mode is refused, and so is
/// a date that is not after `now_ms`.
pub fn retention(mode: &str, until: &Timestamp, now_ms: u64) -> S3Result<Lock> {
    let retention = match mode {
        ObjectLockRetentionMode::GOVERNANCE => Retention::Governance,
        ObjectLockRetentionMode::COMPLIANCE => Retention::Compliance,
        other => {
            return Err(s3_error!(
                MalformedXML,
                "invalid retention mode '{other}': use GOVERNANCE or COMPLIANCE"
            ));
        }
    };
    let until_ms = to_ms(until);
    if until_ms > crate::version::TIME_MS_MAX {
        return Err(s3_error!(
            InvalidArgument,
            "the retain until date must be before the year 10000"
        ));
    }
    if until_ms <= now_ms {
        return Err(s3_error!(InvalidArgument, "The retain until date must be in the future!"));
    }
    Ok(Lock { retention: retention as i32, until_ms, hold: false })
}

/// Reads the status of a legal hold: `ON` is true, `OFF` false, and anything else refused.
pub fn hold(status: &str) -> S3Result<bool> {
    match status {
        "ON" => Ok(true),
        "OFF" => Ok(false),
        other => Err(s3_error!(MalformedXML, "invalid legal hold status '{other}': use ON or OFF")),
    }
}

impl Asked {
    /// What was asked for, and else the bucket's default.
    fn lock(self, record: &BucketRecord, now_ms: u64) -> S3Result<Option<Lock>> {
        if self.mode.is_some() || self.until.is_some() || self.hold.is_some() {
            check_locks(record)?;
        }
        let mut lock = match (&self.mode, &self.until) {
            (Some(mode), Some(until)) => retention(mode, until, now_ms)?,
            (None, None) => standard(record, now_ms).unwrap_or_default(),
            _ => {
                return Err(s3_error!(
                    InvalidArgument,
                    "the object lock mode and retain-until date must be given together"
                ));
            }
        };
        if let Some(status) = &self.hold {
            lock.hold = hold(status)?;
        }
        Ok(Some(lock).filter(|lock| *lock != Lock::default()))
    }
}

/// The bucket's default retention, for a version that is made now.
pub fn standard(record: &BucketRecord, now_ms: u64) -> Option<Lock> {
    let rule = configuration(record)?.rule?.default_retention?;
    let DefaultRetention { days, mode, years } = rule;
    let days = u64::try_from(days.or(years.map(|years| years.saturating_mul(365)))?).ok()?;
    let retention = match mode?.as_str() {
        ObjectLockRetentionMode::GOVERNANCE => Retention::Governance,
        _ => Retention::Compliance,
    };
    Some(Lock { retention: retention as i32, until_ms: now_ms + days * DAY_MS, hold: false })
}

/// Refuses a configuration that S3 does not have.
pub fn check(configuration: &ObjectLockConfiguration) -> S3Result<()> {
    let enabled = configuration.object_lock_enabled.as_ref().map(|enabled| enabled.as_str());
    if enabled != Some(ObjectLockEnabled::ENABLED) {
        return Err(s3_error!(MalformedXML, "ObjectLockEnabled must be Enabled"));
    }
    let Some(rule) = &configuration.rule else { return Ok(()) };
    let malformed =
        || s3_error!(MalformedXML, "DefaultRetention requires a Mode, and either Days or Years");
    let default = rule.default_retention.as_ref().ok_or_else(malformed)?;
    let mode = default.mode.as_ref().ok_or_else(malformed)?.as_str();
    if ![ObjectLockRetentionMode::GOVERNANCE, ObjectLockRetentionMode::COMPLIANCE].contains(&mode) {
        return Err(malformed());
    }
    let days = match (default.days, default.years) {
        (Some(days), None) => days,
        (None, Some(years)) => years.saturating_mul(365),
        _ => return Err(malformed()),
    };
    if !(1..=DAYS_MAX).contains(&days) {
        let text = "the default retention period must be from 1 day to 100 years".into();
        return Err(crate::error::custom("InvalidRetentionPeriod", 400, text));
    }
    Ok(())
}

/// The mode and the date of a retention, if there is one.
pub fn shown(lock: &Option<Lock>) -> Option<(&'static str, Timestamp)> {
    let lock = lock.as_ref()?;
    let mode = match Retention::try_from(lock.retention) {
        Ok(Retention::None) => return None,
        Ok(Retention::Governance) => ObjectLockRetentionMode::GOVERNANCE,
        _ => ObjectLockRetentionMode::COMPLIANCE,
    };
    Some((mode, time(lock.until_ms)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use s3s::dto::ObjectLockRule;

    fn default(days: Option<i32>, years: Option<i32>, mode: &str) -> ObjectLockConfiguration {
        let mode = Some(ObjectLockRetentionMode::from(mode.to_string()));
        let default_retention = Some(DefaultRetention { days, mode, years });
        ObjectLockConfiguration {
            object_lock_enabled: Some(ObjectLockEnabled::from_static("Enabled")),
            rule: Some(ObjectLockRule { default_retention }),
        }
    }

    #[test]
    fn a_default_has_a_mode_and_one_period() {
        assert!(check(&default(Some(1), None, "GOVERNANCE")).is_ok());
        for (days, years, mode, code) in [
            (Some(1), Some(1), "GOVERNANCE", "MalformedXML"),
            (Some(0), None, "GOVERNANCE", "InvalidRetentionPeriod"),
            (None, Some(-1), "GOVERNANCE", "InvalidRetentionPeriod"),
            (None, Some(1), "governance", "MalformedXML"),
        ] {
            let error = check(&default(days, years, mode)).unwrap_err();
            assert_eq!(error.code().as_str(), code);
        }
    }

    #[test]
    fn versions_get_the_buckets_default_unless_they_have_their_own() {
        let mut record = BucketRecord::default();
        assert_eq!(Asked::default().lock(&record, 5).unwrap(), None);
        let hold = || Asked { hold: Some("ON".into()), ..Asked::default() };
        assert!(hold().lock(&record, 5).is_err());
        let document = settings::write(&default(Some(2), None, "COMPLIANCE")).unwrap();
        record.set(OBJECT_LOCK, Some(document));
        let until_ms = 5 + 2 * DAY_MS;
        let lock = Lock { retention: Retention::Compliance as i32, until_ms, hold: false };
        assert_eq!(Asked::default().lock(&record, 5).unwrap(), Some(lock));
        assert_eq!(hold().lock(&record, 5).unwrap(), Some(Lock { hold: true, ..lock }));
        let own = Asked { mode: Some("GOVERNANCE".into()), until: Some(time(9000)), hold: None };
        let own = own.lock(&record, 5).unwrap().unwrap();
        assert_eq!((own.retention, own.until_ms), (Retention::Governance as i32, 9000));
    }
}
