//! The cluster log, the audit log and crash reports, newest first.

use crate::actions::table::CRASH_ARCHIVE;
use crate::format::{self, ago, time};
use crate::layout::Page;
use crate::query::link;
use crate::view::View;
use crate::widgets::{PAGE_ROWS, Tone, badge, matcher, paged, search, table, tabs};
use maud::{Markup, html};
use nacre_admin::status::{Level, LogLast};
use nacre_admin::{Answer as _, audit, crash};
use std::time::Duration;

const LINES: u64 = 1000;
const LATEST_LINES: u64 = 6;
const TABS: [(&str, &str); 4] =
    [("", "Cluster log"), ("warn", "Warnings"), ("audit", "Audit"), ("crashes", "Crashes")];

/// The list for the overview.
pub async fn latest(view: &View<'_>) -> Markup {
    let now_ms = view.client.cluster().wall_ms();
    view.ask_stored(LogLast { num: Some(LATEST_LINES), level: None }).await.show(|lines| {
        html! {
            ul.events { @for line in lines.0.iter().rev() {
                li {
                    small { (ago(Duration::from_millis(now_ms.saturating_sub(line.stamp_ms)))) }
                    span { (nacre_admin::text::printable(&line.message, 200)) }
                }
            } }
        }
    })
}

pub async fn page(view: &View<'_>) -> Option<Page> {
    let (tab, report) = (view.query.get("tab"), view.query.get("report"));
    let (summary, command, list): (_, &[&str], _) = match tab {
        "" => ("The last 1,000 lines.", &["log"], lines(view, None).await),
        "warn" => (
            "The last 1,000 warnings and errors.",
            &["log", "--level", "warn"],
            lines(view, Some(Level::Warning)).await,
        ),
        "audit" => ("The last 1,000 changes.", &["audit"], changes(view).await),
        "crashes" if report.is_empty() => ("Crash reports.", &["crash", "ls"], crashes(view).await),
        "crashes" => {
            let crash = view.ask_stored(crash::Info { id: report.into() }).await;
            let text = crash.show(|crash| html! { pre { (crash.text()) } });
            ("One crash report.", &["crash", "show", report], text)
        }
        _ => return None,
    };
    Some(Page {
        section: "log",
        title: "Log".into(),
        summary: summary.into(),
        command: format::command(command),
        body: html! {
            .toolbar {
                (tabs("tab", tab, TABS)) @if report.is_empty() { (search(&view.query, "Text")) }
            }
            .card { (list) }
        },
        ..Page::default()
    })
}

async fn lines(view: &View<'_>, level: Option<Level>) -> Markup {
    view.ask_stored(LogLast { num: Some(LINES), level: level.map(Into::into) }).await.show(|lines| {
        let matches = matcher(&view.query);
        let found =
            lines.0.iter().rev().filter(|line| matches(&line.message) || matches(&line.who));
        let found: Vec<_> = found.collect();
        let (shown, pager) = paged(&view.query, &found, PAGE_ROWS);
        let rows = shown.iter().map(|line| html! {
            td { (time(line.stamp_ms)) }
            td { @match line.priority.0 {
                Level::Error => { (badge(Tone::Bad, "error")) },
                Level::Warning => { (badge(Tone::Warn, "warn")) },
                level => { span.muted { (level) } },
            } }
            td { (line.who) }
            td.wrap { (line.message) }
        });
        html! { (table("log lines", &["Time (UTC)", "Level", "Source", "Message"], rows)) (pager) }
    })
}

async fn changes(view: &View<'_>) -> Markup {
    view.ask_stored(audit::Ls { num: Some(LINES), ..audit::Ls::default() }).await.show(|entries| {
        let matches = matcher(&view.query);
        let text = |one: &audit::Entry| format!("{} {} {}", one.who, one.command, one.arguments);
        let found: Vec<_> = entries.0.iter().rev().filter(|one| matches(&text(one))).collect();
        let (shown, pager) = paged(&view.query, &found, PAGE_ROWS);
        let rows = shown.iter().map(|entry| {
            html! {
                td { (time(entry.stamp_ms)) }
                td { (entry.who) }
                td.wrap { b { (entry.command) } " " (entry.arguments) }
                td { @if entry.reported { "the client" } @else { "the monitors" } }
            }
        });
        html! { (table("changes", &["Time (UTC)", "Who", "Change", "Recorded by"], rows)) (pager) }
    })
}

async fn crashes(view: &View<'_>) -> Markup {
    view.ask_stored(crash::Ls { new: false }).await.show(|crashes| {
        let matches = matcher(&view.query);
        let found = crashes
            .0
            .iter()
            .rev()
            .filter(|one| matches(&one.entity_name) || matches(&one.report.message));
        let found: Vec<_> = found.collect();
        let (shown, pager) = paged(&view.query, &found, PAGE_ROWS);
        let rows = shown.iter().map(|crash::Crash { entity_name, archived, report, .. }| {
            html! {
                td {
                    a href=(link("log", &[("tab", "crashes"), ("report", &report.crash_id)])) {
                        (time(report.timestamp_ms))
                    }
                }
                td { (entity_name) }
                td.wrap { (report.message) }
                td.n {
                    @if *archived { "archived" } @else {
                        (view.button("Archive", &CRASH_ARCHIVE, &[("id", &report.crash_id)]))
                    }
                }
            }
        });
        html! {
            (table("crash reports", &["Time (UTC)", "Daemon", "Message", ">Actions"], rows)) (pager)
        }
    })
}
