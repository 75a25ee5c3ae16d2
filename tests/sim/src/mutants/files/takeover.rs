//! A mount whose process is killed, and whose successor takes its session over.

use super::{A, B, Call, Lab, MDSS, OSDS, SECOND, Verdict, same};
use crate::cluster::FSID;
use crate::network::mon_name;
use crate::nodes::{ClientNode, SimNode};
use crate::workload::files::{NAME, regular};
use crate::world::entity;
use bytes::Bytes;
use nacre_client::ClientConfig;
use nacre_client::fs::layout::{ROOT, data_object, namespace};
use nacre_client::fs::{Answer, Errno, FileSystem, HandoffKey, HandoffStore, Reopen};
use nacre_wire::errno::{EAGAIN, EIO};
use nacre_wire::messages::{FsLock, FsLockKind};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

#[derive(Default)]
pub(super) struct Store {
    rows: RefCell<BTreeMap<HandoffKey, Bytes>>,
    staged: RefCell<Vec<(HandoffKey, Option<Bytes>)>>,
}

impl HandoffStore for Store {
    fn put(&self, key: HandoffKey, value: &[u8]) {
        self.staged.borrow_mut().push((key, Some(Bytes::copy_from_slice(value))));
    }

    fn remove(&self, key: HandoffKey) {
        self.staged.borrow_mut().push((key, None));
    }

    fn commit(&self) {
        for (key, value) in self.staged.take() {
            match value {
                Some(value) => self.rows.borrow_mut().insert(key, value),
                None => self.rows.borrow_mut().remove(&key),
            };
        }
    }

    fn rows(&self, table: u8) -> Vec<(HandoffKey, Bytes)> {
        self.rows.borrow().clone().into_iter().filter(|(key, _)| key.0 == table).collect()
    }
}

/// A lab in which A saves its state, and has the file open.
pub(super) fn lab(print: bool) -> Verdict<(Lab, Rc<Store>)> {
    let (mut lab, store) = (Lab::new(print)?, Rc::new(Store::default()));
    let (file, saved) = (lab.file, store.clone());
    lab.call(A, async move |files| {
        files.sync_all().await?;
        files.start_handoff(saved);
        files.open_node(file).await
    })?;
    Ok((lab, store))
}

/// Kills A, and begins the recovery of its successor.
pub(super) fn replace(
    lab: &mut Lab,
    store: &Rc<Store>,
    unanswered: Option<u64>,
) -> Verdict<Call<()>> {
    lab.cluster.world.kill(A, true);
    store.staged.take();
    lab.cluster.world.heal_network();
    lab.cluster.start_client(A);
    let open = [Reopen { ino: lab.file, is_directory: false, is_writer: false }];
    let call: Call<FileSystem> = Rc::default();
    let (opened, store) = (call.clone(), store.clone());
    lab.cluster.as_client(A, async move |handle| {
        let Ok(files) = FileSystem::open(&handle, NAME, "lab").await else { return };
        let taken = files.take_over(store, &open, &BTreeSet::from_iter(unanswered));
        opened.replace(Some(taken.map(|()| files.clone()).map_err(|_| Errno(EIO))));
        files.run().await;
    });
    lab.mounts[0] = lab.wait(&call)?;
    Ok(lab.begin(A, async |files| files.recover().await))
}

fn lock(ino: u64, start: u64, kind: FsLockKind) -> FsLock {
    FsLock { ino, start, end: 9, kind: kind as i32, ..FsLock::default() }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Append(&'static str),
    Truncate(u64),
    Punch(u64),
    Sync,
    Lock(u64, FsLockKind),
    Make(&'static str),
    Rename(&'static str, &'static str),
    Remove(&'static str),
}

const SCRIPT: [Step; 15] = [
    Step::Append("gone"),
    Step::Truncate(0),
    Step::Append("abcdef"),
    Step::Sync,
    Step::Lock(0, FsLockKind::Write),
    Step::Append("gh"),
    Step::Truncate(4),
    Step::Truncate(5),
    Step::Make("made"),
    Step::Rename("made", "moved"),
    Step::Append("ij"),
    Step::Punch(1),
    Step::Lock(5, FsLockKind::Unlocked),
    Step::Remove("file"),
    Step::Append("k"),
];
const CONTENT: &[u8] = b"a\0cd\0ijk";

async fn perform(files: &FileSystem, file: u64, step: Step) -> Answer<()> {
    match step {
        Step::Append(text) => files.write(file, 0, text.as_bytes(), true).await.map(drop),
        Step::Truncate(size) => files.truncate(file, size).await.map(drop),
        Step::Punch(offset) => files.zero(file, offset, 1).await,
        Step::Sync => files.sync(file, false).await,
        Step::Lock(start, kind) => files.lock(&lock(file, start, kind), false).await,
        Step::Make(name) => files.make(ROOT, &name.into(), regular()).await.map(drop),
        Step::Rename(from, to) => files.rename((ROOT, &from.into()), (ROOT, &to.into()), 0).await,
        Step::Remove(name) => files.remove(ROOT, &name.into(), false).await,
    }
}

fn begin(lab: &mut Lab, id: u64, step: Step) -> Call<()> {
    let file = lab.file;
    lab.begin(A, async move |files| files.repeatable(id, file, perform(&files, file, step)).await)
}

fn complete(lab: &mut Lab, store: &Store, id: u64, step: Step) -> Verdict {
    let call = begin(lab, id, step);
    lab.wait(&call).map_err(|error| format!("{error}: {step:?}"))?;
    store.commit();
    lab.mounts[0].call_answered(id);
    Ok(())
}

/// A is killed in each call of a script, each time a little later, and so is its first successor.
/// In the second round the servers die with it. The result is that of a mount that was never killed.
pub fn killed_in_every_call(print: bool) -> Verdict {
    for with_servers in [false, true] {
        for delay in (0..10).map(|power| Duration::from_micros(100 << power)) {
            let (mut lab, store) = lab(print)?;
            for (id, step) in (1..).zip(SCRIPT) {
                begin(&mut lab, id, step);
                lab.cluster.run_for(delay);
                if with_servers {
                    lab.restart_servers();
                }
                replace(&mut lab, &store, Some(id))?;
                lab.cluster.run_for(4 * delay);
                let recovery = replace(&mut lab, &store, Some(id))?;
                lab.wait(&recovery)?;
                complete(&mut lab, &store, id, step)?;
            }
            check_script(&mut lab).map_err(|error| format!("{error}, killed after {delay:?}"))?;
        }
    }
    early_reply_outlives_both(print)
}

fn check_script(lab: &mut Lab) -> Verdict {
    let file = lab.file;
    let content = lab.call(A, async move |files| files.read(file, 0, 99).await)?;
    same("an open, removed file", &content[..], CONTENT)?;
    let (entries, _) = lab.call(B, async |files| files.list(ROOT, 0, 99).await)?;
    let names: BTreeSet<Bytes> = entries.into_iter().map(|entry| entry.name).collect();
    same("the root", names, ["first".into(), "moved".into()].into())?;
    for (start, expected) in [(4, Err(Errno(EAGAIN))), (5, Ok(()))] {
        let wanted = lock(file, start, FsLockKind::Write);
        let taken = lab.call(B, async move |files| Ok(files.lock(&wanted, false).await))?;
        same("the result of another mount's lock", taken, expected)?;
    }
    lab.cluster.world.failure.take().map_or(Ok(()), Err)
}

/// A change that no journal has comes from the store.
fn early_reply_outlives_both(print: bool) -> Verdict {
    let (mut lab, store) = lab(print)?;
    lab.cut(&MDSS, &OSDS);
    let made = lab.make("new")?;
    lab.restart_servers();
    replace(&mut lab, &store, None)?;
    lab.must_find("new", Some(made))
}

/// A write of the killed instance does not land on one of its successor.
pub fn predecessor_writes_late(print: bool) -> Verdict {
    let (mut lab, store) = lab(print)?;
    let (instance, fs) = (lab.mounts[0].cluster().client_id().number, lab.mounts[0].id());
    lab.cut(&[A], &OSDS);
    lab.write(b"old");
    lab.cluster.run_for(SECOND);
    let recovery = replace(&mut lab, &store, None)?;
    lab.wait(&recovery)?;
    let written = lab.write(b"new");
    lab.wait(&written)?;
    lab.call(A, async |files| files.unmount().await)?;

    // This network drops the packets of the dead, so a client with that number sends the write.
    lab.cluster.world.kill(A, true);
    let monitors = vec![(mon_name(0), format!("mon.{}", mon_name(0)))];
    let ghost = ClientNode::new(ClientConfig::new(entity(A), instance, FSID, monitors, 1));
    lab.cluster.world.start(A, SimNode::Client(Box::new(ghost)));
    let object = data_object(lab.file, 0, 0);
    lab.cluster.as_client(A, async move |handle| {
        let Ok(pool) = handle.pool("files.data").await else { return };
        let _ = pool.with_namespace(&namespace(fs)).object(object).write(0, &b"old"[..]).await;
    });
    lab.cluster.run_for(2 * SECOND);
    let read = lab.read();
    same("what a successor has written", &lab.wait(&read)?[..], b"new")?;
    planned_stop(print)
}

/// A mount that was stopped in order delays no reader, keeps its session, and costs no fence.
fn planned_stop(print: bool) -> Verdict {
    let (mut lab, store) = lab(print)?;
    complete(&mut lab, &store, 1, Step::Append("new"))?;
    lab.call(A, async |files| {
        files.suspend().await;
        Ok(())
    })?;
    lab.cluster.world.kill(A, true);
    let read = lab.read();
    same("a stopped mount's file", &lab.wait(&read)?[..], b"new")?;
    lab.cluster.run_for(120 * SECOND);
    let recovery = replace(&mut lab, &store, None)?;
    lab.wait(&recovery)?;
    let fences = lab.call(A, async |files| Ok(files.cluster().blocklist().await.ok()))?;
    same("the blocklist", fences, Some(Vec::new()))
}
