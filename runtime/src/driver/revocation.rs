//! Notices that the monitors no longer accept a starting OSD, which would otherwise wait for ever.

use crate::messenger::MessengerEvent;
use nacre_types::wording::Phrase;
use nacre_types::{EntityKind, Instant};
use nacre_wire::{Address, Message};
use std::time::Duration;

/// A monitor may not know yet an OSD that was created a moment ago.
const REFUSED_FOR: Duration = Duration::from_secs(5);

/// The reason with which [`run_osd`](super::run_osd) ends for an OSD that the cluster has removed.
pub const REVOKED_REASON: &str = "the monitors have revoked its credential. After `nacre osd \
    replace` or `nacre osd rm`, this disk cannot rejoin: add it as a new disk. After `nacre auth \
    rm`, give it a new credential file";

#[derive(Default)]
pub(super) struct Revocation {
    was_accepted: bool,
    refused_since: Option<Instant>,
}

impl Revocation {
    /// Why the OSD must stop, if it must.
    #[inline]
    pub fn note(&mut self, event: &MessengerEvent, now: impl Fn() -> Instant) -> Option<String> {
        if self.was_accepted {
            return None;
        }
        // Refusals for other reasons have the same codes.
        let is_refusal = match event {
            MessengerEvent::Received { from, packet } if from.entity.kind() == EntityKind::Mon => {
                self.was_accepted = matches!(packet.message, Message::Maps(_));
                matches!(&packet.message, Message::Refused(refused)
                    if Phrase::UnknownEntity.is_in(&refused.message))
            }
            MessengerEvent::ConnectFailed { address: Address::AnyMon, reason, .. } => {
                Phrase::Revoked.is_in(reason)
            }
            _ => false,
        };
        (is_refusal && now().since(*self.refused_since.get_or_insert_with(&now)) >= REFUSED_FOR)
            .then(|| REVOKED_REASON.into())
    }
}
