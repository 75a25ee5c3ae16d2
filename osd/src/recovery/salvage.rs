//! The last resort for an unfound object: a copy that has it, with unacknowledged writes on top.
//!
//! Writes are applied in place. A member whose writes turn out to be divergent therefore no longer
//! has the acknowledged version, and another copy replaces its own. If all others are damaged, its
//! copy is all that is left. It is exactly what those requests make of the lost version, so they
//! can still take effect.
//!
//! ```text
//!   note   the member stores the discarded entries in an xattr of its copy
//!   ask    the primary finds no source, and asks the copies that miss the object for their notes
//!   adopt  it logs a revert to the discarded version, and the answers to its requests
//!   pull   recovery takes that copy under the new version, and sends it to all members
//! ```
//!
//! The primary adopts by itself only while all those requests are waiting, because that is the
//! same as executing them. Otherwise the write of a fenced client could take effect, so it takes an
//! administrator's command.

use super::revert::Outlook;
use crate::log::{Entry, Missing, decode_version};
use crate::objects::stored::usable_version;
use crate::objects::stripes;
use crate::pg::state::recovery::{NOTE_ATTR, Offer, PATIENCE};
use crate::pg::{Pg, PgContext};
use bytes::Bytes;
use nacre_extension::{Extension, SalvageOffer, SalvageQuery, carrier};
use nacre_store::{ObjectStore, StoreError};
use nacre_types::{ClientId, EVersion, Feature, ObjectId, OsdId, reached};
use nacre_wire::messages::{LogKind, LogLevel};
use nacre_wire::op::{Extent, XATTR_BYTES_MAX};
use nacre_wire::transaction::Pair;
use nacre_wire::{ObjectName, Transaction};
use prost::Message as _;
use std::collections::BTreeMap;

/// The objects that are asked for again in one tick.
const QUERIES_MAX: usize = 64;

fn stored_note(store: &dyn ObjectStore, object: &ObjectId) -> SalvageOffer {
    let raw: Option<Bytes> = store.attr(object, NOTE_ATTR).ok().flatten();
    raw.and_then(|raw| SalvageOffer::decode(raw).ok()).unwrap_or_default()
}

/// The shards that a discarded write has uploaded are garbage, and may be deleted already. Any other
/// write takes the blocks that it touches out of their stripes, unless it covers them only in part.
fn may_have_added_stripes(store: &dyn ObjectStore, head: &ObjectId, writes: &[&Entry]) -> bool {
    let Ok(map) = stripes::load(store, head) else { return true };
    let is_coded = |extent: &Extent| {
        map.touching(extent.offset, extent.offset.saturating_add(extent.length)).next().is_some()
    };
    !map.stripes.is_empty() && writes.iter().any(|it| it.whole || it.extents.iter().any(is_coded))
}

impl Pg {
    /// Notes on each copy which discarded writes it holds. `divergent` has the newest entry first.
    pub(crate) fn note_discarded(
        &mut self,
        ctx: &mut PgContext<'_>,
        t: &mut Transaction,
        divergent: &[Entry],
    ) {
        if !ctx.map.level().has(Feature::Salvage) {
            return;
        }
        let mut families: BTreeMap<ObjectId, Vec<&Entry>> = BTreeMap::new();
        for entry in divergent.iter().rev().filter(|entry| !entry.is_error()) {
            families.entry(entry.object.head()).or_default().push(entry);
        }

        for (head, entries) in families {
            // Other changes leave a head that names clones or stripes which are removed now.
            let is_client_write = |entry: &&Entry| {
                (entry.kind, &entry.object) == (LogKind::Modify, &head)
                    && !entry.makes_anew()
                    && entry.request.client != ClientId::default()
            };
            let newest: Option<EVersion> = entries.last().map(|entry| entry.version);
            if !entries.iter().all(is_client_write)
                || !self.missing.contains(&head)
                || usable_version(ctx.store, &head).ok() != newest
                || may_have_added_stripes(ctx.store, &head, &entries)
            {
                continue;
            }

            let entries = entries.into_iter().map(Entry::encode).collect();
            let value: Bytes =
                SalvageOffer { entries, ..Default::default() }.encode_to_vec().into();
            if value.len() <= XATTR_BYTES_MAX {
                t.set_attrs(&head, vec![Pair { key: NOTE_ATTR.into(), value }]);
            }
        }
    }

    /// Whether this copy holds discarded writes up to that version.
    pub(super) fn has_discarded(ctx: &PgContext<'_>, object: &ObjectId, version: EVersion) -> bool {
        let note: SalvageOffer = stored_note(ctx.store, object);
        note.entries.last().is_some_and(|entry| decode_version(entry.version) == version)
    }

    /// The peers that may have a note on the object, and have not replied.
    fn yet_to_offer(&self, ctx: &PgContext<'_>, object: &ObjectId) -> Vec<OsdId> {
        if !ctx.map.level().has(Feature::Salvage) || !object.snap.is_head() {
            return Vec::new();
        }
        let salvage = self.recovery.tried.get(object).map(|tried| &tried.salvage);
        let is_due =
            |osd: OsdId| ctx.map.is_up(osd) && salvage.is_none_or(|it| !it.replied.contains(&osd));
        let has_no_version = |missing: Missing| missing.have == EVersion::ZERO;
        let peers = self.peers.iter().filter(|&(&osd, peer)| {
            is_due(osd) && peer.missing.get(object).is_some_and(has_no_version)
        });
        peers.map(|(&osd, _)| osd).collect()
    }

    /// Looks for notes on an unfound object, here and at the peers.
    pub(super) fn ask_for_offers(&mut self, ctx: &mut PgContext<'_>, object: &ObjectId) {
        let salvage = &mut self.recovery.tried.entry(object.clone()).or_default().salvage;
        salvage.first_asked.get_or_insert(ctx.now);
        if !salvage.replied.contains(&self.me) {
            self.take_offer(self.me, object, &stored_note(ctx.store, object));
        }

        for osd in self.yet_to_offer(ctx, object) {
            let (interval, object) = (self.interval().0, ObjectName::from(object));
            self.send_salvage(ctx, osd, SalvageQuery { interval, object });
        }
    }

    fn send_salvage(&self, ctx: &mut PgContext<'_>, to: OsdId, message: impl Into<Extension>) {
        if let Ok(packet) = carrier::packet(ctx.epoch(), message, ctx.map.level()) {
            self.send_packet(ctx, to, packet.on(self.id));
        }
    }

    pub(crate) fn on_salvage_query(
        &mut self,
        ctx: &mut PgContext<'_>,
        from: OsdId,
        SalvageQuery { interval, object }: SalvageQuery,
    ) {
        if interval != self.interval().0 || self.members.primary() != Some(from) {
            return;
        }
        let Some(missed) = object.decode().ok().filter(|it| self.missing.contains(it)) else {
            return self.send_salvage(
                ctx,
                from,
                SalvageOffer { interval, object, entries: vec![] },
            );
        };
        let note: SalvageOffer = stored_note(ctx.store, &missed);
        self.send_salvage(ctx, from, SalvageOffer { interval, object, ..note });
    }

    pub(crate) fn on_salvage_offer(
        &mut self,
        ctx: &mut PgContext<'_>,
        from: OsdId,
        offer: &SalvageOffer,
    ) {
        let Ok(object) = offer.object.decode() else { return };
        if offer.interval != self.interval().0
            || !self.recovery.unfound.contains(&object)
            || !self.yet_to_offer(ctx, &object).contains(&from)
        {
            return;
        }
        self.take_offer(from, &object, offer);
        self.adopt_if_awaited(ctx, &object);
        self.kick(ctx);
    }

    /// Keeps the first offer that continues the lost version, or that an earlier primary has adopted.
    fn take_offer(&mut self, holder: OsdId, object: &ObjectId, note: &SalvageOffer) {
        let (Some(missing), Some(tried)) =
            (self.missing.get(object), self.recovery.tried.get_mut(object))
        else {
            return;
        };
        tried.salvage.replied.insert(holder);

        let entries: Result<Vec<Entry>, _> = note.entries.iter().map(Entry::decode).collect();
        let writes: Vec<Entry> = entries.unwrap_or_default();
        let (Some(oldest), Some(newest)) = (writes.first(), writes.last()) else { return };
        let version: EVersion = newest.version;
        if (oldest.prior_version == missing.need || version == missing.reverts_to)
            && writes.iter().all(|entry| entry.object == *object)
        {
            tried.salvage.offer.get_or_insert(Offer { holder, version, writes });
        }
    }

    fn offer(&self, object: &ObjectId) -> Option<&Offer> {
        self.recovery.tried.get(object)?.salvage.offer.as_ref()
    }

    /// The offer that could replace the version that the object needs.
    fn open_offer(&self, object: &ObjectId) -> Option<&Offer> {
        let need: EVersion = self.missing.get(object)?.need;
        self.offer(object).filter(|offer| offer.writes[0].prior_version == need)
    }

    /// Whether that OSD's copy was adopted, and is the one to recover.
    pub(super) fn has_adopted_copy(&self, osd: OsdId, object: &ObjectId) -> bool {
        let adopted: Option<EVersion> = self.missing.get(object).map(|it| it.reverts_to);
        self.offer(object).is_some_and(|it| (it.holder, Some(it.version)) == (osd, adopted))
    }

    /// Whether requests should wait instead of failing, because the object may yet be salvaged.
    pub(super) fn awaits_salvage(&self, ctx: &PgContext<'_>, object: &ObjectId) -> bool {
        let asked = self.recovery.tried.get(object).and_then(|tried| tried.salvage.first_asked);
        let is_waiting = |write: &Entry| self.pipeline.id_of(write.request).is_some();

        asked.is_some_and(|at| ctx.now.since(at) < PATIENCE)
            && !self.yet_to_offer(ctx, object).is_empty()
            || self.open_offer(object).is_some_and(|offer| offer.writes.iter().any(is_waiting))
    }

    /// What an administrator's revert would adopt. It undoes nothing.
    pub(super) fn salvage_outlook(&self, object: &ObjectId) -> Option<Outlook> {
        let offer: &Offer = self.open_offer(object)?;
        let adopted: Vec<Entry> = offer.writes.clone();
        Some(Outlook { to: offer.version, harmless: true, clones: vec![], adopted: Some(adopted) })
    }

    /// Whether an OSD that is down, or whose disk fails, may still have the lost version. That is the
    /// better one, because nobody has read the offered copy yet, and it may be damaged too.
    pub(super) fn may_get_lost_version(&self, ctx: &PgContext<'_>, object: &ObjectId) -> bool {
        let copies = self.peers.values().map(|peer| &peer.missing).chain([&self.missing]);
        copies.filter_map(|set| set.get(object)).any(|it| it.unread) || !self.absent(ctx).is_empty()
    }

    fn adopt_if_awaited(&mut self, ctx: &mut PgContext<'_>, object: &ObjectId) {
        let Some(outlook) = self.salvage_outlook(object) else { return };

        if self.may_get_lost_version(ctx, object) || self.gate(ctx, true).is_err() {
            return;
        }
        for write in outlook.adopted.iter().flatten() {
            let Some(id) = self.pipeline.id_of(write.request) else { return };
            if self.may_run(ctx, id).is_err() || self.log.find_request(write.request).is_some() {
                return;
            }
        }

        reached("recovery: a copy with discarded writes is adopted");
        let text: String = format!(
            "PG {}: {object} is recovered from its last good copy, which has the waiting writes already",
            self.id
        );
        ctx.log(LogLevel::Warning, text);
        let done: Result<(), StoreError> = self.revert(ctx, object, outlook);
        if let Err(error) = done {
            self.recovery_store_failed(ctx, &error);
        }
        self.kick(ctx);
    }

    /// Repeats the queries that have no reply, and adopts the copies whose requests have all come.
    pub(super) fn salvage_tick(&mut self, ctx: &mut PgContext<'_>) {
        let unfound = || self.recovery.unfound.iter();
        let silent = unfound().filter(|object| !self.yet_to_offer(ctx, object).is_empty());
        let silent: Vec<ObjectId> = silent.take(QUERIES_MAX).cloned().collect();
        let offered: Vec<ObjectId> =
            unfound().filter(|object| self.open_offer(object).is_some()).cloned().collect();

        silent.iter().for_each(|object| self.ask_for_offers(ctx, object));
        offered.iter().for_each(|object| self.adopt_if_awaited(ctx, object));
    }
}
