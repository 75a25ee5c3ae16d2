//! Lets only one operator process act, without periodic writes.
//!
//! A ConfigMap names the holder and its pod. Another process takes over once that pod has ended.
//! A pod on an unreachable node may run on regardless, so the holder reads the lock before it acts.

use anyhow::{Result, ensure};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::api::{Kubernetes, Type, text};
use super::secrets::random_hex;

const NAME: &str = "nacre-operator-lock";

/// This process must exit.
#[derive(Debug, thiserror::Error)]
#[error("this process no longer holds the lock in the ConfigMap {NAME}")]
pub struct Lost;

/// The right to act.
pub struct Lock {
    holder: Value,
}

impl Lock {
    /// Fails while another pod holds the lock. An earlier process of the same `pod` has ended.
    pub async fn take(kubernetes: &Kubernetes, pod: &str) -> Result<Self> {
        let holder = json!({"pod": pod, "process": random_hex(8)?});
        let object = json!({"metadata": {"name": NAME}, "data": holder});
        match kubernetes.get(Type::ConfigMap, NAME).await? {
            None => kubernetes.create(Type::ConfigMap, &object).await?,
            Some(seen) => {
                let other = text(&seen["data"]["pod"]);
                if other != pod && !other.is_empty() {
                    let found = kubernetes.get(Type::Pod, other).await?;
                    ensure!(
                        found.as_ref().is_none_or(has_ended),
                        "the pod {other} is the operator"
                    );
                }
                kubernetes.merge(Type::ConfigMap, &seen, object).await?
            }
        };
        Ok(Self { holder })
    }

    /// Fails with [`Lost`] if another process has taken over.
    pub async fn check(&self, kubernetes: &Kubernetes) -> Result<()> {
        let seen = kubernetes.get(Type::ConfigMap, NAME).await?.unwrap_or_default();
        ensure!(seen["data"]["process"] == self.holder["process"], Lost);
        Ok(())
    }
}

/// The pod that holds the lock, if it exists.
pub async fn holder(kubernetes: &Kubernetes) -> Result<Option<Value>> {
    match kubernetes.get(Type::ConfigMap, NAME).await?.unwrap_or_default()["data"]["pod"].as_str() {
        Some(pod) => kubernetes.get(Type::Pod, pod).await,
        None => Ok(None),
    }
}

fn has_ended(pod: &Value) -> bool {
    // The time stamp is the end of the grace period.
    let deadline = text(&pod["metadata"]["deletionTimestamp"]).parse::<Timestamp>();
    matches!(text(&pod["status"]["phase"]), "Failed" | "Succeeded")
        || deadline.is_ok_and(|deadline| deadline <= Timestamp::now())
}
