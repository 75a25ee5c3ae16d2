//! `nacre image meta`: keys and values that users attach to an image.

use super::Context;
use crate::output;
use clap::{Args, Subcommand};
use nacre_ceph::images::settings::set_label;
use nacre_client::Cluster;
use nacre_transfer::image::NamedImage as _;
use nacre_volumes::image_spec::ImageSpec;
use serde_json::json;

#[derive(Args)]
pub struct Key {
    /// Image, as POOL/IMAGE.
    image: ImageSpec,
    /// Key.
    key: String,
}

#[derive(Subcommand)]
pub enum MetaCommand {
    /// List an image's keys and values.
    Ls {
        /// Image, as POOL/IMAGE.
        image: ImageSpec,
    },
    /// Print the value of a key.
    Get(Key),
    /// Set a key.
    Set {
        #[command(flatten)]
        at: Key,
        /// Value.
        value: String,
    },
    /// Remove a key.
    Rm(Key),
}

impl MetaCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let spec = match &self {
            MetaCommand::Ls { image } => image,
            MetaCommand::Get(at) | MetaCommand::Set { at, .. } | MetaCommand::Rm(at) => &at.image,
        };
        context.with_cluster(async |cluster: Cluster| {
            let pool = spec.pool(&cluster).await?;
            let labels = pool.image_labels(&pool.image_id(&spec.image).await?);
            match &self {
                MetaCommand::Ls { .. } => {
                    let all = labels.all().await?;
                    let rows = all
                        .iter()
                        .map(|(key, value)| json!({"key": key, "value": value}))
                        .collect();
                    output::print(context.format, &json!(all), |_| {
                        output::rows(&rows, &[("KEY", "key"), ("VALUE", "value")])
                    });
                }
                MetaCommand::Get(at) => {
                    let value = labels.get(&at.key).await?;
                    output::print(context.format, &json!(value), |_| value.clone());
                }
                MetaCommand::Set { at, value } => set_label(&labels, &at.key, value).await?,
                MetaCommand::Rm(at) => labels.remove(&at.key).await?,
            }
            Ok(())
        })
    }
}
