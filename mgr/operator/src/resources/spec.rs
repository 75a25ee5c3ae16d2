//! The internal specs, each with every field of its kind. Parsing and the CRDs derive from them.
//!
//! A new field goes into one of these structs, and its doc comment is its text in `kubectl
//! explain`. The public spec types cannot grow, so they are only [views](super::released).

mod cluster;
mod pool;
mod services;

use serde_json::Value;

pub(crate) use cluster::{Cluster, Placement, Storage};
pub(crate) use pool::{DOMAINS, Pool, Role};
pub(crate) use services::{Filesystem, ObjectStore};

use super::parse::{deserialize, normalize};
use super::{Api, Invalid, Kind, ObjectStoreUserSpec, Parsed, Spec as _, rook};

/// The valid spec of a resource of any kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Any {
    Cluster(Box<Cluster>),
    BlockPool(Box<Pool>),
    Filesystem(Box<Filesystem>),
    ObjectStore(Box<ObjectStore>),
    /// It has gained no field, so its public type still has all of them.
    ObjectStoreUser(ObjectStoreUserSpec),
}

impl Any {
    /// Parses the value of an object's `spec`. A null value counts as an absent field.
    pub fn parse(api: Api, kind: Kind, given: &Value) -> Result<Parsed<Self>, Invalid> {
        let Parsed { spec: mut given, mut ignored } = normalize(api, kind, given)?;
        rook::remove_unused_sections(kind, &mut given);

        let mut spec = match kind {
            Kind::Cluster => Self::Cluster(deserialize("spec", given)?),
            Kind::BlockPool => Self::BlockPool(deserialize("spec", given)?),
            Kind::Filesystem => Self::Filesystem(deserialize("spec", given)?),
            Kind::ObjectStore => Self::ObjectStore(deserialize("spec", given)?),
            Kind::ObjectStoreUser => Self::ObjectStoreUser(deserialize("spec", given)?),
        };

        // The rules for the fields of a public type are in its `Spec::validate`.
        match &mut spec {
            Self::Cluster(cluster) => {
                let released = cluster.released();
                released.validate()?;
                ignored.extend(cluster.validate(&released)?);
            }
            Self::BlockPool(pool) => {
                pool.resolve("spec", Role::Block)?;
                pool.released().validate()?;
            }
            Self::Filesystem(filesystem) => {
                ignored.extend(filesystem.resolve()?);
                filesystem.released().validate()?;
            }
            Self::ObjectStore(store) => {
                store.resolve()?;
                store.released().validate()?;
            }
            Self::ObjectStoreUser(user) => user.validate()?,
        }
        Ok(Parsed { spec, ignored })
    }

    /// The pool to which the resource's `erasureCoded` applies.
    pub fn data_pool(&self) -> Option<&Pool> {
        match self {
            Self::BlockPool(pool) => Some(pool),
            Self::Filesystem(filesystem) => Some(filesystem.data_pool()),
            Self::ObjectStore(store) => Some(&store.data_pool),
            Self::Cluster(_) | Self::ObjectStoreUser(_) => None,
        }
    }

    pub(super) fn data_pool_mut(&mut self) -> Option<&mut Pool> {
        match self {
            Self::BlockPool(pool) => Some(pool),
            Self::Filesystem(filesystem) => filesystem.data_pools.first_mut(),
            Self::ObjectStore(store) => Some(&mut store.data_pool),
            Self::Cluster(_) | Self::ObjectStoreUser(_) => None,
        }
    }
}
