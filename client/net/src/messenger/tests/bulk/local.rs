//! Bulk connections over a Unix socket.

use super::handshake::request_offer;
use super::pair::{LARGE, Pair, link, sized};
use crate::messenger::tests::kit::*;
use crate::messenger::{Messenger, MessengerEvent, bulk::Mode};
use nacre_wire::bulk::Marker;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

async fn local_pair() -> Pair {
    let pair = Pair::new().await;
    pair.client.inner.enable_local_sockets();
    pair.server.inner.enable_local_sockets();
    pair
}

async fn present(name: [u8; 32], token: [u8; 32]) -> UnixStream {
    let path = name.iter().fold("\0nacre-".to_owned(), |path, byte| path + &format!("{byte:02x}"));
    let mut stream = UnixStream::connect(path).await.unwrap();
    stream.write_all(&token).await.unwrap();
    stream
}

#[test]
fn order_holds_while_a_lane_alternates_between_quic_and_a_unix_socket() {
    run(async {
        let pair = local_pair().await;
        super::alternate(&pair).await;
        assert_eq!(pair.relay.accepted.get(), 0);
    });
}

#[test]
fn tcp_is_used_unless_both_ends_have_the_socket_in_one_namespace() {
    run(async {
        for end in ["client", "server", "elsewhere"] {
            let pair = Pair::new().await;
            if end != "server" {
                pair.client.inner.enable_local_sockets();
            }
            if end != "client" {
                pair.server.inner.enable_local_sockets();
            }
            if end == "elsewhere" {
                // The name could be anybody's there, so even a socket that answers is not used.
                pair.server.inner.bulk.pretend_other_namespace();
            }
            pair.warm_up().await;
        }
    });
}

#[test]
fn a_token_works_once_and_a_local_peer_is_checked_like_any_other() {
    run(async {
        let mut pair = local_pair().await;
        let mut config = pair.cluster.config("osd.0");
        config.senders_checked = true;
        let ([used, _, name], _send, mut receive) = request_offer(&pair).await;
        assert!(present(name, [0; 32]).await.read_u8().await.is_err());
        let _right = present(name, used).await;
        receive.read_exact(&mut [0; 32]).await.unwrap();
        assert!(present(name, used).await.read_u8().await.is_err());

        pair.server = Messenger::bind_with(config, Mode::AnyPort).unwrap();
        pair.server.inner.enable_local_sockets();
        pair.client = pair.cluster.bind("client.y");
        let mut refusals_on_the_socket = 0;
        while refusals_on_the_socket < 3 {
            // A client may not send replies.
            pair.client.send(osd(0, &pair.server), sized(1, LARGE));
            assert_eq!(received(&pair.client).await.1.message.name(), "Refused");
            refusals_on_the_socket +=
                u32::from(link(&pair.client).is_some_and(|it| it.bytes_sent() > 0));
        }
        link(&pair.client).unwrap().write(&mut [Marker::OPEN.encode()]).await.unwrap();
        while let event = pair.server.next_event().await
            && !matches!(event, MessengerEvent::SessionClosed { .. })
        {
            assert!(matches!(event, MessengerEvent::SessionOpened(_)), "{event:?}");
        }
        assert_eq!(pair.server.stats().protocol_errors, 1);
    });
}
