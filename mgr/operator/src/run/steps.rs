//! The steps of a round: the plan's actions, and the upkeep that needs no planning.

use anyhow::{Context as _, Result};
use nacre_admin::fs;
use serde_json::Value;

use super::api::{Type, name};
use super::custom::Custom;
use super::observe::EXEMPT_ANNOTATION;
use super::round::{ADMIN, Round};
use super::storage::Report;
use super::workloads::spec_of;
use crate::planner::{Action, Budgets, Observed, Workload};
use crate::render;
use crate::resources::Kind;

pub enum Step<'a> {
    Planned(&'a Action),
    /// A monitor has joined, and must never again start from an empty store.
    RemoveSeed(&'a str),
    UpdateCredential(String, &'a Report),
    /// The Secret of an S3 account, and the new URL of its store.
    UpdateEndpoint(String, String),
    /// The Secret of an S3 account, and its store.
    CheckKey(String, String),
    /// `noout` is recorded but not set, after an interrupted step or `nacre osd unset`.
    ForgetNoout,
    DeletePod(Value),
    /// A pool, and its new erasure profile.
    Convert(String, String),
    /// A pool, and its new algorithm or `none`.
    Compress(String, String),
}

impl Step<'_> {
    /// An imperative phrase.
    pub fn describe(&self) -> String {
        let action = match self {
            Step::RemoveSeed(name) => return format!("record that mon.{name} has joined"),
            Step::UpdateCredential(secret, _) => {
                return format!("update the credential in {secret}");
            }
            Step::UpdateEndpoint(secret, _) => return format!("update the endpoint in {secret}"),
            Step::CheckKey(secret, _) => return format!("check the key in {secret}"),
            Step::DeletePod(pod) => return format!("delete the abandoned pod {}", name(pod)),
            Step::Convert(pool, to) => return format!("set the erasure profile of {pool} to {to}"),
            Step::Compress(pool, to) => return format!("set the compression of {pool} to {to}"),
            Step::ForgetNoout => return "record that noout is not set".into(),
            Step::Planned(action) => action,
        };
        match action {
            Action::Bootstrap(_) => "create the cluster's CA and first credentials".into(),
            Action::AddMon { name, node } => format!("add mon.{name} on {node}"),
            Action::RemoveMon(name) => format!("remove mon.{name}"),
            Action::CreateOsd { node, disk } => format!("create an OSD on {disk} of {node}"),
            Action::AdoptOsd { id, node, disk, .. } => {
                format!("adopt osd.{id} on {disk} of {node}")
            }
            Action::RecordCopies { id, .. } => {
                format!("record which nodes have a copy of osd.{id}")
            }
            Action::MarkOut(id) => format!("mark osd.{id} out"),
            Action::RemoveOsd { id, .. } => format!("remove osd.{id}"),
            Action::Apply(workload) => format!("deploy {workload}"),
            Action::RestartOsd(id) => format!("restart osd.{id}"),
            Action::Delete(workload) => format!("delete {workload}"),
            Action::SetBudgets(Budgets { monitors, osds, exempt_node }) => {
                let exempt = exempt_node.as_deref().unwrap_or("none");
                format!(
                    "set the disruption budgets (monitors {monitors}, OSDs {osds}, exempt node {exempt})"
                )
            }
            Action::SetMaintenance(true) => "set noout for a drain".into(),
            Action::SetMaintenance(false) => "restore noout after a drain".into(),
            Action::SetPool(name, pool) => {
                format!("set up the pool {name} with size {}", pool.size)
            }
            Action::CreateFilesystem { name, .. } => format!("create the file system {name}"),
            Action::GrantCsi(_) => "give the CSI driver access to its pools".into(),
            Action::CreateUser { name, .. } => format!("create the S3 account {name}"),
            Action::RemoveUser { name, .. } => format!(
                "revoke the keys of the S3 account {name}, and remove it unless it has buckets"
            ),
            Action::Release(kind, name) => format!("release the {kind:?} {name}"),
            Action::DestroyData => "erase the cluster's disks and data directories".into(),
            Action::Forget => "delete the cluster's credentials".into(),
            Action::ReleaseCluster => "release the Cluster".into(),
        }
    }

    /// Nothing may delay the budgets. Steps for S3 accounts wait while PGs are inactive.
    fn order(&self) -> u8 {
        match self {
            Step::Planned(Action::SetBudgets(_)) => 0,
            Step::Planned(Action::CreateUser { .. } | Action::RemoveUser { .. })
            | Step::CheckKey(..) => 2,
            _ => 1,
        }
    }
}

impl Round<'_> {
    pub fn steps<'a>(
        &self,
        actions: &'a [Action],
        observed: &'a Observed,
        report: Option<&'a Report>,
    ) -> Result<Vec<Step<'a>>> {
        let mut steps: Vec<_> = self.abandoned_pods()?.into_iter().map(Step::DeletePod).collect();
        if let Some((report, storage)) = report.zip(observed.storage.as_ref()) {
            for (name, monitor) in &observed.monitors {
                if !monitor.has_joined && storage.monitors.get(name) == Some(&true) {
                    steps.push(Step::RemoveSeed(name));
                }
            }
            for secret in self.outdated_credentials(report) {
                steps.push(Step::UpdateCredential(secret, report));
            }
            steps
                .extend((storage.in_maintenance && !report.has_noout).then_some(Step::ForgetNoout));
            steps
                .extend(self.unchecked_keys().map(|(secret, store)| Step::CheckKey(secret, store)));
        }
        steps.extend(
            self.outdated_endpoints().map(|(secret, url)| Step::UpdateEndpoint(secret, url)),
        );
        let is_under_way = |action: &Action| {
            *action == Action::DestroyData
                && self.destroying_agents().is_ok_and(|agents| self.objects.is_current(&agents))
        };
        steps.extend(actions.iter().filter(|action| !is_under_way(action)).map(Step::Planned));
        steps.sort_by_key(Step::order);
        Ok(steps)
    }

    /// The resource whose status shows a failure of `step`, unless that is the `Cluster`.
    pub fn subject(&self, step: &Step<'_>) -> Option<(Kind, String)> {
        if let Step::Convert(pool, _) | Step::Compress(pool, _) = step {
            return self.pool_owner(pool).map(|(kind, name)| (kind, name.clone()));
        }
        let Step::Planned(action) = step else { return None };
        let (kind, name) = match action {
            Action::SetPool(pool, _) => self.pool_owner(pool)?,
            Action::CreateFilesystem { name, .. } | Action::Apply(Workload::Mds(name, _)) => {
                (Kind::Filesystem, self.desired.filesystems.get_key_value(name)?.0)
            }
            Action::Apply(Workload::S3(name)) => (Kind::ObjectStore, name),
            Action::CreateUser { name, .. } | Action::RemoveUser { name, .. } => {
                (Kind::ObjectStoreUser, name)
            }
            Action::Release(kind, name) => (*kind, name),
            _ => return None,
        };
        Some((kind, name.clone()))
    }

    pub async fn execute(
        &mut self,
        step: &Step<'_>,
        resources: &[Custom],
        seen: &Observed,
    ) -> Result<()> {
        let action = match step {
            Step::RemoveSeed(name) => return self.remove_seed(name).await,
            Step::UpdateCredential(secret, report) => {
                return self.update_credential(secret, report).await;
            }
            Step::UpdateEndpoint(secret, url) => return self.update_endpoint(secret, url).await,
            Step::CheckKey(secret, store) => return self.check_key(secret, store).await,
            Step::DeletePod(pod) => return self.objects.kubernetes.delete(Type::Pod, pod).await,
            Step::Convert(pool, profile) => return self.convert(pool, profile).await,
            Step::Compress(pool, algorithm) => return self.compress(pool, algorithm).await,
            Step::ForgetNoout => return self.record_noout(None).await,
            Step::Planned(action) => action,
        };
        match action {
            Action::Bootstrap(nodes) => self.bootstrap(nodes).await,
            Action::AddMon { name, node } => self.add_monitor(name, node).await,
            Action::RemoveMon(name) => self.remove_monitor(name).await,
            Action::CreateOsd { node, disk } => self.create_osd(node, disk, seen).await,
            Action::AdoptOsd { id, uuid, node, disk } => {
                self.place_osd(*id, uuid, node, disk, None).await
            }
            Action::RecordCopies { id, nodes } => self.record_copies(*id, nodes).await,
            Action::MarkOut(id) => self.mark_out(*id).await,
            Action::RemoveOsd { id, uuid } => self.remove_osd(*id, uuid).await,
            Action::Apply(workload) => self.apply(workload).await,
            Action::RestartOsd(id) => self.restart_osd(*id).await,
            Action::Delete(workload) => self.delete(workload).await,
            Action::SetBudgets(budgets) => self.set_budgets(budgets).await,
            Action::SetMaintenance(true) => self.begin_maintenance().await,
            Action::SetMaintenance(false) => self.end_maintenance().await,
            Action::SetPool(name, pool) => self.set_pool(name, *pool, resources).await,
            Action::CreateFilesystem { name, metadata_pool, data_pool } => {
                let [metadata_pool, data_pool] =
                    [metadata_pool, data_pool].map(|pool| Some(pool.clone()));
                let create = fs::Create { name: name.clone(), metadata_pool, data_pool };
                Ok(self.cluster()?.ask(&create).await.map(drop)?)
            }
            Action::GrantCsi(pools) => self.grant_csi(pools).await,
            Action::CreateUser { name, store } => {
                self.create_user(find(resources, Kind::ObjectStoreUser, name)?, store).await
            }
            Action::RemoveUser { name, store } => self.remove_user(name, store).await,
            Action::Release(kind, name) => {
                // An account outlasts a Secret that was deleted together with its resource.
                if *kind == Kind::ObjectStoreUser
                    && self.admin_secret().is_ok()
                    && let Ok(user) = spec_of(&self.desired.users, name)
                {
                    self.remove_user(name, &user.store).await?;
                }
                // The monitors of a cluster that is being deleted will not reply again.
                if *kind == Kind::BlockPool && (self.connected.is_some() || !self.is_stopping) {
                    self.end_peering(name).await?;
                }
                find(resources, *kind, name)?.set_finalizer(self.objects, false).await
            }
            Action::DestroyData => {
                let agents = self.destroying_agents()?;
                self.objects.apply(agents).await
            }
            Action::Forget => {
                self.delete_all(Type::PersistentVolumeClaim).await?;
                self.delete_all(Type::Service).await?;
                self.delete_all(Type::Secret).await
            }
            Action::ReleaseCluster => {
                self.delete_all(Type::PodDisruptionBudget).await?;
                let found = resources.iter().find(|one| one.kind == Kind::Cluster);
                found.context("it does not exist")?.set_finalizer(self.objects, false).await
            }
        }
    }

    async fn set_budgets(&mut self, budgets: &Budgets) -> Result<()> {
        let exempt = budgets.exempt_node.as_deref();
        let mut osds = render::osd_budget(&self.context, exempt, budgets.osds);
        osds["metadata"]["annotations"][EXEMPT_ANNOTATION] = exempt.unwrap_or_default().into();
        // The limits are observed themselves, so an edited budget is restored despite its hash.
        self.objects.overwrite(osds).await?;
        self.objects.overwrite(render::mon_budget(&self.context, budgets.monitors)).await
    }

    /// The administrator's Secret goes last.
    async fn delete_all(&mut self, of: Type) -> Result<()> {
        let mut names: Vec<String> =
            self.objects.all(of).map(|object| name(&object).into()).collect();
        names.sort_by_key(|name| *name == self.context.name(ADMIN));
        for name in names {
            self.objects.delete(of, &name).await?;
        }
        Ok(())
    }
}

fn find<'a>(resources: &'a [Custom], kind: Kind, name: &str) -> Result<&'a Custom> {
    resources.iter().find(|one| one.kind == kind && one.name() == name).context("it does not exist")
}
