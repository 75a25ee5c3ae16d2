//! S3 buckets and accounts of one pool. Secret keys are never read.

use crate::actions::table::{
    BUCKET_QUOTA, BUCKET_QUOTA_REMOVE, S3_KEY_CREATE, S3_KEY_REVOKE, S3_USER_CREATE,
};
use crate::cache::Data;
use crate::format::{self, bytes, count, number, or_dash, time};
use crate::layout::Page;
use crate::view::{OSD_PERIOD, View};
use crate::widgets::{self, PAGE_ROWS, card, empty, matcher, paged, search, table, tabs, usage};
use futures_util::{StreamExt as _, stream};
use maud::{Markup, html};
use nacre_bucket::{AccessKey, BucketInfo, Error, Limits, QuotaSubject, Store, User};
use nacre_client::if_found;
use nacre_client::{Cluster, ErrorCode, OpError};
use nacre_iam::{DOCUMENT_BYTES_MAX, Directory};
use std::time::Duration;

pub const DEFAULT_POOL: &str = "s3";
/// Counting a bucket reads one header for each range of its index.
const USAGE_PERIOD: Duration = Duration::from_secs(15);
const COUNTED_AT_ONCE: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Bucket,
    Account,
}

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

async fn usage_of(store: &Store, kind: Kind, name: &str) -> Option<Usage> {
    let subject = match kind {
        Kind::Bucket => QuotaSubject::Bucket(Box::new(store.bucket(name).await.ok()?)),
        Kind::Account => QuotaSubject::Account(name.into()),
    };
    let quota = store.quota(&subject).await.ok()?;
    // An account's usage is shown only against its quota, and needs a count of all its buckets.
    if kind == Kind::Account && quota == Limits::default() {
        return Some(Usage { bytes: 0, objects: 0, quota });
    }
    let used = store.usage(&subject).await.ok()?;
    Some(Usage { bytes: used.bytes, objects: used.objects, quota })
}

/// In the order of the names.
async fn usages(
    view: &View<'_>,
    pool: &str,
    kind: Kind,
    names: Vec<String>,
) -> Data<Vec<Option<Usage>>> {
    let (key, own_pool) = (format!("usage {kind:?} {pool:?} {names:?}"), pool.to_owned());
    let read = async move |store: Store| {
        let counts = stream::iter(&names).map(|name| usage_of(&store, kind, name));
        Ok(counts.buffered(COUNTED_AT_ONCE).collect().await)
    };
    view.fetch(key, USAGE_PERIOD, |cluster| with_store(cluster, own_pool, read)).await
}

fn quota_cell(used: Option<&Usage>) -> Markup {
    let Some(used) = used else { return html! { td { "–" } } };
    // A limit of 0 allows nothing.
    let bar = |used: u64, limit: u64| if limit == 0 { usage(1, 1) } else { usage(used, limit) };
    html! {
        td {
            @if let Some(limit) = used.quota.bytes {
                (bar(used.bytes, limit)) " of " (bytes(limit)) " "
            }
            @if let Some(limit) = used.quota.objects {
                (bar(used.objects, limit)) " of " (count(limit as usize, "object"))
            }
            @if used.quota == Limits::default() { "none" }
        }
    }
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
    let (buckets, accounts) = match &listed.value {
        Some(listed) => {
            tokio::join!(buckets(view, pool, &listed.0), accounts(view, pool, &listed.1))
        }
        None => Default::default(),
    };
    let keys = keys(view, pool).await;
    let body = html! {
        .toolbar {
            (tabs("pool", pool, pools.iter().map(|name| (name.as_str(), name.as_str()))))
            (search(&view.query, "Bucket or account"))
        }
        (listed.show(|_| html! {
            .card { (buckets) } (card("Accounts", accounts))
        }))
        (card("Access keys", keys))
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
    let counted = usages(view, pool, Kind::Bucket, names).await;
    let rows = shown.iter().enumerate().map(|(index, bucket)| {
        let used = counted.value.as_ref().and_then(|all| all.get(index)?.as_ref());
        let quota = used.map(|used| used.quota).unwrap_or_default();
        let subject = [("bucket", bucket.name.as_str()), ("pool", pool)];
        html! {
            td { b { (bucket.name) } }
            td { (bucket.owner) }
            td.n { (or_dash(used.map(|used| number(used.objects)))) }
            td.n { (or_dash(used.map(|used| bytes(used.bytes)))) }
            (quota_cell(used))
            td { (time(bucket.created_ms)) }
            td.n {
                @if quota != Limits::default() {
                    (view.button("Remove quota", &BUCKET_QUOTA_REMOVE, &subject)) " "
                }
                (view.button("Set quota", &BUCKET_QUOTA, &subject))
            }
        }
    });
    let headings =
        ["Bucket", "Owner", ">Objects", ">Size", "Bucket quota", "Created (UTC)", ">Actions"];
    html! { (counted.note()) (table("buckets", &headings, rows)) (pager) }
}

async fn accounts(view: &View<'_>, pool: &str, all: &[User]) -> Markup {
    let matches = matcher(&view.query);
    let found: Vec<_> = all.iter().filter(|user| matches(&user.name)).collect();
    let names = found.iter().take(PAGE_ROWS).map(|user| user.name.clone()).collect();
    let counted = usages(view, pool, Kind::Account, names).await;
    let rows = found.iter().take(PAGE_ROWS).enumerate().map(|(index, user)| html! {
        td { b { (user.name) } }
        (quota_cell(counted.value.as_ref().and_then(|all| all.get(index)?.as_ref())))
        td { (time(user.created_ms)) }
        td.n { (view.button("New key", &S3_KEY_CREATE, &[("name", &user.name), ("pool", pool)])) }
    });
    html! {
        (counted.note())
        (table("accounts", &["Account", "Quota of all its buckets", "Created (UTC)", ">Actions"],
            rows))
        (widgets::omitted(found.len()))
    }
}

/// Its owner, its state and its label.
fn describe_key(directory: &Directory, key: &AccessKey, now_ms: u64) -> [String; 3] {
    let entry = directory.keys.get(&key.id).cloned().unwrap_or_default();
    let user = entry.user.and_then(|id| Some(format!("/user/{}", directory.by_id(&id)?.name)));
    let state = match entry.expires_ms {
        _ if entry.is_inactive => "inactive".into(),
        Some(ms) if ms <= now_ms => "expired".into(),
        Some(ms) => format!("active until {}", time(ms)),
        None => "active".into(),
    };
    [format!("{}{}", key.user, user.unwrap_or_default()), state, entry.label]
}

async fn keys(view: &View<'_>, pool: &str) -> Markup {
    let (own_pool, matches) = (pool.to_owned(), matcher(&view.query));
    let read = async move |store: Store| {
        let (mut all, mut rows) = (store.access_keys(None).await?, Vec::new());
        all.retain(|key| matches(&key.user) || matches(&key.id));
        all.sort_by(|a, b| a.user.cmp(&b.user));
        for keys in all[..all.len().min(PAGE_ROWS)].chunk_by(|a, b| a.user == b.user) {
            let stored =
                if_found(store.directory(&keys[0].user).read(0, DOCUMENT_BYTES_MAX as u64).await)?;
            let directory = Directory::decode(&stored.unwrap_or_default()).unwrap_or_default();
            for key in keys {
                let details = describe_key(&directory, key, store.pool().cluster().wall_ms());
                rows.push((key.clone(), details, store.last_key_use(&key.id).await?));
            }
        }
        Ok((rows, all.len()))
    };
    let name = format!("keys {pool:?} {:?}", view.query.get("q"));
    view.fetch(name, USAGE_PERIOD, |cluster| with_store(cluster, own_pool, read)).await.show(
        |(rows, count)| {
            let rows = rows.iter().map(|(key, [owner, state, label], used_ms)| {
                let revoke =
                    view.button("Revoke", &S3_KEY_REVOKE, &[("key", &key.id), ("pool", pool)]);
                html! {
                        td.wrap { code { (key.id) } " " (label) }
                        td { (owner) }
                        td { (state) }
                        td { (time(key.created_ms)) }
                        td { (or_dash(used_ms.map(time))) }
                        td.n { (revoke) }
                }
            });
            let headings =
                ["Key", "Owner", "State", "Created (UTC)", "Last used (UTC)", ">Actions"];
            html! { (table("access keys", &headings, rows)) (widgets::omitted(*count)) }
        },
    )
}
