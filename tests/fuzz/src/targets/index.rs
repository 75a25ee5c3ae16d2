//! Calls on the rows of an index, one after the other.

use crate::input::{Input, join};
use bytes::Bytes;
use nacre_index::*;
use prost::Message as _;
use std::collections::BTreeMap;

/// Parts: each an encoded call. What they change is kept, and is right whatever was asked.
pub fn calls(input: &[u8]) {
    let mut input = Input(input);
    let mut rows: BTreeMap<Bytes, Bytes> = BTreeMap::new();
    let mut imported = false;
    for now_ms in 1..=32 {
        let encoded = input.part();
        let Ok(call) = Call::decode(encoded) else { continue };
        assert!(call.parts() <= count_fields(encoded, usize::MAX), "parts are fields");
        let Ok(applied) = apply(&rows, now_ms * 1000, &call) else { continue };
        // What a mover brings is taken as it is.
        imported |= matches!(call.ask, Some(Ask::ImportRows(_) | Ask::OpenRange(_)));
        for (key, value) in applied.changes {
            match value {
                Some(value) => rows.insert(key, value),
                None => rows.remove(&key),
            };
        }
        if !imported {
            assert_eq!(audit(&rows), Ok(()), "after {call:?}");
        }
    }
}

/// A short life of a range.
pub fn samples() -> Vec<Call> {
    let key = || Bytes::from_static(b"a/b");
    let id = || Bytes::from_static(&[7; ID_BYTES]);
    let object = || Object {
        size: 5,
        etag: key(),
        headers: vec![Field { name: key(), value: key() }],
        ..Object::default()
    };
    let put = |versioning: Versioning| Put {
        key: key(),
        versioning: versioning as i32,
        object: object(),
        bytes: Bytes::from_static(b"hello"),
        ..Put::default()
    };
    let target = |version| Target { key: key(), version, condition: None };
    let list = |listing: Listing| List {
        listing: listing as i32,
        delimiter: Bytes::from_static(b"/"),
        max: 10,
        ..List::default()
    };
    let blob = Blob { id: id(), pieces: 2, ..Blob::default() };
    let name = || BlobName { id: id(), reference: 0 };
    let completes = Some(Completion { upload: id(), list: 1 });
    vec![
        CreateRange::default().into(),
        put(Versioning::Off).into(),
        put(Versioning::Enabled).into(),
        Get { key: key(), version: Some(NULL), ..Get::default() }.into(),
        Delete { targets: vec![target(None)], versioning: 2, ..Delete::default() }.into(),
        Delete { targets: vec![target(Some(NULL))], ..Delete::default() }.into(),
        list(Listing::Objects).into(),
        list(Listing::Versions).into(),
        Intend { key: key(), blob, keep_ms: 1, condition: None }.into(),
        Put { bytes: Bytes::new(), blob: Some(name()), ..put(Versioning::Off) }.into(),
        StartUpload { key: key(), upload: id(), object: object(), lock: None }.into(),
        Put { bytes: Bytes::new(), completes, ..put(Versioning::Off) }.into(),
        Sweep::default().into(),
        ListGarbage::default().into(),
        OfferKeys { at: key(), to: 1 }.into(),
        put(Versioning::Off).into(),
        ExportRows { from: key(), after: Bytes::new() }.into(),
        GetNotes {}.into(),
        HandOver { offer: 1 }.into(),
        Tidy { offer: 1 }.into(),
        StatRange {}.into(),
    ]
}

pub fn calls_seeds() -> Vec<Vec<u8>> {
    let join = |calls: Vec<Call>| {
        let calls: Vec<Vec<u8>> = calls.iter().map(Call::encode_to_vec).collect();
        join(&calls.iter().map(Vec::as_slice).collect::<Vec<_>>())
    };
    let upload = vec![
        CreateRange { of_upload: true }.into(),
        Put { key: part_key(1), ..Put::default() }.into(),
        Seal {
            parts: vec![Choice { number: 1, ..Choice::default() }],
            last: true,
            ..Seal::default()
        }
        .into(),
        GetSealed { list: 1, after: 0 }.into(),
        Prune { list: 1, after: Bytes::new() }.into(),
    ];
    vec![join(samples()), join(upload)]
}
