//! The only good copy of an object has writes that peering has discarded.

use super::unfound::{append, at_level_4, on_the_primary_alone, order, unfound};
use super::*;
use crate::pg::state::recovery::NOTE_ATTR;
use nacre_wire::ErrorCode;
use serde_json::json;

/// Only the primary gets two appends to `x`. It is down while the others peer, and their copies
/// are damaged when it returns. Returns that OSD and the two requests.
fn diverged_beside_damage(c: &mut Cluster, leads_again: bool) -> (OsdId, [u64; 2]) {
    let x = object("x");
    let (holder, first) = on_the_primary_alone(c);
    let second = append(c, &x, bytes(3, 300));
    c.run_until("it has both", |c| c.osds[&holder].store().objects[&x].data.len() == 6000);
    c.wait(1);
    c.kill(holder);
    c.dropped = None;
    c.write(&object("other"), 0, bytes(4, 10));

    for osd in c.osds.keys().copied().collect::<Vec<_>>() {
        c.disk(osd).bad.insert(x.clone());
    }
    if !leads_again {
        c.change(|map, step| {
            let mut info = map.osd(holder).unwrap().clone();
            info.primary_affinity = 0;
            step.osds.insert(holder, Some(info));
        });
    }
    c.start(holder);
    c.run_until("it is unfound", |c| unfound(c) == 1);
    assert_eq!(c.primary(PG) == holder, leads_again);
    (holder, [first, second])
}

fn assert_each_append_ran_once(c: &mut Cluster, requests: [u64; 2]) {
    for request in requests {
        assert_eq!(c.answer(request).0.code, ErrorCode::Ok as i32);
    }
    c.settle();
    assert_eq!(c.read(&object("x")), [bytes(1, 5000), bytes(2, 700), bytes(3, 300)].concat());
    c.assert_copies_agree();
    for osd in c.osds.values() {
        let attrs = &osd.store().objects[&object("x")].attrs;
        assert!(!attrs.contains_key(NOTE_ATTR));
    }
}

#[test]
fn the_copy_is_adopted_while_its_requests_wait() {
    for leads_again in [true, false] {
        let mut c = Cluster::new(3, 3, 1);
        at_level_4(&mut c);
        let (_, requests) = diverged_beside_damage(&mut c, leads_again);
        c.wait(5);
        c.ask(requests[0]);
        c.wait(5);
        assert_eq!(unfound(&c), 1, "the second write's client may be fenced");

        c.ask(requests[1]);
        assert_each_append_ran_once(&mut c, requests);
    }
}

#[test]
fn without_its_requests_the_copy_is_adopted_only_on_demand_and_also_after_restarts() {
    for leads_again in [true, false] {
        let mut c = Cluster::new(3, 3, 1);
        at_level_4(&mut c);
        let (holder, requests) = diverged_beside_damage(&mut c, leads_again);
        c.wait(1);
        c.kill(holder);
        c.start(holder);
        c.wait(10);
        let listed = order(&mut c, "list_unfound", json!({})).unwrap();
        assert_eq!(listed["objects"][0]["revert"]["loses_nothing"], true, "{listed}");

        // The next interval finds the revert in the log, and the copy under its old version.
        c.dropped = Some("Pull");
        order(&mut c, "mark_unfound_lost", json!({"mode": "revert"})).unwrap();
        c.wait(1);
        c.kill(holder);
        c.dropped = None;
        c.start(holder);
        assert_each_append_ran_once(&mut c, requests);
    }
}

#[test]
fn a_revert_needs_confirmation_while_an_osd_with_the_lost_version_is_down() {
    let mut c = Cluster::new(3, 3, 1);
    at_level_4(&mut c);
    let (holder, requests) = diverged_beside_damage(&mut c, true);
    let other = *c.osds.keys().find(|&&osd| osd != holder).unwrap();
    c.kill(other);
    c.wait(10);

    let listed = order(&mut c, "list_unfound", json!({})).unwrap();
    assert_eq!(listed["objects"][0]["revert"]["loses_nothing"], false, "{listed}");
    let refusal = order(&mut c, "mark_unfound_lost", json!({"mode": "revert"})).unwrap_err();
    assert!(refusal.contains("may have a good copy"), "{refusal}");

    c.start(other);
    c.wait(10);
    order(&mut c, "mark_unfound_lost", json!({"mode": "revert"})).unwrap();
    assert_each_append_ran_once(&mut c, requests);
}

#[test]
fn below_level_4_no_note_is_stored() {
    let mut c = Cluster::new(3, 3, 1);
    let (holder, _) = diverged_beside_damage(&mut c, true);
    let attrs = &c.osds[&holder].store().objects[&object("x")].attrs;
    assert!(!attrs.contains_key(NOTE_ATTR));
}
