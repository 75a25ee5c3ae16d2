//! `nacre image namespace`: parts of a pool that caps keep apart.

use super::Context;
use crate::output;
use clap::Subcommand;
use nacre_client::Cluster;

#[derive(Subcommand)]
pub enum NamespaceCommand {
    /// Makes a namespace. Its images are called POOL/NAMESPACE/IMAGE.
    Create {
        #[arg(value_name = "POOL/NAMESPACE", value_parser = parts)]
        path: (String, String),
    },
    /// Lists a pool's namespaces.
    Ls { pool: String },
    /// Removes an empty namespace.
    Rm {
        #[arg(value_name = "POOL/NAMESPACE", value_parser = parts)]
        path: (String, String),
    },
}

fn parts(text: &str) -> Result<(String, String), &'static str> {
    let (pool, name) = text.split_once('/').ok_or("write POOL/NAMESPACE")?;
    Ok((pool.into(), name.into()))
}

impl NamespaceCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        context.with_cluster(async |cluster: Cluster| {
            match &self {
                NamespaceCommand::Create { path: (pool, name) } => {
                    cluster.pool(pool).await?.create_image_namespace(name).await?;
                }
                NamespaceCommand::Rm { path: (pool, name) } => {
                    cluster.pool(pool).await?.remove_image_namespace(name).await?;
                }
                NamespaceCommand::Ls { pool } => {
                    let names = cluster.pool(pool).await?.image_namespaces().await?;
                    output::print(context.format, &names.clone().into(), |_| names.join("\n"));
                }
            }
            Ok(())
        })
    }
}
