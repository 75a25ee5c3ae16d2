//! What concerns a whole pool: listings, usage, namespaces and the trash.

use super::spec::Spec;
use super::{progress_bar, queries, timestamp};
use crate::arguments::{Arguments, table};
use crate::program::note;
use futures_util::{StreamExt as _, stream};
use nacre_admin::pool::EnableApplication;
use nacre_ceph::images::{self, locks, trash};
use nacre_ceph::{Error, Result};
use nacre_client::{Cluster, OpenOptions, Pool};
use serde_json::{Value, json};
use time::macros::format_description;

pub const COMMANDS: &[&str] = &[
    "ls|list: POOL --long --format",
    "du|disk-usage: IMAGE --exact --format",
    "pool init: POOL",
    "namespace ls|namespace list: POOL --format",
    "!namespace create: POOL",
    "!namespace rm|namespace remove: POOL",
    "trash ls|trash list: POOL --all --long --format",
    "!trash mv|trash move: IMAGE --expires-at",
    "!trash restore: IMAGE-ID --image",
    "!trash rm|trash remove: IMAGE-ID --force",
    "!trash purge: POOL --expired-before",
];
const IMAGES_AT_ONCE: usize = 16;

pub async fn run(arguments: &Arguments, cluster: &Cluster) -> Result<()> {
    let mut spec = match arguments.command {
        "trash restore" | "trash rm" => Spec::of(arguments, "image-id")?,
        command if command == "trash mv" || arguments.has("image") => Spec::of(arguments, "image")?,
        _ => Spec::place(arguments),
    };
    if arguments.command.starts_with("namespace") {
        spec.name = std::mem::take(&mut spec.namespace);
    }
    let (pool, name, progress) =
        (&spec.pool(cluster).await?, &spec.name, &progress_bar(arguments.command));
    let now = cluster.wall_ms() / 1000;
    match arguments.command {
        "ls" if arguments.has("long") => long_list(arguments, pool).await,
        "ls" => arguments.show_names(pool.images().await?),
        "du" => usage(arguments, pool, name).await,
        "pool init" => {
            Ok(cluster.ask(&EnableApplication { pool: spec.pool, app: "rbd".into() }).await?)
        }
        "namespace ls" => {
            let names = pool.image_namespaces().await?;
            arguments
                .show_table(names.iter().map(|name| json!({"name": name})).collect(), "NAME=name")
        }
        "namespace create" => Ok(pool.create_image_namespace(name).await?),
        "namespace rm" => {
            pool.remove_image_namespace(name).await.map_err(Error::from).map_err(|it| {
                match it.errno {
                    libc::ENOTEMPTY => Error { errno: libc::EBUSY, ..it },
                    _ => it,
                }
            })
        }
        "trash ls" => trash_list(arguments, pool).await,
        "trash mv" => {
            let delay = unix_time(arguments.get("expires-at"), now)?.checked_sub(now);
            trash::move_in(
                pool,
                name,
                delay.ok_or_else(|| Error::invalid("--expires-at is in the past"))?,
            )
            .await
        }
        "trash restore" => Ok(pool.restore_image(name, arguments.get("image")).await.map(drop)?),
        "trash rm" => {
            trash::remove(pool, &trash::get(pool, name).await?, arguments.has("force"), progress)
                .await
        }
        "trash purge" => {
            trash::purge(pool, unix_time(arguments.get("expired-before"), now)?, progress).await
        }
        other => unreachable!("{other} is not in COMMANDS"),
    }
}

fn unix_time(text: Option<&str>, now: u64) -> Result<u64> {
    let Some(text) = text.filter(|text| *text != "now") else { return Ok(now) };
    let whole =
        if text.contains(':') { text.replace('T', " ") } else { format!("{text} 00:00:00") };
    let time = time::PrimitiveDateTime::parse(
        &whole,
        format_description!("[year]-[month]-[day] [hour]:[minute]:[second]"),
    );
    let seconds = time.ok().and_then(|time| time.assume_utc().unix_timestamp().try_into().ok());
    seconds.ok_or_else(|| {
        Error::invalid(format!("'{text}' is not a UTC time such as '2030-12-24 18:00:00'"))
    })
}

async fn long_list(arguments: &Arguments, pool: &Pool) -> Result<()> {
    let (names, mut rows, mut lines) = (pool.images().await?, Vec::new(), Vec::new());
    let mut described =
        stream::iter(&names).map(|name| describe(pool, name)).buffered(IMAGES_AT_ONCE);
    while let Some(image) = described.next().await {
        let (own, parent) = match image {
            // The image was removed after the listing.
            Err(error) if error.errno == libc::ENOENT => continue,
            image => image?,
        };
        for row in own {
            let mut line = with_full_name(&row, "image");
            line["parent"] = parent.as_str().into();
            lines.push(line);
            rows.push(row);
        }
    }
    arguments.show(
        rows.into(),
        table(
            &lines,
            "NAME=image SIZE=size PARENT=parent FMT=format PROT=protected LOCK=lock_type",
        ),
    )
}

/// Appends `@SNAP` to the name in a snapshot's row.
fn with_full_name(row: &Value, field: &str) -> Value {
    let mut line = row.clone();
    if let (Some(image), Some(snapshot)) = (row[field].as_str(), row["snapshot"].as_str()) {
        line[field] = format!("{image}@{snapshot}").into();
    }
    line
}

/// The rows of an image and its snapshots, and the name of its parent.
async fn describe(pool: &Pool, name: &str) -> Result<(Vec<Value>, String)> {
    let (info, mut parent) = (pool.image_info(name).await?, String::new());
    let mut rows = vec![json!({"image": name, "id": info.id, "size": info.size, "format": 2})];
    if info.incomplete || info.removing {
        return Ok((rows, parent));
    }
    if let Some(found) = nacre_ceph::images::visible_parent(pool, &info).await? {
        (rows[0]["parent"], parent) = queries::parent(&found);
    }
    for snapshot in info.snapshots.iter().filter(|it| !it.is_of_group()) {
        let mut row = rows[0].clone();
        (row["snapshot"], row["snapshot_id"]) = (snapshot.name.as_str().into(), snapshot.id.into());
        (row["size"], row["protected"]) =
            (snapshot.size.into(), info.is_protected(snapshot).to_string().into());
        rows.push(row);
    }
    let image = match pool
        .open_image_by_id(&info.id, OpenOptions { read_only: true, ..images::open_options() })
        .await
    {
        // Its removal has just begun.
        Err(error) if error.code == nacre_client::ErrorCode::Busy => return Ok((rows, parent)),
        image => image?,
    };
    let lockers = locks::list(&image).await;
    image.close().await?;
    if let Some(locker) = lockers?.first() {
        rows[0]["lock_type"] = if locker.is_shared { "shared" } else { "exclusive" }.into();
    }
    Ok((rows, parent))
}

async fn usage(arguments: &Arguments, pool: &Pool, name: &str) -> Result<()> {
    let all = match name {
        "" => pool.images_usage(&progress_bar("du")).await?.0,
        name => vec![pool.image_usage(name, &progress_bar("du")).await?],
    };
    let (mut rows, mut provisioned, mut used) = (Vec::new(), 0_u64, 0);
    for image in &all {
        let Some(id) = nacre_client::if_found(pool.image_id(&image.image).await)? else { continue };
        let row = |size: u64, bytes: u64| json!({"name": image.image, "id": id, "provisioned_size": size, "used_size": bytes});
        for (snapshot, bytes) in &image.snapshots {
            let mut row = row(snapshot.size, *bytes);
            (row["snapshot"], row["snapshot_id"]) =
                (snapshot.name.as_str().into(), snapshot.id.into());
            rows.push(row);
        }
        rows.push(row(image.size, image.bytes));
        (provisioned, used) = (provisioned.saturating_add(image.size), used + image.total());
    }
    if all.iter().any(|image| image.unknown_objects > 0) {
        note("warning: objects that are being recovered are not counted");
    }
    let mut lines: Vec<_> = rows.iter().map(|row| with_full_name(row, "name")).collect();
    if lines.len() > 1 {
        lines.push(json!({"name": "<TOTAL>", "provisioned_size": provisioned, "used_size": used}));
    }
    let mut json = json!({"images": rows});
    if name.is_empty() {
        (json["total_provisioned_size"], json["total_used_size"]) =
            (provisioned.into(), used.into());
    }
    arguments.show(json, table(&lines, "NAME=name PROVISIONED=provisioned_size USED=used_size"))
}

async fn trash_list(arguments: &Arguments, pool: &Pool) -> Result<()> {
    let all = pool.trash().await?;
    if !arguments.has("long") {
        let items = all
            .iter()
            .map(|it| (json!({"id": it.id, "name": it.name}), format!("{} {}", it.id, it.name)));
        return arguments.show_lines(items.collect());
    }
    let rows = all.iter().map(|it| {
        let end = trash::deferment_end_ms(it);
        let state = if end > pool.cluster().wall_ms() { "protected until" } else { "expired at" };
        json!({
            "id": it.id,
            "name": it.name,
            "source": "USER",
            "deleted_at": timestamp(it.since_ms),
            "status": format!("{state} {}", timestamp(end)),
        })
    });
    arguments.show_table(
        rows.collect(),
        "ID=id NAME=name SOURCE=source DELETED_AT=deleted_at STATUS=status",
    )
}
