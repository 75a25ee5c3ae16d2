//! Connects QoS to the PGs, the configuration and the other OSDs.
//!
//! An [`Exchange`] travels on the control lane. Behind the data that it throttles, a booking would
//! arrive late exactly when the limit matters.

use super::Osd;
use crate::OsdEffect;
use crate::qos::Exchange;
use nacre_admin::qos::Limit;
use nacre_maps::ConfigMap;
use nacre_store::ObjectStore;
use nacre_types::{EntityName, Instant, OsdId, Outbox};
use nacre_wire::Address;

impl<S: ObjectStore> super::Core<S> {
    pub(super) fn configure_qos(&mut self, config: &ConfigMap) {
        let qos = &mut self.shared.qos;
        qos.shares.configure(config, &EntityName::Osd(self.config.id));

        // These requests have waited for a rate that has changed, so their PGs admit them again.
        for key in qos.limits.configure(self.last_step, Limit::all(config)) {
            qos.finish(self.last_step, key);
            self.requests.kick.insert(key.0);
        }
    }
}

impl<S: ObjectStore> Osd<S> {
    /// This OSD has just had to wait for a CPU for much of the time.
    #[doc(hidden)]
    pub fn note_cpu_shortage(&mut self, now: Instant) {
        self.core.shared.qos.shares.note_cpu_shortage(now);
    }

    /// Starts the requests whose turn has come, and books credit. Returns whether it did anything.
    pub(super) fn run_qos(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) -> bool {
        let me = self.core.config.id;
        let mut has_worked = false;
        loop {
            let (qos, map) = (&mut self.core.shared.qos, self.core.maps.current());
            if let Some((pg, id)) = qos.next_ready(now) {
                self.with_pg(now, out, pg, |pg, ctx| pg.resume(ctx, id));
            } else if let Some((to, booking)) = qos.limits.next_booking(now, me, map) {
                if to == me {
                    // This OSD coordinates the account, so it handles the booking and its reply.
                    let reply = qos.limits.receive(now, me, &booking);
                    reply.and_then(|reply| qos.limits.receive(now, me, &reply));
                } else if let Some(address) = map.address(to) {
                    self.send_exchange(
                        Address::Osd { id: to, address: address.into() },
                        &booking,
                        out,
                    );
                }
            } else {
                return has_worked;
            }
            has_worked = true;
        }
    }

    pub(super) fn on_exchange(
        &mut self,
        now: Instant,
        (osd, reply_to): (OsdId, Address),
        message: &Exchange,
        out: &mut Outbox<OsdEffect>,
    ) {
        if let Some(reply) = self.core.shared.qos.limits.receive(now, osd, message) {
            self.send_exchange(reply_to, &reply, out);
        }
    }

    fn send_exchange(&self, to: Address, message: &Exchange, out: &mut Outbox<OsdEffect>) {
        let packet = nacre_extension::packet(self.core.maps.epoch(), message.clone());
        out.push(OsdEffect::Send { to, packet });
    }
}
