//! A client that reaches an OSD only through another.

use super::kit::*;
use crate::messenger::{Messenger, MessengerConfig};
use bytes::Bytes;
use nacre_types::OsdId;
use nacre_wire::Address;
use std::net::UdpSocket;
use std::time::Duration;

/// An OSD whose TCP port has the number of its UDP port, which a relay relies on.
fn target(cluster: &Cluster) -> Messenger {
    let bind = || Some(cluster.bind("osd.1"));
    std::iter::from_fn(bind)
        .find(|it| it.inner.bulk.port.get() == Some(it.local_addr().port()))
        .unwrap()
}

/// An address of osd.1 at which nothing answers, as long as the socket lives.
fn cut_off() -> (Address, UdpSocket) {
    let silent = UdpSocket::bind("127.0.66.1:0").unwrap();
    (Address::Osd { id: OsdId(1), address: silent.local_addr().unwrap().to_string() }, silent)
}

#[test]
fn a_relay_carries_a_session_whether_the_link_drops_or_rejects() {
    run(async {
        for drops in [true, false] {
            let cluster = Cluster::new("f");
            let (daemon, relay) = (target(&cluster), cluster.bind("osd.2"));
            relay.send(osd(1, &daemon), ping(1));
            received(&daemon).await;

            let (client, (address, silent)) = (cluster.bind("client.x"), cut_off());
            let _silent = drops.then_some(silent);
            client.set_relay(OsdId(1), OsdId(2), relay.local_addr());
            for (seq, bytes) in (1..).zip([1, 6 << 20, 5000]) {
                let sent = packet(1, seq, Bytes::from(vec![seq as u8; bytes]));
                client.send(address.clone(), sent.clone());
                let (from, arrived) = received(&daemon).await;
                assert_eq!(from.entity.to_string(), "client.x");
                daemon.send(Address::Session(from.session), arrived);
                assert!(received(&client).await.1 == sent);
            }
        }
    });
}

#[test]
fn a_relay_connects_to_no_osd_that_it_has_not_dialed_itself() {
    run(async {
        let cluster = Cluster::new("f");
        let (daemon, relay) = (target(&cluster), cluster.bind("osd.2"));
        daemon.send(osd(2, &relay), ping(1));
        received(&relay).await;

        let handshake_timeout = Duration::from_secs(1);
        let config = MessengerConfig { handshake_timeout, ..cluster.config("client.x") };
        let (client, (address, _)) = (Messenger::bind(config).unwrap(), cut_off());
        client.set_relay(OsdId(1), OsdId(2), relay.local_addr());
        client.send(address.clone(), ping(2));
        assert_eq!(failure(&client).await.0, address);
        assert_eq!(daemon.stats().sessions_accepted, 0);
    });
}
