//! One host's port gets slow, while its disk stays fast.
//!
//! The messenger is not simulated, so this stands in for its probes. It measures one of the host's
//! links far more often than the others, which tempts the monitors to blame that link's other end.

use super::{Lab, OSDS, require};
use crate::network::NodeId;
use crate::run::{admin, command};
use nacre_explain::{Cause, Question, explain};
use nacre_extension::{LinkReport, LinkSample};
use nacre_types::OsdId;
use std::time::Duration;

const DELAY: Duration = Duration::from_millis(40);
/// All links but one are probed this seldom.
const PROBE_PERIOD_S: u64 = 4;

impl Lab {
    pub(super) fn slow_down_port(&mut self, usual: [Duration; 2]) -> Result<String, String> {
        let slow: OsdId = self.acting[0];
        self.set_port_delay(DELAY);
        self.faulty.push(slow);
        let found: u64 = self.until(30, "LINK_SLOW", |lab| lab.has_check("LINK_SLOW"))?;
        let down = found + self.until(15, "isolation", |lab| Ok(!lab.map()?.is_up(slow)))?;

        // The lease of its PGs has to expire.
        self.wait(5)?;
        let now: [Duration; 2] = self.p99(15)?;
        let figures =
            format!("found after {found} s, down after {down} s, p99 {usual:?} -> {now:?}");
        require(now[0] <= 2 * usual[0] && now[1] <= 2 * usual[1], &figures)?;

        let health = command(&mut self.cluster, r#"{"prefix":"health","detail":true}"#.into())?;
        let host: String = self.map()?.osd(slow).ok_or("no OSD")?.host.clone();
        require(health.contains(&format!("host {host}: ")), &health)?;
        self.drain_clients()?;
        admin(&mut self.cluster, Duration::from_secs(20), "explain", async move |handle| {
            let answer = explain(&handle, &Question::Osd(slow)).await;
            require(answer.cause == Cause::LinkCut, &answer.to_string())
        })?;

        // A new leader has no measurements, and must not take that for a repair.
        self.cluster.crash_mon(0);
        self.cluster.start_mon(0);
        for _ in 0..70 {
            self.wait(1)?;
            require(!self.map()?.is_up(slow), "the OSD is up while its port is slow")?;
        }

        self.set_port_delay(Duration::ZERO);
        self.until(75, "the release", |lab| Ok(lab.map()?.is_up(slow)))?;
        self.faulty.clear();
        self.load.borrow_mut().is_paused = false;
        let is_well = |lab: &mut Lab| Ok(lab.cluster.is_clean() && !lab.has_check("LINK_SLOW")?);
        self.until(30, "clean PGs", is_well)?;
        self.drain_clients().map(|()| figures)
    }

    fn set_port_delay(&mut self, delay: Duration) {
        self.port_delay = Some(delay);
        let slow = NodeId::Osd(self.acting[0].0 as usize);
        for other in (0..OSDS).map(NodeId::Osd).chain([NodeId::Client(0), NodeId::Mon(0)]) {
            self.cluster.world.network.slow(slow, other, delay);
            self.cluster.world.network.slow(other, slow, delay);
        }
    }

    /// Gives each OSD what its probes of one second would show.
    pub(super) fn probe_links(&mut self, delay: Duration) {
        let slow: u32 = self.acting[0].0;
        let favourite: u32 = if slow == 9 { 8 } else { 9 };
        let is_due = (self.cluster.world.now.as_millis() / 1000).is_multiple_of(PROBE_PERIOD_S);

        for own in 0..OSDS as u32 {
            let is_probed = |&osd: &u32| osd != own && (is_due || (own, osd) == (favourite, slow));
            let sample = |osd: u32| {
                let extra = if [own, osd].contains(&slow) { 2 * delay } else { Duration::ZERO };
                let rtt_us = Some(200 + extra.as_micros() as u32);
                LinkSample { osd, probes: 1, rtt_us, ..LinkSample::default() }
            };
            let samples = (0..OSDS as u32).filter(is_probed).map(sample).collect();
            self.cluster.world.with_node(NodeId::Osd(own as usize), |node, _, _, _| {
                node.osd().map(|osd| osd.add_link_report(LinkReport { samples, traffic_mbit: 0 }))
            });
        }
    }
}
