//! The CustomResourceDefinitions, derived from the spec and status types.
//!
//! Every object in a spec preserves unknown fields, so that the operator sees and refuses them.
//! Otherwise the API server would drop them for any client that does not ask for strict validation,
//! and a misspelled `deviceFilter` could select every disk.

use schemars::generate::SchemaSettings;
use schemars::transform::Transform as _;
use schemars::{JsonSchema, Schema};
use serde_json::{Value, json};

use super::companions;
use super::copies::{BACKUP_SCHEDULE, BackupScheduleSpec, RBD_MIRROR};
use super::spec::{Cluster, Filesystem, ObjectStore, Pool, Role};
use super::validate::{
    DATA_DIR_PATTERN, DATA_DIR_RULE, MON_COUNT_RULE, MON_COUNTS, NAME_PATTERN, NAME_RULE,
};
use super::{Api, ClusterSpec, ClusterStatus, ConvertError, Kind, ObjectStoreUserSpec, Status};

/// The definitions of one API group, in the order of [`Kind::ALL`].
pub fn crds(api: Api) -> Vec<Value> {
    let define = |kind: Kind| crd(api, &kind.name(api), own_column(kind), object_schema(api, kind));
    Kind::ALL.into_iter().map(define).collect()
}

/// [`crds`], and then the kinds that only this group has.
pub fn all_crds(api: Api) -> Vec<Value> {
    let (kind, column, spec) = match api {
        Api::Nacre => {
            let column = ("Last backup", "date", ".status.info.lastBackup");
            (BACKUP_SCHEDULE, Some(column), derived::<BackupScheduleSpec>())
        }
        Api::Rook => {
            let text = format!("It starts no daemon: {}.", super::rook::NO_MIRROR_DAEMON);
            (RBD_MIRROR, None, json!({"type": "object", "description": text, "properties": {}}))
        }
    };
    let mut spec = structural(&spec, Part::Spec);
    if api == Api::Nacre {
        spec["x-kubernetes-validations"] =
            json!([immutable("repository", "self.?repository.orValue('')")]);
    }
    let schema = with_status(spec, &derived::<Status>(), None);
    let companions = companions::all().into_iter().filter(|_| api == Api::Rook);
    let companions =
        companions.map(|(kind, spec, _)| crd(api, kind, None, companion_schema(&spec)));
    crds(api).into_iter().chain([crd(api, kind, column, schema)]).chain(companions).collect()
}

fn companion_schema(spec: &Value) -> Value {
    let mut spec = structural(spec, Part::Spec);
    // A type without fields looks like a map, whose values the API server would prune.
    spec.as_object_mut().map(|fields| fields.remove("additionalProperties"));
    spec["x-kubernetes-preserve-unknown-fields"] = true.into();
    let fixed = ["store", "blockPoolName", "name"]
        .into_iter()
        .filter(|it| !spec["properties"][it].is_null());
    let rules = Vec::from_iter(fixed.map(|it| immutable(it, &format!("self.?{it}.orValue('')"))));
    if !rules.is_empty() {
        spec["x-kubernetes-validations"] = rules.into();
    }
    let mut schema = with_status(spec, &derived::<Status>(), None);
    schema["x-kubernetes-validations"] =
        json!([rule("size(self.metadata.name) <= 63", "use a name of at most 63 characters")]);
    schema
}

/// The definitions of `ObjectBucketClaim` and `ObjectBucket`, as a stream of YAML documents.
pub fn bucket_crds_yaml() -> Result<String, ConvertError> {
    let any = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let mut claim = structural(&derived::<companions::BucketClaim>(), Part::Spec);
    claim["x-kubernetes-validations"] = json!([rule(
        "oldSelf.?objectBucketName.orValue('') == '' || \
         self.?storageClassName.orValue('') in [oldSelf.?storageClassName.orValue('')]",
        "storageClassName cannot be changed once the claim is bound",
    )]);
    let kinds = [
        ("ObjectBucketClaim", "obc", "Namespaced", &claim),
        ("ObjectBucket", "ob", "Cluster", &any),
    ];
    let documents = kinds.map(|(kind, short, scope, spec)| {
        let schema = json!({"type": "object", "properties": {"spec": spec, "status": any}});
        let mut crd =
            crd(Api::Nacre, kind, Some(("Class", "string", ".spec.storageClassName")), schema);
        let plural = kind.to_lowercase() + "s";
        crd["metadata"]["name"] = format!("{plural}.objectbucket.io").into();
        crd["spec"]["names"] = json!({"kind": kind, "plural": plural, "shortNames": [short]});
        (crd["spec"]["group"], crd["spec"]["scope"]) = ("objectbucket.io".into(), scope.into());
        to_yaml(&crd)
    });
    Ok(documents.into_iter().collect::<Result<Vec<_>, _>>()?.join("---\n"))
}

/// [`all_crds`] as a stream of YAML documents.
pub fn crds_yaml(api: Api) -> Result<String, ConvertError> {
    Ok(all_crds(api).iter().map(to_yaml).collect::<Result<Vec<_>, _>>()?.join("---\n"))
}

pub(super) fn to_yaml(object: &Value) -> Result<String, ConvertError> {
    serde_saphyr::to_string(object).map_err(|error| ConvertError::Yaml(error.to_string()))
}

/// The name, type and path of a column of `kubectl get`.
type Column = (&'static str, &'static str, &'static str);

fn crd(api: Api, kind: &str, column: Option<Column>, schema: Value) -> Value {
    let plural = kind.to_lowercase() + if kind.ends_with('S') { "es" } else { "s" };
    let mut names = json!({"kind": kind, "plural": plural, "categories": ["nacre"]});
    if kind == Kind::Cluster.name(Api::Nacre) {
        // Several other operators also define a `Cluster`.
        names["shortNames"] = json!(["nacrecluster"]);
    }
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {
            "name": format!("{plural}.{}", api.group()),
            "labels": {"app.kubernetes.io/part-of": "nacre"},
            // Deleting a definition deletes its resources, which `helm uninstall` must not do.
            "annotations": {"helm.sh/resource-policy": "keep"},
        },
        "spec": {
            "group": api.group(),
            "scope": "Namespaced",
            "names": names,
            "versions": [{
                "name": api.version(),
                "served": true,
                "storage": true,
                "subresources": {"status": {}},
                "additionalPrinterColumns": columns(column),
                "schema": {"openAPIV3Schema": schema},
            }],
        },
    })
}

fn own_column(kind: Kind) -> Option<Column> {
    match kind {
        Kind::Cluster => Some(("Health", "string", ".status.health")),
        Kind::ObjectStore => Some(("Endpoint", "string", ".status.info.endpoint")),
        Kind::ObjectStoreUser => Some(("Secret", "string", ".status.info.secretName")),
        Kind::BlockPool | Kind::Filesystem => None,
    }
}

fn columns(own: Option<Column>) -> Vec<Value> {
    [("Phase", "string", ".status.phase")]
        .into_iter()
        .chain(own)
        .chain([
            ("Age", "date", ".metadata.creationTimestamp"),
            ("Message", "string", ".status.message"),
        ])
        .map(|(name, kind, path)| json!({"name": name, "type": kind, "jsonPath": path}))
        .collect()
}

fn object_schema(api: Api, kind: Kind) -> Value {
    let spec = match kind {
        Kind::Cluster => derived::<Cluster>(),
        Kind::BlockPool => {
            let mut pool = root_schema::<Pool>();
            Role::Block.transform(&mut pool);
            pool.to_value()
        }
        Kind::Filesystem => derived::<Filesystem>(),
        Kind::ObjectStore => derived::<ObjectStore>(),
        Kind::ObjectStoreUser => derived::<ObjectStoreUserSpec>(),
    };

    let mut status =
        if kind == Kind::Cluster { derived::<ClusterStatus>() } else { derived::<Status>() };
    if kind == Kind::BlockPool {
        let text = |description| json!({"type": "string", "description": description});
        let health = text("Of a mirrored pool: `OK`, `WARNING` or `ERROR`.");
        status["properties"]["mirroringStatus"] = json!({"type": "object", "properties": {
            "summary": {"type": "object", "properties": {"health": health}},
            "details": text("Why a mirrored pool's health is not `OK`."),
        }});
    }

    let mut spec = structural(&spec, Part::Spec);
    spec["x-kubernetes-validations"] = json!(rules(api, kind));
    if (api, kind) == (Api::Rook, Kind::Cluster) {
        spec["properties"]["network"]["properties"]["provider"] =
            json!({"type": "string", "description": "`host` means the same as `hostNetwork`."});
    }
    let reserved = rule("self.metadata.name != 'anonymous'", "S3 reserves this name: use another");
    let mut schema =
        with_status(spec, &status, (kind == Kind::ObjectStoreUser).then_some(reserved));
    // A pool's name is in no label, and Rook's own pools have dots.
    if (api, kind) == (Api::Rook, Kind::BlockPool) {
        schema["x-kubernetes-validations"] =
            json!([rule("size(self.metadata.name) <= 63", "use a name of at most 63 characters")]);
    }
    schema
}

fn with_status(spec: Value, status: &Value, name_rule: Option<Value>) -> Value {
    // The name becomes part of the names of Services and labels, which have 63 characters.
    let mut name_rules =
        vec![rule(&format!("self.metadata.name.matches('{NAME_PATTERN}')"), NAME_RULE)];
    name_rules.extend(name_rule);
    json!({
        "type": "object",
        "description": spec["description"],
        "required": ["spec"],
        "properties": {"spec": spec, "status": structural(status, Part::Status)},
        "x-kubernetes-validations": name_rules,
    })
}

fn rule(expression: &str, message: &str) -> Value {
    json!({"rule": expression, "message": message})
}

/// `value` is a CEL expression that yields the default for an absent field, so that adding or
/// removing the field counts as a change.
fn immutable(field: &str, value: &str) -> Value {
    let old = value.replace("self.", "oldSelf.");
    // The API server cannot bound the cost of `==` on the results of `orValue`, and refuses it.
    rule(&format!("({value}) in [{old}]"), &format!("{field} cannot be changed after creation"))
}

/// The CEL rules of a spec. An immutable field is also validated here, because a wrong value could
/// not be corrected later.
fn rules(api: Api, kind: Kind) -> Vec<Value> {
    let failure_domain =
        |pool: &str| immutable("failureDomain", &format!("{pool}.?failureDomain.orValue('host')"));
    match kind {
        Kind::Cluster => {
            let ClusterSpec { data_dir_host_path, mon, .. } = ClusterSpec::default();
            let directory = format!("self.?dataDirHostPath.orValue('{data_dir_host_path}')");
            let mut host_network = "self.?network.?hostNetwork.orValue(false)".to_owned();
            if api == Api::Rook {
                host_network += " || self.?network.?provider.orValue('') == 'host'";
            }
            vec![
                rule(
                    &format!("self.?mon.?count.orValue({}) in {MON_COUNTS:?}", mon.count),
                    MON_COUNT_RULE,
                ),
                rule(
                    &format!(
                        "!has(self.dataDirHostPath) || self.dataDirHostPath.matches('{DATA_DIR_PATTERN}')"
                    ),
                    &format!("dataDirHostPath: {DATA_DIR_RULE}"),
                ),
                immutable("dataDirHostPath", &directory),
                immutable("network.hostNetwork", &host_network),
                immutable("external.enable", "self.?external.?enable.orValue(false)"),
                immutable(
                    "whether mon.stretchCluster is set",
                    "self.?mon.?stretchCluster.hasValue()",
                ),
            ]
        }
        Kind::BlockPool => vec![failure_domain("self")],
        Kind::Filesystem => vec![
            failure_domain("self.?metadataPool"),
            // Of two entries, the second counts.
            failure_domain("self.?dataPools[?1].or(self.?dataPools[?0])"),
            immutable(
                "the data pool's name (to code it, add erasureCoded to its entry)",
                "self.?dataPools[?1].hasValue() ? self.?dataPools[?1].?name.orValue('data1') \
                 : self.?dataPools[?0].?name.orValue('data0')",
            ),
        ],
        Kind::ObjectStore => vec![failure_domain("self.?dataPool")],
        Kind::ObjectStoreUser => vec![
            rule("has(self.store) && self.store != ''", "store: give the name of an object store"),
            immutable("store", "self.store"),
        ],
    }
}

pub(super) fn derived<T: JsonSchema>() -> Value {
    root_schema::<T>().to_value()
}

fn root_schema<T: JsonSchema>() -> Schema {
    let settings =
        SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
    settings.into_generator().into_root_schema_for::<T>()
}

#[derive(Clone, Copy, PartialEq)]
enum Part {
    Spec,
    Status,
}

/// Reduces a JSON schema to the structural subset that Kubernetes accepts. Defaults are only
/// described: the API server would otherwise write them into the user's spec.
fn structural(schema: &Value, part: Part) -> Value {
    // The type of an optional field is `[TYPE, "null"]`.
    let kind = schema["type"].get(0).unwrap_or(&schema["type"]);
    let mut out = match schema["oneOf"].as_array() {
        Some(variants) => {
            let names: Vec<&Value> = variants.iter().map(|variant| &variant["const"]).collect();
            json!({"type": "string", "enum": names})
        }
        // The only untyped values are quantities.
        None if kind.is_null() => json!({"x-kubernetes-int-or-string": true}),
        None => json!({"type": kind}),
    };
    for bound in ["minimum", "maximum", "minItems", "maxItems"] {
        if let Some(value) = schema.get(bound) {
            out[bound] = value.clone();
        }
    }
    if let Some(description) = schema["description"].as_str() {
        let default = match (part, &schema["default"]) {
            (Part::Spec, Value::String(text)) if !text.is_empty() => format!(" Default: `{text}`."),
            (Part::Spec, value @ (Value::Bool(_) | Value::Number(_))) => {
                format!(" Default: `{value}`.")
            }
            _ => String::new(),
        };
        out["description"] = json!(description.replace('\n', " ") + &default);
    }
    if let Some(properties) = schema["properties"].as_object() {
        for (name, property) in properties {
            out["properties"][name] = structural(property, part);
            // Rook's manifests leave fields empty, which server-side apply would otherwise refuse.
            if part == Part::Spec && property["oneOf"].is_null() {
                out["properties"][name]["nullable"] = json!(true);
            }
        }
        if part == Part::Spec {
            out["x-kubernetes-preserve-unknown-fields"] = json!(true);
        }
    } else if kind == "object" {
        out["additionalProperties"] = structural(&schema["additionalProperties"], part);
    } else if kind == "array" {
        out["items"] = structural(&schema["items"], part);
    }
    out
}
