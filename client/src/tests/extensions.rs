//! What a client, and through it a metadata server, does with extensions that it must not take.

use super::fake::{FSID, Fake};
use crate::{ClientConfig, ClientEffect, ClientEvent, Cluster};
use nacre_extension::{Exchange, carrier};
use nacre_history::{Notice, Verdict};
use nacre_types::{Epoch, Instant, Level};
use nacre_wire::messages::Maps;
use nacre_wire::{ErrorCode, Message, Packet, Peer, SessionId, envelope};

const RECEIVERS: [&str; 2] = ["client.a", "mds.a"];

fn client(entity: &str) -> Cluster {
    Cluster::new(ClientConfig::new(entity.parse().unwrap(), 1, FSID, Vec::new(), 1))
}

/// Delivers a packet, and returns the refusal that it gets.
fn deliver(client: &Cluster, from: &str, packet: Packet) -> Option<(ErrorCode, String)> {
    let from = Peer { session: SessionId(1), entity: from.parse().unwrap() };
    client.step(Instant::ZERO, ClientEvent::Received { from, packet });
    client.take_effects().into_iter().find_map(|effect| match effect {
        ClientEffect::Send { packet: Packet { message: Message::Refused(it), .. }, .. } => {
            Some((it.code(), it.message))
        }
        _ => None,
    })
}

fn maps_with(verdict: Verdict) -> Packet {
    let map = Fake::new(1).map;
    let (newest, osdmap) = (map.epoch().0, Some(map.encode()));
    let maps = Maps { fsid: FSID.into(), osdmap, newest, ..Maps::default() };
    let notice = Notice { verdict: verdict.into(), ..Notice::default() };
    carrier::attach(Packet::new(map.epoch(), maps), notice, Level::new(4)).unwrap()
}

#[test]
fn a_field_counts_only_from_its_sender() {
    for client in RECEIVERS.map(client) {
        let (code, _) = deliver(&client, "osd.1", maps_with(Verdict::Shared)).unwrap();
        assert_eq!(code, ErrorCode::NotPermitted);
        assert_eq!(deliver(&client, "mon.a", maps_with(Verdict::Forked)), None);
        assert!(client.current_osdmap().is_none());

        assert_eq!(deliver(&client, "mon.a", maps_with(Verdict::Shared)), None);
        assert!(client.current_osdmap().is_some());
    }
}

#[test]
fn unknown_messages_and_those_for_others_are_refused() {
    for client in RECEIVERS.map(client) {
        for from in ["mon.a", "osd.1", "mds.b", "client.b"] {
            let unknown = Packet::new(Epoch::ZERO, envelope::wrap(2999, "?".into()).unwrap());
            let (code, text) = deliver(&client, from, unknown).unwrap();
            assert_eq!(code, ErrorCode::NotSupported);
            assert!(text.contains("extension 2999 is unknown"), "{text}");

            let booking = carrier::packet(Epoch::ZERO, Exchange::default(), Level::new(4));
            let (_, text) = deliver(&client, from, booking.unwrap()).unwrap();
            assert!(text.contains("may not send the extension Exchange"), "{text}");
        }
    }
}
