//! An expiry is refused once anything that made the version due has changed.

use super::*;

const ENABLED: i32 = Versioning::Enabled as i32;

fn add(range: &mut Range) -> u64 {
    range.ok(Put { versioning: ENABLED, ..small("k", "abc") }).order
}

fn expire(expiring: Expiring, order: u64, newer: &[u64]) -> Expire {
    let (key, expiring, newer) = (bytes("k"), expiring as i32, newer.to_vec());
    Expire {
        key,
        order,
        expiring,
        newer,
        versioning: ENABLED,
        now_ms: u64::MAX,
        ..Expire::default()
    }
}

#[test]
fn a_current_object_expires_only_while_it_is_current_and_has_the_tags() {
    let mut range = Range::new();
    let (old, new) = (add(&mut range), add(&mut range));
    assert_eq!(range.refusal(expire(Expiring::Current, old, &[])), Reason::ConditionFailed);
    let tags = vec![Field { name: bytes("n"), value: bytes("v") }];
    let tagged = Expire { tags: tags.clone(), ..expire(Expiring::Current, new, &[]) };
    assert_eq!(range.refusal(tagged.clone()), Reason::ConditionFailed);
    range.ok(Amend { key: bytes("k"), tags: Some(Tags { tags }), ..Amend::default() });
    range.ok(tagged.clone());
    assert!(range.ok(read("k")).version.marker);
    assert_eq!(range.refusal(tagged), Reason::ConditionFailed);
    assert_eq!(range.header().counters.versions, 3);
}

#[test]
fn a_noncurrent_version_expires_only_under_all_newer_ones() {
    let mut range = Range::new();
    let [a, b, c] = [(); 3].map(|()| add(&mut range));
    range.ok(one(target("k", Some(c)), Versioning::Enabled));
    for (order, newer) in [(b, &[c][..]), (b, &[]), (b, &[a]), (b, &[b]), (a, &[c, b])] {
        assert_eq!(
            range.refusal(expire(Expiring::Noncurrent, order, newer)),
            Reason::ConditionFailed
        );
    }
    range.ok(expire(Expiring::Noncurrent, a, &[b]));
    assert_eq!(range.header().amount(), Amount { bytes: 3, objects: 1 });
}

#[test]
fn a_retention_must_have_ended_by_both_clocks_and_a_hold_be_released() {
    let mut range = Range::new();
    let until_ms = range.now_ms + 10;
    let lock = Some(Lock { retention: Retention::Governance as i32, until_ms, hold: false });
    let locked = range.ok(Put { versioning: ENABLED, lock, ..small("k", "abc") }).order;
    let due = expire(Expiring::Noncurrent, locked, &[add(&mut range)]);
    assert_eq!(range.refusal(due.clone()), Reason::Locked);
    range.now_ms = until_ms;
    assert_eq!(range.refusal(Expire { now_ms: until_ms - 1, ..due.clone() }), Reason::Locked);
    let hold =
        |on| Amend { key: bytes("k"), version: Some(locked), hold: Some(on), ..Amend::default() };
    range.ok(hold(true));
    assert_eq!(range.refusal(due.clone()), Reason::Locked);
    range.ok(hold(false));
    range.ok(due);
}

#[test]
fn a_delete_marker_expires_only_when_it_is_alone() {
    let mut range = Range::new();
    let object = add(&mut range);
    assert_eq!(range.refusal(expire(Expiring::LoneMarker, object, &[])), Reason::ConditionFailed);
    let marker = range.ok(one(target("k", None), Versioning::Enabled)).orders[0];
    assert_eq!(range.refusal(expire(Expiring::LoneMarker, marker, &[])), Reason::ConditionFailed);
    range.ok(expire(Expiring::Noncurrent, object, &[marker]));
    range.ok(expire(Expiring::LoneMarker, marker, &[]));
    assert_eq!(range.header().counters.rows, 0);
}
