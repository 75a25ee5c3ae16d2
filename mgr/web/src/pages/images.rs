//! Block images: those of one pool or namespace, its trash, and the page of one image.

use crate::actions::table::{
    IMAGE_CLONE, IMAGE_CREATE, IMAGE_RESIZE, IMAGE_RESTORE, IMAGE_ROLLBACK, IMAGE_TRASH,
    SNAPSHOT_CREATE, SNAPSHOT_DELETE,
};
use crate::format::{self, bytes, count, number, or_dash, time};
use crate::layout::Page;
use crate::query::link;
use crate::view::{OSD_PERIOD, View};
use crate::widgets::{self, PAGE_ROWS, Tone, badge, card, command, empty, paged, table, tabs};
use futures_util::future::join_all;
use maud::{Markup, html};
use nacre_client::image::ImageInfo;
use nacre_client::{Cluster, OpError};
use nacre_explain::Top;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Namespaces that get a tab. Others are reached as `images?pool=POOL/NAMESPACE`.
const NAMESPACES_SHOWN: usize = 100;

/// Operations and bytes per second, by image ID.
fn loads(top: &Top) -> BTreeMap<&str, (u64, u64)> {
    let mut loads = BTreeMap::<_, (u64, u64)>::new();
    for row in &top.rows {
        let load = loads.entry(row.image.as_str()).or_default();
        load.0 += (row.reads + row.writes).ceil() as u64;
        load.1 += (row.read_bytes + row.written_bytes) as u64;
    }
    loads
}

/// Names with their IDs, sorted.
async fn directory(cluster: Cluster, path: String) -> Result<Vec<(String, String)>, OpError> {
    let names = cluster.image_pool(&path).await?.image_names().await?;
    let mut names: Vec<_> = names.into_iter().map(|(id, name)| (name, id)).collect();
    names.sort();
    Ok(names)
}

/// One image that cannot be read does not hide the others. Viewing never starts a migration.
async fn headers(
    cluster: Cluster,
    path: String,
    names: Vec<String>,
) -> Result<BTreeMap<String, Result<ImageInfo, OpError>>, OpError> {
    let pool = cluster.image_pool(&path).await?;
    let headers = join_all(names.iter().map(|name| pool.migrated_image_info(name))).await;
    Ok(names.into_iter().zip(headers).collect())
}

pub async fn list(view: &View<'_>) -> Page {
    let is_other = |name: &String| name == "cephfs" || name == "rgw";
    let mut paths = super::pool_names(view, |uses| uses.is_empty() || !uses.iter().all(is_other));
    let page = Page { section: "images", title: "Images".into(), ..Page::default() };
    let mut granted = view.granted_paths();
    granted.retain(|path| paths.iter().any(|pool| path.split('/').next() == Some(pool)));
    let default = granted.first().or(paths.iter().find(|name| *name == "rbd")).or(paths.first());
    let path = match (view.query.get("pool"), default) {
        ("", Some(first)) => first.clone(),
        ("", None) => {
            let advice = empty("No pool for images is known. Create one on the Pools page.");
            return Page { body: html! { .card { (advice) } }, ..page };
        }
        (path, _) => path.to_owned(),
    };
    let pool = path.split('/').next().unwrap_or_default();
    let (own_pool, own_path) = (pool.to_owned(), path.clone());
    let (names, namespaces, trash) = tokio::join!(
        view.fetch(format!("images {path}"), OSD_PERIOD, |cluster| directory(cluster, own_path)),
        view.fetch(format!("namespaces {pool}"), OSD_PERIOD, async move |cluster: Cluster| {
            cluster.pool(&own_pool).await?.image_namespaces().await
        }),
        trash(view, &path),
    );
    let namespaces = namespaces.value.iter().flat_map(|all| all.iter().take(NAMESPACES_SHOWN));
    paths.extend(namespaces.map(|name| format!("{pool}/{name}")).chain(granted));
    paths.sort();
    paths.dedup();
    let order = if view.query.get("order") == "load" { "name" } else { "load" };
    let images = image_table(view, &path, names.value.as_deref().map_or(&[], Vec::as_slice)).await;
    let body = html! {
        .toolbar {
            (tabs("pool", &path, paths.iter().map(|path| (path.as_str(), path.as_str()))))
            a.button href=(view.query.link_with("order", order)) { "Order all by " (order) }
            (widgets::search(&view.query, "Image name"))
        }
        .card { (names.show(|_| images)) }
        (card("Trash", trash))
    };
    let summary = |names: &Vec<_>| format!("{} in {path}.", count(names.len(), "image"));
    Page {
        summary: names.fresh().map(summary).unwrap_or_default(),
        command: format::command(&["image", "ls", &path]),
        buttons: view.button("Create image", &IMAGE_CREATE, &[("pool", &path)]),
        body,
        ..page
    }
}

/// Reads the headers of only the images that it shows.
async fn image_table(view: &View<'_>, path: &str, all: &[(String, String)]) -> Markup {
    let top = view.top().await;
    let loads = top.fresh().map(loads).unwrap_or_default();
    let is_complete = top.fresh().is_some_and(|top| top.asked.others.is_empty());
    let load = |id: &str| loads.get(id).copied().or(is_complete.then_some((0, 0)));
    let matches = widgets::matcher(&view.query);
    let found = all.iter().filter(|(name, _)| matches(name));
    let mut found: Vec<_> = found.map(|(name, id)| (name, load(id))).collect();
    if view.query.get("order") == "load" {
        found.sort_by_key(|(_, load)| Reverse(*load));
    }
    let (shown, pager) = paged(&view.query, &found, PAGE_ROWS);
    let mut names: Vec<String> = shown.iter().map(|(name, _)| (*name).clone()).collect();
    names.sort();
    let (key, own_path) = (format!("headers {path:?} {names:?}"), path.to_owned());
    let headers = view.fetch(key, OSD_PERIOD, |cluster| headers(cluster, own_path, names)).await;
    let rows = shown.iter().map(|(name, load)| {
        let header = headers.value.as_ref().and_then(|all| all.get(*name));
        let (info, image) = (header.and_then(|one| one.as_ref().ok()), format!("{path}/{name}"));
        html! {
            td.wrap {
                a href=(link("image", &[("name", &image)])) { (name) } " "
                @if header.is_some_and(Result::is_err) { (badge(Tone::Bad, "unreadable")) }
                @if info.is_some_and(|info| info.incomplete || info.removing) {
                    (badge(Tone::Warn, "incomplete"))
                }
            }
            td.n { (or_dash(info.map(|info| bytes(info.size)))) }
            td.n { (or_dash(info.map(|info| info.snapshots.len()))) }
            td.n { (or_dash(load.map(|load| number(load.0)))) }
            td.n { (or_dash(load.map(|load| format::rate(load.1)))) }
            td { (time(info.map_or(0, |info| info.created_ms))) }
            td.n { (view.button("Snapshot", &SNAPSHOT_CREATE, &[("image", &image)])) }
        }
    });
    let headings =
        ["Image", ">Size", ">Snapshots", ">IOPS", ">Throughput", "Created (UTC)", ">Actions"];
    html! { (headers.note()) (table("images", &headings, rows)) (pager) }
}

async fn trash(view: &View<'_>, path: &str) -> Markup {
    let own_path = path.to_owned();
    let read = async move |cluster: Cluster| cluster.image_pool(&own_path).await?.trash().await;
    view.fetch(format!("trash {path}"), OSD_PERIOD, read).await.show(|all| {
        let matches = widgets::matcher(&view.query);
        let found: Vec<_> = all.iter().filter(|image| matches(&image.name)).collect();
        let rows = found.iter().take(PAGE_ROWS).map(|image| {
            html! {
                td.wrap { (image.name) }
                td.n { (bytes(image.size)) }
                td { (time(image.since_ms)) }
                td.n {
                    (view.button("Restore", &IMAGE_RESTORE,
                        &[("image", &format!("{path}/{}", image.id))]))
                }
            }
        });
        html! {
            (table("images in the trash", &["Image", ">Size", "Since (UTC)", ">Actions"], rows))
            (widgets::omitted(found.len()))
        }
    })
}

pub async fn one(view: &View<'_>) -> Option<Page> {
    let image = view.query.get("name");
    let (path, name) = image.rsplit_once('/')?;
    let (own_path, own_name) = (path.to_owned(), name.to_owned());
    let read = async move |cluster: Cluster| {
        let pool = cluster.image_pool(&own_path).await?;
        let info = pool.migrated_image_info(&own_name).await?;
        let parent = pool.image_parent(&info).await.ok().map(|parent| {
            parent.map_or("none".into(), |it| {
                format!("{}/{}@{}", it.pool.path(), it.name, it.snapshot.1)
            })
        });
        Ok((info, parent, pool.image_owners(&own_name).await))
    };
    let (own_path, own_name) = (path.to_owned(), name.to_owned());
    let count = async move |cluster: Cluster| {
        let pool = cluster.image_pool(&own_path).await?;
        pool.migrated_image_info(&own_name).await?;
        pool.image_usage(&own_name, &|_| ()).await
    };
    let usage = view.fetch_later(format!("space {image}"), OSD_PERIOD * 12, count).await;
    let usage = usage.fresh().filter(|usage| usage.unknown_objects == 0);
    let of_snapshots = usage.map(|it| bytes(it.snapshots.iter().map(|(_, bytes)| bytes).sum()));
    let body = view.fetch(format!("image {image}"), OSD_PERIOD, read).await.show(
        |(info, parent, owners)| {
            let writer = owners.as_ref().ok().map(|owners| {
                let live = owners.iter().find(|owner| !owner.lease_left.is_zero());
                live.map_or("none".into(), |owner| format!("{} {}", owner.who, owner.place))
            });
            let facts = widgets::facts(&[
                ("Size", bytes(info.size)),
                ("Object size", bytes(info.object_bytes)),
                ("Created (UTC)", time(info.created_ms)),
                ("Used", or_dash(usage.map(|usage| bytes(usage.bytes)))),
                ("Used by snapshots", or_dash(of_snapshots)),
                ("Parent", or_dash(parent.as_ref())),
                ("Writer", or_dash(writer)),
            ]);
            let (snapshots, pager) = paged(&view.query, &info.snapshots, PAGE_ROWS);
            let rows = snapshots.iter().map(|snapshot| {
                let name = format!("{image}@{}", snapshot.name);
                html! {
                    td.wrap { (snapshot.name) }
                    td.n { (bytes(snapshot.size)) }
                    td { (time(snapshot.created_ms)) }
                    td.n {
                        (view.button("Clone", &IMAGE_CLONE,
                            &[("snapshot", &name), ("image", &format!("{path}/"))]))
                        " "
                        (view.button("Roll back", &IMAGE_ROLLBACK, &[("snapshot", &name)])) " "
                    (view.button("Delete", &SNAPSHOT_DELETE, &[("snapshot", &name)]))
                    }
                }
            });
            let snapshots =
                table("snapshots", &["Snapshot", ">Size", "Created (UTC)", ">Actions"], rows);
            html! {
                (card("Details", facts))
                (card("Snapshots", html! { (snapshots) (pager) }))
                (card("Use it", html! {
                    p.step {
                        "Map it as a block device:"
                        (command(&format::command(&["image", "map", image])))
                    }
                    p.step {
                        "Measure the space it takes:"
                        (command(&format::command(&["image", "du", image])))
                    }
                }))
            }
        },
    );
    let buttons = html! {
        @for (label, action) in [("Snapshot", &SNAPSHOT_CREATE), ("Grow", &IMAGE_RESIZE),
            ("Move to trash", &IMAGE_TRASH)] {
            (view.button(label, action, &[("image", image)]))
        }
    };
    let command = format::command(&["image", "info", image]);
    Some(Page { section: "images", title: image.into(), command, buttons, body, ..Page::default() })
}
