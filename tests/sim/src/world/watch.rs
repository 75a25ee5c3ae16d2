//! The checkers that see each request and reply as it is sent.

use super::{Node, Slot, World};
use crate::network::NodeId;
use nacre_types::{EVersion, Epoch, OsdId, PgId};
use nacre_wire::op::{ObjectOp, ObjectOpKind};
use nacre_wire::{Address, ErrorCode, Message, Packet};

impl<N: Node> World<N> {
    pub(super) fn is_hostile(&self, node: NodeId) -> bool {
        node == NodeId::Client(self.options.clients + 1)
    }

    /// Whether a copy is in an interval that its OSD has brought back from a snapshot. It can then
    /// look active with an old log. The checkers of leases and replies show that it serves nobody.
    pub(crate) fn is_from_snapshot(&self, pg: &nacre_osd::pg::Pg) -> bool {
        let Some(&(instance, epoch)) = self.resumed.get(&pg.me) else { return false };
        // An OSD gets a new instance when it notices its restore, and when it restarts.
        let slot = self.nodes.get(&NodeId::Osd(pg.me.0 as usize));
        let osd = slot.and_then(|slot| slot.node.machine());
        osd.is_some_and(|osd| osd.config().instance == instance) && pg.interval() <= epoch
    }

    fn goes_to_hostile(&self, from: NodeId, to: &Address) -> bool {
        let Address::Session(session) = to else { return false };
        self.network.other_end(*session, from).is_some_and(|node| self.is_hostile(node))
    }

    /// At most one OSD may serve reads of a PG at any instant.
    fn watch_leases(&mut self, pg: PgId) {
        let now = self.now;
        let serves = |slot: &Slot<N>| slot.node.serves_reads(pg, slot.clock.local(now));
        let serving: Vec<String> = self
            .nodes
            .iter()
            .filter(|(_, slot)| serves(slot))
            .map(|(id, _)| id.to_string())
            .collect();
        if serving.len() > 1 {
            self.fail(format!(
                "lease safety: {} serve reads of {pg} at the same instant",
                serving.join(" and ")
            ));
        }
    }

    /// A write is acknowledged only when every replica that serves reads has it.
    fn watch_replicas(&mut self, pg: PgId, version: EVersion) {
        let lacks = |slot: &Slot<N>| {
            slot.node.replica_head(pg, slot.clock.local(self.now)).is_some_and(|it| it < version)
        };
        if let Some((id, _)) = self.nodes.iter().find(|(_, slot)| lacks(slot)) {
            self.fail(format!("lease safety: {id} serves reads of {pg} without {version}"));
        }
    }

    /// Every acknowledged write passes the checker of single writers.
    pub(super) fn watch_writes(&mut self, from: NodeId, to: &Address, packet: &Packet) {
        match (from, &packet.message, packet.pg) {
            // What somebody hostile sends and gets under others' numbers is not theirs.
            (node, ..) if self.is_hostile(node) => {}
            (_, Message::OsdOpReply(reply), _) if self.goes_to_hostile(from, to) => {
                self.mark(match reply.code == ErrorCode::Ok as i32 {
                    true => "met: a hostile client that did what it may",
                    false => "met: a hostile client that was refused",
                });
            }
            (NodeId::Client(_), Message::OsdOp(op), _) => {
                // Those that certainly change something: others may find nothing to do and answer
                // with the old version.
                let mutates = |op: &ObjectOp| {
                    use ObjectOpKind::{Append, OmapSet, Remove, SetXattr, Write, WriteFull};
                    matches!(
                        op.kind,
                        Some(
                            Write(_)
                                | WriteFull(_)
                                | Append(_)
                                | SetXattr(_)
                                | OmapSet(_)
                                | Remove(_)
                        )
                    )
                };
                if op.ops.iter().any(mutates) {
                    self.writes.insert(packet.request);
                }
            }
            (NodeId::Osd(at), Message::OsdOpReply(reply), Some(pg)) => {
                let Some(version) = &reply.version else { return };
                // A removed object has no version.
                let wrote = version.seq > 0 && self.writes.contains(&packet.request);
                if reply.code == ErrorCode::Ok as i32 && !self.writes.contains(&packet.request) {
                    self.watch_leases(pg);
                }
                if reply.code != ErrorCode::Ok as i32 || !wrote {
                    return;
                }
                let version = EVersion { epoch: Epoch(version.epoch), seq: version.seq };
                self.watch_replicas(pg, version);
                let osd = OsdId(at as u32);
                if let Err(why) = self.one_writer.acknowledged(pg, version, packet.request, osd) {
                    self.fail(why);
                }
            }
            _ => {}
        }
    }
}
