//! What a caller may send at all: every field is a claim, and every count and length has a bound.

use crate::call::*;
use crate::header::{Moved, ORDER_MAX};
use crate::keys::{GARBAGE_BYTES, ID_BYTES, KEY_BYTES_MAX, Kind, split};
use crate::record::{Blob, Field, Lock, Object, Retention, Version};
use crate::stamp::Stamp;
use bytes::Bytes;
use prost::Message as _;

/// Content up to this lies in a row. Room for what encryption adds to 16 KiB.
pub const SMALL_BYTES_MAX: usize = (16 << 10) + 256;
/// What is known of one object: headers, metadata, tags.
pub const OBJECT_BYTES_MAX: usize = 26 << 10;
/// No row is longer: what is known of an object, its key, and the requests that are remembered.
pub const ROW_BYTES_MAX: usize = 32 << 10;
/// Nor is a row's key: an S3 key of zeroes, with a blob and its reference.
pub const ROW_KEY_BYTES_MAX: usize = 1 + 2 * KEY_BYTES_MAX + 2 + ID_BYTES + 8;
/// **Invariant (s3 B13):** one call touches no more: no other request waits for a large bucket.
pub const ROWS_MAX: usize = 1000;
/// Most bytes of rows that one call reads or brings along (s3 B13).
pub const BYTES_MAX: usize = 4 << 20;
/// Most notes that are read at once: their rows fit [`BYTES_MAX`]. No more than these may be left
/// when keys are handed over.
pub const NOTES_MAX: usize = BYTES_MAX / ROW_BYTES_MAX;
/// Notes in a page of the backlog. Each counts as two of `ROWS_MAX`: itself and the changed row.
pub const BACKLOG_MAX: usize = 480;
/// Most keys that one call removes.
pub const TARGETS_MAX: usize = 100;
/// Headers, pieces of metadata or tags.
const FIELDS_MAX: usize = 256;
const ETAG_BYTES_MAX: usize = 128;
const WORD_BYTES_MAX: usize = 256;
const ETAGS_MAX: usize = 64;
const INVOCATION_BYTES_MAX: usize = 32;
/// Far beyond the largest object of S3, and small enough that sums of them are exact.
const SIZE_MAX: u64 = 1 << 50;
/// A part's number is a key of four bytes.
const PART_MAX: u32 = 10_000;
const SIGNPOSTS_MAX: usize = 64;
/// The current version, and the 100 noncurrent ones that a rule can keep.
const NEWER_MAX: usize = 101;
/// A writer that is alive renews its intent more often than that.
const KEEP_MS_MAX: u64 = 24 * 3_600_000;

/// What is wrong with a call, as a sentence.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(pub String);

type Checks = Result<(), Invalid>;

pub(crate) trait Checked {
    fn check(&self) -> Checks;

    /// Entries of lists, each of which takes a few bytes on the wire and many in memory.
    fn parts(&self) -> usize {
        0
    }
}

fn most(what: &str, found: usize, most: usize) -> Checks {
    if found <= most {
        return Ok(());
    }
    Err(Invalid(format!("{what}: {found}, at most {most}")))
}

fn ensure(holds: bool, what: &str) -> Checks {
    if holds { Ok(()) } else { Err(Invalid(what.into())) }
}

fn key(key: &[u8]) -> Checks {
    ensure(!key.is_empty(), "a key has at least one byte")?;
    part_of_key(key)
}

/// A prefix, or where a range or a listing begins.
fn part_of_key(key: &[u8]) -> Checks {
    most("bytes of a key", key.len(), KEY_BYTES_MAX)
}

fn id(id: &[u8]) -> Checks {
    ensure(id.len() == ID_BYTES, "the id of a blob or upload has 16 bytes")
}

fn fields(what: &str, fields: &[Field]) -> Checks {
    most(what, fields.len(), FIELDS_MAX)
}

fn object(object: &Object) -> Checks {
    most("bytes of headers, metadata and tags", object.encoded_len(), OBJECT_BYTES_MAX)?;
    most("bytes of an ETag", object.etag.len(), ETAG_BYTES_MAX)?;
    most("bytes of a storage class", object.class.len(), WORD_BYTES_MAX)?;
    most("bytes of an owner", object.owner.len(), WORD_BYTES_MAX)?;
    if let Some(checksum) = &object.checksum {
        most("bytes of a checksum", checksum.encoded_len(), WORD_BYTES_MAX)?;
    }
    ensure(object.size <= SIZE_MAX, "no object is that large")?;
    fields("headers", &object.headers)?;
    fields("tags", &object.tags)
}

fn lock(lock: &Option<Lock>) -> Checks {
    let known = lock.is_none_or(|lock| Retention::try_from(lock.retention).is_ok());
    ensure(known, "this version does not know that kind of retention")
}

fn versioning(value: i32) -> Checks {
    ensure(Versioning::try_from(value).is_ok(), "versioning is off, suspended or enabled")
}

fn invocation(invocation: &[u8]) -> Checks {
    most("bytes of an invocation", invocation.len(), INVOCATION_BYTES_MAX)
}

fn condition(condition: &Option<Condition>) -> Checks {
    let Some(condition) = condition else { return Ok(()) };
    for etags in [&condition.if_match, &condition.if_none_match] {
        most("ETags in a condition", etags.len(), ETAGS_MAX)?;
        etags.iter().try_for_each(|etag| most("bytes of an ETag", etag.len(), ETAG_BYTES_MAX))?;
    }
    Ok(())
}

fn blob(blob: &Blob) -> Checks {
    id(&blob.id)?;
    ensure(blob.pieces <= SIZE_MAX, "no blob has that many pieces")
}

/// Rows of keys, which one range sends another through a mover.
fn changes(rows: &[Change]) -> Checks {
    most("rows", rows.len(), ROWS_MAX)?;
    let bytes = |row: &Change| row.key.len() + row.value.as_ref().map_or(0, Bytes::len);
    most("bytes of rows", rows.iter().map(bytes).sum(), BYTES_MAX)?;
    for row in rows {
        let kind = Kind::of(&row.key).filter(|kind| kind.is_of_keys() || *kind == Kind::LogState);
        let (Some(kind), Some((of, rest))) = (kind, split(&row.key)) else {
            return Err(Invalid("a row that belongs to no key does not move".into()));
        };
        key(&of)?;
        most("bytes after a row's key", rest.len(), ID_BYTES + 8)?;
        let Some(value) = &row.value else { continue };
        most("bytes of a row", row.key.len() + value.len(), ROW_BYTES_MAX)?;
        if matches!(kind, Kind::Object | Kind::Version) {
            let version = Version::decode(value.clone())
                .map_err(|error| Invalid(format!("a version does not decode: {error}")))?;
            ensure(version.object.size <= SIZE_MAX, "no object is that large")?;
            ensure(version.order <= ORDER_MAX, "no version has that order")?;
        }
    }
    Ok(())
}

fn moved(moved: &Moved) -> Checks {
    key(&moved.offer.at)?;
    part_of_key(&moved.high)?;
    ensure(moved.high.is_empty() || moved.offer.at < moved.high, "a range ends after it begins")?;
    ensure(moved.last_order <= ORDER_MAX, "no version has that order")?;
    most("signposts", moved.signposts.len(), SIGNPOSTS_MAX)
}

/// Calls of which nothing has to be checked.
macro_rules! free {
    ($($name:ident)*) => {
        $(impl Checked for $name {
            fn check(&self) -> Checks {
                Ok(())
            }
        })*
    };
}

free! { CreateRange StatRange CloseRange GetSealed GetNotes HandOver Tidy Withdraw }
free! { GetBacklog HandOverBacklog }

impl Checked for LogAsk {
    fn check(&self) -> Checks {
        match self {
            LogAsk::ReadLog(ask) => part_of_key(&ask.key),
            LogAsk::GetLogged(ask) => key(&ask.key),
            LogAsk::SwitchLog(ask) => part_of_key(&ask.key),
            LogAsk::Enqueue(ask) => key(&ask.key),
            LogAsk::Acknowledge(ask) => {
                key(&ask.entry.key)?;
                most("bytes of a copy's name", ask.copy.len(), 2 * KEY_BYTES_MAX)
            }
            LogAsk::AmendIfExtra(ask) => key(&ask.amend.key).and_then(|()| ask.amend.check()),
            LogAsk::ReadEvents(ask) => most("bytes of a key", ask.key.len(), KEY_BYTES_MAX),
            LogAsk::RecordEvents(ask) => most("bytes of a key", ask.key.len(), KEY_BYTES_MAX),
            LogAsk::SettleEvents(ask) => ask.events.iter().try_for_each(|event| key(&event.key)),
            LogAsk::AmendReplica(ask) => key(&ask.amend.key).and_then(|()| ask.amend.check()),
        }
    }
}

impl Checked for Get {
    fn check(&self) -> Checks {
        if let Some(ask) = LogAsk::in_get(self) {
            return ask?.check();
        }
        key(&self.key)?;
        condition(&self.condition)
    }
}

impl Checked for Put {
    fn check(&self) -> Checks {
        key(&self.key)?;
        versioning(self.versioning)?;
        condition(&self.condition)?;
        object(&self.object)?;
        lock(&self.lock)?;
        most("bytes of a small object", self.bytes.len(), SMALL_BYTES_MAX)?;
        self.blob.iter().try_for_each(|blob| id(&blob.id))?;
        self.completes.iter().try_for_each(|completes| id(&completes.upload))?;
        let places = usize::from(!self.bytes.is_empty())
            + usize::from(self.blob.is_some())
            + usize::from(self.completes.is_some());
        match Stamp::in_put(self) {
            None => invocation(&self.invocation)?,
            Some(stamp) => {
                ensure((1..=ORDER_MAX / 2).contains(&stamp.order), "no version has that order")?;
                ensure(!stamp.marker || places == 0, "a delete marker has no content")?;
            }
        }
        ensure(places <= 1, "an object's content lies in one place")
    }

    fn parts(&self) -> usize {
        self.object.headers.len() + self.object.tags.len()
    }
}

impl Checked for ChargedPut {
    fn check(&self) -> Checks {
        self.put.check()
    }

    fn parts(&self) -> usize {
        self.put.parts()
    }
}

impl Checked for Recount {
    fn check(&self) -> Checks {
        part_of_key(&self.from)?;
        part_of_key(&self.high)
    }
}

impl Checked for Expire {
    fn check(&self) -> Checks {
        key(&self.key)?;
        versioning(self.versioning)?;
        ensure(self.order != NULL, "a version that expires is named by its order")?;
        ensure(
            Expiring::try_from(self.expiring).is_ok(),
            "this version does not know that expiry",
        )?;
        most("bytes of an owner", self.owner.len(), WORD_BYTES_MAX)?;
        most("newer versions", self.newer.len(), NEWER_MAX)?;
        fields("tags", &self.tags)
    }

    fn parts(&self) -> usize {
        self.tags.len()
    }
}

impl Checked for Delete {
    fn check(&self) -> Checks {
        most("keys to remove", self.targets.len(), TARGETS_MAX)?;
        versioning(self.versioning)?;
        most("bytes of an owner", self.owner.len(), WORD_BYTES_MAX)?;
        invocation(&self.invocation)?;
        for target in &self.targets {
            key(&target.key)?;
            condition(&target.condition)?;
        }
        Ok(())
    }

    fn parts(&self) -> usize {
        self.targets.len()
    }
}

impl Checked for List {
    fn check(&self) -> Checks {
        ensure(Listing::try_from(self.listing).is_ok(), "this version does not know that listing")?;
        for part in [&self.from, &self.prefix, &self.delimiter, &self.after] {
            part_of_key(part)?;
        }
        ensure(matches!(self.after_upload.len(), 0 | ID_BYTES), "an upload's id has 16 bytes")
    }
}

impl Checked for Amend {
    fn check(&self) -> Checks {
        if let Some(ask) = LogAsk::in_amend(self) {
            return ask?.check();
        }
        key(&self.key)?;
        lock(&self.retention)?;
        let tags = self.tags.iter().map(|tags| &tags.tags);
        tags.into_iter().try_for_each(|tags| fields("tags", tags))
    }

    fn parts(&self) -> usize {
        self.tags.as_ref().map_or(0, |tags| tags.tags.len())
    }
}

impl Checked for Share {
    fn check(&self) -> Checks {
        key(&self.key)
    }
}

impl Checked for Intend {
    fn check(&self) -> Checks {
        key(&self.key)?;
        blob(&self.blob)?;
        condition(&self.condition)?;
        ensure(self.keep_ms <= KEEP_MS_MAX, "an intent is renewed at least once a day")
    }
}

impl Checked for Renew {
    fn check(&self) -> Checks {
        key(&self.key)?;
        id(&self.blob.id)?;
        ensure(self.keep_ms <= KEEP_MS_MAX, "an intent is renewed at least once a day")
    }
}

impl Checked for Abandon {
    fn check(&self) -> Checks {
        key(&self.key)?;
        id(&self.blob.id)
    }
}

impl Checked for StartUpload {
    fn check(&self) -> Checks {
        key(&self.key)?;
        id(&self.upload)?;
        object(&self.object)?;
        lock(&self.lock)
    }

    fn parts(&self) -> usize {
        self.object.headers.len() + self.object.tags.len()
    }
}

impl Checked for GetUpload {
    fn check(&self) -> Checks {
        key(&self.key)?;
        id(&self.upload)
    }
}

impl Checked for AbortUpload {
    fn check(&self) -> Checks {
        key(&self.key)?;
        id(&self.upload)
    }
}

impl Checked for Seal {
    fn check(&self) -> Checks {
        most("parts", self.parts.len(), ROWS_MAX / 2 - 8)?;
        for part in &self.parts {
            ensure((1..=PART_MAX).contains(&part.number), "parts are numbered from 1 to 10,000")?;
            most("bytes of an ETag", part.etag.len(), ETAG_BYTES_MAX)?;
        }
        Ok(())
    }

    fn parts(&self) -> usize {
        self.parts.len()
    }
}

impl Checked for Prune {
    fn check(&self) -> Checks {
        most("bytes of a row's key", self.after.len(), ROW_KEY_BYTES_MAX)
    }
}

impl Checked for Sweep {
    fn check(&self) -> Checks {
        most("bytes of a row's key", self.after.len(), ROW_KEY_BYTES_MAX)
    }
}

impl Checked for ListGarbage {
    fn check(&self) -> Checks {
        most("bytes of a name", self.after.len(), GARBAGE_BYTES)
    }
}

impl Checked for Forget {
    fn check(&self) -> Checks {
        most("names", self.names.len(), ROWS_MAX)?;
        most("signposts", self.signposts.len(), SIGNPOSTS_MAX)?;
        let is_garbage =
            |name: &Bytes| name.len() == GARBAGE_BYTES && Kind::of(name) == Some(Kind::Garbage);
        ensure(self.names.iter().all(is_garbage), "a name is as the list of garbage told it")
    }

    fn parts(&self) -> usize {
        self.names.len()
    }
}

impl Checked for OfferKeys {
    fn check(&self) -> Checks {
        key(&self.at)
    }
}

impl Checked for ExportRows {
    fn check(&self) -> Checks {
        part_of_key(&self.from)?;
        most("bytes of a row's key", self.after.len(), ROW_KEY_BYTES_MAX)
    }
}

impl Checked for OfferUnthrottled {
    fn check(&self) -> Checks {
        self.offer.check()
    }
}

fn seen_notes(notes: &[SeenNote], notes_max: usize) -> Checks {
    most("notes", notes.len(), notes_max)?;
    let row = |note: &SeenNote| most("bytes of a row's key", note.row.len(), ROW_KEY_BYTES_MAX);
    notes.iter().try_for_each(row)
}

impl Checked for ClearBacklog {
    fn check(&self) -> Checks {
        seen_notes(&self.clear.notes, BACKLOG_MAX)
    }

    fn parts(&self) -> usize {
        self.clear.parts()
    }
}

impl Checked for ClearNotes {
    fn check(&self) -> Checks {
        seen_notes(&self.notes, NOTES_MAX)
    }

    fn parts(&self) -> usize {
        self.notes.len()
    }
}

impl Checked for FillRange {
    fn check(&self) -> Checks {
        key(&self.at)
    }
}

impl Checked for ImportRows {
    fn check(&self) -> Checks {
        changes(&self.rows)
    }

    fn parts(&self) -> usize {
        self.rows.len()
    }
}

impl Checked for OpenRange {
    fn check(&self) -> Checks {
        changes(&self.rows)?;
        moved(&self.moved)
    }

    fn parts(&self) -> usize {
        self.rows.len()
    }
}
