//! The library passes the same safety checks as the command line.

use crate::setup::{ADMIN, IMAGES, LIMIT, connect, fails, with_cluster};
use nacre_sdk::ErrorKind::{Busy, NotFound};
use nacre_sdk::OsdId;
use nacre_sdk::admin::{osd, pool};
use nacre_tests::cluster::{Cluster, wait_for};

const OPERATOR: &[&str] = &["mon=allow *", "osd=allow *"];

fn rm(id: u32) -> osd::Rm {
    osd::Rm { ids: vec![OsdId(id).into()], force: true }
}

fn stop(cluster: &Cluster, id: u32) -> anyhow::Result<()> {
    cluster.dev("stop", &format!("osd.{id}"))?;
    wait_for("the OSD to be down", LIMIT, || {
        let map: osd::Map = cluster.told(&["osd", "dump"])?;
        Ok(map.osds.iter().any(|osd| osd.osd == id && osd.up == 0))
    })
}

async fn pool_in_use(cluster: &Cluster) -> anyhow::Result<()> {
    let admin = connect(cluster, "pools", OPERATOR).await?;
    let writer = connect(cluster, "writer", IMAGES).await?;
    let rbd = writer.pool("rbd").await?;
    rbd.create_image("vm", 1 << 20).await?;
    let image = rbd.open_image("vm").await?;
    cluster.line("config set mon mon_allow_pool_delete true")?;
    let delete = pool::Rm { pool: "rbd".into(), pool2: Some("rbd".into()), yes: true };
    fails(admin.command(&delete).await, Busy, "rbd/vm by client.writer");
    let rename = pool::Rename { pool: "rbd".into(), to: "other".into() };
    fails(admin.command(&rename).await, Busy, "rbd/vm by client.writer");
    image.close().await?;
    writer.close().await?;
    admin.command(&delete).await?;
    Ok(admin.close().await?)
}

async fn last_copy(cluster: &Cluster) -> anyhow::Result<()> {
    cluster.line("pool create data --pg-num 8")?;
    cluster.line("pool set data min_size 1 --yes-i-really-mean-it")?;
    cluster.wait_clean(LIMIT)?;
    let admin = connect(cluster, "osds", OPERATOR).await?;
    let mistyped = osd::SafeToDestroy { ids: vec![OsdId(44).into()] };
    fails(admin.command(&mistyped).await, NotFound, "there is no osd.44");

    // Only osd.0 receives the object.
    stop(cluster, 1)?;
    stop(cluster, 2)?;
    let object = admin.pool("data").await?.object("precious");
    object.write("the only copy").await?;
    stop(cluster, 0)?;
    cluster.dev("start", "osd.1")?;
    fails(admin.command(&rm(0)).await, Busy, "osd.0 may have the last copy");

    cluster.dev("start", "osd.0")?;
    cluster.dev("start", "osd.2")?;
    cluster.wait_clean(LIMIT)?;
    stop(cluster, 0)?;
    admin.command(&rm(0)).await?;
    assert_eq!(object.read().await?, "the only copy");

    // The guard needs no capability for the OSDs to refuse, nor does the override.
    let limited = connect(cluster, "limited", ADMIN).await?;
    stop(cluster, 1)?;
    stop(cluster, 2)?;
    fails(limited.command(&rm(2)).await, Busy, "osd.2 may have the last copy");
    limited.command(&rm(2).destroy_last_copy(true)).await?;
    assert_eq!(limited.command(&osd::Ls {}).await?.0, [1]);
    Ok(())
}

#[test]
fn a_pool_in_use_and_the_last_copy_are_not_removed() -> anyhow::Result<()> {
    with_cluster(&[], async |cluster| {
        pool_in_use(cluster).await?;
        last_copy(cluster).await
    })
}
