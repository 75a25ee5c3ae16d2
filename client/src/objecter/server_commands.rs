//! Commands to metadata servers. Any number share the session with a server, also with a mount.

use super::{LinkShared, Objecter};
use crate::ClientEffect;
use nacre_types::{Outbox, RequestId};
use nacre_wire::{Address, Message, Packet};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

/// Commands are numbered from here, above all requests of a mount.
const FIRST_SEQ: u64 = 1 << 62;

#[derive(Debug)]
struct Sent {
    server: String,
    caller: Weak<LinkShared>,
}

#[derive(Debug, Default)]
pub(super) struct ServerCommands {
    count: u64,
    sent: BTreeMap<u64, Sent>,
}

impl Objecter {
    /// Sends a command once. The result receives its reply, or `None` if it may be lost.
    pub(crate) fn send_to_server(
        &mut self,
        name: &str,
        address: &str,
        message: Message,
        out: &mut Outbox<ClientEffect>,
    ) -> Rc<LinkShared> {
        let (commands, caller) = (&mut self.server_commands, Rc::default());
        commands.sent.retain(|_, sent| sent.caller.strong_count() > 0);
        let seq = FIRST_SEQ + commands.count;
        commands.count += 1;
        commands.sent.insert(seq, Sent { server: name.into(), caller: Rc::downgrade(&caller) });
        let request = RequestId { client: self.config.client_id, seq };
        let packet = Packet::new(self.following.epoch(), message).request(request);
        let to = Address::Mds { name: name.into(), address: address.into() };
        out.push(ClientEffect::Send { to, packet });
        caller
    }

    /// Delivers the reply to a command. Returns any other packet.
    pub(super) fn take_command_reply(&mut self, name: &str, packet: Packet) -> Option<Packet> {
        let seq = packet.request.seq;
        if seq < FIRST_SEQ
            || !matches!(packet.message, Message::FsAdminReply(_) | Message::Refused(_))
        {
            return Some(packet);
        }
        if self.server_commands.sent.get(&seq).is_some_and(|sent| sent.server == name) {
            self.end_command(seq, Some(packet));
        }
        None
    }

    /// The session with a server has ended, or cannot be opened.
    pub(super) fn fail_commands(&mut self, name: &str) {
        let lost = self.server_commands.sent.iter().filter(|(_, sent)| sent.server == name);
        for seq in lost.map(|(&seq, _)| seq).collect::<Vec<_>>() {
            self.end_command(seq, None);
        }
    }

    fn end_command(&mut self, seq: u64, reply: Option<Packet>) {
        let sent = self.server_commands.sent.remove(&seq);
        if let Some(caller) = sent.and_then(|sent| sent.caller.upgrade()) {
            caller.inbox.borrow_mut().push_back(reply);
            self.to_wake.extend(caller.waker.take());
        }
    }
}
