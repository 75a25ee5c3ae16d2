//! Checks for stores that have gone back in time.

use super::{Found, codes};
use crate::commands::Context;
use crate::leader::witnesses::restored_osds;
use crate::service::Service;
use nacre_admin::text::utc;
use nacre_history::Anchor;

/// Says how far a history has come.
pub(crate) fn describe(anchor: Option<&Anchor>) -> String {
    anchor.map_or("a newer osdmap".into(), |anchor| format!("last change {}", utc(anchor.at_ms)))
}

pub(super) fn check(state: &Service, context: &Context<'_>, found: &mut Found) {
    check_monitors(state, context, found);
    check_osds(state, context, found);
}

fn check_monitors(state: &Service, context: &Context<'_>, found: &mut Found) {
    let memory = context.memory;
    let timeline = &state.timeline;

    // Below level 3, the only evidence is a daemon that is ahead of the leader.
    let ahead = memory.daemons_ahead.iter();
    let mut items: Vec<String> =
        ahead.map(|name| format!("{name} has changes that the leader lacks")).collect();

    // From level 3 on, the operator must choose a history, and needs to see how far each has come.
    if timeline.is_halted() {
        let quorum = context.quorum.in_quorum.join(",");
        let end = describe(Some(&timeline.anchor));
        items.push(format!("current history: quorum {quorum}, {end}"));
    }
    for (name, report) in &timeline.peers.witnesses {
        items.push(format!("other history: {name}, {}", describe(report.anchor.as_ref())));
    }

    if !items.is_empty() {
        found.add(
            &codes::MON_ROLLED_BACK,
            "the monitors have lost committed changes".into(),
            items,
        );
    } else if context.quorum.leading_ms > 0 && memory.witnesses.is_waiting(state) {
        let summary = "the restarted monitors wait to hear from the OSDs".into();
        found.add(&codes::MON_AWAITS_OSDS, summary, Vec::new());
    }
}

/// A restored OSD recovers from its peers by itself, so it is reported only while PGs are down.
fn check_osds(state: &Service, context: &Context<'_>, found: &mut Found) {
    let restored = restored_osds(state);
    let down = || context.memory.pgs.values().filter(|report| report.has_state("down")).count();
    if !restored.is_empty() && down() > 0 {
        let summary = format!("{} PGs are down after OSDs have gone back in time", down());
        let items = restored.iter().map(|(osd, _)| format!("{osd} has lost acknowledged writes"));
        found.add(&codes::OSD_ROLLED_BACK, summary, items.collect());
    }
}
