//! The processes that serve clients, as they report themselves in the metrics.

use crate::layout::Page;
use crate::view::View;
use crate::widgets::{PAGE_ROWS, Tone, badge, matcher, paged, search, table};
use maud::html;
use nacre_client::{Cluster, OpError};
use std::collections::BTreeMap;

const KINDS: [(&str, &str); 5] = [
    ("rgw", "S3"),
    ("nbd", "NBD"),
    ("node", "Node daemon"),
    ("csi", "CSI controller"),
    ("mount", "Mount"),
];

#[derive(Default)]
struct Gateway {
    is_up: bool,
    console: Option<String>,
}

fn label<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    let mut values = line.split('"');
    values.find(|before| {
        before.strip_suffix('=').and_then(|it| it.rsplit([',', '{']).next()) == Some(name)
    })?;
    values.next()
}

/// By kind, name and entity.
async fn read(cluster: Cluster) -> Result<BTreeMap<[String; 3], Gateway>, OpError> {
    let reply = cluster.command(r#"{"prefix":"local metrics show"}"#, "").await?;
    let mut all = BTreeMap::<_, Gateway>::new();
    for line in String::from_utf8_lossy(&reply.output).lines() {
        let key = || {
            let (prefix, name) = label(line, "ceph_daemon")?.split_once('.')?;
            Some(
                [KINDS.iter().find(|kind| kind.0 == prefix)?.1, name, label(line, "entity")?]
                    .map(String::from),
            )
        };
        if line.starts_with("nacre_daemon_up{")
            && let Some(key) = key()
        {
            all.entry(key).or_default().is_up = line.ends_with(" 1");
        } else if line.starts_with("nacre_s3_console_info{")
            && let Some(key) = key()
        {
            let is_web = |url: &&str| url.starts_with("https://") || url.starts_with("http://");
            all.entry(key).or_default().console =
                label(line, "url").filter(is_web).map(String::from);
        }
    }
    Ok(all)
}

pub async fn list(view: &View<'_>) -> Page {
    let all = view.fetch_later("gateways".into(), view.all_osds_period(), read).await.show(|all| {
        let matches = matcher(&view.query);
        let found = Vec::from_iter(all.iter().filter(|(key, _)| matches(&key.join(" "))));
        let (shown, pager) = paged(&view.query, &found, PAGE_ROWS);
        let rows = shown.iter().map(|([kind, name, entity], gateway)| {
            let state =
                if gateway.is_up { badge(Tone::Good, "up") } else { badge(Tone::Bad, "down") };
            html! {
                td.wrap { b { (name) } }
                td { (kind) }
                td { (entity) }
                td { (state) }
                td { @if let Some(url) = &gateway.console { a href=(url) { (url) } } }
            }
        });
        let headings = ["Gateway", "Kind", "Entity", "State", "Console for its users"];
        html! { (table("gateways", &headings, rows)) (pager) }
    });
    let body = html! { .toolbar { (search(&view.query, "Name or kind")) } .card { (all) } };
    Page { section: "gateways", title: "Gateways".into(), body, ..Page::default() }
}
