//! Packets: golden bytes of messages, kinds that are unknown.

use super::*;
use crate::ObjectName;
use crate::frame::FrameDecoder;
use crate::op::{ListObjects, ObjectList, SnapList};
use nacre_types::PoolId;

fn packet() -> Packet {
    let request = RequestId { client: ClientId::claimed(7), seq: 9 };
    Packet::new(Epoch(3), Ping { sent_ns: 1, from: 2, from_instance: 3, to: 4, to_instance: 5 })
        .on(PgId::new(PoolId(1), 2))
        .request(request)
        .with(Data::checksummed(100, Bytes::from(vec![5; 9000])))
}

#[test]
fn a_packet_survives_the_wire() {
    let packet = packet();
    let mut decoder = FrameDecoder::new();
    for chunk in packet.to_frame().encode().unwrap().chunks(777) {
        assert_eq!(decoder.next_frame().unwrap(), None);
        decoder.feed(chunk);
    }
    let frame = decoder.next_frame().unwrap().unwrap();
    decoder.finish().unwrap();
    assert_eq!(Packet::from_frame(frame).unwrap(), packet);
}

#[test]
fn a_head_written_in_place_is_the_frames() {
    let packet = packet();
    let mut out = BytesMut::from(&b"earlier"[..]);
    packet.write_head(&mut out).unwrap();
    assert_eq!(&out[7..], &packet.to_frame().encode_head().unwrap()[..]);
}

#[test]
fn golden_bytes_of_a_frame() {
    let packet = Packet::new(Epoch(3), MapRequest { after: 5, full: true });
    let hex: String =
        packet.to_frame().encode().unwrap().iter().map(|b| format!("{b:02x}")).collect();
    let expected = concat!(
        "4e414352",         // magic
        "0100",             // version
        "4200",             // kind
        "04000000",         // body_len
        "00000000",         // payload_len
        "00000000",         // crc_count
        "04000000",         // flags: the level
        "ffffffffffffffff", // no PG
        "0300000000000000", // epoch
        "0000000000000000", // client
        "0000000000000000", // seq
    );
    assert_eq!(&hex[..112], expected);
    assert_eq!(&hex[128..], "08051001");
}

/// Another version must read what this one writes: numbers of fields never change their meaning.
#[test]
fn golden_bytes_of_a_listing() {
    let hex = |bytes: Vec<u8>| bytes.iter().map(|b| format!("{b:02x}")).collect::<String>();
    let list = ListObjects {
        after: Bytes::from_static(b"k"),
        entries_max: 9,
        namespace: Some("n".into()),
        series: Some("s".into()),
        changed_since: Some(0),
        usage: true,
    };
    assert_eq!(hex(list.encode_to_vec()), "0a016b10091a016e22017328003001");
    let object =
        ObjectName { pool: 1, namespace: String::new(), name: "o".into(), snap_plus_one: 4 };
    let list = ObjectList {
        objects: vec![object],
        next: Bytes::from_static(b"k"),
        bytes: vec![4096],
        unknown: 2,
    };
    assert_eq!(hex(list.encode_to_vec()), "0a0708011a016f200412016b1a0280202002");
    let list = SnapList { seq: 3, clones: Vec::new(), head_exists: true, size: 5 };
    assert_eq!(hex(list.encode_to_vec()), "080318012005");
}

#[test]
fn golden_bytes_of_file_messages() {
    let hex = |message: Message| -> (u16, String) {
        (message.kind(), message.encode().iter().map(|b| format!("{b:02x}")).collect())
    };
    let request = |op: FsOp| FsRequest { answered_below: 1, op: Some(op), early: false }.into();
    let extend = FsOp::Extend(FsExtend { ino: 2, limit: 3, needed: None });
    assert_eq!(hex(request(extend)), (114, "0801aa010408021003".into()));
    let quota = crate::messages::FsSetQuota { ino: 2, max_bytes: Some(3), max_files: Some(0) };
    assert_eq!(hex(request(FsOp::SetQuota(quota))), (114, "0801da0106080210031800".into()));
    let lower = crate::messages::FsUnreserve { ino: 2, limit: Some(3), recall: 4 };
    assert_eq!(hex(request(FsOp::Unreserve(lower))), (114, "0801e20106080210031804".into()));
    let growing = crate::messages::FsGrowing { ino: 2, size: 3, ctime: 2 };
    assert_eq!(hex(request(FsOp::Growing(growing))), (114, "0801ea0106080210031804".into()));
    let delegate = FsOp::Delegate(crate::messages::FsLook { ino: 2 });
    assert_eq!(hex(request(delegate)), (114, "0801c202020802".into()));
    for (op, bytes) in [
        (crate::messages::FsQueuedOp::Make(Default::default()), "0a08021002180122020a00"),
        (crate::messages::FsQueuedOp::Remove(Default::default()), "0a0802100218012a020a00"),
        (crate::messages::FsQueuedOp::Change(Default::default()), "080802100218013200"),
    ] {
        let queued =
            crate::messages::FsQueued { wall_ns: 1, ino: 2, stays_empty: true, op: Some(op) };
        assert_eq!(hex(request(FsOp::Queued(queued))), (114, format!("0801ca02{bytes}")));
    }
    let lost = FsOp::Lost(FsLost { ino: 2, errno: 28, bytes: 4 });
    assert_eq!(hex(request(lost)), (114, "0801b201060802101c1804".into()));
    let admin = FsAdmin { fs: 1, json: "{}".into() };
    assert_eq!(hex(admin.into()), (118, "080112027b7d".into()));
    let reply = FsAdminReply { code: 1, message: "m".into(), json: "[]".into() };
    assert_eq!(hex(reply.into()), (119, "080112016d1a025b5d".into()));
    let snapshots = vec![FsSnapshot { id: 7, number: 3 }];
    let pause = FsSnapshots {
        snapshots,
        quiesce: FsQuiesce::Pause as i32,
        round: 4,
        recovers_stamps: true,
        is_full: true,
    };
    assert_eq!(hex(pause.into()), (120, "0a04080710031002180420012801".into()));
    assert_eq!(hex(FsQuiesced { round: 4, errno: 28 }.into()), (121, "0804101c".into()));
}

#[test]
fn an_unknown_kind_is_refused_by_number() {
    let mut frame = packet().to_frame();
    frame.header.kind = 9999;
    let error = Packet::from_frame(frame).unwrap_err();
    assert_eq!(error, PacketError::UnknownKind { kind: 9999 });
    assert!(error.to_string().contains("9999"));
}

#[test]
fn an_extension_is_a_frame_of_its_own_kind() {
    for (kind, lane) in [1000, 2500, 3001, 4999].into_iter().zip(Lane::ALL) {
        let message = envelope::wrap(kind, Bytes::from_static(b"body")).unwrap();
        let packet = Packet { message, ..packet() };
        let frame = packet.to_frame();
        assert_eq!((frame.header.kind, &frame.body[..], packet.lane()), (kind, &b"body"[..], lane));

        let mut head = BytesMut::new();
        packet.write_head(&mut head).unwrap();
        assert_eq!(head, frame.encode_head().unwrap());
        assert_eq!(Packet::from_frame(frame), Ok(packet));
    }
    assert!([999, 5000].iter().all(|&kind| envelope::wrap(kind, Bytes::new()).is_none()));
    assert!(Message::KINDS.iter().all(|&(kind, _)| envelope::lane_of(kind).is_none()));

    // Nothing else decodes to the form that an extension has in memory.
    let forged = MonForward { kind: 1000, ..MonForward::default() }.encode_to_vec();
    assert!(matches!(Message::decode(33, &forged), Err(PacketError::Malformed { .. })));
}

#[test]
fn pieces_are_cut_as_they_were_joined() {
    let pieces = [
        Data::checksummed(10, Bytes::from_static(b"abc")),
        Data::checksummed(4095, vec![1; 4098].into()),
    ];
    let all = Data::concat(&pieces);
    let mut cut = all.cutter();
    assert_eq!(cut.next(10, 3).unwrap(), pieces[0]);
    assert!(!cut.is_done());
    assert_eq!(cut.next(4095, 4098).unwrap(), pieces[1]);
    assert!(cut.is_done());
    assert_eq!(cut.next(0, 1), None);
}

/// SECURITY.md tells people who may send what. It says what the code does, for every message.
#[test]
fn the_table_of_senders_is_the_documented_one() {
    let page = include_str!("../../../../SECURITY.md");
    let rows = page.lines().skip_while(|line| !line.starts_with("| message |")).skip(2);
    let mut documented = std::collections::BTreeMap::new();
    for row in rows.take_while(|line| line.starts_with('|')) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        for message in cells[1].split(' ') {
            let senders = cells[2..6].iter().map(|cell| cell.to_string()).collect::<Vec<_>>();
            assert!(
                documented.insert(message.trim_matches('`'), senders).is_none(),
                "{message} is there twice"
            );
        }
    }
    let word = |kind: &EntityKind| format!("{kind:?}").to_lowercase();
    for &(kind, message) in Message::KINDS {
        let all = [EntityKind::Mon, EntityKind::Osd, EntityKind::Mds, EntityKind::Client];
        let senders = all.map(|to| {
            let words: Vec<String> = Message::senders(kind, to).iter().map(word).collect();
            if words.is_empty() { "-".to_string() } else { words.join(" ") }
        });
        assert_eq!(documented.remove(message).as_deref(), Some(&senders[..]), "{message}");
    }
    assert!(documented.is_empty(), "no such messages: {documented:?}");
}

/// Two bytes on the wire are an operation, or a key, of hundreds in memory.
#[test]
fn requests_of_very_many_parts_are_not_decoded() {
    use crate::op::{ObjectOpKind, PairList};
    let frame = |body: Vec<u8>| Frame {
        header: Header { kind: OSD_OP, ..Header::default() },
        body: body.into(),
        ..Frame::default()
    };
    let op = |ops: Vec<ObjectOp>| OsdOp { ops, ..OsdOp::default() }.encode_to_vec();
    let keys = |count: usize| {
        let pairs = vec![Pair::default(); count];
        vec![ObjectOp::from(ObjectOpKind::OmapSet(PairList { pairs, more: false }))]
    };
    let targets = |count: usize| {
        let targets = vec![nacre_index::Target::default(); count];
        let call = nacre_index::Delete { targets, ..Default::default() }.into();
        vec![ObjectOp::from(ObjectOpKind::Index(Box::new(call)))]
    };
    for body in [op(vec![ObjectOp::default(); 4 << 20]), op(keys(4 << 20)), op(targets(4 << 20))] {
        let error = Packet::from_frame(frame(body)).unwrap_err().to_string();
        assert!(error.contains("parts"), "{error}");
    }
    // What may be done, and somewhat more, is decoded: its sender gets an answer.
    let packet = Packet::from_frame(frame(op(keys(2 * KEYS_MAX)))).unwrap();
    assert!(packet.weight() > (2 * KEYS_MAX * size_of::<Pair>()) as u64);
    assert_eq!(Message::from(OsdOp::default()).kind(), OSD_OP);
}
