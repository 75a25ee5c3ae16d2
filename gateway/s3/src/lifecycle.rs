//! Lifecycle configurations: from S3's XML to the rules that `nacre_bucket` applies, and what replies
//! say about them.

use crate::access::Asker;
use crate::describe::{TAGS_MAX, check_tags, escape};
use crate::gateway::Inner;
use crate::version::to_ms;
use nacre_bucket::{Bucket, Calendar, DAY, Expiry, LIFECYCLE, LifecycleRule as Rule};
use nacre_index::Object;
use s3s::dto::{
    BucketLifecycleConfiguration, LifecycleRule, LifecycleRuleAndOperator, LifecycleRuleFilter,
    Tag, Timestamp,
};
use s3s::xml::{Deserialize as _, Deserializer};
use s3s::{S3Error, S3Result, s3_error};
use std::collections::BTreeSet;
use std::rc::Rc;

const RULES_MAX: usize = 1000;
const ID_CHARS_MAX: usize = 255;
const KEPT_MAX: i32 = 100;
/// The cache of parsed rules is emptied when it has more.
const CACHED_RULES_MAX: usize = 20_000;

/// The enabled rules of a stored configuration, for [`nacre_bucket::Gc`].
pub fn read_rules(document: &str) -> Result<Vec<Rule>, String> {
    let configuration =
        BucketLifecycleConfiguration::deserialize(&mut Deserializer::new(document.as_bytes()));
    let rules = rules(&configuration.map_err(|error| format!("its rules do not parse: {error}"))?);
    rules.map_err(|error| error.message().unwrap_or_default().into())
}

fn malformed(text: &str) -> S3Error {
    s3_error!(MalformedXML, "{text}")
}

/// Checks a configuration, and returns its enabled rules.
pub fn rules(configuration: &BucketLifecycleConfiguration) -> S3Result<Vec<Rule>> {
    if !(1..=RULES_MAX).contains(&configuration.rules.len()) {
        return Err(malformed("a lifecycle configuration must have 1 to 1,000 rules"));
    }
    let (mut enabled, mut ids) = (Vec::new(), BTreeSet::new());
    for given in &configuration.rules {
        let is_enabled = match given.status.as_str() {
            "Enabled" => true,
            "Disabled" => false,
            _ => return Err(malformed("a rule's Status must be Enabled or Disabled")),
        };
        let rule = rule(given)?;
        if rule.id.chars().count() > ID_CHARS_MAX || !ids.insert(rule.id.clone()) {
            return Err(s3_error!(
                InvalidArgument,
                "each rule needs its own ID, of at most {ID_CHARS_MAX} characters"
            ));
        }
        enabled.extend(is_enabled.then_some(rule));
    }
    Ok(enabled)
}

fn days(days: Option<i32>, name: &str) -> S3Result<u32> {
    let days = days.and_then(|days| u32::try_from(days).ok()).filter(|days| *days > 0);
    days.ok_or_else(|| s3_error!(InvalidArgument, "{name} must be a positive integer"))
}

fn midnight(date: &Timestamp) -> S3Result<u64> {
    let at_ms = Some(to_ms(date)).filter(|at_ms| u128::from(*at_ms) % DAY.as_millis() == 0);
    // The zero time of some SDKs would expire everything.
    let at_ms = at_ms.filter(|at_ms| (1..=crate::version::TIME_MS_MAX).contains(at_ms));
    at_ms.ok_or_else(|| {
        s3_error!(InvalidArgument, "a rule's Date must be at midnight UTC, after 1970")
    })
}

fn rule(given: &LifecycleRule) -> S3Result<Rule> {
    let mut rule = Rule { id: given.id.clone().unwrap_or_default(), ..filter(given)? };
    for date in given.transitions.iter().flatten().filter_map(|transition| transition.date.as_ref())
    {
        midnight(date)?;
    }
    if given.transitions.iter().flatten().count()
        + given.noncurrent_version_transitions.iter().flatten().count()
        > 0
    {
        return Err(s3_error!(
            NotImplemented,
            "lifecycle transitions are not supported: there is one storage class"
        ));
    }
    if let Some(expiration) = &given.expiration {
        rule.removes_lone_markers = expiration.expired_object_delete_marker == Some(true);
        rule.expiry = match (&expiration.date, expiration.days, rule.removes_lone_markers) {
            (Some(date), None, false) => Some(Expiry::Date(midnight(date)?)),
            (None, Some(_), false) => Some(Expiry::Days(days(expiration.days, "Days")?)),
            (None, None, _) if expiration.expired_object_delete_marker.is_some() => None,
            _ => {
                return Err(malformed(
                    "Expiration must have exactly one of Date, Days and ExpiredObjectDeleteMarker",
                ));
            }
        };
    }
    if let Some(noncurrent) = &given.noncurrent_version_expiration {
        rule.noncurrent_days = Some(days(noncurrent.noncurrent_days, "NoncurrentDays")?);
        rule.noncurrent_kept = match noncurrent.newer_noncurrent_versions.unwrap_or(0) {
            kept @ 0..=KEPT_MAX => kept.unsigned_abs(),
            _ => {
                return Err(s3_error!(
                    InvalidArgument,
                    "NewerNoncurrentVersions must be from 1 to {KEPT_MAX}"
                ));
            }
        };
    }
    if let Some(abort) = &given.abort_incomplete_multipart_upload {
        rule.abort_days = Some(days(abort.days_after_initiation, "DaysAfterInitiation")?);
    }
    if given.expiration.is_none() && rule.noncurrent_days.or(rule.abort_days).is_none() {
        return Err(s3_error!(InvalidRequest, "each lifecycle rule needs at least one action"));
    }
    let is_by_object = !rule.tags.is_empty() || rule.larger_than.or(rule.smaller_than).is_some();
    if is_by_object && (rule.abort_days.is_some() || rule.removes_lone_markers) {
        let text = "AbortIncompleteMultipartUpload and ExpiredObjectDeleteMarker cannot be filtered by tags or size";
        return Err(s3_error!(InvalidRequest, "{text}"));
    }
    Ok(rule)
}

/// A rule without actions.
fn filter(given: &LifecycleRule) -> S3Result<Rule> {
    let none = LifecycleRuleFilter::default();
    let filter = given.filter.as_ref().unwrap_or(&none);
    let (and, sizes) =
        (filter.and.as_ref(), [filter.object_size_greater_than, filter.object_size_less_than]);
    // Clients send empty prefixes beside other conditions.
    let prefixes = [given.prefix.as_ref(), filter.prefix.as_ref()]
        .map(|prefix| prefix.filter(|prefix| !prefix.is_empty()));
    let conditions = prefixes.iter().flatten().count()
        + sizes.iter().flatten().count()
        + filter.tag.iter().count()
        + and.iter().count();
    if and.is_some_and(|and| *and == LifecycleRuleAndOperator::default()) {
        return Err(malformed("And must hold a condition: use an empty Filter for all objects"));
    }
    if conditions > 1 {
        return Err(malformed(
            "a rule has one Prefix, Tag or size condition: combine several with And",
        ));
    }
    let prefix = prefixes
        .into_iter()
        .flatten()
        .chain(and.and_then(|and| and.prefix.as_ref()))
        .next()
        .cloned()
        .unwrap_or_default();
    let sizes = and.map_or(sizes, |and| [and.object_size_greater_than, and.object_size_less_than]);
    let [larger_than, smaller_than] = sizes.map(|size| size.map(u64::try_from).transpose());
    let (Ok(larger_than), Ok(smaller_than)) = (larger_than, smaller_than) else {
        return Err(s3_error!(InvalidArgument, "an object size cannot be negative"));
    };
    if smaller_than.is_some_and(|most| most <= larger_than.unwrap_or(0)) {
        return Err(s3_error!(
            InvalidArgument,
            "ObjectSizeLessThan must be above zero and above ObjectSizeGreaterThan"
        ));
    }
    if prefix.len() > nacre_index::KEY_BYTES_MAX {
        return Err(s3_error!(InvalidArgument, "a rule's Prefix exceeds 1024 bytes"));
    }
    let pair =
        |tag: &Tag| (tag.key.clone().unwrap_or_default(), tag.value.clone().unwrap_or_default());
    let tags = filter.tag.iter().chain(and.iter().flat_map(|and| and.tags.iter().flatten()));
    let tags = check_tags(tags.map(pair).collect(), TAGS_MAX)?;
    Ok(Rule { prefix: prefix.into(), tags, larger_than, smaller_than, ..Rule::default() })
}

/// `None` for a time that HTTP cannot express.
fn http_date(at_ms: u64) -> Option<String> {
    const YEAR_9999_MS: u64 = 253_370_764_800_000;
    (at_ms < YEAR_9999_MS).then(|| crate::version::http_date(at_ms))
}

impl Inner {
    /// A bucket's rules. They only inform replies, so rules that cannot be read count as none.
    async fn lifecycle_rules(&self, bucket: &Bucket) -> Option<Rc<Vec<Rule>>> {
        let setting = bucket.record.setting(LIFECYCLE)?;
        if let Some(rules) = self.lifecycles.borrow().get(setting) {
            return Some(rules.clone());
        }
        let rules =
            Rc::new(read_rules(&self.store.document(&bucket.record, LIFECYCLE).await.ok()??).ok()?);
        let mut cache = self.lifecycles.borrow_mut();
        if cache.values().map(|rules| rules.len() + 100).sum::<usize>() > CACHED_RULES_MAX {
            cache.clear();
        }
        cache.insert(setting.into(), rules.clone());
        Some(rules)
    }

    /// Adds `x-amz-expiration` to the reply if a rule will expire this current object.
    pub async fn announce_expiry(
        &self,
        asker: &Asker,
        bucket: &Bucket,
        object: &Object,
        modified_ms: u64,
    ) {
        let Some(rules) = self.lifecycle_rules(bucket).await else { return };
        let calendar = Calendar { now_ms: asker.now_ms, day: DAY };
        let matches = |rule: &&Rule| {
            rule.matches(asker.target.key.as_bytes(), object.size)
                && rule.tags.iter().all(|tag| object.tags.contains(tag))
        };
        let times = rules
            .iter()
            .filter(matches)
            .filter_map(|rule| Some((calendar.expiry_ms(rule.expiry?, modified_ms), &rule.id)));
        let text = times.min().and_then(|(at_ms, id)| {
            Some(format!("expiry-date=\"{}\", rule-id=\"{}\"", http_date(at_ms)?, escape(id)))
        });
        asker.reply("x-amz-expiration", text);
    }

    /// Adds `x-amz-abort-date` to the reply if a rule will abort this upload.
    pub async fn announce_abort(&self, asker: &Asker, bucket: &Bucket, started_ms: u64) {
        let Some(rules) = self.lifecycle_rules(bucket).await else { return };
        let matching =
            rules.iter().filter(|rule| asker.target.key.as_bytes().starts_with(&rule.prefix));
        if let Some((days, id)) =
            matching.filter_map(|rule| Some((rule.abort_days?, &rule.id))).min()
        {
            asker.reply(
                "x-amz-abort-date",
                http_date(Calendar { now_ms: asker.now_ms, day: DAY }.after(started_ms, days)),
            );
            asker.reply("x-amz-abort-rule-id", Some(escape(id)));
        }
    }
}
