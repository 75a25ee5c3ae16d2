//! Ranges that split and merge while clients go on: several movers at a time, any of which may die,
//! and whose messages may be lost or come late. No write is lost, and versions keep their order,
//! though the ranges' clocks differ.

mod backlog;

use super::*;
use crate::testing::Model;
use nacre_types::Rng;

struct World {
    rng: Rng,
    ranges: BTreeMap<u64, Range>,
    last_range: u64,
    model: Model,
    movers: Vec<Mover>,
    /// What was sent and has not arrived yet.
    late: Vec<(u64, Call)>,
    /// Half of the gateways are of level 2.
    is_mixed: bool,
}

fn reason(refused: &Refused) -> Reason {
    Reason::try_from(refused.reason).expect("a known reason")
}

impl World {
    fn new(seed: u64) -> World {
        let ranges = BTreeMap::from([(0, Range::new())]);
        let (rng, model) = (Rng::new(seed), Model::default());
        World {
            rng,
            ranges,
            last_range: 0,
            model,
            movers: Vec::new(),
            late: Vec::new(),
            is_mixed: false,
        }
    }

    fn send(&mut self, range: u64, call: &Call) -> Reply {
        let skew = self.rng.below(2000);
        let new = || Range { now_ms: 1_700_000_000_000 + skew, ..Range::nothing() };
        let range = self.ranges.entry(range).or_insert_with(new);
        range.now_ms += 1;
        range.call(call)
    }

    fn pass(&mut self, range: u64, ms: u64) {
        self.ranges.get_mut(&range).expect("a range").now_ms += ms;
    }

    fn header(&mut self, range: u64) -> Option<Header> {
        self.send(range, &StatRange {}.into()).to::<StatRange>().expect("a header").ok()
    }

    /// Asks the range that answers for a key, wherever one begins to look. Whoever finds it on its
    /// way finishes the move.
    fn ask<R: Request + Clone>(&mut self, request: R) -> R::Answer {
        let known: Vec<u64> = self.ranges.keys().copied().collect();
        let mut range = *self.rng.pick(&known).expect("range 0");
        for _ in 0..100 {
            let reply = self.send(range, &request.clone().into());
            match reply.to::<R>().expect("an answer of its type") {
                Ok(answer) => return answer,
                Err(refused) => match reason(&refused) {
                    Reason::Elsewhere => range = refused.range,
                    Reason::NoRange => range = 0,
                    Reason::Moving => self.pass(range, MOVER_SILENT_MS),
                    Reason::Filling => {
                        let from = refused.range;
                        match self.header(from).and_then(|header| header.moved) {
                            Some(moved) if moved.offer.to == range => {
                                self.open(from, moved);
                            }
                            _ => range = from,
                        }
                    }
                    other => panic!("{other:?}"),
                },
            }
        }
        panic!("no range answers for it: {:?}", self.headers());
    }

    fn open(&mut self, source: u64, moved: Moved) {
        if !(self.is_mixed && self.rng.chance(1, 2)) {
            return self.run(Mover::finish(source, moved));
        }
        let target = self.header(moved.offer.to).expect("it is filling");
        let mut mover = Mover::assist(source, moved, &target).expect("for this offer");
        // Another gateway does the same, but slowly.
        self.movers.push(mover.clone());
        while !mover.is_cleaning_up() && self.advance(&mut mover) {}
    }

    fn headers(&mut self) -> Vec<(u64, Option<Header>)> {
        let ranges: Vec<u64> = self.ranges.keys().copied().collect();
        ranges.into_iter().map(|range| (range, self.header(range))).collect()
    }

    /// One more message of a mover. `false` once it has nothing more to do.
    fn advance(&mut self, mover: &mut Mover) -> bool {
        let Step::Ask(range, call) = mover.step() else { return false };
        match self.rng.below(12) {
            // It did not arrive: perhaps it will.
            0 => {
                mover.answered(None);
                self.late.push((range, call));
            }
            // It did, and the answer does not.
            1 => {
                self.send(range, &call);
                mover.answered(None);
            }
            _ => {
                let reply = self.send(range, &call);
                mover.answered(Some(&reply));
            }
        }
        true
    }

    fn run(&mut self, mut mover: Mover) {
        while self.advance(&mut mover) {}
    }

    fn begin(&mut self) {
        let open: Vec<(u64, Header)> = self
            .headers()
            .into_iter()
            .filter_map(|(range, header)| Some((range, header?)))
            .filter(|(_, header)| header.low.is_empty() || header.low != header.high)
            .collect();
        let (range, header) = self.rng.pick(&open).expect("range 0 is open").clone();
        let left = open.iter().find(|(_, left)| !left.high.is_empty() && left.high == header.low);
        let mover = match left.filter(|_| self.rng.clone().chance(1, 2)) {
            Some((left, _)) => Mover::merge(range, *left, header.low),
            None => {
                self.last_range += 1;
                Mover::split(range, self.last_range)
            }
        };
        let is_new = self.is_mixed && self.rng.chance(1, 2);
        self.movers.push(if is_new { mover.unthrottled() } else { mover });
    }

    /// What a walk over all ranges does with moves that nobody works on.
    fn walk(&mut self, give_up: bool) {
        for (range, header) in self.headers() {
            let Some(header) = header else { continue };
            if let Some(filling) = header.filling {
                let from = self.header(filling.from).unwrap_or_default();
                let offered = from.offer.as_ref().or(from.moved.as_ref().map(|m| &m.offer));
                if offered.is_none_or(|offer| (offer.number, offer.to) != (filling.offer, range)) {
                    self.send(range, &Withdraw { number: filling.token }.into());
                }
            } else if let Some(moved) = header.moved {
                self.run(Mover::finish(range, moved));
            } else if let Some(offer) = header.offer {
                if give_up {
                    self.send(range, &Withdraw { number: offer.number }.into());
                } else {
                    self.run(Mover::merge(range, offer.to, offer.at));
                }
            } else if header.untidy {
                while self
                    .send(range, &Tidy { offer: 0 }.into())
                    .to::<Tidy>()
                    .unwrap()
                    .unwrap()
                    .more
                {}
            }
        }
    }

    fn write(&mut self) {
        let key = Bytes::from(format!("{:02}", self.rng.below(60)));
        let versioning = if self.rng.chance(1, 2) { Versioning::Off } else { Versioning::Enabled };
        let null = versioning == Versioning::Off;
        if self.rng.chance(2, 3) {
            let put =
                Put { key: key.clone(), versioning: versioning as i32, ..small("", "content") };
            let stored = self.ask(put);
            self.model.put(&key, stored.order, null);
        } else {
            let target = Target { key: key.clone(), ..Target::default() };
            let deleted = self.ask(one(target, versioning));
            self.model.delete(&key, deleted.orders[0], null, null);
        }
    }

    /// All versions of all keys, range by range.
    fn check(&mut self) {
        let (mut from, mut found) = (Bytes::new(), Model::default());
        loop {
            let listing = Listing::Versions as i32;
            let mut list = List { listing, from: from.clone(), max: 20, ..List::default() };
            let high = loop {
                let listed = self.ask(list.clone());
                for item in listed.items {
                    let (id, null, marker) = (item.order, item.null, item.marker);
                    let versions = found.keys.entry(item.name.to_vec()).or_default();
                    versions.push(crate::testing::Entry { id, null, marker });
                    (list.after, list.after_order) = (item.name, item.order);
                }
                if !listed.more {
                    break listed.high;
                }
                list.from = list.after.clone();
            };
            if high.is_empty() {
                break;
            }
            assert!(high > from, "the next range begins where this one ends");
            from = high;
        }
        assert_eq!(found, self.model);
        for versions in found.keys.values() {
            assert!(versions.is_sorted_by(|newer, older| newer.id > older.id), "{versions:?}");
        }
    }
}

#[test]
fn no_write_is_lost_whoever_moves_the_keys_and_dies() {
    move_keys_at_random(false);
}

#[test]
fn no_write_is_lost_between_gateways_of_both_levels() {
    move_keys_at_random(true);
}

fn move_keys_at_random(is_mixed: bool) {
    let (mut splits, mut merges) = (0, 0);
    for seed in 0..50 {
        let mut world = World { is_mixed, ..World::new(seed) };
        for _ in 0..900 {
            match world.rng.below(100) {
                0..=29 => world.write(),
                30 if world.movers.len() < 3 => world.begin(),
                31 => {
                    let died = world.rng.below(world.movers.len() as u64 + 1) as usize;
                    drop(world.movers.get(died).is_some().then(|| world.movers.swap_remove(died)));
                }
                32..=34 if !world.late.is_empty() => {
                    let at = world.rng.below(world.late.len() as u64) as usize;
                    let (range, call) = world.late.swap_remove(at);
                    world.send(range, &call);
                }
                35 if world.rng.chance(1, 4) => {
                    let give_up = world.rng.chance(1, 2);
                    world.walk(give_up);
                }
                36 => world.check(),
                _ if !world.movers.is_empty() => {
                    let at = world.rng.below(world.movers.len() as u64) as usize;
                    let mut mover = world.movers.swap_remove(at);
                    if world.advance(&mut mover) {
                        world.movers.push(mover);
                    }
                }
                _ => {}
            }
        }
        for _ in 0..6 {
            world.walk(false);
        }
        world.check();
        let headers = world.headers();
        assert!(
            headers.iter().flat_map(|(_, header)| header).all(|h| !h.is_moving()),
            "{headers:?}"
        );
        splits += headers.len();
        merges += headers.iter().flat_map(|(_, h)| h).filter(|h| !h.signposts.is_empty()).count();
    }
    assert!(splits > 200 && merges > 12, "{splits} {merges}");
}

#[test]
fn an_intent_expires_only_in_the_range_that_answers_for_its_key() {
    let mut range = Range::new();
    for (number, key) in [(1, "a"), (2, "z")] {
        let blob = Blob { id: id(number), ..Blob::default() };
        range.ok(Intend { key: bytes(key), blob, keep_ms: 1000, condition: None });
    }
    range.ok(OfferKeys { at: bytes("m"), to: 1 });
    range.ok(HandOver { offer: 1 });
    range.now_ms += 2000;
    range.ok(Sweep::default());
    let garbage = range.ok(ListGarbage::default()).items;
    let blobs: Vec<_> = garbage.into_iter().map(|item| item.garbage.blob.id).collect();
    assert_eq!(blobs, [id(1)]);
}

#[test]
fn a_split_ends_beside_many_writers() {
    let (mut world, mut stored) = (World::new(4), 0);
    let mut mover = Mover::split(0, 1);
    for _ in 0..40 {
        for _ in 0..60 {
            let put = small(&format!("{:016x}", world.rng.next_u64()), "x");
            stored += u64::from(world.send(0, &put.into()).to::<Put>().unwrap().is_ok());
        }
        let Step::Ask(range, call) = mover.step() else { break };
        mover.answered(Some(&world.send(range, &call)));
    }
    assert_eq!(mover.step(), Step::Done);
    let (left, right) = (world.header(0).unwrap().counters, world.header(1).unwrap().counters);
    assert!(right.objects > 0 && left.objects + right.objects == stored, "{left:?} {right:?}");
}

#[test]
fn writers_wait_for_a_dead_mover_briefly_and_then_ask_for_another() {
    let mut world = World::new(5);
    world.send(0, &OfferKeys { at: bytes("m"), to: 1 }.into());
    let put = |world: &mut World, key: &str| {
        let stored = world.send(0, &small(key, "x").into()).to::<Put>().unwrap();
        stored.map(|stored| stored.crowded).map_err(|refused| reason(&refused))
    };
    assert!((0..64).any(|at| put(&mut world, &format!("z{at}")) == Err(Reason::Moving)));
    assert_eq!(put(&mut world, "a"), Ok(false), "keys that stay never wait");
    world.pass(0, MOVER_SILENT_MS);
    assert_eq!(put(&mut world, "z"), Ok(false));
    world.pass(0, 2 * MOVER_SILENT_MS);
    assert_eq!(put(&mut world, "z"), Ok(true));
}

#[test]
fn names_that_grow_are_split_at_the_end() {
    let mut world = World::new(1);
    for at in 0..300 {
        world.send(0, &small(&format!("2024-{at:04}"), "x").into());
    }
    world.run(Mover::split(0, 1));
    let header = world.header(0).expect("range 0");
    assert_eq!((&header.high[..], header.next), (&b"2024-0299\0"[..], 1));
    assert_eq!(world.header(1).expect("range 1").counters, Counters::default());
}

#[test]
fn names_that_grow_out_of_order_move_only_a_tenth() {
    let mut world = World::new(1);
    for at in 0..800 {
        world.send(0, &small(&format!("2024-{:04}", at ^ 15), "x").into());
    }
    world.run(Mover::split(0, 1));
    let objects = [0, 1].map(|range| world.header(range).unwrap().counters.objects);
    assert!((75..=85).contains(&objects[1]) && objects[0] + objects[1] == 800, "{objects:?}");
}

#[test]
fn a_range_is_split_in_the_middle_of_its_bytes() {
    let mut world = World::new(2);
    for at in (0..300).rev() {
        let content = "x".repeat(if at < 100 { 900 } else { 100 });
        let object = Object { size: content.len() as u64, ..Object::default() };
        world.send(0, &Put { object, ..small(&format!("{at:03}"), &content) }.into());
    }
    world.run(Mover::split(0, 1));
    let (left, right) = (world.header(0).unwrap().counters, world.header(1).unwrap().counters);
    assert!(left.bytes.abs_diff(right.bytes) < 3000 && left.objects < 100, "{left:?} {right:?}");
    assert_eq!(left.objects + right.objects, 300);
}

/// What may be stored may move: every row fits a page, however large it is.
#[test]
fn the_largest_rows_move() {
    let mut world = World::new(3);
    let headers = vec![Field { name: bytes("h"), value: vec![b'x'; 26_500].into() }];
    for key in [vec![0; KEY_BYTES_MAX], vec![1; KEY_BYTES_MAX]] {
        for at in 0..200_u64 {
            let mut put = Put { key: key.clone().into(), versioning: 2, ..small("", "x") };
            put.object.headers = headers.clone();
            (put.invocation, put.bytes) =
                ([id(at), id(at)].concat().into(), vec![1; 16 << 10].into());
            world.send(0, &put.into());
        }
    }
    world.run(Mover::split(0, 1));
    let (left, right) = (world.header(0).unwrap().counters, world.header(1).unwrap().counters);
    assert_eq!((left.objects, left.versions), (1, 199));
    assert_eq!((right.objects, right.versions), (1, 199));
}
