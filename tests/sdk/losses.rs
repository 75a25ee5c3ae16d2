//! A write that `AsyncWrite` has accepted is either stored or reported.

use crate::setup::{FILES, IMAGES, LIMIT, cancel, connect, with_cluster};
use nacre_sdk::fs::OpenOptions;
use nacre_tests::cluster::{Cluster, wait_for};
use std::io::SeekFrom;
use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _, AsyncWriteExt as _};

fn exhaust_quota(cluster: &Cluster, pool: &str) -> anyhow::Result<()> {
    cluster.nacre(&["pool", "set", pool, "quota_max_bytes", "1"])?;
    let object = format!("{pool}/probe");
    wait_for("the quota", LIMIT, || {
        Ok(cluster.nacre(&["object", "put", &object, "/etc/passwd"]).is_err())
    })
}

async fn races(cluster: &Cluster) -> anyhow::Result<()> {
    let client = connect(cluster, "racer", IMAGES).await?;
    let pool = client.pool("rbd").await?;
    pool.create_image("raced", 1 << 20).await?;
    let mut image = pool.open_image("raced").await?;
    image.write_all(b"first").await?;
    let mut other = image.clone();
    other.write_all(b"!").await?;
    cancel(0, image.close()).await;
    assert!(other.write_all(b"after the close").await.is_err());
    image.close().await?;

    let mut image = pool.open_image("raced").await?;
    let mut read = [0; 5];
    cancel(0, image.read_exact(&mut read)).await;
    image.write_at(0, "later").await?;
    let mut fresh = image.clone();
    fresh.read_exact(&mut read).await?;
    let expected = read;
    image.read_exact(&mut read).await?;
    assert_eq!(read, expected, "a cancelled read returned what was overwritten since");

    // One half discards the other's request, which must be woken.
    let (mut reader, mut writer) = tokio::io::split(image);
    let reading = tokio::spawn(async move { reader.read_exact(&mut [0; 100_000]).await.map(drop) });
    for _ in 0..20 {
        writer.write_all(b"x").await?;
    }
    reading.await??;
    Ok(client.close().await?)
}

async fn refused_image_writes(cluster: &Cluster) -> anyhow::Result<()> {
    let client = connect(cluster, "images", IMAGES).await?;
    let pool = client.pool("rbd").await?;
    let mut image = pool.open_image("raced").await?;
    exhaust_quota(cluster, "rbd")?;
    image.write_all(b"lost").await?;
    assert!(image.flush().await.is_err());
    cluster.nacre(&["pool", "set", "rbd", "quota_max_bytes", "0"])?;
    wait_for("room", LIMIT, || {
        Ok(cluster.nacre(&["object", "put", "rbd/probe", "/etc/passwd"]).is_ok())
    })?;
    assert!(pool.create_snapshot("raced", "incomplete").await.is_err());
    cancel(0, image.close()).await;
    assert!(client.close().await.is_err(), "no caller has learnt of the loss from a close");
    Ok(())
}

async fn refused_file_writes(cluster: &Cluster) -> anyhow::Result<()> {
    let client = connect(cluster, "files", FILES).await?;
    let files = client.file_system("files").await?;
    files.write("/report", "good").await?;
    files.write("/sparse", "").await?;
    let options = OpenOptions::new().read(true).write(true);
    let mut sparse = files.open_with("/sparse", options).await?;
    sparse.seek(SeekFrom::Start(4096)).await?;
    sparse.write_all(b"x").await?;
    assert_eq!(sparse.read_at(0, 100).await?, [0; 100][..], "the accepted write moved the end");
    sparse.close().await?;

    let mut new = files.create("/report.tmp").await?;
    exhaust_quota(cluster, "files.data")?;
    new.write_all(b"lost").await?;
    assert!(files.rename("/report.tmp", "/report").await.is_err(), "while it is open");
    drop(new);
    assert!(files.sync_all().await.is_err());
    assert!(files.rename("/report.tmp", "/report").await.is_err());
    assert!(files.hard_link("/report.tmp", "/linked").await.is_err());
    assert_eq!(files.read_to_string("/report").await?, "good");
    cluster.nacre(&["pool", "set", "files.data", "quota_max_bytes", "0"])?;
    drop(files);
    assert!(client.close().await.is_err(), "the file system was dropped with a loss");
    Ok(())
}

#[test]
fn no_accepted_write_is_lost_silently() -> anyhow::Result<()> {
    with_cluster(&["--fs"], async |cluster| {
        races(cluster).await?;
        refused_image_writes(cluster).await?;
        refused_file_writes(cluster).await
    })
}
