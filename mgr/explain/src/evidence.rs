//! What is known, and by whom it was said. An OSD's answer is kept as JSON; the views here read it
//! with the types of `nacre_admin`.

use nacre_admin::explain::{Boot, Down, Osd, Testimony};
use nacre_admin::osd_daemon::explain::{self as reported, OsdState, PgState};
use nacre_client::{MonitorContact, Waiting};
use nacre_maps::{Fence, OsdMap};
use nacre_types::wording::Phrase;
use nacre_types::{Needs, OsdId, PgId};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Something a walk would have liked to see.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Want {
    /// What an OSD says of itself and the PG in question.
    Osd(OsdId),
    /// What the monitors know of an OSD.
    MonOsd(OsdId),
}

/// All that was gathered for one question: the map, and what monitors and OSDs answered.
#[derive(Clone, Debug, Default)]
pub struct Evidence {
    pub map: Option<Rc<OsdMap>>,
    pub contact: MonitorContact,
    pub client: Option<Fence>,
    /// What the asking client itself waits for, where it is the one that is stuck.
    pub waiting: Vec<Waiting>,
    pub wall_ms: u64,
    /// What one monitor says by itself; `None` if none answers.
    pub mon: Option<MonView>,
    /// What the leader says; `None` if there is no answer.
    pub leader: Option<MonView>,
    pub osds: BTreeMap<OsdId, OsdAnswer>,
    /// Whom the monitors were asked about.
    pub asked: Vec<OsdId>,
}

/// What came of asking one OSD to `explain` itself.
#[derive(Clone, Debug)]
pub enum OsdAnswer {
    Told(OsdView),
    /// Nothing came back in time.
    Silent,
    Refused(String),
}

/// A wait as it was told.
#[derive(Clone, PartialEq, Debug)]
pub struct Wait {
    pub on: String,
    pub age_ms: u64,
    pub needs: Option<Needs>,
    pub text: String,
}

impl Wait {
    /// Reads a wait from an OSD's JSON. Absent fields count as empty or zero; `needs` is `None`
    /// where the record is not understood.
    pub fn read(value: &Value) -> Wait {
        Wait::of(reported::Wait::deserialize(value).unwrap_or_default())
    }

    fn of(wait: reported::Wait) -> Wait {
        Wait { needs: wait.reason(), on: wait.on, age_ms: wait.age_ms, text: wait.needs }
    }

    /// Whether it is a client's request that waits, not a PG or the OSD itself.
    pub fn is_operation(&self) -> bool {
        Phrase::Operation.strip(&self.on).is_some()
    }
}

fn osds(ids: Vec<u32>) -> Vec<OsdId> {
    ids.into_iter().map(OsdId).collect()
}

/// An OSD's answer to `explain`.
#[derive(Clone, Debug)]
pub struct OsdView(pub Value);

impl OsdView {
    fn typed(&self) -> OsdState {
        OsdState::deserialize(&self.0).unwrap_or_default()
    }

    /// Where the OSD stands between its start and its stop, such as `Up`; `unknown` if untold.
    pub fn phase(&self) -> &str {
        self.0["phase"].as_str().unwrap_or("unknown")
    }

    /// The epoch of the OSD's osdmap.
    pub fn epoch(&self) -> u64 {
        self.typed().epoch
    }

    /// How long ago a monitor last said anything to it.
    pub fn mon_heard_ms(&self) -> u64 {
        self.typed().mon_heard_ms
    }

    /// Age of the oldest request its disk has not answered.
    pub fn oldest_request_ms(&self) -> u64 {
        self.typed().store.oldest_request_ms.unwrap_or(0)
    }

    /// How often its store found data whose checksum fails.
    pub fn checksum_errors(&self) -> u64 {
        self.typed().store.checksum_errors
    }

    /// How full its store is, in thousandths; zero if the size is not told.
    pub fn used_permille(&self) -> u64 {
        let store = self.typed().store;
        let data = (u128::from(store.used_bytes) * 1000).checked_div(store.total_bytes.into());
        data.unwrap_or(0).max(store.index_permille.into()) as u64
    }

    /// For how long it has not heard that peer, and whether nothing listens there; `None` if it
    /// does not watch it.
    pub fn silence_of(&self, osd: OsdId) -> Option<(u64, bool)> {
        let peer = self.typed().heartbeats.into_iter().find(|peer| peer.osd == osd.0)?;
        Some((peer.silent_ms, peer.refused))
    }

    /// The OSDs that it watches by heartbeats.
    pub fn peers(&self) -> Vec<OsdId> {
        self.typed().heartbeats.iter().map(|peer| OsdId(peer.osd)).collect()
    }

    /// What the OSD as a whole waits for; each PG tells its own waits.
    pub fn waits(&self) -> Vec<Wait> {
        self.typed().waits.into_iter().map(Wait::of).collect()
    }

    /// What the OSD says of a PG; `None` if its answer does not name it.
    pub fn pg(&self, pg: PgId) -> Option<PgView<'_>> {
        self.pgs().find(|view| view.id() == Some(pg))
    }

    /// The PGs that the answer tells of, which need not be all that the OSD has.
    pub fn pgs(&self) -> impl Iterator<Item = PgView<'_>> {
        self.0["pgs"].as_array().into_iter().flatten().map(PgView)
    }

    /// Whether the entity asked about is known, may read, may write.
    pub fn caps(&self) -> Option<(bool, bool, bool)> {
        self.typed().caps.map(|caps| (caps.known, caps.read, caps.write))
    }

    /// The PGs that hold its recovery slots: those lent to other primaries if `lent`, else its own.
    pub fn slot_holders(&self, lent: bool) -> Vec<String> {
        let state = self.typed();
        if lent { state.slots_lent } else { state.recovery_slots }
    }
}

/// A PG in an OSD's answer.
#[derive(Clone, Copy, Debug)]
pub struct PgView<'a>(&'a Value);

impl PgView<'_> {
    fn typed(self) -> PgState {
        PgState::deserialize(self.0).unwrap_or_default()
    }

    /// Which PG it is; `None` if the answer has no readable id.
    pub fn id(&self) -> Option<PgId> {
        self.typed().pgid.parse().ok()
    }

    /// The PG's state in words joined by `+`, such as `active+clean`.
    pub fn state(&self) -> &str {
        self.0["state"].as_str().unwrap_or("unknown")
    }

    /// Whether `word` is one of the words of the PG's state.
    pub fn has(&self, word: &str) -> bool {
        self.state().split('+').any(|known| known == word)
    }

    /// Whether the OSD that answered is the PG's primary.
    pub fn is_primary(&self) -> bool {
        self.typed().primary
    }

    /// The acting set as that OSD sees it, the primary first.
    pub fn acting(&self) -> Vec<OsdId> {
        osds(self.typed().acting)
    }

    /// Whether OSDs that are to be members are being filled.
    pub fn is_backfilling(&self) -> bool {
        let PgState { up, acting, .. } = self.typed();
        up.iter().any(|osd| !acting.contains(osd))
    }

    /// Members since it was last clean that are down.
    pub fn past_down(&self) -> Vec<OsdId> {
        osds(self.typed().past_down)
    }

    /// What the PG and the operations in it wait for.
    pub fn waits(&self) -> Vec<Wait> {
        self.typed().waits.into_iter().map(Wait::of).collect()
    }

    /// What an operation would wait for that came now.
    pub fn gate(&self) -> Option<Wait> {
        self.typed().gate.map(Wait::of)
    }

    /// Whether the object asked about is `unfound`, `missing_here`, `damaged` or `unseen`, as
    /// `what` says. False if no object was asked about.
    pub fn object(&self, what: &str) -> bool {
        self.0["object"][what] == true
    }

    /// How many of its objects are unfound.
    pub fn unfound(&self) -> u64 {
        self.typed().unfound
    }

    /// How many errors scrub has found in the PG that are not repaired.
    pub fn scrub_errors(&self) -> u64 {
        self.typed().scrub_errors
    }
}

/// A monitor's answer to `explain`.
#[derive(Clone, Debug)]
pub struct MonView(pub Testimony);

impl MonView {
    /// The name of the monitor that answered: `a` of `mon.a`.
    pub fn name(&self) -> &str {
        &self.0.mon
    }

    /// The name of the leading monitor; `None` if the one that answered knows of none.
    pub fn leader(&self) -> Option<&str> {
        self.0.leader.as_deref()
    }

    /// How long ago the monitor that was asked last knew of a leader.
    pub fn led_ms(&self) -> u64 {
        self.0.led_ms.unwrap_or(0)
    }

    /// The monitors that it has not heard lately, by name.
    pub fn silent(&self) -> &[String] {
        &self.0.silent
    }

    /// The voting monitors that it hears, itself included, by name.
    pub fn in_quorum(&self) -> &[String] {
        &self.0.in_quorum
    }

    /// How many monitors the monmap has.
    pub fn mons(&self) -> usize {
        self.0.mons.len()
    }

    /// The address of the monitor of that name; `?` if the monmap has none such.
    pub fn address(&self, mon: &str) -> &str {
        self.0.mons.iter().find(|known| known.name == mon).map_or("?", |known| &known.address)
    }

    /// The epoch of the monitor's osdmap.
    pub fn epoch(&self) -> u64 {
        self.0.epoch
    }

    fn osd(&self, id: OsdId) -> Option<&Osd> {
        self.0.osds.iter().find(|osd| osd.osd == id.0)
    }

    /// Why an OSD went down, by the cluster log.
    pub fn down(&self, id: OsdId) -> Option<&Down> {
        self.osd(id)?.down.as_ref()
    }

    /// An OSD's last request to be marked up.
    pub fn boot(&self, id: OsdId) -> Option<&Boot> {
        self.osd(id)?.boot.as_ref()
    }

    /// How long ago the OSD's statistics came.
    pub fn report_ms(&self, id: OsdId) -> Option<u64> {
        Some(self.osd(id)?.report.as_ref()?.age_ms)
    }

    /// For how long the monitor has been leading; zero if it does not lead.
    pub fn leading_ms(&self) -> u64 {
        self.0.leading_ms
    }

    /// Who complains of it, and whether of refused connections.
    pub fn reports(&self, id: OsdId) -> Vec<(OsdId, bool)> {
        let reports = self.osd(id).into_iter().flat_map(|osd| &osd.reports);
        reports.map(|report| (OsdId(report.by), report.refused)).collect()
    }

    /// The line of the cluster log that tells why an OSD is out; `None` if it is in, or the log
    /// does not reach back so far.
    pub fn out(&self, id: OsdId) -> Option<&str> {
        self.osd(id)?.out.as_ref()?.text.as_deref()
    }

    /// Who set a flag, and when.
    pub fn flag(&self, flag: &str) -> Option<(&str, u64)> {
        let found = self.0.flags.iter().find(|known| known.flag == flag)?;
        Some((found.by.as_deref()?, found.at_ms?))
    }

    /// The fullest OSD that has reported to this monitor, and its used space in thousandths.
    pub fn fullest(&self) -> Option<(OsdId, u64)> {
        self.0.fullest.as_ref().map(|fullest| (OsdId(fullest.osd), fullest.used_permille))
    }

    /// The PG asked about, as the leader knows it: its last acting set.
    pub fn pg_acting(&self) -> Vec<OsdId> {
        let acting = self.0.pg.iter().filter_map(|pg| pg.acting.as_ref()).flatten();
        acting.map(|&id| OsdId(id)).collect()
    }

    /// Whether the authmap has the entity asked about; `None` if none was asked about.
    pub fn entity_known(&self) -> Option<bool> {
        self.0.entity.as_ref().map(|entity| entity.known)
    }

    /// The caps of the entity asked about for a service such as `osd`; `None` if it has none there.
    pub fn entity_caps(&self, service: &str) -> Option<&str> {
        self.0.entity.as_ref()?.caps.get(service).map(String::as_str)
    }
}
