//! Series of objects that inherit from each other, are rolled back and settled, against a model
//! that keeps every state whole.

use super::*;
use crate::objects::series;
use nacre_types::{Rng, TAG_END};
use nacre_wire::op::*;
use std::collections::BTreeMap;

const OBJECTS: u64 = 3;

/// Contents by object; absent where there is none.
type State = BTreeMap<u64, Vec<u8>>;

#[derive(Clone, Debug, Default)]
struct Lineage {
    sources: Vec<Source>,
    rollbacks: Vec<Rollback>,
}

#[derive(Clone, Debug, Default)]
struct Series {
    name: String,
    now: State,
    lineage: Lineage,
    /// By snapshot, with what was in force.
    snaps: BTreeMap<u64, (State, Lineage)>,
    seq: u64,
    has_clones: bool,
}

struct World {
    bench: Bench,
    rng: Rng,
    family: Vec<Series>,
    next_snap: u64,
}

fn name(series: &str, at: u64) -> ObjectId {
    object(&format!("f.{at}{TAG_END}{series}"))
}

impl World {
    fn new_snap(&mut self) -> u64 {
        self.next_snap += 1;
        self.next_snap
    }

    /// Runs operations on an object as its series would; `snap` for reading.
    fn run(
        &mut self,
        of: usize,
        at: u64,
        snap: Option<u64>,
        ops: &[ObjectOpKind],
        data: &Data,
    ) -> Executed {
        let series = self.family[of].clone();
        let lineage = snap.map_or(&series.lineage, |snap| &series.snaps[&snap].1);
        let inherit = ObjectOpKind::Inherit(Inherit { sources: lineage.sources.clone() });
        let ops: Vec<ObjectOpKind> = [inherit].into_iter().chain(ops.iter().cloned()).collect();
        let snaps: Vec<u64> = series.snaps.keys().rev().copied().collect();
        let mut object = name(&series.name, at);
        object.snap = snap.map_or(SnapId::HEAD, SnapId);
        let context =
            SnapContext { seq: series.seq, snaps: &snaps, after: 0, rollbacks: &lineage.rollbacks };
        self.bench.run_in(&object, context, &ops, data)
    }

    fn read(&mut self, of: usize, at: u64, snap: Option<u64>) -> Option<Vec<u8>> {
        let whole = ObjectOpKind::Read(Extent { offset: 0, length: 1 << 20 });
        let executed = self.run(of, at, snap, &[whole], &Data::default());
        match executed.code {
            ErrorCode::Ok => Some(executed.data.bytes.to_vec()),
            code => {
                assert_eq!(code, ErrorCode::NotFound, "{}", executed.message);
                None
            }
        }
    }

    fn settle(&mut self, of: usize) {
        for at in 0..OBJECTS {
            let executed =
                self.run(of, at, None, &[ObjectOpKind::Settle(Empty {})], &Data::default());
            assert!(
                matches!(executed.code, ErrorCode::Ok | ErrorCode::NotFound),
                "{}",
                executed.message
            );
        }
    }

    fn change(&mut self, of: usize, at: u64) {
        let (offset, length) = (self.rng.below(3) * 2048, self.rng.range(1, 5000));
        let byte = self.rng.below(256) as u8;
        let data = self.family[of].now.get(&at).cloned();
        let (op, payload) = match self.rng.below(5) {
            0..=2 => {
                let mut bytes = data.unwrap_or_default();
                let end = (offset + length) as usize;
                bytes.resize(bytes.len().max(end), 0);
                bytes[offset as usize..end].fill(byte);
                self.family[of].now.insert(at, bytes);
                (ObjectOpKind::Write(Extent { offset, length }), vec![byte; length as usize])
            }
            3 => {
                if let Some(mut bytes) = data {
                    bytes.resize(offset as usize, 0);
                    self.family[of].now.insert(at, bytes);
                }
                (ObjectOpKind::Truncate(Size { size: offset }), Vec::new())
            }
            // What a clone has seen missing would appear there.
            _ if self.family[of].has_clones => return,
            _ => {
                let filled = vec![byte; length as usize];
                if data.is_none() {
                    // It counts as if it had been there before all snapshots that the object has
                    // not seen.
                    let series = &mut self.family[of];
                    let seen = self.bench.seen(&name(&series.name, at));
                    series.now.insert(at, filled.clone());
                    for (_, (state, _)) in series.snaps.range_mut(seen + 1..) {
                        state.entry(at).or_insert(filled.clone());
                    }
                }
                (ObjectOpKind::Fill(Extent { offset: 0, length }), filled)
            }
        };
        let offset = op.payload().unwrap_or_default().0;
        let executed = self.run(of, at, None, &[op], &Data::checksummed(offset, payload.into()));
        assert_eq!(executed.code, ErrorCode::Ok, "{}", executed.message);
    }

    fn step(&mut self) {
        let of = self.rng.below(self.family.len() as u64) as usize;
        let at = self.rng.below(OBJECTS);
        let snaps: Vec<u64> = self.family[of].snaps.keys().copied().collect();
        match self.rng.below(20) {
            0..=9 => self.change(of, at),
            10..=12 => {
                self.snapshot(of);
            }
            13..=14 if self.family.len() < 6 => {
                let Some(&snap) = self.rng.pick(&snaps) else { return };
                self.family[of].has_clones = true;
                let parent = &self.family[of];
                let (now, lineage) = parent.snaps[&snap].clone();
                let end = [2000, 4096, u64::MAX][self.rng.below(3) as usize];
                let (series, rollbacks) = (parent.name.clone(), lineage.rollbacks.clone());
                let source = Source { series, namespace: String::new(), snap, end, rollbacks };
                // What the parent inherits is no longer than the clone lets it be.
                let inherited =
                    lineage.sources.into_iter().map(|one| Source { end: one.end.min(end), ..one });
                let sources = [source].into_iter().chain(inherited).collect();
                let cut = |(at, mut bytes): (u64, Vec<u8>)| {
                    bytes.truncate(end.min(1 << 20) as usize);
                    (at, bytes)
                };
                self.family.push(Series {
                    name: format!("s{}", self.family.len()),
                    now: now.into_iter().map(cut).collect(),
                    lineage: Lineage { sources, rollbacks: Vec::new() },
                    ..Series::default()
                });
            }
            15..=16 => {
                let Some(&to) = self.rng.pick(&snaps) else { return };
                if self.family[of].lineage.rollbacks.len() > 3 {
                    self.settle(of);
                    self.family[of].lineage.rollbacks.clear();
                }
                self.roll_back(of, to);
            }
            17 => self.flatten(of),
            _ => {}
        }
    }

    fn snapshot(&mut self, of: usize) -> u64 {
        let snap = self.new_snap();
        let series = &mut self.family[of];
        series.snaps.insert(snap, (series.now.clone(), series.lineage.clone()));
        series.seq = snap;
        snap
    }

    fn roll_back(&mut self, of: usize, to: u64) {
        let number = self.new_snap();
        let series = &mut self.family[of];
        series.now = series.snaps[&to].0.clone();
        series.lineage.rollbacks.push(Rollback { number, to });
        series.seq = number;
    }

    /// After it neither the head nor any snapshot needs sources or rollbacks any more.
    fn flatten(&mut self, of: usize) {
        self.settle(of);
        let series = &mut self.family[of];
        series.lineage = Lineage::default();
        series.snaps.values_mut().for_each(|(_, lineage)| *lineage = Lineage::default());
    }

    fn check(&mut self, text: &str) {
        assert_eq!(series::difference(&self.bench.store).unwrap(), None, "{text}");
        for of in 0..self.family.len() {
            let series = self.family[of].clone();
            for at in 0..OBJECTS {
                let found = self.read(of, at, None);
                assert!(found.as_ref() == series.now.get(&at), "{text}: {} {at}", series.name);
                for (&snap, (state, _)) in &series.snaps {
                    let found = self.read(of, at, Some(snap));
                    assert!(
                        found.as_ref() == state.get(&at),
                        "{text}: {} {at} at {snap}",
                        series.name
                    );
                }
            }
        }
    }
}

fn world(seed: u64) -> World {
    World {
        bench: Bench::new(),
        rng: Rng::new(seed),
        family: vec![Series { name: "s0".into(), ..Series::default() }],
        next_snap: 0,
    }
}

/// What is stored may be right again after two rollbacks, and wrong for a snapshot in between.
#[test]
fn snapshots_between_rollbacks_survive_a_flatten() {
    for seed in 0..20 {
        let mut world = world(seed);
        let change = |world: &mut World| (0..OBJECTS).for_each(|at| world.change(0, at));
        change(&mut world);
        let first = world.snapshot(0);
        change(&mut world);
        let second = world.snapshot(0);
        world.roll_back(0, first);
        world.snapshot(0);
        world.roll_back(0, second);
        world.flatten(0);
        world.check(&format!("seed {seed}"));
    }
}

#[test]
fn series_agree_with_a_model() {
    for seed in 0..200 {
        let mut world = world(seed);
        for step in 0..80 {
            world.step();
            world.check(&format!("seed {seed} step {step}"));
        }
    }
}

#[test]
fn only_an_object_with_a_past_needs_the_whole_list_of_snapshots() {
    let mut bench = Bench::new();
    let mut change = |series: &str, sources: Vec<Source>, seq: u64, after: u64| {
        let pair = nacre_wire::transaction::Pair { key: "k".into(), value: "v".into() };
        let ops = [ObjectOpKind::Inherit(Inherit { sources }), ObjectOpKind::SetXattr(pair)];
        let context = SnapContext { seq, snaps: &[seq], after, rollbacks: &[] };
        bench.run_in(&name(series, 0), context, &ops, &Data::default()).code
    };
    assert_eq!(change("a", Vec::new(), 5, 4), ErrorCode::Ok);
    assert_eq!(change("a", Vec::new(), 9, 8), ErrorCode::SnapsWanted);
    let source = Source { series: "a".into(), snap: 6, end: u64::MAX, ..Source::default() };
    assert_eq!(change("b", vec![source], 9, 8), ErrorCode::SnapsWanted);
}
