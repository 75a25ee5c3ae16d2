//! Watches: as a signal that a list is out of date, or as the source of a compact mirror.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures_util::StreamExt as _;
use kube::ResourceExt as _;
use kube::api::DynamicObject;
use kube::runtime::watcher::{Config, Event, watcher};
use serde_json::{Value, json};
use tokio::sync::Notify;

use super::api::{Kubernetes, PAGE_OBJECTS, Type};

/// A watch is resumed this often. Nothing else detects that its API server has lost power.
const WATCH_SECONDS: u32 = 25;
const RETRY_PERIOD: Duration = Duration::from_secs(5);

/// Starts watches, which run until the process ends.
pub struct Watches {
    pub kubernetes: Kubernetes,
    /// Notified of every relevant change.
    pub changed: Rc<Notify>,
}

/// All objects of a type that the operator only reads, reduced to the fields that it needs. They
/// are kept as JSON text, which takes a tenth of the memory of parsed values.
pub struct Mirror {
    of: Type,
    /// `None` while the watch is interrupted.
    objects: RefCell<Option<BTreeMap<String, Rc<str>>>>,
}

impl Mirror {
    /// An object that has no namespace.
    pub fn get(&self, name: &str) -> Option<Value> {
        serde_json::from_str(self.objects.borrow().as_ref()?.get(&format!("/{name}"))?).ok()
    }

    /// Fails unless the mirror is complete.
    pub fn visit(&self, visit: &mut dyn FnMut(Value)) -> Result<()> {
        self.visit_texts(&mut |_, object| visit(object))
    }

    /// Like [`Self::visit`], with the text of each object, which costs nothing to keep.
    pub fn visit_texts(&self, visit: &mut dyn FnMut(&Rc<str>, Value)) -> Result<()> {
        let objects = self.objects.borrow();
        let incomplete = || format!("the list of {}s is not complete yet", self.of.kind());
        for object in objects.as_ref().with_context(incomplete)?.values() {
            visit(object, serde_json::from_str(object)?);
        }
        Ok(())
    }
}

fn key(object: &DynamicObject) -> String {
    format!("{}/{}", object.namespace().unwrap_or_default(), object.name_any())
}

impl Watches {
    /// Sets `stale` whenever an object may have changed.
    pub fn signal(&self, of: Type, labels: &str, stale: Rc<Cell<bool>>) {
        let handle = move |_| {
            stale.set(true);
            true
        };
        self.spawn(of, labels, Box::new(handle));
    }

    pub fn mirror(&self, of: Type, labels: &str, reduce: fn(&Value) -> Value) -> Rc<Mirror> {
        let mirror = Rc::new(Mirror { of, objects: RefCell::default() });
        let (shared, mut listed) = (mirror.clone(), BTreeMap::new());
        let compact = move |object: &DynamicObject| -> Rc<str> {
            reduce(&json!(object)).to_string().as_str().into()
        };
        let handle = move |event: Event<DynamicObject>| {
            let mut objects = shared.objects.borrow_mut();
            match event {
                Event::Init => {
                    listed.clear();
                    objects.take().is_some()
                }
                Event::InitApply(object) => {
                    listed.insert(key(&object), compact(&object));
                    false
                }
                Event::InitDone => objects.replace(std::mem::take(&mut listed)).is_none(),
                Event::Apply(object) => objects.as_mut().is_some_and(|objects| {
                    let new = compact(&object);
                    objects.insert(key(&object), new.clone()) != Some(new)
                }),
                Event::Delete(object) => {
                    objects.as_mut().is_some_and(|all| all.remove(&key(&object)).is_some())
                }
            }
        };
        self.spawn(of, labels, Box::new(handle));
        mirror
    }

    /// `handle` returns whether the event changed anything. It gets `Init` when a watch fails.
    fn spawn(
        &self,
        of: Type,
        labels: &str,
        mut handle: Box<dyn FnMut(Event<DynamicObject>) -> bool>,
    ) {
        let (api, changed) = (self.kubernetes.api(of), self.changed.clone());
        let config =
            Config::default().labels(labels).page_size(PAGE_OBJECTS).timeout(WATCH_SECONDS);
        tokio::task::spawn_local(async move {
            loop {
                let mut events = watcher(api.clone(), config.clone()).boxed();
                let log = |error: &_| tracing::warn!("cannot watch {}s: {error}", of.kind());
                while let Some(Ok(event)) = events.next().await.map(|next| next.inspect_err(log)) {
                    if handle(event) {
                        changed.notify_one();
                    }
                }
                handle(Event::Init);
                tokio::time::sleep(RETRY_PERIOD).await;
            }
        });
    }
}
