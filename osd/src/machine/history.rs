//! An OSD's part in noticing stores that have gone back in time, its own or the monitors'.
//!
//! After writes it raises its mark, makes that durable, and reports it. A monitor that has a higher
//! mark proves that the store has gone back. In turn, the OSD keeps the newest anchor that it was
//! shown, by which the monitors see that they have. `nacre_history` has a diagram of both.
//!
//! ```text
//! confirmed --(a write)--> raised --(commit)--> durable, reported --(notice)--> confirmed
//! ```

use super::boot::{Birth, Phase};
use super::generation::Generation;
use super::rejoin::RejoinStage;
use super::{Core, Osd};
use crate::OsdEffect;
use crate::token::Purpose;
use bytes::Bytes;
use nacre_extension::attach;
use nacre_history::{Anchor, Mark, Notice, Report, Verdict};
use nacre_maps::Incremental;
use nacre_store::{OSD_META, ObjectStore, StoreError};
use nacre_types::{EntityName, Feature, Instant, OsdId, Outbox, fnv1a64, mutant, reached};
use nacre_wire::messages::{LogLevel, Maps};
use nacre_wire::{Packet, Transaction};
use prost::Message as _;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

const KEY: &[u8] = b"progress";
/// The record is written at most this often, and that much later for each OSD of the cluster.
const WRITE_PERIOD: Duration = Duration::from_millis(500);
/// The same while deletions of shards wait for a mark, and the disk is nearly full.
const HURRIED_WRITE_PERIOD: Duration = Duration::from_millis(50);
const PERIOD_PER_OSD: Duration = Duration::from_millis(5);

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Record {
    #[prost(uint64, tag = "1")]
    mark: u64,
    #[prost(message, optional, tag = "3")]
    pub anchor: Option<Anchor>,
    #[prost(uint64, tag = "4")]
    first_issue: u64,
    #[prost(message, optional, tag = "5")]
    pub generation: Option<Generation>,
}

type ReadCopy = Box<dyn Fn() -> Bytes + Send + Sync + UnwindSafe + RefUnwindSafe>;

#[derive(Default)]
pub(crate) struct History {
    pub(super) record: Record,
    /// The record as it was last given to the store.
    submitted: Record,
    /// Only this one is reported. After a crash, a higher one would look like a restore.
    durable_mark: u64,
    /// The monitors' mark. The own one waits for it, so that a restored store cannot catch up.
    confirmed_mark: Option<u64>,
    /// The highest known marks of the other OSDs.
    marks: BTreeMap<u32, Mark>,
    /// Data was written since the mark was last raised.
    pub has_written: bool,
    next_write: Instant,
    pub is_halted: bool,
    pub(super) rejoin: RejoinStage,
    pub(super) wants_offer: bool,
    pub(super) next_command: Instant,
    pub(super) read_copy: Option<ReadCopy>,
    /// A VM generation ID that has not been compared with the record yet.
    pub(super) new_generation: Option<Bytes>,
}

impl History {
    /// Whether a monitor has shown this OSD an anchor, which monitors do from level 3.
    pub(super) fn has_anchor(&self) -> bool {
        self.record.anchor.is_some()
    }

    fn note_mark(&mut self, osd: u32, mark: Mark) {
        let known = self.marks.entry(osd).or_insert(mark);
        if known.store != mark.store || known.number < mark.number {
            *known = mark;
        }
    }

    pub fn load(store: &impl ObjectStore) -> Result<History, StoreError> {
        let record = Record::decode(store.meta_get(OSD_META, KEY)?.unwrap_or_default())
            .map_err(|error| StoreError::Corrupt(format!("the progress record: {error}")))?;
        Ok(History {
            durable_mark: record.mark,
            submitted: record.clone(),
            record,
            ..History::default()
        })
    }
}

impl<S: ObjectStore> Core<S> {
    pub(super) fn report(&self) -> Report {
        let history = &self.history;
        let map = self.maps.current();
        let store = fnv1a64(self.config.uuid.as_bytes());
        let number = history.durable_mark;
        Report {
            anchor: history.record.anchor.clone(),
            osdmap_epoch: map.epoch().0,
            osdmap_hash: map.hash(),
            mark: Some(Mark {
                store,
                number,
                is_restored: number > 0 && self.birth.epoch.is_none(),
            }),
            first_issue: history.record.first_issue,
            your_mark: None,
        }
    }

    pub(super) fn with_report(&self, packet: Packet) -> Packet {
        if self.history.has_anchor() { attach(packet, &self.report()) } else { packet }
    }

    /// An OSD that was restored with its memory must learn that before it takes a peer's maps, or it
    /// would be a witness in the new intervals.
    pub(super) fn with_report_for(&self, peer: &EntityName, packet: Packet) -> Packet {
        let EntityName::Osd(osd) = peer else { return self.with_report(packet) };
        let mark = self.report().mark;
        let your_mark = self.history.marks.get(&osd.0).copied();
        attach(packet, &Report { mark, your_mark, ..Report::default() })
    }

    /// Submits the record, together with what `t` already has.
    pub(super) fn write_record(&mut self, mut t: Transaction) {
        self.store.require_level(Feature::RestoredStores.level());
        self.history.submitted = self.history.record.clone();
        t.meta_set(KEY, self.history.record.encode_to_vec());
        let token = self.tokens.issue(Purpose::Mark(self.history.record.mark));
        self.store.submit(token, t);
    }

    pub(super) fn mark_is_durable(&mut self, now: Instant, mark: u64) {
        assert!(mark <= self.history.record.mark, "a mark never falls while the OSD runs");
        if std::mem::replace(&mut self.history.durable_mark, mark) < mark {
            // Report it at once, with the statistics or the request to boot.
            self.timers.stats = now;
            self.timers.boot = now;
        }
    }

    /// Drops what an OSD takes only from a monitor, which has checked its history. Another history
    /// cannot write to its PGs without marking it down, so its own map stays clear of that.
    pub(super) fn restrict_peer_maps(&self, maps: &mut Maps) {
        if !self.history.has_anchor() {
            return;
        }

        let keeps_up = |bytes: &&Bytes| {
            let Ok(step) = Incremental::decode(bytes) else { return true };
            let own = step.osds.get(&self.config.id).filter(|_| step.epoch > self.maps.epoch());
            self.phase == Phase::Up && own.is_none_or(|own| own.as_ref().is_some_and(|own| own.up))
        };
        maps.osdmap = None;
        maps.incrementals.truncate(maps.incrementals.iter().take_while(keeps_up).count());
    }
}

impl<S: ObjectStore> Osd<S> {
    /// Adds to a command what a monitor needs to refuse it if it lacks this OSD's history.
    pub fn with_report(&self, packet: Packet) -> Packet {
        self.core.with_report(packet)
    }

    /// What [`Osd::with_report`] would add, for a file that outlasts the OSD.
    #[doc(hidden)]
    pub fn encoded_report(&self) -> Vec<u8> {
        let report = self.core.history.has_anchor().then(|| self.core.report());
        report.unwrap_or_default().encode_to_vec()
    }

    /// Sets how the OSD reads its copy of the monitors' state, if its history is to be kept.
    pub fn read_state_copy_with(
        &mut self,
        read: impl Fn() -> Bytes + Send + Sync + UnwindSafe + RefUnwindSafe + 'static,
    ) {
        self.core.history.read_copy = Some(Box::new(read));
    }

    /// Returns whether the maps that came with a monitor's notice are for this OSD.
    pub(super) fn on_notice(
        &mut self,
        now: Instant,
        notice: Notice,
        out: &mut Outbox<OsdEffect>,
    ) -> bool {
        let history = &mut self.core.history;
        history.wants_offer = notice.wants_offer;

        let verdict = notice.verdict();
        let rank = |anchor: &Option<Anchor>| anchor.as_ref().map(Anchor::rank).unwrap_or_default();
        let own @ (own_choices, _) = rank(&history.record.anchor);
        let theirs @ (their_choices, _) = rank(&notice.anchor);

        // Only a choice that is newer than this OSD's anchor can discard it. An older notice is from
        // before it rejoined.
        if verdict == Verdict::Discarded && their_choices > own_choices {
            self.discard_history(now, out);
            return false;
        }
        // A monitor that has missed a choice may be of the history that was given up.
        let has_missed_choice = their_choices < own_choices;
        if verdict != Verdict::Shared || history.rejoin.is_discarded() || has_missed_choice {
            return false;
        }

        if their_choices > own_choices {
            // The other history's monitors may have named epochs that this one lacks.
            self.core.maps.heard_of = self.core.maps.epoch();
        }
        // A lagging monitor must neither take back the newer anchor nor end a halt.
        if theirs >= own {
            history.record.anchor = notice.anchor;
            history.is_halted = notice.is_halted;
            self.core.shared.is_halted = notice.is_halted;
        }

        notice.marks.into_iter().for_each(|(osd, mark)| history.note_mark(osd, mark));
        self.core.history.confirmed_mark = self.check_mark(now, notice.mark, &"the monitors", out);
        true
    }

    pub(super) fn on_peer_report(
        &mut self,
        now: Instant,
        from: OsdId,
        report: &Report,
        out: &mut Outbox<OsdEffect>,
    ) {
        report.mark.into_iter().for_each(|mark| self.core.history.note_mark(from.0, mark));
        self.check_mark(now, report.your_mark, &from, out);
    }

    /// Takes the mark that a witness has of this OSD. Returns its number if it is of this store.
    fn check_mark(
        &mut self,
        now: Instant,
        mark: Option<Mark>,
        witness: &dyn Display,
        out: &mut Outbox<OsdEffect>,
    ) -> Option<u64> {
        let store = fnv1a64(self.core.config.uuid.as_bytes());
        let number = mark.filter(|mark| mark.store == store)?.number;

        // Witnesses learn only marks that were durable here, so a higher one proves lost writes.
        let record = &mut self.core.history.record;
        if number > record.mark && record.anchor.is_some() && !mutant!(RestoredOsdTrusted) {
            record.mark = number;
            self.has_gone_back(now, witness, out);
        }
        Some(number)
    }

    fn has_gone_back(&mut self, now: Instant, witness: &dyn Display, out: &mut Outbox<OsdEffect>) {
        let reason = format!(
            "this store lacks writes that are known to {witness}: it was restored, or its disk \
             ignores flushes"
        );
        self.rebuild(now, &reason, out);
    }

    /// From now on the store counts as new. Its copies stay, and are brought up to date.
    pub(super) fn rebuild(&mut self, now: Instant, reason: &str, out: &mut Outbox<OsdEffect>) {
        reached("osd: store has gone back in time");
        let text = format!("{reason}. It is rebuilt from other replicas");
        self.core.log(out, LogLevel::Warning, text);
        self.leave_intervals(now, out);
        self.become_new(Transaction::new(OSD_META));
    }

    /// Stops serving as this instance, so that the next boot begins new intervals.
    pub(super) fn leave_intervals(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        for id in self.pgs.keys().copied().collect::<Vec<_>>() {
            self.with_pg(now, out, id, |pg, ctx| pg.stand_down(ctx));
        }
        // A snapshot can be from before the first boot of an instance that the osdmap still shows
        // up. Under that number, the OSD would count as up since then, and vouch for what it lacks.
        if matches!(self.core.phase, Phase::Starting | Phase::Booting | Phase::Up) {
            // Each restore of one snapshot draws the same random number.
            let unique = self.core.history.record.mark ^ now.0;
            self.core.config.instance = self.core.rng.next_u64() ^ unique;
            self.core.phase = Phase::Starting;
            self.core.timers.subscribe = now;
        }
    }

    /// Gives the store a new birth, so that peering takes it as no witness of earlier intervals.
    pub(super) fn become_new(&mut self, mut t: Transaction) {
        let record = &mut self.core.history.record;
        // The lost store may have been one ahead of the monitors.
        record.mark = record.mark.saturating_add(2);
        self.core.shared.marks.own = record.mark;
        self.core.birth = Birth { epoch: None, is_durable: false };
        self.core.birth.write(&mut t);
        self.core.write_record(t);
    }

    /// Runs at the end of every step. Heartbeats make sure that there are enough of those.
    pub(super) fn keep_history(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        if !self.core.history.has_anchor() || self.core.phase == Phase::Stopped {
            return;
        }
        if let Some(peer) = self.core.shared.peer_ahead.take() {
            self.has_gone_back(now, &peer, out);
        }
        if self.core.history.new_generation.is_some() {
            self.follow_generation(now, out);
        }
        if now >= self.core.history.next_write {
            self.update_record(now, out);
        }
    }

    #[inline(never)]
    fn update_record(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        self.follow_choice(now, out);

        // Deletions of shards wait for a confirmed mark. It counts only once this OSD has the maps
        // that came with it, since those may say that it is no longer the primary.
        let Core { history, auth, config, maps, shared, store, .. } = &mut self.core;
        if maps.epoch() >= maps.heard_of {
            shared.marks.confirmed = history.confirmed_mark.unwrap_or(0);
        }

        // The mark stays at most one ahead of the monitors'. A restored store could otherwise count
        // up to their number before they have shown it that it is behind.
        history.has_written |= history.record.mark < shared.marks.wanted;
        if history.has_written && history.confirmed_mark == Some(history.record.mark) {
            history.has_written = false;
            history.record.mark = history.record.mark.saturating_add(1);
        }
        shared.marks.own = history.record.mark;

        if history.record != history.submitted {
            let issues = auth.as_ref().map(|auth| &auth.first_issues);
            let first = issues.and_then(|issues| issues.get(&EntityName::Osd(config.id)));
            history.record.first_issue = first.copied().unwrap_or(history.record.first_issue);
            let osds = maps.current().osds().count() as u32;
            let is_hurried = shared.marks.confirmed < shared.marks.wanted
                && shared.fullness.own(store.usage()) >= maps.current().ratios().nearfull_permille;
            let period = if is_hurried { HURRIED_WRITE_PERIOD } else { WRITE_PERIOD };
            history.next_write = now + period + PERIOD_PER_OSD * osds;
            self.core.write_record(Transaction::new(OSD_META));
        }
    }
}
