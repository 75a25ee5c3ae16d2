//! Gives the operator the procedures of the administrative commands.

use nacre_admin::auth::Entity;
use nacre_bucket::Store;
use nacre_client::Cluster;
use nacre_operator::run::{Administration, Pending};
use nacre_s3::{KeyPair, Seal};
use nacre_telemetry::metrics;

pub struct Commands;

impl Administration for Commands {
    fn scrape_token(&self, cluster: Cluster, entity: Entity) -> Pending<'_, String> {
        Box::pin(async move { metrics::fetch_token(&cluster, entity).await })
    }

    fn create_key<'a>(&self, store: &'a Store, user: &'a str, id: &'a str) -> Pending<'a, String> {
        Box::pin(async move {
            let pair = KeyPair { access_key: id.into(), ..KeyPair::generate()? };
            store.create_key(user, id, Seal::open(store.pool()).await?.seal(&pair)?).await?;
            Ok(pair.secret_key)
        })
    }

    fn unseal<'a>(&self, store: &'a Store, id: &'a str, sealed: &'a [u8]) -> Pending<'a, String> {
        Box::pin(async move {
            let key = Seal::open(store.pool()).await?.open_secret(id, sealed);
            key.ok_or_else(|| anyhow::anyhow!("the stored key {id} is damaged: delete its Secret"))
        })
    }
}
