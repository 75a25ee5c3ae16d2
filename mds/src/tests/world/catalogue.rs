//! The monitors' table of snapshots, and what the OSDs preserve for each.

use super::Objects;
use crate::event::{Answer, SnapshotTask, Task};
use crate::journal::{Batch, Replay, Segment, merge};
use crate::record::HeadRecord;
use nacre_admin::subvolume::{Snapshot, SnapshotState};
use prost::Message as _;
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Catalogue {
    pub table: Vec<Snapshot>,
    /// How often a snapshot's journal was read.
    pub replays: usize,
    last_id: u64,
    preserved: BTreeMap<u64, Objects>,
}

impl Objects {
    pub(super) fn snapshot_task(&mut self, task: &SnapshotTask) -> Answer {
        let Catalogue { table, replays, last_id, preserved } = &mut self.catalogue;
        match task.clone() {
            SnapshotTask::Begin { snapshot, .. } => {
                *last_id += 1;
                let (id, number) = (*last_id, *last_id as u32);
                let begun = Snapshot { id, metadata_snap: id, number, ..*snapshot };
                table.push(begun.clone());
                Answer::Snapshots(vec![begun])
            }
            SnapshotTask::Preserve { metadata_snap, .. } => {
                let (head, journal) = (self.head.clone(), self.journal.clone());
                let copy = Objects { head, journal, rows: self.rows.clone(), ..Objects::default() };
                preserved.insert(metadata_snap, copy);
                Answer::Done
            }
            SnapshotTask::Commit { snapshot, .. } => {
                let begun = table.iter_mut().find(|one| one.id == snapshot.id).unwrap();
                *begun = Snapshot { state: SnapshotState::Ready, ..*snapshot };
                Answer::Done
            }
            SnapshotTask::Drop { id, .. } => {
                table.retain(|one| one.id != id);
                Answer::Snapshots(table.clone())
            }
            SnapshotTask::Replay { snap } => {
                *replays += 1;
                Answer::Changes(preserved[&snap].replay())
            }
            SnapshotTask::Load { snap, place } => {
                preserved.get_mut(&snap).unwrap().carry_out(&Task::Load(place))
            }
        }
    }

    fn replay(&self) -> Batch {
        let mut changes = Batch::new();
        for journal in HeadRecord::decode(self.head.clone().unwrap()).unwrap().journals {
            let (mut replay, run) = (Replay::default(), journal.run);
            let segment = |number| self.journal.get(&Segment { run, number });
            for bytes in (journal.first..).map_while(segment) {
                let (batches, _) = replay.segment(bytes.clone().into()).unwrap();
                batches.into_iter().for_each(|batch| merge(&mut changes, batch));
            }
        }
        changes
    }
}
