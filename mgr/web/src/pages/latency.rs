//! Where the time of requests goes, and which clients cause the load.

use crate::format::{self, count, micros, nanos, number, or_dash, rate};
use crate::layout::Page;
use crate::view::View;
use crate::widgets::{PAGE_ROWS, bar, card, empty, paged, table, tabs};
use maud::{Markup, html};
use nacre_admin::osd_perf::Latencies;
use nacre_explain::{OsdsAsked, Times, Top, why_slow};
use std::cmp::Reverse;
use std::time::Duration;

/// As `nacre why-slow` has it by default.
const WINDOW: Duration = Duration::from_secs(600);
const SLOWEST_OSDS: usize = 10;

pub async fn page(view: &View<'_>) -> Page {
    let (pools, top) = (super::pool_names(view, |_| true), view.top().await);
    let busiest = top.fresh().and_then(|top| top.rows.first()).map(|row| &row.pool_name);
    let pool = match view.query.get("pool") {
        "" => busiest.or(pools.first()).cloned().unwrap_or_default(),
        pool => pool.into(),
    };
    let (own_pool, period) = (pool.clone(), 2 * view.all_osds_period());
    let read = async move |cluster| why_slow(&cluster, &own_pool, None, WINDOW).await;
    let body = html! {
        div { @if !pool.is_empty() {
            .toolbar {
                (tabs("pool", &pool, pools.iter().map(|name| (name.as_str(), name.as_str()))))
            }
            (view.fetch_later(format!("stages {pool}"), period,
                read).await.show(|slowness| html! {
                (silent(&slowness.asked))
                .columns {
                    (card("Writes, last 10 minutes", stages(slowness.writes.as_ref())))
                    (card("Reads, last 10 minutes", stages(slowness.reads.as_ref())))
                }
            }))
        } }
        (card("Busiest clients", top.show(|top| clients(view, top))))
        (card("Slowest OSDs", view.latencies.show(slowest)))
    };
    let summary = view.latencies.fresh().map(|now| {
        let [read, write] = [now.read_latency_us, now.write_latency_us]
            .map(|mean| mean.map_or("idle".into(), micros));
        format!("Mean latency at the OSDs now: reads {read}, writes {write}.")
    });
    Page {
        section: "latency",
        title: "Latency".into(),
        summary: summary.unwrap_or_default(),
        command: if pool.is_empty() {
            "nacre top".into()
        } else {
            format::command(&["why-slow", &pool])
        },
        body,
        ..Page::default()
    }
}

fn silent(asked: &OsdsAsked) -> Markup {
    html! {
        @if let Some((osd, reason)) = asked.others.first() {
            p.notice.unknown {
                "No data from " (count(asked.others.len(), "OSD")) ". " (osd) ": " (reason)
            }
        }
    }
}

fn stages(times: Option<&Times>) -> Markup {
    let Some(times) = times else { return empty("No sampled requests.") };
    let rows = times.stages.iter().map(|stage| {
        html! {
            td.wrap { (stage.title) }
            td.wide { (bar(stage.share, if stage.name == times.blame.stage { "s1" } else { "" })) }
            td.n { (nanos(stage.spread.mean_ns)) }
            td.n { (nanos(stage.spread.p99_ns as f64)) }
        }
    });
    html! {
        p {
            "Median "
            b { (nanos(times.total.p50_ns as f64)) }
            ", p99 " b { (nanos(times.total.p99_ns as f64)) }
        }
        p.muted { (times.blame.says) }
        (table("stages", &["Stage", "Share", ">Mean", ">p99"], rows))
    }
}

fn clients(view: &View<'_>, top: &Top) -> Markup {
    let (shown, pager) = paged(&view.query, &top.rows, PAGE_ROWS);
    let rows = shown.iter().map(|row| {
        html! {
            td { (row.entity) }
            td.wrap {
                (row.pool_name)
                @if !row.image.is_empty() { "/" (row.image_name.as_ref().unwrap_or(&row.image)) }
            }
            td.n { (number(row.reads.ceil() as u64)) }
            td.n { (number(row.writes.ceil() as u64)) }
            td.n { (rate((row.read_bytes + row.written_bytes) as u64)) }
            td.n { (nanos(row.latency_ns)) }
        }
    });
    let headings = ["Client", "Pool or image", ">Reads/s", ">Writes/s", ">Throughput", ">Latency"];
    html! { (silent(&top.asked)) (table("sampled clients", &headings, rows)) (pager) }
}

fn slowest(latencies: &Latencies) -> Markup {
    let means = latencies
        .osds
        .iter()
        .map(|osd| (osd.id, [osd.read_latency_us, osd.write_latency_us, osd.commit_latency_us]));
    let mut means: Vec<_> = means.collect();
    means.sort_by_key(|(_, means)| Reverse(means.iter().copied().max()));
    let rows = means.iter().take(SLOWEST_OSDS).map(|(id, means)| {
        html! {
            td { a href={ "osd?id=" (id) } { "osd." (id) } }
            @for mean in means { td.n { (or_dash(mean.map(micros))) } }
        }
    });
    table("OSD reports", &["OSD", ">Read", ">Write", ">Commit"], rows)
}
