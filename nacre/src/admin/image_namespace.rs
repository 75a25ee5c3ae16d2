//! `nacre image namespace`: parts of a pool that caps keep apart.

use super::Context;
use crate::output;
use clap::Subcommand;
use nacre_client::Cluster;

#[derive(Subcommand)]
pub enum NamespaceCommand {
    /// Create a namespace. Its images are named POOL/NAMESPACE/IMAGE.
    Create {
        /// Pool and name of the new namespace.
        #[arg(value_name = "POOL/NAMESPACE", value_parser = parts)]
        path: (String, String),
    },
    /// List a pool's namespaces.
    Ls {
        /// Pool name.
        pool: String,
    },
    /// Remove an empty namespace.
    Rm {
        /// Pool and name of the namespace.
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
