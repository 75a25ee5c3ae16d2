//! Random calls against the model, with keys that have been trouble elsewhere; and bytes that
//! nobody meant to send.

use super::*;
use crate::testing::{Entry, Expected, Model};
use nacre_types::Rng;
use prost::Message as _;
use std::collections::BTreeSet;

/// Edges of escaping, of UTF-8, of lengths, and names with much in common.
fn keys() -> Vec<Bytes> {
    let text = ["a", "a/", "a/b", "a/b/", "a//", "/", "//", "ab", "b/1", "b/2", "b0", "\u{7f}"];
    let edges =
        ["\u{80}", "\u{7ff}", "\u{800}", "\u{ffff}", "\u{10000}", "\u{10ffff}", "é/è", "\0"];
    let raw: [&[u8]; 8] =
        [b"\0\0", b"\0\x01", b"a\0", b"a\0/", b"a/\xff", b"a/\xff\xff/", b"\xff", b"\xff\0\xff"];
    let long = [0, b'a', b'/', 0xff].map(|byte| vec![byte; KEY_BYTES_MAX]);
    let texts = text.iter().chain(&edges).map(|text| bytes(text));
    texts.chain(raw.map(Bytes::from_static)).chain(long.map(Bytes::from)).collect()
}

struct Run {
    rng: Rng,
    keys: Vec<Bytes>,
    range: Range,
    model: Model,
    /// Blobs that were announced and not deleted yet.
    blobs: BTreeSet<(Bytes, u64)>,
    last_id: u64,
}

impl Run {
    fn key(&mut self) -> Bytes {
        self.rng.pick(&self.keys).expect("there are keys").clone()
    }

    fn id(&mut self) -> Bytes {
        self.last_id += 1;
        id(self.last_id)
    }

    fn versioning(&mut self) -> Versioning {
        *self
            .rng
            .pick(&[Versioning::Off, Versioning::Suspended, Versioning::Enabled])
            .expect("three")
    }

    fn put(&mut self) {
        let (key, versioning) = (self.key(), self.versioning());
        let content = vec![7; self.rng.below(40) as usize];
        let mut put = Put { versioning: versioning as i32, ..small("", "") };
        put.key = key.clone();
        put.object.size = content.len() as u64;
        if self.rng.chance(1, 2) {
            put.bytes = content.into();
        } else {
            let blob = Blob { id: self.id(), pieces: 1, ..Blob::default() };
            let name = BlobName { id: blob.id.clone(), reference: 0 };
            self.blobs.insert((blob.id.clone(), 0));
            let keep_ms = self.rng.below(100_000);
            self.range.ok(Intend { key: key.clone(), blob, keep_ms, condition: None });
            if self.rng.chance(1, 4) {
                return;
            }
            put.blob = Some(name);
        }
        let absent = self.rng.chance(1, 4);
        if absent {
            let if_none_match = vec![bytes("*")];
            put.condition = Some(Condition { if_none_match, ..Condition::default() });
        }
        match self.range.ask(put) {
            Ok(stored) => {
                assert!(!absent || self.model.object(&key).is_none());
                assert_eq!(stored.null, versioning != Versioning::Enabled);
                self.model.put(&key, stored.order, stored.null);
            }
            Err(refused) => {
                assert_eq!(refused.reason, Reason::ConditionFailed as i32);
                assert!(self.model.object(&key).is_some());
            }
        }
    }

    fn delete(&mut self) {
        let versioning = self.versioning();
        let mut targets = Vec::new();
        for _ in 0..self.rng.range(1, 6) {
            let key = self.key();
            let versions = self.model.keys.get(&key[..]).cloned().unwrap_or_default();
            let version = self.rng.pick(&versions).filter(|_| self.rng.clone().chance(1, 2));
            let version = version.map(|entry| if entry.null { NULL } else { entry.id });
            targets.push(Target { key, version, condition: None });
        }
        let delete = Delete { targets, versioning: versioning as i32, ..Delete::default() };
        let deleted = self.range.ok(delete.clone());
        for (at, target) in delete.targets.iter().enumerate() {
            let versions = self.model.keys.get(&target.key[..]).map_or(&[][..], Vec::as_slice);
            let expected = match target.version {
                Some(which) => {
                    let is_it = |entry: &&Entry| entry.null && which == NULL || entry.id == which;
                    let id = versions.iter().find(is_it).map_or(0, |entry| entry.id);
                    self.model.delete_version(&target.key, id)
                }
                None => {
                    let (null, off) =
                        (versioning != Versioning::Enabled, versioning == Versioning::Off);
                    self.model.delete(&target.key, deleted.orders[at], null, off)
                }
            };
            let expected = match expected {
                Expected::NotFound => Deletion::NotFound,
                Expected::Removed => Deletion::Removed,
                Expected::RemovedMarker => Deletion::RemovedMarker,
                Expected::Marked => Deletion::Marked,
            };
            assert_eq!(deleted.outcomes[at], expected as i32, "{target:?} of {delete:?}");
        }
    }

    /// What is left to be done, and the collector's work.
    fn chores(&mut self) {
        self.range.now_ms += self.rng.below(50_000);
        let mut sweep = Sweep::default();
        loop {
            sweep.after = self.range.ok(sweep.clone()).after;
            if sweep.after.is_empty() {
                break;
            }
        }
        let items = self.range.ok(ListGarbage::default()).items;
        for item in &items {
            let blob = &item.garbage.blob;
            assert!(
                self.blobs.remove(&(blob.id.clone(), blob.reference)),
                "deleted twice: {blob:?}"
            );
        }
        let names = items.into_iter().map(|item| item.name).collect();
        self.range.ok(Forget { names, signposts: Vec::new() });
    }

    fn compare(&mut self) {
        let key = self.key();
        let found = self.range.ask(Get { key: key.clone(), ..Get::default() }).ok();
        let found = found.filter(|got| !got.version.marker).map(|got| got.version.order);
        assert_eq!(found, self.model.object(&key).map(|entry| entry.id));
        let mut named: Vec<(Bytes, u64)> = blobs(&self.range.rows)
            .expect("rows that decode")
            .into_iter()
            .map(|blob| (blob.id, blob.reference))
            .collect();
        named.sort();
        assert!(named.iter().eq(&self.blobs), "each blob is named once: {named:?}");
        let part = |run: &mut Run| {
            let key = run.key();
            key.slice(..run.rng.below(key.len().min(4) as u64 + 1) as usize)
        };
        let prefix = if self.rng.chance(1, 2) { part(self) } else { Bytes::new() };
        let delimiter = match self.rng.below(4) {
            0 => Bytes::new(),
            1 => part(self),
            _ => bytes("/"),
        };
        let max = self.rng.range(1, 9) as u32;
        let list =
            List { prefix: prefix.clone(), delimiter: delimiter.clone(), max, ..List::default() };
        let items = self.all(list.clone());
        let found: Vec<_> = items
            .iter()
            .map(|item| (item.name.to_vec(), (!item.prefix).then_some(item.order)))
            .collect();
        assert_eq!(found, self.model.list(&prefix, &delimiter), "{list:?}");
        let versions =
            self.all(List { listing: Listing::Versions as i32, delimiter: Bytes::new(), ..list });
        let of_keys = self.model.keys.iter().filter(|(key, _)| key.starts_with(&prefix[..]));
        let expected: Vec<_> = of_keys
            .flat_map(|(key, versions)| {
                versions.iter().enumerate().map(|(at, entry)| (key.clone(), at == 0, entry.clone()))
            })
            .collect();
        let entry = |item: Item| {
            let entry = Entry { id: item.order, null: item.null, marker: item.marker };
            (item.name.to_vec(), item.latest, entry)
        };
        assert_eq!(versions.into_iter().map(entry).collect::<Vec<_>>(), expected);
    }

    /// All pages of a listing.
    fn all(&mut self, mut list: List) -> Vec<Item> {
        let mut all = Vec::new();
        loop {
            let listed = self.range.ok(list.clone());
            assert!(
                listed.items.len() <= list.max as usize
                    && (!listed.more || !listed.items.is_empty())
            );
            if let Some(last) = listed.items.last() {
                (list.after, list.after_order) = (last.name.clone(), last.order);
            }
            all.extend(listed.items);
            if !listed.more {
                return all;
            }
        }
    }
}

#[test]
fn calls_agree_with_a_list_of_versions_for_each_key() {
    for seed in 0..25 {
        let mut rng = Rng::new(seed);
        let mut all = keys();
        rng.shuffle(&mut all);
        all.truncate(rng.range(2, 40) as usize);
        let (range, model) = (Range::new(), Model::default());
        let mut run = Run { rng, keys: all, range, model, blobs: BTreeSet::new(), last_id: 0 };
        for _ in 0..300 {
            match run.rng.below(20) {
                0..=8 => run.put(),
                9..=13 => run.delete(),
                14 => run.chores(),
                _ => run.compare(),
            }
            run.range.now_ms += run.rng.below(3);
        }
    }
}

/// Calls of every kind, with something in each of their lists.
pub(super) fn samples() -> Vec<Call> {
    let condition = || {
        let (if_match, if_none_match) = (vec![bytes("e")], vec![bytes("*")]);
        Some(Condition { if_match, if_none_match, if_size: Some(3), ..Condition::default() })
    };
    let field = || Field { name: bytes("n"), value: bytes("v") };
    let object = || Object {
        size: 3,
        etag: bytes("e"),
        headers: vec![field()],
        tags: vec![field()],
        ..Object::default()
    };
    let (key, upload) = (bytes("k"), id(9));
    let blob = || Blob { id: id(1), pieces: 2, ..Blob::default() };
    let name = || BlobName { id: id(1), reference: 5 };
    let lock = Some(Lock { retention: 1, until_ms: 7, hold: true });
    let change =
        || Change { key: crate::keys::row(crate::keys::Kind::Null, b"x").into(), value: None };
    let offer = Offer { number: 1, at: bytes("m"), to: 4 };
    let moved = Moved {
        offer,
        high: bytes("z"),
        next: 6,
        last_order: 9,
        signposts: vec![3],
        ..Moved::default()
    };
    let epochs = QuotaEpochs { account: 1, bucket: 2 };
    let target = Target { key: key.clone(), version: Some(4), condition: condition() };
    vec![
        CreateRange { of_upload: true }.into(),
        StatRange {}.into(),
        CloseRange { reopen: true, decision: 0 }.into(),
        Get { key: key.clone(), version: Some(3), condition: condition(), head: true }.into(),
        Put {
            key: key.clone(),
            versioning: 2,
            condition: condition(),
            object: object(),
            lock,
            invocation: bytes("i"),
            bytes: bytes("abc"),
            blob: None,
            completes: None,
        }
        .into(),
        Delete { targets: vec![target], versioning: 1, owner: "o".into(), ..Delete::default() }
            .into(),
        List { listing: 1, prefix: key.clone(), delimiter: bytes("/"), max: 9, ..List::default() }
            .into(),
        Amend {
            key: key.clone(),
            tags: Some(Tags { tags: vec![field()] }),
            retention: lock,
            hold: Some(true),
            ..Amend::default()
        }
        .into(),
        Share { key: key.clone(), order: 4 }.into(),
        Intend { key: key.clone(), blob: blob(), keep_ms: 9, condition: condition() }.into(),
        Renew { key: key.clone(), blob: name(), keep_ms: 9 }.into(),
        Abandon { key: key.clone(), blob: name() }.into(),
        StartUpload { key: key.clone(), upload: upload.clone(), object: object(), lock }.into(),
        GetUpload { key: key.clone(), upload: upload.clone() }.into(),
        AbortUpload { key: key.clone(), upload }.into(),
        Seal {
            list: 1,
            parts: vec![Choice { number: 1, etag: bytes("e") }],
            last: true,
            part_bytes_min: 5,
        }
        .into(),
        GetSealed { list: 1, after: 2 }.into(),
        Prune { list: 1, after: bytes("o") }.into(),
        Sweep { after: bytes("i") }.into(),
        ListGarbage { aged_ms: 1, after: bytes("g") }.into(),
        Forget { names: vec![crate::keys::garbage(&id(1), 0, false).into()], signposts: vec![1] }
            .into(),
        OfferKeys { at: key.clone(), to: 2 }.into(),
        ExportRows { from: key.clone(), after: bytes("o") }.into(),
        GetNotes {}.into(),
        ClearNotes { offer: 1, notes: vec![SeenNote { row: bytes("o"), number: 2 }] }.into(),
        HandOver { offer: 1 }.into(),
        Tidy { offer: 1 }.into(),
        FillRange { at: key, from: 1, offer: 2, handed_over: true }.into(),
        ImportRows { token: 1, rows: vec![change()] }.into(),
        OpenRange { token: 1, rows: vec![change()], moved }.into(),
        Withdraw { number: 1 }.into(),
        ChargedPut { put: small("k", "abc"), epochs, charge: Amount { bytes: 3, objects: 1 } }
            .into(),
        Recount { from: bytes("k"), epochs, high: bytes("z") }.into(),
        Expire {
            key: bytes("k"),
            order: 4,
            expiring: 1,
            tags: vec![field()],
            newer: vec![5],
            versioning: 2,
            owner: "o".into(),
            now_ms: 7,
        }
        .into(),
        OfferUnthrottled { offer: OfferKeys { at: bytes("k"), to: 2 } }.into(),
        GetBacklog {}.into(),
        ClearBacklog {
            clear: ClearNotes { offer: 1, notes: vec![SeenNote { row: bytes("o"), number: 2 }] },
            throttle: true,
        }
        .into(),
        HandOverBacklog { hand_over: HandOver { offer: 1 } }.into(),
    ]
}

#[test]
fn no_bytes_make_a_call_panic() {
    let mut rng = Rng::new(1);
    let samples: Vec<Vec<u8>> = samples().iter().map(|call| call.encode_to_vec()).collect();
    let mut range = Range::new();
    range.ok(small("k", "abc"));
    for _ in 0..60_000 {
        let mut bytes = rng.pick(&samples).expect("samples").clone();
        for _ in 0..rng.below(4) {
            let at = rng.below(bytes.len() as u64 + 1) as usize;
            match rng.below(3) {
                0 => bytes.truncate(at),
                1 => bytes.insert(at, rng.below(256) as u8),
                _ => {
                    bytes.iter_mut().skip(at).take(1).for_each(|byte| *byte = rng.below(256) as u8)
                }
            }
        }
        let Ok(call) = Call::decode(&bytes[..]) else { continue };
        assert_eq!(Call::decode(&call.encode_to_vec()[..]).as_ref(), Ok(&call));
        let Ok(applied) = apply(&range.rows, range.now_ms, &call) else { continue };
        for (key, value) in applied.changes {
            match value {
                Some(value) => drop(range.rows.insert(key, value)),
                None => drop(range.rows.remove(&key)),
            }
        }
        if rng.chance(1, 50) {
            range = Range::new();
            range.ok(small("k", "abc"));
        }
    }
}

#[test]
fn damaged_rows_are_reported_not_believed() {
    let mut rng = Rng::new(2);
    let mut range = Range::new();
    for key in ["k", "k", "x"] {
        range.ok(Put { versioning: 2, ..small(key, "abc") });
    }
    range.ok(small("k", "null"));
    range.ok(Put { versioning: 2, ..small("k", "abc") });
    let calls = samples();
    for _ in 0..20_000 {
        let mut rows = range.rows.clone();
        let at = rng.below(rows.len() as u64) as usize;
        let (key, value) =
            rows.iter().nth(at).map(|(k, v)| (k.clone(), v.to_vec())).expect("a row");
        let mut value = value;
        match value.len() as u64 {
            0 => value.push(1),
            length => value[rng.below(length) as usize] = rng.below(256) as u8,
        }
        rows.insert(key, value.into());
        let _ = apply(&rows, range.now_ms, rng.pick(&calls).expect("calls"));
    }
}

/// A field takes two bytes on the wire: what there are many of is counted before it is decoded.
#[test]
fn every_list_in_a_call_is_counted() {
    let many = 500;
    let condition = Some(Condition { if_match: vec![bytes("e"); many], ..Condition::default() });
    let fields = vec![Field::default(); many];
    let object = || Object { headers: fields.clone(), tags: fields.clone(), ..Object::default() };
    let row = Change::default();
    let clear = ClearNotes { notes: vec![SeenNote::default(); many], ..ClearNotes::default() };
    let moved = Moved { signposts: vec![1; many], ..Moved::default() };
    let calls: Vec<(usize, Call)> = vec![
        (1, Get { condition: condition.clone(), ..Get::default() }.into()),
        (3, Put { condition: condition.clone(), object: object(), ..Put::default() }.into()),
        (1, Delete { targets: vec![Target::default(); many], ..Delete::default() }.into()),
        (
            1,
            Delete {
                targets: vec![Target { condition: condition.clone(), ..Target::default() }],
                ..Delete::default()
            }
            .into(),
        ),
        (1, Amend { tags: Some(Tags { tags: fields.clone() }), ..Amend::default() }.into()),
        (
            3,
            ChargedPut {
                put: Put { condition: condition.clone(), object: object(), ..Put::default() },
                ..ChargedPut::default()
            }
            .into(),
        ),
        (1, Expire { tags: fields.clone(), ..Expire::default() }.into()),
        (1, Intend { condition, ..Intend::default() }.into()),
        (2, StartUpload { object: object(), ..StartUpload::default() }.into()),
        (1, Seal { parts: vec![Choice::default(); many], ..Seal::default() }.into()),
        (1, Forget { names: vec![Bytes::new(); many], ..Forget::default() }.into()),
        (1, clear.clone().into()),
        (1, ClearBacklog { clear, throttle: false }.into()),
        (1, ImportRows { rows: vec![row.clone(); many], ..ImportRows::default() }.into()),
        (1, OpenRange { rows: vec![row; many], moved, ..OpenRange::default() }.into()),
    ];
    for (lists, call) in calls {
        let encoded = call.encode_to_vec();
        assert!(count_fields(&encoded, usize::MAX) >= lists * many, "{call:?}");
        assert!(count_fields(&encoded, 10) < 1000, "it stops where there are too many");
    }
}
