//! Multipart uploads: two ranges, one end.

use super::*;

const PART_BYTES_MIN: u64 = 5;

/// A bucket's range with one upload, and the upload's own.
struct Both {
    bucket: Range,
    parts: Range,
    upload: Bytes,
    blobs: u64,
}

impl Both {
    fn new() -> Both {
        let (mut bucket, mut parts, upload) = (Range::new(), Range::nothing(), id(77));
        let object = Object { class: "STANDARD".into(), ..Object::default() };
        let blob = Blob { id: upload.clone(), ..Blob::default() };
        bucket.ok(Intend { key: bytes("k"), blob, keep_ms: 1000, condition: None });
        bucket.ok(StartUpload { key: bytes("k"), upload: upload.clone(), object, lock: None });
        parts.ok(CreateRange { of_upload: true });
        Both { bucket, parts, upload, blobs: 0 }
    }

    fn put(&mut self, number: u32, etag: &str, size: u64) -> Result<Stored, Refused> {
        self.blobs += 1;
        let (key, blob) = (part_key(number), id(self.blobs));
        let intended = Blob { id: blob.clone(), pieces: 1, ..Blob::default() };
        let keep_ms = 3_600_000;
        self.parts.ask(Intend { key: key.clone(), blob: intended, keep_ms, condition: None })?;
        let object = Object { size, etag: bytes(etag), ..Object::default() };
        let blob = Some(BlobName { id: blob, reference: 0 });
        self.parts.ask(Put { key, object, blob, ..Put::default() })
    }

    fn seal(&mut self, parts: &[(u32, &str)]) -> Result<Sealed, Refused> {
        let choice = |&(number, etag): &(u32, &str)| Choice { number, etag: bytes(etag) };
        let parts = parts.iter().map(choice).collect();
        self.parts.ask(Seal { list: 0, parts, last: true, part_bytes_min: PART_BYTES_MIN })
    }

    fn complete(&mut self, list: u32, etag: &str) -> Result<Stored, Refused> {
        let object = Object { size: 12, etag: bytes(etag), ..Object::default() };
        let completes = Some(Completion { upload: self.upload.clone(), list });
        self.bucket.ask(Put { key: bytes("k"), object, completes, ..Put::default() })
    }

    fn prune(&mut self, list: u32) {
        let mut prune = Prune { list, after: Bytes::new() };
        let mut calls = 0;
        loop {
            prune.after = self.parts.ok(prune.clone()).after;
            calls += 1;
            assert!(calls < 1000, "it comes to an end");
            if prune.after.is_empty() {
                return;
            }
        }
    }

    fn garbage(&mut self) -> Vec<Bytes> {
        let list = self.parts.ok(ListGarbage::default());
        list.items.into_iter().map(|item| item.garbage.blob.id).collect()
    }
}

fn reason(refused: Refused) -> Reason {
    Reason::try_from(refused.reason).expect("a known reason")
}

#[test]
fn of_two_completions_one_wins_and_both_hear_of_it() {
    let mut both = Both::new();
    both.put(1, "a", 6).unwrap();
    both.put(2, "b", 6).unwrap();
    let first = both.seal(&[(1, "a"), (2, "b")]).unwrap();
    assert_eq!((first.head.parts, first.head.bytes, first.head.ended), (2, 12, true));
    // A part is sent again before the other one makes its choice.
    both.put(2, "c", 7).unwrap();
    let second = both.seal(&[(1, "a"), (2, "c")]).unwrap();
    let won = both.complete(second.list, "ac").unwrap();
    let lost = both.complete(first.list, "ab").unwrap();
    assert!(!won.repeated && lost.repeated);
    assert_eq!((lost.order, &lost.etag[..]), (won.order, &b"ac"[..]));
    let blob = both.bucket.ok(read("k")).version.blob.expect("a blob");
    assert_eq!((blob.id, blob.list), (both.upload.clone(), second.list));
    let rest = both.bucket.ok(ListGarbage::default()).items;
    assert!(rest.len() == 1 && rest[0].garbage.rest, "the other parts are to be looked for");
    both.prune(second.list);
    assert_eq!(both.garbage(), [id(2)], "the part that was replaced");
    let parts = both.parts.ok(GetSealed { list: second.list, after: 0 }).parts;
    let blobs: Vec<Bytes> = parts.into_iter().map(|part| part.blob.expect("a blob").id).collect();
    assert_eq!(blobs, [id(1), id(3)]);
    assert_eq!(both.parts.refusal(GetSealed { list: first.list, after: 0 }), Reason::NoUpload);
    assert_eq!(reason(both.put(3, "late", 6).unwrap_err()), Reason::Closed);
}

#[test]
fn the_version_that_was_chosen_stays_though_a_newer_one_came() {
    let mut both = Both::new();
    both.put(1, "a", 6).unwrap();
    let sealed = both.seal(&[(1, "a")]).unwrap();
    both.put(1, "b", 6).unwrap();
    both.complete(sealed.list, "a").unwrap();
    both.prune(sealed.list);
    assert_eq!(both.garbage(), [id(2)]);
    assert_eq!(both.parts.header().counters.objects, 1);
}

#[test]
fn parts_are_judged_when_they_are_chosen() {
    let mut both = Both::new();
    both.put(1, "a", 4).unwrap();
    both.put(2, "b", 6).unwrap();
    let refusal = |both: &mut Both, parts: &[(u32, &str)]| {
        let refused = both.seal(parts).unwrap_err();
        (reason(refused), refused.part)
    };
    assert_eq!(refusal(&mut both, &[(1, "x")]), (Reason::BadPart, 1));
    assert_eq!(refusal(&mut both, &[(3, "c")]), (Reason::BadPart, 3));
    assert_eq!(refusal(&mut both, &[(2, "b"), (1, "a")]), (Reason::PartOrder, 1));
    assert_eq!(refusal(&mut both, &[(1, "a"), (2, "b")]), (Reason::SmallPart, 1));
    both.seal(&[(2, "b")]).unwrap();
    // Nothing is left of the lists that were refused.
    assert_eq!(both.parts.header().lists, 1);
}

#[test]
fn a_late_collector_does_not_make_a_removed_upload_look_whole() {
    let mut both = Both::new();
    both.put(1, "a", 6).unwrap();
    let list = both.seal(&[(1, "a")]).unwrap().list;
    both.prune(0);
    assert_eq!(both.parts.refusal(Prune { list, after: Bytes::new() }), Reason::NotNow);
    assert_eq!(both.parts.header().taken_list, 0);
}

#[test]
fn an_upload_is_aborted_once_and_nothing_is_left_of_it() {
    let mut both = Both::new();
    for number in 1..=300 {
        both.put(number, "a", 6).unwrap();
        both.put(number, "b", 6).unwrap();
    }
    let sealed = both.seal(&[(1, "b"), (2, "b")]).unwrap();
    let abort = AbortUpload { key: bytes("k"), upload: both.upload.clone() };
    both.bucket.ok(abort.clone());
    assert_eq!(both.bucket.refusal(abort), Reason::NoUpload);
    assert_eq!(reason(both.complete(sealed.list, "x").unwrap_err()), Reason::NoUpload);
    both.prune(0);
    let counters = both.parts.header().counters;
    assert_eq!((counters.objects, counters.versions, counters.garbage), (0, 0, 600));
    let names = |both: &mut Both| {
        let items = both.parts.ok(ListGarbage::default()).items;
        items.into_iter().map(|item| item.name).collect::<Vec<_>>()
    };
    while let names = names(&mut both)
        && !names.is_empty()
    {
        both.parts.ok(Forget { names, signposts: Vec::new() });
    }
    assert!(both.parts.header().is_removable());
}

#[test]
fn a_sweep_goes_on_until_it_has_seen_everything() {
    let mut both = Both::new();
    both.put(1, "a", 6).unwrap();
    let list = both.seal(&[(1, "a")]).unwrap().list;
    both.complete(list, "a").unwrap();
    both.bucket.now_ms += 8 * 24 * 3_600_000;
    // Each call reads so many rows that it comes no further.
    for number in 0..2500 {
        let blob = Blob { id: id(number), ..Blob::default() };
        let keep_ms = 24 * 3_600_000;
        both.bucket.ok(Intend { key: bytes("k"), blob, keep_ms, condition: None });
    }
    let mut sweep = Sweep::default();
    loop {
        sweep.after = both.bucket.ok(sweep.clone()).after;
        if sweep.after.is_empty() {
            break;
        }
    }
    let counters = both.bucket.header().counters;
    assert_eq!((counters.intents, counters.receipts), (2500, 0));
}

/// Its versions are kept once a list was begun, however many they are.
#[test]
fn a_part_that_was_sent_again_and_again_goes() {
    let mut both = Both::new();
    both.put(1, "a", 6).unwrap();
    let sealed = both.seal(&[(1, "a")]).unwrap();
    for _ in 0..300 {
        both.put(1, "b", 6).unwrap();
    }
    both.prune(sealed.list);
    let counters = both.parts.header().counters;
    assert_eq!((counters.objects, counters.versions, counters.garbage), (1, 0, 300));
}

#[test]
fn receipts_are_kept_for_a_week() {
    let mut both = Both::new();
    both.put(1, "a", 6).unwrap();
    let list = both.seal(&[(1, "a")]).unwrap().list;
    let order = both.complete(list, "a").unwrap().order;
    let uploads = |both: &mut Both| {
        let listing = Listing::Uploads as i32;
        both.bucket.ok(List { listing, max: 9, ..List::default() }).items.len()
    };
    assert_eq!(uploads(&mut both), 0, "a receipt is no upload");
    both.bucket.now_ms += 6 * 24 * 3_600_000;
    both.bucket.ok(Sweep::default());
    assert_eq!(both.complete(list, "a").unwrap().order, order);
    both.bucket.now_ms += 24 * 3_600_000;
    both.bucket.ok(Sweep::default());
    assert_eq!(reason(both.complete(list, "a").unwrap_err()), Reason::NoUpload);
}
