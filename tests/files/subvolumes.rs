//! Subvolumes from creation to purge, and what a tenant's credential reaches.

use anyhow::{Context as _, ensure};
use nacre_admin::fs_tree::TreeCommand;
use nacre_admin::subvolume::{Metadata, Subvolume};
use nacre_client::fs::layout::{REGULAR, ROOT};
use nacre_client::fs::subvolume::mds_request;
use nacre_client::fs::{FileSystem, Link, NewNode, Subvolumes};
use nacre_client::{ErrorCode, ObjectRequest, OpError};
use nacre_runtime::driver::{block_on, connect};
use nacre_runtime::tls::Credentials;
use nacre_tests::cluster::{Cluster, says, wait_for};
use nacre_tests::files::{ADMIN, Mounted, TIMEOUT, restart_mds, with_files};
use nacre_tests::page::type_page;
use nacre_types::SnapId;
use nacre_wire::Message;
use nacre_wire::errno::EPERM;
use nacre_wire::messages::FsAttach;
use nacre_wire::op::{Rollback, Source};
use std::future::poll_fn;
use std::time::Duration;

pub fn as_client<T>(
    cluster: &Cluster,
    credential: &str,
    work: impl AsyncFnOnce(nacre_client::Cluster) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let credentials = Credentials::load(&cluster.path(credential))?;
    block_on(async {
        let connection = connect(credentials, TIMEOUT).await?;
        let result = work(connection.cluster()).await;
        connection.shutdown().await;
        result
    })?
}

fn info(cluster: &Cluster, name: &str) -> anyhow::Result<Subvolume> {
    cluster.told(&["fs", "subvolume", "info", "files", name])
}

/// Waits until the pools count only the objects of the file system's own tree.
pub fn wait_for_purge(cluster: &Cluster) -> anyhow::Result<()> {
    wait_for("the trash to empty", TIMEOUT, || {
        Ok(cluster.json(&["fs", "trash", "ls", "files"])?[0].is_null())
    })?;
    for name in ["files.data", "files.meta"] {
        wait_for(&format!("the subvolumes' objects to leave {name}"), TIMEOUT, || {
            let own = as_client(cluster, ADMIN, async |client| {
                Ok(client.pool(name).await?.with_namespace("fs1").list("").await?.len())
            })?;
            let space = cluster.json(&["df"])?;
            let mut pools = space["pools"].as_array().into_iter().flatten();
            Ok(pools.any(|pool| pool["name"] == name && pool["stats"]["objects"] == own))
        })?;
    }
    Ok(())
}

#[test]
fn subvolumes_are_resized_cloned_restored_and_purged() -> anyhow::Result<()> {
    with_files(|cluster| {
        cluster.line("fs subvolume create files a --size 8M --uid 7 --gid 8 --mode 2770")?;
        let a = Mounted::subvolume(cluster, "a", "a")?;
        assert_eq!(a.sh("stat -c '%u %g %a' .")?.trim(), "7 8 2770");
        a.sh("mkdir d; head -c 5M /dev/urandom | tee ../expected > d/f")?;
        check_resizing(&a)?;
        cluster.line_fails("fs subvolume rm files a --now", &["is mounted by client.a at"])?;
        says(&cluster.line("fs client ls files")?, &["files/a", "client.a"])?;

        add_large_omap(cluster)?;
        cluster.line("fs subvolume snapshot create files a s")?;
        cluster.line_fails("fs subvolume snapshot create files a s", &["already exists"])?;
        cluster
            .line_fails("fs subvolume snapshot clone files a s b --size 1M", &["cannot contain"])?;
        a.sh("echo later > g")?;
        end_session(a)?;
        cluster.line("fs subvolume rm files a")?;
        ensure!(Mounted::subvolume(cluster, "a", "a").is_err());
        cluster.line("fs trash restore files a")?;
        cluster.line_fails("fs subvolume resize files a 5M", &["uses", "5242886 bytes"])?;
        cluster.line("fs subvolume snapshot create files a closed")?;
        ensure!(!info(cluster, "a")?.open);
        let a = Mounted::subvolume(cluster, "a", "a")?;
        a.sh("cmp d/f ../expected; echo other | dd of=g conv=notrunc; grep later .snap/closed/g")?;
        end_session(a)?;

        cluster.line("fs subvolume rm files a --now --retain-snapshots")?;
        as_client(cluster, ADMIN, async |client| {
            Ok(Subvolumes::new(&client, "files").wait_purged(2).await?)
        })?;
        cluster.line("fs subvolume snapshot clone files @2 s b")?;
        cluster.line("fs subvolume snapshot rm files @2 s")?;
        cluster.line("fs subvolume snapshot rm files @2 closed")?;
        let b = Mounted::subvolume(cluster, "b", "b")?;
        b.sh("cmp d/f ../expected; test ! -e g; echo more >> d/f; mkdir .snap/own; rm d/f")?;
        b.unmount()?;

        // Unmounted also if a line fails.
        let _web = Mounted { cluster, dir: cluster.path("web") };
        let page = type_page(cluster, include_str!("../../docs/guide/subvolumes.md"))?;
        says(&page, &["hello", "200 MiB", "kept until"])?;
        check_library(cluster)?;
        remove_damaged(cluster)?;
        cluster.line("fs subvolume rm files b --now")?;
        wait_for_purge(cluster)
    })
}

/// Unmounts, and waits for the mount's process: it leaves the MDS after `fs umount` has returned.
fn end_session(mount: Mounted<'_>) -> anyhow::Result<()> {
    mount.cluster.nacre(&["fs", "umount", &mount.dir.to_string_lossy()])?;
    wait_for("the mount's process to end", TIMEOUT, || Ok(!mount.is_running()))
}

/// Gives tree 2 an object that the OSDs cannot clone, and so cannot delete under a snapshot.
fn add_large_omap(cluster: &Cluster) -> anyhow::Result<()> {
    as_client(cluster, ADMIN, async |client| {
        let object = client.pool("files.meta").await?.with_namespace("fs2").object("large");
        for batch in 0..17 {
            let rows = (0..1000).map(|row| (format!("{batch}.{row}"), vec![0_u8]));
            object.run(ObjectRequest::new().create(false).omap_set(rows)).await?;
        }
        Ok(())
    })
}

/// The mount uses 5 of 8 MiB.
fn check_resizing(mount: &Mounted<'_>) -> anyhow::Result<()> {
    let cluster = mount.cluster;
    assert_eq!(info(cluster, "a")?.bytes_used, 5 << 20);
    cluster.line_fails("fs subvolume resize files a 4M", &["cannot shrink", "5242880 bytes"])?;
    cluster.line("fs subvolume resize files a 1G")?;
    let mut open = std::fs::File::create(mount.path("open"))?;
    std::io::Write::write_all(&mut open, &vec![1; 4 << 20])?;
    cluster.line_fails("fs subvolume resize files a 8M", &["cannot shrink"])?;
    cluster.line("fs subvolume resize files a 9M")?;
    open.sync_all()?;
    drop(open);
    restart_mds(cluster)?;
    mount.sh_fails("echo >> open", &["quota exceeded"])?;
    mount.sh("rm open").map(drop)
}

fn check_library(cluster: &Cluster) -> anyhow::Result<()> {
    let caps = ["--cap", "mon=allow r", "--cap", "osd=allow rwx pool=files.data"];
    cluster
        .nacre(&[&["auth", "get", "client.manager", "-o", "manager.nacre"], &caps[..]].concat())?;
    block_on(async {
        let client = nacre_sdk::connect_with(cluster.path("manager.nacre")).await?;
        let all = client.subvolumes("files");
        all.create("sdk", nacre_sdk::fs::NewSubvolume::default()).await?;
        let files = client.open_subvolume("files", "sdk").await?;
        files.write("/f", "first").await?;
        let (snapshot, resized, found) = tokio::try_join!(
            all.create_snapshot("sdk", "s"),
            all.resize("sdk", 99),
            all.info("sdk")
        )?;
        assert_eq!((snapshot.bytes_used, resized.size, found.bytes_used), (5, 99, 5));
        files.write("/f", "second").await?;
        all.clone_snapshot("sdk", "s", "copy").await?;
        all.remove_snapshot("sdk", "s").await?;
        assert_eq!((all.snapshots("sdk").await?.len(), all.list().await?.len()), (0, 3));
        let copy = client.open_subvolume("files", "copy").await?;
        assert_eq!(&copy.read("/f").await?[..], b"first");
        for (name, files) in [("sdk", files), ("copy", copy)] {
            let refusal = all.remove(name, Duration::ZERO).await.unwrap_err();
            assert_eq!(refusal.kind(), nacre_sdk::ErrorKind::Busy);
            files.close().await?;
            all.remove(name, Duration::ZERO).await?;
        }
        anyhow::Ok(client.close().await?)
    })?
}

fn remove_damaged(cluster: &Cluster) -> anyhow::Result<()> {
    cluster.line("fs subvolume create files damaged")?;
    as_client(cluster, ADMIN, async |client| {
        let all = Subvolumes::new(&client, "files");
        let found = all.get("damaged").await?;
        let tree = nacre_client::fs::subvolume::tree(&client, found.id).await?;
        let pool = client.pool("files.meta").await?.with_namespace(&found.pool_namespace);
        nacre_client::fs::Naming::metadata(&tree)
            .own(&pool, "head")
            .write_full(vec![0xff; 9])
            .await?;
        Ok(all.open("damaged").await?)
    })?;
    wait_for("FS_FAILED", TIMEOUT, || Ok(cluster.line("--json status")?.contains("FS_FAILED")))?;
    cluster.line("fs subvolume rm files damaged --now").map(drop)
}

#[track_caller]
fn assert_refused<T>(result: Result<T, OpError>) {
    assert_eq!(result.err().map(|error| error.code), Some(ErrorCode::NotPermitted));
}

#[test]
fn a_tenant_reaches_only_its_own_subvolume() -> anyhow::Result<()> {
    with_files(|cluster| {
        cluster.line("fs subvolume create files source --size 1M")?;
        let source = Mounted::subvolume(cluster, "source", "source")?;
        source.sh("echo shared > f; mkdir .snap/first")?;
        source.sh("echo secret | dd of=f conv=notrunc; echo secret > g; mkdir .snap/second")?;
        cluster.line("fs subvolume snapshot clone files source first clone")?;
        cluster.line("fs subvolume resize files source 2M")?;
        assert_eq!(source.number(".snap/first", "ceph.quota.max_bytes")?, 1 << 20);
        let tenant = Mounted::subvolume(cluster, "tenant", "clone")?;
        tenant.sh("grep shared f; test ! -e g")?;
        tenant.sh_fails("setfattr -n ceph.quota.max_bytes -v 0 .", &["not permitted"])?;
        for options in [&[][..], &["--subvolume", "source"], &["--subvolume", "@2"]] {
            let mount = Mounted::with_credential(cluster, "other", "tenant.nacre", options);
            says(&format!("{:#}", mount.err().context("it mounts")?), &["client.tenant"])?;
        }
        let mut names = as_client(cluster, ADMIN, async |client| {
            Ok(client.pool("files.data").await?.with_namespace("fs2").list("").await?)
        })?;
        names.sort();
        as_client(cluster, "tenant.nacre", async |client| {
            check_servers(&client).await?;
            check_objects(&client, &names[0].name, &names[1].name).await
        })?;

        cluster.line("fs subvolume authorize files clone client.ro --read-only -o ro.nacre")?;
        let reader = Mounted::subvolume(cluster, "ro", "clone")?;
        reader.sh_fails("grep shared f; touch f", &["Read-only"])?;
        cluster.line("fs subvolume deauthorize files clone client.tenant")?;
        cluster.line("fs subvolume deauthorize files clone client.ro")?;
        wait_for("the tenant to lose access", TIMEOUT, || Ok(tenant.sh("touch new").is_err()))?;
        wait_for("the reader to lose access", TIMEOUT, || Ok(reader.sh("ls").is_err()))?;
        reader.unmount()
    })
}

#[test]
fn a_removed_file_frees_its_space_if_its_release_crosses_a_grant() -> anyhow::Result<()> {
    with_files(|cluster| {
        cluster.line("fs subvolume create files a --size 8M")?;
        as_client(cluster, ADMIN, async |client| {
            let files = FileSystem::open_subvolume(&client, "files", "a", "test").await?;
            let session = files.clone();
            tokio::task::spawn_local(async move { session.run().await });
            let calls = async {
                let node = NewNode { mode: REGULAR, ..NewNode::default() };
                let ino = files.make(ROOT, &"f".into(), node).await?.ino;
                files.open_node(ino).await?;
                files.remove(ROOT, &"f".into(), false).await?;
                files.truncate(ino, 2 << 20).await?;
                // The reply to the size report grants the file again.
                tokio::join!(files.sync(ino, false), async { files.release(ino) }).0
            };
            assert_eq!(calls.await, Ok(()));
            Ok(Subvolumes::new(&client, "files").resize("a", 1 << 20).await.map(drop)?)
        })
    })
}

/// Inode numbers count within a session, so it is enough that the tenant of tree 3 gets no other.
async fn check_servers(client: &nacre_client::Cluster) -> anyhow::Result<()> {
    for command in [
        TreeCommand::Resize { size: 0, no_shrink: false },
        TreeCommand::Close {},
        TreeCommand::CreateSnapshot { name: "s".into(), metadata: Metadata::new() },
        TreeCommand::RemoveSnapshot { id: 1 },
    ] {
        for tree in [2, 3] {
            assert_refused(mds_request(client, tree, &command.to_json()).await);
        }
    }
    assert_refused(mds_request(client, 2, &TreeCommand::Usage {}.to_json()).await);
    let map = client.current_fsmap().context("no fsmap")?;
    let mut links = Vec::new();
    for fs in [1, 2] {
        let (name, server) = map.server_of(fs).context("no server")?;
        let link = Link::open(client, name, &server.address);
        link.send(1, FsAttach { fs, run: map.file_systems[&fs].run, ..FsAttach::default() });
        let reply = poll_fn(|cx| link.poll_next(cx)).await.context("no reply")?.message;
        ensure!(matches!(&reply, Message::FsAttached(one) if one.errno == EPERM), "{reply:?}");
        // Dropping it would close the session that the next one may use.
        links.push(link);
    }
    Ok(())
}

/// The source, tree 2, had the object `shared` at snapshot 1, and `later` only at snapshot 2.
async fn check_objects(
    client: &nacre_client::Cluster,
    shared: &str,
    later: &str,
) -> anyhow::Result<()> {
    let (data, metadata) = (client.pool("files.data").await?, client.pool("files.meta").await?);
    for (pool, namespace) in [(&data, ""), (&data, "fs1"), (&data, "fs2"), (&metadata, "fs3")] {
        let pool = pool.with_namespace(namespace);
        assert_refused(pool.list("").await);
        assert_refused(pool.object(shared).read(0, 9).await);
        assert_refused(pool.at_snap(SnapId(1)).object(shared).read(0, 9).await);
        assert_refused(pool.object(shared).remove().await);
    }
    let inherit = async |name: &str, snap: u64, rollbacks: Vec<Rollback>| {
        let source =
            Source { series: "fs2".into(), namespace: "fs2".into(), snap, end: 9, rollbacks };
        let own = data.with_namespace("fs3").object(name.replace("\x1efs2", "\x1efs3"));
        own.inheriting(vec![source]).read(0, 9).await
    };
    assert_eq!(inherit(shared, 1, Vec::new()).await?, "shared\n");
    assert_eq!(inherit(later, 1, Vec::new()).await.map_err(|e| e.code), Err(ErrorCode::NotFound));
    assert_refused(inherit(shared, 2, Vec::new()).await);
    assert_refused(inherit(shared, 1, vec![Rollback { number: 3, to: 2 }]).await);
    Ok(())
}

#[test]
fn a_full_cluster_can_be_emptied_by_removing_a_subvolume() -> anyhow::Result<()> {
    with_files(|cluster| {
        cluster.line("fs subvolume create files a")?;
        let a = Mounted::subvolume(cluster, "a", "a")?;
        a.sh("head -c 64M /dev/urandom > f")?;
        cluster.line("fs subvolume snapshot create files a s")?;
        cluster.line("fs subvolume snapshot clone files a s b")?;
        as_client(cluster, ADMIN, async |client| {
            for (kind, ratio) in [("nearfull", 0.03), ("backfillfull", 0.04), ("full", 0.05)] {
                let set =
                    serde_json::json!({"prefix": format!("osd set-{kind}-ratio"), "ratio": ratio});
                client.command(set.to_string(), "").await?;
            }
            Ok(())
        })?;
        wait_for("the cluster to be full", TIMEOUT, || {
            as_client(cluster, ADMIN, async |client| Ok(client.pool("files.data").await?.is_full()))
        })?;
        let b = Mounted::subvolume(cluster, "b", "b")?;
        b.sh("cmp f ../a/f")?;
        cluster.line("fs subvolume resize files a 100M")?;
        for (name, mount) in [("a", a), ("b", b)] {
            end_session(mount)?;
            cluster.line(&format!("fs subvolume rm files {name}"))?;
        }
        cluster.line("fs trash purge files --all --yes")?;
        wait_for_purge(cluster)
    })
}
