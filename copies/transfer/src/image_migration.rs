//! `nacre image migrate`, and the same work for commands that do it unasked.

use nacre_client::image::OWNER_LEASE;
use nacre_client::{Cluster, OpenOptions, Pool};
use nacre_console::Context;
use nacre_console::output;
use nacre_volumes::opening::to_write;
use serde_json::json;

/// Waits for the lease of a client that has stopped migrating.
fn options() -> OpenOptions {
    OpenOptions { wait: OWNER_LEASE + OWNER_LEASE / 4, ..to_write("image migrate") }
}

pub fn run(context: &Context, pool: &str, force: bool) -> anyhow::Result<()> {
    let names = context.with_cluster(async |cluster: Cluster| {
        let pool = cluster.image_pool(pool).await?;
        let migrated = match force {
            true => pool.migrate_images(&options()).await,
            false => pool.migrate_images_that_fit(&options()).await,
        };
        let restored = pool.restore_image_names().await;
        for name in restored.iter().flatten() {
            eprintln!("{}", output::harmless(&format!("restored the name of image {name}")));
        }
        Ok([migrated?, restored?].concat())
    })?;
    output::print(context.format, &json!({"migrated": names}), |_| match names.is_empty() {
        true => format!("{pool} has no image in an old format"),
        false => format!("migrated: {}", names.join(", ")),
    });
    Ok(())
}

/// Migrates the pool's old images unless that was done before, and reports on stderr. A failure is
/// a warning, because the pool's other images can be used. Returns whether all are migrated.
pub async fn once(pool: &Pool) -> bool {
    let path = pool.path();
    match pool.migrate_images_once(&options()).await {
        Ok(names) => {
            for name in names {
                eprintln!("{}", output::harmless(&format!("migrated image {path}/{name}")));
            }
            true
        }
        Err(error) => {
            let text = format!("warning: {path} may have more images than are listed: {error}");
            eprintln!("{}", output::harmless(&text));
            false
        }
    }
}

/// Runs [`once`] in every pool.
pub fn everywhere(context: &Context) -> anyhow::Result<()> {
    context.with_cluster(async |cluster: Cluster| {
        if cluster.osdmap().await?.flags().contains(nacre_maps::Flag::Pause) {
            eprintln!("warning: the flag pause blocks all I/O: run `nacre osd unset pause`");
            return Ok(());
        }
        for (_, name) in cluster.pools().await? {
            once(&cluster.pool(&name).await?).await;
        }
        Ok(())
    })
}
