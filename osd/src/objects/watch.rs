//! Who watches which object, and notifications under way, on one PG's primary.
//!
//! Each interval starts with an empty registry. From level 2 it restores the stored
//! watchers, without their sessions. Clients register again, and a notifier sends its request
//! again. A watcher without a session stays until its timeout, and gets the notifications it may
//! have missed when it registers again before.

mod stored;

use bytes::Bytes;
use nacre_types::{ClientId, EntityName, Instant, ObjectId, RequestId, Shares, mutant};
use nacre_wire::op::{NotifyAckFrom, NotifyReply, WatchEvent};
use nacre_wire::{ErrorCode, ObjectName, OpError, Peer, SessionId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Most watchers of one object, and in one PG; an entity has its share of them.
pub const WATCHERS_MAX: u64 = 2048;
const PG_WATCHERS_MAX: u64 = 65_536;
/// Most notifications under way in one PG; an entity has its share of them.
pub const NOTIFIES_MAX: u64 = 1024;
/// Most bytes of watchers' replies that wait in one PG for the others', shared out among those who
/// notified.
const REPLY_BYTES_MAX: u64 = 16 << 20;
const TIMEOUT_MS_DEFAULT: u64 = 30_000;
const TIMEOUT_MS_MAX: u64 = 3_600_000;

/// One watch: a client may hold several on an object, by cookie.
type WatcherId = (ClientId, u64);

#[derive(Clone, Debug)]
struct Watcher {
    entity: EntityName,
    session: Option<SessionId>,
    timeout: Duration,
    expires: Instant,
}

#[derive(Clone, Debug)]
struct PendingNotify {
    object: ObjectId,
    request: RequestId,
    payload: Bytes,
    waiting: BTreeSet<WatcherId>,
    reply: NotifyReply,
    deadline: Instant,
}

/// What the caller has to do.
#[derive(Clone, PartialEq, Debug)]
pub enum WatchOutput {
    Send {
        session: SessionId,
        event: WatchEvent,
    },
    /// The notification that this request asked for has ended: answer it.
    Notified {
        request: RequestId,
        reply: NotifyReply,
    },
}

/// The watchers and notifications of one PG. What is to be sent gathers for `take_outputs`.
#[derive(Debug)]
pub struct Registry {
    objects: BTreeMap<ObjectId, BTreeMap<WatcherId, Watcher>>,
    notifies: BTreeMap<u64, PendingNotify>,
    next_notify: u64,
    /// By the tags of entities.
    watcher_shares: Shares<u64>,
    notify_shares: Shares<u64>,
    reply_shares: Shares<u64>,
    out: Vec<WatchOutput>,
    /// When the PG became active.
    pub(crate) active_since: Instant,
    pub(crate) saves: stored::Saves,
}

impl Registry {
    /// `first_notify` must be above every number an earlier primary of the PG gave: the interval's
    /// epoch, shifted.
    pub fn new(first_notify: u64) -> Registry {
        Registry {
            objects: BTreeMap::new(),
            notifies: BTreeMap::new(),
            next_notify: first_notify,
            watcher_shares: Shares::new(PG_WATCHERS_MAX),
            notify_shares: Shares::new(NOTIFIES_MAX),
            reply_shares: Shares::new(REPLY_BYTES_MAX),
            out: Vec::new(),
            active_since: Instant::ZERO,
            saves: stored::Saves::default(),
        }
    }

    /// Takes what there is to do, in order.
    pub fn take_outputs(&mut self) -> Vec<WatchOutput> {
        std::mem::take(&mut self.out)
    }

    /// Whether nobody watches and no notification is under way.
    pub fn is_empty(&self) -> bool {
        self.objects.is_empty() && self.notifies.is_empty()
    }

    /// Clients that have not answered some notification.
    pub fn waited_for(&self) -> usize {
        let clients = self
            .notifies
            .values()
            .flat_map(|notify| notify.waiting.iter().map(|(client, _)| *client));
        clients.collect::<std::collections::BTreeSet<_>>().len()
    }

    /// Watchers of an object, as (client, cookie).
    pub fn watchers(&self, object: &ObjectId) -> Vec<(ClientId, u64)> {
        self.objects.get(object).into_iter().flat_map(|w| w.keys().copied()).collect()
    }

    /// Registers or renews. A watcher that is back on another session is told what still waits for
    /// it.
    pub fn watch(
        &mut self,
        now: Instant,
        object: &ObjectId,
        client: ClientId,
        cookie: u64,
        from: &Peer,
        timeout_ms: u64,
    ) -> Result<(), OpError> {
        let (id, session) = ((client, cookie), from.session);
        let known = self.objects.get(object);
        if known.is_none_or(|watchers| !watchers.contains_key(&id)) {
            let own = |(client, _): &&WatcherId| client.entity == id.0.entity;
            let (all, own) =
                known.map_or((0, 0), |w| (w.len() as u64, w.keys().filter(own).count() as u64));
            if own + 1 > WATCHERS_MAX.saturating_sub(all + 1) {
                let text = format!(
                    "{object} has {all} watchers, {own} of them {}'s: no more",
                    from.entity
                );
                return Err(OpError::new(ErrorCode::Busy, text));
            }
            if !self.watcher_shares.take(&client.entity, 1) {
                let text = format!("{} watches too many objects of this PG", from.entity);
                return Err(OpError::new(ErrorCode::Busy, text));
            }
        }
        let watchers = self.objects.entry(object.clone()).or_default();
        let timeout = Duration::from_millis(clamp(timeout_ms));
        let watcher = Watcher {
            entity: from.entity.clone(),
            session: Some(session),
            timeout,
            expires: now + timeout,
        };
        let before = watchers.insert(id, watcher);
        if before.is_none_or(|before| before.session != Some(session)) {
            for (&notify_id, notify) in &self.notifies {
                if notify.object == *object && notify.waiting.contains(&id) {
                    let event = event(object, cookie, notify_id, notify.payload.clone());
                    self.out.push(WatchOutput::Send { session, event });
                }
            }
        }
        Ok(())
    }

    /// Ends a watch at its client's wish. Notifications that wait for it count it as missed.
    pub fn unwatch(&mut self, object: &ObjectId, client: ClientId, cookie: u64) {
        self.drop_watchers(object, &[(client, cookie)], false);
    }

    /// Tells every watcher. The same request again, while its notification is under way, starts no
    /// other.
    pub fn notify(
        &mut self,
        now: Instant,
        object: &ObjectId,
        request: RequestId,
        payload: Bytes,
        timeout_ms: u64,
    ) -> Result<(), OpError> {
        if self.notifies.values().any(|notify| notify.request == request) {
            return Ok(());
        }
        if !self.notify_shares.take(&request.client.entity, 1) {
            let text = format!("{} notifications are in progress in this PG", self.notifies.len());
            return Err(OpError::new(ErrorCode::Busy, text));
        }
        let notify_id = self.next_notify;
        self.next_notify += 1;
        let watchers = self.objects.get(object);
        for (&(_, cookie), watcher) in watchers.into_iter().flatten() {
            if let Some(session) = watcher.session {
                let event = event(object, cookie, notify_id, payload.clone());
                self.out.push(WatchOutput::Send { session, event });
            }
        }
        let mut waiting: BTreeSet<WatcherId> = self.watchers(object).into_iter().collect();
        if mutant!(NotifyLost) {
            (self.out, waiting) = Default::default();
        }
        let deadline = now + Duration::from_millis(clamp(timeout_ms));
        let (object, reply) = (object.clone(), NotifyReply::default());
        let notify = PendingNotify { object, request, payload, waiting, reply, deadline };
        self.notifies.insert(notify_id, notify);
        self.end_if_done(notify_id);
        Ok(())
    }

    /// Takes a watcher's reply to a notification; one that nobody waits for is ignored. If the
    /// notifier's share has no room for the reply, the watcher counts as missed.
    pub fn ack(&mut self, notify_id: u64, client: ClientId, cookie: u64, reply: Bytes) {
        let Some(notify) = self.notifies.get_mut(&notify_id) else { return };
        if notify.waiting.remove(&(client, cookie)) {
            if self.reply_shares.take(&notify.request.client.entity, reply.len() as u64) {
                notify.reply.acks.push(NotifyAckFrom { client: client.number, cookie, reply });
            } else {
                notify.reply.missed.push(client.number);
            }
            self.end_if_done(notify_id);
        }
    }

    /// A session is gone: its watchers have until their timeout to come back.
    pub fn session_closed(&mut self, session: SessionId) {
        for watcher in self.objects.values_mut().flat_map(BTreeMap::values_mut) {
            if watcher.session == Some(session) {
                watcher.session = None;
            }
        }
    }

    /// Clients that are fenced or have lost their rights watch nothing any more.
    pub fn retain(&mut self, may_watch: impl Fn(&ObjectId, &EntityName, ClientId) -> bool) {
        let gone = |object: &ObjectId, watchers: &BTreeMap<WatcherId, Watcher>| {
            let gone =
                watchers.iter().filter(|(id, watcher)| !may_watch(object, &watcher.entity, id.0));
            gone.map(|(&id, _)| id).collect::<Vec<_>>()
        };
        let all: Vec<_> = self.objects.iter().map(|(o, w)| (o.clone(), gone(o, w))).collect();
        for (object, watchers) in all {
            self.drop_watchers(&object, &watchers, true);
        }
    }

    /// Disconnects every watcher, before the registry is dropped. Notifications end without a reply:
    /// their requests run again.
    pub(crate) fn disconnect_all(&mut self) {
        self.retain(|_, _, _| false);
        self.out.retain(|output| matches!(output, WatchOutput::Send { .. }));
    }

    /// The object was removed: whoever watches it is told that this is over.
    pub fn object_removed(&mut self, object: &ObjectId) {
        let all = self.watchers(object);
        self.drop_watchers(object, &all, true);
    }

    /// Ends what has run out.
    pub fn tick(&mut self, now: Instant) {
        let mut expired: Vec<(ObjectId, Vec<WatcherId>)> = Vec::new();
        for (object, watchers) in &self.objects {
            let late: Vec<WatcherId> =
                watchers.iter().filter(|(_, w)| w.expires <= now).map(|(&id, _)| id).collect();
            if !late.is_empty() {
                expired.push((object.clone(), late));
            }
        }
        for (object, watchers) in expired {
            self.drop_watchers(&object, &watchers, true);
        }
        let late: Vec<u64> =
            self.notifies.iter().filter(|(_, n)| n.deadline <= now).map(|(&id, _)| id).collect();
        for id in late {
            self.end(id);
        }
    }

    /// When the next watch or notification runs out, and `tick` is due.
    #[inline]
    pub fn next_deadline(&self) -> Option<Instant> {
        if self.objects.is_empty() && self.notifies.is_empty() {
            return None;
        }
        let watchers = self.objects.values().flat_map(BTreeMap::values).map(|w| w.expires);
        watchers.chain(self.notifies.values().map(|n| n.deadline)).min()
    }

    fn drop_watchers(&mut self, object: &ObjectId, watchers: &[WatcherId], tell: bool) {
        let Some(of_object) = self.objects.get_mut(object) else { return };
        for id in watchers {
            let Some(watcher) = of_object.remove(id) else { continue };
            self.watcher_shares.give_back(&id.0.entity, 1);
            self.saves.mark(object);
            if let Some(session) = watcher.session
                && tell
            {
                let event =
                    WatchEvent { disconnected: true, ..event(object, id.1, 0, Bytes::new()) };
                self.out.push(WatchOutput::Send { session, event });
            }
        }
        if of_object.is_empty() {
            self.objects.remove(object);
        }
        let mut touched = Vec::new();
        for (&notify_id, notify) in &mut self.notifies {
            for id in watchers {
                if notify.object == *object && notify.waiting.remove(id) {
                    notify.reply.missed.push(id.0.number);
                    touched.push(notify_id);
                }
            }
        }
        for notify_id in touched {
            self.end_if_done(notify_id);
        }
    }

    fn end_if_done(&mut self, notify_id: u64) {
        if self.notifies.get(&notify_id).is_some_and(|notify| notify.waiting.is_empty()) {
            self.end(notify_id);
        }
    }

    fn end(&mut self, notify_id: u64) {
        let Some(notify) = self.notifies.remove(&notify_id) else { return };
        let entity = notify.request.client.entity;
        self.notify_shares.give_back(&entity, 1);
        let replies: usize = notify.reply.acks.iter().map(|ack| ack.reply.len()).sum();
        self.reply_shares.give_back(&entity, replies as u64);
        let mut reply = notify.reply;
        reply.missed.extend(notify.waiting.iter().map(|id| id.0.number));
        self.out.push(WatchOutput::Notified { request: notify.request, reply });
    }
}

fn clamp(timeout_ms: u64) -> u64 {
    if timeout_ms == 0 { TIMEOUT_MS_DEFAULT } else { timeout_ms.min(TIMEOUT_MS_MAX) }
}

fn event(object: &ObjectId, cookie: u64, notify_id: u64, payload: Bytes) -> WatchEvent {
    WatchEvent {
        object: Some(ObjectName::from(object)),
        cookie,
        notify_id,
        payload,
        disconnected: false,
    }
}

#[cfg(test)]
mod tests;
