//! What an OSD does with extensions: in both encodings, from wrong senders, and unknown ones.

use crate::pg::State;
use crate::testing::{Cluster, FSID, MON, PG, POOL, STRANGER, object};
use nacre_erasure::messages::{Body, List, Reply, ShardMessage};
use nacre_extension::{Embedded as _, Exchange, Extension, attach, carrier, receive};
use nacre_history::{Anchor, Notice, Rejoin, Report, Verdict};
use nacre_maps::Pool;
use nacre_types::{EntityKind, Level, ObjectId, OsdId, PgId, PoolId};
use nacre_wire::messages::{CommandReply, Maps, Ping};
use nacre_wire::{Data, ErrorCode, Message, Packet, envelope};
use prost::Message as _;

const SHARDS: PoolId = PoolId(2);

/// Delivers a packet to osd.0, and returns its only reply.
fn reply_to(c: &mut Cluster, from: u64, packet: Packet) -> Packet {
    c.network.clear();
    c.deliver(from, 0, packet);
    let mut replies = c.network.iter().filter(|(_, to, _)| *to == from);
    let (.., reply) = replies.next().expect("a reply");
    assert_eq!(replies.next(), None);
    reply.clone()
}

fn refusal(reply: Packet) -> (ErrorCode, String) {
    let Message::Refused(refused) = reply.message else { panic!("{reply:?}") };
    (refused.code(), refused.message)
}

fn message_of(packet: &Packet) -> Extension {
    let extensions = receive(&packet.message, &packet.data, EntityKind::Osd, EntityKind::Osd);
    extensions.unwrap().take_message().unwrap()
}

#[test]
fn a_booking_is_taken_in_either_encoding_and_only_from_an_osd() {
    let mut c = Cluster::new(3, 3, 1);
    c.authorize(STRANGER, Some("allow *"));
    let booking = Exchange { account: 1, number: 2, amount: 3, booked: 0 };
    let released = nacre_extension::packet(c.map.epoch(), booking.clone());
    let carried = carrier::packet(c.map.epoch(), booking, Level::new(4)).unwrap();

    for packet in [released, carried] {
        let reply = message_of(&reply_to(&mut c, 1, packet.clone()));
        assert!(matches!(reply, Extension::Exchange(Exchange { number: 2, amount: 0, .. })));
        for from in [STRANGER, MON] {
            let (_, text) = refusal(reply_to(&mut c, from, packet.clone()));
            assert!(text.contains("may not send"), "{text}");
        }
    }
}

#[test]
fn a_field_is_checked_apart_from_its_message() {
    let mut c = Cluster::new(3, 3, 1);
    let level = Level::new(4);

    // An OSD may send maps, but only a monitor may halt it.
    let halt = Notice { is_halted: true, ..Notice::default() };
    let maps = carrier::attach(Packet::new(c.map.epoch(), Maps::default()), halt, level).unwrap();
    let (code, text) = refusal(reply_to(&mut c, 1, maps));
    assert_eq!(code, ErrorCode::NotPermitted);
    assert_eq!(text, "an OSD may not send the extension Notice to an OSD");

    let to_instance = c.map.osd(OsdId(0)).unwrap().instance;
    let ping = Packet::new(c.map.epoch(), Ping { from: 1, to_instance, ..Ping::default() });
    let ping = carrier::attach(ping, Report::default(), level).unwrap();
    assert_eq!(reply_to(&mut c, 1, ping).message.name(), "Pong");
}

#[test]
fn an_unknown_extension_is_refused() {
    let mut c = Cluster::new(3, 3, 1);
    let packet = Packet::new(c.map.epoch(), envelope::wrap(4999, "?".into()).unwrap());
    let (code, text) = refusal(reply_to(&mut c, 1, packet));
    assert_eq!(code, ErrorCode::NotSupported);
    assert!(text.contains("extension 4999 is unknown"), "{text}");
}

#[test]
fn an_osd_drops_its_pgs_only_after_its_history_was_discarded() {
    let mut c = Cluster::new(3, 3, 1);
    let epoch = c.map.epoch();
    let anchor = |choices| Some(Anchor { position: 1, choices, ..Anchor::default() });
    let notice = |verdict: Verdict, choices| {
        let notice =
            Notice { verdict: verdict.into(), anchor: anchor(choices), ..Notice::default() };
        attach(Packet::new(epoch, Maps { fsid: FSID.into(), ..Maps::default() }), &notice)
    };
    let mut reply = CommandReply::default();
    Rejoin { anchor: anchor(1), ..Rejoin::default() }.embed(&mut reply);
    let rejoin = Packet::new(epoch, reply);
    let has_pg =
        |c: &Cluster| c.osds[&OsdId(0)].pg(PG).is_some_and(|pg| *pg.state() != State::Removing);
    let shown =
        |c: &Cluster| Report::decode(&c.osds[&OsdId(0)].encoded_report()[..]).unwrap().anchor;

    c.deliver(MON, 0, notice(Verdict::Shared, 0));
    c.deliver(MON, 0, rejoin.clone());
    assert!(has_pg(&c));

    c.deliver(MON, 0, notice(Verdict::Discarded, 1));
    c.run_until("it asks what to keep", |c| c.delivered.contains_key("Command"));
    assert_eq!(refusal(reply_to(&mut c, 1, rejoin.clone())).0, ErrorCode::NotPermitted);
    assert!(has_pg(&c) && shown(&c) == anchor(0));

    c.deliver(MON, 0, rejoin.clone());
    c.deliver(MON, 0, rejoin);
    assert!(!has_pg(&c));
    c.run_until("it has the chosen history", |c| shown(c) == anchor(1));
}

/// The primary of `PG` asks another OSD for the keys in a PG's range.
fn list(c: &mut Cluster, range_of: PgId) -> Reply {
    let primary = c.primary(PG);
    let holder = (primary.0 + 1) % 3;
    let (after, end) = ObjectId::pg_key_range(range_of, 1);
    let message = ShardMessage { call: 7, body: Some(Body::List(List { after, end })) };
    c.network.clear();
    c.deliver(
        primary.0.into(),
        holder.into(),
        nacre_extension::packet(c.map.epoch(), message).on(PG),
    );

    let (.., reply) = c.network.pop_front().expect("a reply");
    match message_of(&reply) {
        Extension::ShardMessage(ShardMessage { call: 7, body: Some(Body::Reply(reply)) }) => reply,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_primary_lists_only_the_shards_of_its_own_pg() {
    let mut c = Cluster::new(3, 3, 1);
    c.op(
        &object("private"),
        vec![nacre_wire::op::ObjectOpKind::Create(Default::default())],
        Data::default(),
    );
    assert_eq!(list(&mut c, PG), Reply { code: ErrorCode::TryAgain as i32, ..Reply::default() });

    c.change(|map, step| {
        let mut pool = map.pool(POOL).unwrap().clone();
        let options =
            [(Pool::ERASURE, "2+1"), (Pool::SHARD_POOL, "2"), (Pool::ERASURE_MIN_BYTES, "4096")];
        pool.options.extend(options.map(|(key, value)| (key.into(), value.into())));
        let mut shards = Pool::new("shards", 3, 2, 1, 0, step.epoch);
        shards.options.insert(Pool::SHARDS_OF.into(), "1".into());
        step.pools.extend([(POOL, Some(pool)), (SHARDS, Some(shards))]);
    });
    c.wait(2);
    c.write(&object("coded"), 0, vec![1; 16 << 10]);
    c.wait(2);

    assert_eq!(list(&mut c, PgId::new(SHARDS, 0)).listed.len(), 1);
    let outside = Reply { code: ErrorCode::InvalidArgument as i32, ..Reply::default() };
    assert_eq!(list(&mut c, PG), outside);
}
