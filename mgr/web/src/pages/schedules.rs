//! Snapshot schedules.

use crate::actions::table::{SCHEDULE_ADD, SCHEDULE_RM};
use crate::format::{or_dash, time};
use crate::layout::Page;
use crate::view::{OSD_PERIOD, View};
use crate::widgets::{PAGE_ROWS, Tone, badge, matcher, paged, search, table};
use maud::{Markup, html};
use nacre_admin::job::duration;
use nacre_admin::schedule::{Ls, Schedule};
use nacre_client::Cluster;

fn row(view: &View<'_>, schedule: &Schedule) -> Markup {
    let rules = &schedule.rules;
    let (kind, name) = rules.name.split_once(' ').unwrap_or_default();
    let subject = match name.split_once(':').filter(|_| kind == "directory") {
        Some((tree, path)) => [tree, if tree.contains('/') { "subvolume" } else { "fs" }, path],
        None => [name, kind, ""],
    };
    let subject = Vec::from_iter(["name", "kind", "path"].into_iter().zip(subject));
    let kept = [
        (rules.keep_daily, "daily"),
        (rules.keep_weekly, "weekly"),
        (rules.keep_monthly, "monthly"),
    ];
    html! {
        td.wrap { b { (rules.name) } }
        td { (duration(rules.every_minutes * 60)) }
        td { (rules.keep) @for (count, word) in kept { @if count > 0 { ", " (count) " " (word) } } }
        td { (or_dash(schedule.last_snapshot_ms.map(time))) }
        td.wrap { @match &schedule.problem {
            Some(problem) => { (badge(Tone::Bad, "failing")) " " (problem) },
            None if schedule.target_missing => (badge(Tone::Unknown, "target is gone")),
            None => (badge(Tone::Good, "active")),
        } }
        td.n { (view.button("Remove", &SCHEDULE_RM, &subject)) }
    }
}

pub async fn list(view: &View<'_>) -> Page {
    let read = async |cluster: Cluster| cluster.ask(&Ls {}).await;
    let all = view.fetch("schedules".into(), OSD_PERIOD, read).await.show(|all| {
        let matches = matcher(&view.query);
        let found = Vec::from_iter(all.0.iter().filter(|it| matches(&it.rules.name)));
        let (shown, pager) = paged(&view.query, &found, PAGE_ROWS);
        let headings = ["Snapshots of", "Every", "Keeps", "Last (UTC)", "State", ">Actions"];
        html! { (table("schedules", &headings, shown.iter().map(|it| row(view, it)))) (pager) }
    });
    Page {
        section: "schedules",
        title: "Schedules".into(),
        command: "nacre schedule ls".into(),
        buttons: view.button("Add schedule", &SCHEDULE_ADD, &[]),
        body: html! { .toolbar { (search(&view.query, "Image or subvolume")) } .card { (all) } },
        ..Page::default()
    }
}
