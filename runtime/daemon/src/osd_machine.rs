//! The OSD's state machine together with the daemon's duties around each of its steps.
//!
//! The duties only look at an event. As nested machines, each of them would copy it.

use crate::osd_metrics;
use crate::recovery_files::KeepCopy;
use nacre_metrics::Samples;
use nacre_osd::{OsdEffect, OsdEvent};
use nacre_process::ready::{OSD_WAITS, Told};
use nacre_runtime::messenger::Messenger;
use nacre_types::{Instant, Machine, Outbox};
use std::time::Duration;

/// How often the OSD learns what its messenger knows of the network, for its reports.
const REACH_PERIOD: Duration = Duration::from_secs(1);

pub(super) struct OsdMachine<'a> {
    copy: KeepCopy,
    messenger: &'a Messenger,
    next_reach: Instant,
    /// The metrics that never change.
    occupation: Samples,
    told: Told,
}

impl<'a> OsdMachine<'a> {
    pub fn new(copy: KeepCopy, messenger: &'a Messenger, occupation: Samples) -> OsdMachine<'a> {
        OsdMachine { copy, messenger, next_reach: Instant::ZERO, occupation, told: Told::default() }
    }

    /// Returns whether the event is for the OSD.
    fn before_step(&mut self, now: Instant, event: &OsdEvent, out: &mut Outbox<OsdEffect>) -> bool {
        let osd = &mut self.copy.host.machine.osd;
        if now >= self.next_reach {
            self.next_reach = now + REACH_PERIOD;
            osd.set_reach(self.messenger.live_clients(), &self.messenger.detours());
            osd.add_link_report(self.messenger.take_link_report());
        }
        if osd_metrics::serve(osd, now, event, &self.occupation, out)
            || self.copy.handle(now, event, out)
        {
            return false;
        }
        self.copy.host.before_step(now);
        self.copy.host.machine.before_step(now)
    }
}

impl Machine for OsdMachine<'_> {
    type Event = OsdEvent;
    type Effect = OsdEffect;

    #[inline(always)]
    fn step(&mut self, now: Instant, event: OsdEvent, out: &mut Outbox<OsdEffect>) {
        if self.before_step(now, &event, out) {
            let boot = &mut self.copy.host.machine;
            boot.osd.step(now, event, out);
            boot.after_step(out);
        }
        self.told.tell(self.copy.host.machine.osd.is_up(), OSD_WAITS);
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.copy.host.machine.osd.next_deadline()
    }
}
