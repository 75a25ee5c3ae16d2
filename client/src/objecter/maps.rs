//! Following the osdmap and the monmap: subscribing at whichever monitor answers, applying what
//! comes.

use super::Objecter;
use super::call::{Ask, Call, State};
use crate::ClientEffect;
use crate::slot::Reply;
use nacre_maps::{AuthMap, FsMap, Incremental, MonMap, OsdMap};
use nacre_types::{EntityName, Epoch, Instant, Outbox};
use nacre_wire::messages::{LogLevel, MapRequest, Maps, Subscribe};
use nacre_wire::{Address, ErrorCode, OpError, Packet, SessionId};
use std::rc::Rc;
use std::time::Duration;

/// How often a client without a map asks for one.
const ASK_PERIOD: Duration = Duration::from_secs(1);
/// How often it renews its subscription, in case its monitor was replaced unnoticed.
const RENEW_PERIOD: Duration = Duration::from_secs(10);
/// Least time between two requests for a newer map that somebody has mentioned.
const CATCH_UP_PERIOD: Duration = Duration::from_millis(200);
/// One monitor may not know yet a client that was made a moment ago; what is refused so often is
/// meant.
const REFUSALS_BELIEVED: u32 = 2;
/// The requests of a search at which it leaves even a monitor that replies, which may be cut off
/// from the quorum. Later, such a monitor closes its sessions itself.
const SEARCH_TURNS: [u32; 3] = [3, 6, 9];

#[derive(Debug, Default)]
pub(super) struct Following {
    /// When a search for a newer fsmap last sent a request, and how many it has sent.
    search: Option<(Instant, u32)>,
    pub(super) osdmap: Option<Rc<OsdMap>>,
    pub(super) monmap: Option<MonMap>,
    pub(super) fsmap: Option<Rc<FsMap>>,
    /// Only metadata servers see it.
    pub(super) authmap: Option<Rc<AuthMap>>,
    pub(super) next_subscribe: Instant,
    /// Of the authmap as the monitors have it, which clients do not see.
    pub(super) auth_epoch: u64,
    /// Newest epoch anybody has mentioned.
    pub(super) newest_seen: Epoch,
    /// The map has to come whole: an incremental did not fit.
    pub(super) need_full: bool,
    /// When a monitor last said anything.
    pub(super) mon_heard: Option<Instant>,
    /// Why no monitor could be reached, if that was so lately.
    pub(super) unreachable: Option<String>,
    /// And whether because certificates are not accepted.
    pub(super) rejected: bool,
    /// Subscriptions refused since maps last came.
    pub(super) refusals: u32,
    pub(super) witness: super::history::Witness,
}

impl Following {
    pub(super) fn epoch(&self) -> Epoch {
        self.osdmap.as_ref().map_or(Epoch::ZERO, |map| map.epoch())
    }
}

impl Objecter {
    pub(super) fn subscribe(&mut self, now: Instant, out: &mut Outbox<ClientEffect>) {
        // A monitor replies only if it has something new, and only one that has replied can be left.
        let needs_reply = self.following.search.is_some_and(|(at, _)| now.since(at) < ASK_PERIOD)
            || self.mon_session.is_none()
                && self.calls.values().any(|call| matches!(call.ask, Ask::FsMap(_)));
        let following = &mut self.following;
        let settled = following.osdmap.is_some() && following.newest_seen <= following.epoch();
        following.next_subscribe = now + if settled { RENEW_PERIOD } else { ASK_PERIOD };
        let epoch = following.epoch();
        let message = Subscribe {
            osdmap: if following.need_full { 0 } else { epoch.0 },
            monmap: following.monmap.as_ref().filter(|_| !needs_reply).map_or(0, |map| map.epoch.0),
            fsmap: following.fsmap.as_ref().map_or(0, |map| map.epoch.0),
            authmap: following.authmap.as_ref().map_or(0, |map| map.epoch.0),
            version: env!("CARGO_PKG_VERSION").into(),
            instance: self.config.client_id.number,
            ..Subscribe::default()
        };
        let packet = following.witness.with_report(Packet::new(epoch, message));
        out.push(ClientEffect::Send { to: Address::AnyMon, packet });
    }

    /// Renews the subscription each second while this is called, and leaves a silent monitor. A lost
    /// subscription otherwise goes unnoticed for as long as a new metadata server waits for a mount.
    pub(crate) fn search_fsmap(&mut self) {
        let (now, following) = (self.now, &mut self.following);
        let last = following.search.filter(|&(at, _)| now.since(at) < 3 * ASK_PERIOD);
        if last.is_some_and(|(at, _)| now.since(at) < ASK_PERIOD) {
            return;
        }
        let count = last.map_or(1, |(_, count)| count.saturating_add(1));
        (following.search, following.next_subscribe) = (Some((now, count)), now);
        let is_silent = last.is_some_and(|(at, _)| following.mon_heard < Some(at));
        let has_others = following.monmap.as_ref().is_some_and(|map| map.mons.len() > 1);
        self.leaves_monitor |= is_silent || has_others && SEARCH_TURNS.contains(&count);
        if self.leaves_monitor && self.mon_session.is_some() {
            // The end of the session subscribes. An earlier request would dial the same monitor.
            following.next_subscribe = now + ASK_PERIOD;
        }
    }

    /// Somebody's map is at `epoch`: gets it, from there if it is an OSD, and from the monitors.
    pub(super) fn heard_of(
        &mut self,
        now: Instant,
        epoch: Epoch,
        osd: Option<SessionId>,
        out: &mut Outbox<ClientEffect>,
    ) {
        let mine = self.following.epoch();
        if epoch <= mine || epoch <= self.following.newest_seen {
            return;
        }
        self.following.newest_seen = epoch;
        if let Some(session) = osd
            && mine > Epoch::ZERO
        {
            let packet = Packet::new(mine, MapRequest { after: mine.0, full: false });
            out.push(ClientEffect::Send { to: Address::Session(session), packet });
        }
        let soon = now + CATCH_UP_PERIOD;
        self.following.next_subscribe = self.following.next_subscribe.min(soon);
    }

    /// What needs the monitors keeps trying, unless it is certain that they will not have us.
    pub(super) fn on_unreachable(
        &mut self,
        now: Instant,
        reason: String,
        rejected: bool,
        out: &mut Outbox<ClientEffect>,
    ) {
        if rejected {
            let text = format!("no monitor can be used: {reason}");
            self.fail_waiting(now, &OpError::new(ErrorCode::NotPermitted, text), out);
        }
        self.following.unreachable = Some(reason);
        self.following.rejected = rejected;
    }

    /// The monitors give us no maps: what waits for one waits in vain.
    pub(super) fn subscription_refused(
        &mut self,
        now: Instant,
        error: &OpError,
        out: &mut Outbox<ClientEffect>,
    ) {
        self.following.refusals += 1;
        if self.following.refusals < REFUSALS_BELIEVED {
            return;
        }
        self.fail_waiting(now, error, out);
    }

    /// Fails what waits for the monitors. Operations that an osdmap is there for may yet be done.
    fn fail_waiting(&mut self, now: Instant, error: &OpError, out: &mut Outbox<ClientEffect>) {
        let mapless = self.following.osdmap.is_none();
        let waits = |call: &Call| match call.ask {
            Ask::Map(_) | Ask::FsMap(_) | Ask::Monitors(_) => true,
            _ => mapless && matches!(call.state, State::Unroutable(_)),
        };
        let waiting: Vec<u64> =
            self.calls.iter().filter(|(_, call)| waits(call)).map(|(seq, _)| *seq).collect();
        for seq in waiting {
            self.finish(now, seq, Err(error.clone()), out);
        }
    }

    pub(super) fn on_maps(&mut self, now: Instant, maps: Maps, out: &mut Outbox<ClientEffect>) {
        if !maps.fsid.is_empty() && maps.fsid != self.config.fsid {
            let text =
                format!("ignored maps of another cluster ({}): wrong monitor address?", maps.fsid);
            out.push(ClientEffect::Log { level: LogLevel::Error, text });
            return;
        }
        self.following.refusals = 0;
        self.following.auth_epoch = self.following.auth_epoch.max(maps.auth_epoch);
        if let Some(bytes) = &maps.monmap {
            match MonMap::decode(bytes) {
                Ok(map)
                    if self.following.monmap.as_ref().is_none_or(|mine| mine.epoch < map.epoch) =>
                {
                    self.following.monmap = Some(map);
                }
                Ok(_) => {}
                Err(error) => log(out, format!("ignored a monmap: {error}")),
            }
        }
        if let Some(bytes) = &maps.fsmap {
            match FsMap::decode(bytes) {
                Ok(map) => self.on_fsmap(now, map, out),
                Err(error) => log(out, format!("ignored an fsmap: {error}")),
            }
        }
        if let Some(bytes) = &maps.authmap
            && matches!(self.config.entity, EntityName::Mds(_))
        {
            let known = self.following.authmap.as_ref().map_or(Epoch::ZERO, |map| map.epoch);
            match AuthMap::decode(bytes) {
                Ok(map) if map.epoch > known => self.following.authmap = Some(Rc::new(map)),
                Ok(_) => {}
                Err(error) => {
                    // The one before may have rights that were taken away.
                    self.following.authmap = None;
                    log(out, format!("all clients are refused: {error}; upgrade this server"));
                }
            }
        }
        let before = self.following.epoch();
        let mut map = self.following.osdmap.clone();
        if let Some(bytes) = &maps.osdmap {
            match OsdMap::decode(bytes) {
                Ok(full) if full.epoch() > before || self.following.need_full => {
                    map = Some(Rc::new(full));
                    self.following.need_full = false;
                }
                Ok(_) => {}
                Err(error) => log(out, format!("ignored an osdmap: {error}")),
            }
        }
        for bytes in &maps.incrementals {
            let step = match Incremental::decode(bytes) {
                Ok(step) => step,
                Err(error) => {
                    log(out, format!("ignored an osdmap incremental: {error}"));
                    break;
                }
            };
            let Some(base) = &map else { break };
            if step.epoch <= base.epoch() {
                continue;
            }
            match base.apply(&step) {
                Ok(next) => map = Some(Rc::new(next)),
                Err(error) => {
                    log(out, format!("requesting a full osdmap: {error}"));
                    self.following.need_full = true;
                    self.following.next_subscribe = now;
                    break;
                }
            }
        }
        self.following.newest_seen = self.following.newest_seen.max(Epoch(maps.newest));
        let Some(map) = map else { return };
        if map.epoch() != before || self.osdmap().is_some_and(|old| old.hash() != map.hash()) {
            self.following.osdmap = Some(map);
            self.map_changed(now, out);
        }
    }
}

impl Objecter {
    fn on_fsmap(&mut self, now: Instant, map: FsMap, out: &mut Outbox<ClientEffect>) {
        if self.following.fsmap.as_ref().is_some_and(|mine| mine.epoch >= map.epoch) {
            return;
        }
        let epoch = map.epoch;
        self.following.fsmap = Some(Rc::new(map));
        let waits = |call: &Call| matches!(call.ask, Ask::FsMap(after) if after < epoch);
        let waiting: Vec<u64> =
            self.calls.iter().filter(|(_, call)| waits(call)).map(|(seq, _)| *seq).collect();
        for seq in waiting {
            self.finish(now, seq, Ok(Reply::Done), out);
        }
    }
}

fn log(out: &mut Outbox<ClientEffect>, text: String) {
    out.push(ClientEffect::Log { level: LogLevel::Warning, text });
}
