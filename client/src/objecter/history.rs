//! The client as a witness. It shows the monitors the newest of their states that it has seen, which
//! is the only proof left if all of a cluster's machines are restored together.
//! `nacre_history` has a diagram of the protocol.

use super::Objecter;
use nacre_extension::attach;
use nacre_history::{Anchor, Notice, Report, Verdict};
use nacre_maps::OsdMap;
use nacre_types::{EntityName, Epoch, Instant};
use nacre_wire::Packet;
use prost::Message as _;

#[derive(Debug, Default)]
pub(super) struct Witness {
    anchor: Option<Anchor>,
    pub has_used_objects: bool,
    /// What it has cached, and the locks that it holds, are of a history that was given up.
    is_discarded: bool,
}

impl Witness {
    pub fn with_report(&self, packet: Packet) -> Packet {
        attach(packet, &Report { anchor: self.anchor.clone(), ..Report::default() })
    }
}

impl Objecter {
    /// A damaged report counts as none, which is what any other new client has.
    pub(crate) fn assume_report(&mut self, report: &[u8]) {
        self.following.witness.anchor = Report::decode(report).ok().and_then(|it| it.anchor);
    }

    /// Takes the notice that may come with a monitor's maps. Returns whether those are to be used.
    pub(super) fn on_notice(&mut self, now: Instant, notice: Option<&Notice>) -> bool {
        // Monitors send none below level 3.
        let Some(notice) = notice else { return true };
        let following = &mut self.following;
        let witness = &mut following.witness;

        let verdict = notice.verdict();
        let rank = |anchor: &Option<Anchor>| anchor.as_ref().map(Anchor::rank).unwrap_or_default();
        let own @ (own_choices, _) = rank(&witness.anchor);
        let theirs @ (their_choices, _) = rank(&notice.anchor);

        // After `Ahead` or `Forked`, the client keeps its anchor, because that is the proof.
        if theirs > own && matches!(verdict, Verdict::Shared | Verdict::Discarded) {
            // An OSD of the other history may have sent its osdmap, whatever the anchor says.
            if witness.anchor.is_some() && their_choices > own_choices {
                following.need_full = true;
                following.newest_seen = Epoch::ZERO;
                following.next_subscribe = now;
            }

            // A monitor's own client keeps nothing between requests, and is never restarted.
            witness.is_discarded |= verdict == Verdict::Discarded
                && witness.has_used_objects
                && !matches!(self.config.entity, EntityName::Mon(_));
            witness.anchor.clone_from(&notice.anchor);
        }

        // A monitor that has missed a choice may be of the history that was given up.
        verdict == Verdict::Shared && their_choices >= own_choices
    }

    /// Why this client may not use the OSDs any more.
    pub(super) fn fence(&self, map: &OsdMap) -> Option<&'static str> {
        if self.following.witness.is_discarded {
            return Some("this client has seen changes that the cluster has given up: restart it");
        }
        map.is_blocklisted(&self.config.entity, self.config.client_id)
            .then_some("this client is blocklisted: another client took over what it had open")
    }
}
