//! Statuses, conditions and events. They are written only when they change.

use anyhow::Result;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::api::{Type, is_deleting, items, name, text};
use super::custom::Custom;
use super::objects::Objects;
use super::round::Round;
use super::storage::Report;
use crate::planner::{Plan, Progress, store_pool};
use crate::render::MANAGER;
use crate::resources::{Condition, Kind, Phase, Status};

fn now() -> String {
    format!("{:.0}", Timestamp::now())
}

impl Round<'_> {
    /// The fields of a status that depend on the resource's kind.
    pub fn details(&self, resource: &Custom, plan: &Plan, report: Option<&Report>) -> Value {
        let name = resource.name();
        match resource.kind {
            Kind::Cluster if !resource.is_duplicate => {
                let old_image = text(&resource.object["status"]["image"]);
                json!({
                    "fsid": self.admin().map(|admin| admin.fsid).unwrap_or_default(),
                    "health": report.map(|report| report.health.to_string()).unwrap_or_default(),
                    "image": if plan.is_rolled_out { self.image } else { old_image },
                    "monitors": plan.monitors,
                    "disks": plan.disks,
                    "info": self.cluster_info(),
                })
            }
            Kind::ObjectStoreUser => {
                let secret = self.issued_secret(resource);
                json!({"info": secret.map(|secret| json!({"secretName": secret}))})
            }
            _ if resource.refusal.is_some() => json!({}),
            Kind::Cluster | Kind::BlockPool | Kind::Filesystem => json!({}),
            Kind::ObjectStore => {
                json!({"info": {"endpoint": self.endpoint(name).ok(), "pool": store_pool(name)}})
            }
        }
    }

    fn cluster_info(&self) -> Value {
        let mut info = Value::Null;
        if self.context.spec.monitoring.enabled && !self.environment.has_prometheus {
            info["monitoring"] = "waiting for the Prometheus operator to be installed".into();
        }
        let users = self.users_without_resource();
        if !users.is_empty() {
            info["usersWithoutResource"] = users.join(", ").into();
        }
        info
    }
}

/// The details of a resource that is not reconciled. Its health and its disks are unknown.
pub fn lasting_details(resource: &Custom) -> Value {
    let old = &resource.object["status"];
    json!({"fsid": old["fsid"], "image": old["image"], "info": old["info"]})
}

/// Writes a status, and an event if the phase or the message is new.
pub async fn write(
    objects: &mut Objects,
    resource: &Custom,
    progress: Progress,
    details: &Value,
) -> Result<()> {
    write_object(objects, resource.of(), &resource.object, &resource.ignored, progress, details)
        .await
}

/// The same for any kind of resource.
pub async fn write_object(
    objects: &mut Objects,
    of: Type,
    object: &Value,
    ignored: &[String],
    progress: Progress,
    details: &Value,
) -> Result<()> {
    let Some(seen) = objects.get(of, name(object)) else { return Ok(()) };
    if is_deleting(&seen) && items(&seen["metadata"]["finalizers"]).is_empty() {
        return Ok(());
    }
    let (old, status) = (&seen["status"], compose(&seen, object, ignored, &progress, details));
    if status != *old {
        objects.set_status(of, &seen, &status).await?;
    }
    if status["phase"] != old["phase"] || status["message"] != old["message"] {
        objects.kubernetes.create(Type::Event, &event(object, &progress)).await?;
    }
    Ok(())
}

/// The new status of an object that is now `seen`, for the spec that it had as `object`.
pub fn compose(
    seen: &Value,
    object: &Value,
    ignored: &[String],
    progress: &Progress,
    details: &Value,
) -> Value {
    let mut status = json!(Status {
        conditions: vec![ready(progress, &seen["status"]["conditions"][0])],
        phase: progress.phase,
        message: progress.message.clone(),
        observed_generation: object["metadata"]["generation"].as_i64().unwrap_or(0),
        ignored_fields: ignored.to_vec(),
        ..Status::default()
    });
    for (key, value) in details.as_object().into_iter().flatten() {
        if !value.is_null() {
            status[key] = value.clone();
        }
    }
    status
}

/// What server-side apply needs to set the status of the object that was `seen`.
pub fn object(seen: &Value, status: &Value) -> Value {
    json!({
        "apiVersion": seen["apiVersion"],
        "kind": seen["kind"],
        "metadata": {"name": name(seen), "uid": seen["metadata"]["uid"]},
        "status": status,
    })
}

pub fn ready(progress: &Progress, old: &Value) -> Condition {
    let status = if progress.phase == Phase::Ready { "True" } else { "False" };
    let since = old["lastTransitionTime"].as_str().filter(|_| old["status"] == status);
    Condition {
        kind: "Ready".into(),
        status: status.into(),
        reason: format!("{:?}", progress.phase),
        message: progress.message.clone(),
        last_transition_time: since.map_or_else(now, Into::into),
    }
}

pub fn event(object: &Value, progress: &Progress) -> Value {
    let metadata = &object["metadata"];
    json!({
        "metadata": {"generateName": format!("{}-", name(object))},
        "involvedObject": {
            "apiVersion": object["apiVersion"],
            "kind": object["kind"],
            "name": name(object),
            "namespace": metadata["namespace"],
            "uid": metadata["uid"],
        },
        "type": if progress.phase == Phase::Failure { "Warning" } else { "Normal" },
        "reason": progress.phase,
        "message": if progress.message.is_empty() { "it matches its spec" } else { &progress.message },
        "source": {"component": MANAGER},
        "firstTimestamp": now(),
        "lastTimestamp": now(),
        "count": 1,
    })
}
