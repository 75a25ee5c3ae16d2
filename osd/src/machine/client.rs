//! A client's request at the door: is this the right OSD, is the sender allowed and not fenced.

use super::Osd;
use super::boot::Phase;
use crate::OsdEffect;
use crate::objects::ops::{ReadCache, is_mutation};
use crate::objects::{listing, rights};
use crate::operations::replica_reads::is_replica_read;
use crate::pg::state::pipeline::{ClientOp, Stage};
use crate::stages::Stopwatch;
use nacre_maps::{Caps, OsdMap};
use nacre_store::ObjectStore;
use nacre_types::{
    ClientId, Epoch, Feature, Instant, Needs, ObjectId, Outbox, PgId, RequestId, mutant,
};
use nacre_wire::op::{
    KEYS_MAX, OBJECT_OPS_MAX, ObjectOpKind, OsdOp, OsdOpReply, ROLLBACKS_MAX, SOURCES_MAX,
};
use nacre_wire::{Address, ErrorCode, Message, NameError, Packet, Peer, SessionId};

/// Where an answer goes, and to what.
#[derive(Clone, Copy)]
pub(crate) struct Asked {
    session: SessionId,
    request: RequestId,
    pg: Option<PgId>,
}

impl Asked {
    /// Keeps what is needed to answer a request once its packet has been handed on.
    pub fn of(from: &Peer, packet: &Packet) -> Asked {
        Asked { session: from.session, request: packet.request, pg: packet.pg }
    }
}

impl<S: ObjectStore> Osd<S> {
    pub(crate) fn on_osd_op(
        &mut self,
        now: Instant,
        from: Peer,
        packet: &mut Packet,
        out: &mut Outbox<OsdEffect>,
    ) {
        if self.core.phase == Phase::Stopped {
            return;
        }
        if !mutant!(NumbersShared) {
            packet.request.client = ClientId::of(&from.entity, packet.request.client.number);
        }
        // Before it is kept, or looked up for.
        if matches!(&packet.message, Message::OsdOp(op) if !op.is_lineage_bounded()) {
            let text = format!(
                "at most {ROLLBACKS_MAX} rollbacks and {SOURCES_MAX} sources, named first in a request"
            );
            return self.refuse_op(Asked::of(&from, packet), ErrorCode::TooLarge, text, out);
        }
        let may_change = self.may_not_know_yet(&packet.message);
        let not_yet = |code| match code {
            ErrorCode::NotPermitted if may_change => ErrorCode::TryAgain,
            code => code,
        };
        // Nothing is kept for somebody who may do nothing here.
        let Some(auth) = &self.core.auth else {
            let text =
                format!("{} has not yet received the authmap from a monitor", self.core.config.id);
            return self.refuse_op(Asked::of(&from, packet), ErrorCode::TryAgain, text, out);
        };
        let Some(caps) = rights::caps(auth, &from.entity) else {
            let text = format!(
                "{} may not use objects: it has no osd caps; an administrator grants some with `nacre auth caps`",
                from.entity
            );
            let code = not_yet(ErrorCode::NotPermitted);
            return self.refuse_op(Asked::of(&from, packet), code, text, out);
        };
        if packet.epoch > self.core.maps.epoch()
            || matches!(self.core.phase, Phase::Starting | Phase::Booting)
        {
            return self.hold(now, from, std::mem::replace(packet, Packet::placeholder()), out);
        }
        let asked = Asked::of(&from, packet);
        if self.core.history.is_halted {
            let text = "the cluster is halted, because it may lack acknowledged writes: see \
                        MON_ROLLED_BACK in `nacre health detail`";
            return self.refuse_op(asked, ErrorCode::TryAgain, text.into(), out);
        }
        if let Message::OsdOp(OsdOp { times: Some(times), .. }) = &packet.message {
            self.core.stages.told(packet.request.client, times);
        }
        let (request, knows_limits) = (packet.request, packet.level.has(nacre_types::Feature::Qos));
        match self.check_op(now, from, caps, packet) {
            Ok((id, op)) => self.with_pg(now, out, id, |pg, ctx| {
                pg.admit(ctx, op);
                if knows_limits {
                    pg.announce_limit(ctx, request);
                }
            }),
            Err((code, message)) => self.refuse_op(asked, not_yet(code), message, out),
        }
    }

    /// Answers a request of which nothing was done.
    pub(crate) fn refuse_op(
        &self,
        asked: Asked,
        code: ErrorCode,
        message: String,
        out: &mut Outbox<OsdEffect>,
    ) {
        let reply = OsdOpReply { code: code as i32, message, ..OsdOpReply::default() };
        let mut packet = self.core.packet(reply).request(asked.request);
        packet.pg = asked.pg;
        out.push(OsdEffect::Send { to: Address::Session(asked.session), packet });
    }

    fn check_op(
        &self,
        now: Instant,
        from: Peer,
        caps: &Caps,
        packet: &mut Packet,
    ) -> Result<(PgId, Box<ClientOp>), (ErrorCode, String)> {
        let weight = packet.weight();
        let Message::OsdOp(message) = &mut packet.message else {
            return Err((ErrorCode::Internal, "no operation".into()));
        };
        let map: &OsdMap = self.core.maps.current();
        if message.ops.len() > OBJECT_OPS_MAX {
            let text = format!(
                "{} operations in one request, at most {OBJECT_OPS_MAX}",
                message.ops.len()
            );
            return Err((ErrorCode::InvalidArgument, text));
        }
        let keys: usize =
            message.ops.iter().filter_map(|op| op.kind.as_ref()).map(ObjectOpKind::keys).sum();
        if keys > KEYS_MAX {
            let text = format!("{keys} keys in one request, at most {KEYS_MAX}");
            return Err((ErrorCode::TooLarge, text));
        }
        if message.ops.iter().any(|op| op.kind.is_none()) {
            return Err((
                ErrorCode::NotSupported,
                "an operation is of a kind this version does not know".into(),
            ));
        }
        for kind in message.ops.iter().filter_map(|op| op.kind.as_ref()) {
            if let ObjectOpKind::Index(call) = kind {
                call.check().map_err(|why| (ErrorCode::InvalidArgument, why.to_string()))?;
            }
        }
        let write = is_mutation(&message.ops);
        let (id, object) = match (&message.object, &message.list) {
            (Some(name), None) => {
                let object =
                    name.decode().map_err(|e| (ErrorCode::InvalidArgument, e.to_string()))?;
                let mut kinds = message.ops.iter().filter_map(|op| op.kind.as_ref());
                if !kinds.all(ObjectOpKind::takes_legacy_name) && object.has_legacy_name() {
                    return Err((ErrorCode::InvalidArgument, NameError::Tag.to_string()));
                }
                // Release 0.1.0 could not decode the log entry.
                if write && !map.has(Feature::LegacyNameRemoval) && object.has_legacy_name() {
                    let text =
                        "an object of this name can be removed only after `nacre upgrade finish`";
                    return Err((ErrorCode::InvalidArgument, text.into()));
                }
                let id = map.object_pg(&object).ok_or_else(|| no_pool(object.pool))?;
                (id, object)
            }
            (None, Some(list)) => {
                if let Some(problem) = listing::problem(list) {
                    return Err((ErrorCode::InvalidArgument, problem.into()));
                }
                let id = packet
                    .pg
                    .ok_or((ErrorCode::InvalidArgument, "a listing names no PG".to_string()))?;
                if !map.pg_exists(id) {
                    return Err(no_pool(id.pool));
                }
                // Listings queue among themselves, under a name that no object has.
                let object = ObjectId {
                    pool: id.pool,
                    hash: 0,
                    namespace: String::new(),
                    name: String::new(),
                    snap: nacre_types::SnapId::HEAD,
                };
                (id, object)
            }
            _ => {
                return Err((
                    ErrorCode::InvalidArgument,
                    "a request names an object or a listing".into(),
                ));
            }
        };
        if map.coded_pg(id).is_some() {
            return Err((
                ErrorCode::NotFound,
                format!("pool {} holds only shards of another pool", id.pool),
            ));
        }
        let auth = self.core.auth.as_ref();
        rights::check(Some(caps), map, &from.entity, message, id.pool, &object.namespace)?;
        let refusal =
            map.pool(id.pool).and_then(|pool| pool.refuses_level(&from.entity, packet.level));
        let of_images = || super::first_clients::refusal(packet.level, &object, &message.ops);
        if let Some(text) = refusal.or_else(of_images) {
            return Err((ErrorCode::NotPermitted, text));
        }
        let client = packet.request.client;
        rights::check_fence(map, &from.entity, client, &object)?;
        let primary = map.pg(id).and_then(|place| place.primary());
        let me = self.core.config.id;
        let (is_up, pg) = (self.core.phase == Phase::Up, self.pgs.get(&id));
        if !(primary == Some(me) || is_up && is_replica_read(map, id, me, message)) || pg.is_none()
        {
            let text = match primary {
                Some(primary) => {
                    format!("the primary of PG {id} is {primary}, by epoch {}", map.epoch())
                }
                None => format!("PG {id} has no primary in epoch {}", map.epoch()),
            };
            return Err((ErrorCode::TryAgain, text));
        }
        // A request queued there would be dropped with the copy.
        if pg.is_some_and(|pg| matches!(pg.state(), crate::pg::State::Removing)) {
            return Err((ErrorCode::TryAgain, format!("PG {id} is being recreated")));
        }
        let stopwatch = Stopwatch::start(message.measured, now);
        let op = Box::write(
            Box::new_uninit(),
            ClientOp {
                from,
                request: packet.request,
                sent_in: packet.epoch,
                judged: (auth.map_or(Epoch::ZERO, |auth| auth.epoch), map.epoch()),
                weight,
                message: std::mem::take(message),
                data: std::mem::take(&mut packet.data),
                object: object.into(),
                write,
                received: now,
                stage: Stage::Queued,
                reads: ReadCache::new(),
                wanted: Vec::new(),
                arrived: Vec::new(),
                fetching: Default::default(),
                wait: Needs::Turn,
                watch: Vec::new(),
                stopwatch,
            },
        );
        Ok((id, op))
    }
}

fn no_pool(pool: nacre_types::PoolId) -> (ErrorCode, String) {
    (ErrorCode::NotFound, format!("there is no pool {pool}"))
}
