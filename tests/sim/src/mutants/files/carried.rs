//! A mount and its server are lost right after `close`, before the journal has the file.

use super::stamps::{content, find, prepare};
use super::{A, B, Lab, MDSS, OSDS, SECOND, Verdict, same};
use crate::checkers::fs_scrub;
use crate::workload::files::regular;
use nacre_client::fs::layout::{DIRECTORY, ROOT};
use nacre_client::fs::{Answer, Changes, FileSystem, NewNode};

fn mode(mode: u32) -> Changes {
    Changes { mode: Some(mode), ..Changes::default() }
}

async fn create(files: &FileSystem, dir: u64, name: &'static str) -> Answer<u64> {
    let ino: u64 = files.create(dir, &name.into(), regular(), true).await?.ino;
    files.write(ino, 0, name.as_bytes(), false).await.map(|_| ino)
}

async fn close(files: &FileSystem, ino: u64) -> Answer<()> {
    files.sync_for_close(ino).await.map(|()| files.release(ino))
}

/// Writes a file that contains its name.
async fn put(files: &FileSystem, dir: u64, name: &'static str) -> Answer<()> {
    close(files, create(files, dir, name).await?).await
}

/// A lab in which the journal says that A carries requests.
fn carrying(print: bool) -> Verdict<Lab> {
    let mut lab: Lab = prepare(Lab::new(print)?)?;
    lab.call(A, async |files| put(&files, ROOT, "earlier").await)?;
    lab.call(A, async |files| files.sync_all().await)?;
    Ok(lab)
}

fn mode_of(lab: &mut Lab, dir: u64, name: &'static [u8]) -> Verdict<u32> {
    lab.call(B, async move |files| {
        Ok(files.attributes(find(&files, dir, name).await?).await?.mode & 0o777)
    })
}

/// `close` needs no journal, and its file is whole with all earlier changes. The older file is closed
/// last. The successor may fail too, before the journal has what it has replayed.
pub fn closed_files_survive(print: bool) -> Verdict {
    for fails_again in [false, true] {
        let mut lab: Lab = carrying(print)?;
        lab.cut(&MDSS, &OSDS);
        lab.call(A, async |files| {
            let directory = NewNode { mode: DIRECTORY | 0o755, ..NewNode::default() };
            let dir: u64 = files.make(ROOT, &"dir".into(), directory).await?.ino;
            let older: u64 = create(&files, dir, "older").await?;
            put(&files, dir, "newer").await?;
            files.change(older, mode(0o600)).await?;
            close(&files, older).await
        })?;
        lab.lose_servers_and_a();
        if fails_again {
            lab.cluster.run_for(8 * SECOND);
            lab.cut(&MDSS, &OSDS);
            lab.cluster.run_for(8 * SECOND);
            lab.lose_servers_and_a();
        }
        let dir: u64 = lab.call(B, async |files| find(&files, ROOT, b"dir").await)?;
        same("a closed file", &content(&mut lab, dir, b"older", 0)?[..], b"older")?;
        same("a closed file", &content(&mut lab, dir, b"newer", 0)?[..], b"newer")?;
        same("the mode of a closed file", mode_of(&mut lab, dir, b"older")?, 0o600)?;
        fs_scrub::check(&mut lab.cluster)?;
    }
    unlinked_file_carries_nothing(print)
}

/// Its data would be removed at its last `close`, so it waits for the journal.
fn unlinked_file_carries_nothing(print: bool) -> Verdict {
    let mut lab: Lab = carrying(print)?;
    let unlinked: u64 = lab.call(A, async |files| {
        let ino: u64 = files.create(ROOT, &"gone".into(), regular(), true).await?.ino;
        files.remove(ROOT, &"gone".into(), false).await?;
        files.sync_all().await.map(|()| ino)
    })?;
    lab.cut(&MDSS, &OSDS);
    lab.make("new")?;
    let synced = lab.begin(A, async move |files| {
        files.write(unlinked, 0, b"x", false).await?;
        files.sync(unlinked, false).await
    });
    lab.cluster.run_for(SECOND);
    same("the result of an fsync without a journal", synced.take(), None)
}

/// A request stays in its object, and does not undo a later change.
pub fn requests_run_once(print: bool) -> Verdict {
    let mut lab: Lab = prepare(Lab::new(print)?)?;
    let file: u64 = lab.file;
    lab.call(A, async move |files| {
        files.change(file, mode(0o600)).await?;
        put(&files, ROOT, "carrier").await?;
        // The second change removes the records of the replies before it.
        for bits in [0o620, 0o640] {
            files.change(file, mode(bits)).await?;
            files.sync_all().await?;
        }
        Ok(())
    })?;
    lab.lose_servers_and_a();
    same("the mode that was set last", mode_of(&mut lab, ROOT, b"file")?, 0o640)
}

/// The first `close` of a session waits until a successor would look for its requests.
pub fn first_close_waits(print: bool) -> Verdict {
    let mut lab: Lab = prepare(Lab::new(print)?)?;
    lab.cut(&MDSS, &OSDS);
    let closed = lab.begin(A, async |files| put(&files, ROOT, "new").await);
    lab.cluster.run_for(SECOND);
    let is_closed: bool = closed.take() == Some(Ok(()));
    lab.lose_servers_and_a();
    let found = lab.look("new");
    same("whether a closed file is lost", is_closed && lab.wait(&found)?.is_none(), false)
}
