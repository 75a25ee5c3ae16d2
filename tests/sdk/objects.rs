//! Objects and connections, checked against the command line.

use crate::setup::{ADMIN, MIB, OBJECTS, cancel, connect, credential, fails, with_cluster};
use nacre_sdk::ErrorKind::{
    AlreadyExists, Closed, Conflict, Credentials, InvalidInput, NotFound, PermissionDenied,
    TimedOut, TooLarge,
};
use nacre_sdk::admin::{crush, pool, status};
use nacre_sdk::{Bytes, Client, ConnectOptions, Pool, connect_with};
use nacre_tests::cluster::{Cluster, says};
use nacre_tests::sample::noise;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;
use tokio::task::JoinSet;

#[test]
fn objects_and_commands_agree_with_the_command_line() -> anyhow::Result<()> {
    with_cluster(&[], async |cluster| {
        let client = connect(cluster, "app", OBJECTS).await?;
        let pool = client.pool("rbd").await?;
        data(cluster, &pool).await?;
        attributes_and_omap(cluster, &pool).await?;
        // Spawned, which also proves that these futures are `Send`.
        tokio::spawn(many_tasks(pool.with_namespace("many"))).await??;
        tokio::spawn(bad_input(client.clone(), pool.clone())).await??;
        capabilities(cluster, &client).await?;
        commands(cluster).await?;

        client.close().await?;
        client.close().await?;
        fails(pool.object("large").stat().await, Closed, "connection");
        fails(client.file_system("files").await, Closed, "connection");
        bad_credentials(cluster).await
    })
}

async fn data(cluster: &Cluster, pool: &Pool) -> anyhow::Result<()> {
    // More than one request can read.
    let (large, content) = (pool.object("large"), noise(1, 25 * MIB));
    large.write(content[..20 * MIB].to_vec()).await?;
    large.append(content[20 * MIB..].to_vec()).await?;
    cluster.nacre(&["object", "get", "rbd/large", "large"])?;
    assert!(fs::read(cluster.path("large"))? == content);
    assert!(large.read().await? == content);
    assert_eq!(large.stat().await?.size, content.len() as u64);

    fs::write(cluster.path("small"), "0123456789")?;
    cluster.nacre(&["object", "put", "rbd/small", "small"])?;
    let small = pool.object("small");
    assert_eq!(small.read_at(7, 100).await?, "789");
    small.write_at(12, "x").await?;
    assert_eq!(small.read_at(9, 100).await?, "9\0\0x");
    small.truncate(3).await?;
    small.compare_and_write(0, "01", "ab").await?;
    assert_eq!(small.compare_and_write(0, "01", "cd").await.unwrap_err().kind(), Conflict);
    assert_eq!(cluster.nacre(&["object", "get", "rbd/small", "-"])?, "ab2");
    fails(small.create_new().await, AlreadyExists, "small");
    small.remove().await?;
    fails(small.read().await, NotFound, "small");
    cluster.fails(&["object", "stat", "rbd/small"]).map(drop)
}

async fn attributes_and_omap(cluster: &Cluster, pool: &Pool) -> anyhow::Result<()> {
    let object = pool.object("keys");
    object.set_xattr("colour", "blue").await?;
    says(&cluster.nacre(&["object", "xattr", "get", "rbd/keys", "colour"])?, &["blue"])?;
    cluster.nacre(&["object", "xattr", "set", "rbd/keys", "shape", "round"])?;
    assert_eq!(object.xattr("shape").await?, "round");
    object.remove_xattr("colour").await?;
    assert_eq!(object.xattrs().await?, [("shape".into(), "round".into())].into());
    fails(object.xattr("colour").await, NotFound, "colour");

    // More than one page.
    let entry = |at: u64| (Bytes::from(format!("a{at:02}")), Bytes::from(noise(at, 100_000)));
    let entries: Vec<(Bytes, Bytes)> = (0..60).map(entry).collect();
    object.omap_set(entries.clone()).await?;
    cluster.nacre(&["object", "omap", "set", "rbd/keys", "b", "other"])?;
    let first = object.omap_list("a", "").await?;
    let second = object.omap_list("a", &first.entries[first.entries.len() - 1].0).await?;
    assert!(first.more && !second.more && [first.entries, second.entries].concat() == entries);
    assert_eq!(object.omap_get("b").await?, Some("other".into()));
    object.omap_remove(["b", "never set"]).await?;
    assert_eq!(object.omap_get("b").await?, None);
    Ok(())
}

async fn many_tasks(pool: Pool) -> anyhow::Result<()> {
    // More than the 1,024 calls that run at once.
    let names: Vec<String> = (0..1200).map(|at| format!("{at:04}")).collect();
    let mut writes = JoinSet::new();
    for name in &names {
        let object = pool.object(name);
        writes.spawn(async move { object.create_new().await });
    }
    writes.join_all().await.into_iter().collect::<Result<(), _>>()?;
    let (mut listing, mut listed) = (pool.list(), Vec::new());
    cancel(0, async { listed.extend(listing.next_name().await.unwrap()) }).await;
    while let Some(name) = listing.next_name().await? {
        listed.push(name);
    }
    listed.sort();
    assert_eq!(listed, names);

    // A call that is never polled again must not keep the replies of others from arriving.
    let objects: Vec<_> = names[..200].iter().map(|name| pool.object(name)).collect();
    let mut parked = Vec::new();
    for object in &objects {
        parked.push(Box::pin(object.stat()));
        cancel(0, parked.last_mut().expect("just pushed")).await;
        object.stat().await?;
    }
    drop(parked);

    let object = pool.object("0000");
    for round in 0..20 {
        cancel(round % 4, object.write(noise(round, MIB))).await;
        object.write(round.to_string()).await?;
        assert_eq!(object.read().await?, round.to_string());
    }
    Ok(())
}

async fn bad_input(client: Client, pool: Pool) -> anyhow::Result<()> {
    let (object, huge) = (pool.object("keys"), Bytes::from(vec![0; 40 * MIB]));
    let long = "n".repeat(40 * MIB);
    fails(client.pool("absent").await, NotFound, "no pool 'absent'");
    fails(client.file_system("absent").await, NotFound, "no file system 'absent'");
    fails(pool.object("").write("x").await, InvalidInput, "name");
    fails(pool.object(&long).stat().await, InvalidInput, "name");
    fails(pool.with_namespace(&long).list().next_name().await, TooLarge, "namespace");
    fails(object.write(huge.clone()).await, TooLarge, "write");
    fails(object.write_at(u64::MAX, "x").await, TooLarge, "offset");
    fails(object.write_at(128 << 20, "x").await, TooLarge, "largest object");
    fails(object.truncate(u64::MAX).await, TooLarge, "at most");
    fails(object.read_at(0, usize::MAX).await, TooLarge, "read");
    assert_eq!(object.read_at(u64::MAX, 1).await?, "");
    fails(object.set_xattr("", "x").await, InvalidInput, "empty");
    fails(object.set_xattr("a", huge.clone()).await, TooLarge, "attribute");
    fails(object.omap_set([("a", huge.clone())]).await, TooLarge, "omap");
    fails(object.omap_get(huge).await, TooLarge, "key");
    let create = pool::Create { pool: long, ..Default::default() };
    fails(client.command(&create).await, TooLarge, "command");
    Ok(())
}

async fn capabilities(cluster: &Cluster, client: &Client) -> anyhow::Result<()> {
    let create = pool::Create { pool: "other".into(), ..Default::default() };
    fails(client.command(&create).await, PermissionDenied, "client.app");
    let caps = ["mon=allow r", "osd=allow rw pool=rbd namespace=web"];
    let pool = connect(cluster, "web", &caps).await?.pool("rbd").await?;
    pool.with_namespace("web").object("page").write("x").await?;
    fails(pool.object("keys").read().await, PermissionDenied, "client.web");
    Ok(())
}

async fn commands(cluster: &Cluster) -> anyhow::Result<()> {
    let client = connect(cluster, "operator", ADMIN).await?;
    let task = client.clone();
    let status = tokio::spawn(async move { task.command(&status::Status {}).await }).await??;
    assert_eq!(cluster.json(&["status"])?["fsid"], status.fsid);
    let (_, map) = client.command_with_data(&crush::Get {}, Bytes::new()).await?;
    assert_eq!(cluster.nacre(&["crush", "export"])?.trim(), str::from_utf8(&map)?.trim());
    client.command_with_data(&crush::Set::default(), map).await?;
    let get = pool::Get { pool: "absent".into(), var: None };
    fails(client.command(&get).await, NotFound, "absent");
    Ok(client.close().await?)
}

/// Ends the cluster's monitor.
async fn bad_credentials(cluster: &Cluster) -> anyhow::Result<()> {
    fails(connect_with(cluster.path("absent")).await, Credentials, "absent");
    fails(connect_with(cluster.path("small")).await, Credentials, "not valid");
    let file = credential(cluster, "careless", OBJECTS)?;
    fs::set_permissions(&file, fs::Permissions::from_mode(0o644))?;
    fails(connect_with(&file).await, Credentials, "chmod 600");

    let options = ConnectOptions::new().credential_file(cluster.path("app.nacre"));
    fails(options.clone().timeout(Duration::ZERO).connect().await, InvalidInput, "timeout");
    cancel(0, options.clone().connect()).await;
    options.clone().timeout(Duration::MAX).connect().await?.pool("rbd").await?;
    cluster.nacre(&["auth", "rm", "client.web"])?;
    fails(connect_with(cluster.path("web.nacre")).await, PermissionDenied, "client.web");

    for monitor in cluster.daemons()?.iter().filter(|daemon| daemon.starts_with("mon.")) {
        cluster.signal(monitor, libc::SIGSTOP)?;
    }
    fails(options.timeout(Duration::from_secs(1)).connect().await, TimedOut, "no monitor");
    Ok(())
}
