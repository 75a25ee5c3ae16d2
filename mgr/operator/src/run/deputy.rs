//! Runs beside the CSI controller, and withdraws the operator's word while that is down.
//!
//! The operator writes nothing while it is idle, so its statuses cannot show their age. Without it,
//! they would keep `HEALTH_OK`, and the disruption budgets would allow one eviction after another.

use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Value, json};

use super::api::{Kubernetes, Type, is_deleting};
use super::nodes::is_ready;
use super::warnings::Warnings;
use super::{lock, stall, status};
use crate::planner::Progress;
use crate::render::{MANAGED_BY_LABEL, MANAGER};
use crate::resources::{Api, Kind, Phase};

const PERIOD: Duration = Duration::from_secs(10);
/// An upgrade or a move to another node takes less.
const GRACE: Duration = Duration::from_secs(25);
const MESSAGE: &str =
    "the operator is not running, so health is unknown and no monitor or OSD may be evicted";

async fn is_operator_working(kubernetes: &Kubernetes) -> Result<bool> {
    Ok(lock::holder(kubernetes).await?.is_some_and(|pod| is_ready(&pod) && !is_deleting(&pod)))
}

async fn all(kubernetes: &Kubernetes, of: Type, labels: &str) -> Result<Vec<Value>> {
    let mut objects = Vec::new();
    kubernetes.list(of, labels, &mut |object| objects.push(object.clone())).await?;
    Ok(objects)
}

async fn withdraw(kubernetes: &Kubernetes, apis: &[Api]) -> Result<()> {
    let budgets =
        all(kubernetes, Type::PodDisruptionBudget, &format!("{MANAGED_BY_LABEL}={MANAGER}"))
            .await?;
    for budget in budgets.iter().filter(|budget| stall::is_open(budget)) {
        kubernetes.merge(Type::PodDisruptionBudget, budget, stall::closing_patch()).await?;
    }
    for of in apis.iter().map(|&api| Type::Custom(api, Kind::Cluster)) {
        for cluster in all(kubernetes, of, "").await? {
            let old = &cluster["status"];
            if old["phase"] == "Ready" || old["health"].as_str().is_some_and(|it| !it.is_empty()) {
                let progress = Progress { phase: Phase::Progressing, message: MESSAGE.into() };
                let conditions = [status::ready(&progress, &old["conditions"][0])];
                let new = json!({"health": null, "phase": progress.phase, "message": MESSAGE, "conditions": conditions});
                kubernetes.merge_status(of, &cluster, new).await?;
                tracing::warn!("{MESSAGE}");
            }
        }
    }
    Ok(())
}

/// Runs until the process ends. `rook` is the operator's option of that name.
pub async fn run_deputy(namespace: &str, rook: bool) -> Result<()> {
    let kubernetes = Kubernetes::connect(namespace).await?;
    let apis: &[Api] = if rook { &[Api::Nacre, Api::Rook] } else { &[Api::Nacre] };
    let (mut warnings, mut down_since) = (Warnings::default(), None);
    loop {
        let outcome = match is_operator_working(&kubernetes).await {
            Ok(false) if down_since.get_or_insert_with(Instant::now).elapsed() < GRACE => Ok(()),
            Ok(false) => withdraw(&kubernetes, apis).await,
            working => working.map(|_| down_since = None),
        };
        if let Err(error) = outcome {
            warnings.report(format!("cannot stand in for the operator: {error:#}"));
        }
        warnings.end_round();
        tokio::time::sleep(PERIOD).await;
    }
}
