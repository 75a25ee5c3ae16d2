//! A transport with a worker, against a messenger that plays an OSD.

use super::super::router::tests::{read, reply};
use super::*;
use crate::messenger::MessengerConfig;
use crate::tls::{ClusterCa, Credentials, Validity};

const LARGE: u64 = 1 << 20;
const BUSY: usize = 8;

struct Pair {
    client: Transport,
    osd: Messenger,
}

fn run(sessions_max: usize, test: impl AsyncFnOnce(Pair)) {
    let ca = ClusterCa::create("transport-test").unwrap();
    let bind = |entity: &str, listen| {
        let entity = entity.parse().unwrap();
        let (cert_pem, key_pem) = ca.issue(&entity, Validity::default()).unwrap();
        let (fsid, ca_pem) = (ca.fsid().into(), ca.certificate_pem().into());
        let own = Credentials { fsid, entity, monitors: vec![], ca_pem, cert_pem, key_pem };
        Messenger::bind(MessengerConfig { sessions_max, ..MessengerConfig::new(own, listen) })
    };
    let test = async {
        let client = Transport::new(bind("client.a", None).unwrap());
        client.use_workers(2);
        let osd = bind("osd.0", "127.0.0.1:0".parse().ok()).unwrap();
        tokio::time::timeout(Duration::from_secs(60), test(Pair { client, osd })).await
    };
    crate::reactor::block_on(test).unwrap().expect("the test hangs");
}

impl Pair {
    fn send(&self, seq: u64, inflight: usize) {
        let to = Address::Osd { id: OsdId(0), address: self.osd.local_addr().to_string() };
        self.client.send(to, read(0, seq, LARGE), inflight);
    }

    /// The session in which the OSD receives the request.
    async fn round_trip(&self, seq: u64, inflight: usize) -> SessionId {
        self.send(seq, inflight);
        let (session, packet) = self.osd_receives().await;
        self.osd.send(Address::Session(session), reply(packet));
        loop {
            if let MessengerEvent::Received { from, packet } = self.client.next_event().await {
                assert_eq!((from.session, packet.request.seq), (session_of(OsdId(0)), seq));
                return session;
            }
        }
    }

    async fn osd_receives(&self) -> (SessionId, Packet) {
        loop {
            if let MessengerEvent::Received { from, packet } = self.osd.next_event().await {
                return (from.session, packet);
            }
        }
    }
}

async fn closed(next: impl AsyncFn() -> MessengerEvent) -> SessionId {
    loop {
        if let MessengerEvent::SessionClosed { session, .. } = next().await {
            return session;
        }
    }
}

#[test]
fn two_sessions_appear_as_one() {
    run(100, async |pair| {
        let (direct, worker) = (pair.round_trip(1, 1).await, pair.round_trip(2, BUSY).await);
        assert_ne!(direct, worker);
        assert_eq!(pair.round_trip(3, 1).await, direct);
        pair.client.send(Address::Session(session_of(OsdId(0))), read(1, 4, LARGE), BUSY);
        assert_eq!(pair.osd_receives().await.0, direct);
        for session in [worker, direct] {
            pair.osd.close_session(session);
            assert_eq!(closed(async || pair.client.next_event().await).await, session_of(OsdId(0)));
        }
        assert_ne!(pair.round_trip(5, BUSY).await, worker);
    });
}

#[test]
fn a_refused_worker_falls_back_to_the_direct_session() {
    // One entity gets half of the sessions.
    run(2, async |pair| {
        let direct = pair.round_trip(1, 1).await;
        pair.send(2, BUSY);
        assert_eq!(closed(async || pair.client.next_event().await).await, session_of(OsdId(0)));
        assert_eq!(pair.round_trip(2, BUSY).await, direct);
    });
}

#[test]
fn an_unused_link_is_closed_and_shutdown_sends_what_is_queued() {
    run(100, async |pair| {
        let first = pair.round_trip(1, BUSY).await;
        pair.client.maintain(Instant::ZERO);
        assert_eq!(pair.round_trip(2, BUSY).await, first);
        (1..=2).for_each(|n| pair.client.maintain(Instant::ZERO + MAINTENANCE_PERIOD * n));
        assert_eq!(closed(async || pair.osd.next_event().await).await, first);
        let second = pair.round_trip(3, BUSY).await;
        pair.send(4, BUSY);
        pair.client.shutdown().await;
        assert_eq!(pair.osd_receives().await, (second, read(0, 4, LARGE)));
    });
}

#[test]
fn a_resend_is_dropped_only_while_its_first_copy_waits_for_the_connection() {
    for inflight in [1, BUSY] {
        run(100, async |pair| {
            for seq in [1, 2, 1, 2, 1, 3] {
                pair.send(seq, inflight);
            }
            for seq in 1..=3 {
                assert_eq!(pair.osd_receives().await.1.request.seq, seq);
            }
            pair.round_trip(4, inflight).await;
            pair.round_trip(1, inflight).await;
        });
    }
}
