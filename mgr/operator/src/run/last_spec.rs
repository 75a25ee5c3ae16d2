//! The last valid spec of the `Cluster`, so that a typo does not stop failover or leave the
//! disruption budgets open.

use anyhow::Result;
use serde_json::json;

use super::api::{Type, annotation, label};
use super::objects::Objects;
use super::round::{ADMIN, Round};
use crate::render::COMPONENT_LABEL;
use crate::resources::{CleanupPolicy, ClusterSpec, StorageSpec, Tuning};

/// On the administrator's Secret.
const SPEC_ANNOTATION: &str = "nacre.io/last-valid-spec";
const TUNING_ANNOTATION: &str = "nacre.io/last-valid-tuning";

/// The invalid change may have been meant to spare a disk, so this takes and erases none.
fn without_disks(spec: &ClusterSpec) -> ClusterSpec {
    let (storage, cleanup_policy) = (StorageSpec::default(), CleanupPolicy::default());
    ClusterSpec { storage, cleanup_policy, ..spec.clone() }
}

pub fn read(objects: &Objects) -> Option<(ClusterSpec, Tuning)> {
    let admin = objects.all(Type::Secret).find(|secret| label(secret, COMPONENT_LABEL) == ADMIN)?;
    let mut tuning: Tuning =
        serde_json::from_str(annotation(&admin, TUNING_ANNOTATION)).unwrap_or_default();
    tuning.layout.storage.storage_class_device_sets.iter_mut().for_each(|set| set.count = 0);
    Some((serde_json::from_str(annotation(&admin, SPEC_ANNOTATION)).ok()?, tuning))
}

impl Round<'_> {
    /// Must precede any action for a new spec, which a later fallback would otherwise undo.
    pub async fn record_spec(&mut self) -> Result<()> {
        let spec = serde_json::to_string(&without_disks(self.context.spec))?;
        let tuning = serde_json::to_string(&self.tuning)?;
        let keys = [SPEC_ANNOTATION, TUNING_ANNOTATION];
        match self.admin_secret() {
            Ok(admin) if keys.map(|key| annotation(&admin, key)) != [&spec, &tuning] => {
                let annotations = json!({SPEC_ANNOTATION: spec, TUNING_ANNOTATION: tuning});
                let patch = json!({"metadata": {"annotations": annotations}});
                self.objects.merge(Type::Secret, &admin, patch).await
            }
            _ => Ok(()),
        }
    }
}
