//! Consistency groups.

use super::spec::Spec;
use crate::arguments::Arguments;
use nacre_ceph::Result;
use nacre_ceph::images::open_options;
use nacre_client::Cluster;
use serde_json::json;

pub const COMMANDS: &[&str] = &[
    "group ls|group list: POOL --format",
    "!group create: GROUP",
    "!group rename: GROUP DEST",
    "!group rm|group remove: GROUP",
    "group image ls|group image list: GROUP --format",
    "!group image add: GROUP MEMBER",
    "!group image rm|group image remove: GROUP MEMBER",
    "group snap ls|group snap list: GROUP --format",
    "!group snap create: GROUP --snap",
    "!group snap rename: GROUP NEW --snap",
    "!group snap rm|group snap remove: GROUP --snap",
    "!group snap rollback: GROUP --snap",
];

pub async fn run(arguments: &Arguments, cluster: &Cluster) -> Result<()> {
    if arguments.command == "group ls" {
        return arguments
            .show_names(Spec::place(arguments).pool(cluster).await?.image_groups().await?);
    }
    let spec = Spec::of(arguments, "group")?;
    let (group, options) = (spec.pool(cluster).await?.image_group(&spec.name), &open_options());
    match arguments.command {
        "group create" => group.create().await?,
        "group rename" => group.rename(&spec.new_name(arguments)?).await?,
        "group rm" => group.remove(options).await?,
        "group image ls" => {
            let items = group.images().await?.into_iter().map(|(pool, it)| {
                let json = json!({"image": it.name, "pool": pool.name(), "namespace": pool.namespace(), "state": 0});
                (json, format!("{}/{}", pool.path(), it.name))
            });
            arguments.show_lines(items.collect())?;
        }
        "group image add" => {
            let member = Spec::of(arguments, "member")?;
            group.add_image(&member.pool(cluster).await?, &member.name).await?;
        }
        "group image rm" => {
            let member = Spec::of(arguments, "member")?;
            let pool = member.pool(cluster).await?;
            group.remove_image(&pool, &pool.image_id(&member.name).await?, options).await?;
        }
        "group snap ls" => {
            let rows = group.snapshots().await?.into_iter().map(|it| {
                let state = if it.is_complete { "ok" } else { "incomplete" };
                json!({"snapshot": it.name, "state": state})
            });
            arguments.show_table(rows.collect(), "NAME=snapshot STATUS=state")?;
        }
        "group snap create" => group.create_snapshot(spec.snapshot()?, options).await?,
        "group snap rename" => {
            group.rename_snapshot(spec.snapshot()?, arguments.need("new")?).await?
        }
        "group snap rm" => group.remove_snapshot(spec.snapshot()?, options).await?,
        "group snap rollback" => group.rollback(spec.snapshot()?, options).await?,
        other => unreachable!("{other} is not in COMMANDS"),
    }
    Ok(())
}
