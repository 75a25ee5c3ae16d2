//! Mount A queues changes while mount B looks at them, and the server or A fails.

use super::space::set_quota;
use super::{A, B, Lab, MDSS, MON, OSDS, SECOND, Verdict, same};
use crate::workload::files::regular;
use nacre_client::fs::layout::{DIRECTORY, ROOT};
use nacre_client::fs::{Answer, Changes, Errno, FileSystem, NewNode, When};
use nacre_wire::errno::{EDQUOT, EINVAL, EIO, ENOSPC};
use nacre_wire::messages::FsInode;

const RENAME_WHITEOUT: u32 = 4;

async fn touch(files: &FileSystem, dir: u64, name: &'static str) -> Answer<FsInode> {
    let inode = files.create(dir, &name.into(), regular(), true).await?;
    files.release(inode.ino);
    Ok(inode)
}

async fn mkdir(files: &FileSystem, dir: u64, name: &'static str) -> Answer<u64> {
    let node = NewNode { mode: DIRECTORY | 0o755, ..NewNode::default() };
    Ok(files.make(dir, &name.into(), node).await?.ino)
}

/// What programs see of an inode.
fn visible(inode: FsInode) -> FsInode {
    FsInode { change: 0, limit: 0, writer: 0, ..inode }
}

/// A lab in which `/dir` is delegated to A, and the root is not.
fn delegated(print: bool) -> Verdict<(Lab, u64)> {
    let mut lab = Lab::new(print)?;
    lab.cluster.run_for(2 * SECOND);
    let dir = lab.call(A, async |files| {
        let dir = mkdir(&files, ROOT, "dir").await?;
        files.enable_write_behind().await.map_err(|_| Errno(EINVAL))?;
        touch(&files, dir, "synced").await?;
        files.sync_all().await.map(|()| dir)
    })?;
    Ok((lab, dir))
}

/// Cuts A off and has it make each kind of change. Returns the inodes as A then sees them.
fn queue_changes(lab: &mut Lab, dir: u64) -> Verdict<Vec<FsInode>> {
    lab.cut(&[A], &MDSS);
    let inodes = lab.call(A, async move |files| {
        let shared = Changes { mode: Some(0o2775), gid: Some(7), ..Changes::default() };
        files.change(dir, shared).await?;
        let below = mkdir(&files, dir, "below").await?;
        touch(&files, below, "file").await?;
        files.remove(below, &"file".into(), false).await?;
        let file = touch(&files, below, "file").await?.ino;
        let (atime, mtime) = (Some(When::Now), Some(When::At(5)));
        let file = files.change(file, Changes { atime, mtime, ..Changes::default() }).await?;
        Ok(vec![files.attributes(dir).await?, files.attributes(below).await?, file])
    })?;
    same("the number of queued changes", lab.mounts[0].queued_changes(), 6)?;
    Ok(inodes)
}

/// B looks for those changes, and the network heals while it does.
fn must_show(lab: &mut Lab, dir: u64, inodes: Vec<FsInode>) -> Verdict {
    let found = lab.begin(B, async move |files| files.lookup(dir, &"below".into()).await);
    lab.cluster.run_for(SECOND);
    lab.cluster.world.heal_network();
    same("a queued directory", lab.wait(&found)?.map(|inode| inode.ino), Some(inodes[1].ino))?;
    for inode in inodes {
        let found = lab.call(B, async move |files| files.attributes(inode.ino).await)?;
        same("an inode with queued changes", visible(found), visible(inode))?;
    }
    lab.call(A, async |files| files.sync_all().await)
}

/// B sees exactly what A has predicted, also after a failover, and A's requests follow its queue.
pub fn queued_changes_are_seen(print: bool) -> Verdict {
    for fails_over in [false, true] {
        let (mut lab, dir) = delegated(print)?;
        if fails_over {
            // This one gets an early reply, and must be replayed.
            lab.cut(&MDSS, &OSDS);
            lab.call(A, async move |files| mkdir(&files, dir, "early").await)?;
            lab.cluster.run_for(SECOND / 10);
        }
        let inodes = queue_changes(&mut lab, dir)?;
        if fails_over {
            lab.restart_servers();
        }
        must_show(&mut lab, dir, inodes)?;
    }
    let (mut lab, dir) = delegated(print)?;
    let inodes = queue_changes(&mut lab, dir)?;
    // The successor has to read the directory in the middle of the queue.
    lab.restart_servers();
    must_show(&mut lab, dir, inodes)?;

    let (mut lab, dir) = delegated(print)?;
    lab.call(A, async move |files| {
        let other = mkdir(&files, dir, "other").await?;
        touch(&files, dir, "oldest").await?;
        files.rename((dir, &"oldest".into()), (dir, &"old".into()), 0).await?;
        files.rename((dir, &"old".into()), (dir, &"new".into()), RENAME_WHITEOUT).await?;
        touch(&files, other, "next").await?;
        files.sync_all().await
    })?;
    lost_queue_is_reported(print)
}

/// An evicted mount keeps what it has synced, and reports the rest.
fn lost_queue_is_reported(print: bool) -> Verdict {
    let (mut lab, dir) = delegated(print)?;
    queue_changes(&mut lab, dir)?;
    let (entries, _) = lab.call(B, async move |files| files.list(dir, 0, 10).await)?;
    let names: Vec<&[u8]> = entries.iter().map(|entry| &entry.name[..]).collect();
    same("the directory of an evicted mount", names, vec![&b"synced"[..]])?;
    lab.cluster.world.heal_network();
    let synced = lab.call(A, async |files| Ok(files.sync_names().await))?;
    same("the result of a sync", synced, Err(Errno(EIO)))?;
    same("whether the directory is reported", lab.mounts[0].unsynced().contains(&dir), true)
}

/// A quota that is set above a delegated directory, or that the directory is moved under, refuses
/// no queued change and all later ones.
pub fn quota_meets_queued_changes(print: bool) -> Verdict {
    for moves in [false, true] {
        let (mut lab, outer) = delegated(print)?;
        let limited = lab.call(B, async |files| {
            let limited = mkdir(&files, ROOT, "limited").await?;
            files.set_quota(limited, None, Some(5)).await.map(|()| limited)
        })?;
        let dir = lab.call(A, async move |files| {
            let dir = mkdir(&files, outer, "inner").await?;
            touch(&files, dir, "gone").await?;
            files.remove(dir, &"gone".into(), false).await?;
            files.sync_all().await.map(|()| dir)
        })?;
        queue_changes(&mut lab, dir)?;
        let limiting = lab.begin(B, async move |files| match moves {
            true => files.rename((ROOT, &"dir".into()), (limited, &"dir".into()), 0).await,
            false => files.set_quota(ROOT, None, Some(1)).await,
        });
        lab.cluster.run_for(SECOND / 2);
        lab.cluster.world.heal_network();
        lab.wait(&limiting)?;
        for pause in [0, 3] {
            lab.cluster.run_for(pause * SECOND);
            let more = lab.call(A, async move |files| Ok(mkdir(&files, dir, "more").await))?;
            same("a creation over the quota", more, Err(Errno(EDQUOT)))?;
        }
        lab.call(A, async |files| files.sync_all().await)?;
    }
    Ok(())
}

/// A creates, writes and closes a file.
fn put(lab: &mut Lab, dir: u64, name: &'static str) -> Verdict<u64> {
    lab.call(A, async move |files| {
        let ino = files.create(dir, &name.into(), regular(), true).await?.ino;
        write_and_close(&files, ino, name).await.map(|()| ino)
    })
}

async fn write_and_close(files: &FileSystem, ino: u64, text: &str) -> Answer<()> {
    files.write(ino, 0, text.as_bytes(), false).await?;
    files.sync_for_close(ino).await.map(|()| files.release(ino))
}

fn must_hold(lab: &mut Lab, dir: u64, name: &'static str, text: &str) -> Verdict {
    let found = lab.call(B, async move |files| {
        files.read(files.lookup(dir, &name.into()).await?.ok_or(Errno(EIO))?.ino, 0, 99).await
    })?;
    same("a closed file", &found[..], text.as_bytes())
}

/// `close` returns without the OSDs. B still reads the file, and it is durable after an `fsync` of
/// a directory, or once it has replaced another file.
pub fn closes_do_not_wait(print: bool) -> Verdict {
    let (mut lab, dir) = delegated(print)?;
    put(&mut lab, dir, "kept")?;
    lab.call(A, async |files| files.sync_names().await)?;
    lab.cluster.world.kill(A, false);
    must_hold(&mut lab, dir, "kept", "kept")?;

    let (mut lab, dir) = delegated(print)?;
    lab.cut(&[A], &OSDS);
    let ino = put(&mut lab, dir, "seen")?;
    same("whether an ancestor is unsynced", lab.mounts[0].unsynced().contains(&ROOT), true)?;
    lab.cluster.world.heal_network();
    must_hold(&mut lab, dir, "seen", "seen")?;
    lab.call(B, async move |files| files.open_node(ino).await)?;
    lab.call(A, async move |files| {
        files.open_node(ino).await?;
        write_and_close(&files, ino, "removed").await?;
        files.remove(dir, &"seen".into(), false).await
    })?;
    let removed = lab.call(B, async move |files| files.read(ino, 0, 99).await)?;
    same("a removed file that is open elsewhere", &removed[..], b"removed")?;
    put(&mut lab, dir, "new")?;
    lab.call(A, async move |files| {
        files.rename((dir, &"new".into()), (dir, &"synced".into()), 0).await
    })?;
    lab.cluster.world.kill(A, false);
    must_hold(&mut lab, dir, "synced", "new")?;
    closes_are_bounded(print)?;
    refused_close_is_reported(print)
}

fn closes_are_bounded(print: bool) -> Verdict {
    let (mut lab, dir) = delegated(print)?;
    lab.cut(&[A], &OSDS);
    let closed = std::rc::Rc::new(std::cell::Cell::new(0));
    let count = closed.clone();
    lab.begin(A, async move |files| {
        for number in 1..300 {
            let ino = files.create(dir, &number.to_string().into(), regular(), true).await?.ino;
            write_and_close(&files, ino, "x").await?;
            count.set(number);
        }
        Ok(())
    });
    lab.cluster.run_for(SECOND);
    same("the number of closed files that are not stored", closed.get(), 256)
}

/// A closed file that finds no space fails each sync, replaces no file, and is stored later.
fn refused_close_is_reported(print: bool) -> Verdict {
    let (mut lab, dir) = delegated(print)?;
    let ino = lab.call(A, async move |files| {
        Ok(files.create(dir, &"late".into(), regular(), true).await?.ino)
    })?;
    // A does not learn that the pool is full.
    lab.cut(&[A], &[MON]);
    set_quota(&mut lab, 1)?;
    lab.call(B, async |files| {
        let ino = files.create(ROOT, &"filler".into(), regular(), true).await?.ino;
        write_and_close(&files, ino, "filler").await
    })?;
    lab.cluster.run_for(10 * SECOND);
    let results = lab.call(A, async move |files| {
        write_and_close(&files, ino, "late").await?;
        let renamed = files.rename((dir, &"late".into()), (dir, &"synced".into()), 0).await;
        Ok([renamed, files.sync_names().await, files.sync_all().await])
    })?;
    same("the results on a full pool", results, [Err(Errno(ENOSPC)); 3])?;
    lab.cluster.world.heal_network();
    set_quota(&mut lab, 0)?;
    lab.call(A, async |files| files.sync_names().await)?;
    must_hold(&mut lab, dir, "late", "late")
}
