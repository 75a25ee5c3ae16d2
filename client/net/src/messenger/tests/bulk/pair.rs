//! A client and an OSD whose bulk connections pass through a relay that can inject faults.

use crate::messenger::tests::kit::*;
use crate::messenger::{Messenger, MessengerConfig, bulk::Link, bulk::Mode};
use bytes::Bytes;
use nacre_wire::{Address, Packet};
use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::spawn_local;

pub const LARGE: usize = 200_000;

#[derive(Clone, Copy)]
pub enum Fault {
    Damage,
    Cut,
    Stall,
}

#[derive(Default)]
pub struct Relay {
    pub accepted: Cell<usize>,
    pub open: Cell<usize>,
    pub bytes: Cell<usize>,
    /// Applies once `bytes` exceeds the number.
    pub fault: Cell<Option<(usize, Fault)>>,
}

impl Relay {
    pub async fn run(self: Rc<Relay>, listener: TcpListener, port: u16) {
        while let Ok((mut near, _)) = listener.accept().await {
            let mut far = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            let relay = self.clone();
            relay.accepted.update(|n| n + 1);
            relay.open.update(|n| n + 1);
            spawn_local(async move {
                let _ = (near.set_nodelay(true), far.set_nodelay(true));
                let (near, far) = (near.split(), far.split());
                tokio::select! {
                    _ = relay.copy(near.0, far.1) => {}
                    _ = relay.copy(far.0, near.1) => {}
                }
                relay.open.update(|n| n - 1);
            });
        }
    }

    async fn copy(
        &self,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
    ) -> io::Result<()> {
        let mut buffer = vec![0; 20_000];
        while let length @ 1.. = from.read(&mut buffer).await? {
            self.bytes.update(|n| n + length);
            match self.fault.get().filter(|(after, _)| self.bytes.get() > *after) {
                Some((_, Fault::Damage)) => buffer[length / 2] ^= 1,
                Some((_, Fault::Cut)) => break,
                Some((_, Fault::Stall)) => continue,
                None => {}
            }
            to.write_all(&buffer[..length]).await?;
        }
        Ok(())
    }
}

pub struct Pair {
    pub cluster: Cluster,
    pub client: Messenger,
    pub server: Messenger,
    pub relay: Rc<Relay>,
    /// The OSD's own TCP port.
    pub port: u16,
}

impl Pair {
    pub async fn new() -> Pair {
        Pair::with(|_| {}).await
    }

    pub async fn with(change: impl Fn(&mut MessengerConfig)) -> Pair {
        let cluster = Cluster::new("f");
        let [client, server] = ["client.x", "osd.0"].map(|entity| {
            let mut config = cluster.config(entity);
            change(&mut config);
            Messenger::bind_with(config, Mode::AnyPort).unwrap()
        });
        let (port, relay) = (server.inner.bulk.port.get().unwrap(), Rc::<Relay>::default());
        let pair = Pair { cluster, client, server, relay, port };
        spawn_local(pair.relay.clone().run(pair.intercept().await, port));
        pair
    }

    /// Makes the OSD offer the port of the returned listener.
    pub async fn intercept(&self) -> TcpListener {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        self.server.inner.bulk.port.set(Some(listener.local_addr().unwrap().port()));
        listener
    }

    /// Sends a packet to the OSD and back. Returns the client's address at the OSD.
    pub async fn round_trip(&self, sent: Packet) -> Address {
        self.client.send(osd(0, &self.server), sent.clone());
        let (from, packet) = received(&self.server).await;
        self.server.send(Address::Session(from.session), packet);
        assert!(received(&self.client).await.1.data == sent.data);
        Address::Session(from.session)
    }

    /// Exchanges large packets until both directions use TCP.
    pub async fn warm_up(&self) -> Address {
        loop {
            let before = self.relay.bytes.get();
            let client = self.round_trip(sized(0, LARGE)).await;
            if self.relay.bytes.get() > before + 2 * LARGE {
                return client;
            }
        }
    }

    /// Exchanges many more large packets than a handshake has round trips.
    pub async fn exchange(&self) {
        for seq in 0..30 {
            self.round_trip(sized(seq, LARGE)).await;
        }
    }

    pub fn is_paused(&self) -> bool {
        self.client.inner.bulk.is_paused(&self.server.local_addr().to_string())
    }

    /// Bulk connections and handshakes at both ends together.
    pub fn places(&self) -> usize {
        self.client.inner.bulk.places.used() + self.server.inner.bulk.places.used()
    }
}

/// The bulk connection of the client lane in a messenger's only session.
pub fn link(messenger: &Messenger) -> Option<Rc<Link>> {
    messenger.inner.sessions.borrow().values().next()?.bulk[1].link()
}

/// A packet of the client lane whose payload depends on `seq`.
pub fn sized(seq: u64, bytes: usize) -> Packet {
    let pattern: Vec<u8> = (0..251).map(|at| (at + seq) as u8).collect();
    packet(1, seq, Bytes::from(pattern.repeat(bytes / 251 + 1)).slice(..bytes))
}

pub async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}
