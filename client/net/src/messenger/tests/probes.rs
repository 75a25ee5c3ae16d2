//! Probes between real endpoints.

use super::kit::*;
use bytes::Bytes;
use std::time::Duration;

#[test]
fn an_osd_measures_the_link_to_a_peer_that_it_has_dialed() {
    run(async {
        let cluster = Cluster::new("f");
        let (one, other) = (cluster.bind("osd.1"), cluster.bind("osd.2"));
        one.inner.probes.includes_near.set(true);
        one.send(osd(2, &other), ping(1));
        received(&other).await;

        let mut samples = Vec::new();
        while !samples.iter().any(|sample: &nacre_extension::LinkSample| sample.probes > 0) {
            tokio::time::sleep(Duration::from_millis(50)).await;
            samples.extend(one.take_link_report().samples);
        }
        assert!(samples.iter().all(|sample| sample.osd == 2 && sample.losses == 0), "{samples:?}");
        assert!(samples.iter().any(|sample| sample.rtt_us.is_some()), "{samples:?}");
        assert!(other.take_link_report().samples.is_empty());
    });
}

#[test]
fn a_client_that_sends_a_datagram_loses_its_session() {
    run(async {
        let cluster = Cluster::new("f");
        let daemon = cluster.bind("osd.1");
        let client = cluster.bind("client.x");
        // Unlike a client's own settings, these allow datagrams.
        client.inner.quic.borrow_mut().client_near.transport_config(Default::default());
        client.send(osd(1, &daemon), ping(1));
        assert_eq!(received(&daemon).await.0.entity.to_string(), "client.x");

        let connection = client.inner.sessions.borrow().values().find_map(|it| it.connection());
        connection.unwrap().send_datagram(Bytes::from_static(b"x")).unwrap();
        closed(&daemon).await;
    });
}
