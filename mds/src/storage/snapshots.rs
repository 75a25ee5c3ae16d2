//! Tasks for snapshots: the monitors' catalogue, the snapshot context, and reads at a snapshot.

use super::{HEAD, HEAD_BYTES_MAX, Storage, found};
use crate::event::{Answer, SnapshotTask};
use crate::journal::{self, Batch, Replay, SEGMENT_BYTES_MAX, Segment};
use crate::record::HeadRecord;
use nacre_admin::fs_control::RenameSnapshot;
use nacre_admin::fs_tree::{BeginSnapshot, CommitSnapshot, DropSnapshot, Get};
use nacre_admin::subvolume::{Snapshot, SnapshotState};
use nacre_client::{ErrorCode, OpError, Pool, SnapContext};
use nacre_types::{SnapId, mutant};
use prost::Message as _;

impl Storage {
    /// Has all writes preserve the snapshots of a table. A pending one is about to be dropped.
    pub(super) fn preserve_table(&self, table: &[Snapshot]) {
        let kept = || table.iter().filter(|one| one.state != SnapshotState::Pending);
        let metadata = SnapContext::of(kept().map(|one| one.metadata_snap));
        self.set_contexts(metadata, SnapContext::of(kept().map(|one| one.id)));
    }

    fn set_contexts(&self, metadata: SnapContext, data: SnapContext) {
        let pools = (self.metadata.with_snap_context(metadata), self.data.with_snap_context(data));
        self.preserving.replace(pools);
    }

    /// Fails only if the task is to be repeated.
    pub(super) async fn snapshot_task(&self, task: &SnapshotTask) -> Result<Answer, OpError> {
        use ErrorCode::{Fenced, NoQuorum, TimedOut, TryAgain};
        match self.try_snapshot_task(task).await {
            Err(error) if !matches!(error.code, Fenced | NoQuorum | TimedOut | TryAgain) => {
                Ok(Answer::Refused(error))
            }
            result => result,
        }
    }

    async fn try_snapshot_task(&self, task: &SnapshotTask) -> Result<Answer, OpError> {
        match task.clone() {
            SnapshotTask::Begin { run, snapshot } => {
                let Snapshot { tree, ino, name, managed, metadata, token, .. } = *snapshot;
                let begin = BeginSnapshot { tree, run, ino, name, managed, metadata, token };
                Ok(Answer::Snapshots(vec![self.cluster.ask(&begin).await?]))
            }
            SnapshotTask::Preserve { metadata_snap, data_snap } => {
                self.until_nothing_moves().await;
                let with = |pool: Pool, id| {
                    SnapContext::of(pool.snap_context().snaps.iter().copied().chain([id]))
                };
                let metadata = match mutant!(SnapshotCutLate) {
                    true => self.metadata().snap_context().clone(),
                    false => with(self.metadata(), metadata_snap),
                };
                self.set_contexts(metadata, with(self.data(), data_snap));
                Ok(Answer::Done)
            }
            SnapshotTask::Commit { run, snapshot } if snapshot.state == SnapshotState::Ready => {
                let Snapshot { tree, id, name, .. } = *snapshot;
                let table = self.cluster.ask(&Get { tree }).await?.snapshots;
                let from = table.into_iter().find(|one| one.id == id).unwrap_or_default().name;
                self.cluster.ask(&RenameSnapshot::new(tree, run, id, from, name)).await?;
                Ok(Answer::Done)
            }
            SnapshotTask::Commit { run, snapshot } => {
                let Snapshot { tree, id, bytes_used, files_used, root, .. } = *snapshot;
                let commit = CommitSnapshot { tree, run, id, bytes_used, files_used, root };
                self.cluster.ask(&commit).await?;
                Ok(Answer::Done)
            }
            SnapshotTask::Drop { tree, run, id } => {
                self.cluster.ask(&DropSnapshot { tree, run, id }).await?;
                let table = self.cluster.ask(&Get { tree }).await?.snapshots;
                self.preserve_table(&table);
                self.remove_obsolete().await;
                Ok(Answer::Snapshots(table))
            }
            SnapshotTask::Replay { snap } => {
                self.replay(&self.metadata.at_snap(SnapId(snap))).await.map(Answer::Changes)
            }
            SnapshotTask::Load { snap, place } => {
                let pool = self.metadata.at_snap(SnapId(snap));
                let object = self.metadata_naming.object(&pool, &self.name_at(&pool, place).await?);
                Ok(Answer::Rows(found(object.omap("").await)?.unwrap_or_default()))
            }
        }
    }

    /// The changes that only the journal had at the snapshot that `pool` reads.
    pub(super) async fn replay(&self, pool: &Pool) -> Result<Batch, OpError> {
        let damaged = |why: String| OpError::new(ErrorCode::Io, why);
        let head = self.metadata_naming.object(pool, HEAD).read(0, HEAD_BYTES_MAX).await?;
        if head.is_empty() {
            return Err(damaged("the head is lost".into()));
        }
        let record = HeadRecord::decode(head).map_err(|e| damaged(e.to_string()))?;
        let mut changes = Batch::new();
        for journal in record.journals.iter().filter(|_| !mutant!(SnapshotJournalSkipped)) {
            let mut replay = Replay::default();
            for number in journal.first.. {
                let name = Segment { run: journal.run, number }.object_name();
                let object = self.metadata_naming.object(pool, &name);
                let read = found(object.read(0, SEGMENT_BYTES_MAX as u64).await)?;
                let Some(bytes) = read else { break };
                let (batches, goes_on) = replay.segment(bytes).map_err(damaged)?;
                batches.into_iter().for_each(|batch| journal::merge(&mut changes, batch));
                if !goes_on {
                    break;
                }
            }
        }
        Ok(changes)
    }
}
