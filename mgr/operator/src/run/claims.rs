//! Monitors and OSDs on volume claims.
//!
//! Kubernetes places their pods, and the operator records where. To the planner, each claim looks
//! like a disk or a data directory of that node. A claim has its OSD's UUID from its creation on, so
//! that no interruption gives it two OSDs.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, anyhow, bail};
use nacre_admin::osd;
use serde_json::{Value, json};

use super::api::{Type, annotation, is_deleting, label, name, text};
use super::osds::UUID_PREFIX;
use super::round::Round;
use super::secrets::{random_hex, random_uuid};
use crate::planner::{Observed, Storage, Workload};
use crate::render::claims::APART_LABEL;
use crate::render::{
    self, COMPONENT_LABEL, DAEMON_LABEL, NODE_ANNOTATION, NODE_LABEL, UUID_ANNOTATION,
};
use crate::report::{Disk, DiskState};
use crate::resources::layout::{DeviceSet, quantity};

/// On a daemon's Secret and Deployment: the name of its claim.
pub const CLAIM_ANNOTATION: &str = "nacre.io/claim";
/// On the same of a monitor: the zone that it stays in.
pub const ZONE_ANNOTATION: &str = "nacre.io/zone";
/// On a claim whose OSD has been up. It never gets another.
const USED_ANNOTATION: &str = "nacre.io/used";
/// On the same: its capacity at that time.
const FIRST_SIZE_ANNOTATION: &str = "nacre.io/first-size";
const INDEX_LABEL: &str = "nacre.io/index";
const CLAIM: Type = Type::PersistentVolumeClaim;

fn request(claim: &Value) -> &Value {
    &claim["spec"]["resources"]["requests"]["storage"]
}

fn capacity(claim: &Value) -> &str {
    text(&claim["status"]["capacity"]["storage"])
}

fn is_apart(claim: &Value) -> bool {
    label(claim, APART_LABEL) == "true"
}

impl Round<'_> {
    pub fn claim_of(&self, daemon: &Workload) -> Option<String> {
        let placed = self.placement(daemon).ok()?;
        Some(annotation(&placed, CLAIM_ANNOTATION).to_owned()).filter(|claim| !claim.is_empty())
    }

    /// A claim counts as present unless a complete list lacks it.
    pub fn may_exist(&self, claim: &str) -> bool {
        self.objects.get(CLAIM, claim).is_some() || !self.objects.is_complete(CLAIM)
    }

    /// Puts each claim into the report of its daemon's node, in place of what the agents see of it.
    pub fn add_claims_to(&self, seen: &mut Observed) {
        for (monitor, placed) in &seen.monitors {
            if self.claim_of(&Workload::Mon(monitor.clone())).is_some_and(|it| self.may_exist(&it))
                && let Some(report) =
                    seen.nodes.get_mut(&placed.node).and_then(|it| it.report.as_mut())
            {
                report.data_dir.monitors.push(monitor.clone());
            }
        }
        for (&id, osd) in &seen.osds {
            let Some(claim) = self.claim_of(&Workload::Osd(id)) else { continue };
            let object = self.objects.get(CLAIM, &claim).unwrap_or_default();
            for report in seen.nodes.values_mut().filter_map(|node| node.report.as_mut()) {
                report.disks.retain(
                    |it| !matches!(&it.state, DiskState::Osd { uuid, .. } if *uuid == osd.uuid),
                );
                if report.node == osd.node && self.may_exist(&claim) {
                    let (fsid, uuid) = (seen.fsid.clone().unwrap_or_default(), osd.uuid.clone());
                    report.disks.push(Disk {
                        id: osd.disk.clone(),
                        path: format!("pvc/{claim}"),
                        links: Vec::new(),
                        size_bytes: quantity(capacity(&object)).unwrap_or(0),
                        state: DiskState::Osd { fsid, id, uuid, ready: true },
                    });
                }
            }
        }
    }

    fn set_of(&self, claim: &Value) -> Option<&DeviceSet> {
        self.spec.sets().iter().find(|set| set.name == label(claim, DAEMON_LABEL))
    }

    /// Changes a rendered monitor or OSD as its claim, or else the spec's placement, requires.
    pub fn place(&self, workload: &Workload, placed: &Value, daemon: &mut Value) {
        let layout = self.spec;
        let zone = Some(annotation(placed, ZONE_ANNOTATION)).filter(|zone| !zone.is_empty());
        let is_monitor = matches!(workload, Workload::Mon(_));
        let Some(claim) = self.claim_of(workload) else {
            let rules = if is_monitor { layout.for_monitor(zone) } else { layout.for_osd() };
            return render::scheduling::add(daemon, json!({"tolerations": rules.tolerations}));
        };
        let annotations = &mut daemon["metadata"]["annotations"];
        // A move must not change the Deployment.
        annotations[NODE_ANNOTATION] = "".into();
        (annotations[CLAIM_ANNOTATION], annotations[ZONE_ANNOTATION]) =
            (json!(claim), json!(zone.unwrap_or_default()));
        if is_monitor {
            return render::claims::move_monitor(&self.context, layout, daemon, &claim, zone);
        }
        let (object, unlisted) = (self.objects.get(CLAIM, &claim), DeviceSet::default());
        let is_bound = object.as_ref().is_none_or(|it| !text(&it["spec"]["volumeName"]).is_empty());
        let object = object.unwrap_or_default();
        let set = self.set_of(&object).unwrap_or(&unlisted);
        render::claims::move_osd(&self.context, layout, daemon, (&claim, is_bound), set);
        if is_apart(&object) {
            render::claims::keep_apart(daemon);
        }
        // An OSD uses a grown disk from its next start.
        if !["", capacity(&object)].contains(&annotation(&object, FIRST_SIZE_ANNOTATION)) {
            daemon["spec"]["template"]["metadata"]["annotations"]["nacre.io/size"] =
                capacity(&object).into();
        }
    }

    /// The node of an OSD on a claim. It should restart there, because a move also moves data.
    pub fn usual_node(&self, workload: &Workload) -> Option<String> {
        self.claim_of(workload).filter(|_| matches!(workload, Workload::Osd(_)))?;
        let node = annotation(&self.placement(workload).ok()?, NODE_ANNOTATION).to_owned();
        (!node.is_empty()).then_some(node)
    }

    /// Creates the claim of a monitor that is about to create its store.
    pub async fn create_monitor_claim(&mut self, monitor: &str) -> Result<()> {
        let claim = self.claim_of(&Workload::Mon(monitor.into())).filter(|it| !self.may_exist(it));
        let Some(claim) = claim else { return Ok(()) };
        let template = self.spec.mon.volume_claim_template.as_ref();
        let template = template.context("spec.mon.volumeClaimTemplate is missing")?;
        let mut metadata = self.context.metadata(&claim, "mon");
        metadata["labels"] = self.context.daemon_labels("mon", monitor);
        self.objects.create(CLAIM, &render::claims::claim(template, metadata)).await
    }

    /// The sets and positions that have no claim.
    fn vacancies(&self) -> Vec<(DeviceSet, u32)> {
        let place =
            |claim: Value| [DAEMON_LABEL, INDEX_LABEL].map(|key| label(&claim, key).to_owned());
        let taken: BTreeSet<_> = self.of_component(CLAIM, "osd").map(place).collect();
        let all = self.spec.sets().iter().flat_map(|set| (0..set.count).map(move |at| (set, at)));
        let free = all.filter(|(set, at)| !taken.contains(&[set.name.clone(), at.to_string()]));
        free.filter(|_| !self.desired.is_deleting).map(|(set, at)| (set.clone(), at)).collect()
    }

    /// Whether a new OSD of `set` can have a node of its own. It then never joins another such OSD,
    /// which after a drain would leave the pools a host short for good.
    fn has_node_for(&self, set: &DeviceSet) -> bool {
        let (layout, placement) = (self.spec, &self.context.spec.placement);
        let rules = set.placement.and(&layout.for_osd());
        let nodes = self.labels.iter().filter(|(node, labels)| {
            placement.node_selector.iter().all(|(key, value)| labels[key] == **value)
                && labels["kubernetes.io/os"] == "linux"
                && self.nodes.allows(placement, &rules, node, labels)
                && self.has_site(node)
        });
        set.portable && self.of_component(CLAIM, "osd").filter(is_apart).count() < nodes.count()
    }

    /// The claims that no OSD's Secret or Deployment names.
    fn claims_without_osd(&self, seen: &Observed) -> Vec<Value> {
        let named: BTreeSet<_> =
            seen.osds.keys().filter_map(|&id| self.claim_of(&Workload::Osd(id))).collect();
        let claims = self.of_component(CLAIM, "osd");
        claims.filter(|claim| !named.contains(name(claim)) && !is_deleting(claim)).collect()
    }

    pub fn are_claims_pending(&self, seen: &Observed) -> bool {
        let is_new = |claim: &Value| annotation(claim, USED_ANNOTATION).is_empty();
        !self.vacancies().is_empty() || self.claims_without_osd(seen).iter().any(is_new)
    }

    /// Creates and grows the claims of the device sets, and gives each its OSD.
    pub async fn reconcile_claims(&mut self, seen: &Observed, storage: &Storage) -> Result<()> {
        if !self.spec.sets().is_empty() && !self.objects.is_complete(CLAIM) {
            bail!(
                "cannot list PersistentVolumeClaims: apply common.yaml again, or run `helm upgrade`"
            );
        }
        // An OSD that has never been up goes with its claim. Its id must be free before the next.
        for (&id, osd) in storage.osds.iter().filter(|(_, osd)| !osd.has_been_up) {
            let is_placed = seen.osds.get(&id).is_some_and(|it| it.uuid == osd.uuid);
            if is_placed && self.claim_of(&Workload::Osd(id)).is_some_and(|it| !self.may_exist(&it))
            {
                tracing::info!("action: remove osd.{id}, whose claim is gone");
                return self.remove_osd(id, &osd.uuid).await;
            }
        }
        for (set, index) in self.vacancies() {
            // A replacement must not have the name that a former OSD's pod still asks for.
            let name = format!("{}-data-{index}-{}", set.name, random_hex(3)?);
            let mut metadata = self.context.metadata(&name, "osd");
            metadata["labels"] = self.context.daemon_labels("osd", &set.name);
            metadata["labels"][INDEX_LABEL] = index.to_string().into();
            metadata["labels"][APART_LABEL] = self.has_node_for(&set).to_string().into();
            metadata["annotations"][UUID_ANNOTATION] = random_uuid(UUID_PREFIX)?.into();
            self.objects
                .create(CLAIM, &render::claims::claim(&set.volume_claim_templates[0], metadata))
                .await?;
            tracing::info!("action: create the claim {name}");
        }
        let osds: BTreeMap<_, _> =
            storage.osds.iter().map(|(&id, osd)| (&*osd.uuid, (id, osd))).collect();
        let mut outcome = Ok(());
        for claim in self.claims_without_osd(seen) {
            outcome = outcome.and(
                self.create_claim_osd(
                    &claim,
                    osds.get(annotation(&claim, UUID_ANNOTATION)).map(|it| it.0),
                )
                .await,
            );
        }
        let claims = self.of_component(CLAIM, "osd").chain(self.of_component(CLAIM, "mon"));
        for claim in Vec::from_iter(claims) {
            let is_monitor = label(&claim, COMPONENT_LABEL) == "mon";
            let has_been_up =
                osds.get(annotation(&claim, UUID_ANNOTATION)).is_some_and(|it| it.1.has_been_up);
            let template = match is_monitor {
                true => self.spec.mon.volume_claim_template.as_ref(),
                false => self.set_of(&claim).map(|set| &set.volume_claim_templates[0]),
            };
            let wanted = template.map(|template| request(&json!(template)).clone());
            let is_larger = |size: &Value| quantity(text(size)) > quantity(text(request(&claim)));
            if capacity(&claim).is_empty() {
                let class = &claim["spec"]["storageClassName"];
                outcome = outcome.and(Err(anyhow!(
                    "waiting for a volume of the class {class} for the claim {}",
                    name(&claim)
                )));
            }
            let patch = match wanted.filter(is_larger) {
                _ if capacity(&claim).is_empty() || !(is_monitor || has_been_up) => continue,
                _ if !is_monitor && annotation(&claim, USED_ANNOTATION).is_empty() => {
                    json!({"metadata": {"annotations": {USED_ANNOTATION: "true", FIRST_SIZE_ANNOTATION: capacity(&claim)}}})
                }
                Some(size) => json!({"spec": {"resources": {"requests": {"storage": size}}}}),
                None => continue,
            };
            let merged = self.objects.merge(CLAIM, &claim, patch).await;
            outcome = outcome
                .and(merged.with_context(|| format!("cannot change the claim {}", name(&claim))));
        }
        outcome
    }

    async fn create_claim_osd(&mut self, claim: &Value, known: Option<u32>) -> Result<()> {
        let (uuid, claim_name) = (annotation(claim, UUID_ANNOTATION), name(claim));
        let id = match known {
            Some(id) => id,
            None if annotation(claim, USED_ANNOTATION).is_empty() => {
                self.cluster()?.ask(&osd::New { uuid: uuid.into(), id: None }).await?.osdid
            }
            None => bail!(
                "the claim {claim_name} has an OSD that was removed, or is of another cluster: \
                 if its data is not needed, delete the claim"
            ),
        };
        self.place_osd(id, uuid, "", "claim", Some(claim_name)).await?;
        tracing::info!("action: create osd.{id} on the claim {claim_name}");
        Ok(())
    }

    /// Records the node that Kubernetes has chosen for each daemon on a claim.
    pub async fn follow_claims(&mut self) -> Result<()> {
        for pod in self.nodes.daemons()? {
            let (secret, node) = (self.context.name(text(&pod["workload"])), text(&pod["node"]));
            let has_claim = |it: Value| !annotation(&it, CLAIM_ANNOTATION).is_empty();
            if pod["isLeaving"] == true
                || node.is_empty()
                || !self.objects.get(Type::Secret, &secret).is_some_and(has_claim)
            {
                continue;
            }
            self.mark(&secret, NODE_ANNOTATION, node).await?;
            // The disruption budget exempts the OSDs of a drained node by this label.
            if pod["nodeLabel"].is_null() {
                let patch = json!({"metadata": {"labels": {NODE_LABEL: render::node_label(node)}}});
                self.objects.kubernetes.merge(Type::Pod, &pod, patch).await?;
            }
        }
        Ok(())
    }
}
