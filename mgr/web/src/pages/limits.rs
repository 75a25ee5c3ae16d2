//! The card of QoS limits on the page of pools.

use crate::actions::table::{QOS_RM, QOS_SET};
use crate::format::{bytes, number, or_dash};
use crate::view::View;
use crate::widgets::{PAGE_ROWS, card, matcher, table};
use maud::{Markup, html};
use nacre_admin::qos::{Limit, Ls};
use nacre_types::Feature;

pub async fn all(view: &View<'_>) -> Markup {
    if !view.osdmap.iter().any(|map| map.has(Feature::Qos)) {
        return html! {};
    }
    let (limits, matches) = (view.ask(Ls::default()).await, matcher(&view.query));
    let headings = ["Limit of", ">IOPS", ">Bytes per second", ">Burst", "Set by", ">Actions"];
    let list = limits.show(|all| {
        let found = Vec::from_iter(all.iter().filter(|limit| matches(&limit.name)));
        let rows = found.iter().take(PAGE_ROWS).map(|limit| row(view, limit));
        html! {
            (table("limits", &headings, rows))
            @if found.len() > PAGE_ROWS { p { "There are more. Search for a name." } }
        }
    });
    card("Limits", html! { (list) p { (view.button("Set limit", &QOS_SET, &[])) } })
}

fn row(view: &View<'_>, limit: &Limit) -> Markup {
    // The name may belong to another image by now.
    let id = limit.key();
    let (target, given) =
        ([("kind", "id"), ("name", id.as_str())], |value: u64| (value > 0).then_some(value));
    html! {
        td { b { (limit.name) } }
        td.n { (or_dash(given(limit.iops).map(number))) }
        td.n { (or_dash(given(limit.bytes_per_second).map(bytes))) }
        td.n { (or_dash(given(limit.burst_seconds).map(|seconds| format!("{seconds} s")))) }
        td { (limit.set_by) }
        td.n {
            (view.button("Change", &QOS_SET, &target)) " " (view.button("Remove", &QOS_RM, &target))
        }
    }
}
