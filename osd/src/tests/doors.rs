//! What an OSD does with what it must not believe: forged maps and epochs, other people's numbers,
//! requests and answers that grow, cursors into other PGs, rights that are gone.

use crate::testing::{CLIENT, Cluster, FSID, MON, PG, POOL, STRANGER, entity, object};
use crate::{OsdEffect, OsdEvent};
use bytes::Bytes;
use nacre_maps::{Incremental, Pool};
use nacre_types::{
    ClientId, EntityKind, Epoch, Machine as _, OsdId, Outbox, PgId, PoolId, RequestId,
};
use nacre_wire::messages::{Maps, PgAdmin};
use nacre_wire::op::*;
use nacre_wire::transaction::Pair;
use nacre_wire::{Data, ErrorCode, Message, ObjectName, Packet, Peer, SessionId};

fn objects(c: &Cluster) -> usize {
    c.osds.values().map(|osd| osd.store().objects.len()).sum()
}

/// The next map, without the pool.
fn map_without_pool(c: &Cluster) -> Maps {
    let mut step = Incremental::after(&c.map, 1);
    step.pools.insert(POOL, None);
    let (newest, incrementals) = (step.epoch.0, vec![step.encode()]);
    Maps { fsid: FSID.into(), incrementals, newest, oldest: 1, ..Maps::default() }
}

fn request(name: &str, ops: Vec<ObjectOpKind>) -> OsdOp {
    let object = Some(ObjectName::from(&object(name)));
    OsdOp { object, ops: ops.into_iter().map(ObjectOp::from).collect(), ..OsdOp::default() }
}

fn read(name: &str) -> OsdOp {
    request(name, vec![ObjectOpKind::Read(Extent { offset: 0, length: 10 })])
}

fn ask(c: &Cluster, op: OsdOp, seq: u64) -> Packet {
    Packet::new(c.map.epoch(), op).on(PG).request(RequestId { client: ClientId::claimed(77), seq })
}

fn code(told: &[Message]) -> ErrorCode {
    match told {
        [Message::OsdOpReply(reply)] => ErrorCode::from_raw(reply.code),
        [Message::Refused(refused)] => ErrorCode::from_raw(refused.code),
        other => panic!("one answer, not {other:?}"),
    }
}

#[test]
fn a_map_from_a_client_changes_nothing() {
    let mut c = Cluster::new(3, 3, 1);
    (0..10).for_each(|n| c.write(&object(&format!("o{n}")), 0, vec![7; 3000]));
    c.authorize(STRANGER, Some("allow *"));
    let before = objects(&c);
    let forged = map_without_pool(&c);
    for id in 0..3 {
        let packet = Packet::new(c.map.epoch(), forged.clone());
        assert_eq!(code(&c.intrude(OsdId(id), packet)), ErrorCode::NotPermitted);
    }
    c.wait(20);
    assert_eq!(objects(&c), before);
    assert_eq!(c.read(&object("o1")).len(), 3000);
}

/// An OSD may hand maps on, and one that has been taken over may hand on anything: nothing is
/// removed for its word.
#[test]
fn data_goes_only_when_a_monitor_says_that_its_pool_is_gone() {
    let mut c = Cluster::new(3, 3, 1);
    c.write(&object("o"), 0, vec![7; 3000]);
    c.settle();
    let (before, forged) = (objects(&c), map_without_pool(&c));
    c.deliver(1, 2, Packet::new(Epoch(forged.newest), forged));
    c.wait(20);
    assert_eq!(objects(&c), before);
    c.change(|_, step| drop(step.pools.insert(POOL, None)));
    c.wait(20);
    assert_eq!(objects(&c), 0, "the pool is gone now");
}

#[test]
fn a_made_up_epoch_keeps_nobody_from_booting_and_takes_little_memory() {
    let mut c = Cluster::new(3, 3, 1);
    c.authorize(STRANGER, Some("allow r pool=elsewhere"));
    c.kill(OsdId(2));
    c.start(OsdId(2));
    let data = Data::checksummed(0, vec![0u8; 4 << 20].into());
    for id in [0, 2] {
        for seq in 0..200 {
            let packet = Packet { epoch: Epoch(1 << 40), ..ask(&c, read("x"), seq) };
            c.deliver(STRANGER, id, packet.with(data.clone()));
        }
        assert!(c.osds[&OsdId(id as u32)].core.held.bytes() <= 128 << 20);
    }
    c.wait(10);
    assert!(c.osds[&OsdId(2)].is_up());
    c.write(&object("o"), 0, vec![7; 3000]);
}

#[test]
fn nothing_is_kept_for_those_without_caps() {
    let mut c = Cluster::new(3, 3, 1);
    let packet = Packet { epoch: Epoch(1 << 40), ..ask(&c, read("x"), 1) };
    assert_eq!(code(&c.intrude(OsdId(0), packet.clone())), ErrorCode::NotPermitted, "no entity");
    c.authorize(STRANGER, Some(""));
    assert_eq!(code(&c.intrude(OsdId(0), packet)), ErrorCode::NotPermitted, "no caps");
    assert_eq!(c.osds[&OsdId(0)].core.held.len(), 0);
}

/// They take many times the memory that they take in a message, and are followed one by one.
#[test]
fn endless_rollbacks_and_sources_are_refused_before_they_are_kept() {
    let mut c = Cluster::new(3, 3, 1);
    c.authorize(STRANGER, Some("allow r"));
    let many = |count: u64| (1..=count).map(|to| Rollback { number: to + 1, to }).collect();
    let source = |rollbacks| Source { series: "s".into(), rollbacks, ..Source::default() };
    let inherit = |sources| ObjectOpKind::Inherit(Inherit { sources });
    let requests = [
        OsdOp { rollbacks: many(33), ..read("x") },
        request("x", vec![inherit(vec![source(Vec::new()); 33])]),
        request("x", vec![inherit(vec![source(many(33))])]),
        request("x", vec![inherit(Vec::new()), inherit(Vec::new())]),
    ];
    for (seq, op) in (1..).zip(requests) {
        let packet = Packet { epoch: Epoch(1 << 40), ..ask(&c, op, seq) };
        assert_eq!(code(&c.intrude(OsdId(0), packet)), ErrorCode::TooLarge, "request {seq}");
    }
    assert_eq!(c.osds[&OsdId(0)].core.held.len(), 0);
}

/// Whoever was just made or given rights may reach an OSD before the authmap does.
#[test]
fn a_client_that_knows_of_a_newer_authmap_is_asked_to_try_again() {
    let mut c = Cluster::new(3, 3, 1);
    let newer = |c: &Cluster, seq| {
        let mut packet = ask(c, read("x"), seq);
        let Message::OsdOp(op) = &mut packet.message else { panic!("an operation") };
        op.auth_epoch = 2;
        packet
    };
    let packet = newer(&c, 1);
    assert_eq!(code(&c.intrude(OsdId(0), packet)), ErrorCode::TryAgain, "no entity");
    // The first authmap of the tests has number 1.
    c.authorize(STRANGER, Some("allow r pool=other"));
    let packet = newer(&c, 2);
    assert_eq!(code(&c.intrude(OsdId(0), packet)), ErrorCode::NotPermitted, "it is here");
}

/// Two clients with the same number are two clients.
#[test]
fn a_number_belongs_to_whoever_the_certificate_names() {
    let mut c = Cluster::new(3, 3, 1);
    c.authorize(STRANGER, Some("allow rw"));
    c.write(&object("x"), 0, vec![7; 3000]);
    let next = c.next_request();
    let write = ObjectOpKind::Write(Extent { offset: 0, length: 10 });
    let stolen =
        ask(&c, request("y", vec![write]), next).with(Data::checksummed(0, vec![1; 10].into()));
    let primary = c.primary(PG);
    c.deliver(STRANGER, primary.0.into(), stolen);
    c.write(&object("x"), 0, vec![9; 3000]);
    assert_eq!(c.read(&object("x"))[..], [9; 3000]);
    // What the stranger says was answered says nothing of others.
    let far = OsdOp { answered_below: u64::MAX, ..read("x") };
    let far = ask(&c, far, u64::MAX);
    c.intrude(primary, far);
    c.write(&object("x"), 0, vec![10; 3000]);
    assert_eq!(c.read(&object("x"))[..], [10; 3000]);
}

#[test]
fn rights_are_looked_at_when_a_request_runs() {
    let mut c = Cluster::new(3, 3, 1);
    c.authorize(STRANGER, Some("allow rwx"));
    c.write(&object("x"), 0, vec![7; 30]);
    let others: Vec<OsdId> = c.osds.keys().copied().filter(|&osd| osd != c.primary(PG)).collect();
    others.iter().for_each(|&osd| c.kill(osd));
    c.wait(5);
    let create = request("y", vec![ObjectOpKind::Create(Create { exclusive: false })]);
    let primary = c.primary(PG);
    let packet = ask(&c, create, 5);
    assert!(c.intrude(primary, packet).is_empty(), "it waits for another copy");
    c.authorize(STRANGER, None);
    c.wait(1);
    assert_eq!(
        code(&std::mem::take(&mut c.told).into_iter().map(|p| p.message).collect::<Vec<_>>()),
        ErrorCode::NotPermitted
    );
    others.iter().for_each(|&osd| c.start(osd));
    c.settle();
    assert!(!c.osds[&primary].store().objects.keys().any(|object| object.name == "y"));
}

#[test]
fn a_watch_ends_with_the_right_to_it() {
    let mut c = Cluster::new(3, 3, 1);
    c.authorize(STRANGER, Some("allow rwx"));
    c.write(&object("x"), 0, vec![7; 30]);
    let watch = ObjectOpKind::Watch(Watch { cookie: 1, unwatch: false, timeout_ms: 0 });
    let (primary, packet) = (c.primary(PG), ask(&c, request("x", vec![watch]), 1));
    assert_eq!(code(&c.intrude(primary, packet)), ErrorCode::Ok);
    c.authorize(STRANGER, Some("allow rw"));
    c.wait(1);
    assert!(
        matches!(&c.told[..], [Packet { message: Message::WatchEvent(event), .. }] if event.disconnected)
    );
}

#[test]
fn a_listing_names_its_own_pg_only() {
    let mut c = Cluster::new(3, 3, 1);
    c.write(&object("secret"), 0, vec![7; 30]);
    c.change(|_, step| {
        drop(step.pools.insert(PoolId(2), Some(Pool::new("q", 3, 2, 1, 0, step.epoch))))
    });
    c.settle();
    c.authorize(STRANGER, Some("allow r pool=q"));
    let pg = PgId::new(PoolId(2), 0);
    for after in [&[0u8][..], &[0xff; 40]] {
        let after = Bytes::copy_from_slice(after);
        let list = ListObjects { after, entries_max: 100, ..ListObjects::default() };
        let packet = ask(&c, OsdOp { list: Some(list), ..OsdOp::default() }, 1).on(pg);
        let told = c.intrude(c.primary(pg), packet);
        let [Message::OsdOpReply(OsdOpReply { list: Some(list), .. })] = &told[..] else {
            panic!("{told:?}")
        };
        assert_eq!(*list, ObjectList::default());
    }
}

/// Everything an OSD sent in this step can be sent.
fn all_can_be_sent(c: &Cluster) -> bool {
    c.network.iter().all(|(_, _, packet)| packet.to_frame().encode().is_ok())
}

fn pairs(count: usize, bytes: usize) -> PairList {
    let value = Bytes::from(vec![1u8; bytes]);
    let pair = |n| Pair { key: format!("k{n:06}").into(), value: value.clone() };
    PairList { pairs: (0..count).map(pair).collect(), more: false }
}

/// The largest requests that a frame carries: what is taken fits on its way to members, and so do
/// the answers.
#[test]
fn what_is_taken_can_be_sent_on() {
    let mut c = Cluster::new(3, 3, 1);
    let primary = c.primary(PG);
    let xattrs = |count: usize| {
        let pairs = pairs(count, 64 << 10).pairs;
        pairs.into_iter().map(ObjectOpKind::SetXattr).collect::<Vec<_>>()
    };
    let many_snaps = OsdOp {
        snap_seq: 400_000,
        snaps: (1..=400_000).rev().collect(),
        ..request("x", vec![ObjectOpKind::Create(Create::default())])
    };
    let list = || {
        ObjectOpKind::OmapList(OmapList {
            after: Bytes::new(),
            prefix: Bytes::new(),
            entries_max: 0,
        })
    };
    let cases = [
        (ErrorCode::Ok, request("x", vec![ObjectOpKind::OmapSet(pairs(7, 1 << 20))])),
        (ErrorCode::Ok, request("x", vec![list()])),
        (ErrorCode::TooLarge, request("x", (0..8).map(|_| list()).collect())),
        (ErrorCode::TooLarge, request("x", vec![ObjectOpKind::OmapSet(pairs(15, 1 << 20))])),
        (ErrorCode::Ok, request("x", vec![ObjectOpKind::OmapSet(pairs(KEYS_MAX, 1))])),
        (ErrorCode::TooLarge, request("x", vec![ObjectOpKind::OmapSet(pairs(KEYS_MAX + 1, 1))])),
        (ErrorCode::Ok, request("x", xattrs(15))),
        (ErrorCode::TooLarge, request("x", xattrs(17))),
        (ErrorCode::TooLarge, many_snaps),
    ];
    for (seq, (expected, op)) in cases.into_iter().enumerate() {
        let packet = ask(&c, op, 1_000_000 + seq as u64);
        assert!(packet.to_frame().encode().is_ok(), "case {seq} can be sent at all");
        c.deliver(CLIENT, primary.0.into(), packet);
        assert!(all_can_be_sent(&c), "case {seq}");
        c.settle();
        assert_eq!(c.take_reply(1_000_000 + seq as u64), expected, "case {seq}");
    }
    // All of an object's xattrs go into the first piece of its recovery.
    let down = *c.osds.keys().find(|&&osd| osd != primary).unwrap();
    c.kill(down);
    c.op(
        &object("x"),
        vec![ObjectOpKind::Create(Create::default()), ObjectOpKind::Truncate(Size { size: 5 })],
        Data::default(),
    );
    c.start(down);
    while !c.is_clean() && c.turn() {
        assert!(all_can_be_sent(&c));
    }
}

/// Requests that cannot run yet take memory: one entity's share of it.
#[test]
fn a_flood_leaves_room_for_others() {
    let mut c = Cluster::new(3, 3, 1);
    c.authorize(STRANGER, Some("allow rw"));
    let others: Vec<OsdId> = c.osds.keys().copied().filter(|&osd| osd != c.primary(PG)).collect();
    others.iter().for_each(|&osd| c.kill(osd));
    c.wait(5);
    let (primary, length) = (c.primary(PG), 16u64 << 20);
    let data = Data::checksummed(0, vec![0u8; length as usize].into());
    let write = || request("big", vec![ObjectOpKind::Write(Extent { offset: 0, length })]);
    let mut refused = 0;
    for seq in 0..100 {
        let packet = ask(&c, write(), seq).with(data.clone());
        refused += c.intrude(primary, packet).len();
    }
    assert!(refused >= 60, "half of the budget is 512 MiB, and 1600 were sent: {refused} refused");
    let own =
        c.request(&object("x"), vec![ObjectOpKind::Create(Create::default())], Data::default());
    others.iter().for_each(|&osd| c.start(osd));
    assert_eq!(c.answer(own).0.code, ErrorCode::Ok as i32);
    c.settle();
    let taken = c.osds[&primary].core.shared.queued.used();
    assert_eq!(taken, 0, "all of it is given back");
}

/// After a failover to a host whose wall clock is ahead, a living owner keeps its lock.
#[test]
fn leases_of_locks_do_not_go_by_the_time_of_day() {
    let mut c = Cluster::new(3, 3, 1);
    let lock =
        |duration_ms| Lock { name: "l".into(), duration_ms, may_renew: true, ..Lock::default() };
    c.op(&object("x"), vec![ObjectOpKind::Lock(lock(20_000))], Data::default());
    c.wall_ahead_ms = 3_600_000;
    c.kill(c.primary(PG));
    c.client = ClientId::claimed(78);
    let request = c.request(&object("x"), vec![ObjectOpKind::Lock(lock(20_000))], Data::default());
    assert_eq!(c.answer(request).0.code, ErrorCode::Busy as i32);
    c.wait(21);
    c.op(&object("x"), vec![ObjectOpKind::Lock(lock(20_000))], Data::default());
}

#[test]
fn who_is_removed_holds_no_lock() {
    let mut c = Cluster::new(3, 3, 1);
    c.authorize(STRANGER, Some("allow rwx"));
    let lock = || ObjectOpKind::Lock(Lock { name: "l".into(), ..Lock::default() });
    c.write(&object("x"), 0, vec![1; 10]);
    let (primary, packet) = (c.primary(PG), ask(&c, request("x", vec![lock()]), 1));
    c.deliver(STRANGER, primary.0.into(), packet);
    c.settle();
    let request = c.request(&object("x"), vec![lock()], Data::default());
    assert_eq!(c.answer(request).0.code, ErrorCode::Busy as i32);
    c.authorize(STRANGER, None);
    c.op(&object("x"), vec![lock()], Data::default());
}

/// Every kind of message from every kind of sender.
#[test]
fn each_sender_gets_in_with_what_the_table_says() {
    let mut c = Cluster::new(3, 3, 1);
    c.authorize(STRANGER, Some("allow *"));
    for from in [MON, 1, STRANGER] {
        for &(kind, message) in Message::KINDS.iter().filter(|(_, name)| *name != "Refused") {
            c.network.clear();
            c.deliver(from, 0, Packet::new(c.map.epoch(), Message::decode(kind, &[]).unwrap()));
            let refused = c.network.iter().any(|(_, to, packet)| {
                *to == from
                    && matches!(&packet.message, Message::Refused(r) if r.message.contains("may not send"))
            });
            let allowed = Message::senders(kind, EntityKind::Osd).contains(&entity(from).kind());
            assert_eq!(refused, !allowed, "{} sends {message}", entity(from));
        }
    }
}

#[test]
fn a_monitor_may_read_counters_over_a_second_session_and_change_nothing() {
    let mut c = Cluster::new(3, 3, 1);
    let osd = c.osds.get_mut(&OsdId(0)).unwrap();
    let subscription = osd.core.mon_session;
    for (command, code) in [("perf", ErrorCode::Ok), ("clear_errors", ErrorCode::NotPermitted)] {
        let from = Peer { session: SessionId(u64::MAX), entity: entity(MON) };
        let packet =
            Packet::new(Epoch::ZERO, PgAdmin { command: command.into(), json: String::new() });
        let mut out = Outbox::default();
        osd.step(c.now, OsdEvent::Received { from, packet }, &mut out);
        let reply = out.drain().find_map(|effect| match effect {
            OsdEffect::Send {
                packet: Packet { message: Message::PgAdminReply(reply), .. },
                ..
            } => Some(reply.code),
            _ => None,
        });
        assert_eq!((reply, osd.core.mon_session), (Some(code as i32), subscription), "{command}");
    }
}
