//! Peers with a good certificate that take all they can get: they get their share, and nobody else
//! notices.

use super::kit::*;
use crate::messenger::{Messenger, MessengerConfig, MessengerEvent, explain};
use bytes::{Bytes, BytesMut};
use nacre_wire::{Address, Message, Packet};
use quinn::{Connection, SendStream};
use std::time::Duration;

const MIB: usize = 1 << 20;

/// A connection of an entity without anything that behaves on top of it.
async fn raw(cluster: &Cluster, entity: &str, server: &Messenger) -> (Messenger, Connection) {
    let client = cluster.bind(entity);
    let quic = client.inner.quic.borrow().client_near.clone();
    let connecting =
        client.inner.endpoint.connect_with(quic, server.local_addr(), "nacre").unwrap();
    let connection = connecting.await.unwrap();
    (client, connection)
}

/// Opens a lane and sends the first `part` bytes of a packet.
async fn begin(connection: &Connection, packet: &Packet, part: usize) -> SendStream {
    let mut stream = connection.open_uni().await.unwrap();
    let mut head = BytesMut::from(&b"NL\x01\x01"[..]);
    packet.write_head(&mut head).unwrap();
    stream.write_all(&head).await.unwrap();
    stream.write_all(&packet.data.bytes[..part]).await.unwrap();
    stream
}

#[test]
fn frames_that_never_end_take_a_share() {
    run(async {
        let cluster = Cluster::new("f");
        let config = MessengerConfig { begun_bytes_max: 64 * MIB, ..cluster.config("osd.0") };
        let server = Messenger::bind(config).unwrap();
        let large = packet(1, 7, vec![1; 8 * MIB].into());
        let (mut clients, mut streams) = (Vec::new(), Vec::new());
        for _ in 0..3 {
            let (client, connection) = raw(&cluster, "client.greedy", &server).await;
            for _ in 0..4 {
                streams.push(begin(&connection, &large, 1000).await);
            }
            clients.push((client, connection));
        }
        // 12 frames of 8 MiB have begun, and 3 of them have a place; others' still arrive.
        while server.stats().begun_bytes < 24 * MIB {
            tokio::task::yield_now().await;
        }
        let other = cluster.bind("client.x");
        other.send(osd(0, &server), large.clone());
        let (from, packet) = received(&server).await;
        assert_eq!(
            (from.entity.to_string().as_str(), packet.data.bytes.len()),
            ("client.x", 8 * MIB)
        );
        assert!((24 * MIB..32 * MIB).contains(&server.stats().begun_bytes));
    });
}

#[test]
fn a_flood_is_read_as_far_as_its_share_goes() {
    run(async {
        let cluster = Cluster::new("f");
        let config = MessengerConfig { inbox_bytes_max: 4 * MIB, ..cluster.config("osd.0") };
        let server = Messenger::bind(config).unwrap();
        let greedy: Vec<Messenger> = (0..3).map(|_| cluster.bind("client.greedy")).collect();
        for client in &greedy {
            for _ in 0..200 {
                client.send(osd(0, &server), packet(2, 1, vec![3; 64 << 10].into()));
            }
        }
        while server.stats().inbox_bytes < 2 * MIB {
            tokio::task::yield_now().await;
        }
        let before = server.stats().frames_received;
        let other = cluster.bind("client.x");
        other.send(osd(0, &server), packet(2, 9, vec![4; 500 << 10].into()));
        while server.stats().inbox_bytes < 2 * MIB + (500 << 10) {
            tokio::task::yield_now().await;
        }
        // Nothing was taken from the inbox so far, and what the greedy one sends stands still.
        assert!(
            server.stats().inbox_bytes < 4 * MIB && server.stats().frames_received < before + 20
        );
        while received(&server).await.1.request.seq != 9 {}
    });
}

#[test]
fn who_never_reads_answers_takes_a_share_of_memory() {
    run(async {
        let cluster = Cluster::new("f");
        let config = MessengerConfig { unread_bytes_max: 64 * MIB, ..cluster.config("osd.0") };
        let server = Messenger::bind(config).unwrap();
        let mut connections = Vec::new();
        let mut sessions = Vec::new();
        for _ in 0..4 {
            connections.push(raw(&cluster, "client.greedy", &server).await);
            match server.next_event().await {
                MessengerEvent::SessionOpened(peer) => sessions.push(peer.session),
                other => panic!("{other:?}"),
            }
        }
        let (other, answers) = (cluster.bind("client.x"), Bytes::from(vec![5; MIB]));
        other.send(osd(0, &server), ping(1));
        let (friend, _) = received(&server).await;
        for _ in 0..20 {
            for session in &sessions {
                server.send(Address::Session(*session), packet(1, 1, answers.clone()));
            }
        }
        assert!(server.stats().send_queue_bytes <= 36 * MIB, "{}", server.stats().send_queue_bytes);
        let mut given_up = 0;
        for (_, connection) in &connections {
            let closed =
                tokio::time::timeout(Duration::from_millis(300), connection.closed()).await;
            given_up += usize::from(
                closed.is_ok_and(|why| explain::explain(&why).contains("queue is full")),
            );
        }
        assert!(given_up > 0);
        // Its share was free all the time.
        server.send(Address::Session(friend.session), packet(1, 2, vec![6; 10 * MIB].into()));
        assert_eq!(received(&other).await.1.data.bytes.len(), 10 * MIB);
    });
}

#[test]
fn one_entity_does_not_take_all_connections() {
    run(async {
        let cluster = Cluster::new("f");
        let server =
            Messenger::bind(MessengerConfig { sessions_max: 8, ..cluster.config("osd.0") })
                .unwrap();
        let mut greedy = Vec::new();
        for _ in 0..4 {
            greedy.push(raw(&cluster, "client.greedy", &server).await);
        }
        let (_client, fifth) = raw(&cluster, "client.greedy", &server).await;
        let reason = explain::explain(&fifth.closed().await);
        assert!(reason.contains("too many connections"), "{reason}");
        let other = cluster.bind("client.x");
        other.send(osd(0, &server), ping(5));
        assert_eq!(received(&server).await.0.entity.to_string(), "client.x");
    });
}

#[test]
fn nothing_is_decoded_for_those_who_may_not_send_it() {
    run(async {
        let cluster = Cluster::new("f");
        let config = MessengerConfig { senders_checked: true, ..cluster.config("osd.0") };
        let server = Messenger::bind(config).unwrap();
        let (client, peer) = (cluster.bind("client.x"), cluster.bind("osd.1"));
        // It would not decode: the session would end.
        let mut frame = ping(3).to_frame();
        frame.body = vec![255; 100].into();
        client.send(osd(0, &server), ping(1));
        assert!(matches!(client.next_event().await, MessengerEvent::SessionOpened(_)));
        let connection =
            client.inner.sessions.borrow().values().next().unwrap().connection().unwrap();
        let mut stream = connection.open_uni().await.unwrap();
        stream.write_all(&[b"NL\x01\x00", &frame.encode().unwrap()[..]].concat()).await.unwrap();
        for _ in 0..2 {
            let (_, answer) = received(&client).await;
            assert!(
                matches!(answer.message, Message::Refused(r) if r.message.contains("may not send Ping"))
            );
        }
        peer.send(osd(0, &server), ping(2));
        assert_eq!(received(&server).await.1.request.seq, 2);
    });
}
