//! The objects that the operator writes: the custom resources, and what it renders for them.
//!
//! They come from consistent lists and from the replies to its own writes, never from watch events.
//! So a plan never sees an object in a state older than the operator's last write to it.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use nacre_bucket::hex;
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

use super::api::{Kubernetes, Type, annotation, is_not_found, name};
use super::watch::Watches;
use crate::render::{MANAGED_BY_LABEL, MANAGER};
use crate::resources::{Api, Kind};

/// The hash of the object as it was rendered.
const HASH_ANNOTATION: &str = "nacre.io/hash";
/// Covers a watch that has stalled, and types that are not watched.
const LIST_AGE_MAX: Duration = Duration::from_secs(60);

struct List {
    /// JSON text by name.
    objects: BTreeMap<String, Box<str>>,
    stale: Rc<Cell<bool>>,
    read_at: Instant,
    /// Whether the last attempt to list them has succeeded.
    is_complete: bool,
}

pub struct Objects {
    pub kubernetes: Kubernetes,
    /// The custom types whose CRD does not exist. They have no objects.
    pub undefined: BTreeSet<Type>,
    lists: BTreeMap<Type, List>,
}

fn selector(of: Type) -> String {
    match of {
        Type::Custom(..) | Type::BackupSchedule | Type::RbdMirror | Type::Rook(_) => String::new(),
        // Kubernetes copies the labels of our Services to the slices that it makes for them.
        Type::EndpointSlice => format!("endpointslice.kubernetes.io/managed-by={MANAGER}"),
        _ => format!("{MANAGED_BY_LABEL}={MANAGER}"),
    }
}

/// These types exist only where the Prometheus operator is installed.
fn is_optional(of: Type) -> bool {
    matches!(of, Type::ServiceMonitor | Type::PrometheusRule)
}

fn compact(of: Type, mut object: Value) -> Box<str> {
    object["metadata"]["managedFields"].take();
    if matches!(of, Type::Deployment | Type::DaemonSet) {
        object["spec"]["template"].take();
    }
    object.to_string().as_str().into()
}

fn parse(json: &str) -> Value {
    serde_json::from_str(json).expect("it was a parsed value")
}

pub fn hash(rendered: &Value) -> String {
    hex(&digest(&SHA256, rendered.to_string().as_bytes()).as_ref()[..16])
}

impl Objects {
    pub fn watch(watches: &Watches, apis: &[Api]) -> Self {
        let custom = apis.iter().flat_map(|&api| Kind::ALL.map(|kind| Type::Custom(api, kind)));
        let own = apis.iter().flat_map(|api| match api {
            Api::Nacre => vec![Type::BackupSchedule, Type::PersistentVolumeClaim],
            Api::Rook => [Type::RbdMirror, Type::EndpointSlice]
                .into_iter()
                .chain(super::companions::KINDS.map(Type::Rook))
                .collect(),
        });
        let lists = custom.chain(own).chain(Type::RENDERED).map(|of| {
            let stale = Rc::new(Cell::new(true));
            if !is_optional(of) {
                watches.signal(of, &selector(of), stale.clone());
            }
            (
                of,
                List {
                    objects: BTreeMap::new(),
                    stale,
                    read_at: Instant::now(),
                    is_complete: false,
                },
            )
        });
        Self {
            kubernetes: watches.kubernetes.clone(),
            undefined: BTreeSet::new(),
            lists: lists.collect(),
        }
    }

    /// Lists the types that may have changed. One that fails does not hold up the others.
    pub async fn refresh(&mut self, has_prometheus: bool) -> Result<()> {
        let mut outcome = Ok(());
        for (&of, list) in &mut self.lists {
            if is_optional(of) && !has_prometheus {
                list.objects.clear();
            } else if list.stale.replace(false) || list.read_at.elapsed() > LIST_AGE_MAX {
                list.read_at = Instant::now();
                let mut listed = BTreeMap::new();
                let mut add = |object: &Value| {
                    listed.insert(name(object).into(), compact(of, object.clone()));
                };
                let result = self.kubernetes.list(of, &selector(of), &mut add).await;
                list.is_complete = result.is_ok();
                match result.with_context(|| format!("cannot list {}s", of.kind())) {
                    Ok(()) => {
                        list.objects = listed;
                        self.undefined.remove(&of);
                    }
                    Err(error) if matches!(of, Type::Custom(..)) && is_not_found(&error) => {
                        list.objects.clear();
                        self.undefined.insert(of);
                    }
                    // The manifests of an earlier release lack these. Their watches log that.
                    Err(_)
                        if matches!(
                            of,
                            Type::BackupSchedule
                                | Type::RbdMirror
                                | Type::Rook(_)
                                | Type::EndpointSlice
                                | Type::PersistentVolumeClaim
                        ) => {}
                    // Monitoring must not hold up a failover.
                    Err(error) if is_optional(of) => tracing::warn!("{error:#}"),
                    Err(error) => {
                        list.stale.set(true);
                        outcome = outcome.and(Err(error));
                    }
                }
            }
        }
        outcome
    }

    pub fn all(&self, of: Type) -> impl Iterator<Item = Value> {
        self.lists[&of].objects.values().map(|json| parse(json))
    }

    /// `None` for a type that is not watched, or could not be listed.
    pub fn complete_list(&self, of: Type) -> Option<Vec<Value>> {
        self.is_complete(of).then(|| self.all(of).collect())
    }

    pub fn is_complete(&self, of: Type) -> bool {
        self.lists.get(&of).is_some_and(|list| list.is_complete)
    }

    pub fn get(&self, of: Type, name: &str) -> Option<Value> {
        self.lists[&of].objects.get(name).map(|json| parse(json))
    }

    pub fn require(&self, of: Type, name: &str) -> Result<Value> {
        self.get(of, name).with_context(|| format!("the {} {name} does not exist", of.kind()))
    }

    /// Whether the object was last applied in exactly this form.
    pub fn is_current(&self, rendered: &Value) -> bool {
        let seen = self.get(Type::of(rendered), name(rendered));
        seen.is_some_and(|seen| annotation(&seen, HASH_ANNOTATION) == hash(rendered))
    }

    fn list_mut(&mut self, of: Type) -> &mut List {
        self.lists.get_mut(&of).expect("the type is listed")
    }

    /// A write that failed may have taken effect, so the type is then listed again.
    fn record(&mut self, of: Type, written: Result<Value>) -> Result<()> {
        let list = self.list_mut(of);
        let object = written.inspect_err(|_| list.stale.set(true))?;
        list.objects.insert(name(&object).into(), compact(of, object));
        Ok(())
    }

    /// Applies a rendered object, unless it is current.
    pub async fn apply(&mut self, rendered: Value) -> Result<()> {
        if self.is_current(&rendered) { Ok(()) } else { self.overwrite(rendered).await }
    }

    pub async fn create(&mut self, of: Type, object: &Value) -> Result<()> {
        let written = self.kubernetes.create(of, object).await;
        self.record(of, written)
    }

    pub async fn overwrite(&mut self, rendered: Value) -> Result<()> {
        self.overwrite_with(rendered, &|_| {}).await
    }

    /// What `hint` adds does not count when the object is compared later.
    pub async fn overwrite_with(
        &mut self,
        mut rendered: Value,
        hint: &dyn Fn(&mut Value),
    ) -> Result<()> {
        let of = Type::of(&rendered);
        rendered["metadata"]["annotations"][HASH_ANNOTATION] = hash(&rendered).into();
        hint(&mut rendered);
        let written = self.kubernetes.apply(of, &rendered).await;
        self.record(of, written)
    }

    /// Fails if the object has changed since it was `seen`.
    pub async fn merge(&mut self, of: Type, seen: &Value, patch: Value) -> Result<()> {
        let written = self.kubernetes.merge(of, seen, patch).await;
        self.record(of, written)
    }

    /// Creates a Secret, or sets some of its keys. It never overwrites what it has not seen.
    pub async fn put_secret(&mut self, metadata: Value, data: Value) -> Result<()> {
        let secret = json!({"metadata": metadata, "data": data});
        let written = match self.get(Type::Secret, name(&secret)) {
            Some(seen) => self.kubernetes.merge(Type::Secret, &seen, secret).await,
            None => self.kubernetes.create(Type::Secret, &secret).await,
        };
        self.record(Type::Secret, written)
    }

    pub async fn set_status(&mut self, of: Type, seen: &Value, status: &Value) -> Result<()> {
        let written = self.kubernetes.apply_status(of, &super::status::object(seen, status)).await;
        self.record(of, written)
    }

    /// Deletes an object if it exists.
    pub async fn delete(&mut self, of: Type, name: &str) -> Result<()> {
        let Some(seen) = self.get(of, name) else { return Ok(()) };
        self.list_mut(of).stale.set(true);
        self.kubernetes.delete(of, &seen).await?;
        self.list_mut(of).objects.remove(name);
        Ok(())
    }
}
