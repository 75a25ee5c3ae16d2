//! Claims, zones and placement by daemon type: these sections of a `Cluster`, and what they imply.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::scheduling::{Raw, Scheduling, check_as};
use super::spec::{Cluster, Placement};
use super::validate::{NAME_PATTERN, NAME_RULE, matches, require};
use super::{ClusterSpec, Invalid, Resources};

pub(crate) const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
const SET_CLAIMS_MAX: u32 = 1000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct External {
    /// Run only the CSI driver, for a cluster outside Kubernetes. It cannot be changed.
    pub enable: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Stretch {
    /// The label that names a node's zone. Default: `topology.kubernetes.io/zone`.
    pub failure_domain_label: Option<String>,
    /// Two zones that each store half of every pool's replicas, and an arbiter.
    pub zones: Vec<Zone>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Zone {
    /// The value of the label.
    pub name: String,
    /// Whether it has one monitor and no OSDs. Only for `stretchCluster`.
    pub arbiter: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct DeviceSet {
    /// Start of the names of its claims.
    pub name: String,
    /// Number of OSDs. Lowering it removes none.
    pub count: u32,
    /// Whether the volumes can be attached to other nodes, so that an OSD leaves a lost node.
    pub portable: bool,
    /// Further affinities, tolerations and spread constraints of its pods.
    pub placement: Scheduling,
    /// Further ones that hold only until a claim is bound.
    pub prepare_placement: Scheduling,
    /// CPU and memory of each OSD, in place of `resources.osd`.
    pub resources: Option<Resources>,
    /// One claim, with `volumeMode: Block`. A larger request grows the existing claims.
    pub volume_claim_templates: Vec<Raw>,
}

fn check_claim(path: &str, template: &Raw, mode: &str) -> Result<(), Invalid> {
    let mut claim = json!(template);
    check_as::<PersistentVolumeClaim>(path, &claim)?;
    let class = claim["metadata"]["annotations"]["crushDeviceClass"].take();
    require(class.is_null(), path, "set a class with `nacre crush set-device-class`")?;
    let (spec, rule) = (&claim["spec"], format!("set spec.volumeMode to {mode}"));
    require(spec["volumeMode"].as_str().unwrap_or("Filesystem") == mode, path, &rule)?;
    let size = spec["resources"]["requests"]["storage"].as_str().and_then(quantity);
    require(size.is_some(), path, "set spec.resources.requests.storage, such as 100Gi")?;
    let is_new = ["volumeName", "dataSource", "dataSourceRef"].iter().all(|it| spec[it].is_null());
    require(is_new, path, "each daemon needs its own blank volume; name no volume or source")
}

/// The value of a Kubernetes quantity such as `10Gi` or `2G`.
pub(crate) fn quantity(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let (base, letter) = unit.strip_suffix('i').map_or((1000_f64, unit), |letter| (1024.0, letter));
    let letters = ["", if unit == "k" { "k" } else { "K" }, "M", "G", "T", "P", "E"];
    let power = letters.iter().position(|known| *known == letter).filter(|_| unit != "i")?;
    let value = number.parse::<f64>().ok()? * base.powi(power as i32);
    (0.0..1e19).contains(&value).then_some(value.ceil() as u64)
}

impl Cluster {
    pub fn sets(&self) -> &[DeviceSet] {
        &self.storage.storage_class_device_sets
    }

    pub fn zone_label(&self) -> &str {
        let stretch = self.mon.stretch_cluster.as_ref();
        let label = stretch.and_then(|it| it.failure_domain_label.as_deref());
        label.or(self.mon.failure_domain_label.as_deref()).unwrap_or(ZONE_LABEL)
    }

    pub fn arbiter(&self) -> Option<&str> {
        let zones = &self.mon.stretch_cluster.as_ref()?.zones;
        zones.iter().find(|zone| zone.arbiter).map(|zone| zone.name.as_str())
    }

    /// The most monitors in each zone. Empty if the spec names no zones.
    pub fn monitor_quotas(&self, count: u32) -> BTreeMap<String, u32> {
        let quota = |zone: &Zone| match &self.mon.stretch_cluster {
            Some(_) => {
                if zone.arbiter {
                    1
                } else {
                    count / 2
                }
            }
            None => count.div_ceil(self.mon.zones.len() as u32),
        };
        let zones = self.mon.stretch_cluster.as_ref().map_or(&self.mon.zones, |it| &it.zones);
        zones.iter().map(|zone| (zone.name.clone(), quota(zone))).collect()
    }

    /// The rules for a monitor in `zone`.
    pub fn for_monitor(&self, zone: Option<&str>) -> Scheduling {
        let Placement { all, mon, arbiter, .. } = &self.placement;
        let is_arbiter =
            zone.is_some() && zone == self.arbiter() && *arbiter != Scheduling::default();
        if is_arbiter { arbiter.over(all) } else { mon.over(all) }
    }

    pub fn for_osd(&self) -> Scheduling {
        self.placement.osd.and(&self.placement.all)
    }

    /// The rules for the agents, which run wherever a monitor or an OSD may.
    pub fn for_agent(&self) -> Scheduling {
        let kinds = [self.for_monitor(None), self.for_monitor(self.arbiter()), self.for_osd()];
        let terms: Option<Vec<_>> = kinds.iter().map(Scheduling::terms).collect();
        let required = |terms: Vec<Vec<Value>>| {
            let terms = json!({"nodeSelectorTerms": terms.concat()});
            Raw([(super::scheduling::REQUIRED.into(), terms)].into_iter().collect())
        };
        let mut agent = Scheduling { node_affinity: terms.map(required), ..Scheduling::default() };
        let all = kinds.iter().chain(self.sets().iter().map(|set| &set.placement));
        for toleration in all.flat_map(|kind| &kind.tolerations) {
            if !agent.tolerations.contains(toleration) {
                agent.tolerations.push(toleration.clone());
            }
        }
        agent
    }

    /// `spec` is its own view. Returns the fields that have no effect.
    pub(super) fn validate_layout(&self, spec: &ClusterSpec) -> Result<Vec<String>, Invalid> {
        let Placement { all, mon, osd, arbiter, .. } = &self.placement;
        let mut ignored = Vec::new();
        let on_claims = self.mon.volume_claim_template.is_some();
        let has_node_disks = spec.storage != Default::default();
        for (name, rules, is_scheduled) in [
            ("all", all, on_claims && !has_node_disks),
            ("mon", mon, on_claims),
            ("arbiter", arbiter, on_claims),
            ("osd", osd, !self.sets().is_empty()),
        ] {
            let path = format!("spec.placement.{name}");
            rules.validate(&path)?;
            if rules.has_pod_rules() && !is_scheduled {
                let why = "a monitor or OSD without a claim stays with its node, so rules about other pods do not apply to it";
                ignored.push(format!("{path}: {why}"));
            }
        }
        if let Some(template) = &self.mon.volume_claim_template {
            let path = "spec.mon.volumeClaimTemplate";
            check_claim(path, template, "Filesystem")?;
            let rule =
                "a monitor that moves needs a Service's address; turn network.hostNetwork off";
            require(!spec.network.host_network, path, rule)?;
        }
        for (at, endpoint) in self.allowed_topic_endpoints.iter().enumerate() {
            require(
                matches(r"^https?://([a-z0-9.-]+|\[[0-9a-f:]+\])(:\d+)?$", endpoint),
                &format!("spec.allowedTopicEndpoints[{at}]"),
                "write http://HOST:PORT or https://HOST, in lower case and without a path",
            )?;
        }
        let stores = has_node_disks || !self.sets().is_empty();
        require(
            !(self.external.enable && stores),
            "spec.storage",
            "an external cluster has its own disks",
        )?;
        self.validate_zones(spec.mon.count)?;
        self.validate_sets().map(|()| ignored)
    }

    fn validate_zones(&self, count: u32) -> Result<(), Invalid> {
        let arbiters = |zones: &[Zone]| zones.iter().filter(|zone| zone.arbiter).count();
        let names = self.monitor_quotas(count);
        let is_named = |zones: &[Zone]| names.len() == zones.len() && !names.contains_key("");
        let Some(Stretch { zones, .. }) = &self.mon.stretch_cluster else {
            let holds = is_named(&self.mon.zones) && arbiters(&self.mon.zones) == 0;
            return require(holds, "spec.mon.zones", "name each zone once, and no arbiter");
        };
        require(
            zones.len() == 3 && is_named(zones) && arbiters(zones) == 1 && count >= 3,
            "spec.mon.stretchCluster",
            "list three zones, of which one is the arbiter, and use 3, 5 or 7 monitors",
        )?;
        require(
            self.mon.zones.is_empty(),
            "spec.mon.zones",
            "stretchCluster has the zones; remove these",
        )
    }

    fn validate_sets(&self) -> Result<(), Invalid> {
        let mut names = BTreeSet::new();
        for (at, set) in self.sets().iter().enumerate() {
            let path = |field: &str| format!("spec.storage.storageClassDeviceSets[{at}].{field}");
            require(matches(NAME_PATTERN, &set.name), &path("name"), NAME_RULE)?;
            require(names.insert(&set.name), &path("name"), "another set has this name")?;
            require(set.count <= SET_CLAIMS_MAX, &path("count"), "use at most 1000")?;
            set.placement.validate(&path("placement"))?;
            set.prepare_placement.validate(&path("preparePlacement"))?;
            super::validate::resources(&path("resources"), set.resources.as_ref())?;
            let path = path("volumeClaimTemplates");
            let [template] = &set.volume_claim_templates[..] else {
                return Err(Invalid::at(
                    &path,
                    "an OSD keeps everything on one disk; list one claim",
                ));
            };
            check_claim(&path, template, "Block")?;
        }
        Ok(())
    }
}
