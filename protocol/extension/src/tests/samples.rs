//! A value of each extension, the packet that its sender makes of it, and who may send it.

use crate::*;
use nacre_erasure::messages::{
    Body as ShardBody, Layout, Layouts, Read, ShardMessage, ShardReport,
};
use nacre_history::{Anchor, EntryDigest, Heads, Mark, Notice, Offer, Rejoin, Report, Standing};
use nacre_index::{Call, LogAsk, Put, ReadLog, Stamp, SwitchLog};
use nacre_types::EntityKind::{self, Client, Mds, Mon, Osd};
use nacre_types::{Epoch, Level};
use nacre_wire::messages::{
    HostState, Lease, LeaseAck, Maps, MonHello, MonRaft, OsdStats, PgNotify, ScrubRequest,
    Subscribe,
};
use nacre_wire::op::{ObjectOpKind, OsdOp, Version};
use nacre_wire::{Message, Packet};

type Pairs = &'static [(EntityKind, EntityKind)];

pub struct Sample {
    pub value: Extension,
    pub packet: Packet,
    /// Each sender with its receiver.
    pub permitted: Pairs,
}

fn plain(message: impl Into<Message>) -> Packet {
    Packet::new(Epoch(1), message)
}

fn message(value: impl Standalone + Clone, permitted: Pairs) -> Sample {
    Sample { packet: packet(Epoch(1), value.clone()), value: value.into(), permitted }
}

fn field(host: impl Into<Message>, value: impl Attached, permitted: Pairs) -> Sample {
    Sample { packet: attach(plain(host), &value), value: value.into(), permitted }
}

fn embedded<T: Embedded<Part: Default + Into<Message>>>(value: T, permitted: Pairs) -> Sample {
    let mut part = T::Part::default();
    value.embed(&mut part);
    Sample { packet: plain(part), value: value.into(), permitted }
}

fn of_host(value: impl Embedded<Part = HostState>) -> Sample {
    let mut host = HostState::default();
    value.embed(&mut host);
    let packet = plain(MonHello { host: Some(host), ..MonHello::default() });
    Sample { packet, value: value.into(), permitted: &[(Mon, Mon)] }
}

fn in_index(call: impl Into<Call>, value: impl Into<Extension>) -> Sample {
    let ops = vec![ObjectOpKind::Index(Box::new(call.into())).into()];
    let packet = plain(OsdOp { ops, ..OsdOp::default() });
    Sample { packet, value: value.into(), permitted: &[(Client, Osd)] }
}

/// In the order of the table.
pub fn samples() -> Vec<Sample> {
    let anchor = Anchor {
        position: 1,
        hash: 2,
        era: 3,
        choices: 4,
        at_ms: 5,
        osdmap_hash: 6,
        auth_epoch: 7,
        monitors: vec![8, 9],
        signature: 10,
    };
    let mark = Mark { store: 11, number: 12, is_restored: true };
    let report = Report {
        anchor: Some(anchor.clone()),
        osdmap_epoch: 13,
        osdmap_hash: 14,
        mark: Some(mark),
        first_issue: 15,
        your_mark: Some(mark),
    };
    let small = Report { osdmap_epoch: 13, ..Report::default() };
    let notice = Notice {
        verdict: 2,
        anchor: Some(anchor.clone()),
        mark: Some(mark),
        is_halted: true,
        wants_offer: true,
        marks: [(1, mark)].into(),
    };
    let standing = Standing {
        anchor: anchor.clone(),
        applied: 1,
        applied_term: 2,
        term: 3,
        entries: vec![EntryDigest { index: 4, term: 5, crc: 6 }],
        raft_id: 7,
        instance: 8,
        is_leader: true,
        has_heard_osds: true,
        seen_instance: 9,
        seen_hash: 10,
        verdict: 1,
        logs_differ: true,
        wants_store: true,
    };
    let version = |seq| Version { epoch: 2, seq };
    let heads = Heads { pgs: [(1, version(3))].into(), primary_ends: [(1, version(4))].into() };
    let relayed =
        RelayedReport { entity: "osd.1".into(), first_issue: 2, report: Some(small.clone()) };
    let offer = Offer {
        report: small.clone(),
        osdmap: "m".into(),
        incrementals: vec!["i".into()],
        state_copy: "s".into(),
    };
    let rejoin = Rejoin { anchor: Some(anchor), keep: vec![1], foreign_shard_pools: vec![2] };

    let read = ShardBody::Read(Read { digest: 1, first_row: 2, rows: 3, ..Read::default() });
    let served = Served { reads_by_pg: [(1, 2)].into(), bytes_by_pg: [(1, 3)].into() };
    let links = [(1, LinkState::Cut), (3, LinkState::Untested), (20, LinkState::Holding)];

    // An OSD sends these three together.
    let reach = Reach { clients: 1, detours: vec![2, 3] };
    let layouts = vec![Layout { k: 2, intact: vec![3, 4], lacking: vec![5] }];
    let shards = ShardReport { pgs: [(1, Layouts { layouts })].into() };
    let stats = attach(attach(attach(plain(OsdStats::default()), &small), &reach), &shards);

    let store = StoreReport { saved_bytes: [(1, 2)].into(), fragmented_permille: 3 };
    let with_store = carrier::attach(plain(OsdStats::default()), store.clone(), Level::new(4));
    let pass = SecondPass { first: 1 };
    let with_pass = carrier::attach(plain(ScrubRequest::default()), pass, Level::new(4));
    let doubt = DoubtfulLog { started: 1 };
    let with_doubt = carrier::attach(plain(PgNotify::default()), doubt, Level::new(4));
    let bounded = BoundedPut { call: 1, put: Default::default(), limit_permille: 2 };
    let of_bounded = carrier::packet(Epoch(1), bounded.clone(), Level::new(4));
    let query = SalvageQuery { interval: 1, object: Default::default() };
    let of_query = carrier::packet(Epoch(1), query.clone(), Level::new(4));
    let copy =
        SalvageOffer { interval: 1, entries: vec![Default::default()], ..Default::default() };
    let of_copy = carrier::packet(Epoch(1), copy.clone(), Level::new(4));
    let coding =
        CodingReport { pgs: [(1, CodingState { dead_bytes: 2, backlog_bytes: 3 })].into() };
    let with_coding = carrier::attach(plain(OsdStats::default()), coding.clone(), Level::new(4));
    let probed = LinkSample {
        osd: 1,
        is_cluster_network: true,
        probes: 3,
        losses: 2,
        rtt_us: Some(4),
        speed_mbit: Some(0),
    };
    let probes = LinkReport { samples: vec![probed], traffic_mbit: 5 };
    let with_probes = carrier::attach(plain(OsdStats::default()), probes.clone(), Level::new(4));

    let read_log = ReadLog::new("k".into(), 1);
    let switch_log = SwitchLog::new("k".into(), "z".into(), true);
    let mut stamp = Stamp::default();
    stamp.order = 1;
    stamp.modified_ms = 2;
    stamp.replica = true;
    let put = Put { key: "k".into(), invocation: stamp.to_invocation(), ..Put::default() };

    let reporters =
        &[(Mon, Mon), (Osd, Mon), (Mds, Mon), (Client, Mon), (Osd, Osd), (Osd, Mds), (Osd, Client)];
    vec![
        message(Exchange { account: 1, number: 2, amount: 3, booked: -4 }, &[(Osd, Osd)]),
        message(relayed, &[(Mon, Mon)]),
        message(ShardMessage { call: 4, body: Some(read) }, &[(Osd, Osd)]),
        Sample { value: bounded.into(), packet: of_bounded.unwrap(), permitted: &[(Osd, Osd)] },
        Sample { value: query.into(), packet: of_query.unwrap(), permitted: &[(Osd, Osd)] },
        Sample { value: copy.into(), packet: of_copy.unwrap(), permitted: &[(Osd, Osd)] },
        field(Subscribe::default(), report, reporters),
        field(Maps::default(), notice, &[(Mon, Osd), (Mon, Mds), (Mon, Client)]),
        field(MonRaft::default(), standing, &[(Mon, Mon)]),
        field(LeaseAck::default(), heads, &[(Osd, Osd)]),
        field(Lease::default(), served, &[(Osd, Osd)]),
        Sample { value: reach.into(), packet: stats.clone(), permitted: &[(Osd, Mon)] },
        Sample { value: shards.into(), packet: stats, permitted: &[(Osd, Mon)] },
        Sample { value: store.into(), packet: with_store.unwrap(), permitted: &[(Osd, Mon)] },
        Sample { value: pass.into(), packet: with_pass.unwrap(), permitted: &[(Osd, Osd)] },
        Sample { value: coding.into(), packet: with_coding.unwrap(), permitted: &[(Osd, Mon)] },
        Sample { value: probes.into(), packet: with_probes.unwrap(), permitted: &[(Osd, Mon)] },
        Sample { value: doubt.into(), packet: with_doubt.unwrap(), permitted: &[(Osd, Osd)] },
        embedded(BadLinks(links.into()), &[(Osd, Mon)]),
        of_host(TcpOnly([("osd.1".into(), "h:1".into())].into())),
        of_host(Seal { failure: "403".into() }),
        embedded(offer.clone(), &[(Osd, Mon)]),
        embedded(RejoinRequest(offer), &[(Osd, Mon)]),
        embedded(rejoin, &[(Mon, Osd)]),
        in_index(read_log.clone(), LogAsk::ReadLog(read_log)),
        in_index(switch_log.clone(), LogAsk::SwitchLog(switch_log)),
        in_index(put, stamp),
    ]
}
