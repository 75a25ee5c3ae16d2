//! Mount A queues creations in a subvolume that fills up.

use super::{A, B, Lab, MDSS, SECOND, Verdict, same};
use crate::workload::files::{NAME, regular};
use nacre_client::Result;
use nacre_client::fs::layout::{DIRECTORY, ROOT};
use nacre_client::fs::subvolume::NewSubvolume;
use nacre_client::fs::{Answer, Errno, FileSystem, NewNode, Subvolumes};
use nacre_wire::errno::EIO;
use std::ops::Range;

/// It is used up in the middle of a chunk of inode numbers, where no creation waits for the server.
const SIZE: u64 = 240 << 20;

fn answer<T>(result: Result<T>) -> Answer<T> {
    result.map_err(|_| Errno(EIO))
}

/// Creates files of one byte, and leaves them open. Returns the longest that the queue was.
async fn create(files: &FileSystem, dir: u64, names: Range<u32>) -> Answer<usize> {
    let mut longest: usize = 0;
    for name in names {
        let ino: u64 = files.create(dir, &name.to_string().into(), regular(), true).await?.ino;
        files.write(ino, 0, b"x", false).await?;
        longest = longest.max(files.queued_changes());
        // A full queue would make a creation wait for the server.
        files.cluster().sleep(SECOND / 1000).await;
    }
    Ok(longest)
}

/// A lab on a subvolume, with a directory that is delegated to A and in which 200 creations are
/// queued. A is cut off.
fn queued(print: bool) -> Verdict<(Lab, u64)> {
    let mut lab: Lab = Lab::new(print)?;
    lab.call(A, async |files| {
        let new = NewSubvolume { size: SIZE, ..NewSubvolume::default() };
        answer(Subvolumes::new(files.cluster(), NAME).create("small", new).await)
    })?;
    for (at, node) in [A, B].into_iter().enumerate() {
        lab.mounts[at] = lab.call(node, async |files| {
            answer(FileSystem::open_subvolume(files.cluster(), NAME, "small", "lab").await)
        })?;
        let files: FileSystem = lab.mounts[at].clone();
        lab.cluster.as_client(node, async move |_| files.run().await);
    }
    lab.file =
        lab.call(B, async |files| Ok(files.make(ROOT, &"file".into(), regular()).await?.ino))?;
    lab.cluster.run_for(2 * SECOND);
    let dir: u64 = lab.call(A, async |files| {
        answer(files.enable_write_behind().await)?;
        let directory = NewNode { mode: DIRECTORY | 0o755, ..NewNode::default() };
        let dir: u64 = files.make(ROOT, &"dir".into(), directory).await?.ino;
        create(&files, dir, 0..1).await?;
        files.sync_all().await.map(|()| dir)
    })?;
    lab.cut(&[A], &MDSS);
    let queued: usize = lab.call(A, async move |files| create(&files, dir, 1..201).await)?;
    same("the number of queued creations", queued, 200)?;
    Ok((lab, dir))
}

/// Another writer, or a new size, takes nearly all room. The queued creations still succeed.
pub fn room_is_kept(print: bool) -> Verdict {
    for (shrinks, fails_over) in [(false, false), (false, true), (true, false)] {
        let (mut lab, _) = queued(print)?;
        let file: u64 = lab.file;
        if fails_over {
            lab.restart_servers();
        }
        let taking = lab.begin(B, async move |files| match shrinks {
            true => answer(Subvolumes::new(files.cluster(), NAME).resize("small", 1 << 20).await)
                .map(drop),
            false => files.truncate(file, SIZE - (1 << 20)).await.map(drop),
        });
        lab.cluster.run_for(SECOND / 2);
        lab.cluster.world.heal_network();
        lab.wait(&taking)?;
        lab.call(A, async |files| files.sync_all().await)?;
        let usage = lab.call(B, async |files| files.usage(ROOT).await)?;
        same("the number of files", usage.files, 202)?;
    }
    Ok(())
}

/// A creates more files than the subvolume could reserve room for.
pub fn queue_ends_in_time(print: bool) -> Verdict {
    let (mut lab, dir) = queued(print)?;
    lab.cluster.world.heal_network();
    lab.call(A, async move |files| {
        create(&files, dir, 201..1000).await?;
        files.sync_all().await
    })
}
