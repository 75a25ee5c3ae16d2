//! The devices of a daemon with several reactors: one [`Node`] on each.
//!
//! A volume stays on one node while it has a device or a call in progress, so that node alone
//! orders the calls for it. No record names a reactor: the next daemon may have another number.

use super::Node;
use crate::record::Place;
use crate::{Attach, Call, Device, Devices, Local, Refusal};
use nacre_gateway::reactors::Placement;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::Arc;

/// All nodes of a daemon. Cheap to clone, and usable from any thread.
#[derive(Clone)]
pub struct NodeGroup {
    nodes: Arc<[Local<Node>]>,
    pub(super) placement: Placement,
}

impl NodeGroup {
    /// Like [`Node::start`], for nodes from [`Node::new`] that have the same configuration.
    pub async fn start(
        own: Rc<Node>,
        others: Vec<Local<Node>>,
        mut found: BTreeMap<String, OwnedFd>,
    ) -> io::Result<NodeGroup> {
        std::fs::create_dir_all(&own.config.folder)?;
        let records = Place::all(&own.config.folder)?;
        let nodes: Arc<[_]> = [Local::new(own.clone())].into_iter().chain(others).collect();
        let group = NodeGroup { placement: Placement::new(nodes.len()), nodes };
        let member = group.clone();
        let joined = group.each(async move |node: Rc<Node>| drop(node.group.set(member)));
        joined.await.map_err(io::Error::other)?;
        let mut calls = Vec::new();
        for (place, record) in records {
            let (volume, descriptor) = (record.volume.clone(), found.remove(&place.key()));
            calls.push(group.call(&volume, async move |node: Rc<Node>, _| {
                node.adopt(place, record, descriptor);
                Ok(())
            }));
        }
        for call in calls {
            call.await.map_err(io::Error::other)?;
        }
        for unknown in found.keys() {
            own.forget(unknown);
        }
        Ok(group)
    }

    /// See [`Node::stop`].
    pub async fn stop(&self) {
        // A thread that has ended serves nothing.
        let _ = self.each(async |node: Rc<Node>| node.stop().await).await;
    }

    /// Every call that starts later sees the result.
    pub(super) fn release_name(&self, name: &str, owner: &str) {
        let (name, owner) = (name.to_owned(), owner.to_owned());
        drop(self.each(async move |node: Rc<Node>| node.release_name_here(&name, &owner)));
    }

    /// Starts `work` on the node of a volume.
    fn call<T: Send + 'static, F: Future<Output = Result<T, Refusal>> + 'static>(
        &self,
        volume: &str,
        work: impl FnOnce(Rc<Node>, String) -> F + Send + 'static,
    ) -> Call<'static, T> {
        let (assignment, volume) = (self.placement.assign(volume), volume.to_owned());
        self.nodes[assignment.reactor()].call(move |node| async move {
            let result = work(node.clone(), volume).await;
            node.prune_slots();
            drop(assignment);
            result
        })
    }

    /// Starts `work` on every node.
    fn each<T: Send + 'static, F: Future<Output = T> + 'static>(
        &self,
        work: impl FnOnce(Rc<Node>) -> F + Clone + Send + 'static,
    ) -> Call<'static, Vec<T>> {
        let work = move |node: Rc<Node>| async move { Ok(work(node).await) };
        let calls: Vec<_> = self.nodes.iter().map(|node| node.call(work.clone())).collect();
        Box::pin(async move {
            let mut results = Vec::new();
            for call in calls {
                results.push(call.await?);
            }
            Ok(results)
        })
    }
}

impl Devices for NodeGroup {
    fn attach(&self, volume: &str, options: Attach) -> Call<'_, Device> {
        self.call(volume, |node, volume| async move { node.attach(&volume, options).await })
    }

    fn detach(&self, volume: &str) -> Call<'_, ()> {
        self.call(volume, |node, volume| async move { node.detach(&volume).await })
    }

    fn force_detach(&self, volume: &str) -> Call<'_, ()> {
        self.call(volume, |node, volume| async move { node.force_detach(&volume).await })
    }

    fn grow(&self, volume: &str) -> Call<'_, Device> {
        self.call(volume, |node, volume| async move { node.grow(&volume).await })
    }

    fn list(&self) -> Call<'_, Vec<Device>> {
        let lists = self.each(async |node: Rc<Node>| node.list());
        Box::pin(async move {
            let mut devices: Vec<Device> = lists.await?.into_iter().flatten().collect();
            devices.sort_by(|a, b| a.name.cmp(&b.name));
            Ok(devices)
        })
    }
}
