//! A metadata server never evicts a live client that was never cut off, slowed or paused, whatever
//! happened to the servers, the monitors and the OSDs.

use crate::network::NodeId;
use nacre_admin::{Change, Request};
use nacre_wire::{Message, Packet};
use std::collections::{BTreeMap, BTreeSet};

/// Watches attachments and fence requests on the network.
#[derive(Default)]
pub struct Evictions {
    /// The node of each live client instance that has mounted, by the instance's number.
    mounts: BTreeMap<u64, NodeId>,
    paused: BTreeSet<NodeId>,
    /// Only the first fence of an instance is judged: a successor may repeat it much later.
    fenced: BTreeSet<u64>,
}

impl Evictions {
    /// The node's process is paused.
    pub fn paused(&mut self, node: NodeId) {
        self.paused.insert(node);
    }

    /// The node's process is dead.
    pub fn killed(&mut self, node: NodeId) {
        self.paused.remove(&node);
        self.mounts.retain(|_, of| *of != node);
    }

    /// A node sends a packet.
    pub fn sends(
        &mut self,
        from: NodeId,
        packet: &Packet,
        was_unreachable: impl Fn(NodeId) -> bool,
    ) -> Result<(), String> {
        match (from, &packet.message) {
            (NodeId::Client(_), message) if message.fs_attachment().is_some() => {
                self.mounts.insert(packet.request.client.number, from);
            }
            (NodeId::Mds(_), Message::Command(command)) if command.json.contains("blocklist") => {
                if let Ok(Request::Change(Change::FenceAdd(add))) = Request::parse(&command.json)
                    && let Some(node) =
                        add.client.0.run.and_then(|run| {
                            self.fenced.insert(run).then(|| self.mounts.get(&run))?
                        })
                    && !self.paused.contains(node)
                    && !was_unreachable(*node)
                {
                    return Err(format!("files: {from} evicts {node}, which was always reachable"));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
