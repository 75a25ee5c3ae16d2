//! Writes, zeroes and truncates arbitrary byte ranges of one object, and compares it, its snapshots
//! and its heirs with a model. The ranges lie around the end of the first window of stripes.

use super::Worker;
use nacre_client::{ErrorCode, Object, OpError, Pool, SnapContext};
use nacre_types::SnapId;
use nacre_wire::op::Source;
use std::collections::VecDeque;
use std::time::Duration;

const SPAN: u64 = 160 << 10;
/// The offset of the model's first byte.
const BASE: u64 = nacre_erasure::WINDOW_BYTES - SPAN / 4;
const SNAPSHOTS_MAX: usize = 3;

struct Ranges {
    worker: Worker,
    pool: Pool,
    head: Vec<u8>,
    snapshots: VecDeque<(SnapId, Vec<u8>)>,
    /// What another object has, which was made of a snapshot.
    heir: Option<Vec<u8>>,
    newest: u64,
}

/// Most pauses between its steps are up to `pause_ms` long.
pub async fn run(worker: Worker, pause_ms: u64) {
    let Ok(pool) = worker.pool(None).await else { return };
    let (head, snapshots) = Default::default();
    let mut task = Ranges { worker, pool, head, snapshots, heir: None, newest: 0 };
    while task.worker.is_on() {
        match task.step().await {
            Ok(()) => task.worker.history.borrow_mut().count(),
            Err(error) if error.code == ErrorCode::NoSpace => {}
            Err(error) if error.code == ErrorCode::Io => {
                return task.worker.complain(format!("ranges: {error}"));
            }
            // The request may have taken effect, so the model is of no more use.
            Err(_) => return,
        }
        let most = if task.worker.rng.chance(1, 30) { 2000 } else { pause_ms };
        task.worker.clock.sleep(Duration::from_millis(task.worker.rng.below(most))).await;
    }
}

impl Ranges {
    fn object(&self, pool: &Pool, series: &str) -> Object {
        pool.object(format!("ranges-{}\x1e{series}", self.worker.number))
    }

    fn range(&mut self) -> (usize, usize) {
        let rng = &mut self.worker.rng;
        let unit = if rng.chance(1, 2) { 4096 } else { 1 };
        let most = if rng.chance(1, 6) { SPAN } else { 12_000 };
        let start = rng.below(SPAN) / unit * unit;
        (start as usize, (start + 1 + rng.below(most)).next_multiple_of(unit).min(SPAN) as usize)
    }

    async fn step(&mut self) -> Result<(), OpError> {
        let mut context = SnapContext::of(self.snapshots.iter().map(|(snap, _)| snap.0));
        context.seq = self.newest;
        let head = self.object(&self.pool.with_snap_context(context), "head");
        let ((start, end), heir) = (self.range(), self.object(&self.pool, "heir"));
        let snapshot = self.snapshots.get(start % SNAPSHOTS_MAX).cloned();
        match (if self.head.is_empty() { 0 } else { self.worker.rng.below(40) }, snapshot) {
            (0..20, _) => {
                let words = (start..end).step_by(8).map(|_| self.worker.rng.next_u64());
                let mut bytes = words.map(u64::to_le_bytes).collect::<Vec<_>>().into_flattened();
                bytes.truncate(end - start);
                head.write(BASE + start as u64, bytes.clone()).await?;
                self.head.resize(self.head.len().max(end), 0);
                self.head[start..end].copy_from_slice(&bytes);
            }
            (20..22, _) => {
                head.zero(BASE + start as u64, (end - start) as u64).await?;
                self.head.iter_mut().take(end).skip(start).for_each(|byte| *byte = 0);
            }
            (22, _) => {
                head.truncate(BASE + end as u64).await?;
                self.head.resize(end, 0);
            }
            (23, _) if self.snapshots.len() < SNAPSHOTS_MAX => {
                self.newest = self.pool.create_snap().await?.0;
                self.snapshots.push_back((SnapId(self.newest), self.head.clone()));
            }
            (23, Some((snap, _))) => {
                self.snapshots.retain(|(other, _)| *other != snap);
                self.pool.remove_snap(snap).await?;
            }
            (24, _) if self.heir.is_some() => {
                let model = self.heir.take().unwrap_or_default();
                self.compare(&heir, &model, (0, SPAN as usize)).await?;
                heir.remove().await?;
            }
            (24, Some((snap, mut model))) => {
                model.truncate(end);
                let (series, end) = ("head".into(), BASE + end as u64);
                let source = Source { series, snap: snap.0, end, ..Source::default() };
                heir.inheriting(vec![source]).write(BASE, vec![7]).await?;
                model[0] = 7;
                self.heir = Some(model);
            }
            (25..28, Some((snap, model))) => {
                let object = self.object(&self.pool.at_snap(snap), "head");
                self.compare(&object, &model, (0, SPAN as usize)).await?;
            }
            _ => self.compare(&head, &self.head, (start, end)).await?,
        }
        Ok(())
    }

    async fn compare(
        &self,
        object: &Object,
        model: &[u8],
        (start, end): (usize, usize),
    ) -> Result<(), OpError> {
        let (offset, length) = (BASE + start as u64, (end - start) as u64);
        let mut expected = model[start.min(model.len())..end.min(model.len())].to_vec();
        let wrong =
            |what| OpError::new(ErrorCode::Io, format!("{} {what} {start}..{end}", object.name()));
        if object.read(offset, length).await? != expected {
            return Err(wrong("has other bytes in"));
        }
        for (at, length) in object.extents(offset, length).await? {
            expected[(at - offset) as usize..][..length as usize].fill(0);
        }
        if expected != vec![0; expected.len()] {
            Err(wrong("calls data a hole in"))
        } else {
            Ok(())
        }
    }
}
