//! QoS by itself, under changing limits, cancelled requests and lost bookings.

use super::mem_store::MemStore;
use crate::qos::{Key, Qos, Request};
use nacre_admin::qos::Limit;
use nacre_maps::{ConfigMap, OsdMap};
use nacre_types::{EntityName, Instant, ObjectId, OsdId, PgId, PoolId, Rng};
use nacre_wire::op::OsdOp;
use std::collections::BTreeSet;
use std::time::Duration;

const ME: OsdId = OsdId(0);
const POOL: PoolId = PoolId(1);
const TENANTS: [&str; 3] = ["a", "b", "c"];

/// Stands for the OSD around QoS.
struct Driver {
    qos: Qos,
    map: OsdMap,
    rng: Rng,
    now: Instant,
    waiting: BTreeSet<Key>,
    running: BTreeSet<Key>,
}

impl Driver {
    fn admit(&mut self, key: Key) {
        let tenant = TENANTS[key.1 as usize % TENANTS.len()];
        let request = Request {
            entity: &EntityName::Client("c".into()),
            object: &ObjectId::new(POOL, tenant, "o").unwrap(),
            message: &OsdOp::default(),
            payload_bytes: 4096 << (key.1 % 7),
            received: self.now,
            store: &MemStore::default(),
        };
        if self.qos.admit(self.now, key, &request).is_some() {
            self.waiting.insert(key);
        } else {
            self.waiting.remove(&key);
            assert!(self.running.insert(key), "{key:?} starts twice");
        }
    }

    fn finish(&mut self, key: Key) {
        self.qos.finish(self.now, key);
        self.waiting.remove(&key);
        self.running.remove(&key);
    }

    /// Limits the pool and two of its namespaces, or lifts their limits.
    fn change_limits(&mut self) {
        let limits = ["", "a", "b"].map(|namespace| {
            let mut limit = Limit::default();
            limit.pool_id = POOL.0;
            limit.namespace = namespace.into();
            limit.iops = 200 * self.rng.below(3);
            limit.bytes_per_second = self.rng.below(2) << 24;
            limit
        });
        for key in self.qos.limits.configure(self.now, limits.into()) {
            self.finish(key);
            self.admit(key);
        }
    }

    /// Does what is due, as the end of an OSD's step does.
    fn settle(&mut self) {
        loop {
            self.qos.check();
            if let Some(key) = self.qos.next_ready(self.now) {
                self.admit(key);
            } else if let Some((_, booking)) = self.qos.limits.next_booking(self.now, ME, &self.map)
            {
                let reply = self.qos.limits.receive(self.now, ME, &booking).unwrap();
                if !self.rng.chance(1, 20) {
                    self.qos.limits.receive(self.now, ME, &reply);
                }
            } else {
                return;
            }
        }
    }
}

#[test]
fn every_request_starts_once_or_is_cancelled_whatever_happens_to_its_limits() {
    let mut config = ConfigMap::default();
    config.sections.insert("osd".into(), [("osd_shared_depth".into(), "4".into())].into());

    for seed in 0..10 {
        let mut osd = Driver {
            qos: Qos::default(),
            map: OsdMap::initial("fsid", nacre_crush::CrushMap::default(), 0).unwrap(),
            rng: Rng::new(seed),
            now: Instant::from_millis(1000),
            waiting: BTreeSet::new(),
            running: BTreeSet::new(),
        };
        osd.qos.limits.follow_map(osd.now, &osd.map);
        osd.qos.shares.configure(&config, &EntityName::Osd(ME));

        let mut most_waiting = 0;
        for number in 0..500 {
            let pg = PgId::new(POOL, osd.rng.below(4) as u32);
            match osd.rng.below(50) {
                0 => osd.change_limits(),
                1 => {
                    osd.qos.finish_pg(pg);
                    osd.waiting.retain(|key| key.0 != pg);
                    osd.running.retain(|key| key.0 != pg);
                }
                2..=4 => osd.waiting.last().copied().into_iter().for_each(|key| osd.finish(key)),
                5..=22 => osd.running.first().copied().into_iter().for_each(|key| osd.finish(key)),
                _ => osd.admit((pg, number)),
            }
            osd.now = osd.now + Duration::from_millis(osd.rng.below(4));
            osd.settle();
            most_waiting = most_waiting.max(osd.waiting.len());
        }
        assert!(most_waiting > 5, "seed {seed} has built no queue");

        // From here on, only the deadlines that QoS asks for wake it up.
        while !osd.waiting.is_empty() {
            let deadline = osd.qos.next_deadline();
            assert!(osd.now < deadline && deadline < Instant::MAX, "seed {seed} is stuck");
            osd.now = deadline;
            osd.settle();
        }
    }
}
