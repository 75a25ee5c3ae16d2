//! Requests to the API server. Objects are JSON values, and every request has a deadline.

use std::time::Duration;

use anyhow::{Context as _, Result};
use kube::api::{
    ApiResource, DeleteParams, DynamicObject, GetParams, GroupVersionKind, ListParams, Patch,
    PatchParams, PostParams, Preconditions, Request,
};
use serde_json::{Value, json};

use crate::render::MANAGER;
use crate::resources::{Api, BACKUP_SCHEDULE, Kind, RBD_MIRROR};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Bounds the memory that a list takes. A parsed node can have 100 KiB.
pub const PAGE_OBJECTS: u32 = 50;

/// A kind of Kubernetes object that the operator uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Type {
    Custom(Api, Kind),
    BackupSchedule,
    RbdMirror,
    /// One of Rook's smaller kinds.
    Rook(&'static str),
    Foreign(Foreign),
    ConfigMap,
    CsiDriver,
    CustomResourceDefinition,
    DaemonSet,
    Deployment,
    EndpointSlice,
    Event,
    NetworkPolicy,
    Node,
    PersistentVolume,
    PersistentVolumeClaim,
    Pod,
    PodDisruptionBudget,
    PrometheusRule,
    Secret,
    Service,
    ServiceMonitor,
    VolumeAttachment,
    VolumeSnapshotContent,
}

/// A kind that the operator uses only for buckets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Foreign {
    pub group: &'static str,
    pub version: &'static str,
    pub kind: &'static str,
    pub is_namespaced: bool,
}

impl Type {
    /// The types of rendered objects. Workloads precede what they use.
    pub const RENDERED: [Self; 8] = [
        Self::Deployment,
        Self::DaemonSet,
        Self::PodDisruptionBudget,
        Self::ServiceMonitor,
        Self::PrometheusRule,
        Self::CsiDriver,
        Self::Service,
        Self::Secret,
    ];

    /// The type of a rendered object.
    pub fn of(object: &Value) -> Self {
        let mut all = Self::RENDERED.into_iter().chain([Self::EndpointSlice]);
        let found = all.find(|known| object["kind"] == known.kind());
        found.expect("every rendered kind is listed")
    }

    pub fn kind(self) -> String {
        match self {
            Self::Custom(api, kind) => kind.name(api),
            Self::BackupSchedule => BACKUP_SCHEDULE.into(),
            Self::RbdMirror => RBD_MIRROR.into(),
            Self::Rook(kind) | Self::Foreign(Foreign { kind, .. }) => kind.into(),
            Self::CsiDriver => "CSIDriver".into(),
            _ => format!("{self:?}"),
        }
    }

    fn resource(self) -> ApiResource {
        let (group, version) = match self {
            Self::Custom(api, _) => (api.group(), api.version()),
            Self::BackupSchedule => (Api::Nacre.group(), Api::Nacre.version()),
            Self::RbdMirror | Self::Rook(_) => (Api::Rook.group(), Api::Rook.version()),
            Self::Foreign(Foreign { group, version, .. }) => (group, version),
            Self::NetworkPolicy => ("networking.k8s.io", "v1"),
            Self::CsiDriver | Self::VolumeAttachment => ("storage.k8s.io", "v1"),
            Self::CustomResourceDefinition => ("apiextensions.k8s.io", "v1"),
            Self::DaemonSet | Self::Deployment => ("apps", "v1"),
            Self::EndpointSlice => ("discovery.k8s.io", "v1"),
            Self::VolumeSnapshotContent => ("snapshot.storage.k8s.io", "v1"),
            Self::PodDisruptionBudget => ("policy", "v1"),
            Self::PrometheusRule | Self::ServiceMonitor => ("monitoring.coreos.com", "v1"),
            _ => ("", "v1"),
        };
        ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, &self.kind()))
    }
}

/// A connection to the API server, for one namespace.
#[derive(Clone)]
pub struct Kubernetes {
    client: kube::Client,
    pub namespace: String,
}

impl Kubernetes {
    pub async fn connect(namespace: &str) -> Result<Self> {
        let client = kube::Client::try_default()
            .await
            .context("cannot find the Kubernetes API server: run in a pod, or set $KUBECONFIG")?;
        Ok(Self { client, namespace: namespace.into() })
    }

    /// The same connection for another namespace. An empty name stands for all of them.
    pub fn within(&self, namespace: &str) -> Self {
        Self { client: self.client.clone(), namespace: namespace.into() }
    }

    pub fn api(&self, of: Type) -> kube::Api<DynamicObject> {
        use Type::{CsiDriver, CustomResourceDefinition, Node, PersistentVolume};
        let (client, resource) = (self.client.clone(), of.resource());
        match of {
            CsiDriver
            | CustomResourceDefinition
            | Node
            | PersistentVolume
            | Type::Foreign(Foreign { is_namespaced: false, .. })
            | Type::VolumeSnapshotContent => kube::Api::all_with(client, &resource),
            _ if self.namespace.is_empty() => kube::Api::all_with(client, &resource),
            _ => kube::Api::namespaced_with(client, &self.namespace, &resource),
        }
    }

    fn request(&self, of: Type) -> Request {
        Request::new(self.api(of).resource_url())
    }

    pub async fn get(&self, of: Type, name: &str) -> Result<Option<Value>> {
        let request = self.request(of).get(name, &GetParams::default())?;
        optional(reply(self.client.request(request)).await)
    }

    /// Whether version `v1` of the resource `PLURAL.GROUP` exists.
    pub async fn serves(&self, resource: &str) -> Result<bool> {
        let (plural, group) = resource.split_once('.').context("the resource has no group")?;
        let request = Request::new(format!("/apis/{group}")).get("v1", &GetParams::default())?;
        let found = optional(reply(self.client.request(request)).await)?.unwrap_or_default();
        Ok(items(&found["resources"]).iter().any(|served| served["name"] == plural))
    }

    /// Whether the type exists, and this process may list it.
    pub async fn can_list(&self, of: Type) -> Result<bool> {
        let ApiResource { group, version, plural, .. } = of.resource();
        let request =
            Request::new(format!("/apis/{group}")).get(&version, &GetParams::default())?;
        let found = optional(reply(self.client.request(request)).await)?.unwrap_or_default();
        if !items(&found["resources"]).iter().any(|served| served["name"] == plural) {
            return Ok(false);
        }
        match reply(self.client.request(self.request(of).list(&ListParams::default().limit(1))?))
            .await
        {
            Err(error) if matches!(error.downcast_ref(), Some(Refused { code: 403, .. })) => {
                Ok(false)
            }
            listed => listed.map(|_| true),
        }
    }

    /// Visits the current objects that match a label selector.
    pub async fn list(&self, of: Type, labels: &str, visit: &mut dyn FnMut(&Value)) -> Result<()> {
        self.list_pages(of, ListParams::default().labels(labels), visit).await
    }

    /// The same for a field selector.
    pub async fn list_by(
        &self,
        of: Type,
        fields: &str,
        visit: &mut dyn FnMut(&Value),
    ) -> Result<()> {
        self.list_pages(of, ListParams::default().fields(fields), visit).await
    }

    async fn list_pages(
        &self,
        of: Type,
        parameters: ListParams,
        visit: &mut dyn FnMut(&Value),
    ) -> Result<()> {
        let mut parameters = parameters.limit(PAGE_OBJECTS);
        loop {
            let page = reply(self.client.request(self.request(of).list(&parameters)?)).await?;
            items(&page["items"]).iter().for_each(&mut *visit);
            match text(&page["metadata"]["continue"]) {
                "" => return Ok(()),
                token => parameters.continue_token = Some(token.into()),
            }
        }
    }

    /// The first page of the objects that match a field selector.
    pub async fn select(&self, of: Type, fields: &str) -> Result<Vec<Value>> {
        let request =
            self.request(of).list(&ListParams::default().fields(fields).limit(PAGE_OBJECTS))?;
        Ok(items(&reply(self.client.request(request)).await?["items"]).to_vec())
    }

    /// Fails if the object exists.
    pub async fn create(&self, of: Type, object: &Value) -> Result<Value> {
        let parameters = PostParams { dry_run: false, field_manager: Some(MANAGER.into()) };
        let request = self.request(of).create(&parameters, object.to_string().into())?;
        reply(self.client.request(request)).await
    }

    /// Server-side apply.
    pub async fn apply(&self, of: Type, object: &Value) -> Result<Value> {
        let parameters = PatchParams::apply(MANAGER).force();
        let request = self.request(of).patch(name(object), &parameters, &Patch::Apply(object))?;
        reply(self.client.request(request)).await
    }

    /// Server-side apply of the status.
    pub async fn apply_status(&self, of: Type, object: &Value) -> Result<Value> {
        let (parameters, patch) = (PatchParams::apply(MANAGER).force(), Patch::Apply(object));
        let request =
            self.request(of).patch_subresource("status", name(object), &parameters, &patch)?;
        reply(self.client.request(request)).await
    }

    /// Like [`merge`](Self::merge), for the status.
    pub async fn merge_status(&self, of: Type, seen: &Value, status: Value) -> Result<()> {
        let (parameters, patch) =
            (PatchParams::apply(MANAGER), unless_changed(seen, json!({"status": status})));
        let request = self.request(of).patch_subresource(
            "status",
            name(seen),
            &parameters,
            &Patch::Merge(&patch),
        )?;
        reply(self.client.request(request)).await.map(drop)
    }

    /// Applies a JSON merge patch. Fails if the object has changed since it was `seen`, provided
    /// that has a version.
    pub async fn merge(&self, of: Type, seen: &Value, patch: Value) -> Result<Value> {
        let patch = unless_changed(seen, patch);
        let parameters = PatchParams::apply(MANAGER);
        let request = self.request(of).patch(name(seen), &parameters, &Patch::Merge(&patch))?;
        reply(self.client.request(request)).await
    }

    /// Deletes the object that was `seen`, but no later one of the same name. A pod gets no grace
    /// period, so that it disappears without its kubelet.
    pub async fn delete(&self, of: Type, seen: &Value) -> Result<()> {
        let uid = Some(text(&seen["metadata"]["uid"]).into());
        let mut parameters =
            DeleteParams::background().preconditions(Preconditions { uid, resource_version: None });
        parameters.grace_period_seconds = (of == Type::Pod).then_some(0);
        let request = self.request(of).delete(name(seen), &parameters)?;
        optional(reply(self.client.request(request)).await).map(drop)
    }
}

fn unless_changed(seen: &Value, mut patch: Value) -> Value {
    if let Some(version) = seen["metadata"].get("resourceVersion") {
        patch["metadata"]["resourceVersion"] = version.clone();
    }
    patch
}

/// The API server's reply to a request that it did not carry out.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Refused {
    code: u16,
    message: String,
}

async fn reply(request: impl Future<Output = kube::Result<Value>>) -> Result<Value> {
    let result = tokio::time::timeout(REQUEST_TIMEOUT, Box::pin(request)).await;
    result.context("the API server does not respond")?.map_err(|error| match error {
        kube::Error::Api(status) => Refused { code: status.code, message: status.message }.into(),
        other => other.into(),
    })
}

pub fn is_not_found(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(Refused { code: 404, .. }))
}

fn optional(result: Result<Value>) -> Result<Option<Value>> {
    match result {
        Err(error) if is_not_found(&error) => Ok(None),
        other => other.map(Some),
    }
}

/// A string field. Kubernetes omits empty ones.
pub fn text(field: &Value) -> &str {
    field.as_str().unwrap_or_default()
}

/// A list field. Kubernetes omits empty ones.
pub fn items(field: &Value) -> &[Value] {
    field.as_array().map_or(&[], Vec::as_slice)
}

pub fn name(object: &Value) -> &str {
    text(&object["metadata"]["name"])
}

pub fn label<'a>(object: &'a Value, key: &str) -> &'a str {
    text(&object["metadata"]["labels"][key])
}

pub fn annotation<'a>(object: &'a Value, key: &str) -> &'a str {
    text(&object["metadata"]["annotations"][key])
}

pub fn is_deleting(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}
