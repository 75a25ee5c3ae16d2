//! Pools: replicas, usage and quotas.

use crate::actions::table::{POOL_CONVERT, POOL_CREATE, POOL_DELETE, POOL_SET};
use crate::format::{bytes, count, number, or_dash};
use crate::layout::Page;
use crate::query::link;
use crate::view::View;
use crate::widgets::{PAGE_ROWS, Tone, badge, matcher, paged, search, table, usage};
use maud::{Markup, html};
use nacre_admin::erasure::FullDf;
use nacre_admin::status::PoolStats;
use nacre_maps::Pool;

/// Against whichever limit is nearest: free space, or a quota.
fn fullness(stats: &PoolStats) -> Markup {
    let limits = [
        (stats.stored, stats.stored.saturating_add(stats.max_avail)),
        (stats.stored, stats.quota_bytes),
        (stats.objects, stats.quota_objects),
    ];
    let limits = limits.into_iter().filter(|(_, limit)| *limit > 0);
    let nearest = limits.max_by_key(|(used, limit)| u128::from(*used) * 1000 / u128::from(*limit));
    let (used, limit) = nearest.unwrap_or_default();
    usage(used, limit)
}

fn quota(pool: &Pool) -> String {
    let objects = count(pool.quota_objects_max as usize, "object");
    match (pool.quota_bytes_max, pool.quota_objects_max) {
        (0, 0) => "none".into(),
        (0, _) => objects,
        (size, 0) => bytes(size),
        (size, _) => format!("{}, {objects}", bytes(size)),
    }
}

pub async fn list(view: &View<'_>) -> Page {
    let df = view.ask(FullDf::default()).await;
    let mut pools: Vec<_> = view.osdmap.iter().flat_map(|map| map.pools()).collect();
    pools.retain(|(_, pool)| pool.shards_of().is_none());
    let summary = view.status.fresh().map_or("Usage is unknown.".into(), |status| {
        format!(
            "{} in {}, before replication.",
            bytes(status.pgmap.data_bytes),
            count(pools.len(), "pool")
        )
    });
    let matches = matcher(&view.query);
    pools.retain(|(_, pool)| matches(&pool.name));
    pools.sort_by_key(|&(_, pool)| (!pool.full, &pool.name));
    let (shown, pager) = paged(&view.query, &pools, PAGE_ROWS);
    let rows = shown.iter().map(|(id, pool)| {
        let space = df.value.iter().flat_map(|df| &df.space.pools).find(|space| space.id == id.0);
        let coded = df.value.iter().flat_map(|df| &df.coded_pools).find(|it| it.pool == pool.name);
        let (stats, name) = (space.map(|space| &space.stats), [("pool", pool.name.as_str())]);
        html! {
            td { b { (pool.name) } @if pool.full { " " (badge(Tone::Bad, "full")) } }
            td { (pool.applications.join(", ")) }
            td.n {
                (pool.size) " (min " (pool.min_size) ")"
                @if let Some(coded) = coded { br; small { "erasure " (coded.summary()) } }
            }
            td.n { a href=(link("pgs", &name)) { (pool.pg_num) } }
            td.n { (or_dash(stats.map(|stats| number(stats.objects)))) }
            td.n { (or_dash(stats.map(|stats| bytes(stats.stored)))) }
            td.n { (or_dash(stats.map(|stats| bytes(stats.max_avail)))) }
            td.n { (quota(pool)) }
            td { (stats.map_or_else(|| usage(0, 0), fullness)) }
            td.n {
                (view.button("Change", &POOL_SET, &name))
                " " (view.button("Erasure", &POOL_CONVERT, &name))
                " " (view.button("Delete", &POOL_DELETE, &name))
            }
        }
    });
    let headings = [
        "Pool",
        "Use",
        ">Replicas",
        ">PGs",
        ">Objects",
        ">Stored",
        ">Free",
        ">Quota",
        "Full",
        ">Actions",
    ];
    let limits = super::limits::all(view).await;
    let body = html! {
        .toolbar { (search(&view.query, "Pool name")) }
        .card {
            (df.note()) @if view.osdmap.is_some() { (table("pools", &headings, rows)) (pager) }
        }
        (limits)
    };
    let (title, command) = ("Pools".into(), "nacre df".into());
    let buttons = view.button("Create pool", &POOL_CREATE, &[]);
    Page { section: "pools", title, summary, command, buttons, body, ..Page::default() }
}
