//! Bulk connections that cannot or must not be opened. The session continues on QUIC.

use super::pair::{Fault, LARGE, Pair, sized, until};
use crate::messenger::tests::kit::*;
use crate::messenger::{Messenger, MessengerConfig, bulk::Mode, explain};
use nacre_wire::bulk::Marker;
use quinn::{Connection, RecvStream, SendStream};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_rustls::client::TlsStream;

fn connection(messenger: &Messenger) -> Connection {
    messenger.inner.sessions.borrow().values().next().unwrap().connection().unwrap()
}

/// Requests a bulk connection by hand. Returns the token and the stream.
async fn request(pair: &Pair) -> ([u8; 32], SendStream, RecvStream) {
    let ([token, _, _], send, receive) = request_offer(pair).await;
    (token, send, receive)
}

/// The same, with the namespace and name of the Unix socket after the token.
pub async fn request_offer(pair: &Pair) -> ([[u8; 32]; 3], SendStream, RecvStream) {
    pair.round_trip(ping(0)).await;
    let (mut send, mut receive) = connection(&pair.client).open_bi().await.unwrap();
    send.write_all(&[2, 1]).await.unwrap();
    assert_eq!(receive.read_u16_le().await.ok(), pair.server.inner.bulk.port.get());
    let mut offer = [[0; 32]; 3];
    receive.read_exact(offer.as_flattened_mut()).await.unwrap();
    (offer, send, receive)
}

async fn connect_as(messenger: &Messenger, port: u16) -> TlsStream<TcpStream> {
    let host = IpAddr::from(Ipv4Addr::LOCALHOST);
    let connector = messenger.inner.quic.borrow().bulk_connector.clone();
    connector.connect(host.into(), TcpStream::connect((host, port)).await.unwrap()).await.unwrap()
}

/// Sends a token and the padding. A rejection may interrupt that.
async fn present(messenger: &Messenger, port: u16, token: [u8; 32]) -> TlsStream<TcpStream> {
    let mut tls = connect_as(messenger, port).await;
    let _ = tls.write_all(&[&token[..], &[0; 32 << 10]].concat()).await;
    let _ = tls.flush().await;
    tls
}

#[test]
fn a_closed_port_is_tried_again_after_a_pause() {
    run(async {
        let pair = Pair::new().await;
        let reserved = TcpSocket::new_v4().unwrap();
        reserved.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let relay =
            pair.server.inner.bulk.port.replace(Some(reserved.local_addr().unwrap().port()));
        for end in [&pair.client, &pair.server] {
            end.inner.bulk.period.set(Duration::from_millis(200));
        }
        while !pair.is_paused() {
            pair.round_trip(sized(0, LARGE)).await;
        }
        pair.server.inner.bulk.port.set(relay);
        pair.warm_up().await;
    });
}

#[test]
fn frames_do_not_wait_for_a_port_that_is_silent_or_drops_large_segments() {
    for passed_bytes in [0, 10_000] {
        run(async {
            let pair = Pair::new().await;
            pair.relay.fault.set(Some((passed_bytes, Fault::Stall)));
            while pair.relay.accepted.get() < 1 || pair.relay.bytes.get() <= passed_bytes {
                pair.round_trip(sized(0, LARGE)).await;
            }
            pair.round_trip(sized(1, LARGE)).await;
            assert_eq!(pair.places(), 2, "both ends are still waiting");
            pair.exchange().await;
        });
    }
}

#[test]
fn an_osd_whose_tcp_port_is_taken_offers_another() {
    run(async {
        let mut pair = Pair::new().await;
        let _taken = loop {
            let taken = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let listen = taken.local_addr().ok();
            // The UDP port of that number may be in use.
            let config = MessengerConfig { listen, ..pair.cluster.config("osd.0") };
            if let Ok(server) = Messenger::bind_with(config, Mode::On) {
                pair.server = server;
                break taken;
            }
        };
        let port = pair.server.inner.bulk.port.get().unwrap();
        assert_ne!(port, pair.server.local_addr().port());
        tokio::task::spawn_local(pair.relay.clone().run(pair.intercept().await, port));
        pair.warm_up().await;
    });
}

/// An end that is turned off has the transport parameters of release 0.1.0.
#[test]
fn either_end_can_turn_it_off() {
    run(async {
        for entity in ["client.x", "osd.0"] {
            let mut pair = Pair::new().await;
            let off = Messenger::bind_with(pair.cluster.config(entity), Mode::Off).unwrap();
            assert_eq!(off.inner.bulk.port.get(), None);
            *(if entity == "osd.0" { &mut pair.server } else { &mut pair.client }) = off;
            pair.exchange().await;
            assert_eq!((pair.relay.accepted.get(), pair.places()), (0, 0));
        }
    });
    assert_eq!(Mode::parse("off".as_ref()).unwrap(), Mode::Off);
    let error = Mode::parse("no".as_ref()).unwrap_err().to_string();
    assert_eq!(error, "NACRE_BULK_TCP is \"no\": set it to on, off or any-port");
}

#[test]
fn metadata_servers_offer_bulk_connections_and_monitors_do_not() {
    run(async {
        for (entity, offers) in [("mon.a", false), ("mds.a", true)] {
            assert_eq!(Cluster::new("f").bind(entity).inner.bulk.port.get().is_some(), offers);
        }
    });
}

#[test]
fn an_entity_that_has_its_share_of_connections_stays_on_quic() {
    run(async {
        let pair = Pair::new().await;
        let tag = pair.client.credentials().entity.tag();
        let _share = pair.server.inner.bulk.places.take(tag, 512).unwrap();
        pair.exchange().await;
        assert_eq!(pair.relay.accepted.get(), 0);
    });
}

#[test]
fn a_token_works_once_and_only_for_the_sessions_peer() {
    run(async {
        let pair = Pair::new().await;
        let (token, _send, mut receive) = request(&pair).await;
        let _stolen = present(&pair.cluster.bind("client.y"), pair.port, token).await;
        assert!(receive.read_u8().await.is_err());

        let (used, (token, _send, mut receive)) = (token, request(&pair).await);
        for wrong in [used, [0; 32]] {
            assert!(present(&pair.client, pair.port, wrong).await.read_u8().await.is_err());
        }
        let _right = present(&pair.client, pair.port, token).await;
        receive.read_exact(&mut [0; 32]).await.unwrap();
    });
}

#[test]
fn a_proxy_that_terminates_tls_gets_no_frame_even_with_valid_certificates() {
    run(async {
        let pair = Pair::new().await;
        let listener = pair.intercept().await;
        pair.round_trip(sized(0, LARGE)).await;
        let acceptor = pair.server.inner.quic.borrow().bulk_acceptor.clone();
        let mut near = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
        let mut token = [0; 32];
        near.read_exact(&mut token).await.unwrap();
        near.read_exact(&mut vec![0; 32 << 10]).await.unwrap();
        near.write_all(&vec![0; 32 << 10]).await.unwrap();
        near.flush().await.unwrap();
        let _far = present(&pair.client, pair.port, token).await;
        pair.exchange().await;
        assert!(near.read_u8().await.is_err());
    });
}

#[test]
fn silent_connections_of_one_host_leave_room_for_others() {
    run(async {
        let pair = Pair::new().await;
        let _expected = request(&pair).await;
        let mut silent = Vec::new();
        for _ in 0..65 {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
            silent.push(socket.connect((Ipv4Addr::LOCALHOST, pair.port).into()).await.unwrap());
        }
        let is_closed = |stream: &&TcpStream| matches!(stream.try_read(&mut [0]), Ok(0));
        until(|| silent.iter().filter(is_closed).count() == 1).await;
        pair.warm_up().await;
    });
}

#[test]
fn a_second_stream_cannot_take_a_lanes_connection() {
    run(async {
        let pair = Pair::new().await;
        pair.warm_up().await;
        let connection = connection(&pair.client);
        let mut stream = connection.open_uni().await.unwrap();
        stream.write_all(&[b"NL\x01\x01", &Marker::OPEN.encode()[..]].concat()).await.unwrap();
        closed(&pair.server).await;
        until(|| pair.places() == 0).await;
    });
}

#[test]
fn unknown_requests_are_declined_and_a_stray_marker_ends_the_session() {
    run(async {
        let pair = Pair::new().await;
        pair.round_trip(ping(0)).await;
        let connection = connection(&pair.client);
        // The first is a request of release 0.2.0.
        for request in [[1, 1], [3, 1], [2, 0], [2, 4]].repeat(3) {
            let (mut send, mut receive) = connection.open_bi().await.unwrap();
            send.write_all(&request).await.unwrap();
            assert!(receive.read_to_end(64).await.unwrap().is_empty());
        }
        let mut stream = connection.open_uni().await.unwrap();
        stream.write_all(&[b"NL\x01\x01", &Marker::OPEN.encode()[..]].concat()).await.unwrap();
        let reason = explain::explain(&connection.closed().await);
        assert!(reason.contains("without a bulk connection"), "{reason}");
    });
}
