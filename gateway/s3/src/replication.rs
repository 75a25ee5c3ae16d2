//! Replication rules: which versions go where. The job in `nacre-replication` sends them.

use crate::attributes::Attributes;
use crate::describe::{TAGS_MAX, check_class, check_tags};
use crate::encryption::Envelope;
use nacre_bucket::{Bucket, REPLICATION};
use nacre_index::{Field, LogEntry, Logged, Version};
use s3s::dto::{ReplicationConfiguration, ReplicationRule, Tag};
use s3s::{S3Error, S3Result, s3_error};
use std::collections::BTreeSet;

/// Marks a request as replication. Other stores ignore it. See [`replica_header`].
pub const REPLICA: &str = "x-amz-nacre-replica";
/// When replicated tags or locks were changed, as the sequence of their entry in the log.
pub const CHANGED: &str = "x-amz-nacre-changed";
/// A setting that exists until all existing objects are in the log: the last key that is.
pub const BACKFILL: &str = "replication-backfill";
const RULES_MAX: usize = 1000;

/// The value of [`REPLICA`]: the source bucket's ID, and the version's order and time.
pub fn replica_header(bucket: &Bucket, version: &Version) -> String {
    format!("{} {} {}", nacre_bucket::hex(&bucket.record.id), version.order, version.modified_ms)
}

/// Whether replication has created the version.
pub fn is_replica(version: &Version) -> bool {
    Attributes::of(&version.object).is_ok_and(|attributes| attributes.replica)
}

/// One enabled rule.
#[non_exhaustive]
pub struct Rule {
    prefix: String,
    tags: Vec<Field>,
    priority: i32,
    markers: bool,
    pub replica_changes: bool,
    /// It also covers the versions that are older than it.
    pub existing: bool,
    /// The destination's key for objects under SSE-KMS, which are left out without one.
    pub kms_key: Option<String>,
    pub class: Option<String>,
}

/// A bucket's configuration.
#[non_exhaustive]
pub struct Rules {
    /// The name that an administrator gave the other store.
    pub destination: String,
    /// The bucket in that store.
    pub bucket: String,
    rules: Vec<Rule>,
}

fn invalid(text: &str) -> S3Error {
    s3_error!(InvalidRequest, "{text}")
}

fn is_enabled(status: Option<&str>) -> S3Result<bool> {
    match status {
        Some("Enabled") => Ok(true),
        Some("Disabled") | None => Ok(false),
        Some(_) => Err(s3_error!(MalformedXML, "a Status must be Enabled or Disabled")),
    }
}

fn filter(rule: &ReplicationRule) -> S3Result<(String, Vec<Field>)> {
    let filter = rule.filter.clone().map(|filter| (filter.prefix, filter.tag, filter.and));
    let (prefix, tags) = match (rule.prefix.clone(), filter) {
        (prefix, None) | (None, Some((prefix, None, None))) => (prefix, Vec::new()),
        (None, Some((None, Some(tag), None))) => (None, vec![tag]),
        (None, Some((None, None, Some(and)))) => (and.prefix, and.tags.unwrap_or_default()),
        _ => {
            let text = "a Rule has either a Prefix, or a Filter with one of Prefix, Tag and And";
            return Err(s3_error!(MalformedXML, "{text}"));
        }
    };
    let pair = |tag: Tag| (tag.key.unwrap_or_default(), tag.value.unwrap_or_default());
    Ok((prefix.unwrap_or_default(), check_tags(tags.into_iter().map(pair).collect(), TAGS_MAX)?))
}

fn check_supported(rule: &ReplicationRule) -> S3Result<()> {
    let to = &rule.destination;
    let features = [
        ("Account", to.account.is_some()),
        ("AccessControlTranslation", to.access_control_translation.is_some()),
        ("Metrics", is_enabled(to.metrics.as_ref().map(|it| it.status.as_str()))?),
        ("ReplicationTime", is_enabled(to.replication_time.as_ref().map(|it| it.status.as_str()))?),
    ];
    match features.into_iter().find(|(_, is_used)| *is_used) {
        Some((name, _)) => Err(s3_error!(NotImplemented, "{name} is not supported in a rule")),
        None => to.storage_class.iter().try_for_each(|class| check_class(class.as_str())),
    }
}

impl Rule {
    fn new(rule: &ReplicationRule) -> S3Result<Rule> {
        check_supported(rule)?;
        let (prefix, tags) = filter(rule)?;
        let markers =
            match rule.delete_marker_replication.as_ref().and_then(|it| it.status.as_ref()) {
                Some(status) => is_enabled(Some(status.as_str()))?,
                None if rule.filter.is_none() => true,
                None => return Err(invalid("a rule with a Filter needs DeleteMarkerReplication")),
            };
        if markers && !tags.is_empty() {
            return Err(invalid("a rule that filters by tags cannot replicate delete markers"));
        }
        let (criteria, to) = (rule.source_selection_criteria.as_ref(), &rule.destination);
        let kms = criteria.and_then(|it| it.sse_kms_encrypted_objects.as_ref());
        let changes = criteria.and_then(|it| it.replica_modifications.as_ref());
        let existing = rule.existing_object_replication.as_ref();
        let kms_key = to.encryption_configuration.clone().and_then(|it| it.replica_kms_key_id);
        if is_enabled(kms.map(|it| it.status.as_str()))? != kms_key.is_some() {
            return Err(invalid("SseKmsEncryptedObjects and ReplicaKmsKeyID require each other"));
        }
        Ok(Rule {
            prefix,
            tags,
            priority: rule.priority.unwrap_or(0),
            markers,
            replica_changes: is_enabled(changes.map(|it| it.status.as_str()))?,
            existing: is_enabled(existing.map(|it| it.status.as_str()))?,
            kms_key,
            class: to.storage_class.as_ref().map(|class| class.as_str().into()),
        })
    }

    fn competes_with(&self, other: &Rule) -> bool {
        self.priority == other.priority
            && (self.prefix.starts_with(&other.prefix) || other.prefix.starts_with(&self.prefix))
    }
}

impl Rules {
    pub(crate) fn new(configuration: &ReplicationConfiguration) -> S3Result<Rules> {
        let ReplicationConfiguration { role, rules: given } = configuration;
        let Some(first) = given.first().filter(|_| given.len() <= RULES_MAX) else {
            return Err(s3_error!(MalformedXML, "there must be 1 to {RULES_MAX} rules"));
        };
        let bucket = first.destination.bucket.strip_prefix("arn:aws:s3:::");
        let Some(bucket) = bucket.filter(|name| s3s::path::check_bucket_name(name)) else {
            return Err(s3_error!(InvalidArgument, "write the Bucket as arn:aws:s3:::NAME"));
        };
        let destination = role.split_once(":role/").map_or("", |(_, name)| name);
        if format!("replication/{destination}").parse::<nacre_admin::job::Id>().is_err() {
            return Err(s3_error!(
                InvalidArgument,
                "the Role must be arn:aws:iam:::role/DESTINATION"
            ));
        }
        let (mut rules, mut ids) = (Vec::new(), BTreeSet::new());
        for rule in given {
            if rule.destination.bucket != first.destination.bucket {
                return Err(s3_error!(NotImplemented, "all rules must name the same Bucket"));
            }
            if rule.id.as_ref().is_some_and(|id| id.len() > 255 || !ids.insert(id)) {
                return Err(s3_error!(InvalidArgument, "a rule's ID is too long, or not unique"));
            }
            let new = Rule::new(rule)?;
            if rules.iter().any(|other| new.competes_with(other)) {
                return Err(invalid("rules whose prefixes overlap need different priorities"));
            }
            rules.extend(is_enabled(Some(rule.status.as_str()))?.then_some(new));
        }
        Ok(Rules { destination: destination.into(), bucket: bucket.into(), rules })
    }

    /// A bucket's rules, if it has any.
    pub async fn of(bucket: &Bucket) -> nacre_bucket::Result<Option<Rules>> {
        let document = bucket.store().document(&bucket.record, REPLICATION).await?;
        let rules = document.map(|document| Rules::new(&crate::settings::parse(&document)?));
        rules.transpose().map_err(|error| {
            nacre_bucket::Error::Gone(format!("the replication rules cannot be read: {error}"))
        })
    }

    pub(crate) fn covers_existing(&self) -> bool {
        self.rules.iter().any(|rule| rule.existing)
    }

    /// The rule that replicates a version.
    pub fn select(&self, key: &[u8], version: &Version) -> Option<&Rule> {
        let matches = |rule: &&Rule| {
            key.starts_with(rule.prefix.as_bytes())
                && rule.tags.iter().all(|tag| version.object.tags.contains(tag))
        };
        let rule = self.rules.iter().filter(matches).max_by_key(|rule| rule.priority)?;
        let Attributes { envelope, expired, .. } =
            Attributes::of(&version.object).unwrap_or_default();
        let lacks_key =
            envelope.as_ref().is_some_and(Envelope::is_of_kms) && rule.kms_key.is_none();
        (!lacks_key && !expired && (rule.markers || !version.marker)).then_some(rule)
    }

    /// The rule by which a version's entry in the log has to be sent.
    pub fn due(&self, version: &Version, logged: &Logged) -> Option<&Rule> {
        let entry = logged.entry.as_ref()?;
        let rule = self.select(&entry.key, version)?;
        let is_due = entry.has(LogEntry::CREATED | LogEntry::ENQUEUED)
            || self.copy_id(logged).is_some()
            || rule.replica_changes && is_replica(version);
        is_due.then_some(rule)
    }

    /// How the log remembers the copy that has this version ID at the destination.
    pub fn copy_name(&self, id: &str) -> String {
        format!("{}/{}/{id}", self.destination, self.bucket)
    }

    /// The version ID of the copy, unless that is at a former destination.
    pub fn copy_id<'a>(&self, logged: &'a Logged) -> Option<&'a str> {
        logged.copy.strip_prefix(&self.copy_name(""))
    }
}
