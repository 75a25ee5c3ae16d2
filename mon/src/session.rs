//! Who wants maps pushed, and what each has been sent.

use crate::census::VERSION_BYTES_MAX;
use crate::service::Service;
use crate::service::keys::CA_CERTS;
use nacre_admin::text::printable;
use nacre_extension::attach;
use nacre_history::{Notice, Report, Verdict};
use nacre_types::{EntityName, Epoch, Feature, Level};
use nacre_wire::messages::{Maps, PeerRelease, Subscribe};
use nacre_wire::{Packet, Peer, SessionId};
use std::collections::{BTreeMap, BTreeSet};

/// Bytes of map data in one message; the rest follows in the next.
const MAPS_BYTES_MAX: usize = 2 << 20;
const STEPS_MAX: usize = 200;
/// Sessions that may follow maps.
const SUBSCRIBERS_MAX: usize = 50_000;

#[derive(Clone, Debug)]
struct Subscriber {
    entity: EntityName,
    osdmap: Epoch,
    monmap: Epoch,
    auth: Epoch,
    config: Epoch,
    fsmap: Epoch,
    once: bool,
    level: Level,
    version: String,
    instance: u64,
    /// Its report, until this monitor has all that it has seen. It gets no maps before.
    unshared: Option<Report>,
    /// The last notice that it was sent.
    notice: Option<Notice>,
    /// It is an OSD that has not been sent the marks of the others in this session.
    lacks_marks: bool,
}

impl Subscriber {
    /// `None` if the cluster or the subscriber is below level 3.
    fn next_notice(&mut self, service: &Service) -> Option<Notice> {
        let kind = self.entity.kind();
        let verdict = self.unshared.as_ref().map(|report| service.judge(kind, report));
        self.unshared.take_if(|_| verdict == Some(Verdict::Shared));
        let osd = if let EntityName::Osd(osd) = self.entity { Some(osd) } else { None };
        let timeline = &service.timeline;
        self.level.min(service.osdmap.level()).has(Feature::RestoredStores).then(|| Notice {
            verdict: verdict.unwrap_or(Verdict::Shared).into(),
            anchor: Some(timeline.anchor.clone()),
            mark: osd.and_then(|osd| service.mark(osd)),
            is_halted: timeline.is_halted(),
            wants_offer: osd.is_some_and(|osd| timeline.peers.asked_osd == Some(osd.0)),
            marks: BTreeMap::new(),
        })
    }

    /// Whether it was admitted to another history than the one that an operator has chosen since.
    fn is_outdated(&self, service: &Service) -> bool {
        let anchor = self.notice.as_ref().and_then(|notice| notice.anchor.as_ref());
        anchor.is_some_and(|anchor| anchor.choices != service.timeline.anchor.choices)
    }

    fn packet(&mut self, service: &Service, maps: Maps, notice: Option<&Notice>) -> Packet {
        let has_new_epoch = self.notice.is_some() && !maps.incrementals.is_empty();
        let packet = Packet::new(service.osdmap.epoch(), maps);
        self.notice = notice.cloned();
        let Some(mut notice) = notice.cloned() else { return packet };
        if self.lacks_marks && self.unshared.is_none() {
            // This monitor may be behind, so they are repeated until the osdmap moves on.
            self.lacks_marks = !has_new_epoch;
            notice.marks.clone_from(&service.timeline.peers.marks);
        }
        attach(packet, &notice)
    }
}

#[derive(Default)]
pub(crate) struct Sessions {
    subscribers: BTreeMap<SessionId, Subscriber>,
    /// The authmap that all subscribers were looked up in.
    auth_seen: Epoch,
}

impl Sessions {
    /// False if there are too many.
    pub fn subscribe(
        &mut self,
        from: &Peer,
        level: Level,
        request: &Subscribe,
        report: Option<Report>,
    ) -> bool {
        if self.subscribers.len() >= SUBSCRIBERS_MAX
            && !self.subscribers.contains_key(&from.session)
        {
            return false;
        }
        let subscriber = Subscriber {
            entity: from.entity.clone(),
            osdmap: Epoch(request.osdmap),
            monmap: Epoch(request.monmap),
            auth: Epoch(request.authmap),
            config: Epoch(request.config),
            fsmap: Epoch(request.fsmap),
            once: request.once,
            level,
            version: printable(&request.version, VERSION_BYTES_MAX),
            instance: request.instance,
            unshared: report,
            notice: None,
            lacks_marks: matches!(from.entity, EntityName::Osd(_))
                && self.subscribers.get(&from.session).is_none_or(|known| known.lacks_marks),
        };
        self.subscribers.insert(from.session, subscriber);
        true
    }

    /// Ends the subscription of a session, if it has one.
    pub fn closed(&mut self, session: SessionId) {
        self.subscribers.remove(&session);
    }

    /// Sessions of entities that the newest authmap no longer has: they are closed at once.
    pub fn removed(&mut self, service: &Service) -> Vec<SessionId> {
        if std::mem::replace(&mut self.auth_seen, service.auth.epoch) == service.auth.epoch {
            return Vec::new();
        }
        let gone = |subscriber: &Subscriber| {
            !service.auth.contains(&subscriber.entity) || subscriber.is_outdated(service)
        };
        self.subscribers.iter().filter(|(_, s)| gone(s)).map(|(&session, _)| session).collect()
    }

    /// The sessions that follow maps.
    pub fn all(&self) -> Vec<SessionId> {
        self.subscribers.keys().copied().collect()
    }

    /// What the metadata servers and then the clients run, lowest level first, without repeats.
    pub fn releases(&self) -> Vec<PeerRelease> {
        let mut all: BTreeSet<(bool, Level, &EntityName, &str, u64)> = BTreeSet::new();
        for Subscriber { entity, level, version, instance, .. } in self.subscribers.values() {
            match entity {
                EntityName::Mds(_) => all.insert((false, *level, entity, version, *instance)),
                EntityName::Client(_) => all.insert((true, *level, entity, version, 0)),
                EntityName::Mon(_) | EntityName::Osd(_) => false,
            };
        }
        let peers = all.into_iter().map(|(_, level, entity, version, instance)| PeerRelease {
            entity: entity.to_string(),
            level: level.get(),
            version: version.into(),
            instance,
            is_refused: false,
        });
        peers.collect()
    }

    /// How many sessions follow maps.
    pub fn count(&self) -> usize {
        self.subscribers.len()
    }

    /// What one subscriber has not been sent yet, in as many messages as it takes.
    pub fn push(
        &mut self,
        session: SessionId,
        service: &Service,
        send: &mut impl FnMut(SessionId, Packet),
    ) {
        let Some(subscriber) = self.subscribers.get_mut(&session) else { return };
        if service.osdmap.refuses_level(&subscriber.entity, subscriber.level).is_some() {
            self.subscribers.remove(&session);
            return;
        }
        let notice = subscriber.next_notice(service);
        if subscriber.unshared.is_some() || subscriber.is_outdated(service) {
            return;
        }
        // One answer is due even when nothing is newer: it says so.
        let mut first = subscriber.once;
        while let Some(maps) = next_maps(subscriber, service) {
            first = false;
            send(session, subscriber.packet(service, maps, notice.as_ref()));
        }
        if first {
            send(session, subscriber.packet(service, empty(service), notice.as_ref()));
        }
        if subscriber.once {
            self.subscribers.remove(&session);
        }
    }

    /// Whether an OSD's last notice had an older mark of it than the state has.
    pub fn lack_own_marks(&self, service: &Service) -> bool {
        self.subscribers.values().any(|it| match (&it.entity, &it.notice) {
            (&EntityName::Osd(osd), Some(notice)) => notice.mark != service.mark(osd),
            _ => false,
        })
    }

    /// Sends the notices that have changed without a new map.
    pub fn notify_all(&mut self, service: &Service, send: &mut impl FnMut(SessionId, Packet)) {
        for (&session, subscriber) in &mut self.subscribers {
            let notice = subscriber.next_notice(service);
            if notice != subscriber.notice {
                send(session, subscriber.packet(service, empty(service), notice.as_ref()));
            }
        }
    }

    /// The subscribers that have seen what this monitor lacks.
    pub fn unshared(&self) -> Vec<(EntityName, Report)> {
        let all = self.subscribers.values();
        all.filter_map(|one| Some((one.entity.clone(), one.unshared.clone()?))).collect()
    }

    /// Sends every subscriber what it has not been sent yet.
    pub fn push_all(&mut self, service: &Service, send: &mut impl FnMut(SessionId, Packet)) {
        let sessions: Vec<SessionId> = self.subscribers.keys().copied().collect();
        for session in sessions {
            self.push(session, service, send);
        }
    }
}

fn empty(service: &Service) -> Maps {
    Maps {
        fsid: service.fsid().into(),
        newest: service.history.newest().0,
        oldest: service.history.oldest().0,
        auth_epoch: service.auth.epoch.0,
        ..Maps::default()
    }
}

/// Osdmaps after an epoch: steps if they reach back so far and the asker has a map, else the newest
/// map. The second value is the epoch the asker is at then.
pub(crate) fn osdmaps_after(service: &Service, after: Epoch, full: bool) -> (Maps, Epoch) {
    let mut maps = empty(service);
    let newest = service.osdmap.epoch();
    if after >= newest && !full {
        return (maps, after);
    }
    let steps = service.history.after(after).filter(|_| !full && after > Epoch::ZERO);
    let Some(steps) = steps else {
        maps.osdmap = Some(service.osdmap.encode());
        return (maps, newest);
    };
    let mut bytes = 0;
    for step in steps.take(STEPS_MAX) {
        bytes += step.len();
        if bytes > MAPS_BYTES_MAX && !maps.incrementals.is_empty() {
            break;
        }
        maps.incrementals.push(step.clone());
    }
    let reached = Epoch(after.0 + maps.incrementals.len() as u64);
    (maps, reached)
}

fn next_maps(subscriber: &mut Subscriber, service: &Service) -> Option<Maps> {
    let (mut maps, reached) = osdmaps_after(service, subscriber.osdmap, false);
    let mut anything = reached > subscriber.osdmap;
    subscriber.osdmap = reached;
    if service.monmap.epoch > subscriber.monmap {
        subscriber.monmap = service.monmap.epoch;
        maps.monmap = Some(service.monmap.encode_with_cas(service.key(CA_CERTS)));
        anything = true;
    }
    // Rights and settings are for daemons: a client that may know them asks by commands.
    let is_client = matches!(subscriber.entity, EntityName::Client(_));
    if service.auth.epoch > subscriber.auth && !is_client {
        subscriber.auth = service.auth.epoch;
        maps.authmap = Some(service.auth.encode());
        anything = true;
    }
    if service.config.epoch > subscriber.config && !is_client {
        subscriber.config = service.config.epoch;
        maps.config = Some(service.config.encode());
        anything = true;
    }
    // Who serves which file system: OSDs have no use for it.
    let has_use = is_client || matches!(subscriber.entity, EntityName::Mds(_));
    if service.fsmap.epoch > subscriber.fsmap && has_use {
        subscriber.fsmap = service.fsmap.epoch;
        maps.fsmap = Some(service.fsmap.encode());
        anything = true;
    }
    anything.then_some(maps)
}
