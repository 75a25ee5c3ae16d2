//! Admission policies that refuse an unknown field when it is applied, whatever the client.
//!
//! A definition cannot do that: the API server drops such a field, or keeps it unseen by its rules.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::crd::{all_crds, to_yaml};
use super::rook::fields;
use super::{Api, ConvertError, Kind, companions};

/// A CEL expression for the unknown fields below `value`, each followed by a space. `others` are
/// the further paths that are known, relative to it.
fn unknown(schema: &Value, value: &str, path: &str, others: &[String]) -> Option<String> {
    if schema["type"] == "array" {
        let item = format!("i{}", path.len());
        let inner = unknown(&schema["items"], &item, &format!("{path}[]"), others)?;
        return Some(format!("{value}.map({item}, {inner}).join('')"));
    }
    // The operator checks the many copies of Kubernetes' own types.
    let fields = schema["properties"].as_object().filter(|it| !it.contains_key("requests"))?;
    let first = others.iter().map(|other| other.split('.').next().unwrap_or_default());
    let known = json!(BTreeSet::from_iter(fields.keys().map(String::as_str).chain(first)));
    let mut parts = vec![format!(
        "{value}.filter(k, !(k in {known}) && {value}[k] != null).map(k, '{path}.' + k + ' ').join('')"
    )];
    for (name, field) in fields {
        let below = others.iter().filter_map(|other| other.strip_prefix(&format!("{name}.")));
        let (below, child) = (Vec::from_iter(below.map(Into::into)), format!("{value}['{name}']"));
        if let Some(inner) = unknown(field, &child, &format!("{path}.{name}"), &below) {
            parts.push(format!("('{name}' in {value} && {child} != null ? {inner} : '')"));
        }
    }
    Some(parts.join(" + "))
}

/// Rook's fields of a kind that the operator knows, and its schema lacks.
fn rook_paths(kind: &str) -> Vec<String> {
    let main = Kind::ALL.into_iter().filter(|known| known.name(Api::Rook) == kind);
    let companion = companions::all().into_iter().filter(|(name, ..)| *name == kind);
    let tables = main.flat_map(fields::of).copied().chain(companion.map(|(.., table)| ("", table)));
    let paths = tables.flat_map(|(prefix, table)| {
        let paths = table.iter().flat_map(|(_, paths)| paths.split_whitespace());
        paths.map(move |path| format!("{prefix}{path}"))
    });
    paths.collect()
}

fn policy(crd: &Value) -> Option<[Value; 2]> {
    let (name, names) = (&crd["metadata"]["name"], &crd["spec"]["names"]);
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let expression = unknown(schema, "object.spec", "spec", &rook_paths(names["kind"].as_str()?))?;
    let object = |kind: &str, spec: Value| json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec});
    let rule = json!({
        "apiGroups": [crd["spec"]["group"]],
        "apiVersions": ["*"],
        "operations": ["CREATE", "UPDATE"],
        "resources": [names["plural"]],
    });
    // An older resource with such a field must still get and lose its finalizer.
    let is_changed = "has(object.spec) && object.spec != null && \
                      (oldObject == null || !has(oldObject.spec) || object.spec != oldObject.spec)";
    let spec = json!({
        // The operator refuses the same fields.
        "failurePolicy": "Ignore",
        "matchConstraints": {"resourceRules": [rule]},
        "matchConditions": [{"name": "changed", "expression": is_changed}],
        "variables": [{"name": "unknown", "expression": expression}],
        "validations": [{
            "expression": "variables.unknown == ''",
            "messageExpression": "variables.unknown + 'is unknown: correct or remove it'",
        }],
    });
    let binding = json!({"policyName": name, "validationActions": ["Deny"]});
    Some([
        object("ValidatingAdmissionPolicy", spec),
        object("ValidatingAdmissionPolicyBinding", binding),
    ])
}

/// The admission policies for the kinds of one API group, as a stream of YAML documents.
pub fn policies_yaml(api: Api) -> Result<String, ConvertError> {
    let objects = all_crds(api).into_iter().filter_map(|crd| policy(&crd)).flatten();
    Ok(objects.map(|object| to_yaml(&object)).collect::<Result<Vec<_>, _>>()?.join("---\n"))
}
