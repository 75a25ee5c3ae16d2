//! What the steps of one reconciliation share.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use nacre_client::Cluster;
use nacre_net::tls::Credentials;
use serde_json::Value;

use super::api::{Type, label};
use super::environment::Environment;
use super::nodes::{Labels, Nodes};
use super::objects::Objects;
use super::{Administration, secrets};
use crate::planner::Desired;
use crate::render::{COMPONENT_LABEL, Context, csi};
use crate::resources::{Kind, Tuning, spec};

/// The component, and the end of the name, of the administrator's Secret. A storage cluster exists
/// exactly as long as that Secret does.
pub const ADMIN: &str = "admin";

/// One reconciliation of a valid `Cluster`.
pub struct Round<'a> {
    pub context: Context<'a>,
    /// The whole spec of the `Cluster`. `context` and `desired` have only the public views.
    pub spec: &'a spec::Cluster,
    pub desired: &'a Desired,
    pub image: &'a str,
    /// Whether the operator runs that image too.
    pub is_own_image: bool,
    pub environment: &'a Environment,
    pub extensions: &'a csi::Extensions,
    pub administration: &'a dyn Administration,
    pub nodes: &'a Nodes,
    pub objects: &'a mut Objects,
    /// `None` unless the monitors have responded in this round.
    pub connected: Option<Cluster>,
    /// See [`Desired::is_stopping`]. `desired` does not list the volumes.
    pub is_stopping: bool,
    /// Whether new OSDs are encrypted. An invalid spec selects no disks, so it creates none.
    pub is_encrypted: bool,
    /// The view of `spec` that [`tune`](crate::render::tune) takes.
    pub tuning: Tuning,
    pub labels: Labels,
    /// The whole spec of each valid resource.
    pub specs: BTreeMap<(Kind, String), spec::Any>,
    /// The pools that those ask for, by name.
    pub pools: BTreeMap<String, spec::Pool>,
}

impl Round<'_> {
    pub fn cluster(&self) -> Result<Cluster> {
        self.connected.clone().context("the monitors do not respond")
    }

    pub fn admin_secret(&self) -> Result<Value> {
        self.objects.require(Type::Secret, &self.context.name(ADMIN))
    }

    pub fn admin(&self) -> Result<Credentials> {
        secrets::credentials(&self.admin_secret()?)
    }

    pub fn has_secret(&self, name: &str) -> bool {
        self.objects.get(Type::Secret, name).is_some()
    }

    /// The objects of one type and component.
    pub fn of_component(&self, of: Type, component: &str) -> impl Iterator<Item = Value> {
        self.objects.all(of).filter(move |object| label(object, COMPONENT_LABEL) == component)
    }
}
