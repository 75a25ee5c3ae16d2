//! Other clients of the subvolume `files/home`, which must not disturb its mirror.

use super::*;
use nacre_client::fs::FileSystem;
use nacre_client::fs::layout::{ROOT, namespace};
use nacre_client::fs::tree::Tree;
use nacre_client::{ErrorCode, LockRequest, if_found};
use nacre_runtime::driver::{block_on, connect};
use nacre_runtime::tls::Credentials;
use nacre_tests::files::ADMIN;

fn with_tree<T>(
    site: &Cluster,
    credential: &str,
    work: impl AsyncFnOnce(nacre_client::Pool, Tree) -> Result<T>,
) -> Result<T> {
    block_on(async {
        let connection = connect(Credentials::load(&site.path(credential))?, TIMEOUT).await?;
        let client = connection.cluster();
        let tree = Tree::find(&client, "files", Some("home")).await?;
        work(client.pool("files.data").await?, tree).await
    })?
}

/// Waits until the OSDs let a credential read the subvolume's objects, and write them or not.
pub fn expect_write(site: &Cluster, credential: &str, is_allowed: bool) -> Result<()> {
    wait_for("a tenant's rights", TIMEOUT, || {
        with_tree(site, credential, async |pool, tree| {
            let object = pool.with_namespace(&namespace(tree.id())).object("absent");
            if_found(object.stat().await)?;
            let refusal = if_found(object.remove().await).err().map(|error| error.code);
            Ok(refusal == (!is_allowed).then_some(ErrorCode::NotPermitted))
        })
    })
}

/// Runs a command while the peer's credential has the subvolume mounted.
pub fn with_peer_reader(site: &Cluster, line: &str) -> Result<()> {
    site.line("auth get client.mirror-files.data -o peer")?;
    with_tree(site, "peer", async |pool, _| {
        let files = FileSystem::open_subvolume(pool.cluster(), "files", "home", "host:mnt").await?;
        let session = files.clone();
        tokio::task::spawn_local(async move { session.run().await });
        ensure!(files.attributes(ROOT).await.is_ok());
        site.line(line).map(drop)
    })
}

/// Runs a command while a client stalls with the mirror's lock, and then lets that client go on.
pub fn with_stalled_job(site: &Cluster, line: &str) -> Result<()> {
    with_tree(site, ADMIN, async |pool, tree| {
        let registry = pool.object("mirrors");
        let id = String::from_utf8(registry.omap("").await?[0].0.to_vec())?;
        // The paused job may have left its lock.
        for holder in registry.lock_holders(&id).await? {
            registry.break_lock(&id, &holder).await?;
        }
        let duration = Some(Duration::from_secs(1));
        registry.lock(&LockRequest { duration, ..LockRequest::exclusive(&id, "stalled") }).await?;
        site.line(line)?;
        for late in [
            tree.set_read_only(true).await,
            tree.create_snapshot(ROOT, "late").await.map(drop),
            tree.quotas().await.map(drop),
        ] {
            assert_eq!(late.map_err(|error| error.code), Err(ErrorCode::Fenced));
        }
        Ok(())
    })
}
