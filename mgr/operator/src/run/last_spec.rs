//! The last valid spec of the `Cluster`, so that a typo does not stop failover or leave the
//! disruption budgets open.
//!
//! It is stored as its two public views, which earlier operators can read after a downgrade.

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::api::{Type, annotation, label};
use super::objects::Objects;
use super::round::{ADMIN, Round};
use crate::render::COMPONENT_LABEL;
use crate::resources::released::known_fields;
use crate::resources::spec::{Cluster, Storage};
use crate::resources::{CleanupPolicy, ClusterSpec, Tuning};

/// On the administrator's Secret.
const SPEC_ANNOTATION: &str = "nacre.io/last-valid-spec";
const TUNING_ANNOTATION: &str = "nacre.io/last-valid-tuning";

#[derive(Default, Serialize, Deserialize)]
struct StoredTuning {
    #[serde(flatten)]
    tuning: Tuning,
    /// The whole spec, only if the views lack some of it. So a new field needs no code here.
    #[serde(skip_serializing_if = "Option::is_none")]
    whole: Option<Value>,
}

/// The invalid change may have been meant to spare a disk, so this takes and erases none.
fn without_disks(spec: &Cluster) -> Cluster {
    // The OSDs on existing claims still need their sets.
    let storage_class_device_sets = spec.sets().to_vec();
    Cluster {
        storage: Storage { storage_class_device_sets, ..Storage::default() },
        cleanup_policy: CleanupPolicy::default(),
        ..spec.clone()
    }
}

/// Adds the fields of `more` to `spec`, also within the sections that both have.
fn merge(spec: &mut Value, more: Value) {
    match (spec, more) {
        (Value::Object(fields), Value::Object(more)) => {
            for (name, field) in more {
                merge(fields.entry(name).or_insert(Value::Null), field);
            }
        }
        (spec, more) => *spec = more,
    }
}

fn from_views(released: &ClusterSpec, tuning: &Tuning) -> Option<Cluster> {
    let mut whole = json!(released);
    merge(&mut whole, json!({"resources": tuning.resources}));
    merge(&mut whole, json!(tuning.layout));

    let mut spec: Cluster = serde_json::from_value(whole).ok()?;
    for (at, seconds) in &tuning.toleration_seconds {
        if let Some(toleration) = spec.placement.tolerations.get_mut(*at) {
            toleration.toleration_seconds = Some(*seconds);
        }
    }
    Some(spec)
}

/// The values of the two annotations.
fn encode(spec: &Cluster) -> Result<[String; 2]> {
    let released = spec.released();
    let tuning = spec.tuning();
    let are_views_whole = from_views(&released, &tuning).as_ref() == Some(spec);
    let stored = StoredTuning { tuning, whole: (!are_views_whole).then(|| json!(spec)) };
    Ok([serde_json::to_string(&released)?, serde_json::to_string(&stored)?])
}

fn decode([released, tuning]: [&str; 2]) -> Option<Cluster> {
    // Without a readable tuning, the rest of the spec still applies.
    let stored: StoredTuning = serde_json::from_str(tuning).unwrap_or_default();
    match stored.whole {
        // After a downgrade, it can have fields that this operator does not know.
        Some(whole) => known_fields(whole).ok(),
        None => from_views(&serde_json::from_str(released).ok()?, &stored.tuning),
    }
}

pub fn read(objects: &Objects) -> Option<Cluster> {
    let admin = objects.all(Type::Secret).find(|secret| label(secret, COMPONENT_LABEL) == ADMIN)?;
    let mut spec = decode([SPEC_ANNOTATION, TUNING_ANNOTATION].map(|key| annotation(&admin, key)))?;
    spec.storage.storage_class_device_sets.iter_mut().for_each(|set| set.count = 0);
    Some(spec)
}

impl Round<'_> {
    /// Must precede any action for a new spec, which a later fallback would otherwise undo.
    pub async fn record_spec(&mut self) -> Result<()> {
        let [spec, tuning] = encode(&without_disks(self.spec))?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::spec::Any;
    use crate::resources::{Api, Kind};

    fn cluster(yaml: &str) -> Cluster {
        let given = serde_saphyr::from_str(yaml).unwrap();
        match Any::parse(Api::Nacre, Kind::Cluster, &given).unwrap().spec {
            Any::Cluster(cluster) => *cluster,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_annotations_are_those_of_release_0_3() {
        let spec = without_disks(&cluster(include_str!("last_spec/cluster.yaml")));
        let stored = Vec::from_iter(include_str!("last_spec/annotations.txt").lines());
        assert_eq!(encode(&spec).unwrap(), stored[..]);
        assert_eq!(decode([stored[0], stored[1]]), Some(spec));
    }

    #[test]
    fn a_field_that_no_view_has_is_stored_and_an_unknown_one_is_skipped() {
        let spec = cluster("{storage: {encrypted: true}, placement: {tolerations: [{key: a}]}}");
        let [released, tuning] = encode(&spec).unwrap();
        let later = tuning.replace(r#""key":"a""#, r#""key":"a","later":1"#);
        assert_ne!(later, tuning);
        assert_eq!(decode([&released, &later]), Some(spec));
    }
}
