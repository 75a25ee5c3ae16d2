//! Images, checked against a local file and the command line.

use crate::setup::{IMAGES, LIMIT, MIB, cancel, connect, fails, inner, with_cluster};
use futures_util::FutureExt as _;
use nacre_sdk::ErrorKind::{
    AlreadyExists, Busy, Closed, Fenced, InvalidInput, NotEmpty, NotFound, OutOfRange, ReadOnly,
    TooLarge,
};
use nacre_sdk::admin::osd;
use nacre_sdk::{Bytes, Image, ImageOptions, Pool};
use nacre_tests::cluster::Cluster;
use nacre_tests::sample::noise;
use nacre_types::Rng;
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _, AsyncWriteExt as _};
use tokio::task::{JoinSet, unconstrained};

const SIZE: u64 = 10 << 20;

#[test]
fn images_behave_like_a_local_file_and_have_one_owner() -> anyhow::Result<()> {
    with_cluster(&[], async |cluster| {
        let (one, two) =
            (connect(cluster, "a", IMAGES).await?, connect(cluster, "b", IMAGES).await?);
        let (pool, other) = (one.pool("rbd").await?, two.pool("rbd").await?);
        random_operations(cluster, &pool).await?;
        // Spawned, which also proves that these futures are `Send`.
        tokio::spawn(snapshots_and_clones(pool.clone(), other.clone())).await??;
        cluster.line("image namespace create rbd/far")?;
        tokio::spawn(copies_and_groups(pool.clone(), other.clone())).await??;
        tokio::spawn(cancellation(pool.clone(), other.clone())).await??;
        tokio::spawn(bad_input(pool.clone())).await??;
        changes_by_others(cluster, &pool).await?;
        tokio::spawn(take_over(pool.clone(), other)).await??;
        // The writes that failed after their handle was dropped are reported here.
        assert_eq!(one.close().await.unwrap_err().kind(), Fenced);
        Ok(two.close().await?)
    })
}

async fn new_image(pool: &Pool, name: &str) -> nacre_sdk::Result<Image> {
    pool.create_image(name, SIZE).await?;
    pool.open_image(name).await
}

fn exported(cluster: &Cluster, image: &str) -> anyhow::Result<Vec<u8>> {
    cluster.nacre(&["image", "export", image, "exported"])?;
    let content = std::fs::read(cluster.path("exported"))?;
    std::fs::remove_file(cluster.path("exported"))?;
    Ok(content)
}

async fn random_operations(cluster: &Cluster, pool: &Pool) -> anyhow::Result<()> {
    let mut image = new_image(pool, "random").await?;
    let mut local = std::fs::File::create_new(cluster.path("local"))?;
    local.set_len(SIZE)?;
    let mut rng = Rng::new(39);
    for step in 0..400 {
        let size = local.metadata()?.len();
        let offset = rng.below(size);
        let most = [100, 10_000, 600_000][rng.below(3) as usize];
        let length = rng.below(most).min(size - offset) as usize;
        let data = noise(step, length);
        match rng.below(16) {
            0..=3 => {
                let room = size.saturating_sub(local.stream_position()?) as usize;
                let data = &data[..length.min(room)];
                image.write_all(data).await?;
                local.write_all(data)?;
            }
            4..=5 => {
                let (mut ours, mut theirs) = (Vec::new(), Vec::new());
                (&mut image).take(length as u64).read_to_end(&mut ours).await?;
                (&mut local).take(length as u64).read_to_end(&mut theirs)?;
                assert!(ours == theirs, "step {step}");
            }
            6..=8 => {
                let back = -(length.min(local.stream_position()? as usize) as i64);
                let to = [SeekFrom::Start(offset), SeekFrom::Current(back), SeekFrom::End(-9999)];
                let to = to[rng.below(3) as usize];
                assert_eq!(image.seek(to).await?, local.seek(to)?, "step {step}");
            }
            9..=10 => {
                // A cancelled write must not overwrite a later one.
                cancel(0, image.write_at(offset, vec![0xff; length])).await;
                local.write_all_at(&data, offset)?;
                image.write_at(offset, data).await?;
            }
            11..=13 => {
                // Often just before the position, where writes may still be in flight.
                let near = local.stream_position()?.min(size).saturating_sub(length as u64);
                let offset = if step.is_multiple_of(2) { near } else { offset };
                let mut theirs = vec![0; length];
                local.read_exact_at(&mut theirs, offset)?;
                assert!(image.read_at(offset, length).await? == theirs, "step {step}");
            }
            14 => {
                image.discard(offset, length as u64).await?;
                local.write_all_at(&vec![0; length], offset)?;
            }
            _ => {
                let size = SIZE / 2 + rng.below(SIZE);
                image.resize(size).await?;
                local.set_len(size)?;
            }
        }
    }
    image.close().await?;
    assert!(exported(cluster, "rbd/random")? == std::fs::read(cluster.path("local"))?);
    Ok(())
}

async fn snapshots_and_clones(pool: Pool, other: Pool) -> anyhow::Result<()> {
    let mut image = new_image(&pool, "parent").await?;
    let content = noise(1, 5 * MIB);
    image.write_all(&content).await?;
    image.create_snapshot("own").await?;
    image.write_at(0, "second").await?;
    other.create_snapshot("parent", "foreign").await?;
    image.write_at(0, "third!").await?;
    let foreign = other.open_image_with("parent", ImageOptions::new().snapshot("foreign")).await?;
    assert_eq!(foreign.read_at(0, 6).await?, "second");
    foreign.close().await?;

    pool.clone_image("parent", "own", "child").await?;
    let child = pool.open_image("child").await?;
    child.flatten().await?;
    assert_eq!(child.info().await?.parent, None);
    assert!(child.read_at(0, content.len()).await? == content);

    let reader = other.open_image_with("parent", ImageOptions::new().read_only()).await?;
    fails(image.rollback("foreign").await, Busy, "client.b");
    reader.close().await?;
    image.rollback("foreign").await?;
    assert_eq!(image.read_at(0, 6).await?, "second");
    fails(pool.remove_image("parent").await, NotEmpty, "snapshots");
    image.remove_snapshot("own").await?;
    other.remove_snapshot("parent", "foreign").await?;
    drop((image, child));
    pool.remove_image("parent").await?;
    pool.remove_image("child").await?;
    assert_eq!(pool.images().await?, ["random"]);
    Ok(())
}

async fn cancellation(pool: Pool, other: Pool) -> anyhow::Result<()> {
    let at_once = ImageOptions::new().wait(Duration::ZERO);
    pool.create_image("dropped", SIZE).await?;
    for delay in [0, 1, 2, 4, 8, 16, 32] {
        cancel(delay, pool.open_image("dropped")).await;
        let mut image = pool.open_image_with("dropped", at_once.clone()).await?;
        let data = noise(delay, MIB);
        image.write_all(&data).await?;
        cancel(delay, image.read(&mut [0; 100])).await;
        match delay % 4 {
            0 => drop(image),
            _ => cancel(delay - 1, image.close()).await,
        }
        let image = pool.open_image_with("dropped", at_once.clone()).await?;
        assert!(image.read_at(0, MIB).await? == data);
    }
    // A leaked lease would be renewed for ever.
    cancel(0, pool.open_image("dropped")).await;
    pool.image_info("dropped").await?;
    other.open_image_with("dropped", ImageOptions::new().wait(LIMIT)).await?.close().await?;
    cancel(0, pool.remove_image("dropped")).await;
    pool.create_image("dropped", SIZE).await?;
    Ok(())
}

async fn bad_input(pool: Pool) -> anyhow::Result<()> {
    fails(pool.create_image("a/b", SIZE).await, InvalidInput, "'/'");
    fails(pool.create_image("empty", 0).await, InvalidInput, "zero");
    fails(pool.create_image("huge", u64::MAX).await, TooLarge, "at most");
    fails(pool.create_image("random", SIZE).await, AlreadyExists, "random");
    fails(pool.with_namespace("absent").create_image("a", SIZE).await, NotFound, "namespace");
    fails(pool.open_image("absent").await, NotFound, "absent");
    let snapshot = ImageOptions::new().snapshot("absent");
    fails(pool.open_image_with("random", snapshot).await, NotFound, "absent");

    let mut image = new_image(&pool, "bad").await?;
    fails(pool.open_image("bad").await, Busy, "this client");
    fails(image.read_at(SIZE - 1, 2).await, OutOfRange, "end of image");
    fails(image.read_at(u64::MAX, 2).await, OutOfRange, "end of image");
    fails(image.read_at(0, usize::MAX).await, TooLarge, "read");
    fails(image.write_at(u64::MAX, "xy").await, OutOfRange, "end of image");
    fails(image.discard(1, u64::MAX).await, OutOfRange, "end of image");
    fails(image.resize(0).await, InvalidInput, "zero");
    fails(inner(image.seek(SeekFrom::Current(-1)).await), InvalidInput, "seek");
    image.seek(SeekFrom::End(-2)).await?;
    assert_eq!(image.write(b"abc").await?, 2);
    fails(inner(image.write(b"c").await), OutOfRange, "ends at");
    image.seek(SeekFrom::Start(u64::MAX)).await?;
    assert_eq!(image.read(&mut [0; 8]).await?, 0);

    let mut reader = pool.open_image_with("bad", ImageOptions::new().read_only()).await?;
    assert_eq!(reader.read_at(SIZE - 2, 2).await?, "ab");
    fails(inner(reader.write(b"x").await), ReadOnly, "read-only");
    fails(reader.write_at(0, "x").await, ReadOnly, "read-only");
    fails(reader.resize(1).await, ReadOnly, "read-only");

    image.rewind().await?;
    image.clone().close().await?;
    image.close().await?;
    fails(image.read_at(0, 1).await, Closed, "image");
    fails(inner(image.write(b"x").await), Closed, "image");
    Ok(())
}

/// An idle owner acknowledges snapshots and follows a resize.
async fn changes_by_others(cluster: &Cluster, pool: &Pool) -> anyhow::Result<()> {
    let image = new_image(pool, "followed").await?;
    image.write_at(0, "before").await?;
    cluster.nacre(&["image", "snap", "create", "rbd/followed@cli"])?;
    cluster.nacre(&["image", "resize", "rbd/followed", "--size", "20M"])?;
    image.write_at(0, "after!").await?;
    assert_eq!(image.size().await?, 20 << 20);
    assert!(exported(cluster, "rbd/followed@cli")?.starts_with(b"before"));
    Ok(image.close().await?)
}

async fn take_over(pool: Pool, other: Pool) -> anyhow::Result<()> {
    let mut images = [new_image(&pool, "kept").await?, new_image(&pool, "lost").await?];
    let at_once = ImageOptions::new().wait(Duration::ZERO);
    fails(other.open_image_with("kept", at_once).await, Busy, "client.a");
    for image in &mut images {
        let new = other.open_image_with(image.name(), ImageOptions::new().take_over()).await?;
        image.write_all(b"stale").await?;
        assert_eq!(image.write_at(0, "stale").await.unwrap_err().kind(), Fenced);
        assert_eq!(new.read_at(0, 5).await?, [0; 5][..]);
    }
    let [mut kept, _lost] = images;
    assert_eq!(kept.flush().await.unwrap_err().kind(), Fenced);
    assert_eq!(inner(kept.write(b"x").await).unwrap_err().kind(), Fenced);
    assert_eq!(kept.close().await.unwrap_err().kind(), Fenced);
    Ok(())
}

/// A buffer that shows, by the count of an `Arc`, whether the library still has it.
struct Counted(Arc<Vec<u8>>);

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

#[test]
fn a_stalled_cluster_bounds_memory_and_a_failover_loses_no_write() -> anyhow::Result<()> {
    with_cluster(&[], async |cluster| {
        let client = connect(cluster, "a", &["mon=allow rw", "osd=allow rwx pool=rbd"]).await?;
        let pool = client.pool("rbd").await?;
        pool.create_image("disk", 64 << 20).await?;
        let mut image = pool.open_image("disk").await?;
        let block = Arc::new(noise(1, MIB));
        image.write_all(&block).await?;
        image.flush().await?;

        client.command(&osd::Set { key: "pause".into() }).await?;
        let mut accepted = 0;
        while let Some(written) = unconstrained(image.write(&block)).now_or_never() {
            accepted += written?;
        }
        assert_eq!(accepted, 32 * MIB);
        // Past the end of an object, so that each fails quickly once it is sent.
        let object = pool.object("filler");
        for _ in 0..200 {
            cancel(0, object.write_at(128 << 20, Bytes::from_owner(Counted(block.clone())))).await;
        }
        assert_eq!(Arc::strong_count(&block) - 1, 128);
        cluster.nacre(&["osd", "unset", "pause"])?;
        image.flush().await?;
        assert!(image.read_at(0, 33 * MIB).await? == block.repeat(33));

        let mut writers: JoinSet<nacre_sdk::Result<()>> = JoinSet::new();
        let at = |task: u64, number: u64| (task << 22) + number * 4096;
        for task in 0..16 {
            let image = image.clone();
            writers.spawn(async move {
                for number in 0..100 {
                    image.write_at(at(task, number), noise(at(task, number), 4096)).await?;
                }
                Ok(())
            });
        }
        cluster.dev("kill", "osd.0")?;
        writers.join_all().await.into_iter().collect::<Result<(), _>>()?;
        client.close().await?;
        fails(image.size().await, Closed, "connection");
        image.close().await?;
        let content = exported(cluster, "rbd/disk")?;
        for offset in (0..16).flat_map(|task| (0..100).map(move |number| at(task, number))) {
            assert!(content[offset as usize..][..4096] == noise(offset, 4096), "at {offset}");
        }
        Ok(())
    })
}

async fn copies_and_groups(pool: Pool, foreign: Pool) -> anyhow::Result<()> {
    let (far, group) = (pool.with_namespace("far"), pool.image_group("g"));
    pool.create_image("gold", SIZE).await?;
    pool.open_image("gold").await?.write_at(0, "old").await?;
    pool.set_image_metadata("gold", "os", Some("linux")).await?;
    pool.create_snapshot("gold", "s").await?;
    pool.rename_snapshot("gold", "s", "t").await?;
    pool.clone_image_to("gold", "t", &far, "clone").await?;
    assert_eq!(pool.image_children("gold").await?[0].namespace, "far");
    assert_eq!(pool.deep_copy_image("gold", None, &far, "copy").await?.snapshots.len(), 1);
    fails(pool.move_image("gold", &foreign, "moved").await, InvalidInput, "one client");
    pool.move_image("gold", &far, "moved").await?;
    group.create().await?;
    group.add_image(&far, "moved").await?;
    group.create_snapshot("s").await?;
    far.open_image("moved").await?.write_at(0, "new").await?;
    far.purge_snapshots("moved").await?;
    group.rollback("s").await?;
    for name in ["clone", "copy", "moved"] {
        assert_eq!(far.open_image(name).await?.read_at(0, 3).await?, "old");
        assert_eq!(far.image_metadata(name).await?["os"], "linux");
    }
    Ok(())
}
