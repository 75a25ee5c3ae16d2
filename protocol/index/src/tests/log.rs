//! The change log, and versions that keep their identity.

use super::*;
use nacre_types::Rng;
use prost::Message as _;

fn switch(is_on: bool) -> SwitchLog {
    SwitchLog::new(Bytes::new(), Bytes::new(), is_on)
}

fn logging() -> Range {
    let mut range = Range::new();
    range.ok(switch(true));
    range
}

fn versioned(key: &str) -> Put {
    Put { versioning: Versioning::Enabled as i32, ..small(key, "x") }
}

fn stamped(stamp: Stamp, content: &str) -> Put {
    Put { invocation: stamp.to_invocation(), ..small("k", content) }
}

fn entries(range: &mut Range) -> Vec<LogEntry> {
    let low = range.header().low;
    range.ok(ReadLog::new(low, 0)).entries
}

#[test]
fn an_entry_stays_until_its_last_change_is_acknowledged() {
    let mut range = logging();
    let order = range.ok(versioned("k")).order;
    let seen = entries(&mut range).remove(0);
    let retag = Amend { key: bytes("k"), tags: Some(Tags::default()), ..Amend::default() };
    range.ok(retag.clone());
    range.ok(Acknowledge::new(seen, "there".into()));
    let logged = range.ok(GetLogged::new(bytes("k"), order));
    assert_eq!((&*logged.copy, logged.newest_copied), ("there", order));
    let entry = logged.entry.unwrap();
    assert_eq!(entry.events, LogEntry::CREATED | LogEntry::TAGGED);
    range.ok(Acknowledge::new(entry, String::new()));
    range.ok(AmendReplica::new(retag.clone()));
    assert_eq!(entries(&mut range), []);

    range.ok(retag);
    range.ok(switch(false));
    range.ok(one(target("k", Some(order)), Versioning::Enabled));
    assert_eq!(range.header().counters.rows, 0);
}

#[test]
fn lifecycle_waits_for_the_reader() {
    let mut range = logging();
    let (order, versioning) = (range.ok(versioned("k")).order, Versioning::Enabled as i32);
    let expire = Expire { key: bytes("k"), order, versioning, ..Expire::default() };
    assert_eq!(range.refusal(expire.clone()), Reason::ConditionFailed);
    let entry = entries(&mut range).remove(0);
    range.ok(Acknowledge::new(entry, String::new()));
    range.ok(expire);
    assert_eq!(entries(&mut range)[0].events, LogEntry::EXPIRED);
}

#[test]
fn puts_during_a_split_and_a_merge_are_logged_once() {
    let (mut ranges, mut expected) = ([logging(), Range::nothing()], Vec::new());
    let mut put = |ranges: &mut [Range; 2]| {
        for key in ["a", "z"] {
            let stored = ranges.iter_mut().find_map(|range| range.ask(versioned(key)).ok());
            expected.extend(stored.map(|stored| (bytes(key), stored.order)));
        }
    };
    put(&mut ranges);
    for mut mover in [Mover::split(0, 1), Mover::merge(1, 0, bytes("z"))] {
        while let Step::Ask(range, call) = mover.step() {
            mover.answered(Some(&ranges[range as usize].call(&call)));
            put(&mut ranges);
            if ranges[0].header().offer.is_some() {
                assert_eq!(ranges[0].refusal(switch(false)), Reason::NotNow);
            }
        }
        assert!(matches!(mover.step(), Step::Done));
    }
    expected.sort();
    let mut found: Vec<(Bytes, u64)> = Vec::new();
    loop {
        let (key, order) = found.last().cloned().unwrap_or_default();
        let page = ranges[0].ok(ReadLog::new(key, order));
        found.extend(page.entries.into_iter().map(|entry| (entry.key, entry.order)));
        if !page.more {
            break;
        }
    }
    assert_eq!(found, expected);
}

#[test]
fn replicas_take_their_places_in_any_order_and_are_not_logged() {
    for seed in 0..20 {
        let (mut range, mut rng) = (logging(), Rng::new(seed));
        for order in (0..12).map(|_| 1 + rng.below(6)).chain(1..=6) {
            let (marker, null) = (order % 3 == seed % 3, order == 2);
            let stamp =
                Stamp { order, modified_ms: order, marker, null, replica: true, replaces: 0 };
            range.ok(stamped(stamp, if marker { "" } else { "x" }));
        }
        let list = List { listing: Listing::Versions as i32, max: 10, ..List::default() };
        let times: Vec<u64> = range.ok(list).items.iter().map(|item| item.modified_ms).collect();
        assert_eq!((times, entries(&mut range)), (vec![6, 5, 4, 3, 2, 1], Vec::new()));
    }
}

#[test]
fn a_stamp_replaces_only_the_version_that_it_names() {
    let mut range = Range::new();
    let order = range.ok(small("k", "own")).order;
    let null = Stamp { order: 1, null: true, ..Stamp::default() };
    for stamp in [null, Stamp { order, ..null }] {
        assert_eq!(range.refusal(stamped(stamp, "other")), Reason::ConditionFailed);
    }
    range.ok(stamped(Stamp { replaces: order, ..null }, "other"));
    assert_eq!(range.ok(read("k")).bytes, "other");
    assert!(Call::from(stamped(Stamp { order: u64::MAX, ..null }, "")).check().is_err());
}

#[test]
fn a_read_carries_no_change_whatever_its_bytes() {
    let (range, mut rng) = (logging(), Rng::new(1));
    for _ in 0..20_000 {
        let mut inner = vec![8 * rng.below(8) as u8 + 2, 5, 10, 1, b'k', 24, 0];
        inner[rng.below(7) as usize] = rng.below(256) as u8;
        let condition = Some(Condition { if_match: vec![inner.into()], ..Condition::default() });
        let applied = apply(&range.rows, 0, &Get { condition, ..Get::default() }.into());
        assert!(!applied.is_ok_and(|applied| !applied.changes.is_empty()));
    }
}

#[test]
fn the_formats_are_stable() {
    assert_eq!(Call::from(switch(true)).encode_to_vec(), b"\x42\x06\x3a\x04\x1a\x02\x18\x01");
    let mut range = Range { now_ms: 1, ..logging() };
    let stamp = Stamp { order: 7, modified_ms: 9, ..Stamp::default() };
    assert_eq!(stamp.to_invocation()[32..], [0, 8, 7, 16, 9]);
    range.ok(stamped(stamp, "x"));
    assert!(range.rows[&b"h"[..]].ends_with(b"\xb8\x01\x01\xc0\x01\x01"));
    let entry = &range.rows[&b"pk\0\x01\0\0\0\0\0\0\0\x07"[..]];
    assert_eq!(entry[..], *b"\x10\x07\x18\xe8\x07\x20\x01\x28\x01");
}

#[test]
fn events_outlast_their_versions_and_an_old_subscription_changes_nothing() {
    let mut range = Range::new();
    let record = |kinds, version| RecordEvents::new(Bytes::new(), Bytes::new(), kinds, version);
    range.ok(record(Event::PUT | Event::DELETED, 2));
    range.ok(record(0, 1));
    range.ok(small("k", "x"));
    range.ok(small("k", "xy"));
    range.ok(one(target("k", None), Versioning::Off));
    let events = range.ok(ReadEvents::new(Bytes::new(), 0)).events;
    let kinds = Vec::from_iter(events.iter().map(|event| (event.kind, event.size)));
    assert_eq!(kinds, [(Event::PUT, 1), (Event::PUT, 2), (Event::DELETED, 2)]);
    assert!(events.iter().all(|event| event.generation == 2));
    let receipt = |at: usize, mark| events[at].receipt(Some(mark), vec![7, 8]);
    range.ok(SettleEvents::new(vec![receipt(0, 7), receipt(1, 7)]));
    range.ok(SettleEvents::new(vec![receipt(0, 8), receipt(1, 7)]));
    let left = range.ok(ReadEvents::new(Bytes::new(), 0)).events;
    assert_eq!(left, [Event { marks: vec![7], ..events[1].clone() }, events[2].clone()]);
}
