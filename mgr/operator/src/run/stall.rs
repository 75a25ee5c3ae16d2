//! An operator that cannot reconcile withdraws what it last reported and allowed.

use anyhow::Result;
use serde_json::{Value, json};

use super::api::{Refused, Type, annotation, label, name};
use super::objects::Objects;
use super::observe::EXEMPT_ANNOTATION;
use super::warnings::Warnings;
use super::{custom, status};
use crate::planner::Progress;
use crate::render::COMPONENT_LABEL;
use crate::resources::{Api, Phase};

/// Closes the budgets and writes `cause` into every status, as far as Kubernetes permits. Returns
/// whether it has permitted all of that.
pub async fn report(
    objects: &mut Objects,
    apis: &[Api],
    cause: &str,
    warnings: &mut Warnings,
) -> bool {
    let closed = close_budgets(objects).await;
    let mut is_complete = closed.is_ok();
    if let Err(error) = closed {
        warnings.report(format!("cannot close the disruption budgets: {error:#}"));
    }
    let message = format!("the operator cannot work: {cause}. Check its log and its RBAC roles");
    for resource in custom::read(objects, apis).0 {
        let progress = Progress { phase: Phase::Progressing, message: message.clone() };
        let details = status::lasting_details(&resource);
        if let Err(error) = status::write(objects, &resource, progress, &details).await {
            warnings.report(format!("cannot write the status of {}: {error:#}", resource.name()));
            is_complete = false;
            // Without an API server, each further write would wait for its deadline.
            if !error.is::<Refused>() {
                break;
            }
        }
    }
    is_complete
}

/// Tells the pod's readiness probe that the statuses are current. An operator that hangs, or cannot
/// write them, becomes unready, so that its deputy withdraws them.
pub fn show_progress() {
    if let Some(file) = std::env::var_os("NACRE_PROGRESS_FILE") {
        // A probe that fails is the report of this error.
        let _ = std::fs::write(file, k8s_openapi::jiff::Timestamp::now().as_second().to_string());
    }
}

pub fn is_open(budget: &Value) -> bool {
    matches!(label(budget, COMPONENT_LABEL), "mon" | "osd")
        && (budget["spec"]["maxUnavailable"] != 0
            || !annotation(budget, EXEMPT_ANNOTATION).is_empty())
}

pub fn closing_patch() -> Value {
    json!({
        "metadata": {"annotations": {EXEMPT_ANNOTATION: null}},
        "spec": {"maxUnavailable": 0, "selector": {"matchExpressions": null}},
    })
}

/// Allows no eviction of a monitor or an OSD, because nothing checks whether it is safe.
pub async fn close_budgets(objects: &mut Objects) -> Result<()> {
    let open = objects.all(Type::PodDisruptionBudget).filter(is_open);
    let mut outcome = Ok(());
    for listed in open.collect::<Vec<_>>() {
        // The list may be old, and each change of a budget's status makes a write conflict.
        let current = objects.kubernetes.get(Type::PodDisruptionBudget, name(&listed)).await;
        let budget = current.ok().flatten().unwrap_or(listed);
        outcome =
            outcome.and(objects.merge(Type::PodDisruptionBudget, &budget, closing_patch()).await);
    }
    outcome
}
