//! Objects, versions, conditions, locks, listings: case by case.

use super::*;

impl Range {
    fn content(&mut self, key: &str) -> Option<String> {
        match self.ask(read(key)) {
            Ok(got) if got.version.marker => None,
            Ok(got) => Some(String::from_utf8(got.bytes.to_vec()).expect("text")),
            Err(_) => None,
        }
    }

    fn delete(&mut self, key: &str, version: Option<u64>, versioning: Versioning) -> Deletion {
        let deleted = self.ok(one(target(key, version), versioning));
        Deletion::try_from(deleted.outcomes[0]).expect("a known outcome")
    }

    /// All versions as `key@content`, with markers as `key@-`.
    fn versions(&mut self) -> String {
        let listing = Listing::Versions as i32;
        let listed = self.ok(List { listing, max: 1000, ..List::default() });
        let name = |item: &Item| {
            let etag = if item.marker { "-".into() } else { String::from_utf8_lossy(&item.etag) };
            let latest = if item.latest { "!" } else { "" };
            format!("{}@{etag}{latest}", String::from_utf8_lossy(&item.name))
        };
        listed.items.iter().map(name).collect::<Vec<_>>().join(" ")
    }
}

fn versioned(key: &str, content: &str) -> Put {
    Put { versioning: Versioning::Enabled as i32, ..small(key, content) }
}

fn if_match(etag: &str) -> Option<Condition> {
    Some(Condition { if_match: vec![bytes(etag)], ..Condition::default() })
}

fn if_none_match(etag: &str) -> Option<Condition> {
    Some(Condition { if_none_match: vec![bytes(etag)], ..Condition::default() })
}

#[test]
fn without_versions_nothing_is_left_behind() {
    let mut range = Range::new();
    let first = range.ok(small("a", "one"));
    let second = range.ok(small("a", "two"));
    assert!(first.null && second.order > first.order);
    assert_eq!(range.content("a").as_deref(), Some("two"));
    assert_eq!(range.header().counters.rows, 2, "the object and its bytes");
    assert_eq!(range.delete("a", None, Versioning::Off), Deletion::Removed);
    assert_eq!(range.delete("a", None, Versioning::Off), Deletion::NotFound);
    assert_eq!(range.content("a"), None);
    assert_eq!(range.header().counters, Counters::default());
}

#[test]
fn versions_come_and_go_in_their_order() {
    let mut range = Range::new();
    range.ok(small("k", "null"));
    let one = range.ok(versioned("k", "one"));
    range.ok(versioned("k", "two"));
    assert_eq!(range.versions(), "k@two! k@one k@null");
    assert_eq!(range.delete("k", None, Versioning::Enabled), Deletion::Marked);
    assert_eq!(range.versions(), "k@-! k@two k@one k@null");
    assert_eq!((range.content("k"), range.names("", "")), (None, String::new()));
    let old = range.ok(Get { version: Some(one.order), ..read("k") });
    assert_eq!(old.bytes, "one");
    assert_eq!(range.ok(Get { version: Some(NULL), ..read("k") }).bytes, "null");
    // What a bucket without versions writes replaces its own, and hides the rest.
    range.ok(small("k", "again"));
    assert_eq!(range.versions(), "k@again! k@- k@two k@one");
    assert_eq!(range.delete("k", None, Versioning::Off), Deletion::Marked);
    assert_eq!(range.versions(), "k@-! k@- k@two k@one");
    let markers = range.ok(List { listing: 1, max: 2, ..List::default() });
    assert!(markers.items[0].null && !markers.items[1].null && markers.more);
    for marker in &markers.items {
        let outcome = range.delete("k", Some(marker.order), Versioning::Enabled);
        assert_eq!(outcome, Deletion::RemovedMarker);
    }
    assert_eq!(range.content("k").as_deref(), Some("two"));
    assert_eq!(range.delete("k", Some(one.order), Versioning::Enabled), Deletion::Removed);
    assert_eq!(range.versions(), "k@two!");
}

#[test]
fn a_suspended_bucket_marks_what_it_deletes() {
    let mut range = Range::new();
    range.ok(small("k", "null"));
    assert_eq!(range.delete("k", None, Versioning::Suspended), Deletion::Marked);
    assert_eq!(range.delete("none", None, Versioning::Suspended), Deletion::Marked);
    assert_eq!(range.versions(), "k@-! none@-!");
    assert_eq!(range.delete("k", Some(NULL), Versioning::Suspended), Deletion::RemovedMarker);
    assert_eq!(range.versions(), "none@-!");
}

#[test]
fn conditions_are_judged_with_the_change() {
    let mut range = Range::new();
    let put = |condition, content| Put { condition, ..small("k", content) };
    assert_eq!(range.refusal(put(if_match("*"), "x")), Reason::NotFound);
    range.ok(put(if_none_match("*"), "one"));
    assert_eq!(range.refusal(put(if_none_match("*"), "two")), Reason::ConditionFailed);
    assert_eq!(range.refusal(put(if_match("two"), "two")), Reason::ConditionFailed);
    range.ok(put(if_match("one"), "two"));
    let get = |condition| Get { condition, ..read("k") };
    assert_eq!(range.refusal(get(if_match("one"))), Reason::ConditionFailed);
    let unmodified = range.ok(get(if_none_match("two")));
    assert!(unmodified.unmodified && unmodified.bytes.is_empty());
    assert_eq!(unmodified.version.object.etag, "two", "which the answer names");
    // Times by the second: an object is not newer than the second it was written in.
    let since = |ms| Condition { if_modified_since_ms: Some(ms), ..Condition::default() };
    let now_ms = range.now_ms;
    assert!(range.ok(get(Some(since(now_ms / 1000 * 1000)))).unmodified);
    assert!(!range.ok(get(Some(since(now_ms - 1000)))).unmodified);
    let before = Condition { if_unmodified_since_ms: Some(now_ms - 1000), ..Condition::default() };
    assert_eq!(range.refusal(get(Some(before))), Reason::ConditionFailed);
    let delete = |etag| Delete {
        targets: vec![Target { condition: if_match(etag), ..target("k", None) }],
        ..Delete::default()
    };
    assert_eq!(range.ok(delete("one")).outcomes, [Deletion::ConditionFailed as i32]);
    assert_eq!(range.ok(delete("two")).outcomes, [Deletion::Removed as i32]);
}

#[test]
fn a_marker_counts_as_nothing_for_conditions() {
    let mut range = Range::new();
    range.ok(versioned("k", "one"));
    range.delete("k", None, Versioning::Enabled);
    let absent = Put { condition: if_none_match("*"), ..versioned("k", "two") };
    range.ok(absent);
    assert_eq!(range.content("k").as_deref(), Some("two"));
}

/// An SDK whose answer was lost sends the request again, and must not lose to itself.
#[test]
fn a_repeated_request_gets_its_first_answer() {
    let mut range = Range::new();
    let create =
        Put { condition: if_none_match("*"), invocation: bytes("a1"), ..small("k", "one") };
    let first = range.ok(create.clone());
    let again = range.ok(create.clone());
    assert_eq!((again.order, again.repeated), (first.order, true));
    // Also if somebody went on from there.
    range.ok(Put { condition: if_match("one"), invocation: bytes("b1"), ..small("k", "two") });
    assert_eq!(range.ok(create.clone()).order, first.order);
    assert_eq!(range.content("k").as_deref(), Some("two"));
    let other = Put { invocation: bytes("a2"), ..create.clone() };
    assert_eq!(range.refusal(other), Reason::ConditionFailed);
    range.now_ms += 16 * 60_000;
    assert_eq!(range.refusal(create), Reason::ConditionFailed);
    // A marker is made once.
    let delete = Delete { invocation: bytes("d"), ..one(target("k", None), Versioning::Enabled) };
    assert_eq!(range.ok(delete.clone()), range.ok(delete));
    assert_eq!(range.versions(), "k@-! k@two");
}

#[test]
fn locked_versions_stay_whoever_asks() {
    let mut range = Range::new();
    let until_ms = range.now_ms + 1000;
    let lock = |retention: Retention| Lock { retention: retention as i32, until_ms, hold: false };
    let kept = |key, retention| Put { lock: Some(lock(retention)), ..versioned(key, "x") };
    let governed = range.ok(kept("g", Retention::Governance)).order;
    let complied = range.ok(kept("c", Retention::Compliance)).order;
    let delete = |key, order, bypass| Delete {
        bypass,
        ..one(target(key, Some(order)), Versioning::Enabled)
    };
    let locked = [Deletion::Locked as i32];
    assert_eq!(range.ok(delete("g", governed, false)).outcomes, locked);
    assert_eq!(range.ok(delete("c", complied, true)).outcomes, locked);
    assert_eq!(range.ok(delete("g", governed, true)).outcomes, [Deletion::Removed as i32]);
    // A marker hides it, and it is there.
    assert_eq!(range.delete("c", None, Versioning::Enabled), Deletion::Marked);
    let amend = |retention, hold, until_ms| Amend {
        key: bytes("c"),
        version: Some(complied),
        retention: Some(Lock { until_ms, ..lock(retention) }),
        hold,
        bypass: true,
        ..Amend::default()
    };
    let shorter = amend(Retention::Compliance, None, until_ms - 1);
    assert_eq!(range.refusal(shorter), Reason::Locked);
    let weaker = amend(Retention::Governance, None, until_ms + 1);
    assert_eq!(range.refusal(weaker), Reason::Locked);
    range.ok(amend(Retention::Compliance, Some(true), until_ms + 1000));
    range.now_ms = until_ms + 1000;
    assert_eq!(range.ok(delete("c", complied, true)).outcomes, locked, "a legal hold");
    range.ok(Amend { hold: Some(false), retention: None, ..amend(Retention::None, None, 0) });
    assert_eq!(range.ok(delete("c", complied, false)).outcomes, [Deletion::Removed as i32]);
}

#[test]
fn what_gateways_keep_of_a_version_changes_alone() {
    let mut range = Range::new();
    range.ok(small("k", "one"));
    let extra =
        |extra: &str| Amend { key: bytes("k"), extra: Some(bytes(extra)), ..Amend::default() };
    range.ok(extra("acl"));
    let tags = Some(Tags::default());
    range.ok(Amend { key: bytes("k"), tags, ..Amend::default() });
    assert_eq!(range.ok(read("k")).version.object.extra, "acl");
    assert_eq!(range.refusal(extra(&"x".repeat(30_000))), Reason::TooLarge);
}

/// A gateway that does not know yet that a bucket keeps versions, and locks them.
#[test]
fn a_locked_null_version_is_not_replaced() {
    let mut range = Range::new();
    range.ok(small("k", "kept"));
    let hold = Amend { key: bytes("k"), hold: Some(true), ..Amend::default() };
    range.ok(hold);
    assert_eq!(range.refusal(small("k", "other")), Reason::Locked);
    assert_eq!(range.delete("k", None, Versioning::Off), Deletion::Locked);
    range.ok(versioned("k", "newer"));
    assert_eq!(range.refusal(small("k", "other")), Reason::Locked);
    assert_eq!(range.versions(), "k@newer! k@kept");
}

#[test]
fn a_blob_is_put_only_by_whoever_holds_its_intent() {
    let mut range = Range::new();
    let blob = |number| Blob { id: id(number), pieces: 3, ..Blob::default() };
    let name = |number| BlobName { id: id(number), reference: 0 };
    let intend = |number| Intend {
        key: bytes("k"),
        blob: blob(number),
        keep_ms: 3_600_000,
        condition: None,
    };
    let put = |number| Put { bytes: Bytes::new(), blob: Some(name(number)), ..small("k", "x") };
    assert_eq!(range.refusal(put(1)), Reason::NoIntent);
    range.ok(intend(1));
    range.ok(put(1));
    assert_eq!(range.ok(read("k")).version.blob, Some(blob(1)));
    assert_eq!(range.refusal(put(1)), Reason::NoIntent, "it is consumed");
    range.ok(intend(2));
    range.ok(put(2));
    let garbage = |range: &mut Range| {
        let list = range.ok(ListGarbage::default());
        list.items.iter().map(|item| item.garbage.blob.id.clone()).collect::<Vec<_>>()
    };
    assert_eq!(garbage(&mut range), [id(1)], "what was replaced");
    // Whoever is too slow finds its intent gone.
    range.ok(intend(3));
    range.ok(Renew { key: bytes("k"), blob: name(3), keep_ms: 7_200_000 });
    range.now_ms += 3_600_000;
    range.ok(Sweep::default());
    assert_eq!(range.header().counters.intents, 1, "it was renewed");
    range.now_ms += 3_600_000;
    range.ok(Sweep::default());
    assert_eq!(range.refusal(put(3)), Reason::NoIntent);
    range.ok(intend(4));
    range.ok(Abandon { key: bytes("k"), blob: name(4) });
    assert_eq!(garbage(&mut range), [id(1), id(3), id(4)]);
    let list = range.ok(ListGarbage { aged_ms: 1, ..ListGarbage::default() });
    assert_eq!(list.items.len(), 1, "the others have become garbage just now");
    let names = range.ok(ListGarbage::default()).items.into_iter().map(|item| item.name);
    range.ok(Forget { names: names.collect(), signposts: Vec::new() });
    assert!(garbage(&mut range).is_empty());
}

#[test]
fn a_shared_blob_is_known_to_be_when_it_goes() {
    let mut range = Range::new();
    let blob = Blob { id: id(1), pieces: 1, ..Blob::default() };
    let name = Some(BlobName { id: id(1), reference: 0 });
    range.ok(Intend { key: bytes("k"), blob, keep_ms: 1, condition: None });
    let order = range.ok(Put { bytes: Bytes::new(), blob: name, ..small("k", "x") }).order;
    let shared = range.ok(Share { key: bytes("k"), order }).blob.expect("a blob");
    assert!(shared.shared);
    // The copy has a reference of its own, and both may be garbage at a time.
    let copy = Blob { reference: 7, ..shared };
    range.ok(Intend { key: bytes("copy"), blob: copy, keep_ms: 1, condition: None });
    let name = Some(BlobName { id: id(1), reference: 7 });
    range.ok(Put { bytes: Bytes::new(), blob: name, ..small("copy", "x") });
    range.delete("k", None, Versioning::Off);
    range.delete("copy", None, Versioning::Off);
    let garbage = range.ok(ListGarbage::default()).items;
    assert!(garbage.len() == 2 && garbage.iter().all(|item| item.garbage.blob.shared));
}

#[test]
fn listings_go_past_common_prefixes_with_one_look_up() {
    let mut range = Range::new();
    for at in 0..300 {
        range.ok(small(&format!("a/{at:03}"), "x"));
        range.ok(small(&format!("b/{at:03}"), "x"));
    }
    for key in ["a", "a0", "b", "c/", "c/d/e"] {
        range.ok(small(key, "x"));
    }
    assert_eq!(range.names("", "/"), "a a/* a0 b b/* c/*");
    assert_eq!(range.names("c/", "/"), "c/ c/d/*");
    assert_eq!(
        range.names("a/29", ""),
        (290..300).map(|n| format!("a/{n}")).collect::<Vec<_>>().join(" ")
    );
    let rows = Metered { rows: &range.rows, read: Cell::default() };
    let list = List { delimiter: bytes("/"), max: 1000, ..List::default() };
    apply(&rows, 0, &list.into()).unwrap();
    assert!(rows.read.get().0 < 40, "{} rows for six names", rows.read.get().0);
}

#[test]
fn pages_go_on_from_the_last_name() {
    let mut range = Range::new();
    for key in ["a/1", "a/2", "b", "c/1", "c/2", "d"] {
        range.ok(small(key, "x"));
        range.ok(versioned(key, "y"));
    }
    let mut pages = |list: List| {
        let (mut names, mut list) = (Vec::new(), List { max: 1, ..list });
        loop {
            let listed = range.ok(list.clone());
            let Some(item) = listed.items.first().cloned() else { break };
            names.push(String::from_utf8_lossy(&item.name).into_owned());
            (list.after, list.after_order) = (item.name, item.order);
            if !listed.more {
                break;
            }
        }
        names.join(" ")
    };
    assert_eq!(pages(List::default()), "a/1 a/2 b c/1 c/2 d");
    assert_eq!(pages(List { delimiter: bytes("/"), ..List::default() }), "a/ b c/ d");
    let listing = Listing::Versions as i32;
    let versions = List { listing, delimiter: bytes("/"), ..List::default() };
    assert_eq!(pages(versions), "a/ b b c/ d d");
    // From within a common prefix, the rest of it is shown as that.
    let inside = List { delimiter: bytes("/"), after: bytes("a/1"), ..List::default() };
    assert_eq!(pages(inside), "a/ b c/ d");
}

#[test]
fn a_range_answers_for_its_keys_only_and_closes_when_it_is_empty() {
    let mut range = Range::nothing();
    assert_eq!(range.refusal(small("k", "x")), Reason::NoRange);
    range.ok(CreateRange::default());
    range.ok(small("k", "x"));
    assert_eq!(range.refusal(CloseRange::default()), Reason::NotEmpty);
    range.delete("k", None, Versioning::Off);
    range.ok(CloseRange::default());
    assert_eq!(range.refusal(small("k", "x")), Reason::Closed);
    assert!(range.header().is_removable());
    range.ok(CloseRange { reopen: true, decision: 0 });
    range.ok(small("k", "x"));
}

#[test]
fn a_call_that_would_read_too_much_says_what_is_left() {
    let mut range = Range::new();
    let headers = vec![Field { name: bytes("h"), value: vec![b'x'; 26_500].into() }];
    for at in 0..100 {
        for mut put in [small(&format!("{at:03}"), "x"), versioned(&format!("{at:03}"), "y")] {
            put.object.headers = headers.clone();
            range.ok(put);
        }
    }
    let mut left = (0..100).map(|at| target(&format!("{at:03}"), Some(NULL))).collect::<Vec<_>>();
    let mut calls = 0;
    while !left.is_empty() {
        let delete = Delete { targets: left.clone(), versioning: 2, ..Delete::default() };
        let outcomes = range.ok(delete).outcomes;
        let later = |at: &usize| outcomes[*at] == Deletion::Later as i32;
        left = (0..left.len()).filter(later).map(|at| left[at].clone()).collect();
        calls += 1;
    }
    assert!((2..10).contains(&calls), "{calls}");
    let listed = range.ok(List { listing: Listing::Versions as i32, max: 1000, ..List::default() });
    assert_eq!(listed.items.len(), 100, "what stays");
}

#[test]
fn a_late_word_neither_opens_nor_closes_a_range() {
    let mut range = Range::new();
    range.ok(CloseRange { reopen: false, decision: 2 });
    assert_eq!(range.refusal(CloseRange { reopen: true, decision: 1 }), Reason::Overtaken);
    assert_eq!(range.refusal(small("k", "x")), Reason::Closed);
    range.ok(CloseRange { reopen: true, decision: 3 });
    assert_eq!(range.refusal(CloseRange { reopen: false, decision: 2 }), Reason::Overtaken);
    range.ok(small("k", "x"));
}
