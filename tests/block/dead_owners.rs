//! Owners that die block nothing once their lease has ended, whatever their number or credential.

use anyhow::{Result, ensure};
use futures_util::{StreamExt as _, TryStreamExt as _, future, stream};
use nacre_client::image::CreateOptions;
use nacre_client::{Image, OpenOptions, Pool};
use nacre_runtime::driver::{block_on, connect};
use nacre_runtime::tls::Credentials;
use nacre_tests::cluster::{Cluster, alone, wait_for};
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(120);
const IMAGES_PER_CLIENT: usize = 100;
const CLIENTS_AT_ONCE: usize = 16;

fn up() -> Result<Cluster> {
    let cluster = Cluster::up(&["--size", "2G"])?;
    cluster.line("pool create rbd")?;
    let caps = ["--cap", "mon=allow r", "--cap", "osd=allow rwx pool=rbd", "-o", "guest.nacre"];
    cluster.nacre(&[&["auth", "get", "client.guest"][..], &caps].concat())?;
    Ok(cluster)
}

/// Runs `work` on each image, and then dies with the images open. Returns the longest time of one.
fn own_and_die(
    credential: &std::path::Path,
    images: usize,
    work: impl AsyncFn(&Pool, &str) -> Result<Image>,
) -> Result<Duration> {
    let names: Vec<String> = (0..images).map(|number| format!("disk{number}")).collect();
    let client = async |names: &[String]| {
        let connection = connect(Credentials::load(credential)?, TIMEOUT).await?;
        let (pool, mut longest) = (connection.cluster().pool("rbd").await?, Duration::ZERO);
        for name in names {
            let began = Instant::now();
            std::mem::forget(work(&pool, name).await?);
            longest = longest.max(began.elapsed());
        }
        anyhow::Ok((longest, connection))
    };
    block_on(async {
        let clients = stream::iter(names.chunks(IMAGES_PER_CLIENT)).map(&client);
        let done: Vec<_> = clients.buffer_unordered(CLIENTS_AT_ONCE).try_collect().await?;
        let longest = done.iter().map(|(longest, _)| *longest).max().unwrap_or_default();
        future::join_all(done.into_iter().map(|(_, connection)| connection.shutdown())).await;
        Ok(longest)
    })?
}

async fn create_and_write(pool: &Pool, name: &str) -> Result<Image> {
    pool.create_image(name, CreateOptions::new(1 << 20)).await?;
    let image = pool.open_image(name, OpenOptions::exclusive()).await?;
    image.write(0, vec![1; 512]).await?;
    Ok(image)
}

async fn take_and_write(pool: &Pool, name: &str) -> Result<Image> {
    let options = OpenOptions { wait: TIMEOUT, ..OpenOptions::exclusive() };
    let image = pool.open_image(name, options).await?;
    ensure!(image.read(0, 512).await? == vec![1; 512], "{name} has lost its write");
    image.write(0, vec![2; 512]).await?;
    Ok(image)
}

/// The osdmap's epoch, once the blocklist has been seen to be empty.
fn epoch_without_fences(cluster: &Cluster) -> Result<u64> {
    let fences = cluster.json(&["osd", "blocklist", "ls"])?;
    ensure!(fences == serde_json::json!([]), "the blocklist has {fences}");
    Ok(cluster.json(&["osd", "dump"])?["epoch"].as_u64().unwrap())
}

#[test]
fn a_dead_administrator_blocks_neither_guests_nor_commands() -> Result<()> {
    let _alone = alone();
    let cluster = up()?;
    own_and_die(&cluster.dir().join("admin.nacre"), 6, create_and_write)?;
    let as_guest = |line: &str| cluster.line(&format!("--cluster guest.nacre image {line}"));
    assert!(as_guest("snap create rbd/disk5@early").is_err(), "the lease has not ended");

    own_and_die(&cluster.path("guest.nacre"), 1, take_and_write)?;
    wait_for("the last lease's end", TIMEOUT, || Ok(as_guest("snap create rbd/disk5@a").is_ok()))?;
    as_guest("cp rbd/disk1 rbd/copy")?;
    as_guest("resize rbd/disk2 --size 512K --allow-shrink")?;
    as_guest("trash mv rbd/disk3")?;
    as_guest("rm rbd/disk4 --yes")?;
    as_guest("snap rollback rbd/disk5@a")?;
    epoch_without_fences(&cluster).map(drop)
}

#[test]
#[ignore = "takes minutes"]
fn ten_thousand_images_lose_their_writers_at_once() -> Result<()> {
    let _alone = alone();
    let cluster = up()?;
    let guest = cluster.path("guest.nacre");
    own_and_die(&guest, 10_000, create_and_write)?;
    let before = epoch_without_fences(&cluster)?;

    let longest = own_and_die(&guest, 10_000, take_and_write)?;
    let epochs = epoch_without_fences(&cluster)? - before;
    println!("the longest takeover took {longest:?}, and all took {epochs} epochs");
    assert!(longest < Duration::from_secs(60));
    assert!(epochs < 20, "the osdmap has changed {epochs} times");
    Ok(())
}
