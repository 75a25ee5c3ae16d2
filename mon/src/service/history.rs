//! The osdmap's past: a full map and every step since, bounded in number and bytes.
//!
//! An OSD derives its PGs' past intervals from every map since it last ran. So while an OSD is
//! down, the maps of that time are kept, up to a higher bound.

use bytes::Bytes;
use nacre_maps::{Incremental, OsdMap};
use nacre_types::{Epoch, OsdId};
use std::collections::VecDeque;

/// Steps kept. Older ones fold into the full map at the start.
const EPOCHS_MAX: usize = 1_000;
const BYTES_MAX: usize = 16 << 20;
/// The same while an OSD that is down needs the oldest ones.
const HELD_EPOCHS_MAX: usize = 10_000;
const HELD_BYTES_MAX: usize = 64 << 20;
/// Steps that one new step folds beyond those bounds, so that the end of a hold is no long pause.
const FOLDS_MAX: usize = 8;

/// Of the OSDs that went down at `from` or later and may come back, the first, and when it went down.
pub(crate) fn longest_down(map: &OsdMap, from: Epoch) -> Option<(Epoch, OsdId)> {
    let away =
        map.osds().filter(|(_, info)| info.booted && !info.up && info.lost_at() < info.down_at());
    away.map(|(id, info)| (info.down_at(), id)).filter(|(since, _)| *since >= from).min()
}

/// The oldest epoch that an OSD needs. It stops following maps some time before it is marked down.
fn needed_from(down_at: Epoch) -> u64 {
    down_at.0.saturating_sub(EPOCHS_MAX as u64 / 2)
}

#[derive(Clone, Debug)]
pub(crate) struct History {
    /// The map the first step applies to.
    base: OsdMap,
    steps: VecDeque<Bytes>,
    bytes: usize,
}

impl History {
    /// A history that begins at `base` and has no steps yet.
    pub fn new(base: OsdMap) -> History {
        History { base, steps: VecDeque::new(), bytes: 0 }
    }

    /// A history as a checkpoint holds it. Whether the steps apply is not checked here.
    pub fn from_parts(base: OsdMap, steps: Vec<Bytes>) -> History {
        let bytes = steps.iter().map(Bytes::len).sum();
        History { base, steps: steps.into(), bytes }
    }

    /// The oldest full map, to which the first step applies.
    pub fn base(&self) -> &OsdMap {
        &self.base
    }

    /// The encoded incrementals after the base, oldest first.
    pub fn steps(&self) -> &VecDeque<Bytes> {
        &self.steps
    }

    /// The epoch that the last step leads to.
    pub fn newest(&self) -> Epoch {
        Epoch(self.base.epoch().0 + self.steps.len() as u64)
    }

    /// Newest epoch from which steps lead on.
    pub fn oldest(&self) -> Epoch {
        self.base.epoch()
    }

    /// How much of the higher bounds an OSD needs that went down at `down_at`, in percent.
    pub fn held_percent(&self, down_at: Epoch) -> usize {
        let unneeded = needed_from(down_at).saturating_sub(self.oldest().0) as usize;
        let needed = self.steps.iter().skip(unneeded);
        let (epochs, bytes) = (needed.len(), needed.map(Bytes::len).sum::<usize>());
        (epochs * 100 / HELD_EPOCHS_MAX).max(bytes * 100 / HELD_BYTES_MAX)
    }

    /// Adds an encoded step, which has led to `newest`.
    pub fn push(&mut self, step: Bytes, newest: &OsdMap) {
        self.bytes += step.len();
        self.steps.push_back(step);
        let needed = longest_down(newest, Epoch::ZERO).map(|(since, _)| needed_from(since));
        for folded in 0.. {
            let is_held = needed.is_some_and(|needed| self.base.epoch().0 >= needed);
            let (epochs, bytes) = match is_held || folded >= FOLDS_MAX {
                true => (HELD_EPOCHS_MAX, HELD_BYTES_MAX),
                false => (EPOCHS_MAX, BYTES_MAX),
            };
            if self.steps.len() <= epochs && (self.bytes <= bytes || self.steps.len() <= 1) {
                break;
            }
            let Some(step) = self.steps.pop_front() else { break };
            self.bytes -= step.len();
            let next = Incremental::decode(&step).and_then(|step| self.base.apply(&step));
            self.base = next.expect("a step that was applied once applies again");
        }
    }

    /// The steps after `epoch`, if all of them are still there.
    pub fn after(&self, epoch: Epoch) -> Option<impl Iterator<Item = &Bytes>> {
        let at = epoch.0.checked_sub(self.base.epoch().0)?;
        (at <= self.steps.len() as u64).then(|| self.steps.range(at as usize..))
    }

    /// The map at an epoch of the past, and the history that ends with it.
    pub fn until(&self, epoch: Epoch) -> Option<(OsdMap, History)> {
        let map = self.at(epoch)?;
        let steps = self.steps.iter().take((epoch.0 - self.oldest().0) as usize);
        Some((map, History::from_parts(self.base.clone(), steps.cloned().collect())))
    }

    /// The map at an epoch of the past.
    pub fn at(&self, epoch: Epoch) -> Option<OsdMap> {
        let count = epoch.0.checked_sub(self.base.epoch().0)?;
        if count > self.steps.len() as u64 {
            return None;
        }
        let mut map = self.base.clone();
        for step in self.steps.range(..count as usize) {
            map = map.apply(&Incremental::decode(step).ok()?).ok()?;
        }
        Some(map)
    }
}
