//! A bucket's notification rules, and its events in S3's format.

use crate::access::Asker;
use crate::describe::{escape, text, unescape};
use crate::error::to_s3;
use crate::gateway::Inner;
use crate::settings;
use nacre_bucket::{Bucket, Subscription};
use nacre_index::Event;
use s3s::dto::{
    GetBucketNotificationConfigurationInput, GetBucketNotificationConfigurationOutput,
    NotificationConfiguration, PutBucketNotificationConfigurationInput,
    PutBucketNotificationConfigurationOutput,
};
use s3s::{S3Result, s3_error};

/// The name of the rules among the settings in a backup.
pub const NOTIFICATION: &str = "notification";
/// The present rules and the replaced ones share one record.
const RULES_BYTES_MAX: usize = 7 << 10;
const RECORD_BYTES_MAX: usize = 15 << 10;
/// It precedes the end and the document of each set of replaced rules. XML cannot contain it.
const REPLACED: char = '\0';
/// Events have the time of an OSD.
const CLOCK_SKEW_MS: u64 = 250;

const NAMES: [(u32, &str); 10] = [
    (Event::PUT, "ObjectCreated:Put"),
    (Event::POSTED, "ObjectCreated:Post"),
    (Event::COPIED, "ObjectCreated:Copy"),
    (Event::COMPLETED, "ObjectCreated:CompleteMultipartUpload"),
    (Event::DELETED, "ObjectRemoved:Delete"),
    (Event::MARKED, "ObjectRemoved:DeleteMarkerCreated"),
    (Event::EXPIRED, "LifecycleExpiration:Delete"),
    (Event::MARKED_EXPIRED, "LifecycleExpiration:DeleteMarkerCreated"),
    (Event::TAGGED, "ObjectTagging:Put"),
    (Event::UNTAGGED, "ObjectTagging:Delete"),
];

pub struct Rule {
    id: String,
    pub webhook: String,
    kinds: u32,
    /// The prefix and the suffix of keys. AWS takes each URL-encoded, and MinIO as it is.
    ends: [[String; 2]; 2],
    /// A replaced rule still applies to earlier events.
    until_ms: u64,
}

impl Rule {
    pub fn matches(&self, event: &Event) -> bool {
        self.kinds & event.kind != 0
            && event.time_ms <= self.until_ms
            && self.ends[0].iter().any(|it| event.key.starts_with(it.as_bytes()))
            && self.ends[1].iter().any(|it| event.key.ends_with(it.as_bytes()))
    }
}

fn kinds(given: &str) -> S3Result<u32> {
    let wanted = given.strip_prefix("s3:").unwrap_or_default();
    let is_meant =
        |name: &str| name == wanted || name.split(':').next() == wanted.strip_suffix(":*");
    match NAMES.iter().filter(|(_, name)| is_meant(name)).map(|(kind, _)| kind).sum() {
        0 => Err(s3_error!(
            InvalidArgument,
            "the event '{given}' is not supported: use those of s3:ObjectCreated, s3:ObjectRemoved, \
             s3:ObjectTagging or s3:LifecycleExpiration. With mc, add --event put,delete"
        )),
        kinds => Ok(kinds),
    }
}

/// The documents of a subscription, each with its end. The first is the present one.
fn documents(stored: &str) -> impl Iterator<Item = (u64, &str)> {
    stored.split(REPLACED).map(|text| {
        let (end, document) = text.split_at(text.find('<').unwrap_or(0));
        (end.parse().unwrap_or(u64::MAX), document)
    })
}

/// Reads a notification configuration, or all those of a subscription.
pub fn rules(stored: &str) -> S3Result<Vec<Rule>> {
    let all = documents(stored).map(|(until_ms, document)| parse(document, until_ms));
    Ok(all.collect::<S3Result<Vec<_>>>()?.into_iter().flatten().collect())
}

fn parse(document: &str, until_ms: u64) -> S3Result<Vec<Rule>> {
    let all: NotificationConfiguration = settings::parse(document)?;
    if all.event_bridge_configuration.is_some() || all.lambda_function_configurations.is_some() {
        return Err(s3_error!(
            NotImplemented,
            "Lambda and EventBridge are not supported: name a webhook as a queue or topic"
        ));
    }
    let queues = all
        .queue_configurations
        .into_iter()
        .flatten()
        .map(|it| (it.id, it.queue_arn, it.events, it.filter));
    let topics = all
        .topic_configurations
        .into_iter()
        .flatten()
        .map(|it| (it.id, it.topic_arn, it.events, it.filter));
    let mut rules = Vec::new();
    for (id, arn, events, filter) in queues.chain(topics) {
        let (["arn", "minio", "sqs", _, name, "webhook"]
        | ["arn", "aws", "sns" | "sqs", _, _, name]) = Vec::from_iter(arn.split(':'))[..]
        else {
            return Err(s3_error!(
                InvalidArgument,
                "'{arn}' is not a webhook's ARN: write arn:aws:sqs:::NAME"
            ));
        };
        let mut ends = [None, None];
        for rule in filter.and_then(|it| it.key?.filter_rules).unwrap_or_default() {
            let at = rule.name.and_then(|name| {
                ["prefix", "suffix"].iter().position(|it| it.eq_ignore_ascii_case(name.as_str()))
            });
            if at.is_none_or(|at| ends[at].replace(rule.value.unwrap_or_default()).is_some()) {
                return Err(s3_error!(
                    InvalidArgument,
                    "a filter has at most one prefix and one suffix, and nothing else"
                ));
            }
        }
        let kinds = events
            .iter()
            .try_fold(0, |all, event| kinds(event.as_ref()).map(|kinds| all | kinds))?;
        let ends = ends
            .map(Option::unwrap_or_default)
            .map(|end| [unescape(&end).unwrap_or(end.clone()), end]);
        // `mc event add --ignore-existing` matches this text.
        if rules
            .iter()
            .any(|it: &Rule| it.webhook == name && it.ends == ends && it.kinds & kinds != 0)
        {
            return Err(s3_error!(
                InvalidArgument,
                "An object key name filtering rule defined with overlapping prefixes, overlapping \
                 suffixes, or overlapping combinations of prefixes and suffixes for the same event types."
            ));
        }
        rules.push(Rule {
            id: id.unwrap_or_default(),
            webhook: name.into(),
            kinds,
            ends,
            until_ms,
        });
    }
    Ok(rules)
}

/// One element of `Records`, as JSON. The index does not know the client's address or request.
pub fn record(subscription: &Subscription, rule: &Rule, event: &Event) -> String {
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    let name = NAMES.iter().find(|(kind, _)| *kind == event.kind).map_or("", |(_, name)| name);
    let mut object = format!(
        r#""key":"{}","sequencer":"{:016X}""#,
        escape(&text(&event.key)).replace("%20", "+"),
        event.sequence
    );
    if !event.etag.is_empty() {
        object += &format!(r#","size":{},"eTag":{}"#, event.size, quoted(&text(&event.etag)));
    }
    if let Some(order) = event.version {
        object += &format!(r#","versionId":"{}""#, crate::version::id(order, false));
    }
    format!(
        concat!(
            r#"{{"eventVersion":"2.1","eventSource":"aws:s3","awsRegion":"us-east-1","#,
            r#""eventTime":"{:.19}.{:03}Z","eventName":"{}","userIdentity":{{"principalId":{}}},"#,
            r#""requestParameters":{{"sourceIPAddress":"0.0.0.0"}},"#,
            r#""responseElements":{{"x-amz-request-id":"","x-amz-id-2":""}},"#,
            r#""s3":{{"s3SchemaVersion":"1.0","configurationId":{},"bucket":{{"name":"{bucket}","#,
            r#""ownerIdentity":{{"principalId":{}}},"arn":"arn:aws:s3:::{bucket}"}},"object":{{{}}}}}}}"#,
        ),
        nacre_iam::date(event.time_ms),
        event.time_ms % 1000,
        name,
        quoted(&event.account),
        quoted(&rule.id),
        quoted(&subscription.owner),
        object,
        bucket = subscription.bucket,
    )
}

/// The rules that are in force.
pub async fn stored(bucket: &Bucket) -> nacre_bucket::Result<Option<String>> {
    Ok(bucket
        .read_events()
        .await?
        .map(|it| it.subscription)
        .filter(|it| it.kinds != 0)
        .and_then(|it| Some(documents(&it.rules).next()?.1.into())))
}

pub async fn subscribe(bucket: &Bucket, document: &str) -> S3Result<()> {
    let kinds = rules(document)?.iter().fold(0, |all, rule| all | rule.kinds);
    let mut all = document.to_owned();
    match bucket.read_events().await.map_err(to_s3)? {
        None if kinds == 0 => return Ok(()),
        Some(mut old) if kinds != 0 && old.subscription.owner == bucket.record.owner => {
            let (now_ms, mut oldest_ms) = (bucket.store().pool().cluster().wall_ms(), u64::MAX);
            // Only the last rules are kept unseen, because a backlog can take long to read.
            while old.subscription.rules.contains(REPLACED)
                && let Some(events) = old.next().await.map_err(to_s3)?
            {
                oldest_ms =
                    events.iter().fold(oldest_ms, |oldest, event| oldest.min(event.time_ms));
                if documents(&old.subscription.rules).all(|(end, _)| end >= oldest_ms) {
                    break;
                }
            }
            for (end, text) in documents(&old.subscription.rules)
                .filter(|(end, text)| *end >= oldest_ms && *text != document)
            {
                all += &format!("{REPLACED}{}{text}", end.min(now_ms + CLOCK_SKEW_MS));
            }
        }
        _ => {}
    }
    if all.len() > RECORD_BYTES_MAX {
        return Err(s3_error!(
            OperationAborted,
            "earlier rules still have undelivered events: retry after those"
        ));
    }
    bucket.subscribe(kinds, &all).await.map_err(to_s3)
}

pub async fn put_bucket_notification_configuration(
    gateway: &Inner,
    asker: &Asker,
    input: PutBucketNotificationConfigurationInput,
) -> S3Result<PutBucketNotificationConfigurationOutput> {
    let (bucket, document) =
        (gateway.bucket(asker).await?, settings::write(&input.notification_configuration)?);
    if document.len() > RULES_BYTES_MAX || document.contains(REPLACED) {
        return Err(s3_error!(
            InvalidArgument,
            "the notification rules must be at most 7 KiB of text"
        ));
    }
    let (known, owner) = (gateway.integrations().await?, &bucket.record.owner);
    if let Some(Rule { webhook, .. }) =
        rules(&document)?.iter().find(|it| known.webhook(&it.webhook, owner).is_none())
    {
        return Err(s3_error!(
            InvalidArgument,
            "Unable to validate the following destination configurations: account '{owner}' has no \
             webhook '{webhook}'. An administrator adds one with `nacre s3 webhook add`"
        ));
    }
    subscribe(&bucket, &document).await?;
    if bucket.reread().await.map_err(to_s3)?.record.owner != *owner {
        bucket.subscribe(0, "").await.map_err(to_s3)?;
        return Err(s3_error!(OperationAborted, "the bucket has changed its owner"));
    }
    Ok(Default::default())
}

pub async fn get_bucket_notification_configuration(
    gateway: &Inner,
    asker: &Asker,
    _: GetBucketNotificationConfigurationInput,
) -> S3Result<GetBucketNotificationConfigurationOutput> {
    let document = stored(&gateway.bucket(asker).await?).await.map_err(to_s3)?;
    let NotificationConfiguration { queue_configurations, topic_configurations, .. } =
        document.as_deref().map(settings::parse).transpose()?.unwrap_or_default();
    Ok(GetBucketNotificationConfigurationOutput {
        queue_configurations,
        topic_configurations,
        ..Default::default()
    })
}
