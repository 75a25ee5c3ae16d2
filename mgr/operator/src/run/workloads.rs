//! The objects of each workload: rendering, observing, applying and deleting them.
//!
//! No object has an owner reference. Otherwise a foreground deletion of the `Cluster` would stop
//! the daemons under mounted volumes, despite the finalizer.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::api::{Type, annotation, is_deleting, items, name, text};
use super::environment::NAMESPACE_ANNOTATION;
use super::monitors::ADDRESS_ANNOTATION;
use super::osds::ENCRYPT_ANNOTATION;
use super::round::Round;
use crate::planner::{RETAINED, Resource, Workload, WorkloadState, store_pool};
use crate::render::{self, DISK_ANNOTATION, NODE_ANNOTATION, UUID_ANNOTATION};
use crate::resources::Kind;
use crate::resources::spec::Any;

/// The [`key`] of the workload with which an object is deleted.
pub const WORKLOAD_ANNOTATION: &str = "nacre.io/workload";

/// A name such as `mon-a`.
pub fn key(workload: &Workload) -> String {
    match workload {
        Workload::Mon(name) => format!("mon-{name}"),
        Workload::Osd(id) => format!("osd-{id}"),
        Workload::Mds(fs, letter) => format!("mds-{fs}-{letter}"),
        Workload::S3(store) => format!("s3-{store}"),
        Workload::Dashboard => "dashboard".into(),
        Workload::Monitoring => "metrics".into(),
        Workload::Toolbox => "tools".into(),
        Workload::Agent => "agent".into(),
        Workload::Csi => "csi".into(),
    }
}

fn from_key(text: &str) -> Option<Workload> {
    use Workload::{Agent, Csi, Dashboard, Mds, Mon, Monitoring, Osd, S3, Toolbox};
    match text.split_once('-') {
        Some(("mon", name)) => Some(Mon(name.into())),
        Some(("osd", id)) => id.parse().ok().map(Osd),
        Some(("s3", store)) => Some(S3(store.into())),
        Some(("mds", name)) => {
            let (fs, letter) = name.rsplit_once('-')?;
            Some(Mds(fs.into(), letter.parse().ok()?))
        }
        _ => [Dashboard, Monitoring, Toolbox, Agent, Csi].into_iter().find(|one| key(one) == text),
    }
}

/// The spec of the resource `name`, if it exists and is valid.
pub fn spec_of<'a, S>(resources: &'a BTreeMap<String, Resource<S>>, name: &str) -> Result<&'a S> {
    let spec = resources.get(name).and_then(|resource| resource.spec.as_ref().ok());
    spec.with_context(|| format!("{name} is not a valid resource"))
}

impl Round<'_> {
    /// The object whose annotations say where a monitor or an OSD is.
    pub fn placement(&self, daemon: &Workload) -> Result<Value> {
        let name = self.context.name(&key(daemon));
        let secret = self.objects.get(Type::Secret, &name);
        secret.map_or_else(|| self.objects.require(Type::Deployment, &name), Ok)
    }

    /// Another image than the operator's may be of an earlier release, unless the daemon has the
    /// separate probe with that image already. It must keep that when only the operator is upgraded.
    fn choose_probe(&self, daemon: &mut Value) {
        let mut separate: Value = daemon.clone();
        render::separate_probe(&mut separate);

        let key = |deployment: &Value| {
            let container = &deployment["spec"]["template"]["spec"]["containers"][0];
            [container["image"].clone(), container["readinessProbe"]["tcpSocket"]["port"].clone()]
        };
        let name: &str = daemon["metadata"]["name"].as_str().unwrap_or_default();
        let running: Option<Value> = self.objects.get(Type::Deployment, name);
        if self.is_own_image || running.is_some_and(|running| key(&running) == key(&separate)) {
            *daemon = separate;
        }
    }

    pub fn render(&self, workload: &Workload) -> Result<Vec<Value>> {
        let (context, image) = (&self.context, self.image);
        let objects = match workload {
            Workload::Mon(name) => {
                let placed = self.placement(workload)?;
                let address: SocketAddr = annotation(&placed, ADDRESS_ANNOTATION).parse()?;
                let mut daemon =
                    render::mon(context, image, name, annotation(&placed, NODE_ANNOTATION));
                daemon["metadata"]["annotations"][ADDRESS_ANNOTATION] = address.to_string().into();
                self.place(workload, &placed, &mut daemon);
                // A deleted Service must come back with the address that is in the monmap.
                let mut service = render::mon_service(context, name);
                service["spec"]["clusterIP"] = address.ip().to_string().into();
                if context.spec.network.host_network { vec![daemon] } else { vec![service, daemon] }
            }
            Workload::Osd(id) => {
                let placed = self.placement(workload)?;
                let [uuid, node, disk] = [UUID_ANNOTATION, NODE_ANNOTATION, DISK_ANNOTATION]
                    .map(|key| annotation(&placed, key));
                let mut daemon = render::osd(context, image, *id, uuid, node, disk);
                self.choose_probe(&mut daemon);
                if !annotation(&placed, ENCRYPT_ANNOTATION).is_empty() {
                    daemon["metadata"]["annotations"][ENCRYPT_ANNOTATION] = "true".into();
                    let args = &mut daemon["spec"]["template"]["spec"]["containers"][0]["args"];
                    args.as_array_mut().expect("a daemon has arguments").push("--encrypt".into());
                }
                self.place(workload, &placed, &mut daemon);
                vec![daemon]
            }
            Workload::Mds(fs, letter) => {
                let filesystems = &self.desired.filesystems;
                let resources = if fs == RETAINED && !filesystems.contains_key(fs) {
                    &None
                } else {
                    &spec_of(filesystems, fs)?.metadata_server.resources
                };
                let resources = resources.as_ref().or(self.spec.resources.mds.as_ref());
                let name = format!("{fs}-{letter}");
                let mut objects = vec![render::mds(context, image, fs, &name, resources)];
                self.choose_probe(&mut objects[0]);
                objects.extend((*letter == 'a').then(|| render::mds_budget(context, fs)));
                objects
            }
            Workload::S3(store) => {
                let gateway = &spec_of(&self.desired.stores, store)?.gateway;
                let mut gateways = render::s3(context, image, store, &store_pool(store), gateway);
                let mut service = render::s3_service(context, store, gateway);
                if let Some(Any::ObjectStore(spec)) = self.whole_spec(Kind::ObjectStore, store) {
                    render::add_endpoints(&mut gateways, &mut service, &spec.endpoints());
                }
                vec![gateways, service, render::s3_budget(context, store)]
            }
            Workload::Dashboard => {
                vec![render::dashboard(context, image), render::dashboard_service(context)]
            }
            Workload::Monitoring if self.environment.has_prometheus => vec![
                render::metrics_service(context),
                render::service_monitor(context, &self.admin()?.fsid),
                render::prometheus_rule(context),
            ],
            Workload::Monitoring => vec![render::metrics_service(context)],
            Workload::Toolbox => vec![render::toolbox(context, image)],
            Workload::Agent => vec![render::agent(context, image, None)],
            Workload::Csi => {
                render::csi::objects_with(context, image, &self.environment.csi, self.extensions)
            }
        };
        Ok(objects.into_iter().map(|object| self.annotated(workload, object)).collect())
    }

    fn annotated(&self, workload: &Workload, mut object: Value) -> Value {
        render::tune(&mut object, &self.tuning);
        self.add_pod_settings(workload, &mut object);
        let of = Type::of(&object);
        let annotations = &mut object["metadata"]["annotations"];
        if !matches!((of, workload), (Type::Secret, _) | (Type::Service, Workload::Mon(_))) {
            annotations[WORKLOAD_ANNOTATION] = key(workload).into();
        }
        if of == Type::CsiDriver {
            annotations[NAMESPACE_ANNOTATION] = self.context.namespace.into();
        }
        object
    }

    fn whole_spec(&self, kind: Kind, name: &str) -> Option<&Any> {
        self.specs.get(&(kind, name.into()))
    }

    /// Adds what the specs and the operator's options say of pods, beyond the released types.
    fn add_pod_settings(&self, workload: &Workload, object: &mut Value) {
        let is_deployment = object["kind"] == "Deployment";
        let general = &self.spec.placement.all;
        let own = |kind, name: &str| match self.whole_spec(kind, name) {
            Some(Any::Filesystem(spec)) => spec.metadata_server.placement.over(general),
            Some(Any::ObjectStore(spec)) => spec.gateway.placement.over(general),
            _ => general.clone(),
        };
        let rules = match workload {
            Workload::Mon(_) | Workload::Osd(_) => None,
            Workload::Agent => Some(self.spec.for_agent()),
            Workload::Mds(fs, _) => Some(own(Kind::Filesystem, fs)),
            Workload::S3(store) => Some(own(Kind::ObjectStore, store)),
            _ => is_deployment.then(|| general.clone()),
        };
        rules.iter().for_each(|rules| render::scheduling::schedule(object, rules));
        self.add_pull_secrets(object);
        let Some(pod) = object.pointer_mut("/spec/template/spec") else { return };
        // A controller of an earlier release would refuse an option.
        if *workload == Workload::Csi && is_deployment && self.spec.restart_pods_with_dead_mounts {
            pod["containers"][0]["env"] = json!([{"name": "NACRE_RESTART_PODS", "value": "true"}]);
        }
    }

    pub fn add_pull_secrets(&self, object: &mut Value) {
        let secrets = &self.extensions.pull_secrets;
        if let Some(pod) = object.pointer_mut("/spec/template/spec").filter(|_| !secrets.is_empty())
        {
            pod["imagePullSecrets"] = secrets.iter().map(|it| json!({"name": it})).collect();
        }
    }

    /// The agents in the form that erases this cluster's data.
    pub fn destroying_agents(&self) -> Result<Value> {
        let agents = render::agent(&self.context, self.image, Some(&self.admin()?.fsid));
        Ok(self.annotated(&Workload::Agent, agents))
    }

    fn members(&self) -> impl Iterator<Item = (Workload, Type, Value)> {
        Type::RENDERED.into_iter().flat_map(move |of| {
            self.objects.all(of).filter_map(move |object| {
                Some((from_key(annotation(&object, WORKLOAD_ANNOTATION))?, of, object))
            })
        })
    }

    pub fn observe_workloads(&self, lost_nodes: u64) -> BTreeMap<Workload, WorkloadState> {
        let mut states = BTreeMap::new();
        for (workload, of, object) in self.members() {
            let state =
                states.entry(workload).or_insert_with_key(|workload| self.compare(workload));
            let (is_ready, has_started) = rollout(of, &object, lost_nodes);
            state.is_ready &= is_ready;
            state.has_started &= has_started;
        }
        states
    }

    /// The state of a workload, apart from its pods. One that has no valid spec stays as it is.
    fn compare(&self, workload: &Workload) -> WorkloadState {
        let Ok(rendered) = self.render(workload) else {
            return WorkloadState { is_current: true, is_ready: true, has_started: true };
        };
        let lacks_pods = rendered.iter().any(|object| {
            let of = Type::of(object);
            matches!(of, Type::Deployment | Type::DaemonSet)
                && self.objects.get(of, name(object)).is_none()
        });
        let is_current = self.missing_secrets(workload).is_empty()
            && rendered.iter().all(|object| self.objects.is_current(object));
        WorkloadState { is_current, is_ready: !lacks_pods, has_started: !lacks_pods }
    }

    pub async fn apply(&mut self, workload: &Workload) -> Result<()> {
        let rendered = self.render(workload)?;
        let is_new =
            !self.members().any(|(owner, of, _)| owner == *workload && of == Type::Deployment);
        if is_new {
            self.replace_restored_credential(workload).await?;
        }
        self.create_secrets(workload).await?;
        if let Workload::Mon(name) = workload
            && super::monitors::has_seed(&self.placement(workload)?)
        {
            self.create_monitor_claim(name).await?;
        }
        let node = self.usual_node(workload);
        let hint =
            |object: &mut Value| node.iter().for_each(|it| render::scheduling::prefer(object, it));
        for object in rendered {
            if !self.objects.is_current(&object) {
                self.objects.overwrite_with(object, &hint).await?;
            }
        }
        Ok(())
    }

    /// The terminating pods of daemons that were removed or have moved. On a lost node they would
    /// stay without a controller, and a budget that matches such a pod allows no eviction.
    pub fn abandoned_pods(&self) -> Result<Vec<Value>> {
        let mut pods = self.nodes.daemons()?;
        pods.retain(|pod| pod["isDeleted"] == true);
        pods.retain(|pod| {
            let placed =
                from_key(text(&pod["workload"])).and_then(|daemon| self.placement(&daemon).ok());
            placed.is_none_or(|placed| pod["node"] != annotation(&placed, NODE_ANNOTATION))
        });
        Ok(pods)
    }

    pub async fn delete(&mut self, workload: &Workload) -> Result<()> {
        // A deleted Cluster keeps its credentials, and may have no monitors any more.
        if !self.is_stopping {
            self.revoke_credential(workload).await?;
        }
        let members: Vec<_> = self.members().filter(|(owner, ..)| owner == workload).collect();
        for (_, of, object) in members {
            self.objects.delete(of, name(&object)).await?;
        }
        Ok(())
    }
}

/// Whether the pods of an object's current template are ready, and whether they have ever been.
pub fn rollout(of: Type, object: &Value, lost_nodes: u64) -> (bool, bool) {
    let (spec, status) = (&object["spec"], &object["status"]);
    let count = |field: &str| status[field].as_u64().unwrap_or(0);
    let is_observed =
        status["observedGeneration"] == object["metadata"]["generation"] && !is_deleting(object);
    match of {
        Type::Deployment => {
            let wanted = spec["replicas"].as_u64().unwrap_or(1).max(1);
            let is_ready =
                ["replicas", "updatedReplicas", "readyReplicas"].map(count) == [wanted; 3];
            let is_complete = |condition: &Value| condition["reason"] == "NewReplicaSetAvailable";
            // The condition of the previous template remains while its pod terminates.
            let has_started = is_ready
                || count("updatedReplicas") == wanted
                    && items(&status["conditions"]).iter().any(is_complete);
            (is_observed && is_ready, is_observed && has_started)
        }
        Type::DaemonSet => {
            let wanted = count("desiredNumberScheduled").saturating_sub(lost_nodes);
            let is_updated = spec["updateStrategy"]["type"] == "OnDelete"
                || count("updatedNumberScheduled") >= wanted;
            let is_ready = is_observed && is_updated && count("numberReady") >= wanted;
            (is_ready, is_ready)
        }
        _ => (true, true),
    }
}
