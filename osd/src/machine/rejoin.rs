//! What an OSD does once an operator has chosen between two histories: it offers its own if that was
//! chosen, and leaves it if not.
//!
//! ```text
//! discarded --> asks which PGs to keep --> deletes the others --> drops its osdmaps --> boots as new
//! ```
//!
//! Only the last step changes its anchor, so after a crash it starts over.

use super::Osd;
use super::maps_keeper::MapsKeeper;
use crate::OsdEffect;
use crate::pg::State;
use nacre_history::{OFFER, Offer, REJOIN, Rejoin};
use nacre_store::{OSD_META, ObjectStore};
use nacre_types::{Instant, Outbox, PgId, reached};
use nacre_wire::messages::{Command, CommandReply, LogLevel};
use nacre_wire::{Address, Transaction};
use prost::Message as _;

/// An offer's incrementals leave room in a command for the osdmap and the copy of the state.
const INCREMENTALS_BYTES_MAX: usize = 1 << 20;

impl<S: ObjectStore> Osd<S> {
    pub(super) fn discard_history(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        if !std::mem::replace(&mut self.core.history.is_discarded, true) {
            let text = "an operator has chosen another history: this OSD is rebuilt from that";
            self.core.log(out, LogLevel::Warning, text);
            self.leave_intervals(now, out);
        }
    }

    pub(super) fn on_command_reply(
        &mut self,
        now: Instant,
        reply: CommandReply,
        out: &mut Outbox<OsdEffect>,
    ) {
        let history = &self.core.history;
        let is_awaited = history.is_discarded && history.rejoin.is_none() && reply.code == 0;
        let rejoin = Rejoin::decode(reply.output).ok().filter(|it| it.anchor.is_some());
        let Some(rejoin) = rejoin.filter(|_| is_awaited) else { return };
        let dropped = self.pgs.keys().filter(|id| !rejoin.keep.contains(&id.as_u64()));
        for id in dropped.copied().collect::<Vec<PgId>>() {
            self.with_pg(now, out, id, |pg, ctx| {
                if *pg.state() != State::Removing {
                    pg.start_removal(ctx);
                }
            });
        }
        self.core.history.rejoin = Some(rejoin);
    }

    pub(super) fn follow_choice(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        let is_swept = self.sweep_discarded_shards();
        let (history, pgs) = (&mut self.core.history, &self.pgs);
        let is_done =
            |_: &mut Rejoin| is_swept && pgs.values().all(|pg| *pg.state() != State::Removing);
        if let Some(rejoin) = history.rejoin.take_if(is_done) {
            reached(if pgs.is_empty() { "osd: rejoins empty" } else { "osd: rejoins with PGs" });
            (history.record.anchor, history.is_discarded) = (rejoin.anchor, false);
            let mut t = Transaction::new(OSD_META);
            self.core.maps = MapsKeeper::cleared(&self.core.config.fsid, &mut t);
            self.core.pushed.clear();
            self.core.requests.doubtful.clear();
            self.core.requests.up_thru = None;
            self.become_new(t);
            return self.subscribe(now, out);
        }
        let asks = history.is_discarded && history.rejoin.is_none();
        if !(asks || history.wants_offer) || now < history.next_command {
            return;
        }
        history.next_command = now + self.core.config.tunables.resend_interval;
        let (core, osdmap) = (&self.core, self.core.maps.current().encode());
        let mut offer = Offer { report: core.report(), osdmap, ..Offer::default() };
        if !asks {
            offer.incrementals = core.maps.last_incrementals(INCREMENTALS_BYTES_MAX);
            offer.state_copy =
                core.history.read_copy.as_ref().map(|read| read()).unwrap_or_default();
        }
        let json = if asks { REJOIN } else { OFFER }.into();
        let packet = core.packet(Command { json, input: offer.encode_to_vec().into() });
        out.push(OsdEffect::Send { to: Address::AnyMon, packet });
    }
}
