//! S3 buckets and accounts of one pool. Access keys are never read.

use crate::actions::table::{BUCKET_QUOTA, BUCKET_QUOTA_REMOVE, S3_KEY_CREATE, S3_USER_CREATE};
use crate::format::{self, bytes, count, number, or_dash, time};
use crate::layout::Page;
use crate::view::{OSD_PERIOD, View};
use crate::widgets::{self, PAGE_ROWS, card, empty, matcher, paged, search, table, tabs, usage};
use futures_util::{StreamExt as _, stream};
use maud::{Markup, html};
use nacre_bucket::{BucketInfo, Error, Limits, QuotaSubject, Store, User};
use nacre_client::{Cluster, ErrorCode, OpError};
use std::time::Duration;

pub const DEFAULT_POOL: &str = "s3";
/// Counting a bucket reads one header for each range of its index.
const USAGE_PERIOD: Duration = Duration::from_secs(15);
const COUNTED_AT_ONCE: usize = 4;

struct Usage {
    bytes: u64,
    objects: u64,
    quota: Limits,
}

async fn with_store<T>(
    cluster: Cluster,
    pool: String,
    read: impl AsyncFnOnce(Store) -> Result<T, Error>,
) -> Result<T, OpError> {
    let result = async { read(Store::open(cluster.pool(&pool).await?).await?).await };
    result.await.map_err(|error| match error {
        Error::Cluster(error) => error,
        other => OpError::new(ErrorCode::Io, other.to_string()),
    })
}

async fn usage_of(store: &Store, bucket: &str) -> Option<Usage> {
    let subject = QuotaSubject::Bucket(Box::new(store.bucket(bucket).await.ok()?));
    let (used, quota) = (store.usage(&subject).await.ok()?, store.quota(&subject).await.ok()?);
    Some(Usage { bytes: used.bytes, objects: used.objects, quota })
}

/// Opening a store creates its indexes, so other pools are never opened.
pub fn pools(view: &View<'_>) -> Vec<String> {
    super::pool_names(view, |uses| uses.iter().any(|name| name == "rgw"))
}

pub async fn list(view: &View<'_>) -> Page {
    let pools = pools(view);
    let wanted = view.query.get("pool");
    let pool = pools.iter().find(|name| *name == wanted || wanted.is_empty());
    let buttons = view.button(
        "Create account",
        &S3_USER_CREATE,
        &[("pool", pool.map_or(DEFAULT_POOL, |pool| pool))],
    );
    let page = Page { section: "buckets", title: "Buckets".into(), buttons, ..Page::default() };
    let Some(pool) = pool else {
        let advice =
            empty("No such S3 pool is known. Create an account, then run `nacre s3 serve`.");
        return Page { body: html! { .card { (advice) } }, ..page };
    };
    let own_pool = pool.clone();
    let read = async |store: Store| {
        Ok((store.buckets(None, "", "", usize::MAX).await?.0, store.users().await?))
    };
    let listed = view
        .fetch(format!("buckets {pool}"), OSD_PERIOD, move |cluster| {
            with_store(cluster, own_pool, read)
        })
        .await;
    let buckets = match &listed.value {
        Some(listed) => buckets(view, pool, &listed.0).await,
        None => Markup::default(),
    };
    let body = html! {
        .toolbar {
            (tabs("pool", pool, pools.iter().map(|name| (name.as_str(), name.as_str()))))
            (search(&view.query, "Bucket or account"))
        }
        (listed.show(|(_, users)| html! {
            .card { (buckets) } (card("Accounts", accounts(view, pool, users)))
        }))
    };
    let summary = listed.fresh().map(|(buckets, users)| {
        format!("{} and {}.", count(buckets.len(), "bucket"), count(users.len(), "account"))
    });
    let command = format::command(&["s3", "usage", "--pool", pool]);
    Page { summary: summary.unwrap_or_default(), command, body, ..page }
}

async fn buckets(view: &View<'_>, pool: &str, all: &[BucketInfo]) -> Markup {
    let matches = matcher(&view.query);
    let found: Vec<_> =
        all.iter().filter(|one| matches(&one.name) || matches(&one.owner)).collect();
    let (shown, pager) = paged(&view.query, &found, PAGE_ROWS);
    let names: Vec<String> = shown.iter().map(|bucket| bucket.name.clone()).collect();
    let (key, own_pool) = (format!("usage {pool:?} {names:?}"), pool.to_owned());
    let read = async move |store: Store| {
        let counts = stream::iter(&names).map(|name| usage_of(&store, name));
        Ok(counts.buffered(COUNTED_AT_ONCE).collect::<Vec<_>>().await)
    };
    let counted =
        view.fetch(key, USAGE_PERIOD, |cluster| with_store(cluster, own_pool, read)).await;
    let rows = shown.iter().enumerate().map(|(index, bucket)| {
        let used = counted.value.as_ref().and_then(|all| all.get(index)?.as_ref());
        let quota = used.map(|used| used.quota).unwrap_or_default();
        let subject = [("bucket", bucket.name.as_str()), ("pool", pool)];
        html! {
            td { b { (bucket.name) } }
            td { (bucket.owner) }
            td.n { (or_dash(used.map(|used| number(used.objects)))) }
            td.n { (or_dash(used.map(|used| bytes(used.bytes)))) }
            td { @if let Some(used) = used {
                @if let Some(limit) = quota.bytes {
                    (usage(used.bytes, limit)) " of " (bytes(limit)) " "
                }
                @if let Some(limit) = quota.objects {
                    (usage(used.objects, limit)) " of " (number(limit)) " objects"
                }
                @if quota == Limits::default() { "none" }
            } }
            td { (time(bucket.created_ms)) }
            td.n {
                @if quota != Limits::default() {
                    (view.button("Remove quota", &BUCKET_QUOTA_REMOVE, &subject)) " "
                }
                (view.button("Set quota", &BUCKET_QUOTA, &subject))
            }
        }
    });
    let headings = ["Bucket", "Owner", ">Objects", ">Size", "Quota", "Created (UTC)", ">Actions"];
    html! { (counted.note()) (table("buckets", &headings, rows)) (pager) }
}

fn accounts(view: &View<'_>, pool: &str, all: &[User]) -> Markup {
    let matches = matcher(&view.query);
    let found: Vec<_> = all.iter().filter(|user| matches(&user.name)).collect();
    let rows = found.iter().take(PAGE_ROWS).map(|user| html! {
        td { b { (user.name) } }
        td { (time(user.created_ms)) }
        td.n { (view.button("New key", &S3_KEY_CREATE, &[("name", &user.name), ("pool", pool)])) }
    });
    html! {
        (table("accounts", &["Account", "Created (UTC)", ">Actions"], rows))
        (widgets::omitted(found.len()))
    }
}
