//! Holds a request about shards back while its index rows are fetched.
//!
//! To the protocol that is only a slow network, which may also reorder such requests. The checks of
//! the sender run afterwards, so a primary that has been replaced meanwhile is refused.

use super::Osd;
use super::boot::Phase;
use super::shards::BATCH_MAX;
use crate::OsdEffect;
use crate::objects::stored::rehearse_removal;
use crate::objects::stripes::Sharers;
use crate::pg::fetching::Fetching;
use crate::pg::shared::ShardPacket;
use crate::token::Purpose;
use nacre_erasure::messages::Body;
use nacre_store::ObjectStore;
use nacre_types::{Instant, OsdId, Outbox};
use nacre_wire::ObjectName;
use std::collections::{BTreeMap, BTreeSet};

/// With more waiting, the reactor waits for the rows itself, which slows the senders down.
const CALLS_MAX: usize = 1024;
const BYTES_MAX: usize = 32 << 20;

/// The requests that wait, by number, and the bytes of their payloads.
#[derive(Debug, Default)]
pub(crate) struct ColdCalls {
    waiting: BTreeMap<u64, (OsdId, ShardPacket, Fetching)>,
    last_number: u64,
    bytes: usize,
}

/// Reads the rows that serving the request would.
fn rehearse(store: &dyn ObjectStore, packet: &ShardPacket) {
    let decode = |names: &[ObjectName]| {
        Vec::from_iter(names.iter().take(BATCH_MAX).filter_map(|name| name.decode().ok()))
    };
    match &packet.message.body {
        Some(Body::Read(read)) => {
            read.shard.decode().iter().for_each(|shard| store.rehearse_read(shard, 0..u64::MAX));
        }
        Some(Body::Put(put)) => put.shard.decode().iter().for_each(|shard| _ = store.stat(shard)),
        Some(Body::Delete(delete)) => {
            decode(&delete.shards).iter().for_each(|shard| rehearse_removal(store, shard));
        }
        Some(Body::List(list)) if list.after <= list.end => {
            let _ = store.list(&list.after, false, &list.end, BATCH_MAX);
        }
        Some(Body::Confirm(confirm)) => {
            for hash in BTreeSet::from_iter(decode(&confirm.shards).iter().map(|it| it.hash)) {
                let _ = Sharers::load(store, packet.pg.pool, hash);
            }
        }
        Some(Body::List(_) | Body::Reply(_) | Body::Stray(())) | None => {}
    }
}

impl<S: ObjectStore> Osd<S> {
    pub(super) fn on_shard_packet(
        &mut self,
        now: Instant,
        from: OsdId,
        packet: ShardPacket,
        out: &mut Outbox<OsdEffect>,
    ) {
        if self.core.phase != Phase::Stopped {
            self.serve_with_rows(now, (from, packet, Fetching::default()), out);
        }
    }

    pub(super) fn on_shard_rows(&mut self, now: Instant, number: u64, out: &mut Outbox<OsdEffect>) {
        let calls = &mut self.core.cold_calls;
        let Some((from, packet, mut fetching)) = calls.waiting.remove(&number) else { return };
        calls.bytes -= packet.data.bytes.len();
        fetching.end();
        if self.core.phase != Phase::Stopped {
            self.serve_with_rows(now, (from, packet, fetching), out);
        }
    }

    fn serve_with_rows(
        &mut self,
        now: Instant,
        (from, packet, mut fetching): (OsdId, ShardPacket, Fetching),
        out: &mut Outbox<OsdEffect>,
    ) {
        let calls = &self.core.cold_calls;
        let number = calls.last_number + 1;
        let may_wait = calls.waiting.len() < CALLS_MAX && calls.bytes < BYTES_MAX;
        let work = |store: &dyn ObjectStore| rehearse(store, &packet);
        if !may_wait
            || !self.core.store.has_slow_index()
            || self.map().pool(packet.pg.pool).is_none()
            || self.core.ctx(now, out).has_rows(&mut fetching, Purpose::ShardRows(number), work)
        {
            return self.serve_shard_packet(now, from, packet, out);
        }

        let calls = &mut self.core.cold_calls;
        calls.last_number = number;
        calls.bytes += packet.data.bytes.len();
        calls.waiting.insert(number, (from, packet, fetching));
    }
}
