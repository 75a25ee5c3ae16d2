//! Files, checked against a local directory and a FUSE mount.

use crate::setup::{FILES, MIB, cancel, connect, fails, inner, with_cluster};
use nacre_sdk::ErrorKind::{
    Closed, Fenced, InvalidInput, IsADirectory, NotFound, PermissionDenied, ReadOnly, TooLarge,
};
use nacre_sdk::fs::{FileSystem, OpenOptions};
use nacre_tests::cluster::Cluster;
use nacre_tests::files::Mounted;
use nacre_tests::mounts::can_mount;
use nacre_tests::sample::noise;
use nacre_types::Rng;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _, AsyncWriteExt as _};
use tokio::task::JoinSet;

#[test]
fn files_behave_like_local_ones() -> anyhow::Result<()> {
    with_cluster(&["--fs"], async |cluster| {
        let client = connect(cluster, "app", FILES).await?;
        let (files, other) =
            (client.file_system("files").await?, client.file_system("files").await?);
        // Spawned, which also proves that these futures are `Send`.
        tokio::spawn(random_names(files.clone(), cluster.path("tree"))).await??;
        tokio::spawn(random_data(files.clone(), other.clone(), cluster.path("data"))).await??;
        tokio::spawn(appends(files.clone(), other.clone())).await??;
        tokio::spawn(large_directory(files.clone())).await??;
        tokio::spawn(cancellation(files.clone(), other.clone())).await??;
        tokio::spawn(bad_input(files.clone())).await??;
        read_only(cluster).await?;
        client.close().await?;
        fails(files.metadata("/").await, Closed, "connection");
        eviction(cluster).await
    })
}

/// Both must succeed with the same value, or fail with the same error number.
#[track_caller]
fn same<T: PartialEq + std::fmt::Debug>(
    ours: nacre_sdk::Result<T>,
    local: io::Result<T>,
    at: &str,
) {
    let ours = ours.map_err(|error| error.raw_os_error());
    assert_eq!(ours, local.map_err(|error| error.raw_os_error()), "{at}");
}

async fn names(files: &FileSystem, path: &str) -> nacre_sdk::Result<BTreeSet<OsString>> {
    let (mut entries, mut names) = (files.read_dir(path).await?, BTreeSet::new());
    while let Some(entry) = entries.next_entry().await? {
        assert!(names.insert(entry.file_name().to_owned()), "{entry:?} is listed twice");
    }
    Ok(names)
}

fn local_names(path: &Path) -> io::Result<BTreeSet<OsString>> {
    fs::read_dir(path)?.map(|entry| Ok(entry?.file_name())).collect()
}

async fn random_names(files: FileSystem, root: PathBuf) -> anyhow::Result<()> {
    fs::create_dir(&root)?;
    files.create_dir("/tree").await?;
    let mut rng = Rng::new(39);
    // No path contains `..`, so that no link leads out of the local tree.
    let relative = |rng: &mut Rng| {
        let depth = [1, 1, 2, 2, 3][rng.below(5) as usize];
        let parts: Vec<&str> = (0..depth).map(|_| ["a", "b", "c"][rng.below(3) as usize]).collect();
        parts.join("/")
    };
    for step in 0..1500 {
        let (one, two, operation) = (relative(&mut rng), relative(&mut rng), rng.below(14));
        let (path, to) = (&format!("/tree/{one}"), &format!("/tree/{two}"));
        let (local, local_to) = (&root.join(&one), &root.join(&two));
        let at = &format!("step {step}, operation {operation} on {one} and {two}");
        match operation {
            0..=2 => same(files.create_dir(path).await, fs::create_dir(local), at),
            3 => same(files.write(path, at.clone()).await, fs::write(local, at), at),
            4 => same(files.read(path).await, fs::read(local), at),
            5 => same(files.remove_file(path).await, fs::remove_file(local), at),
            6 => same(files.remove_dir(path).await, fs::remove_dir(local), at),
            // Where several errors apply, POSIX allows any of them.
            7 => assert_eq!(
                files.rename(path, to).await.is_ok(),
                fs::rename(local, local_to).is_ok(),
                "{at}"
            ),
            8 => same(files.symlink(&two, path).await, symlink(&two, local), at),
            9 => same(files.hard_link(path, to).await, fs::hard_link(local, local_to), at),
            10 => same(files.read_link(path).await, fs::read_link(local), at),
            11 => same(names(&files, path).await, local_names(local), at),
            12 => same(
                files.metadata(path).await.map(|of| of.is_file().then(|| (of.len(), of.nlink()))),
                fs::metadata(local).map(|of| of.is_file().then(|| (of.len(), of.nlink()))),
                at,
            ),
            _ => same(files.remove_dir_all(path).await, fs::remove_dir_all(local), at),
        }
    }
    files.remove_dir_all("/tree").await?;

    files.create_dir_all("/x/y/z").await?;
    files.create_dir_all("/x/y").await?;
    files.write("x/target", "found").await?;
    files.symlink("/x/y/z", "/absolute").await?;
    assert_eq!(files.read_to_string("/../absolute/.././../target").await?, "found");
    assert!(files.symlink_metadata("/absolute").await?.is_symlink());
    assert!(files.try_exists("/absolute/").await? && !files.try_exists("/tree").await?);
    Ok(())
}

async fn random_data(files: FileSystem, other: FileSystem, path: PathBuf) -> anyhow::Result<()> {
    let options = OpenOptions::new().read(true).write(true).create_new(true);
    let mut file = files.open_with("/data", options).await?;
    let mut local = fs::File::create_new(&path)?;
    let mut rng = Rng::new(39);
    for step in 0..300 {
        let offset = rng.below(9 << 20);
        let most = [100, 10_000, 600_000][rng.below(3) as usize];
        let length = rng.below(most) as usize;
        let data = noise(step, length);
        match rng.below(12) {
            0..=2 => {
                file.write_all(&data).await?;
                local.write_all(&data)?;
            }
            3..=4 => {
                let (mut ours, mut theirs) = (Vec::new(), Vec::new());
                (&mut file).take(length as u64).read_to_end(&mut ours).await?;
                (&mut local).take(length as u64).read_to_end(&mut theirs)?;
                assert!(ours == theirs, "step {step}");
            }
            5..=6 => {
                let back = -(length.min(local.stream_position()? as usize) as i64);
                let to = [SeekFrom::Start(offset), SeekFrom::Current(back), SeekFrom::End(0)];
                let to = to[rng.below(3) as usize];
                assert_eq!(file.seek(to).await?, local.seek(to)?, "step {step}");
            }
            7..=8 => {
                cancel(0, file.write_at(offset, vec![0xff; length])).await;
                local.write_all_at(&data, offset)?;
                file.write_at(offset, data).await?;
            }
            9 => {
                let mut theirs = vec![0; length];
                let read = local.read_at(&mut theirs, offset)?;
                assert!(file.read_at(offset, length).await? == theirs[..read], "step {step}");
            }
            10 => {
                file.set_len(offset).await?;
                local.set_len(offset)?;
            }
            _ => assert_eq!(files.metadata("/data").await?.len(), local.metadata()?.len()),
        }
    }
    file.sync_all().await?;
    assert!(other.read("/data").await? == fs::read(&path)?);
    Ok(file.close().await?)
}

async fn appends(files: FileSystem, other: FileSystem) -> anyhow::Result<()> {
    let mut writers: JoinSet<io::Result<()>> = JoinSet::new();
    for (writer, files) in [&files, &other, &files, &other].into_iter().cloned().enumerate() {
        writers.spawn(async move {
            let mut log =
                files.open_with("/log", OpenOptions::new().append(true).create(true)).await?;
            for line in 0..50 {
                log.write_all(format!("{writer} {line}\n").as_bytes()).await?;
            }
            assert!(log.stream_position().await? >= 200);
            Ok(log.close().await?)
        });
    }
    writers.join_all().await.into_iter().collect::<io::Result<()>>()?;
    let log = files.read_to_string("/log").await?;
    for writer in 0..4 {
        let prefix = format!("{writer} ");
        let lines = log.lines().filter_map(|line| line.strip_prefix(&prefix)?.parse::<u32>().ok());
        assert!(lines.eq(0..50), "{log}");
    }
    Ok(())
}

async fn large_directory(files: FileSystem) -> anyhow::Result<()> {
    files.create_dir("/large").await?;
    let mut links = JoinSet::new();
    for number in 0..1100 {
        let files = files.clone();
        links.spawn(async move { files.symlink("/x", format!("/large/{number}")).await });
    }
    links.join_all().await.into_iter().collect::<Result<(), _>>()?;
    assert_eq!(names(&files, "/large").await?.len(), 1100);
    files.remove_dir_all("/large").await?;
    assert!(files.try_exists("/x/target").await?, "a link was followed");
    Ok(())
}

async fn cancellation(files: FileSystem, other: FileSystem) -> anyhow::Result<()> {
    for delay in [0, 1, 2, 4, 8, 16] {
        let data = noise(delay, MIB);
        // Neither may take effect after the write that follows.
        cancel(delay, files.remove_file("/dropped.tmp")).await;
        cancel(delay, files.create("/dropped.tmp")).await;
        let mut file = files.create("/dropped.tmp").await?;
        file.write_all(&data).await?;
        cancel(delay, file.flush()).await;
        drop(file);
        files.rename("/dropped.tmp", "/dropped").await?;
        assert!(other.read("/dropped").await? == data);
    }
    let file = files.create("/rewritten").await?;
    for round in 0..20 {
        cancel(0, files.create("/rewritten")).await;
        file.write_at(0, noise(round, 100)).await?;
        assert_eq!(files.read("/rewritten").await?, noise(round, 100));
    }
    let file = files.open("/dropped").await?;
    other.remove_file("/dropped").await?;
    assert!(file.read_at(0, 2 * MIB).await? == noise(16, MIB));
    Ok(files.sync_all().await?)
}

async fn bad_input(files: FileSystem) -> anyhow::Result<()> {
    fails(files.open("").await, NotFound, "no such file");
    fails(files.open("/absent").await, NotFound, "/absent");
    fails(files.open("/a\0b").await, InvalidInput, "invalid");
    fails(files.create("n".repeat(256)).await, InvalidInput, "too long");
    fails(files.create_dir_all("n/".repeat(3000)).await, InvalidInput, "too long");
    fails(files.symlink("n".repeat(5000), "/link").await, InvalidInput, "too long");
    fails(files.create("/").await, IsADirectory, "directory");
    fails(files.remove_dir_all("/").await, InvalidInput, "invalid");
    fails(files.remove_dir_all("/x/..").await, InvalidInput, "invalid");
    fails(files.rename("/x", "/x/y/inside").await, InvalidInput, "/x/y/inside");
    fails(files.open_with("/log", OpenOptions::new()).await, InvalidInput, "required");
    fails(files.set_permissions("/log", 0o100_644).await, InvalidInput, "mode");
    files.symlink("loop", "/loop").await?;
    fails(files.open("/loop").await, InvalidInput, "symbolic links");
    fails(files.read_to_string("/data").await, InvalidInput, "utf-8");

    let mut reader = files.open("/log").await?;
    fails(inner(reader.write(b"x").await), PermissionDenied, "not open for writing");
    fails(reader.set_len(0).await, PermissionDenied, "not open for writing");
    fails(reader.read_at(0, usize::MAX).await, TooLarge, "read");
    assert_eq!(reader.read_at(u64::MAX, 10).await?, "");
    let writer = files.create("/bad").await?;
    fails(writer.read_at(0, 1).await, PermissionDenied, "not open for reading");
    fails(writer.write_at(u64::MAX, "x").await, TooLarge, "/bad");
    fails(writer.set_len(u64::MAX).await, TooLarge, "/bad");
    writer.close().await?;
    fails(writer.metadata().await, Closed, "file");
    Ok(())
}

async fn read_only(cluster: &Cluster) -> anyhow::Result<()> {
    let reader =
        connect(cluster, "reader", &["mon=allow r", "osd=allow r pool=files.data"]).await?;
    let files = reader.file_system("files").await?;
    assert_eq!(files.read_to_string("/x/target").await?, "found");
    fails(files.create("/x/target").await, ReadOnly, "/x/target");
    fails(files.create_dir("/new").await, ReadOnly, "/new");
    reader.close().await?;
    let stranger = connect(cluster, "stranger", &["mon=allow r"]).await?;
    fails(stranger.file_system("files").await, PermissionDenied, "client.stranger");
    Ok(())
}

async fn eviction(cluster: &Cluster) -> anyhow::Result<()> {
    let client = connect(cluster, "evicted", FILES).await?;
    let files = client.file_system("files").await?;
    let file = files.create("/evicted").await?;
    let listed = cluster.json(&["fs", "client", "ls"])?;
    let sessions = listed["clients"].as_array().into_iter().flatten();
    let id = sessions.filter(|one| one["entity"] == "client.evicted").map(|one| &one["id"]).next();
    cluster.nacre(&["fs", "client", "evict", "files", &id.expect("a session").to_string()])?;
    fails(files.create_dir("/late").await, Fenced, "open the file system again");
    assert_eq!(file.close().await.unwrap_err().kind(), Fenced);
    client.file_system("files").await?.create_dir("/late").await?;
    Ok(())
}

#[test]
fn the_library_and_a_mount_are_coherent() -> anyhow::Result<()> {
    if !can_mount() {
        return Ok(());
    }
    with_cluster(&["--fs"], async |cluster| {
        let mount = Mounted::new(cluster, "mount")?;
        let client = connect(cluster, "app", FILES).await?;
        let files = client.file_system("files").await?;
        let options = OpenOptions::new().read(true).write(true).create(true).mode(0o640);
        let file = files.open_with("/shared", options).await?;
        let mut content = noise(1, 9 * MIB);
        file.write_at(0, content.clone()).await?;
        assert!(fs::read(mount.path("shared"))? == content);

        let mounted = fs::File::options().write(true).open(mount.path("shared"))?;
        mounted.write_all_at(b"from the mount", 100)?;
        content[100..114].copy_from_slice(b"from the mount");
        assert!(file.read_at(0, 10 * MIB).await? == content);
        drop(mounted);

        assert_eq!(fs::metadata(mount.path("shared"))?.mode(), 0o100_640);
        files.set_permissions("/shared", 0o600).await?;
        let (ours, theirs) = (file.metadata().await?, fs::metadata(mount.path("shared"))?);
        assert_eq!((ours.ino(), ours.mode()), (theirs.ino(), 0o100_600));
        assert_eq!((ours.uid(), ours.gid()), (theirs.uid(), theirs.gid()));
        assert_eq!(ours.modified(), theirs.modified()?);
        client.close().await?;
        mount.unmount()
    })
}
