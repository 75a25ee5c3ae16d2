//! Makes one stopped monitor the only member, after a majority of them is lost for good.
//!
//! The survivor may be behind the lost ones. If it issued an osdmap epoch a second time, OSDs would
//! stop, and pool and snapshot IDs would be used twice. So it first takes the newest osdmap from
//! the OSDs. The other maps cannot be caught up: their epochs skip ahead, so that daemons take them.
//!
//! An OSD that does not answer may have later osdmaps, and writes of that time. Its history cannot be
//! joined with the one that goes on from here, so it is removed.

mod choice;

pub(crate) use choice::{Choice, Decision};

use crate::commands::subvolume::removal;
use crate::commands::{host, osd};
use crate::draft::Draft;
use crate::error::OpenError;
use crate::event::Write;
use crate::quorum::{self, Checkpoint};
use crate::records::{self, Identity};
use crate::recovery::StateCopy;
use crate::service::{History, Service};
use nacre_admin::osd::Rm;
use nacre_history::{Anchor, Report};
use nacre_maps::{GENERATION_EPOCHS, Incremental, MapError, OsdMap};
use nacre_types::{EntityKind, EntityName, Epoch, Feature, OsdId, mutant};
use nacre_wire::Data;
use nacre_wire::messages::{LogLevel, Maps};
use prost::Message as _;
use raft::eraftpb::{ConfState, HardState};
use raft::{GetEntriesContext, Storage as _};
use std::collections::BTreeMap;

pub(crate) const SKIP: u64 = GENERATION_EPOCHS;
/// More subvolumes than the lost changes can have created.
const SUBVOLUME_IDS_SKIPPED: u32 = 1_000_000;

/// The issue numbers of the committed state.
struct Issues {
    /// Certificates of the lost changes have at least this.
    next: u64,
    /// By UUID, also of an OSD whose removal was logged and never committed.
    of_osds: BTreeMap<String, u64>,
}

impl Issues {
    fn of(service: &Service) -> Issues {
        let first = |id| service.auth.first_issues.get(&EntityName::Osd(id)).copied().unwrap_or(0);
        let of_osds = service.osdmap.osds().map(|(id, info)| (info.uuid.clone(), first(id)));
        Issues { next: service.issue_number(), of_osds: of_osds.collect() }
    }
}

/// A stopped monitor's state.
pub struct Survivor {
    identity: Identity,
    /// With every entry of the log applied, also those not known to be committed.
    service: Service,
    /// The osdmaps that are certain: committed ones, and those of OSDs.
    certain: (OsdMap, History),
    issues: Issues,
    /// The highest counts of all known anchors.
    highest: Anchor,
    /// The store was changed by [`Survivor::into_writes`], and its monitor has not run since.
    is_just_forced: bool,
    /// The keys of all records that the new ones replace.
    keys: Vec<Vec<u8>>,
    last_index: u64,
    term: u64,
}

impl Survivor {
    pub fn open(stored: Vec<(Vec<u8>, bytes::Bytes)>) -> Result<Survivor, OpenError> {
        let corrupt = |reason: String| OpenError::Corrupt { record: "log".into(), reason };
        let keys = stored.iter().map(|(key, _)| key.clone()).collect();
        let records::Records { identity, storage } = records::read(stored)?;
        let checkpoint = storage.checkpoint();
        if checkpoint.index == 0 {
            return Err(OpenError::Config("this monitor has never had the cluster's state".into()));
        }
        let mut service = Service::decode(checkpoint.state.clone()).map_err(corrupt)?;
        let (first, last_index) = (checkpoint.index + 1, storage.last());
        let entries = storage.entries(first, last_index + 1, None, GetEntriesContext::empty(false));
        let mut certain = None;
        let committed = |service: &Service| {
            ((service.osdmap.clone(), service.history.clone()), Issues::of(service))
        };
        for entry in entries.map_err(|error| corrupt(error.to_string()))? {
            if entry.index > storage.hard.commit {
                certain.get_or_insert_with(|| committed(&service));
            }
            let is_change = quorum::decode_change(&entry).is_some();
            let command = if is_change { &entry.context } else { &entry.data };
            if !command.is_empty() {
                service.apply(command).map_err(|error| corrupt(error.reason))?;
            }
        }
        if service.monmap.name_of(identity.raft_id) != Some(&identity.name) {
            return Err(OpenError::Config("this monitor was removed from its cluster".into()));
        }
        let (certain, issues) = certain.unwrap_or_else(|| committed(&service));
        // A monitor that runs alone votes for itself.
        let is_just_forced = service.auth.epoch.0 >= SKIP
            && service.monmap.mons.len() == 1
            && storage.hard.vote == 0;
        let term = storage.hard.term;
        let highest = Anchor::default();
        Ok(Survivor {
            identity,
            service,
            highest,
            certain,
            issues,
            is_just_forced,
            keys,
            last_index,
            term,
        })
    }

    /// The monitor `name` of the copy's monmap, as it was when the copy was made.
    pub fn from_copy(copy: StateCopy, name: &str) -> Result<Survivor, OpenError> {
        let service = copy.0;
        let Some(own) = service.monmap.mons.get(name) else {
            return Err(OpenError::Config(format!("the cluster had no mon.{name}")));
        };
        let identity = Identity::new(service.fsid(), name, own.raft_id, service.monmap.encode());
        Ok(Survivor::of(identity, service))
    }

    /// Whether a quorum was forced on this store, and its monitor has not run since.
    pub fn is_just_forced(&self) -> bool {
        self.is_just_forced
    }

    /// The newest osdmap that is certain.
    pub fn osdmap(&self) -> &OsdMap {
        &self.certain.0
    }

    /// Whether OSDs have osdmaps that this monitor's log lacks.
    pub fn is_behind(&self) -> bool {
        let own = self.service.history.at(self.osdmap().epoch());
        own.is_none_or(|own| own.hash() != self.osdmap().hash())
    }

    /// The monitors that are to be removed.
    pub fn others(&self) -> Vec<String> {
        self.service
            .monmap
            .mons
            .keys()
            .filter(|name| **name != self.identity.name)
            .cloned()
            .collect()
    }

    /// The CA's certificate and key, and the issue number for a certificate that is signed now.
    pub fn authority(&self) -> (&str, &str, u64) {
        let (certificates, keys) = self.service.authority();
        (certificates, keys, self.service.issue_number())
    }

    /// The oldest client, which OSDs are most likely to know. They give no maps to monitors.
    pub fn oldest_client(&self) -> Option<EntityName> {
        let all = self.service.auth.entities.iter();
        let clients = all.filter(|(name, _)| matches!(name, EntityName::Client(_)));
        clients.min_by_key(|(_, entry)| entry.created_ms).map(|(name, _)| name.clone())
    }

    /// Gives this monitor the address that it has moved to, which the monmap may still lack.
    pub fn set_address(&mut self, address: String) {
        if let Some(own) = self.service.monmap.mons.get_mut(&self.identity.name) {
            own.address = address;
        }
    }

    /// Takes over what is newer in an OSD's maps.
    pub fn catch_up(&mut self, maps: &Maps) -> Result<(), MapError> {
        let (map, history) = &mut self.certain;
        if let Some(whole) = maps.osdmap.as_deref().map(OsdMap::decode).transpose()?
            && whole.epoch() > map.epoch()
        {
            (*history, *map) = (History::new(whole.clone()), whole);
        }
        for bytes in &maps.incrementals {
            let step = Incremental::decode(bytes)?;
            if step.epoch == map.epoch().next() {
                *map = map.apply(&step)?;
                history.push(bytes.clone(), map);
            }
        }
        Ok(())
    }

    /// For a store that [`Survivor::into_writes`] has changed: the message that makes an OSD dial only
    /// this monitor from now on, even before it runs.
    pub fn announcement(&self) -> Maps {
        Maps {
            fsid: self.service.fsid().into(),
            monmap: Some(self.service.monmap.encode()),
            auth_epoch: self.service.auth.epoch.0,
            ..Maps::default()
        }
    }

    /// The writes, for one atomic batch, after which this monitor is a quorum by itself, and the
    /// `silent` OSDs are removed.
    pub fn into_writes(self, silent: &[OsdId], wall_ms: u64) -> Result<Vec<Write>, OpenError> {
        self.rewrite(silent, wall_ms, None)
    }

    /// Takes what the payload of an OSD's `Maps` says of the lost changes. Returns false if they have
    /// removed this monitor.
    pub fn learn_from(&mut self, osd: OsdId, payload: &Data) -> bool {
        let maps = nacre_wire::messages::Maps::default().into();
        let extensions = nacre_extension::receive(&maps, payload, EntityKind::Osd, EntityKind::Mon);
        let report = extensions.ok().and_then(|extensions| extensions.get::<Report>().cloned());
        self.learn_report(osd, self.service.verified(true, report.unwrap_or_default()))
    }

    fn learn_report(&mut self, osd: OsdId, report: Report) -> bool {
        if let Some(info) = self.certain.0.osd(osd).filter(|_| report.first_issue > 0) {
            self.issues.of_osds.insert(info.uuid.clone(), report.first_issue);
        }
        let Some(anchor) = report.anchor else { return true };
        self.pass(&anchor);
        anchor.rank() <= self.service.timeline.anchor.rank()
            || anchor.monitors.contains(&self.identity.raft_id)
    }

    /// Has the new state come after an anchor in every count, so that its holder follows it.
    pub(crate) fn pass(&mut self, anchor: &Anchor) {
        let highest = &mut self.highest;
        highest.position = highest.position.max(anchor.position);
        highest.choices = highest.choices.max(anchor.choices);
        highest.auth_epoch = highest.auth_epoch.max(anchor.auth_epoch);
    }

    fn rewrite(
        mut self,
        silent: &[OsdId],
        wall_ms: u64,
        choice: Option<&Choice>,
    ) -> Result<Vec<Write>, OpenError> {
        let others = if choice.is_some() { Vec::new() } else { self.others() };
        let is_copy = choice.is_some_and(|choice| choice.is_copy);
        // The new generation must be above those of all histories.
        let newest = self.highest.auth_epoch / SKIP;
        let skip = SKIP * (1 + newest.saturating_sub(self.service.auth.epoch.0 / SKIP));
        let known: Vec<String> =
            self.service.osdmap.osds().map(|(_, info)| info.uuid.clone()).collect();
        if (is_copy || self.is_behind()) && !mutant!(SurvivorBehind) {
            (self.service.osdmap, self.service.history) = self.certain;
        }
        let service = &mut self.service;
        service.monmap.mons.retain(|name, _| !others.contains(name));
        if !others.is_empty() {
            service.monmap.last_raft_id += SKIP;
        }
        service.version += skip;
        service.timeline.peers.witnesses.clear();
        service.timeline.peers.asked_osd = None;
        if (choice.is_none() || is_copy) && service.osdmap.has(Feature::RestoredStores) {
            service.timeline.skip(self.highest.position + SKIP);
        }
        let choices = &mut service.timeline.anchor.choices;
        *choices = self.highest.choices.max(*choices);
        if let Some(choice) = choice {
            service.timeline.choose(&choice.discarded);
        }
        // They may have been used in the changes that are lost.
        service.tokens.clear();
        let pools = &service.osdmap;
        service.fsmap.file_systems.retain(|_, fs| pools.pool(fs.metadata_pool).is_some());
        service.fsmap.file_systems.values_mut().for_each(|fs| fs.run += skip);
        // A new subvolume must not find the objects of one that was created in those changes.
        if !service.fsmap.file_systems.is_empty() {
            service.fsmap.last_id = service.fsmap.last_id.saturating_add(SUBVOLUME_IDS_SKIPPED);
        }
        let Service { monmap, auth, config, fsmap, .. } = service;
        for epoch in [&mut monmap.epoch, &mut auth.epoch, &mut config.epoch, &mut fsmap.epoch] {
            *epoch = Epoch(epoch.0 + skip);
        }
        let mut draft = Draft::new(service, wall_ms);
        others.iter().for_each(|name| draft.set_auth(EntityName::Mon(name.clone()), None));
        host::remove_joining(&mut draft);
        removal::after_lost_changes(&mut draft, skip);
        // OSDs that were removed in the changes that are lost, also if their IDs were used again.
        let is_kept = |id| service.osdmap.osd(id).is_some_and(|info| known.contains(&info.uuid));
        for entity in service.auth.entities.keys() {
            if matches!(entity, EntityName::Osd(id) if !is_kept(*id)) {
                draft.set_auth(entity.clone(), None);
            }
        }
        // OSDs that were created in the changes that are lost keep their certificates. Those of
        // earlier OSDs with the same IDs stay revoked.
        for (id, info) in service.osdmap.osds().filter(|(_, info)| !known.contains(&info.uuid)) {
            draft.issue_number =
                self.issues.of_osds.get(&info.uuid).copied().unwrap_or(self.issues.next);
            osd::create_entity(&mut draft, id);
        }
        let known = silent.iter().filter(|&&id| service.osdmap.osd(id).is_some());
        let gone = Rm { ids: known.map(|&id| id.into()).collect(), force: true };
        if !gone.ids.is_empty() {
            osd::mark_down(&mut draft, &gone.ids)
                .and_then(|_| osd::rm(&mut draft, &gone))
                .map_err(|failure| OpenError::Config(failure.message))?;
        }
        if let Some(choice) = choice {
            // A new osdmap sets this state apart from all that were discarded.
            draft.step.flags = Some(draft.flags());
            choice.decision.record(&mut draft);
        } else {
            let text = format!("quorum forced: mon.{} is the only monitor", self.identity.name);
            draft.log(LogLevel::Warning, "mon", text);
        }
        crate::balancer::repair(&mut draft);
        let batch = draft.finish(0).encode_to_vec();
        service.apply(&batch).map_err(|error| OpenError::Config(error.reason))?;

        let (index, term) = (self.last_index + 1, self.term + 1);
        let ids = service.monmap.mons.values().map(|mon| mon.raft_id);
        let (learners, voters) =
            ids.partition(|id| choice.is_some_and(|choice| choice.learners.contains(id)));
        let members = ConfState { voters, learners, ..ConfState::default() };
        let level = self.identity.level().max(service.osdmap.level());
        let new = [
            records::identity(&self.identity.at_level(level)),
            records::hard_state(&HardState { term, vote: 0, commit: index }),
            records::checkpoint(&Checkpoint { index, term, members, state: service.encode() }),
        ];
        Ok(self.keys.into_iter().map(|key| Write { key, value: None }).chain(new).collect())
    }
}
