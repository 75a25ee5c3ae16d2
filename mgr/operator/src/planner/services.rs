//! What runs on the monitors and OSDs: the other resources, the CSI driver and the add-ons.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Action, Planner, Progress, Resource, Storage, Workload, list, store_pool, wait_for_volumes,
};
use crate::render::csi::NODES_POOL;
use crate::resources::{FilesystemSpec, Kind, Phase};

/// Names the metadata servers that run while no `Filesystem` has any.
pub const RETAINED: &str = "retained";

/// Ready, or why not.
pub(super) type Outcome = Result<(), Progress>;

pub(super) fn waiting(message: impl Into<String>) -> Progress {
    Progress { phase: Phase::Progressing, message: message.into() }
}

pub(super) fn failure(message: String) -> Progress {
    Progress { phase: Phase::Failure, message }
}

impl Planner<'_> {
    pub(super) fn plan_add_ons(&mut self) {
        for (workload, is_enabled) in [
            (Workload::Csi, true),
            (Workload::Dashboard, self.spec.dashboard.enabled),
            (Workload::Monitoring, self.spec.monitoring.enabled),
            (Workload::Toolbox, self.spec.toolbox.enabled),
        ] {
            // The others need a credential from the monitors.
            if is_enabled && (self.seen.storage.is_some() || workload == Workload::Toolbox) {
                self.wanted.insert(workload);
            } else if !is_enabled && self.seen.workloads.contains_key(&workload) {
                self.act(Action::Delete(workload));
            }
        }
    }

    pub(super) fn plan_resources(&mut self) {
        let (desired, mut grants) = (self.desired, BTreeSet::from([NODES_POOL.to_owned()]));
        self.plan_each(Kind::BlockPool, &desired.pools, |this, storage, name, spec| {
            this.plan_pool(storage, name, spec)?;
            grant(storage, name, &mut grants)
        });
        self.plan_each(Kind::Filesystem, &desired.filesystems, |this, storage, name, spec| {
            this.plan_filesystem(storage, name, spec, &mut grants)
        });
        self.plan_each(Kind::ObjectStore, &desired.stores, |this, storage, name, spec| {
            let pool = this.plan_pool(storage, &store_pool(name), &spec.data_pool);
            let gateways = Workload::S3(name.into());
            if pool.is_err() && !this.seen.workloads.contains_key(&gateways) {
                return pool;
            }
            pool.and(this.run(gateways))
        });
        self.plan_each(Kind::ObjectStoreUser, &desired.users, |this, _, name, spec| {
            let store = spec.store.clone();
            if !this.state(&Workload::S3(store.clone())).has_started {
                return Err(waiting(format!("waiting for the object store {store}")));
            } else if this.seen.users.contains(name) {
                return Ok(());
            }
            this.act(Action::CreateUser { name: name.into(), store });
            Err(waiting("creating the account"))
        });
        let Some(storage) = &self.seen.storage else { return };
        self.plan_nodes_pool(storage);
        self.plan_retained_servers(storage);
        // Volumes can outlast the resource of their pool.
        grants.extend(
            storage.csi_pools.iter().filter(|pool| storage.pools.contains_key(*pool)).cloned(),
        );
        if grants != storage.csi_pools {
            self.act(Action::GrantCsi(grants));
        }
    }

    fn plan_each<S>(
        &mut self,
        kind: Kind,
        resources: &BTreeMap<String, Resource<S>>,
        mut reconcile: impl FnMut(&mut Self, &Storage, &str, &S) -> Outcome,
    ) {
        for (name, Resource { spec, is_deleting, volumes }) in resources {
            let dependents = is_deleting.then(|| self.dependents(kind, name, volumes));
            let outcome = match (spec, &self.seen.storage) {
                _ if dependents == Some(None) => Err(self.delete(kind, name)),
                (Err(reason), _) => Err(failure(reason.clone())),
                (Ok(_), None) => Err(waiting("waiting for the monitors: see the Cluster's status")),
                (Ok(spec), Some(storage)) => reconcile(self, storage, name, spec),
            };
            let progress = match dependents.flatten() {
                Some(message) => Progress { phase: Phase::Deleting, message },
                None => outcome
                    .err()
                    .unwrap_or(Progress { phase: Phase::Ready, message: String::new() }),
            };
            self.plan.resources.insert((kind, name.clone()), progress);
        }
    }

    fn plan_filesystem(
        &mut self,
        storage: &Storage,
        name: &str,
        spec: &FilesystemSpec,
        grants: &mut BTreeSet<String>,
    ) -> Outcome {
        let [(metadata_pool, metadata), (data_pool, data)] = spec.pools(name);
        let is_served = storage.filesystems.get(name);
        if is_served.is_some() && !storage.pools.contains_key(&data_pool) {
            return Err(failure(format!(
                "the file system {name} exists with another data pool: match its name in dataPools. \
                 To convert that pool, add erasureCoded to its own entry"
            )));
        }
        let pools = self
            .plan_pool(storage, &metadata_pool, &metadata)
            .and(self.plan_pool(storage, &data_pool, &data));
        let Some(is_served) = is_served else {
            pools?;
            self.act(Action::CreateFilesystem { name: name.into(), metadata_pool, data_pool });
            return Err(waiting("creating the file system"));
        };
        let [first, second] = servers(name).map(|server| self.run(server));
        pools?;
        grant(storage, &data_pool, grants).and(first).and(second)?;
        is_served.then_some(()).ok_or_else(|| waiting("waiting for an active metadata server"))
    }

    /// A file system outlasts its resource, and is a health error unless it is served. Any
    /// metadata server can serve it.
    fn plan_retained_servers(&mut self, storage: &Storage) {
        let resources = &self.desired.filesystems;
        if resources.contains_key(RETAINED) {
            return;
        }
        let is_server = |workload: &&Workload| matches!(workload, Workload::Mds(..));
        let is_replaced = self.wanted.iter().filter(is_server).any(|one| self.state(one).is_ready);
        let is_needed = !storage.filesystems.is_empty() && !is_replaced;
        let are_all_deleted = resources.values().all(|resource| resource.is_deleting);
        for server in servers(RETAINED) {
            let exists = self.seen.workloads.contains_key(&server);
            if is_needed && (exists || are_all_deleted) {
                self.wanted.insert(server);
            } else if exists {
                self.act(Action::Delete(server));
            }
        }
    }

    fn run(&mut self, workload: Workload) -> Outcome {
        let state = self.state(&workload);
        let wait = waiting(format!("waiting for {workload}"));
        self.wanted.insert(workload);
        (state.is_current && state.is_ready).then_some(()).ok_or(wait)
    }

    /// What the deletion of a resource waits for.
    fn dependents(&self, kind: Kind, name: &str, volumes: &[String]) -> Option<String> {
        let users = self.desired.users.iter().filter(|(_, user)| {
            kind == Kind::ObjectStore && user.spec.as_ref().is_ok_and(|spec| spec.store == name)
        });
        match list(users.map(|(name, _)| name)).as_str() {
            "" if kind == Kind::ObjectStore && !volumes.is_empty() => {
                Some(format!("waiting until these are deleted: {}", list(volumes)))
            }
            "" => (!volumes.is_empty()).then(|| wait_for_volumes(volumes)),
            users => Some(format!("waiting until these users are deleted: {users}")),
        }
    }

    fn delete(&mut self, kind: Kind, name: &str) -> Progress {
        let deleting = |message: &str| Progress { phase: Phase::Deleting, message: message.into() };
        let workloads = match kind {
            Kind::Filesystem => servers(name).into(),
            Kind::ObjectStore => vec![Workload::S3(name.into())],
            // Releasing it would leave a valid key behind.
            Kind::ObjectStoreUser if self.seen.users.contains(name) => {
                return match &self.desired.users[name].spec {
                    Err(reason) => deleting(reason),
                    Ok(spec) => {
                        self.act(Action::RemoveUser {
                            name: name.into(),
                            store: spec.store.clone(),
                        });
                        deleting("removing the account")
                    }
                };
            }
            _ => Vec::new(),
        };
        let running = workloads.into_iter().find(|each| self.seen.workloads.contains_key(each));
        self.act(running.map_or(Action::Release(kind, name.into()), Action::Delete));
        deleting("its data is kept")
    }
}

fn servers(filesystem: &str) -> [Workload; 2] {
    ['a', 'b'].map(|letter| Workload::Mds(filesystem.into(), letter))
}

fn grant(storage: &Storage, pool: &str, grants: &mut BTreeSet<String>) -> Outcome {
    grants.insert(pool.into());
    let wait = || waiting("granting the CSI driver access");
    storage.csi_pools.contains(pool).then_some(()).ok_or_else(wait)
}
