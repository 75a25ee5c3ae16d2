//! The pages, by path.

mod access;
pub mod action;
mod buckets;
mod filesystems;
mod findings;
mod gateways;
mod hosts;
mod images;
mod jobs;
mod latency;
mod limits;
mod log;
mod overview;
mod pgs;
mod pools;
mod schedules;
mod settings;

use crate::layout::Page;
use crate::view::View;
use http::StatusCode;

pub async fn render(view: &View<'_>, path: &str) -> Page {
    let page = match path {
        "" => Some(overview::page(view).await),
        "hosts" => Some(hosts::list(view).await),
        "osd" => hosts::osd(view).await,
        "pools" => Some(pools::list(view).await),
        "images" => Some(images::list(view).await),
        "image" => images::one(view).await,
        "filesystems" => Some(filesystems::list(view).await),
        "buckets" => Some(buckets::list(view).await),
        "gateways" => Some(gateways::list(view).await),
        "schedules" => Some(schedules::list(view).await),
        "settings" => Some(settings::list(view).await),
        "pgs" => Some(pgs::list(view).await),
        "pg" => pgs::one(view).await,
        "latency" => Some(latency::page(view).await),
        "access" => Some(access::list(view).await),
        "log" => log::page(view).await,
        "action" => action::page(view),
        "result" => Some(action::result(view)),
        _ => None,
    };
    page.unwrap_or_else(|| not_found("There is no such page. Check the address."))
}

fn not_found(reason: &str) -> Page {
    Page {
        status: StatusCode::NOT_FOUND,
        title: "Not found".into(),
        summary: reason.into(),
        is_static: true,
        ..Page::default()
    }
}

/// The names of the pools that `is_wanted` accepts by their applications, sorted.
fn pool_names(view: &View<'_>, is_wanted: impl Fn(&[String]) -> bool) -> Vec<String> {
    let pools = view.osdmap.iter().flat_map(|map| map.pools());
    let pools =
        pools.filter(|(_, pool)| pool.shards_of().is_none() && is_wanted(&pool.applications));
    let mut names: Vec<String> = pools.map(|(_, pool)| pool.name.clone()).collect();
    names.sort();
    names
}
