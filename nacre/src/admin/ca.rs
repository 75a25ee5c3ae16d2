//! `nacre ca`.

use super::Context;
use clap::Subcommand;
use nacre_client::Cluster;
use nacre_host::{FolderArgs, rotation};

#[derive(Subcommand)]
pub enum CaCommand {
    /// Replace the CA, the recovery key and S3's root keys while the cluster serves.
    ///
    /// The first call adds a new CA. Later ones show who still uses the old one, until --finish.
    Rotate(rotation::Finish),
    /// Renew the daemons and /etc/nacre of this host, which was down while the CA was replaced.
    ///
    /// Needs an administrator's credential of the new CA.
    Renew(FolderArgs),
}

impl CaCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        match self {
            CaCommand::Renew(args) => rotation::renew_host(context, &args),
            CaCommand::Rotate(args) if rotation::rotate_ca(context, &args)? => {
                context.with_cluster(reseal_all)
            }
            CaCommand::Rotate(_) => Ok(()),
        }
    }
}

async fn reseal_all(cluster: Cluster) -> anyhow::Result<()> {
    let (map, mut failures) = (cluster.osdmap().await?, Vec::new());
    for (_, pool) in map.pools().filter(|(_, pool)| pool.shards_of().is_none()) {
        let name = &pool.name;
        let reseal = async {
            if nacre_s3::has_secrets(&cluster.pool(name).await?).await? {
                nacre_s3::reseal(&nacre_servers::s3::open(&cluster, name).await?).await?;
            }
            anyhow::Ok(())
        };
        if let Err(error) = reseal.await {
            failures.push(format!(
                "pool '{name}' keeps its old S3 keys until \
                 `nacre s3 reseal --pool {name}`: {error:#}"
            ));
        }
    }
    anyhow::ensure!(failures.is_empty(), failures.join("\n"));
    Ok(())
}
