//! Handles of sessions: of a client with a metadata server, and of a server with its clients.

use crate::Cluster;
use crate::objecter::{Heard, LinkShared, Said, ServiceShared};
use nacre_wire::{Message, Packet, SessionId};
use std::rc::Rc;
use std::task::{Context, Poll};

/// A client's session with one metadata server. It is dialed when something is sent, also again.
pub struct Link {
    cluster: Cluster,
    shared: Rc<LinkShared>,
}

impl Link {
    /// A link to the server of that name at `ip:port`, as the fsmap has them. Nothing is dialed
    /// yet.
    pub fn open(cluster: &Cluster, name: &str, address: &str) -> Link {
        let shared = cluster.add_link(name, address);
        Link { cluster: cluster.clone(), shared }
    }

    /// Queues a message for the driver's next step; `seq` is the number of its request.
    pub fn send(&self, seq: u64, message: impl Into<Message>) {
        self.shared.outbox.borrow_mut().push_back((seq, message.into()));
        self.cluster.wake_driver();
    }

    /// The next packet; `None` when the session has ended and what was sent may be lost.
    pub fn poll_next(&self, cx: &Context<'_>) -> Poll<Option<Packet>> {
        if let Some(event) = self.shared.inbox.borrow_mut().pop_front() {
            return Poll::Ready(event);
        }
        *self.shared.waker.borrow_mut() = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.shared.dropped.set(true);
        self.cluster.wake_driver();
    }
}

/// All sessions of clients with one file system, in the process of a metadata server.
pub struct Service {
    cluster: Cluster,
    shared: Rc<ServiceShared>,
}

impl Service {
    /// Begins to take what clients say to the file system with that number in the fsmap, until the
    /// handle is dropped.
    pub fn open(cluster: &Cluster, fs: u32) -> Service {
        let shared = Rc::new(ServiceShared::default());
        cluster.add_service(fs, shared.clone());
        Service { cluster: cluster.clone(), shared }
    }

    /// Queues a message to a client for the driver's next step; `seq` is the number of the request
    /// that it answers.
    pub fn send(&self, to: SessionId, seq: u64, message: Message) {
        self.shared.outbox.borrow_mut().push_back(Said::Message { to, seq, message });
        self.cluster.wake_driver();
    }

    /// Ends a client's session, after what was queued before.
    pub fn close(&self, session: SessionId) {
        self.shared.outbox.borrow_mut().push_back(Said::Close(session));
        self.cluster.wake_driver();
    }

    /// The next packet of any client, or the end of a session. Only the last to poll is woken.
    pub fn poll_next(&self, cx: &Context<'_>) -> Poll<Heard> {
        if let Some(event) = self.shared.inbox.borrow_mut().pop_front() {
            return Poll::Ready(event);
        }
        *self.shared.waker.borrow_mut() = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        self.shared.dropped.set(true);
        self.cluster.wake_driver();
    }
}
