//! The first page: health, load, capacity, hosts, and the latest events.

use super::{findings, hosts, jobs, log, pgs};
use crate::chart::Chart;
use crate::format::{self, bytes, count, number};
use crate::layout::Page;
use crate::view::View;
use crate::widgets::{Tone, badge, bar, card, tabs, usage};
use maud::{Markup, html};
use nacre_admin::full_status::FullOverview;
use nacre_admin::status::Severity;
use std::time::{Duration, Instant};

const RANGES: [(&str, &str, u64); 3] =
    [("5m", "5 minutes", 300), ("", "1 hour", 3600), ("24h", "24 hours", 86_400)];
const IO: [&str; 2] = ["Read", "Write"];
const CHARTS: [Chart; 4] = [
    Chart {
        title: "Throughput",
        series: IO,
        pick: |one| one.throughput,
        format: format::rate,
        base: 2,
    },
    Chart { title: "IOPS", series: IO, pick: |one| one.iops, format: number, base: 10 },
    Chart {
        title: "Latency",
        series: IO,
        pick: |one| one.latency_us,
        format: format::micros,
        base: 10,
    },
    Chart {
        title: "Capacity",
        series: ["Raw", "Data"],
        pick: |one| one.capacity,
        format: bytes,
        base: 2,
    },
];

pub async fn page(view: &View<'_>) -> Page {
    let (findings, map, events, jobs) =
        tokio::join!(findings::all(view), hosts::worst(view), log::latest(view), jobs::all(view));
    let body = html! {
        (view.status.show(|status| tiles(status, view.unresponsive_count())))
        div { (findings) }
        (jobs)
        (charts(view))
        .columns { (card("Hosts and disks", map)) (card("Latest events", events)) }
    };
    Page {
        section: ".",
        title: "Overview".into(),
        summary: view.status.fresh().map_or("The state of the cluster is unknown.".into(), summary),
        command: "nacre status".into(),
        body,
        ..Page::default()
    }
}

fn summary(status: &FullOverview) -> String {
    let checks = &status.health.checks;
    let muted = checks.values().filter(|finding| finding.muted).count();
    let state = match (status.health.status, muted) {
        (Severity::Ok, 0) => "All health checks pass".into(),
        (Severity::Ok, _) => format!("{} failing, but muted", count(muted, "health check")),
        _ => format!("{} failing", count(checks.len(), "health check")),
    };
    match status.next_failure.as_str() {
        "" => format!("{state}."),
        margin => format!("{state}. Margin: {margin}."),
    }
}

fn tile(page: &str, title: &str, value: &str, unit: &str, detail: Markup) -> Markup {
    html! {
        a.card.tile href=(page) {
            span { (title) } span { b { (value) } " " (unit) } span { (detail) }
        }
    }
}

fn tiles(status: &FullOverview, unresponsive: u64) -> Markup {
    let (osds, data) = (&status.osdmap, &status.pgmap);
    let (in_quorum, mons) = (status.quorum_names.len(), status.monmap.num_mons);
    let quorum = match mons.saturating_sub(in_quorum) {
        0 => badge(
            Tone::Good,
            &format!("mon.{} leads", format::or_dash(status.quorum_leader_name.as_ref())),
        ),
        down => badge(Tone::Warn, &format!("{down} down")),
    };
    let up = match [osds.num_up_osds, osds.num_in_osds]
        .map(|some| osds.num_osds.saturating_sub(some))
    {
        _ if osds.num_osds == 0 => badge(Tone::Unknown, "none yet"),
        [0, _] if unresponsive > 0 => badge(Tone::Bad, &format!("{unresponsive} not responding")),
        [0, 0] => badge(Tone::Good, "all in"),
        [0, out] => badge(Tone::Warn, &format!("{out} out")),
        [down, _] => badge(Tone::Bad, &format!("{down} down")),
    };
    let pgs_with = |tone: Tone| -> u64 {
        let states = data.pgs_by_state.iter().filter(|state| pgs::tone(&state.state_name) == tone);
        states.map(|state| state.count).sum()
    };
    let clean = match [Tone::Bad, Tone::Unknown, Tone::Warn].map(pgs_with) {
        [0, 0, 0] if unresponsive > 0 => badge(Tone::Unknown, "as last reported"),
        [0, 0, 0] => badge(Tone::Good, &count(data.num_objects as usize, "object")),
        [0, 0, unclean] => badge(Tone::Warn, &format!("{unclean} not clean")),
        [0, unknown, _] => badge(Tone::Unknown, &format!("{unknown} unknown")),
        [bad, ..] => badge(Tone::Bad, &format!("{bad} inactive or damaged")),
    };
    let [used, total] = [data.bytes_used, data.bytes_total]
        .map(|size| format::or_dash((data.bytes_total > 0).then(|| bytes(size))));
    let left = data.degraded_objects + data.misplaced_objects;
    html! {
        .tiles {
            (tile("hosts", "Monitors", &in_quorum.to_string(), &format!("of {mons} in quorum"),
                quorum))
            (tile("hosts", "OSDs", &osds.num_up_osds.to_string(),
                &format!("of {} up", osds.num_osds), up))
            (tile("pgs", "Placement groups", &number(pgs_with(Tone::Good)),
                &format!("of {} clean", number(data.num_pgs)), clean))
            (tile("pools", "Raw capacity", &used, &format!("of {total}"),
                usage(data.bytes_used, data.bytes_total)))
        }
        @if let Some(movement) = &status.movement {
            (card("Data movement", html! {
                (bar(movement.done_ratio(), ""))
                p { (movement.summary()) ". Rate: " (format::rate(movement.bytes_per_sec)) "." }
            }))
        } @else if let Some(seconds) = left.checked_div(data.recovering_objects_per_sec).filter(|_| left > 0) {
            p.notice.unknown {
                "Recovering at " (format::rate(data.recovering_bytes_per_sec)) ": " (number(left))
                " object replicas left, about " (seconds / 60 + 1) " min."
            }
        }
    }
}

fn charts(view: &View<'_>) -> Markup {
    let chosen = RANGES.into_iter().find(|(name, ..)| *name == view.query.get("range"));
    let (name, _, seconds) = chosen.unwrap_or(RANGES[1]);
    let samples =
        view.dashboard.history.borrow().within(Instant::now(), Duration::from_secs(seconds));
    // A short history fills the width.
    let range = samples.last().map_or(Duration::ZERO, |(age, _)| *age).max(Duration::from_secs(20));
    html! {
        section {
            .toolbar {
                h2 { "Activity" }
                (tabs("range", name, RANGES.map(|(name, label, _)| (name, label))))
            }
            .columns { @for chart in CHARTS { (chart.render(&samples, &view.sample(), range)) } }
        }
    }
}
