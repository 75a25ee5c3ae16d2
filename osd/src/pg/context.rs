//! What a PG sees of the world during one step, and how it acts on it: time, the map, the store,
//! the outbox.

use super::shared::{Admission, OsdShared, ShardPacket, Task};
use crate::stages::StageLog;
use crate::token::{PgPurpose, Purpose, Tokens};
use crate::{OsdConfig, OsdEffect};
use nacre_erasure::messages::{Body, ShardMessage};
use nacre_maps::{AuthMap, OsdMap};
use nacre_store::ObjectStore;
use nacre_types::{EVersion, Epoch, Instant, OsdId, Outbox, PgId, PoolId, Rng};
use nacre_wire::messages::{LogLevel, PgInterval};
use nacre_wire::stages::ReplicaTimes;
use nacre_wire::{Address, Message, Packet, Transaction};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Passed down to everything a PG does.
pub struct PgContext<'a> {
    pub now: Instant,
    pub wall_ms: u64,
    /// Epoch in which this OSD's store was first up.
    pub store_since: Epoch,
    pub map: Arc<OsdMap>,
    /// `None` until a monitor has told it.
    pub auth: Option<&'a AuthMap>,
    /// Pools that are gone by a monitor's own word.
    pub pools_gone: &'a BTreeSet<PoolId>,
    pub config: &'a OsdConfig,
    pub store: &'a mut dyn ObjectStore,
    pub tokens: &'a mut Tokens,
    pub rng: &'a mut Rng,
    pub out: &'a mut Outbox<OsdEffect>,
    /// OSD-wide state of recovery, backfill and scrub: reservations, throttles.
    pub shared: &'a mut OsdShared,
    pub requests: &'a mut Requests,
    pub(crate) stages: &'a mut StageLog,
}

/// What PGs ask of their OSD, gathered during a step.
#[derive(Debug, Default)]
pub struct Requests {
    /// Lowest `up_thru` that would let every waiting PG activate.
    pub up_thru: Option<Epoch>,
    pub up_thru_sent: Option<Epoch>,
    /// Acting sets wanted of the monitors; empty to take one back. Kept until the map agrees.
    pub pg_temp: BTreeMap<PgId, Vec<OsdId>>,
    /// Some of `pg_temp` has not been sent yet.
    pub pg_temp_changed: bool,
    /// PGs whose state is worth telling the monitors now.
    pub report: BTreeSet<PgId>,
    /// PGs with work left that should get a turn after this step (`Pg::settle`).
    pub kick: BTreeSet<PgId>,
    /// Pools that the map lacks without a monitor's own word for it: their PGs wait for that.
    pub doubtful: BTreeSet<PoolId>,
    /// PGs that have removed themselves.
    pub removed: BTreeSet<PgId>,
    /// What this step has made durable of PGs that others lead: they are told when it ends.
    pub acks: BTreeMap<(OsdId, PgId), (Epoch, EVersion)>,
    /// Leases to be asked for, and promised, when it ends; promises with the primary's time.
    pub leases: BTreeMap<OsdId, Vec<PgInterval>>,
    pub promises: BTreeMap<(OsdId, u64), Vec<PgInterval>>,
    /// What it spent on those writes that are measured.
    pub times: Vec<(OsdId, PgId, ReplicaTimes)>,
    /// The store failed to answer: the OSD must stop.
    pub fatal: Option<String>,
}

impl Requests {
    /// Wants `acting` for a PG, or (empty) its up set.
    pub fn want_acting(&mut self, pg: PgId, acting: Vec<OsdId>) {
        if self.pg_temp.get(&pg) != Some(&acting) {
            self.pg_temp.insert(pg, acting);
            self.pg_temp_changed = true;
        }
    }
}

impl PgContext<'_> {
    /// The OSD that the PG is on.
    pub fn me(&self) -> OsdId {
        self.config.id
    }

    /// The epoch of the map that the PG sees in this step.
    pub fn epoch(&self) -> Epoch {
        self.map.epoch()
    }

    /// The maps by which rights are judged now.
    pub(crate) fn rights_as_of(&self) -> (Epoch, Epoch) {
        (self.auth.map_or(Epoch::ZERO, |auth| auth.epoch), self.epoch())
    }

    /// Submits a transaction of a PG; its commit comes back as `Pg::on_committed(what)`.
    pub fn submit(&mut self, pg: PgId, interval: Epoch, what: PgPurpose, transaction: Transaction) {
        assert_eq!(transaction.pg(), pg, "a PG changes only itself");
        let token = self.tokens.issue(Purpose::Pg { pg, interval, what });
        self.store.submit(token, transaction);
    }

    /// Submits a transaction whose commit nobody waits for.
    pub fn submit_unwatched(&mut self, transaction: Transaction) {
        let token = self.tokens.issue(Purpose::Nothing);
        self.store.submit(token, transaction);
    }

    /// Starts a read; its end comes back as `Pg::on_read(what, ..)`.
    pub fn read(
        &mut self,
        pg: PgId,
        interval: Epoch,
        what: PgPurpose,
        object: &nacre_types::ObjectId,
        offset: u64,
        length: u64,
    ) {
        let token = self.tokens.issue(Purpose::Pg { pg, interval, what });
        self.store.read(token, object, offset, length);
    }

    /// A packet that carries the epoch of that map, and names no PG yet.
    pub fn packet(&self, message: impl Into<Message>) -> Packet {
        Packet::new(self.epoch(), message)
    }

    /// Sends to an OSD if it is up; else drops the packet, as a lossy network may.
    pub fn send_osd(&mut self, to: OsdId, packet: Packet) {
        if let Some(address) = self.map.address(to) {
            let to = Address::Osd { id: to, address: address.into() };
            self.out.push(OsdEffect::Send { to, packet });
        }
    }

    /// Like [`PgContext::send_osd`], for the data path: it builds the packet in its place.
    #[inline(always)]
    pub(crate) fn send_parts(
        &mut self,
        to: OsdId,
        pg: Option<PgId>,
        message: impl Into<Message>,
        data: nacre_wire::Data,
    ) {
        if let Some(address) = self.map.address(to) {
            let (to, epoch) = (Address::Osd { id: to, address: address.into() }, self.epoch());
            let packet = Packet::from_parts(epoch, pg, Default::default(), message, data);
            self.out.push(OsdEffect::Send { to, packet });
        }
    }

    /// Sends a message about a PG's shards, also to this OSD itself.
    pub(crate) fn send_shard_message(
        &mut self,
        to: OsdId,
        pg: PgId,
        call: u64,
        (body, data): (Body, nacre_wire::Data),
    ) {
        let epoch = self.epoch();
        let message = ShardMessage { call, body: Some(body) };
        if to == self.me() {
            self.shared.own_packets.push(ShardPacket {
                pg,
                epoch,
                message,
                data,
                limit_permille: None,
            })
        } else {
            self.send_osd(to, nacre_extension::packet(epoch, message).on(pg).with(data))
        }
    }

    /// The same for a shard with a limit of its own.
    pub(crate) fn send_bounded_put(
        &mut self,
        to: OsdId,
        pg: PgId,
        put: nacre_extension::BoundedPut,
        data: nacre_wire::Data,
    ) {
        let epoch = self.epoch();
        if to == self.me() {
            return self.shared.own_packets.push(ShardPacket::bounded(pg, epoch, put, data));
        }
        let packet = nacre_extension::carrier::packet(epoch, put, self.map.level());
        self.send_osd(to, packet.expect("only this level has such limits").on(pg).with(data));
    }

    /// How full an OSD is, as far as this one knows.
    pub(crate) fn used_permille(&self, osd: OsdId) -> u32 {
        match osd == self.me() {
            true => self.shared.fullness.own(self.store.usage()),
            false => self.shared.fullness.of(osd),
        }
    }

    /// Answers on the session a request came from.
    pub fn reply(&mut self, to: nacre_wire::SessionId, packet: Packet) {
        self.out.push(OsdEffect::Send { to: Address::Session(to), packet });
    }

    /// Has the driver write a line to the daemon's own log, not to the cluster log.
    pub fn log(&mut self, level: LogLevel, text: impl Into<String>) {
        self.out.push(OsdEffect::Log { level, text: text.into() });
    }

    /// Asks the OSD's budget for one unit of a PG's background work.
    pub(crate) fn admit(&mut self, pg: PgId, task: Task, is_urgent: bool) -> Admission {
        self.shared.budget.admit(self.now, self.wall_ms, (pg, task), is_urgent)
    }

    /// Whether what a deep scrub finds fragmented is rewritten.
    pub(crate) fn defragments_unasked(&self) -> bool {
        self.shared.auto_defragment.unwrap_or_else(|| self.map.device_class(self.me()) == "hdd")
    }

    /// Whether one of these OSDs is so full that work which frees its space must not wait.
    pub(crate) fn is_any_nearfull(&self, osds: &[OsdId]) -> bool {
        osds.iter().any(|&osd| self.used_permille(osd) >= self.map.ratios().nearfull_permille)
    }

    /// Whether this OSD takes no more backfill, which makes a copy here larger or does not.
    pub(crate) fn is_backfill_full(&self, grows: bool) -> bool {
        let ratios = self.map.ratios();
        // In either case there is to be room for the pieces of the objects under way.
        let nearly_all = u32::midpoint(ratios.full_permille, 1000);
        let limit = if grows { ratios.backfillfull_permille } else { nearly_all };
        let usage = self.store.usage();
        usage.total_bytes > 0 && self.shared.fullness.own(usage) >= limit
    }

    /// Whether so many bytes more would take what is left for writes that are under way. What was
    /// freed a moment ago is no room yet.
    pub(crate) fn lacks_room(&self, bytes: u64) -> bool {
        let usage = self.store.usage();
        let taken = usage.used_bytes.saturating_add(usage.freed_bytes);
        let nearly_all = u32::midpoint(self.map.ratios().full_permille, 1000);
        self.shared.fullness.index_permille >= nearly_all
            || (usage.total_bytes > 0 && taken.saturating_add(bytes) > usage.total_bytes)
    }

    /// Whether an OSD (`None`: this one) is so full that it should not lead a PG of which it misses
    /// something.
    pub(crate) fn is_too_full_to_lead(&self, osd: Option<OsdId>) -> bool {
        let used = osd.map_or_else(
            || self.shared.fullness.own(self.store.usage()),
            |osd| self.shared.fullness.of(osd),
        );
        used >= self.map.ratios().backfillfull_permille
    }
}
