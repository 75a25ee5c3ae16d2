//! What the background purger takes from the trash, and what it leaves.

use anyhow::{Context as _, Result};
use nacre_admin::status::{Df, Space};
use nacre_runtime::driver::{block_on, connect};
use nacre_runtime::tls::Credentials;
use nacre_tests::cluster::{Cluster, alone, says, wait_for};
use nacre_tests::node::Process;
use serde_json::json;
use std::fs;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(120);
const IMAGE_BYTES: u64 = 16 << 20;
/// With three copies.
const RAW_BYTES: u64 = 3 * IMAGE_BYTES;

fn with_client<T>(
    cluster: &Cluster,
    work: impl AsyncFnOnce(nacre_client::Cluster) -> Result<T>,
) -> Result<T> {
    let credentials = Credentials::load(&cluster.dir().join("admin.nacre"))?;
    block_on(async {
        let connection = connect(credentials, TIMEOUT).await?;
        let result = work(connection.cluster()).await;
        connection.shutdown().await;
        result
    })?
}

/// Sets the nearfull ratio so that about `excess_bytes` have to be freed, once `images` images show
/// in the statistics.
fn make_nearly_full(cluster: &Cluster, images: u64, excess_bytes: u64) -> Result<()> {
    let df = || with_client(cluster, async |client| Ok(client.ask(&Df::default()).await?));
    wait_for("the statistics", TIMEOUT, || {
        let space: Space = df()?;
        let stored: u64 = space.pools.iter().map(|pool| pool.stats.stored).sum();
        Ok(stored >= images * IMAGE_BYTES && space.stats.total_used_bytes >= images * RAW_BYTES)
    })?;
    let space = df()?.stats;
    let ratio = (space.total_used_bytes - excess_bytes) as f64 / space.total_bytes as f64;
    let command = json!({"prefix": "osd set-nearfull-ratio", "ratio": ratio}).to_string();
    with_client(cluster, async |client| Ok(client.command(command, "").await.map(drop)?))
}

fn trash(cluster: &Cluster) -> Result<Vec<String>> {
    let images = cluster.json(&["image", "trash", "ls", "rbd"])?;
    let images = images.as_array().context("no list")?.iter();
    Ok(images.map(|image| image["name"].as_str().unwrap_or_default().to_owned()).collect())
}

/// Starts two purgers at once, and waits until one of them has finished a scan.
fn purge(cluster: &Cluster, credential: &str) -> Result<[Process; 2]> {
    let log = cluster.path("csi.log");
    let start = |socket: &str| {
        let mut csi = cluster.command(&["--cluster", credential, "csi", "--socket", socket]);
        Process::start(csi.env_remove("KUBERNETES_SERVICE_HOST"), &log)
    };
    let purgers = [start("a.sock")?, start("b.sock")?];
    wait_for("a scan", TIMEOUT, || Ok(fs::read_to_string(&log)?.contains("images purged")))
        .with_context(|| fs::read_to_string(&log).unwrap_or_default())?;
    Ok(purgers)
}

fn cluster_with(images: &[&str]) -> Result<Cluster> {
    let cluster = Cluster::up(&["--size", "1G"])?;
    cluster.nacre(&["pool", "create", "rbd"])?;
    fs::write(cluster.path("content"), vec![7; IMAGE_BYTES as usize])?;
    for image in images {
        cluster.nacre(&["image", "import", "content", &format!("rbd/{image}")])?;
    }
    Ok(cluster)
}

#[test]
fn a_nearly_full_cluster_purges_the_oldest_unguaranteed_images_and_no_more() -> Result<()> {
    let _alone = alone();
    let cluster = cluster_with(&["kept", "unmarked", "oldest", "older", "newest"])?;
    cluster.nacre(&["image", "create", "rbd/empty", "--size", "1G"])?;
    cluster.nacre(&["image", "trash", "mv", "rbd/kept", "--keep", "24"])?;
    // As releases without the mark did it, with or without `--keep 24`.
    with_client(&cluster, async |client| {
        let (pool, day) = (client.image_pool("rbd").await?, Duration::from_secs(24 * 3600));
        Ok(pool.trash_image("unmarked", day, &Default::default()).await?)
    })?;
    for image in ["rbd/empty", "rbd/oldest", "rbd/older", "rbd/newest"] {
        cluster.nacre(&["image", "trash", "mv", image])?;
    }
    make_nearly_full(&cluster, 5, RAW_BYTES * 3 / 2)?;
    let _purgers = purge(&cluster, "cluster/admin.nacre")?;
    assert_eq!(trash(&cluster)?, ["kept", "unmarked", "empty", "newest"]);
    says(&cluster.nacre(&["log"])?, &["purged rbd/oldest", "purged rbd/older", "nearly full"])?;
    let listed = cluster.json(&["image", "trash", "ls", "rbd"])?;
    assert_eq!((&listed[1]["guaranteed"], &listed[3]["guaranteed"]), (&json!(true), &json!(false)));
    Ok(())
}

#[test]
fn with_enough_space_only_expired_images_are_purged() -> Result<()> {
    let _alone = alone();
    let cluster = cluster_with(&["default", "expired"])?;
    let caps = ["--cap", "mon=allow r", "--cap", "osd=allow rwx pool=rbd"];
    cluster.nacre(&[&["auth", "get", "client.csi", "-o", "csi.nacre"][..], &caps].concat())?;
    cluster.nacre(&["--cluster", "csi.nacre", "image", "trash", "mv", "rbd/default"])?;
    with_client(&cluster, async |client| {
        let (pool, keep) = (client.image_pool("rbd").await?, Duration::from_millis(1));
        Ok(pool.trash_image("expired", keep, &Default::default()).await?)
    })?;
    // Any change of the map shows the monitors' time.
    cluster.nacre(&["osd", "set", "noout"])?;
    let _purgers = purge(&cluster, "csi.nacre")?;
    assert_eq!(trash(&cluster)?, ["default"]);
    Ok(())
}
