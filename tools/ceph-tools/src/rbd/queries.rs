//! What can be asked about one image. Ceph writes some truth values in JSON as text.

use super::spec::{Spec, using};
use super::timestamp;
use crate::arguments::Arguments;
use nacre_admin::text::{cell, human_bytes};
use nacre_ceph::Result;
use nacre_ceph::images::diff::{Diff, Question};
use nacre_ceph::images::{self, features, locks};
use nacre_client::image::Relative;
use nacre_client::{Cluster, Image};
use serde_json::{Value, json};

pub const COMMANDS: &[&str] = &[
    "info: IMAGE --snap --format",
    "status: IMAGE --format",
    "children: IMAGE --snap --all --format",
    "diff: IMAGE --snap --from-snap --whole-object --format",
    "snap ls|snap list: IMAGE --all --format",
    "lock ls|lock list: IMAGE --format",
];

pub async fn run(arguments: &Arguments, cluster: &Cluster) -> Result<()> {
    let spec = Spec::of(arguments, "image")?;
    if arguments.command == "snap ls" && spec.is_partial(cluster).await? {
        return arguments.show(json!([]), String::new());
    }
    let disk = spec.open(cluster, true).await?;
    let image = &disk.view();
    let query = async {
        match arguments.command {
            "info" => info(arguments, image).await,
            "status" => status(arguments, image).await,
            "children" => children(arguments, image).await,
            "diff" => diff(arguments, image).await,
            "snap ls" => snapshots(arguments, image),
            "lock ls" => lockers(arguments, image).await,
            other => unreachable!("{other} is not in COMMANDS"),
        }
    };
    using(&disk, Box::pin(query)).await
}

fn relative(it: &Relative) -> (Value, String) {
    let json =
        json!({"pool": it.pool.name(), "pool_namespace": it.pool.namespace(), "image": it.name});
    (json, format!("{}/{}", it.pool.path(), it.name))
}

pub fn parent(it: &Relative) -> (Value, String) {
    let (mut json, text) = relative(it);
    json["snapshot"] = it.snapshot.1.as_str().into();
    (json, format!("{text}@{}", it.snapshot.1))
}

async fn info(arguments: &Arguments, image: &Image) -> Result<()> {
    let (info, size) = (image.info(), image.size());
    let (features, objects) =
        (features::names(features::of_image(image))?, size.div_ceil(info.object_bytes));
    let mut json = json!({
        "name": info.name,
        "id": info.id,
        "size": size,
        "objects": objects,
        "order": info.order,
        "object_size": info.object_bytes,
        "snapshot_count": info.snapshots.len(),
        "block_name_prefix": info.family,
        "format": 2,
        "features": features,
        "op_features": [],
        "flags": [],
        "create_timestamp": timestamp(info.created_ms),
    });
    if let Some(group) = image.pool().group_of(&info).await? {
        json["group"] = format!("{}/{}", group.pool().path(), group.name()).into();
    }
    if let Some(snapshot) = image.snapshot() {
        json["protected"] = info.is_protected(snapshot).to_string().into();
    }
    if let Some(limit) = info.snapshot_limit() {
        json["snapshot_limit"] = limit.into();
    }
    let mut text =
        format!("rbd image '{}':\n\tsize {} in {objects} objects\n", info.name, human_bytes(size));
    text += &format!("\torder {} ({} objects)\n", info.order, human_bytes(info.object_bytes));
    text += &format!("\tfeatures: {}\n", features.join(", "));
    for name in
        "snapshot_count id format group create_timestamp protected snapshot_limit".split(' ')
    {
        text.extend(json.get(name).map(|value| format!("\t{name}: {}\n", cell(value))));
    }
    if let Some(found) = images::visible_parent(image.pool(), &info).await? {
        let ((mut fields, name), overlap) = (parent(&found), images::overlap(image).await?);
        (fields["id"], fields["trash"]) = (found.id.into(), found.is_trashed.into());
        fields["overlap"] = overlap.into();
        json["parent"] = fields;
        text += &format!("\tparent: {name}\n\toverlap: {}\n", human_bytes(overlap));
    }
    arguments.show(json, text)
}

async fn status(arguments: &Arguments, image: &Image) -> Result<()> {
    let mut watchers = image.watchers().await?;
    watchers.remove(&image.pool().cluster().client_id().number);
    let mut text =
        String::from(if watchers.is_empty() { "Watchers: none\n" } else { "Watchers:\n" });
    text.extend(watchers.values().map(|who| format!("\twatcher={who}\n")));
    let list: Value =
        watchers.iter().map(|(id, who)| json!({"address": who, "client": id})).collect();
    arguments.show(json!({"watchers": list}), text)
}

async fn children(arguments: &Arguments, image: &Image) -> Result<()> {
    let mut items = Vec::new();
    for child in image.pool().image_children(image.id(), image.snapshot().map(|it| it.id)).await? {
        let (mut json, mut text) = relative(&child);
        if arguments.has("all") {
            text.extend(child.is_trashed.then(|| format!(" (trash {})", child.id)));
            (json["id"], json["trash"]) = (child.id.into(), child.is_trashed.into());
        } else if child.is_trashed {
            continue;
        }
        items.push((json, text));
    }
    items.sort_by(|one, other| one.1.cmp(&other.1));
    arguments.show_lines(items)
}

async fn diff(arguments: &Arguments, image: &Image) -> Result<()> {
    let question = Question {
        range: 0..image.size(),
        since: arguments.get("from-snap").map(String::from),
        includes_parent: true,
        whole_objects: arguments.has("whole-object"),
    };
    let (mut diff, mut rows) = (Diff::new(image, question)?, Vec::new());
    let mut text = format!("{:16}{:10}Type\n", "Offset", "Length");
    while let Some(page) = diff.next().await? {
        for it in page {
            text += &format!(
                "{:<15} {:<10}{}\n",
                it.offset,
                it.length,
                if it.allocated { "data" } else { "zero" }
            );
            rows.push(json!({"offset": it.offset, "length": it.length, "exists": it.allocated.to_string()}));
        }
    }
    arguments.show(rows.into(), text)
}

fn snapshots(arguments: &Arguments, image: &Image) -> Result<()> {
    let (info, mut rows) = (image.info(), Vec::new());
    for it in info.snapshots.iter().filter(|it| arguments.has("all") || !it.is_of_group()) {
        let mut row = json!({
            "id": it.id,
            "name": it.name,
            "size": it.size,
            "protected": info.is_protected(it).to_string(),
            "timestamp": timestamp(it.created_ms),
        });
        if arguments.has("all") {
            row["namespace"] = json!({"type": if it.is_of_group() { "group" } else { "user" }});
        }
        rows.push(row);
    }
    arguments
        .show_table(rows, "SNAPID=id NAME=name SIZE=size PROTECTED=protected TIMESTAMP=timestamp")
}

async fn lockers(arguments: &Arguments, image: &Image) -> Result<()> {
    // The address is what `ceph osd blocklist add` takes.
    let row = |it: locks::Locker| json!({"id": it.cookie, "locker": it.client.to_string(), "address": it.client.to_string()});
    arguments.show_table(
        locks::list(image).await?.into_iter().map(row).collect(),
        "Locker=locker ID=id Address=address",
    )
}
