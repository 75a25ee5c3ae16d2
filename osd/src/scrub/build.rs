//! Describing the objects of a chunk: at every member, the primary included.

use crate::backfill::families;
use crate::log::decode_version;
use crate::objects::series;
use crate::objects::stored::stored_version;
use crate::pg::state::scrub::{Builder, Current};
use crate::pg::{Pg, PgContext};
use crate::token::{PgPurpose, PgRows, Purpose};
use bytes::Bytes;
use nacre_extension::SecondPass;
use nacre_store::{OSD_META, ObjectStore, StoreError};
use nacre_types::{BLOCK_U64, ObjectId, OsdId, PgId, RangeSet, checksum, fnv1a64};
use nacre_wire::messages::{LogLevel, ScrubMap, ScrubObject, ScrubRequest};
use nacre_wire::{Data, ObjectName, Transaction};
use std::collections::VecDeque;
use std::ops::Range;

/// Data read at once: whole blocks.
const READ_BYTES: u64 = 1 << 20;
/// The digest of an object's data takes the checksums of so many blocks at a time.
const DIGEST_BLOCKS: usize = 128;
const OMAP_PAGE: usize = 1000;
/// The most objects whose description a copy keeps for a second pass.
const DESCRIBED_MAX: usize = 4096;

/// What the index of series says of an object is looked at, too: nobody else would notice.
fn mend_index(ctx: &mut PgContext<'_>, object: &ObjectId) {
    if !object.snap.is_head() {
        return;
    }
    let mut t = Transaction::new(OSD_META);
    // What cannot be read is found in the next step.
    if series::mend(ctx.store, &mut t, object).unwrap_or(false) {
        ctx.submit_unwatched(t);
        ctx.log(LogLevel::Error, format!("{} for {object}", series::CORRECTED));
    }
}

/// Has the OSD defragment the PG, if this object is fragmented.
fn nominate(ctx: &mut PgContext<'_>, pg: PgId, object: &ObjectId) {
    if ctx.defragments_unasked()
        && object.snap.is_head()
        && matches!(ctx.store.find_scattered(object, 0, None), Ok(Some(_)))
    {
        ctx.shared.fragmented.insert(pg);
    }
}

impl Pg {
    pub(crate) fn on_scrub_request(
        &mut self,
        ctx: &mut PgContext<'_>,
        from: OsdId,
        request: &ScrubRequest,
        second: Option<SecondPass>,
    ) {
        let scrub = &mut self.scrub;
        if scrub
            .builder
            .as_ref()
            .is_some_and(|builder| builder.to == from && builder.request == *request)
        {
            return;
        }

        // A repeated request has crossed the reply, or the reply was lost.
        if let Some((_, objects)) = scrub.described.as_ref().filter(|it| it.0 == *request) {
            let objects = objects.clone();
            return self.send_scrub_map(ctx, from, request, objects);
        }

        let is_first = |(asked, _): &(ScrubRequest, _)| {
            second.is_some_and(|second| second.first == asked.scrub) && asked.after == request.after
        };
        let earlier = scrub.described.take().filter(is_first).unwrap_or_default().1;
        scrub.builder = Some(Builder {
            to: from,
            request: request.clone(),
            at_version: decode_version(request.at_version),
            left: None,
            current: None,
            previous: None,
            done: Vec::new(),
            earlier,
            fetching: Default::default(),
            omap: (0, None),
        });
        self.scrub_retry(ctx);
    }

    /// Goes on where a request waits for writes to arrive.
    pub(crate) fn scrub_retry(&mut self, ctx: &mut PgContext<'_>) {
        let Some(builder) = &self.scrub.builder else { return };
        if builder.left.is_some() || self.log.head() < builder.at_version {
            return;
        }
        let (after, end) = (builder.request.after.clone(), builder.request.end.clone());
        let keys = self.key_range(ctx);
        if !self.scrub_has_rows(ctx, |store| {
            drop(families(store, &keys, &after, &end, usize::MAX >> 1))
        }) {
            return;
        }
        let listed = self.list_families(ctx, &after, &end, usize::MAX >> 1);
        match listed {
            Ok((objects, _)) => {
                if let Some(builder) = &mut self.scrub.builder {
                    // The newest first, because the rewriter stores a block with its newest user.
                    builder.left = Some(objects.into_iter().rev().collect());
                }
                self.build(ctx);
            }
            Err(error) => self.recovery_store_failed(ctx, &error),
        }
    }

    fn scrub_has_rows(
        &mut self,
        ctx: &mut PgContext<'_>,
        work: impl FnMut(&dyn ObjectStore),
    ) -> bool {
        let purpose = Purpose::Rows(self.id, PgRows::Scrub);
        self.scrub.builder.as_mut().is_some_and(|it| ctx.has_rows(&mut it.fetching, purpose, work))
    }

    pub(crate) fn scrub_on_rows(&mut self, ctx: &mut PgContext<'_>) {
        let Some(builder) = &mut self.scrub.builder else { return };
        if builder.fetching.end() {
            if builder.left.is_some() {
                self.build(ctx)
            } else {
                self.scrub_retry(ctx)
            }
            self.recovery_advance(ctx);
        }
    }

    fn build(&mut self, ctx: &mut PgContext<'_>) {
        loop {
            let Some(builder) = &mut self.scrub.builder else { return };
            if let Some(Current { object, reading, record, .. }) = &builder.current {
                // The rows may have left the cache during the last read.
                let rest = reading.last().map(|last| last.end..record.size);
                let (object, rest) = (object.clone(), rest.filter(|rest| !rest.is_empty()));
                if rest.is_some_and(|rest| {
                    !self.scrub_has_rows(ctx, |store| store.rehearse_read(&object, rest.clone()))
                }) {
                    return;
                }
                self.read_on(ctx);
                if self.scrub.builder.as_ref().is_some_and(|builder| builder.current.is_some()) {
                    return;
                }
                continue;
            }
            let Some(object) = builder.left.as_ref().and_then(VecDeque::front).cloned() else {
                break;
            };
            let (deep, after) = (builder.request.deep, builder.omap.1.clone());
            let previous = builder.previous.as_ref().map(|it| it.object.clone());
            let previous = previous.filter(|previous| previous.hash == object.hash);
            if !self.scrub_has_rows(ctx, |store| {
                rehearse(store, &object, deep, after.as_deref());
                previous.iter().for_each(|previous| store.rehearse_read(previous, 0..u64::MAX));
            }) {
                return;
            }

            // An omap may have millions of keys, so each page has a rehearsal of its own.
            let builder = self.scrub.builder.as_mut().expect("looked at above");
            let has_more =
                if deep { digest_page(ctx.store, &object, &mut builder.omap) } else { Ok(false) };
            if has_more == Ok(true) {
                continue;
            }
            let (omap_digest, _) = std::mem::take(&mut builder.omap);
            builder.left.as_mut().and_then(VecDeque::pop_front);

            mend_index(ctx, &object);
            if deep {
                nominate(ctx, self.id, &object);
            }
            let described =
                has_more.and_then(|_| describe(ctx.store, &object, deep.then_some(omap_digest)));
            match described {
                Ok(record) if deep && record.size > 0 => match unchanged(&builder.earlier, &record)
                {
                    Some(known) => builder.done.push(known.clone()),
                    None => {
                        let previous = builder.previous.take();
                        builder.current = Some(begin(ctx.store, object, record, previous));
                    }
                },
                Ok(record) => {
                    builder.done.push(ScrubObject { data_crc: deep.then_some(0), ..record })
                }
                Err(
                    StoreError::Corrupt(_)
                    | StoreError::Checksum { .. }
                    | StoreError::NotFound { .. },
                ) => {
                    let object = Some(ObjectName::from(&object));
                    builder.done.push(ScrubObject {
                        object,
                        read_error: true,
                        ..ScrubObject::default()
                    });
                }
                Err(error) => return self.recovery_store_failed(ctx, &error),
            }
        }
        let Some(builder) = self.scrub.builder.take() else { return };
        // The last chunk's description stays in memory until the next scrub.
        if builder.request.deep && builder.done.len() <= DESCRIBED_MAX {
            self.scrub.described = Some((builder.request.clone(), builder.done.clone()));
        }
        self.send_scrub_map(ctx, builder.to, &builder.request, builder.done);
    }

    fn send_scrub_map(
        &mut self,
        ctx: &mut PgContext<'_>,
        to: OsdId,
        request: &ScrubRequest,
        objects: Vec<ScrubObject>,
    ) {
        let (interval, scrub, end) = (request.interval, request.scrub, request.end.clone());
        let map = ScrubMap { interval, scrub, objects, end };
        if to == self.me { self.on_scrub_map(ctx, to, &map) } else { self.send(ctx, to, map) }
    }

    /// Reads the next piece of the current object that is not verified, or takes it as done.
    fn read_on(&mut self, ctx: &mut PgContext<'_>) {
        let interval = self.interval();
        let token = self.transfers.next_number();
        let Some(builder) = &mut self.scrub.builder else { return };
        let Some(current) = &mut builder.current else { return };
        let mut pieces = next_pieces(current);
        if pieces.is_empty() {
            builder
                .done
                .push(ScrubObject { data_crc: Some(digest(current)), ..current.record.clone() });
            builder.previous = builder.current.take();
            return;
        }

        let purpose = Purpose::Pg { pg: self.id, interval, what: PgPurpose::Scrub(token) };
        let taken =
            ctx.store.read_in_background(ctx.tokens.issue(purpose), &current.object, &pieces);
        pieces.truncate(taken);
        (current.token, current.reading) = (token, pieces);
    }

    pub(crate) fn scrub_on_committed(&mut self, _ctx: &mut PgContext<'_>, _token: u64) {}

    pub(crate) fn scrub_on_read(
        &mut self,
        ctx: &mut PgContext<'_>,
        token: u64,
        result: Result<Data, StoreError>,
    ) {
        let Some(current) =
            self.scrub.builder.as_mut().and_then(|builder| builder.current.as_mut())
        else {
            return;
        };
        if current.token != token {
            return;
        }
        match result {
            Ok(data) => {
                // The bytes were verified against these, so they stand for the data.
                let mut crcs = data.crcs.into_iter();
                for piece in &current.reading {
                    current.crcs[blocks(piece.clone())]
                        .fill_with(|| crcs.next().expect("each block has a checksum"));
                    current.verified.insert(piece.start, piece.end);
                }
            }
            Err(error) => {
                let block = match error {
                    StoreError::Checksum { block, .. } => block,
                    _ => current.reading[0].start / BLOCK_U64,
                };
                current.record.read_error = true;
                current.record.bad_blocks.push(block);
            }
        }
        self.build(ctx);
        self.recovery_advance(ctx);
    }
}

/// The first pass's description of an object, if it was readable and differs in nothing but its data's
/// checksum, which `record` lacks. Every write changes the version.
fn unchanged<'e>(earlier: &'e [ScrubObject], record: &ScrubObject) -> Option<&'e ScrubObject> {
    let known = earlier.iter().find(|known| known.object == record.object)?;
    (*known == ScrubObject { data_crc: known.data_crc, ..record.clone() }).then_some(known)
}

/// Begins with an object's data. Blocks that it shares with the object before were just verified.
/// An object's clones lie next to each other, so a block is read once for all its snapshots.
fn begin(
    store: &dyn ObjectStore,
    object: ObjectId,
    record: ScrubObject,
    previous: Option<Current>,
) -> Current {
    let (mut crcs, mut verified) = (vec![0; blocks(0..record.size).end], RangeSet::new());
    // In a first pass, it may have been written since it was read.
    let is_usable = |previous: &Current| {
        let version = || stored_version(store, &previous.object).map(crate::log::encode_version);
        previous.object.hash == object.hash && version() == Ok(previous.record.version)
    };
    if let Some(previous) = previous.filter(is_usable) {
        // If a map does not decode, nothing is shared, and the read reports the damage.
        let mut shared = store.shared_ranges(&previous.object, &object).unwrap_or_default();
        shared.remove(record.size, u64::MAX);
        for (start, end) in shared.iter() {
            // What could not be read is read again, so that each object with the damage is named.
            if previous.verified.contains(start, end) {
                crcs[blocks(start..end)].copy_from_slice(&previous.crcs[blocks(start..end)]);
                verified.insert(start, end);
            }
        }
    }
    Current { object, record, token: 0, reading: Vec::new(), crcs, verified }
}

/// The first ranges after the last read that are not verified. A clone's own blocks may be far apart in
/// the object, and still one run on the disk.
fn next_pieces(current: &Current) -> Vec<Range<u64>> {
    let mut start = current.reading.last().map_or(0, |last| last.end);
    let (mut pieces, mut room) = (Vec::new(), READ_BYTES);
    while room > 0 && start < current.record.size {
        let (first, after) = current.verified.next_from(start).unwrap_or((u64::MAX, u64::MAX));
        let end = first.min(start + room).min(current.record.size);
        if start < end {
            pieces.push(start..end);
            room -= end - start;
        }
        start = if end == first { after } else { end };
    }
    pieces
}

/// The checksum of all data. Members of every release must compute the same.
fn digest(current: &Current) -> u32 {
    current.crcs.chunks(DIGEST_BLOCKS).fold(0, |digest: u32, crcs| {
        let numbers = [digest].into_iter().chain(crcs.iter().copied());
        checksum::crc32(&numbers.flat_map(u32::to_le_bytes).collect::<Vec<u8>>())
    })
}

fn blocks(bytes: Range<u64>) -> Range<usize> {
    (bytes.start / BLOCK_U64) as usize..bytes.end.div_ceil(BLOCK_U64) as usize
}

/// All but the data.
fn describe(
    store: &dyn ObjectStore,
    object: &ObjectId,
    omap_digest: Option<u64>,
) -> Result<ScrubObject, StoreError> {
    let size = store.stat(object)?.map_or(0, |stat| stat.size);
    let mut attrs = Vec::new();
    for (key, value) in store.attrs(object)? {
        put(&mut attrs, &key);
        put(&mut attrs, &value);
    }
    Ok(ScrubObject {
        object: Some(ObjectName::from(object)),
        size,
        attrs_digest: fnv1a64(&attrs),
        omap_digest,
        version: crate::log::encode_version(stored_version(store, object)?),
        ..ScrubObject::default()
    })
}

/// Reads the rows that the next step for an object would.
fn rehearse(store: &dyn ObjectStore, object: &ObjectId, deep: bool, after: Option<&[u8]>) {
    let _ = store.stat(object);
    if object.snap.is_head() {
        let _ = series::mend(store, &mut Transaction::new(OSD_META), object);
    }
    if deep {
        let _ = store.omap_list(object, after, b"", OMAP_PAGE);
        store.rehearse_read(object, 0..u64::MAX);
    }
}

/// Adds the next page of an omap to its digest. Returns whether there is another.
fn digest_page(
    store: &dyn ObjectStore,
    object: &ObjectId,
    (digest, after): &mut (u64, Option<Bytes>),
) -> Result<bool, StoreError> {
    let (pairs, more) = store.omap_list(object, after.as_deref(), b"", OMAP_PAGE)?;
    for (key, value) in &pairs {
        let mut bytes = digest.to_le_bytes().to_vec();
        put(&mut bytes, key);
        put(&mut bytes, value);
        *digest = fnv1a64(&bytes);
    }
    *after = pairs.last().map(|(key, _)| key.clone());
    Ok(more && after.is_some())
}

fn put(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
    out.extend_from_slice(bytes);
}
