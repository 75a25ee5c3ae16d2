//! A directory in which a revocation has stalled stays uncached through quiet periods.

use crate::snapshot_control::with_small_cluster;
use crate::subvolumes::as_client;
use anyhow::{Context as _, Result};
use bytes::Bytes;
use nacre_client::fs::layout::ROOT;
use nacre_client::fs::{FileSystem, MetadataCache};
use nacre_tests::files::{ADMIN, Mounted, TIMEOUT};
use nacre_wire::messages::FsInode;
use std::future::{pending, ready};
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::{spawn_blocking, spawn_local};
use tokio::time::{sleep, timeout};

const BACKOFF: Duration = Duration::from_secs(1);
const THREAD: u32 = 1;

/// A kernel in which a call keeps this directory locked. A real one does so only in a race.
struct Locked(u64);

impl MetadataCache for Locked {
    fn invalidate_attributes(&self, _: &[u64]) {}

    fn has_continued(&self, _: u32) -> bool {
        true
    }

    fn expire_name(&self, parent: u64, _: &[u8]) -> Pin<Box<dyn Future<Output = ()>>> {
        if parent == self.0 { Box::pin(pending()) } else { Box::pin(ready(())) }
    }

    fn drop_name(&self, parent: u64, name: &[u8]) -> Pin<Box<dyn Future<Output = ()>>> {
        self.expire_name(parent, name)
    }
}

async fn find(files: &FileSystem, dir: u64, name: &'static str) -> Result<FsInode> {
    files.lookup(dir, &Bytes::from(name)).await.ok().flatten().context(name)
}

/// Looks a name up as the kernel does, and returns how long it may be cached.
async fn cache(files: &FileSystem, dir: &'static str, name: &'static str) -> Result<Duration> {
    let dir = find(files, ROOT, dir).await?.ino;
    let valid = files.name_timeout(dir, name.as_bytes(), &find(files, dir, name).await?, THREAD);
    files.call_answered(0);
    Ok(valid)
}

async fn until_cached(files: &FileSystem, dir: &'static str, name: &'static str) -> Result<()> {
    while cache(files, dir, name).await? < Duration::from_secs(2) {
        sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

#[test]
fn only_a_directory_that_stalled_stays_uncached() -> Result<()> {
    with_small_cluster(|cluster| {
        let other = Mounted::new(cluster, "other")?;
        other.sh("mkdir stalled smooth; mkdir {stalled,smooth}/{gone,kept}; sync .")?;
        as_client(cluster, ADMIN, async |client| {
            let files = FileSystem::open(&client, "files", "test").await?;
            let session = files.clone();
            spawn_local(async move { session.run().await });
            let kernel = Locked(find(&files, ROOT, "stalled").await?.ino);
            files.set_metadata_cache(Rc::new(kernel), BACKOFF);
            for dir in ["stalled", "smooth"] {
                timeout(TIMEOUT, until_cached(&files, dir, "gone")).await??;
                let path = other.path(dir).join("gone");
                spawn_blocking(move || std::fs::remove_dir(path)).await??;
            }
            // This backoff began later, so an ordinary one of the other directory is over too.
            timeout(TIMEOUT, until_cached(&files, "smooth", "kept")).await??;
            assert_eq!(cache(&files, "stalled", "kept").await?, Duration::ZERO);
            files.unmount().await.ok().context("cannot end the session")
        })
    })
}
