//! What a copy remembers while its PG comes to an agreement, beside the state it is in.

use crate::log::{Best, Pieces};
use nacre_types::{EVersion, Epoch, Instant, OsdId};
use std::collections::{BTreeMap, BTreeSet};

/// What a copy has gathered in the peering of one interval.
pub struct Peering {
    /// Primary: whom to ask, by the last look at the past.
    pub probe: BTreeSet<OsdId>,
    /// The interval nobody reachable was a member of.
    pub blocking: Option<(Epoch, Epoch)>,
    /// Logs on their way here.
    pub incoming: BTreeMap<OsdId, Pieces>,
    pub full_log_wanted: bool,
    /// Primary: whose log was chosen.
    pub best: Option<Best>,
    pub next_resend: Instant,
    /// Primary: members that have not confirmed the history shared last.
    pub history_unconfirmed: BTreeSet<OsdId>,
    /// Member: the activation is on its way to the disk.
    pub activation_submitted: bool,
    /// Member: the primary has given one version to two writes.
    pub is_primary_restored: bool,
    /// Primary: the heads of logs that cannot be merged. Kept until their backfill begins, because
    /// taking their OSDs out of the acting set begins another interval.
    pub diverged: BTreeMap<OsdId, EVersion>,
    /// Primary: the other copies that may have lost a last write, with the start that it followed.
    pub(crate) doubts: BTreeMap<OsdId, Epoch>,
}

impl Peering {
    /// Nothing asked and nothing heard; `next_resend` is when to repeat what stays unanswered.
    pub fn new(next_resend: Instant) -> Peering {
        Peering {
            probe: BTreeSet::new(),
            blocking: None,
            doubts: BTreeMap::new(),
            incoming: BTreeMap::new(),
            full_log_wanted: false,
            best: None,
            next_resend,
            history_unconfirmed: BTreeSet::new(),
            activation_submitted: false,
            is_primary_restored: false,
            diverged: BTreeMap::new(),
        }
    }

    /// Another interval: nothing that was said in the last one counts.
    pub fn restart(&mut self) {
        let diverged = std::mem::take(&mut self.diverged);
        *self = Peering { diverged, ..Peering::new(self.next_resend) };
    }
}
