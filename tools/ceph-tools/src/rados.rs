//! `rados`: the usage of pools, and single objects.

use crate::arguments::{Arguments, table, usage};
use crate::program::{Program, connected, from_anyhow, print, with_errno};
use nacre_admin::text::{human_bytes, utc};
use nacre_ceph::Result;
use nacre_client::{Cluster, Pool};
use nacre_transfer::object::{get_file, put_file};
use serde_json::json;
use std::path::Path;

pub const PROGRAM: Program = Program {
    name: "rados",
    aliases: "-p=pool -N=namespace -f=format",
    valued: "format namespace pool",
    usage: || COMMANDS.iter().map(|syntax| usage("rados", syntax)).collect(),
    main,
    failure: |error| (1, format!("rados: {}", with_errno(error))),
};

const COMMANDS: &[&str] = &[
    "df: --pool --format",
    "lspools:",
    "ls: --pool --namespace --all --format",
    "create: OBJECT --pool --namespace",
    "get: OBJECT FILE --pool --namespace",
    "put: OBJECT FILE --pool --namespace",
    "stat: OBJECT --pool --namespace",
    "!rm: OBJECT... --pool --namespace",
];

fn main(mut arguments: Arguments) -> Result<()> {
    arguments.bind("rados", COMMANDS, |_| "")?;
    connected(&arguments, |arguments, cluster| Box::pin(run(arguments, cluster)))
}

async fn run(arguments: &Arguments, cluster: &Cluster) -> Result<()> {
    match arguments.command {
        "df" => df(arguments, cluster).await,
        "lspools" => {
            let mut pools = cluster.pools().await?;
            pools.sort();
            arguments.show_names(pools.into_iter().map(|(_, name)| name).collect())
        }
        _ => {
            let pool = cluster.pool(arguments.need("pool")?).await?;
            let pool = pool.with_timeout(arguments.config.timeout("rados_osd_op_timeout"));
            in_pool(arguments, &pool.with_namespace(arguments.get("namespace").unwrap_or(""))).await
        }
    }
}

async fn in_pool(arguments: &Arguments, pool: &Pool) -> Result<()> {
    let object = arguments.need("object").map(|name| pool.object(name));
    let file = arguments.need("file").map(Path::new);
    match arguments.command {
        "ls" => list(arguments, pool).await,
        "create" => Ok(object?.create(true).await?),
        "get" => get_file(&object?, file?).await.map_err(from_anyhow),
        "put" => put_file(&object?, file?).await.map_err(from_anyhow),
        "stat" => {
            let object = object?;
            let stat = object.stat().await?;
            let time = utc(stat.modified_ms).replace(' ', "T");
            print(&format!(
                "{}/{} mtime {time}.000000+0000, size {}\n",
                pool.name(),
                object.name(),
                stat.size
            ))
        }
        "rm" => {
            for name in &arguments.words {
                pool.object(name).remove().await?;
            }
            Ok(())
        }
        other => unreachable!("{other} is not in COMMANDS"),
    }
}

/// Prints page by page, because a pool can have more names than fit in memory.
async fn list(arguments: &Arguments, pool: &Pool) -> Result<()> {
    let is_json = arguments.get("format").is_some_and(|it| it.starts_with("json"));
    let (mut next, mut separator) = (Some(Default::default()), "");
    print(if is_json { "[" } else { "" })?;
    while let Some(cursor) = next {
        let page;
        (page, next) = pool.list_page(cursor, 1000, arguments.has("all")).await?;
        let mut text = String::new();
        for it in page {
            text += &match is_json {
                true => {
                    format!("{separator}{}", json!({"namespace": it.namespace, "name": it.name}))
                }
                false if arguments.has("all") => format!("{}\t{}\n", it.namespace, it.name),
                false => it.name + "\n",
            };
            separator = ",";
        }
        print(&text)?;
    }
    print(if is_json { "]\n" } else { "" })
}

async fn df(arguments: &Arguments, cluster: &Cluster) -> Result<()> {
    let mut space = cluster.ask(&nacre_admin::status::Df { detail: false }).await?;
    let objects: u64 = space.pools.iter().map(|pool| pool.stats.objects).sum();
    if let Some(name) = arguments.get("pool") {
        cluster.pool(name).await?;
        space.pools.retain(|pool| pool.name == name);
    }
    let mut pools = Vec::new();
    for pool in space.pools {
        let bytes = pool.stats.bytes_used;
        pools.push(json!({
            "name": pool.name,
            "id": pool.id,
            "size_bytes": bytes,
            "size_kb": bytes.div_ceil(1024),
            "num_objects": pool.stats.objects,
        }));
    }
    let mut text = table(&pools, "POOL_NAME=name USED=size_bytes OBJECTS=num_objects");
    text += &format!("\ntotal_objects    {objects}\n");
    let (mut json, all) = (json!({"pools": pools, "total_objects": objects}), space.stats);
    for (name, bytes) in [
        ("total_used", all.total_used_bytes),
        ("total_avail", all.total_avail_bytes),
        ("total_space", all.total_bytes),
    ] {
        json[name] = (bytes >> 10).into();
        text += &format!("{name:17}{}\n", human_bytes(bytes));
    }
    arguments.show(json, text)
}
