//! Notices a restore by the VM generation ID, which the hypervisor changes when it restores a machine.
//!
//! A mark proves a restore only if a peer has survived with a higher one. The ID needs no peer, so it
//! also works when all machines were restored.

use super::Osd;
use crate::OsdEffect;
use bytes::Bytes;
use nacre_store::ObjectStore;
use nacre_types::{Feature, Instant, Outbox, mutant};

/// The machine that the store last ran on, and its ID then.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Generation {
    #[prost(string, tag = "1")]
    host: String,
    #[prost(bytes = "bytes", tag = "2")]
    id: Bytes,
}

impl<S: ObjectStore> Osd<S> {
    /// Gives the OSD its machine's VM generation ID: before its first step, and after each change.
    #[doc(hidden)]
    pub fn set_vm_generation(&mut self, id: Bytes) {
        self.core.history.new_generation = Some(id);
    }

    #[inline(never)]
    pub(super) fn follow_generation(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        let is_stored = self.core.maps.current().has(Feature::VmGenerations);
        let Some(id) = self.core.history.new_generation.take_if(|_| is_stored) else { return };
        let new = Generation { host: self.core.config.host.clone(), id };

        // A disk that has moved to another host meets another ID, and has lost nothing.
        let old = self.core.history.record.generation.replace(new.clone());
        let has_changed = old.is_some_and(|old| old.host == new.host && old.id != new.id);

        // The new ID is stored in one transaction with the new birth, so no crash can hide the restore.
        if has_changed && !mutant!(GenerationIgnored) {
            let reason =
                "this store may lack writes: its VM generation ID has changed, as at a restore";
            self.rebuild(now, reason, out);
        }
    }
}
