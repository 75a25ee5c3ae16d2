//! `ObjectBucketClaim`. Each has its own account, and an `ObjectBucket` as the operator's record.
//!
//! The record is written before anything in the store. Deletion reads only the record, because the
//! claim's owner can edit the claim.

use anyhow::{Context as _, Result, bail, ensure};
use nacre_bucket::{Error, Limits, QuotaSubject, Store};
use serde_json::{Value, json};

use super::notifications::Rules;
use super::{
    BucketSettings, Buckets, create_bucket, foreign, key_policy, namespace, purge, put_owned,
    revoke_without_secret, set_finalizer, uid,
};
use crate::resources::companions::{BucketClaim, Companion as _};
use crate::resources::layout::quantity;
use crate::run::api::{Kubernetes, Type, annotation, is_deleting, label, name, text};
use crate::run::objects::hash;
use crate::run::round::Round;
use crate::run::secrets::encode;
use crate::run::users::{close_account, key_id, revoke_key};

pub const CLAIM: Type = foreign("objectbucket.io", "v1alpha1", "ObjectBucketClaim", true);
pub const RECORD: Type = foreign("objectbucket.io", "v1alpha1", "ObjectBucket", false);
pub const CLASS: Type = foreign("storage.k8s.io", "v1", "StorageClass", false);
const FINALIZER: &str = "objectbucket.io/finalizer";
const PROVISIONER_LABEL: &str = "bucket-provisioner";
/// The hash of what the claim was last provisioned with.
const APPLIED_ANNOTATION: &str = "nacre.io/applied";
const STORE_ANNOTATION: &str = "nacre.io/store";
/// On the records of a class with `bucketName`.
const GUEST_LABEL: &str = "nacre.io/guest";
const NAME_BYTES_MAX: usize = 63;

/// The first of these also labels what the operator has provisioned.
fn provisioners(round: &Round<'_>) -> Vec<String> {
    let rook =
        round.context.rook.then(|| format!("{}.ceph.rook.io/bucket", round.context.namespace));
    rook.into_iter().chain(["nacre.io/bucket".into()]).collect()
}

fn own_label(round: &Round<'_>) -> String {
    provisioners(round)[0].replace('/', "-")
}

pub fn selector(round: &Round<'_>) -> String {
    format!("{PROVISIONER_LABEL}={}", own_label(round))
}

/// The record of a retained bucket outlasts its claim, so that the same claim can have it again.
fn is_released(record: &Value) -> bool {
    record["spec"]["additionalState"]["isReleased"] == "true"
}

pub fn dependent(record: &Value) -> Option<(String, String)> {
    let (spec, claim) = (&record["spec"], &record["spec"]["claimRef"]);
    let claim = format!("ObjectBucketClaim {}/{}", text(&claim["namespace"]), text(&claim["name"]));
    (!is_released(record))
        .then(|| (text(&spec["additionalState"]["objectStoreName"]).into(), claim))
}

fn inputs(round: &Round<'_>, claim: &Value, store: &str, rules: &Rules) -> String {
    let spec = &claim["spec"];
    let (endpoint, rules) = (round.endpoint(store).ok(), rules.of(claim, store));
    hash(&json!([
        uid(claim),
        spec["additionalConfig"],
        spec["bucketName"],
        spec["storageClassName"],
        endpoint,
        rules
    ]))
}

fn is_applied(round: &Round<'_>, claim: &Value, rules: &Rules) -> bool {
    let inputs = inputs(round, claim, annotation(claim, STORE_ANNOTATION), rules);
    claim["status"]["phase"] == "Bound" && annotation(claim, APPLIED_ANNOTATION) == inputs
}

pub fn due(buckets: &Buckets, round: &Round<'_>, rules: &Rules) -> Result<Vec<(Type, Value)>> {
    let (provisioners, own) = (provisioners(round), own_label(round));
    let classes =
        buckets.select(CLASS, &|it| provisioners.iter().any(|own| it["provisioner"] == **own))?;
    let is_due = |claim: &Value| {
        let has_label = label(claim, PROVISIONER_LABEL) == own;
        if is_deleting(claim) {
            return has_label && claim["metadata"]["finalizers"].to_string().contains(FINALIZER);
        }
        (has_label || classes.iter().any(|class| claim["spec"]["storageClassName"] == name(class)))
            && (buckets.needs_check(claim) || !is_applied(round, claim, rules))
    };
    Ok(buckets.select(CLAIM, &is_due)?.into_iter().map(|claim| (CLAIM, claim)).collect())
}

fn record_name(claim: &Value) -> String {
    let name = format!("obc-{}-{}", namespace(claim), name(claim));
    if name.len() > 253 { format!("obc-{}", hash(&name.into())) } else { name }
}

/// All that [`is_bound_to`] reads of a claim.
pub fn identity(claim: &Value) -> Value {
    let record = &claim["spec"]["objectBucketName"];
    json!({"metadata": {"uid": uid(claim)}, "spec": {"objectBucketName": record}})
}

/// Whether a claim with the name in a record is the one meant. A restored claim has a new UID, but
/// names its record.
pub fn is_bound_to(claim: &Value, record: &Value) -> bool {
    record["spec"]["claimRef"]["uid"] == uid(claim)
        || claim["spec"]["objectBucketName"] == name(record)
}

async fn find_record(
    round: &Round<'_>,
    kubernetes: &Kubernetes,
    claim: &Value,
) -> Result<Option<Value>> {
    let Some(record) = kubernetes.get(RECORD, &record_name(claim)).await? else { return Ok(None) };
    let of = &record["spec"]["claimRef"];
    let is_own = label(&record, PROVISIONER_LABEL) == own_label(round)
        && of["namespace"] == namespace(claim)
        && of["name"] == name(claim);
    if is_own && is_released(&record) {
        if is_deleting(claim) {
            return Ok(None);
        }
        // Only a claim that names the bucket gets it again.
        let is_same = claim["spec"]["bucketName"] == record["spec"]["endpoint"]["bucketName"]
            && claim["spec"]["storageClassName"] == record["spec"]["storageClassName"];
        let spec =
            json!({"claimRef": {"uid": uid(claim)}, "additionalState": {"isReleased": null}});
        return match is_same {
            true => kubernetes.merge(RECORD, &record, json!({"spec": spec})).await.map(Some),
            false => kubernetes.delete(RECORD, &record).await.map(|()| None),
        };
    }
    let is_own = is_own && is_bound_to(claim, &record);
    ensure!(
        is_own || is_deleting(claim),
        "the ObjectBucket {} is another claim's: use another name",
        name(&record)
    );
    Ok(is_own.then_some(record))
}

/// The `spec` of a new record.
async fn plan_record(
    round: &Round<'_>,
    kubernetes: &Kubernetes,
    claim: &Value,
    spec: &BucketClaim,
) -> Result<Value> {
    let class = kubernetes.get(CLASS, &spec.storage_class_name).await?.unwrap_or_default();
    let is_ours = provisioners(round).iter().any(|own| class["provisioner"] == **own);
    ensure!(is_ours, "spec.storageClassName: there is no such class for Nacre's buckets");
    let (parameters, known) =
        (&class["parameters"], ["objectStoreName", "objectStoreNamespace", "region", "bucketName"]);
    if let Some(unknown) = parameters
        .as_object()
        .into_iter()
        .flat_map(|all| all.keys())
        .find(|it| !known.contains(&it.as_str()))
    {
        bail!("its class has the unknown parameter {unknown}: use only {}", known.join(", "));
    }
    let (home, existing) = (round.context.namespace, text(&parameters["bucketName"]));
    ensure!(
        parameters["objectStoreNamespace"].as_str().is_none_or(|it| it == home),
        "its class needs the objectStoreNamespace {home}"
    );
    let bucket = match (existing, spec.bucket_name.as_str(), spec.generate_bucket_name.as_str()) {
        ("", "", "") => bail!("set spec.generateBucketName or spec.bucketName"),
        ("", "", start) => {
            format!("{}-{}", String::from_iter(start.chars().take(NAME_BYTES_MAX - 37)), uid(claim))
        }
        ("", given, _) | (given, ..) => given.into(),
    };
    round.administration.check_bucket_name(&bucket)?;
    Ok(json!({
        "storageClassName": name(&class),
        "claimRef": {"namespace": namespace(claim), "name": name(claim), "uid": uid(claim)},
        "reclaimPolicy": if existing.is_empty() { text(&class["reclaimPolicy"]) } else { "Retain" },
        "endpoint": {"bucketName": bucket, "region": parameters["region"].as_str().unwrap_or("us-east-1")},
        "additionalState": {
            "objectStoreName": text(&parameters["objectStoreName"]),
            "account": format!("obc-{}", uid(claim)),
            "isShared": (!existing.is_empty()).to_string(),
        },
    }))
}

/// The limits of the account and of the bucket.
fn limits(spec: &BucketClaim) -> Result<[Limits; 2]> {
    let mut all = [Limits::default(); 2];
    for (key, value) in spec.additional_config.iter().filter(|(key, _)| *key != "bucketPolicy") {
        let limit = match key.as_str() {
            "maxSize" => &mut all[0].bytes,
            "maxObjects" => &mut all[0].objects,
            "bucketMaxSize" => &mut all[1].bytes,
            "bucketMaxObjects" => &mut all[1].objects,
            _ => bail!(
                "spec.additionalConfig.{key:.60}: use only maxSize, maxObjects, bucketMaxSize, bucketMaxObjects and bucketPolicy"
            ),
        };
        *limit = Some(quantity(value).with_context(|| {
            format!("spec.additionalConfig.{key}: write a quantity such as 1000 or 2Gi")
        })?);
    }
    Ok(all)
}

pub async fn reconcile(
    round: &Round<'_>,
    kubernetes: &Kubernetes,
    claim: Value,
    rules: &Rules,
) -> Result<()> {
    let record = find_record(round, kubernetes, &claim).await?;
    if is_deleting(&claim) {
        if let Some(record) = record {
            let class = &record["spec"]["storageClassName"];
            ensure!(
                claim["status"]["phase"] != "Bound" || claim["spec"]["storageClassName"] == *class,
                "its bucket has the class {class} and that one's reclaimPolicy: restore spec.storageClassName"
            );
            if release(round, &record["spec"]).await? {
                let patch = json!({"spec": {"additionalState": {"isReleased": "true"}}});
                let record = kubernetes.merge(RECORD, &record, patch).await?;
                kubernetes.merge_status(RECORD, &record, json!({"phase": "Released"})).await?;
            } else {
                kubernetes.delete(RECORD, &record).await?;
            }
        }
        tracing::info!("action: release the bucket claim {}/{}", namespace(&claim), name(&claim));
        return set_finalizer(kubernetes, CLAIM, claim, FINALIZER, false).await.map(drop);
    }
    // Then only its key, its Secret and its ConfigMap are checked, which writes nothing.
    let is_done = record.is_some() && is_applied(round, &claim, rules);
    ensure!(!round.spec.external.enable, "an external cluster serves no bucket claims");
    let spec = BucketClaim::parse(&claim["spec"])?.spec;
    let limits = limits(&spec)?;
    let (claim, record) = write_record(round, kubernetes, claim, record, &spec).await?;
    let (state, bucket) =
        (&record["spec"]["additionalState"], text(&record["spec"]["endpoint"]["bucketName"]));
    let (store_name, account) = (text(&state["objectStoreName"]), text(&state["account"]));
    let (store, (wanted, mut problems)) =
        (round.open_store(store_name).await?, rules.of(&claim, store_name));
    let is_shared = state["isShared"] == "true";
    let owner = if is_shared {
        ensure!(
            spec.additional_config.is_empty(),
            "spec.additionalConfig: the bucket of this class is shared; remove the field"
        );
        problems
            .extend((!wanted.is_empty()).then(|| "a shared bucket gets no notifications".into()));
        store.bucket(bucket).await?.record.owner
    } else if is_done {
        account.into()
    } else {
        if !store.has_user(account).await? {
            store.restore_user(account).await?;
        }
        create_bucket(round, &store, bucket, account).await?;
        let policy = spec.additional_config.get("bucketPolicy").cloned();
        let settings = BucketSettings {
            policy: policy.or((state["hadPolicy"] == "true").then(String::new)),
            notifications: (state["hadNotifications"] == "true" || !wanted.is_empty())
                .then_some(wanted),
        };
        configure(round, kubernetes, &store, &record, limits, settings).await?;
        account.into()
    };
    let id = key_id(account);
    revoke_without_secret(kubernetes, &store, &id, name(&claim)).await?;
    let key = round.ensure_key(&store, &owner, &id, Some(&key_policy(bucket, !is_shared))).await?;
    let keys = json!({"AWS_ACCESS_KEY_ID": encode(&id), "AWS_SECRET_ACCESS_KEY": encode(&key)});
    put_owned(kubernetes, Type::Secret, &claim, name(&claim), keys).await?;
    let endpoint = round.endpoint(store_name)?;
    let (host, port) =
        endpoint.split_once("://").and_then(|it| it.1.rsplit_once(':')).unwrap_or_default();
    let region = &record["spec"]["endpoint"]["region"];
    let address = json!({"BUCKET_HOST": host, "BUCKET_PORT": port, "BUCKET_NAME": bucket, "BUCKET_REGION": region, "BUCKET_SUBREGION": ""});
    put_owned(kubernetes, Type::ConfigMap, &claim, name(&claim), address).await?;
    if is_done {
        return Ok(());
    }
    let mut patch = json!({"spec": {"bucketName": bucket, "objectBucketName": name(&record)}});
    let mut bound = claim.clone();
    bound["spec"]["bucketName"] = bucket.into();
    patch["metadata"]["annotations"] = json!({APPLIED_ANNOTATION: inputs(round, &bound, store_name, rules), STORE_ANNOTATION: store_name});
    let claim = kubernetes.merge(CLAIM, &claim, patch).await?;
    let message = (!problems.is_empty()).then(|| problems.join("; "));
    kubernetes
        .merge_status(
            RECORD,
            &json!({"metadata": {"name": name(&record)}}),
            json!({"phase": "Bound"}),
        )
        .await?;
    tracing::info!("action: provision the bucket claim {}/{}", namespace(&claim), name(&claim));
    kubernetes.merge_status(CLAIM, &claim, json!({"phase": "Bound", "message": message})).await
}

/// Marks the claim, and then creates its record. The record changes only until the bucket exists.
async fn write_record(
    round: &Round<'_>,
    kubernetes: &Kubernetes,
    mut claim: Value,
    record: Option<Value>,
    spec: &BucketClaim,
) -> Result<(Value, Value)> {
    let labels = json!({PROVISIONER_LABEL: own_label(round)});
    let wanted = match &record {
        Some(record) => {
            let (old, state) = (&record["spec"], &record["spec"]["additionalState"]);
            let bucket = text(&old["endpoint"]["bucketName"]);
            let is_same = old["storageClassName"] == spec.storage_class_name
                && (state["isShared"] == "true"
                    || ["", bucket].contains(&spec.bucket_name.as_str()));
            if is_same {
                None
            } else {
                let found =
                    round.open_store(text(&state["objectStoreName"])).await?.bucket(bucket).await;
                let is_unused = match found {
                    Err(Error::NoBucket(_)) => true,
                    found => state["account"] != found?.record.owner && state["isShared"] != "true",
                };
                ensure!(
                    is_unused,
                    "its bucket {bucket} exists: restore spec.bucketName and spec.storageClassName"
                );
                release(round, old).await?;
                Some(plan_record(round, kubernetes, &claim, spec).await?)
            }
        }
        None => Some(plan_record(round, kubernetes, &claim, spec).await?),
    };
    if let Some(wanted) = &wanted {
        let store = text(&wanted["additionalState"]["objectStoreName"]);
        let is_open = round.desired.stores.get(store).is_some_and(|it| !it.is_deleting);
        ensure!(
            is_open && !round.desired.is_deleting,
            "waiting for the object store {store:?} that its class names"
        );
    }
    if label(&claim, PROVISIONER_LABEL) != own_label(round) {
        claim = kubernetes.merge(CLAIM, &claim, json!({"metadata": {"labels": labels}})).await?;
    }
    let claim = set_finalizer(kubernetes, CLAIM, claim, FINALIZER, true).await?;
    let record = match (record, wanted) {
        (Some(record), None) => record,
        (Some(record), wanted) => {
            let labels = json!({GUEST_LABEL: json!(wanted)["additionalState"]["isShared"]});
            let patch = json!({"metadata": {"labels": labels}, "spec": wanted});
            kubernetes.merge(RECORD, &record, patch).await?
        }
        (None, wanted) => {
            let mut metadata = json!({"name": record_name(&claim), "labels": labels});
            metadata["labels"][GUEST_LABEL] = json!(wanted)["additionalState"]["isShared"].take();
            let object = json!({"apiVersion": claim["apiVersion"], "kind": RECORD.kind(), "metadata": metadata, "spec": wanted});
            kubernetes.create(RECORD, &object).await?
        }
    };
    Ok((claim, record))
}

/// Settings that the claim has never had stay as the bucket's owner has set them.
async fn configure(
    round: &Round<'_>,
    kubernetes: &Kubernetes,
    store: &Store,
    record: &Value,
    limits: [Limits; 2],
    settings: BucketSettings,
) -> Result<()> {
    let state = &record["spec"]["additionalState"];
    let bucket = store.bucket(text(&record["spec"]["endpoint"]["bucketName"])).await?;
    let subjects = [
        QuotaSubject::Account(text(&state["account"]).into()),
        QuotaSubject::Bucket(Box::new(bucket.clone())),
    ];
    let named = json!({"metadata": {"name": name(record)}});
    let mark = async |state: Value| {
        kubernetes
            .merge(RECORD, &named, json!({"spec": {"additionalState": state}}))
            .await
            .map(drop)
    };
    for ((subject, limits), had) in subjects.iter().zip(limits).zip(["hadQuota", "hadBucketQuota"])
    {
        let is_set = limits != Limits::default();
        if is_set {
            round.administration.require_controls(store).await?;
            mark(json!({had: "true"})).await?;
        }
        if is_set || state[had] == "true" {
            store.set_quota(subject, limits).await?;
        }
        if !is_set && state[had] == "true" {
            mark(json!({had: null})).await?;
        }
    }
    let (has_policy, has_rules) = (
        settings.policy.as_ref().map(|it| !it.is_empty()),
        settings.notifications.as_ref().map(|it| !it.is_empty()),
    );
    let mark = async |policy: bool, rules: bool| {
        mark(json!({"hadPolicy": policy.to_string(), "hadNotifications": rules.to_string()})).await
    };
    if has_policy.or(has_rules).is_none() {
        return Ok(());
    }
    mark(has_policy.is_some(), has_rules.is_some()).await?;
    round.administration.configure_bucket(&bucket, settings).await?;
    mark(has_policy == Some(true), has_rules == Some(true)).await
}

/// A class that shares the bucket of `record` with its claims, or one of those claims.
pub async fn find_guest(round: &Round<'_>, record: &Value) -> Result<Option<String>> {
    let wanted = [&record["additionalState"]["objectStoreName"], &record["endpoint"]["bucketName"]];
    let (all, mut found) = (round.objects.kubernetes.within(""), None);
    let mut read_class = |it: &Value| {
        if wanted == ["objectStoreName", "bucketName"].map(|key| &it["parameters"][key]) {
            found = Some(format!("StorageClass {}", name(it)));
        }
    };
    all.list(CLASS, "", &mut read_class).await?;
    let mut read_record = |it: &Value| {
        let spec = &it["spec"];
        if wanted == [&spec["additionalState"]["objectStoreName"], &spec["endpoint"]["bucketName"]]
        {
            found = dependent(it).map(|(_, claim)| claim);
        }
    };
    all.list(RECORD, &format!("{GUEST_LABEL}=true"), &mut read_record).await?;
    Ok(found)
}

/// Revokes the claim's key, and deletes its bucket unless that is to be retained. Returns whether
/// the claim's account still has the bucket.
async fn release(round: &Round<'_>, record: &Value) -> Result<bool> {
    let (state, bucket) = (&record["additionalState"], text(&record["endpoint"]["bucketName"]));
    let (store, account) =
        (round.open_store(text(&state["objectStoreName"])).await?, text(&state["account"]));
    revoke_key(&store, &key_id(account)).await?;
    let is_owner = match store.bucket(bucket).await {
        Err(Error::NoBucket(_)) => false,
        found => found?.record.owner == account,
    };
    let guest = if is_owner { find_guest(round, record).await? } else { None };
    let deletes = record["reclaimPolicy"] == "Delete";
    if deletes {
        if let Some(guest) = &guest {
            bail!("the {guest} shares its bucket: delete that first");
        }
        purge(&store, bucket, account).await?;
    }
    if state["hadNotifications"] == "true" {
        round.administration.remove_webhooks(&store, account, &[]).await?;
    }
    // The keys of guests are this account's too.
    if deletes || guest.is_none() {
        close_account(&store, account).await?;
    }
    Ok(is_owner && !deletes)
}
