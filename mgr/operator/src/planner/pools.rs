//! Creates and resizes pools. The operator never deletes one.

use std::collections::BTreeSet;
use std::time::Duration;

use super::services::{Outcome, failure, waiting};
use super::{Action, Planner, Pool, Storage};
use crate::render::csi::NODES_POOL;
use crate::resources::{FailureDomain, PoolSpec};

/// How long new pools wait for new OSDs, whose number decides how many PGs a pool gets.
const OSD_START_TIMEOUT: Duration = Duration::from_mins(5);

/// The name of an object store's pool.
pub fn store_pool(store: &str) -> String {
    format!("{store}-s3")
}

impl Planner<'_> {
    pub(super) fn plan_pool(&mut self, storage: &Storage, name: &str, spec: &PoolSpec) -> Outcome {
        let wanted = Pool { size: spec.replicated.size, failure_domain: spec.failure_domain };
        let (existing, own_rule) = (storage.pools.get(name), self.layout.pools.get(name));
        if self.claims(name) > 1 {
            return Err(failure(format!(
                "something else also uses the pool name {name}: use another name"
            )));
        } else if let Some(Err(reason)) = own_rule {
            return Err(failure(reason.clone()));
        } else if let Some(size) =
            self.layout.stretched_size.filter(|it| ![0, wanted.size].contains(it))
        {
            return Err(failure(format!(
                "the pool {name} is stretched over two zones: set its size to {size}"
            )));
        } else if existing == Some(&wanted) {
            return Ok(());
        } else if existing.is_some_and(|pool| pool.failure_domain != wanted.failure_domain) {
            return Err(failure(format!(
                "the pool {name} exists with another failure domain: match it, or use another name"
            )));
        } else if self.are_osds_starting() {
            return Err(waiting("waiting for the OSDs to start"));
        } else if let Some(wait) =
            self.layout.pools_wait_for.as_ref().filter(|_| own_rule.is_some())
        {
            return Err(waiting(format!("waiting {wait}")));
        }
        let (needed, (domain, found)) = (
            wanted.size,
            match (own_rule, wanted.failure_domain) {
                (Some(Ok((domain, found))), _) => (domain.as_str(), *found),
                (_, domain @ FailureDomain::Host) => ("host", self.domains(domain)),
                (_, domain @ FailureDomain::Osd) => ("osd", self.domains(domain)),
            },
        );
        if found < needed && existing.is_none_or(|pool| pool.size < needed) {
            let domains = match domain {
                "host" => "nodes with OSDs".into(),
                "osd" => "OSDs".into(),
                wider => format!("{wider}s with OSDs, by the nodes' labels"),
            };
            return Err(failure(format!(
                "the pool {name} needs {needed} {domains}, but there are {found}: add more, or \
                 lower replicated.size. With erasureCoded, that must be above codingChunks, so \
                 lower both"
            )));
        }
        self.act(Action::SetPool(name.into(), wanted));
        Err(waiting(format!("configuring the pool {name}")))
    }

    /// The CSI driver's own pool grows with the cluster.
    pub(super) fn plan_nodes_pool(&mut self, storage: &Storage) {
        let pool = Pool {
            size: self.layout.stretched_size.unwrap_or(self.domains(FailureDomain::Host).min(3)),
            failure_domain: FailureDomain::Host,
        };
        let size = storage.pools.get(NODES_POOL).map_or(0, |pool| pool.size);
        if pool.size > size && !self.are_osds_starting() {
            self.waits.push(format!("configuring the pool {NODES_POOL}"));
            self.act(Action::SetPool(NODES_POOL.into(), pool));
        }
    }

    /// How many resources want a pool of this name.
    fn claims(&self, pool: &str) -> usize {
        let desired = self.desired;
        let filesystems = desired.filesystems.iter().flat_map(|(name, resource)| {
            resource.spec.iter().flat_map(|spec| spec.pools(name)).map(|(pool, _)| pool)
        });
        let stores = desired.stores.keys().map(|store| store_pool(store));
        let all = filesystems.chain(stores).chain(desired.pools.keys().cloned());
        all.filter(|name| name == pool).count() + usize::from(pool == NODES_POOL)
    }

    fn domains(&self, domain: FailureDomain) -> u32 {
        let usable = self.seen.osds.iter().filter(|(id, _)| {
            self.osd_state(**id).is_some_and(|state| state.is_in && state.has_been_up)
        });
        let count = match domain {
            FailureDomain::Host => usable.map(|(_, osd)| &osd.node).collect::<BTreeSet<_>>().len(),
            FailureDomain::Osd => usable.count(),
        };
        count as u32
    }

    fn are_osds_starting(&self) -> bool {
        self.is_creating_osds()
            || self.seen.osds.iter().any(|(&id, osd)| {
                osd.age < OSD_START_TIMEOUT
                    && self.osd_state(id).is_some_and(|state| !state.has_been_up)
            })
    }
}
