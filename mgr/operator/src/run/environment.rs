//! What else is installed in Kubernetes: optional APIs, and software that uses the same names.

use anyhow::{Result, ensure};
use serde_json::Value;

use super::Options;
use super::api::{Kubernetes, Type, annotation, items, label, name, text};
use crate::render::{MANAGED_BY_LABEL, MANAGER, csi};

/// The namespace of the operator that owns a cluster-scoped object.
pub const NAMESPACE_ANNOTATION: &str = "nacre.io/namespace";
const ROOK_CRD: &str = "cephclusters.ceph.rook.io";
const ROOK_CONFIG_MAPS: [&str; 2] = ["rook-config-override", "rook-ceph-osd-env-override"];

/// Why the operator refuses to run.
#[derive(Debug, thiserror::Error)]
pub enum Conflict {
    #[error(
        "Rook is installed in this Kubernetes cluster: {0} is not Nacre's. Nacre cannot use Rook's \
         names beside it, and cannot read Ceph's data. Remove Rook, or run the operator without \
         --rook in another namespace"
    )]
    Rook(String),
    #[error(
        "the CSIDriver {0} belongs to another installation, and Kubernetes can have only one. \
         Remove that installation first"
    )]
    Driver(String),
}

pub struct Environment {
    pub csi: csi::Options,
    pub has_prometheus: bool,
    /// A line for each object of Rook's that has no effect, or a harmful one.
    pub unused: Vec<String>,
    /// The kinds of bucket claims that exist, and that the operator may read.
    pub bucket_types: Vec<Type>,
}

impl Environment {
    /// Fails with a [`Conflict`] if the operator would overwrite objects of other software.
    pub async fn detect(kubernetes: &Kubernetes, options: &Options) -> Result<Self> {
        if options.rook {
            check_no_rook(kubernetes).await?;
        }
        for &name in csi::drivers(options.rook) {
            let Some(driver) = kubernetes.get(Type::CsiDriver, name).await? else { continue };
            let is_own = annotation(&driver, NAMESPACE_ANNOTATION) == options.namespace;
            ensure!(is_own, Conflict::Driver(name.into()));
        }
        let csi = csi::Options {
            snapshots: kubernetes.serves(csi::SNAPSHOT_CRD).await?,
            group_snapshots: kubernetes.serves(csi::GROUP_SNAPSHOT_CRD).await?,
            ..options.csi.clone()
        };
        let has_prometheus = kubernetes.serves("servicemonitors.monitoring.coreos.com").await?
            && kubernetes.serves("prometheusrules.monitoring.coreos.com").await?;
        let mut unused = Vec::new();
        for name in ROOK_CONFIG_MAPS.into_iter().filter(|_| options.rook) {
            let found = kubernetes.get(Type::ConfigMap, name).await?.unwrap_or_default();
            let mut values = found["data"].as_object().into_iter().flat_map(|all| all.values());
            if values.any(|value| !text(value).trim().is_empty()) {
                let why = "Ceph's settings do not apply: use `nacre config set`";
                unused.push(format!("the ConfigMap {name}: {why}"));
            }
        }
        unused.extend(harmful_objects(kubernetes, options.rook && has_prometheus).await);
        let (all, mut bucket_types) = (kubernetes.within(""), Vec::new());
        for of in super::buckets::WATCHED {
            // Classes always exist, and a refused request for them would be noise in audit logs.
            let is_needed = match of.kind().as_str() {
                "StorageClass" => !bucket_types.is_empty(),
                kind => options.rook || !kind.starts_with("Ceph"),
            };
            bucket_types.extend((is_needed && all.can_list(of).await?).then_some(of));
        }
        Ok(Self { csi, has_prometheus, unused, bucket_types })
    }
}

/// These are only hints, so what cannot be listed is left out.
async fn harmful_objects(kubernetes: &Kubernetes, has_rook_monitors: bool) -> Vec<String> {
    let mut lines = Vec::new();
    let mut read_policy = |policy: &Value| {
        let rules =
            items(&policy["spec"]["ingress"]).iter().chain(items(&policy["spec"]["egress"]));
        let ports = Vec::from_iter(rules.flat_map(|rule| items(&rule["ports"])));
        let is_for_daemons =
            |port: &&&Value| (6500..8800).contains(&port["port"].as_u64().unwrap_or(0));
        let protocols =
            Vec::from_iter(ports.iter().filter(is_for_daemons).map(|port| &port["protocol"]));
        if !protocols.is_empty() && protocols.iter().all(|protocol| *protocol != "UDP") {
            let why =
                "it allows only TCP, but the daemons should have UDP and TCP on all their ports";
            lines.push(format!("the NetworkPolicy {}: {why}", name(policy)));
        }
    };
    let _ = kubernetes.list(Type::NetworkPolicy, "", &mut read_policy).await;
    let mut read_monitor = |monitor: &Value| {
        let app = text(&monitor["spec"]["selector"]["matchLabels"]["app"]);
        if ["rook-ceph-mgr", "rook-ceph-exporter"].contains(&app) {
            let why = "it selects nothing; set spec.monitoring.enabled";
            lines.push(format!("the ServiceMonitor {}: {why}", name(monitor)));
        }
    };
    if has_rook_monitors {
        let _ = kubernetes.list(Type::ServiceMonitor, "", &mut read_monitor).await;
    }
    lines
}

async fn check_no_rook(kubernetes: &Kubernetes) -> Result<()> {
    let definition = kubernetes.get(Type::CustomResourceDefinition, ROOK_CRD).await?;
    ensure!(
        definition.is_none_or(|found| label(&found, "app.kubernetes.io/part-of") == "nacre"),
        Conflict::Rook(format!("the CustomResourceDefinition {ROOK_CRD}"))
    );
    // `kubectl apply` may have replaced Rook's definitions with Nacre's.
    let (labels, mut found) = (format!("app=rook-ceph-mon,{MANAGED_BY_LABEL}!={MANAGER}"), false);
    kubernetes.list(Type::Deployment, &labels, &mut |_| found = true).await?;
    ensure!(!found, Conflict::Rook("a Deployment with the label app=rook-ceph-mon".into()));
    Ok(())
}
