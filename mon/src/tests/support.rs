//! Crash reports, mutes, the audit log, following the log, and reads without a quorum.

use super::harness::World;
use super::risks::{check, report, world};
use crate::service::support::{
    CLAIMS_MAX, Claim, Effect, StoredCrash, StoredMute, Support, SupportChange,
};
use crate::service::{Batch, Service};
use nacre_admin::crash::{self, REPORT_BYTES_MAX, Report};
use nacre_admin::follow::{Cursor, Event};
use nacre_admin::mute::Mute;
use nacre_admin::stale::StaleRead;
use nacre_admin::status::{Health, Log};
use nacre_admin::{Command, audit, osd, s3};
use nacre_types::{Epoch, Level, Rng};
use nacre_wire::Packet;
use nacre_wire::messages::{ClusterLog, LogLine, OsdStats};
use prost::Message as _;
use serde_json::json;
use std::time::Duration;

const ADMIN: &str = "client.admin";

pub(super) fn ask<C: Command>(
    world: &mut World,
    entity: &str,
    command: &C,
) -> Result<C::Answer, String> {
    let reply = world.command_as(entity, 0, command.to_json().parse().unwrap(), b"");
    if reply.code == 0 { Ok(C::answer(&reply.json).unwrap()) } else { Err(reply.message) }
}

pub(super) fn crash(id: &str) -> Report {
    Report { crash_id: id.into(), message: "boom".into(), ..Report::default() }
}

fn removal(image: &str) -> audit::Report {
    audit::Report { command: "image rm".into(), arguments: image.into() }
}

fn add_client(world: &mut World, entity: &str, osd: &str) {
    world.ok(json!({"prefix": "auth get-or-create", "entity": entity, "caps": {"mon": "allow r", "osd": osd}}));
}

fn mute(world: &mut World, code: &str, seconds: u64) -> Result<(), String> {
    ask(world, ADMIN, &Mute { code: code.into(), seconds })
}

fn is_muted(world: &mut World, code: &str) -> bool {
    ask(world, ADMIN, &Health::default()).unwrap().checks[code].muted
}

#[test]
fn reports_are_bounded_and_clients_cannot_displace_those_of_daemons() {
    let mut world = world(&["h1"]);
    let lines: Vec<String> = (0..300).map(|n| format!("{n}\n\u{1b}{}", "é".repeat(400))).collect();
    let long = Report {
        message: lines.concat(),
        backtrace: lines.clone(),
        log: lines,
        timestamp_ms: u64::MAX,
        ..crash("long")
    };
    ask(&mut world, "osd.0", &long).unwrap();
    for client in 0..11 {
        let entity = format!("client.t{client}");
        add_client(&mut world, &entity, "allow rwx pool=p");
        for n in 0..12 {
            ask(&mut world, &entity, &crash(&format!("{client}-{n}"))).unwrap();
        }
    }
    let all = ask(&mut world, ADMIN, &crash::Ls::default()).unwrap().0;
    assert_eq!(
        (all.len(), all.iter().filter(|crash| crash.entity_name == "client.t10").count()),
        (101, 10)
    );
    assert!(all.iter().any(|crash| crash.report.crash_id == "10-0"), "the first of a loop stays");
    for crash in ask(&mut world, "client.t10", &crash::Ls::default()).unwrap().0 {
        assert_eq!(crash.report.message.contains("hidden"), crash.entity_name != "client.t10");
    }
    let info = crash::Info { id: "long".into() };
    let kept = ask(&mut world, ADMIN, &info).unwrap().report;
    assert!(
        kept.backtrace[0].starts_with("0\\n") && kept.log.last().unwrap().starts_with("299\\n")
    );
    let text = [kept.message, kept.backtrace.concat(), kept.log.concat()].concat();
    assert!(text.len() < REPORT_BYTES_MAX && !text.contains(char::is_control));
    assert!(kept.timestamp_ms <= world.wall_ms());

    assert!(ask(&mut world, "client.t0", &info).unwrap_err().contains("may not read"));
    assert!(ask(&mut world, "client.t0", &crash("long")).unwrap_err().contains("taken by osd.0"));
    assert!(ask(&mut world, "client.t0", &crash::ArchiveAll {}).unwrap_err().contains("may not"));
    for id in ["", "../x", "--all", &"x".repeat(65)] {
        assert!(ask(&mut world, "osd.0", &crash(id)).unwrap_err().contains("crash ID"), "{id}");
    }
    add_client(&mut world, "client.reader", "allow r");
    assert!(ask(&mut world, "client.reader", &crash("r")).unwrap_err().contains("may not"));
    assert!(ask(&mut world, "client.reader", &removal("x")).unwrap_err().contains("may not"));

    mute(&mut world, "RECENT_CRASH", 600).unwrap();
    ask(&mut world, "client.t10", &crash("displaces-another")).unwrap();
    assert!(!is_muted(&mut world, "RECENT_CRASH"));
}

#[test]
fn a_mute_ends_with_its_time_or_its_finding_or_when_that_gets_worse() {
    let mut world = World::new(1, 1);
    let flag = |world: &mut World, verb: &str, key: &str| {
        world.run(Duration::from_secs(2));
        world.ok(json!({"prefix": format!("osd {verb}"), "key": key}));
    };
    const CODE: &str = "OSDMAP_FLAGS";
    assert!(mute(&mut world, "NO_SUCH", 5).unwrap_err().contains("not a health code"));
    assert!(mute(&mut world, CODE, 5).unwrap_err().contains("not failing"));
    flag(&mut world, "set", "noout");
    for seconds in [0, u64::MAX] {
        assert!(mute(&mut world, CODE, seconds).unwrap_err().contains("365 days"));
    }
    mute(&mut world, CODE, 5).unwrap();
    let health = world.ok(json!({"prefix": "status"}))["health"].take();
    assert_eq!((&health["status"], &health["mutes"]), (&json!("HEALTH_OK"), &json!([CODE])));
    world.run(Duration::from_secs(5));
    assert!(!is_muted(&mut world, CODE), "expired");

    mute(&mut world, CODE, 600).unwrap();
    flag(&mut world, "set", "noscrub");
    assert!(!is_muted(&mut world, CODE), "worse");
    mute(&mut world, CODE, 600).unwrap();
    flag(&mut world, "unset", "noscrub");
    assert!(is_muted(&mut world, CODE), "better");
    flag(&mut world, "set", "noscrub");
    assert!(!is_muted(&mut world, CODE), "worse than its best");
    flag(&mut world, "unset", "noscrub");
    assert!(!is_muted(&mut world, CODE), "an ended mute does not return");

    mute(&mut world, CODE, 600).unwrap();
    flag(&mut world, "unset", "noout");
    flag(&mut world, "set", "noout");
    assert!(!is_muted(&mut world, CODE), "a new incident");

    mute(&mut world, CODE, 600).unwrap();
    // A new leader does not take a passing check for the end of a mute.
    world.crash(0);
    world.start(0);
    flag(&mut world, "unset", "noout");
    flag(&mut world, "set", "nodown");
    assert!(!is_muted(&mut world, CODE), "as many flags, but another one");
}

#[test]
fn a_new_leader_keeps_a_mute_while_it_waits_for_reports() {
    let mut world = world(&["h1"]);
    let nearly_full = OsdStats { total_bytes: 1000, used_bytes: 860, ..OsdStats::default() };
    report(&mut world, nearly_full.clone());
    mute(&mut world, "OSD_NEARFULL", 600).unwrap();
    world.crash(0);
    world.start(0);
    world.run(Duration::from_secs(8));
    assert_eq!(check(&mut world, "OSD_NEARFULL"), "");
    report(&mut world, nearly_full);
    assert!(is_muted(&mut world, "OSD_NEARFULL"));
}

#[test]
fn the_audit_names_the_sender_and_a_tenant_displaces_only_its_own_entries() {
    let mut world = world(&["h1"]);
    for tenant in ["client.quiet", "client.busy"] {
        add_client(&mut world, tenant, "allow rwx pool=p");
    }
    world.run(Duration::from_secs(1));
    let since_ms = Some(world.wall_ms());
    world.ok(json!({"prefix": "osd set", "key": "noout"}));
    ask(&mut world, ADMIN, &Log { text: "client.quiet did 'osd rm' ids=[1]".into() }).unwrap();
    ask(&mut world, ADMIN, &removal("a")).unwrap();
    ask(&mut world, "client.quiet", &removal("b\nclient.admin")).unwrap();
    let until_ms = Some(world.wall_ms());
    for _ in 0..CLAIMS_MAX + 10 {
        ask(&mut world, "client.busy", &removal("c")).unwrap();
    }
    assert_eq!(
        Service::decode(world.mon(0).state_bytes()).unwrap().support.claims().count(),
        CLAIMS_MAX + 1
    );
    let period = audit::Ls { since_ms, until_ms, ..audit::Ls::default() };
    let mut seen_by = |reader| -> Vec<String> {
        let entries = ask(&mut world, reader, &period).unwrap().0;
        entries
            .iter()
            .map(|e| format!("{}|{}|{}|{}", e.who, e.command, e.arguments, e.reported))
            .collect()
    };
    let all = [
        "client.admin|osd set|key=\"noout\"|false",
        "client.admin|image rm|a|true",
        "client.quiet|image rm|b\\nclient.admin|true",
    ];
    assert_eq!(seen_by(ADMIN), all);
    assert_eq!(seen_by("client.quiet"), [all[0], all[2]]);
}

#[test]
fn level_1_refuses_the_new_state() {
    let mut world = World::at_level(1, 1, Level::FIRST);
    world.ok(json!({"prefix": "osd set", "key": "noout"}));
    for refused in [
        mute(&mut world, "OSDMAP_FLAGS", 5),
        ask(&mut world, ADMIN, &crash("a")),
        ask(&mut world, ADMIN, &crash::ArchiveAll {}),
        ask(&mut world, ADMIN, &removal("a")),
    ] {
        assert!(refused.unwrap_err().contains("nacre upgrade finish"));
    }
    assert_eq!(Service::decode(world.mon(0).state_bytes()).unwrap().support, Support::default());
    assert_eq!(ask(&mut world, ADMIN, &audit::Ls::default()).unwrap().0[0].command, "osd set");
}

#[test]
fn a_monitor_that_was_down_gets_the_state_from_a_checkpoint() {
    let mut world = World::new(3, 1);
    world.tune = |config| (config.checkpoint.entries_max, config.checkpoint.entries_kept) = (15, 5);
    (0..3).for_each(|at| world.crash(at));
    (0..2).for_each(|at| world.start(at));
    world.elect();
    ask(&mut world, "client.admin", &crash("old")).unwrap();
    ask(&mut world, ADMIN, &crash::ArchiveAll {}).unwrap();
    ask(&mut world, ADMIN, &crash("new")).unwrap();
    mute(&mut world, "RECENT_CRASH", 600).unwrap();
    (0..40).for_each(|_| ask(&mut world, ADMIN, &removal("a")).unwrap());
    (0..2).for_each(|at| world.crash(at));
    world.settle();
    assert!(world.logs.iter().any(|line| line.contains("mon.c: took over the state")));
    let support = Service::decode(world.mon(2).state_bytes()).unwrap().support;
    assert!(support.crashes["old"].archived && !support.crashes["new"].archived);
    assert!(support.claims().count() == 40 && is_muted(&mut world, "RECENT_CRASH"));
}

#[test]
fn the_stored_bytes_are_fixed() {
    let crash = StoredCrash {
        entity: "e".into(),
        received_ms: 1,
        archived: true,
        crashed_ms: 2,
        process: "p".into(),
        host: "h".into(),
        version: "v".into(),
        message: "m".into(),
        backtrace: "b".into(),
        log: "l".into(),
    };
    let mute = StoredMute { by: "e".into(), until_ms: 1, extent: 2, term: 3, subjects: vec![4] };
    let claim = Claim {
        entity: "e".into(),
        at_ms: 1,
        by_admin: true,
        command: "c".into(),
        arguments: "a".into(),
    };
    let golden: [(Effect, &[u8]); 6] = [
        (Effect::AddCrash(crash), b"\x12\x1b\x0a\x01e\x10\x01\x18\x01\x20\x02\x2a\x01p\x32\x01h\x3a\x01v\x42\x01m\x4a\x01b\x52\x01l"),
        (Effect::ArchiveCrash(()), b"\x1a\x00"),
        (Effect::RemoveCrash(()), b"\x22\x00"),
        (Effect::Mute(mute.clone()), b"\x2a\x13\x0a\x01e\x10\x01\x18\x02\x20\x03\x2a\x08\x04\0\0\0\0\0\0\0"),
        (Effect::Unmute(()), b"\x32\x00"),
        (Effect::AddClaim(claim), b"\x3a\x0d\x0a\x01e\x10\x01\x18\x01\x22\x01c\x2a\x01a"),
    ];
    let field =
        |tag: &[u8], effect: &[u8]| [tag, &[effect.len() as u8 + 3], b"\x0a\x01k", effect].concat();
    let empty = World::at_level(1, 1, nacre_types::Level::new(2)).mon(0).state_bytes();
    let mut state = Service::decode(empty.clone()).unwrap();
    let mut rng = Rng::new(1);
    for (effect, bytes) in golden.clone() {
        let support = vec![SupportChange { key: "k".into(), effect: Some(effect) }];
        let batch = Batch { support, ..Batch::default() }.encode_to_vec();
        assert_eq!(batch, field(b"\x6a", bytes));
        for _ in 0..200 {
            let (mut damaged, mut next) = (batch.clone(), state.clone());
            damaged[rng.below(batch.len() as u64) as usize] = rng.next_u64() as u8;
            let _ = next.apply(&damaged);
            assert_eq!(Service::decode(next.encode()).unwrap().support, next.support);
        }
    }
    assert!(
        state.apply(&field(b"\x6a", b"\xfa\x01\x00")).is_err(),
        "an unknown kind is not skipped"
    );
    state.support.mutes.insert("k".into(), mute);
    assert_eq!(state.encode(), [&empty[..], &field(b"\x8a\x01", golden[3].1)].concat());
}

#[test]
fn a_follower_of_the_log_counts_what_it_missed_and_notices_another_log() {
    let mut world = world(&["h1"]);
    let mut cursor = Cursor::default();
    cursor.advance(ask(&mut world, ADMIN, &cursor.request()).unwrap());
    let osd = world.connect("osd.0", 0);
    for _ in 0..103 {
        world.send(osd, Packet::new(Epoch(0), ClusterLog { lines: vec![LogLine::default(); 100] }));
        world.run(Duration::from_millis(50));
    }
    let mut events = Vec::new();
    for _ in 0..12 {
        events.extend(cursor.advance(ask(&mut world, ADMIN, &cursor.request()).unwrap()));
    }
    assert!(matches!(events[0], Event::Missed(300)), "{:?}", events[0]);
    assert_eq!(events.len(), 10_001);
    let recovered = ask(&mut World::new(1, 2), ADMIN, &cursor.request()).unwrap();
    assert!(matches!(cursor.advance(recovered)[..], [Event::Reset]));
}

#[test]
fn a_stale_read_needs_no_quorum_and_gives_no_more_rights() {
    let mut world = World::new(3, 1);
    world.add_osd("h1");
    add_client(&mut world, "client.reader", "allow r");
    for down in [&[][..], &[1, 2]] {
        down.iter().for_each(|&at| world.crash(at));
        world.run(Duration::from_secs(5));
        let mut read =
            |question: StaleRead| ask(&mut world, "client.reader", &question).map(|reply| reply.0);
        assert_eq!(read(StaleRead::of(&osd::Ls {})), Ok(json!([0])));
        for refused in [
            StaleRead::of(&s3::GetRootKey { pool: "p".into() }),
            StaleRead::of(&crash::ArchiveAll {}),
            StaleRead::of(&StaleRead::of(&osd::Ls {})),
        ] {
            assert!(read(refused).unwrap_err().contains("takes a read-only command"));
        }
    }
}
