//! The custom resources: which of them count, what they ask for, and their finalizers.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use anyhow::Result;
use serde_json::{Value, json};

use super::api::{Type, is_deleting, items, name, text};
use super::last_spec;
use super::objects::Objects;
use crate::planner::{Desired, Resource, store_pool};
use crate::resources::spec::{Any, Cluster, Pool};
use crate::resources::{
    Api, ClusterSpec, Invalid, Kind, ObjectStoreSpec, ObjectStoreUserSpec, Parsed, PoolSpec, Spec,
    rook,
};

const FINALIZER: &str = "nacre.io/operator";

/// A custom resource.
pub struct Custom {
    pub api: Api,
    pub kind: Kind,
    pub object: Value,
    /// Rook's fields that have no effect.
    pub ignored: Vec<String>,
    /// `None` if it is refused or inert.
    pub spec: Option<Any>,
    /// Whether it is valid, and there is nothing to do for it.
    pub is_inert: bool,
    /// Why the operator does not act on it.
    pub refusal: Option<String>,
    /// Whether an older resource takes its place.
    pub is_duplicate: bool,
}

impl Custom {
    fn unread(api: Api, kind: Kind, object: Value) -> Self {
        Self {
            api,
            kind,
            object,
            ignored: Vec::new(),
            spec: None,
            is_inert: false,
            refusal: None,
            is_duplicate: false,
        }
    }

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
        let parsed = Any::parse(self.api, self.kind, &self.object["spec"]);
        let spec = parsed.and_then(|Parsed { spec, ignored }| {
            let released = spec.released()?;
            self.spec = Some(spec);
            self.ignored = ignored;
            Ok(released)
        });
        let spec = spec.map_err(|Invalid(why)| why);
        self.refusal = spec.as_ref().err().cloned();
        Resource { spec, is_deleting: is_deleting(&self.object), volumes: Vec::new() }
    }

    /// The spec to act on, and whether to delete the cluster.
    fn read_cluster(&mut self, objects: &Objects) -> Option<(Cluster, bool)> {
        let is_deleting = self.read::<ClusterSpec>().is_deleting;
        match &self.spec {
            Some(Any::Cluster(spec)) => Some((*spec.clone(), is_deleting)),
            _ if self.has_finalizer() => Some((last_spec::read(objects)?, false)),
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
                self.spec = None;
                self.refusal = Some(why);
            }
        }
    }

    /// The pools of a valid resource, by name. The data pool is the last.
    pub fn pools(&self) -> Vec<(String, &Pool)> {
        let name = self.name();
        match &self.spec {
            Some(Any::BlockPool(pool)) => vec![(name.into(), pool)],
            Some(Any::Filesystem(spec)) => {
                let [(metadata, _), (data, _)] = spec.released().pools(name);
                vec![(metadata, &spec.metadata_pool), (data, spec.data_pool())]
            }
            Some(Any::ObjectStore(spec)) => vec![(store_pool(name), &spec.data_pool)],
            Some(Any::Cluster(_) | Any::ObjectStoreUser(_)) | None => Vec::new(),
        }
    }

    /// The pool to which the `erasureCoded` of a valid resource applies.
    pub fn data_pool(&self) -> Option<(String, &Pool)> {
        self.pools().pop()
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
pub fn read(objects: &Objects, apis: &[Api]) -> (Vec<Custom>, Option<(Cluster, Desired)>) {
    let mut all = Vec::new();
    for (api, kind) in apis.iter().flat_map(|&api| Kind::ALL.map(|kind| (api, kind))) {
        for object in objects.all(Type::Custom(api, kind)) {
            all.push(Custom::unread(api, kind, object));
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
    let desired = cluster.flatten().map(|(spec, is_deleting)| {
        let cluster = spec.released();
        (spec, Desired { cluster, is_deleting, ..desired })
    });
    (all, desired)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Its lack of a profile would convert a coded `BlockPool` of the same name to replicas.
    #[test]
    fn an_inert_pool_has_no_say_in_the_pool_of_its_name() {
        let data_pool = |spec: Value| {
            let object = json!({"metadata": {"name": "data"}, "spec": spec});
            let mut pool = Custom::unread(Api::Rook, Kind::BlockPool, object);
            pool.add_pool(&mut BTreeMap::new());
            pool.data_pool().map(|(name, _)| name)
        };
        assert_eq!(data_pool(json!({})), Some("data".into()));
        assert_eq!(data_pool(json!({"application": "rgw"})), None);
    }
}
