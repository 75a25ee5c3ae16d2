//! Kubernetes' rules for placing a pod, as a spec gives them for one kind of daemon.

use std::borrow::Cow;

use k8s_openapi::api::core::v1::{Affinity, Toleration, TopologySpreadConstraint};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::Invalid;

pub(crate) const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

/// A part of a Kubernetes object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Raw(pub Map<String, Value>);

impl JsonSchema for Raw {
    fn schema_name() -> Cow<'static, str> {
        "Raw".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "object", "properties": {}})
    }
}

/// Checks `given` against the Kubernetes type `T`, which would drop an unknown field silently.
pub(super) fn check_as<T: DeserializeOwned + Serialize>(
    path: &str,
    given: &Value,
) -> Result<(), Invalid> {
    fn dropped(given: &Value, kept: &Value) -> Option<String> {
        match given {
            Value::Object(fields) => fields.iter().find_map(|(name, field)| match kept.get(name) {
                None => Some(name.clone()),
                Some(kept) => dropped(field, kept),
            }),
            Value::Array(items) => {
                items.iter().zip(kept.as_array()?).find_map(|(a, b)| dropped(a, b))
            }
            _ => None,
        }
    }
    let typed = T::deserialize(given).map_err(|error| Invalid::at(path, &error.to_string()))?;
    let unknown = |name| Invalid::at(path, &format!("unknown field `{name}`; remove it"));
    dropped(given, &json!(typed)).map(unknown).map_or(Ok(()), Err)
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Scheduling {
    /// As in a pod.
    pub node_affinity: Option<Raw>,
    /// As in a pod.
    pub pod_affinity: Option<Raw>,
    /// As in a pod.
    pub pod_anti_affinity: Option<Raw>,
    /// As in a pod.
    pub tolerations: Vec<Raw>,
    /// As in a pod.
    pub topology_spread_constraints: Vec<Raw>,
}

impl Scheduling {
    /// These fields as a pod's spec has them.
    pub fn to_pod(&self) -> Value {
        let mut pod = json!({
            "affinity": {
                "nodeAffinity": self.node_affinity,
                "podAffinity": self.pod_affinity,
                "podAntiAffinity": self.pod_anti_affinity,
            },
            "tolerations": self.tolerations,
            "topologySpreadConstraints": self.topology_spread_constraints,
        });
        super::parse::remove_nulls(&mut pod);
        pod
    }

    pub(super) fn validate(&self, path: &str) -> Result<(), Invalid> {
        let pod = self.to_pod();
        check_as::<Affinity>(path, &pod["affinity"])?;
        check_as::<Vec<Toleration>>(path, &pod["tolerations"])?;
        check_as::<Vec<TopologySpreadConstraint>>(path, &pod["topologySpreadConstraints"])?;
        let rules = self.terms().into_iter().flatten().flat_map(|term| rules(&term));
        let operators = ["In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt"];
        match rules
            .map(|(_, rule)| rule)
            .find(|it| operators.iter().all(|op| it["operator"] != *op))
        {
            None => Ok(()),
            Some(_) => Err(Invalid::at(path, &format!("use one of {operators:?} as operator"))),
        }
    }

    /// Whether it has rules that only the scheduler can apply.
    pub fn has_pod_rules(&self) -> bool {
        self.pod_affinity.is_some()
            || self.pod_anti_affinity.is_some()
            || !self.topology_spread_constraints.is_empty()
    }

    /// These rules in place of the `general` ones, except that tolerations add up.
    pub fn over(&self, general: &Self) -> Self {
        let mut both = self.clone();
        both.node_affinity = both.node_affinity.or_else(|| general.node_affinity.clone());
        both.pod_affinity = both.pod_affinity.or_else(|| general.pod_affinity.clone());
        both.pod_anti_affinity =
            both.pod_anti_affinity.or_else(|| general.pod_anti_affinity.clone());
        both.tolerations.extend(general.tolerations.iter().cloned());
        if both.topology_spread_constraints.is_empty() {
            both.topology_spread_constraints.clone_from(&general.topology_spread_constraints);
        }
        both
    }

    /// The same, except that a node must satisfy the required node affinities of both.
    pub fn and(&self, general: &Self) -> Self {
        let mut both = self.over(general);
        let Some((own, others)) = self.terms().zip(general.terms()) else {
            let required = general.node_affinity.as_ref().and_then(|it| it.0.get(REQUIRED));
            if let Some((affinity, required)) = both.node_affinity.as_mut().zip(required) {
                affinity.0.insert(REQUIRED.into(), required.clone());
            }
            return both;
        };
        let join = |one: &Value, other: &Value| {
            let list = |name: &str| {
                Value::from_iter(
                    [one, other].iter().flat_map(|it| it[name].as_array()).flatten().cloned(),
                )
            };
            let lists = ["matchExpressions", "matchFields"].map(|name| (name, list(name)));
            Value::from_iter(lists.into_iter().filter(|(_, list)| *list != json!([])))
        };
        let terms = own.iter().flat_map(|one| others.iter().map(move |other| join(one, other)));
        let required = json!({"nodeSelectorTerms": Vec::from_iter(terms)});
        both.node_affinity.get_or_insert_default().0.insert(REQUIRED.into(), required);
        both
    }

    /// The terms of which a node must match one. `None` allows every node.
    pub fn terms(&self) -> Option<Vec<Value>> {
        self.node_affinity.as_ref()?.0.get(REQUIRED)?["nodeSelectorTerms"].as_array().cloned()
    }

    /// Whether the required node affinity allows the node `name`.
    pub fn selects(&self, name: &str, labels: &Value) -> bool {
        let holds = |(is_field, rule): &(bool, Value)| {
            let key = rule["key"].as_str().unwrap_or_default();
            let value = if *is_field { Some(name) } else { labels[key].as_str() };
            let mut values = rule["values"].as_array().into_iter().flatten();
            let number = |text: Option<&str>| text?.parse::<i64>().ok();
            let numbers = number(value).zip(number(rule["values"][0].as_str()));
            match rule["operator"].as_str().unwrap_or_default() {
                "In" => values.any(|listed| listed.as_str() == value),
                "NotIn" => values.all(|listed| listed.as_str() != value),
                "Exists" => value.is_some(),
                "DoesNotExist" => value.is_none(),
                "Gt" => numbers.is_some_and(|(own, bound)| own > bound),
                _ => numbers.is_some_and(|(own, bound)| own < bound),
            }
        };
        let matches = |rules: Vec<(bool, Value)>| !rules.is_empty() && rules.iter().all(holds);
        self.terms().is_none_or(|terms| terms.iter().map(rules).any(matches))
    }
}

/// The rules of a term, each with whether it is about a field of the node instead of a label.
fn rules(term: &Value) -> Vec<(bool, Value)> {
    let list = |name: &str| term[name].as_array().cloned().unwrap_or_default().into_iter();
    let labels = list("matchExpressions").map(|rule| (false, rule));
    labels.chain(list("matchFields").map(|rule| (true, rule))).collect()
}
