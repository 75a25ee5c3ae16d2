//! Sessions between metadata servers and their clients: packets pass as they are, and whoever uses
//! a session hears when it ends. What is said over them is the affair of the file system.

use super::Objecter;
use crate::ClientEffect;
use nacre_types::{Outbox, RequestId};
use nacre_wire::errno::EAGAIN;
use nacre_wire::messages::{FsAdminReply, FsAttached};
use nacre_wire::{Address, ErrorCode, Message, Packet, Peer, SessionId};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::task::Waker;

/// What the user of a session with a server and the machine share.
#[derive(Debug, Default)]
pub(crate) struct LinkShared {
    /// What came; `None` for the end of a session, after which the next packet opens another.
    pub(crate) inbox: RefCell<VecDeque<Option<Packet>>>,
    /// What is to be sent: the number of the request, and the message.
    pub(crate) outbox: RefCell<VecDeque<(u64, Message)>>,
    pub(crate) waker: RefCell<Option<Waker>>,
    pub(crate) dropped: Cell<bool>,
}

#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) address: String,
    pub(crate) shared: Rc<LinkShared>,
    /// The session that last brought something.
    pub(crate) session: Option<SessionId>,
}

/// What a server hears of its clients.
#[derive(Clone, PartialEq, Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all are packets")]
pub enum Heard {
    Packet { from: Peer, packet: Packet },
    Closed(SessionId),
}

/// What a server answers.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all are messages")]
pub(crate) enum Said {
    Message { to: SessionId, seq: u64, message: Message },
    Close(SessionId),
}

/// What a server and the machine share.
#[derive(Debug, Default)]
pub(crate) struct ServiceShared {
    pub(crate) inbox: RefCell<VecDeque<Heard>>,
    pub(crate) outbox: RefCell<VecDeque<Said>>,
    pub(crate) waker: RefCell<Option<Waker>>,
    pub(crate) dropped: Cell<bool>,
}

impl Objecter {
    pub(crate) fn add_link(&mut self, name: String, link: Link) {
        self.links.insert(name, link);
    }

    pub(crate) fn add_service(&mut self, fs: u32, service: Rc<ServiceShared>) {
        self.services.insert(fs, service);
    }

    pub(super) fn send_on_links(&mut self, out: &mut Outbox<ClientEffect>) {
        let epoch = self.following.epoch();
        let client = self.config.client_id;
        let mut closed = Vec::new();
        self.links.retain(|name, link| {
            while let Some((seq, message)) = link.shared.outbox.borrow_mut().pop_front() {
                let packet = Packet::new(epoch, message).request(RequestId { client, seq });
                let to = Address::Mds { name: name.clone(), address: link.address.clone() };
                out.push(ClientEffect::Send { to, packet });
            }
            if link.shared.dropped.get()
                && let Some(session) = link.session
            {
                out.push(ClientEffect::CloseSession(session));
                closed.push(name.clone());
            }
            !link.shared.dropped.get()
        });
        closed.iter().for_each(|name| self.fail_commands(name));
        self.services.retain(|_, service| {
            for said in service.outbox.take() {
                out.push(match said {
                    Said::Message { to, seq, message } => {
                        let packet = Packet::new(epoch, message).request(RequestId { client, seq });
                        ClientEffect::Send { to: Address::Session(to), packet }
                    }
                    Said::Close(session) => ClientEffect::CloseSession(session),
                });
            }
            !service.dropped.get()
        });
    }

    pub(super) fn server_said(&mut self, name: &str, session: SessionId, packet: Packet) {
        let Some(packet) = self.take_command_reply(name, packet) else { return };
        let Some(link) = self.links.get_mut(name) else { return };
        if link.session.is_some_and(|known| known > session) {
            return;
        }
        link.session = Some(session);
        link.shared.inbox.borrow_mut().push_back(Some(packet));
        self.to_wake.extend(link.shared.waker.take());
    }

    /// A client speaks to the file system that it has attached to in this session.
    pub(super) fn client_said(
        &mut self,
        from: Peer,
        packet: Packet,
        out: &mut Outbox<ClientEffect>,
    ) {
        if let Some(attach) = packet.message.fs_attachment() {
            self.served.insert(from.session, attach.fs);
        }
        let fs = match &packet.message {
            Message::FsAdmin(admin) => Some(&admin.fs),
            _ => self.served.get(&from.session),
        };
        if let Some(service) = fs.and_then(|fs| self.services.get(fs)) {
            service.inbox.borrow_mut().push_back(Heard::Packet { from, packet });
            self.to_wake.extend(service.waker.take());
        } else if let Some(attach) = packet.message.fs_attachment() {
            let refused = FsAttached {
                errno: EAGAIN,
                message: format!("file system {} is not served here now", attach.fs),
                ..FsAttached::default()
            };
            let packet = Packet::new(self.following.epoch(), refused).request(packet.request);
            out.push(ClientEffect::Send { to: Address::Session(from.session), packet });
        } else if let Message::FsAdmin(admin) = &packet.message {
            let refused = FsAdminReply {
                code: ErrorCode::TryAgain as i32,
                message: format!("file system {} is not served here now", admin.fs),
                json: String::new(),
            };
            let packet = Packet::new(self.following.epoch(), refused).request(packet.request);
            out.push(ClientEffect::Send { to: Address::Session(from.session), packet });
        }
    }

    /// Whether the session was one with a metadata server or with a client of one.
    pub(super) fn link_closed(&mut self, session: SessionId) -> bool {
        if let Some((name, _)) = self.links.iter().find(|(_, link)| link.session == Some(session)) {
            self.link_failed(&name.clone());
            return true;
        }
        let Some(fs) = self.served.remove(&session) else { return false };
        if let Some(service) = self.services.get(&fs) {
            service.inbox.borrow_mut().push_back(Heard::Closed(session));
            self.to_wake.extend(service.waker.take());
        }
        true
    }

    pub(super) fn link_failed(&mut self, name: &str) {
        self.fail_commands(name);
        let Some(link) = self.links.get_mut(name) else { return };
        link.session = None;
        link.shared.inbox.borrow_mut().push_back(None);
        self.to_wake.extend(link.shared.waker.take());
    }
}
