//! `CephBucketTopic` and `CephBucketNotification`. They take effect through the claims that name them.

use std::collections::BTreeMap;

use anyhow::Result;
use serde_json::{Value, json};

use super::{Buckets, Notification, foreign, key, namespace};
use crate::planner::Progress;
use crate::resources::companions::{self, Companion, Topic};
use crate::resources::{Parsed, Phase};
use crate::run::api::{Type, name};
use crate::run::round::Round;
use crate::run::status;

pub const TOPIC: Type = foreign("ceph.rook.io", "v1", Topic::KIND, true);
pub const NOTIFICATION: Type = foreign("ceph.rook.io", "v1", companions::Notification::KIND, true);
const LABEL_PREFIX: &str = "bucket-notification-";
/// All webhooks of a store share one record, which no tenant may fill with a few rules.
const URI_BYTES_MAX: usize = 1024;
const RULES_MAX: usize = 10;
const EVENTS: [&str; 4] =
    ["ObjectCreated", "ObjectRemoved", "ObjectTagging", "LifecycleExpiration"];

type Checked<T> = Result<Parsed<T>, String>;

/// Each notification with its store, or why it is invalid, by namespace and name.
pub struct Rules(BTreeMap<[String; 2], Checked<(String, Notification)>>);

fn check_topic(round: &Round<'_>, object: &Value) -> Checked<Topic> {
    let topic = Topic::parse(&object["spec"]).map_err(|invalid| invalid.0)?;
    let (Topic { object_store_name, object_store_namespace, endpoint }, home) =
        (&topic.spec, round.context.namespace);
    let (scheme, rest) = endpoint.http.uri.split_once("://").unwrap_or_default();
    let server = format!("{scheme}://{}", rest.split('/').next().unwrap_or_default());
    if object_store_namespace != home || !round.desired.stores.contains_key(object_store_name) {
        Err(format!("spec.objectStoreName: name an object store in the namespace {home}"))
    } else if !["http", "https"].contains(&scheme)
        || rest.split('/').next().is_none_or(|host| host.is_empty() || host.contains('@'))
    {
        Err("spec.endpoint.http.uri: write http://HOST/PATH or https://HOST/PATH, without a password".into())
    } else if endpoint.http.uri.len() > URI_BYTES_MAX {
        Err(format!("spec.endpoint.http.uri: use at most {URI_BYTES_MAX} bytes"))
    } else if scheme == "https" && endpoint.http.disable_verify_ssl {
        Err("spec.endpoint.http.disableVerifySSL: certificates are always verified; remove the field".into())
    } else if namespace(object) != home && !round.spec.allowed_topic_endpoints.contains(&server) {
        // The gateways reach addresses that the topic's author may not.
        Err(format!(
            "spec.endpoint.http.uri: ask an administrator to add {server} to the cluster's \
             spec.allowedTopicEndpoints"
        ))
    } else {
        Ok(topic)
    }
}

fn check_notification(
    object: &Value,
    topics: &BTreeMap<[String; 2], Checked<Topic>>,
) -> Checked<(String, Notification)> {
    let Parsed { spec, ignored } =
        companions::Notification::parse(&object["spec"]).map_err(|invalid| invalid.0)?;
    let Some(Ok(Parsed { spec: topic, .. })) = topics.get(&[namespace(object).into(), spec.topic])
    else {
        return Err("spec.topic: name a valid CephBucketTopic in this namespace".into());
    };
    let mut rule = Notification {
        id: name(object).into(),
        url: topic.endpoint.http.uri.clone(),
        events: spec.events,
        ..Default::default()
    };
    for filter in spec.filter.key_filters {
        if !["prefix", "suffix"].contains(&filter.name.as_str())
            || rule.filters.insert(filter.name, filter.value).is_some()
        {
            return Err(
                "spec.filter.keyFilters: give at most one prefix and one suffix, and nothing else"
                    .into(),
            );
        }
    }
    if json!([rule.events, rule.filters]).to_string().len() > URI_BYTES_MAX / 2 {
        return Err("spec: its events and filters are too long; use fewer or shorter ones".into());
    } else if !rule
        .events
        .iter()
        .all(|event| EVENTS.iter().any(|group| event.starts_with(&format!("s3:{group}:"))))
    {
        return Err(format!("spec.events: use those of s3:{}", EVENTS.join(", s3:")));
    } else if rule.events.is_empty() {
        rule.events = EVENTS[..2].iter().map(|group| format!("s3:{group}:*")).collect();
    }
    Ok(Parsed { spec: (topic.object_store_name.clone(), rule), ignored })
}

async fn write_status<T>(round: &Round<'_>, of: Type, object: &Value, checked: &Checked<T>) {
    let (phase, message, ignored) = match checked {
        Ok(parsed) => (Phase::Ready, String::new(), &parsed.ignored[..]),
        Err(why) => (Phase::Failure, why.clone(), &[][..]),
    };
    let new = status::compose(object, object, ignored, &Progress { phase, message }, &Value::Null);
    let kubernetes = round.objects.kubernetes.within(namespace(object));
    if new != object["status"]
        && let Err(error) = kubernetes.apply_status(of, &status::object(object, &new)).await
    {
        tracing::warn!("cannot write the status of {}: {error:#}", name(object));
    }
}

impl Rules {
    /// Also writes the statuses of both kinds.
    pub async fn read(buckets: &Buckets, round: &Round<'_>) -> Result<Self> {
        let (mut topics, mut rules) = (BTreeMap::new(), BTreeMap::new());
        for object in buckets.select(TOPIC, &|_| true)? {
            let checked = topics.entry(key(&object)).or_insert(check_topic(round, &object));
            write_status(round, TOPIC, &object, checked).await;
        }
        for object in buckets.select(NOTIFICATION, &|_| true)? {
            let checked = rules.entry(key(&object)).or_insert(check_notification(&object, &topics));
            write_status(round, NOTIFICATION, &object, checked).await;
        }
        Ok(Self(rules))
    }

    /// The rules that the labels of a claim ask for, and why any of them does not apply.
    pub fn of(&self, claim: &Value, store: &str) -> (Vec<Notification>, Vec<String>) {
        let (mut rules, mut problems) = (Vec::new(), Vec::new());
        let labels = claim["metadata"]["labels"].as_object().into_iter().flat_map(|all| all.keys());
        for name in labels.filter_map(|key| key.strip_prefix(LABEL_PREFIX)) {
            match self.0.get(&[namespace(claim).into(), name.into()]) {
                _ if rules.len() == RULES_MAX => problems
                    .push(format!("the notification {name} is beyond the first {RULES_MAX}")),
                Some(Ok(Parsed { spec: (of, rule), .. })) if of == store => {
                    rules.push(rule.clone())
                }
                _ => problems.push(format!(
                    "the notification {name} is missing, invalid, or for another store"
                )),
            }
        }
        (rules, problems)
    }
}
