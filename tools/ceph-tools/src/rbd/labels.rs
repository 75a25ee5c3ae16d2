//! The metadata of images, and the settings that images and pools keep in theirs.

use super::spec::Spec;
use crate::arguments::{Arguments, table};
use crate::program::print;
use nacre_ceph::Result;
use nacre_ceph::images::settings;
use nacre_client::Cluster;
use serde_json::json;

pub const COMMANDS: &[&str] = &[
    "image-meta ls|image-meta list: IMAGE --format",
    "image-meta get: IMAGE KEY",
    "image-meta set: IMAGE KEY VALUE",
    "image-meta rm|image-meta remove: IMAGE KEY",
    "config image get: IMAGE KEY",
    "config image set: IMAGE KEY VALUE",
    "config image rm|config image remove: IMAGE KEY",
    "config pool get: POOL KEY",
    "config pool set: POOL KEY VALUE",
    "config pool rm|config pool remove: POOL KEY",
];

pub async fn run(arguments: &Arguments, cluster: &Cluster) -> Result<()> {
    let (subject, verb) = arguments.command.rsplit_once(' ').unwrap_or_default();
    let labels = if subject == "config pool" {
        Spec::place(arguments).pool(cluster).await?.labels()
    } else {
        let spec = Spec::of(arguments, "image")?;
        let pool = spec.pool(cluster).await?;
        pool.image_labels(&pool.image_info(&spec.name).await?.id)
    };
    let prefix = if subject == "image-meta" { "" } else { settings::PREFIX };
    let key = arguments.need("key").map(|key| format!("{prefix}{key}"));
    match verb {
        "get" => print(&(labels.get(&key?).await? + "\n")),
        "set" => settings::set_label(&labels, &key?, arguments.need("value")?).await,
        "rm" => Ok(labels.remove(&key?).await?),
        _ => {
            let all = labels.all().await?;
            let rows: Vec<_> =
                all.iter().map(|(key, value)| json!({"key": key, "value": value})).collect();
            arguments.show(json!(all), table(&rows, "Key=key Value=value"))
        }
    }
}
