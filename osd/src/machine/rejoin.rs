//! What an OSD does once an operator has chosen between two histories: it offers its own if that was
//! chosen, and leaves it if not.
//!
//! ```text
//! Member --(notice: discarded)--> Asking --(Rejoin: the PGs to keep)--> Deleting
//!   ^                                                                      |
//!   +-------(the others are gone: drops its osdmaps, boots as new)---------+
//! ```
//!
//! Only the last step changes its anchor, so after a crash it starts over.

use super::Osd;
use super::maps_keeper::MapsKeeper;
use crate::OsdEffect;
use crate::pg::State;
use nacre_extension::{Embedded, RejoinRequest};
use nacre_history::{Anchor, Offer, Rejoin};
use nacre_store::{OSD_META, ObjectStore};
use nacre_types::{Instant, Outbox, PgId, reached};
use nacre_wire::messages::{Command, LogLevel};
use nacre_wire::{Address, Transaction};

/// An offer's incrementals leave room in a command for the osdmap and the copy of the state.
const INCREMENTALS_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
pub(super) enum RejoinStage {
    /// No choice has gone against this OSD's history.
    #[default]
    Member,
    /// It serves nothing, and asks the monitors which PGs it may keep.
    Asking,
    /// It deletes what the chosen history has its own copies of.
    Deleting(Rejoin),
}

impl RejoinStage {
    pub fn is_discarded(&self) -> bool {
        !matches!(self, RejoinStage::Member)
    }

    /// The shard pools whose shards are being deleted.
    pub fn foreign_shard_pools(&self) -> &[u32] {
        match self {
            RejoinStage::Deleting(rejoin) => &rejoin.foreign_shard_pools,
            RejoinStage::Member | RejoinStage::Asking => &[],
        }
    }

    /// No stage may be skipped: a PG of the discarded history would then peer with the chosen one,
    /// where equal versions name other writes.
    fn advance(&mut self, next: RejoinStage) {
        use RejoinStage::{Asking, Deleting, Member};
        let is_legal = matches!(
            (&*self, &next),
            (Member, Asking) | (Asking, Deleting(_)) | (Deleting(_), Member)
        );
        assert!(is_legal, "an OSD cannot go from {self:?} to {next:?}");
        *self = next;
    }
}

impl<S: ObjectStore> Osd<S> {
    /// Monitors repeat their notice, so this is called in every stage.
    pub(super) fn discard_history(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        if self.core.history.rejoin.is_discarded() {
            return;
        }
        self.core.history.rejoin.advance(RejoinStage::Asking);

        let text = "an operator has chosen another history: this OSD is rebuilt from that";
        self.core.log(out, LogLevel::Warning, text);
        self.leave_intervals(now, out);
    }

    pub(super) fn on_rejoin(&mut self, now: Instant, rejoin: Rejoin, out: &mut Outbox<OsdEffect>) {
        // The request is repeated, so further replies follow. They must delete nothing.
        if !matches!(self.core.history.rejoin, RejoinStage::Asking) {
            return;
        }

        // The pause and the hours belong to the discarded history, and nothing could end them.
        self.core.shared.budget.hours = Default::default();
        let dropped = self.pgs.keys().filter(|id| !rejoin.keep.contains(&id.as_u64()));
        for id in dropped.copied().collect::<Vec<PgId>>() {
            self.with_pg(now, out, id, |pg, ctx| {
                if *pg.state() != State::Removing {
                    pg.start_removal(ctx);
                }
            });
        }
        self.core.history.rejoin.advance(RejoinStage::Deleting(rejoin));
    }

    /// Does what is due in the present stage.
    pub(super) fn follow_choice(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        let is_swept = self.sweep_discarded_shards();
        let history = &self.core.history;
        if let RejoinStage::Deleting(rejoin) = &history.rejoin
            && is_swept
            && self.pgs.values().all(|pg| *pg.state() != State::Removing)
        {
            return self.join_chosen_history(now, rejoin.anchor.clone(), out);
        }

        if now < history.next_command {
            return;
        }
        if matches!(history.rejoin, RejoinStage::Asking) {
            self.send_command(now, &RejoinRequest(self.bare_offer()), out);
        } else if history.wants_offer {
            let offer = Offer {
                incrementals: self.core.maps.last_incrementals(INCREMENTALS_BYTES_MAX),
                state_copy: history.read_copy.as_ref().map(|read| read()).unwrap_or_default(),
                ..self.bare_offer()
            };
            self.send_command(now, &offer, out);
        }
    }

    fn join_chosen_history(
        &mut self,
        now: Instant,
        anchor: Option<Anchor>,
        out: &mut Outbox<OsdEffect>,
    ) {
        reached(if self.pgs.is_empty() { "osd: rejoins empty" } else { "osd: rejoins with PGs" });
        assert!(anchor.is_some(), "without an anchor, the OSD would stop checking histories");
        self.core.history.rejoin.advance(RejoinStage::Member);

        // One transaction has the new anchor and drops the osdmaps. Apart, a crash could leave maps
        // of the discarded history under an anchor of the chosen one.
        let mut t = Transaction::new(OSD_META);
        self.core.history.record.anchor = anchor;
        self.core.maps = MapsKeeper::cleared(&self.core.config.fsid, &mut t);
        self.core.pushed.clear();
        self.core.requests.doubtful.clear();
        self.core.requests.up_thru = None;
        self.become_new(t);

        self.subscribe(now, out);
    }

    fn bare_offer(&self) -> Offer {
        let osdmap = self.core.maps.current().encode();
        Offer { report: self.core.report(), osdmap, ..Offer::default() }
    }

    fn send_command(
        &mut self,
        now: Instant,
        request: &impl Embedded<Part = Command>,
        out: &mut Outbox<OsdEffect>,
    ) {
        self.core.history.next_command = now + self.core.config.tunables.resend_interval;
        let mut command = Command::default();
        request.embed(&mut command);

        // It goes without the usual report, for which a monitor of another history would refuse it.
        out.push(OsdEffect::Send { to: Address::AnyMon, packet: self.core.packet(command) });
    }
}
