//! What the messenger itself takes from the monitors' maps: which monitors to dial, and which
//! certificates are revoked. It reads them as they pass on their way to the reactor.

use super::{Inner, Messenger, MessengerEvent, Route, explain};
use crate::tls::{self, MonAddress, monitor_list};
use nacre_maps::{AuthMap, MonFollower, MonMap};
use nacre_types::wording::Phrase;
use nacre_types::{EntityName, Epoch};
use nacre_wire::messages::Maps;
use nacre_wire::{Message, Peer, SessionId};
use quinn::Connection;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::rc::Rc;

/// The reason that goes with `CODE_REVOKED`.
pub(super) fn revoked_reason() -> String {
    let revoked = Phrase::Revoked;
    format!(
        "this certificate {revoked} when its entity was removed or got new keys: get a new credential file"
    )
}

#[derive(Default)]
pub(super) struct Following {
    monitors: MonFollower,
    authmap_epoch: Epoch,
    first_issues: BTreeMap<EntityName, u64>,
    /// Sessions that were reported as closed. What they have left in the inbox is dropped.
    revoked: BTreeSet<SessionId>,
    /// Events that come before the inbox's.
    ahead: VecDeque<Box<MessengerEvent>>,
}

impl Messenger {
    /// For a monitor, which receives no monmap: the monitors that its credential file is to list.
    pub fn learn_monitors(&self, monitors: &[MonAddress]) {
        self.inner.learn_monitors(monitors, false);
    }

    /// For a monitor, which receives no authmap: refuses the certificates that this one revokes.
    pub fn learn_authmap(&self, map: &AuthMap) {
        self.inner.learn_authmap(map);
    }
}

impl Inner {
    /// The next event for the reactor.
    pub(super) fn next_event(self: &Rc<Inner>) -> Option<Box<MessengerEvent>> {
        loop {
            if let Some(event) = self.following.borrow_mut().ahead.pop_front() {
                return Some(event);
            }
            let event = self.inbox.pop()?;
            let is_revoked =
                |session: SessionId| self.following.borrow().revoked.contains(&session);
            match &*event {
                MessengerEvent::Received { from, .. } | MessengerEvent::SessionOpened(from)
                    if is_revoked(from.session) => {}
                MessengerEvent::SessionClosed { session, .. } if is_revoked(*session) => {
                    self.following.borrow_mut().revoked.remove(session);
                }
                MessengerEvent::Received {
                    from: Peer { entity: EntityName::Mon(_), .. },
                    packet,
                } if self.take_certificate(packet) => {}
                MessengerEvent::Received { from, packet } => {
                    let (Message::Maps(maps), EntityName::Mon(_)) = (&packet.message, &from.entity)
                    else {
                        return Some(event);
                    };
                    if !self.follow_monitors(from.session, maps) {
                        continue;
                    }
                    if let Some(ca_pem) = maps.monmap.as_deref().and_then(MonMap::cas_in) {
                        self.learn_cas(&ca_pem);
                    }
                    if let Some(Ok(map)) = maps.authmap.as_deref().map(AuthMap::decode) {
                        self.learn_authmap(&map);
                    }
                    // Behind the ends of the sessions that it revokes: their requests may be waiting
                    // for this authmap.
                    self.following.borrow_mut().ahead.push_back(event);
                }
                _ => return Some(event),
            }
        }
    }

    pub(super) fn is_revoked(&self, entity: &EntityName, connection: &Connection) -> bool {
        let following = self.following.borrow();
        following.first_issues.get(entity).is_some_and(|&first| issue_number(connection) < first)
    }

    /// Returns whether the maps are for the reactor, which reports one that does not decode.
    fn follow_monitors(&self, session: SessionId, maps: &Maps) -> bool {
        let is_announcement = MonFollower::is_announcement(maps.newest, maps.auth_epoch);
        if is_announcement {
            self.following.borrow_mut().monitors = MonFollower::default();
        }
        let order = self.following.borrow_mut().monitors.meet(maps.auth_epoch);
        if order != Ordering::Less
            && let Some(Ok(map)) = maps.monmap.as_deref().map(MonMap::decode)
        {
            self.learn_monmap(session, &map, is_announcement);
        }
        let current = self.routes.borrow().get(&Route::AnyMon).copied();
        let outdated = match order {
            Ordering::Less => Some(session),
            Ordering::Equal => None,
            Ordering::Greater => current.filter(|&current| current != session),
        };
        if let Some(outdated) = outdated.and_then(|id| self.sessions.borrow().get(&id).cloned()) {
            self.forget_route(&outdated);
            outdated.end(explain::CODE_NORMAL, "a forced quorum has replaced the monitors");
        }
        order != Ordering::Less && !is_announcement
    }

    fn learn_monmap(&self, session: SessionId, map: &MonMap, is_announcement: bool) {
        if map.fsid != self.config.credentials.fsid
            || !self.following.borrow_mut().monitors.adopt(map)
        {
            return;
        }
        let session = self.sessions.borrow().get(&session).cloned();
        let connection = session.as_ref().and_then(|one| one.connection());
        let peer = session.and_then(|one| one.peer());
        let plain = |address: SocketAddr| (address.ip().to_canonical(), address.port());
        let dialed = connection.map(|connection| plain(connection.remote_address()));
        // Its own entry counts: while addresses are swapped, another monitor may still have this one.
        let own =
            map.mons.iter().filter(|(name, _)| peer == Some(EntityName::Mon((*name).clone())));
        let mut addresses = own.filter_map(|(_, mon)| mon.address.parse().ok());
        let is_translated = !addresses.any(|address| Some(plain(address)) == dialed);
        let entry = |(name, mon): (&String, &nacre_maps::MonInfo)| MonAddress {
            name: name.clone(),
            address: mon.address.clone(),
        };
        let listed: Vec<MonAddress> = map.mons.iter().map(entry).collect();
        let mut merged = monitor_list::merge(&self.monitors.borrow(), &listed, is_translated);
        if is_announcement {
            // It does not come from the monitor's port, so nothing shows which address is right.
            let more: Vec<_> = listed.into_iter().filter(|mon| !merged.contains(mon)).collect();
            merged.extend(more);
        } else {
            let mut unlisted = self.monitors.borrow().clone();
            unlisted.retain(|mon| !map.mons.contains_key(&mon.name));
            let names: BTreeSet<&String> = unlisted.iter().map(|mon| &mon.name).collect();
            // Fewer monitors were ever removed, so this monmap is older than the list.
            if map.generation() == 0 && (names.len() + map.mons.len()) as u64 > map.last_raft_id {
                merged.extend(unlisted);
            }
        }
        self.set_monitors(merged);
    }

    fn learn_monitors(&self, monmap: &[MonAddress], is_translated: bool) {
        let merged = monitor_list::merge(&self.monitors.borrow(), monmap, is_translated);
        self.set_monitors(merged);
    }

    fn set_monitors(&self, merged: Vec<MonAddress>) {
        let mut monitors = self.monitors.borrow_mut();
        if merged.len() != monitors.len() || merged.iter().any(|mon| !monitors.contains(mon)) {
            self.config.credentials.record_monitors(&merged);
            *monitors = merged;
        }
    }

    fn learn_authmap(&self, map: &AuthMap) {
        let mut following = self.following.borrow_mut();
        if map.epoch <= following.authmap_epoch {
            return;
        }
        following.authmap_epoch = map.epoch;
        let known = std::mem::replace(&mut following.first_issues, map.first_issues.clone());
        for session in self.sessions.borrow().values().filter(|one| one.route().is_none()) {
            let (Some(entity), Some(connection)) = (session.peer(), session.connection()) else {
                continue;
            };
            let first = map.first_issues.get(&entity);
            if first != known.get(&entity)
                && first.is_some_and(|&first| issue_number(&connection) < first)
                && following.revoked.insert(session.id)
            {
                session.end(explain::CODE_REVOKED, &revoked_reason());
                let closed =
                    MessengerEvent::SessionClosed { session: session.id, peer: Some(entity) };
                following.ahead.push_back(closed.into());
            }
        }
    }
}

fn issue_number(connection: &Connection) -> u64 {
    super::renewal::peer_certificate(connection).map_or(0, |der| tls::issue_number(&der))
}
