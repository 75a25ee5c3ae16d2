//! Calls on rows in memory.

mod expiry;
mod golden;
mod log;
mod moves;
mod objects;
mod quotas;
mod random;
mod uploads;

use crate::*;
use bytes::Bytes;
use std::cell::Cell;
use std::collections::BTreeMap;

/// What a change answers at most.
const CHANGE_ANSWER_BYTES_MAX: usize = 1024;

/// Rows that count what is read of them.
struct Metered<'a> {
    rows: &'a BTreeMap<Bytes, Bytes>,
    read: Cell<(usize, usize)>,
}

impl Metered<'_> {
    fn count(&self, rows: usize, bytes: usize) {
        let (before, read) = self.read.get();
        self.read.set((before + rows, read + bytes));
    }
}

impl Rows for Metered<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Unreadable> {
        let value = self.rows.get(key).cloned();
        self.count(1, value.as_ref().map_or(0, Bytes::len));
        Ok(value)
    }

    fn scan(
        &self,
        after: &[u8],
        prefix: &[u8],
        rows_max: usize,
    ) -> Result<(Vec<Row>, bool), Unreadable> {
        let (rows, more) = self.rows.scan(after, prefix, rows_max)?;
        self.count(rows.len(), rows.iter().map(|row| row.key.len() + row.value.len()).sum());
        Ok((rows, more))
    }
}

/// One range, and a clock.
#[derive(Clone, Debug)]
struct Range {
    rows: BTreeMap<Bytes, Bytes>,
    now_ms: u64,
}

impl Range {
    /// One that does not exist yet.
    fn nothing() -> Range {
        Range { rows: BTreeMap::new(), now_ms: 1_700_000_000_000 }
    }

    fn new() -> Range {
        let mut range = Range::nothing();
        range.ok(CreateRange::default());
        range
    }

    /// Carries out a call as an OSD does, and checks what is promised of every call.
    fn call(&mut self, call: &Call) -> Reply {
        let rows = Metered { rows: &self.rows, read: Cell::default() };
        let applied =
            apply(&rows, self.now_ms, call).unwrap_or_else(|why| panic!("{call:?}: {why}"));
        let (read, bytes) = rows.read.get();
        assert!(
            read <= ROWS_MAX + 10 && bytes <= BYTES_MAX,
            "{read} rows, {bytes} bytes: {call:?}"
        );
        assert!(applied.changes.len() <= 2 * ROWS_MAX + 1, "{} changes", applied.changes.len());
        if call.effect() != Effect::Reads {
            let bytes = prost::Message::encoded_len(&applied.reply);
            assert!(bytes <= CHANGE_ANSWER_BYTES_MAX, "{bytes} bytes answer {call:?}");
        }
        let changed = !applied.changes.is_empty();
        for (key, value) in applied.changes {
            match value {
                Some(value) => drop(self.rows.insert(key, value)),
                None => drop(self.rows.remove(&key)),
            }
        }
        if changed && let Err(why) = audit(&self.rows) {
            panic!("after {call:?}: {why}");
        }
        applied.reply
    }

    fn ask<R: Request>(&mut self, request: R) -> Result<R::Answer, Refused> {
        self.call(&request.into()).to::<R>().expect("an answer of the call's type")
    }

    fn ok<R: Request>(&mut self, request: R) -> R::Answer {
        self.ask(request).unwrap_or_else(|refused| panic!("{refused:?}"))
    }

    fn refusal<R: Request>(&mut self, request: R) -> Reason {
        match self.ask(request) {
            Err(refused) => Reason::try_from(refused.reason).expect("a known reason"),
            Ok(answer) => panic!("it should be refused, but: {answer:?}"),
        }
    }

    fn header(&mut self) -> Header {
        self.ok(StatRange {})
    }

    /// Names of a plain listing; common prefixes have a star.
    fn names(&mut self, prefix: &str, delimiter: &str) -> String {
        let list = List {
            prefix: bytes(prefix),
            delimiter: bytes(delimiter),
            max: 1000,
            ..List::default()
        };
        let listed = self.ok(list);
        let name = |item: &Item| {
            let star = if item.prefix { "*" } else { "" };
            String::from_utf8_lossy(&item.name).into_owned() + star
        };
        listed.items.iter().map(name).collect::<Vec<_>>().join(" ")
    }
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

/// An id made of one number.
fn id(number: u64) -> Bytes {
    [number.to_be_bytes(), number.to_le_bytes()].concat().into()
}

/// A small object whose ETag is its content.
fn small(key: &str, content: &str) -> Put {
    let object = Object { size: content.len() as u64, etag: bytes(content), ..Object::default() };
    Put { key: bytes(key), object, bytes: bytes(content), ..Put::default() }
}

fn read(key: &str) -> Get {
    Get { key: bytes(key), ..Get::default() }
}

fn target(key: &str, version: Option<u64>) -> Target {
    Target { key: bytes(key), version, condition: None }
}

fn one(target: Target, versioning: Versioning) -> Delete {
    Delete { targets: vec![target], versioning: versioning as i32, ..Delete::default() }
}
