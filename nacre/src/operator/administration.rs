//! Gives the operator the checks and procedures of the administrative commands.

use crate::admin::{Context, replicas};
use crate::metrics;
use crate::output::Format;
use anyhow::Context as _;
use nacre_admin::auth::Entity;
use nacre_bucket::Store;
use nacre_client::Cluster;
use nacre_net::tls::Credentials;
use nacre_operator::run::{Administration, Pending};
use nacre_s3::{KeyPair, Seal};
use nacre_types::OsdId;
use std::time::Duration;

/// An OSD that takes longer to reply counts as down.
const TIMEOUT: Duration = Duration::from_secs(5);

pub struct Commands;

impl Administration for Commands {
    fn check_stoppable(&self, admin: Credentials, osds: Vec<OsdId>) -> Pending<'_, ()> {
        // The check blocks, and reads its credential from a file.
        let check = move || {
            let dir = tempfile::tempdir().context("cannot create a temporary directory")?;
            let file = dir.path().join("admin.nacre");
            admin.save(&file)?;
            let context = Context { cluster: Some(file), format: Format::Json, timeout: TIMEOUT };
            replicas::check_stoppable(&context, &osds)
        };
        Box::pin(async { tokio::task::spawn_blocking(check).await? })
    }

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
