//! The client as a witness. It shows the monitors the newest of their states that it has seen, which
//! is the only proof left if all of a cluster's machines are restored together.

use super::Objecter;
use nacre_history::{Anchor, Notice, Report, Verdict, attach, attached};
use nacre_maps::OsdMap;
use nacre_types::{EntityName, Epoch, Instant};
use nacre_wire::{Data, Packet};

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
    pub(crate) fn assume_report(&mut self, report: &Data) {
        self.following.witness.anchor = attached::<Report>(report).and_then(|report| report.anchor);
    }

    /// Takes the notice that may come with a monitor's maps. Returns whether those are to be used.
    pub(super) fn on_notice(&mut self, now: Instant, payload: &Data) -> bool {
        let Some(notice) = attached::<Notice>(payload) else { return true };
        let (following, verdict) = (&mut self.following, notice.verdict());
        let witness = &mut following.witness;
        let rank = |anchor: &Option<Anchor>| anchor.as_ref().map(Anchor::rank).unwrap_or_default();
        let (own, theirs) = (rank(&witness.anchor), rank(&notice.anchor));
        if theirs > own && matches!(verdict, Verdict::Shared | Verdict::Discarded) {
            // An OSD of the other history may have sent its osdmap, whatever the anchor says.
            if witness.anchor.is_some() && theirs.0 > own.0 {
                (following.need_full, following.newest_seen) = (true, Epoch::ZERO);
                following.next_subscribe = now;
            }
            // A monitor's own client keeps nothing between requests, and is never restarted.
            witness.is_discarded |= verdict == Verdict::Discarded
                && witness.has_used_objects
                && !matches!(self.config.entity, EntityName::Mon(_));
            witness.anchor = notice.anchor;
        }
        verdict == Verdict::Shared && theirs.0 >= own.0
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
