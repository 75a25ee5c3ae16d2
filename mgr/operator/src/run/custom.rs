//! The custom resources: which of them count, what they ask for, and their finalizers.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use anyhow::Result;
use nacre_maps::ErasureProfile;
use serde_json::{Value, json};

use super::api::{Type, is_deleting, items, name, text};
use super::last_spec;
use super::objects::Objects;
use crate::planner::{Desired, Resource, store_pool};
use crate::resources::reach::Reach;
use crate::resources::scheduling::Scheduling;
use crate::resources::{
    Api, ClusterSpec, Endpoints, FailureDomain, Invalid, Kind, Mirroring, ObjectStoreSpec,
    ObjectStoreUserSpec, PoolSpec, Spec, Tuning, parse_whole, rook,
};

const FINALIZER: &str = "nacre.io/operator";

/// A custom resource.
pub struct Custom {
    pub api: Api,
    pub kind: Kind,
    pub object: Value,
    /// Rook's fields that have no effect.
    pub ignored: Vec<String>,
    /// The profile of its data pool.
    pub erasure: Option<ErasureProfile>,
    pub mirroring: Option<Mirroring>,
    pub is_encrypted: Option<bool>,
    pub endpoints: Endpoints,
    pub tuning: Tuning,
    pub reaches: [Reach; 2],
    pub scheduling: Scheduling,
    /// Whether it is valid, and there is nothing to do for it.
    pub is_inert: bool,
    /// Why the operator does not act on it.
    pub refusal: Option<String>,
    /// Whether an older resource takes its place.
    pub is_duplicate: bool,
}

impl Custom {
    pub fn name(&self) -> &str {
        name(&self.object)
    }

    pub fn of(&self) -> Type {
        Type::Custom(self.api, self.kind)
    }

    pub fn has_finalizer(&self) -> bool {
        has_finalizer(&self.object)
    }

    pub async fn set_finalizer(&self, objects: &mut Objects, is_wanted: bool) -> Result<()> {
        objects.merge(self.of(), &self.object, finalizer_patch(&self.object, is_wanted)).await
    }

    fn read<S: Spec>(&mut self) -> Resource<S> {
        let parsed = parse_whole(self.api, &self.object["spec"]);
        let spec = parsed.map_err(|invalid| invalid.0).map(|whole| {
            (self.erasure, self.mirroring) = (whole.erasure, whole.mirroring);
            (self.ignored, self.is_encrypted) = (whole.parsed.ignored, whole.is_encrypted);
            (self.endpoints, self.tuning) = (whole.endpoints, whole.tuning);
            (self.reaches, self.scheduling) = (whole.reaches, whole.scheduling);
            whole.parsed.spec
        });
        self.refusal = spec.as_ref().err().cloned();
        Resource { spec, is_deleting: is_deleting(&self.object), volumes: Vec::new() }
    }

    /// The spec to act on, and whether to delete the cluster.
    fn read_cluster(&mut self, objects: &Objects) -> Option<(ClusterSpec, bool)> {
        match self.read() {
            Resource { spec: Ok(spec), is_deleting, .. } => Some((spec, is_deleting)),
            _ if self.has_finalizer() => {
                let spec;
                (spec, self.tuning) = last_spec::read(objects)?;
                Some((spec, false))
            }
            _ => None,
        }
    }

    fn add_to<S: Spec>(&mut self, resources: &mut BTreeMap<String, Resource<S>>) {
        match resources.entry(self.name().into()) {
            Entry::Vacant(entry) => drop(entry.insert(self.read())),
            Entry::Occupied(_) => self.refuse("a resource of the other API group has this name"),
        }
    }

    /// A mistake in a user's spec must not prevent the rotation or revocation of its key. Those need
    /// only the store, which is immutable.
    fn add_user(&mut self, users: &mut BTreeMap<String, Resource<ObjectStoreUserSpec>>) {
        self.add_to(users);
        if self.has_finalizer()
            && !self.is_duplicate
            && let Some(user) = users.get_mut(self.name())
            && let Some(store) = self.object["spec"]["store"].as_str()
        {
            user.spec = Ok(ObjectStoreUserSpec { store: store.into() });
        }
    }

    fn add_pool(&mut self, pools: &mut BTreeMap<String, Resource<PoolSpec>>) {
        match rook::unneeded_pool(&self.object["spec"])
            .filter(|_| self.api == Api::Rook && !self.has_finalizer())
        {
            Some(why) => (self.is_inert, self.ignored) = (true, vec![format!("spec: {why}")]),
            None => self.add_to(pools),
        }
    }

    fn add_store(
        &mut self,
        objects: &Objects,
        stores: &mut BTreeMap<String, Resource<ObjectStoreSpec>>,
    ) {
        let pool = |name: &str| {
            Some(objects.get(Type::Custom(self.api, Kind::BlockPool), name)?["spec"].take())
        };
        let mut spec = self.object["spec"].clone();
        let inlined = if self.api == Api::Rook {
            rook::inline_shared_pools(&mut spec, &pool)
        } else {
            Ok(None)
        };
        self.object["spec"] = spec;
        self.add_to(stores);
        match inlined {
            Ok(note) => self.ignored.extend(note),
            Err(_) if self.is_duplicate => {}
            Err(Invalid(why)) => {
                stores.entry(self.name().into()).and_modify(|store| store.spec = Err(why.clone()));
                self.refusal = Some(why);
            }
        }
    }

    /// The pools of a valid resource, each with the OSDs that it uses.
    pub fn pools(&self, desired: &Desired) -> Option<Vec<(String, (FailureDomain, Reach))>> {
        let name = (self.refusal.is_none()).then(|| self.name())?;
        let pools = match self.kind {
            Kind::BlockPool => vec![(name.into(), desired.pools.get(name)?.spec.clone().ok()?)],
            Kind::Filesystem => {
                desired.filesystems.get(name)?.spec.as_ref().ok()?.pools(name).into()
            }
            Kind::ObjectStore => {
                vec![(store_pool(name), desired.stores.get(name)?.spec.clone().ok()?.data_pool)]
            }
            Kind::Cluster | Kind::ObjectStoreUser => return None,
        };
        // The data pool is the last of both lists.
        let pairs = pools.into_iter().rev().zip(self.reaches.iter().rev());
        Some(
            pairs
                .map(|((name, pool), reach)| (name, (pool.failure_domain, reach.clone())))
                .collect(),
        )
    }

    fn refuse(&mut self, reason: &str) {
        self.is_duplicate = true;
        self.refusal = Some(format!("{reason}. Delete this one"));
    }
}

pub fn finalizer_patch(object: &Value, is_wanted: bool) -> Value {
    let mut finalizers = items(&object["metadata"]["finalizers"]).to_vec();
    finalizers.retain(|entry| entry != FINALIZER);
    finalizers.extend(is_wanted.then(|| FINALIZER.into()));
    json!({"metadata": {"finalizers": finalizers}})
}

pub fn has_finalizer(object: &Value) -> bool {
    items(&object["metadata"]["finalizers"]).iter().any(|entry| entry == FINALIZER)
}

/// All resources, and what they ask for if there is a `Cluster` to run.
pub fn read(objects: &Objects, apis: &[Api]) -> (Vec<Custom>, Option<Desired>) {
    let mut all = Vec::new();
    for (api, kind) in apis.iter().flat_map(|&api| Kind::ALL.map(|kind| (api, kind))) {
        for object in objects.all(Type::Custom(api, kind)) {
            let (ignored, erasure, mirroring, refusal) = Default::default();
            all.push(Custom {
                api,
                kind,
                object,
                ignored,
                erasure,
                mirroring,
                refusal,
                is_duplicate: false,
                is_encrypted: None,
                endpoints: Endpoints::default(),
                tuning: Tuning::default(),
                reaches: Default::default(),
                scheduling: Scheduling::default(),
                is_inert: false,
            });
        }
    }
    all.retain(|one| one.has_finalizer() || !is_deleting(&one.object));
    all.sort_by_cached_key(|one| {
        (!one.has_finalizer(), text(&one.object["metadata"]["creationTimestamp"]).to_owned())
    });
    let (mut desired, mut cluster) = (Desired::default(), None);
    for one in &mut all {
        match one.kind {
            Kind::Cluster if cluster.is_none() => cluster = Some(one.read_cluster(objects)),
            Kind::Cluster => {
                one.refuse("the operator manages only one cluster, and already has one")
            }
            Kind::BlockPool => one.add_pool(&mut desired.pools),
            Kind::Filesystem => one.add_to(&mut desired.filesystems),
            Kind::ObjectStore => one.add_store(objects, &mut desired.stores),
            Kind::ObjectStoreUser => one.add_user(&mut desired.users),
        }
    }
    let desired =
        cluster.flatten().map(|(cluster, is_deleting)| Desired { cluster, is_deleting, ..desired });
    (all, desired)
}
