//! Which nodes run the release of the first level.
//!
//! They run today's code, but their packets lack what that release does not send, and they do not
//! see what it does not understand. `tests/upgrade/run` runs the real binaries.

use crate::cluster::SERVERS;
use crate::network::NodeId;
use crate::options::Options;
use nacre_types::Level;
use nacre_wire::messages::MonHello;
use nacre_wire::{Message, Packet};
use std::collections::BTreeSet;

/// The start of the commands that the first level lacks, and a word as long that no level knows.
const NEW_COMMANDS: &str = "upgrade ";
const NO_COMMAND: &str = "unknown ";

pub struct Releases {
    pub old: BTreeSet<NodeId>,
}

impl Releases {
    /// In a run with an upgrade, all daemons begin old, and the first client stays so.
    pub fn new(options: &Options) -> Releases {
        let old = daemons(options).chain([NodeId::Client(0)]);
        Releases { old: old.filter(|_| options.upgrade).collect() }
    }

    pub fn sent(&self, from: NodeId, packet: &mut Packet) {
        if !self.old.contains(&from) {
            return;
        }
        packet.level = Level::FIRST;
        match &mut packet.message {
            Message::OsdBoot(boot) => boot.version = Level::split_version(&boot.version).0.into(),
            Message::Subscribe(request) => (request.version, request.instance) = Default::default(),
            Message::MonHello(hello) => strip(hello),
            _ => {}
        }
    }

    pub fn received(&self, to: NodeId, packet: &mut Packet) {
        if !self.old.contains(&to) {
            return;
        }
        match &mut packet.message {
            Message::MonHello(hello) => strip(hello),
            Message::Command(command) => {
                command.json = command.json.replace(NEW_COMMANDS, NO_COMMAND)
            }
            Message::MonForward(forward) => {
                let mut words = forward.body.windows(NEW_COMMANDS.len());
                if let Some(at) = words.position(|word| word == NEW_COMMANDS.as_bytes()) {
                    let (before, after) =
                        (&forward.body[..at], &forward.body[at + NO_COMMAND.len()..]);
                    forward.body = [before, NO_COMMAND.as_bytes(), after].concat().into();
                }
            }
            _ => {}
        }
    }
}

/// All daemons that a run begins with.
pub fn daemons(options: &Options) -> impl Iterator<Item = NodeId> + use<> {
    let servers = if options.work.has_file_system() { SERVERS } else { 0 };
    let mons = (0..options.mons).map(NodeId::Mon);
    mons.chain((0..options.osds).map(NodeId::Osd)).chain((0..servers).map(NodeId::Mds))
}

fn strip(hello: &mut MonHello) {
    let MonHello { name, raft_id, leader, applied, .. } = std::mem::take(hello);
    *hello = MonHello { name, raft_id, leader, applied, ..MonHello::default() };
}
