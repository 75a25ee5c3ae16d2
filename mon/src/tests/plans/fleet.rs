//! A monitor with modelled OSDs, which copy what the osdmap tells them to and count the bytes.

use crate::tests::harness::World;
use nacre_admin::plan::{Forecast, Progress};
use nacre_maps::OsdMap;
use nacre_types::{Epoch, OsdId, PgId, Rng};
use nacre_wire::messages::{OsdStats, PgStat};
use nacre_wire::{Message, Packet, SessionId};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

pub type Placement = BTreeMap<PgId, Vec<OsdId>>;

pub struct Fleet {
    pub world: World,
    pub placement: Placement,
    /// The mean size of a PG of each pool, by ID from 1. Each PG is within 20 % of it.
    pub pg_bytes: Vec<u64>,
    /// By pool ID: how many times larger its objects are than their data. The default is 1.
    pub sparseness: BTreeMap<u32, u64>,
    /// What each OSD reports of its device of 1 TiB.
    pub usable_bytes: u64,
    /// By OSD, since `settle` last returned.
    received: BTreeMap<u32, u64>,
    sessions: BTreeMap<OsdId, SessionId>,
}

impl Fleet {
    /// Balanced and at rest. `pools` has each one's PG count and PG size. They are `p1`, `p2`, ...
    pub fn new(hosts: u32, osds_per_host: u32, pools: &[(u32, u64)]) -> Fleet {
        let mut world = World::new(1, 1);
        for osd in 0..hosts * osds_per_host {
            world.add_osd(&format!("h{}", osd / osds_per_host));
        }
        for (id, (pg_num, _)) in (1..).zip(pools) {
            world.ok(
                json!({"prefix": "osd pool create", "pool": format!("p{id}"), "pg_num": pg_num}),
            );
        }
        let (placement, sparseness, received, sessions) = Default::default();
        let pg_bytes = pools.iter().map(|(_, bytes)| *bytes).collect();
        let mut fleet = Fleet {
            world,
            placement,
            pg_bytes,
            sparseness,
            usable_bytes: 1 << 40,
            received,
            sessions,
        };
        fleet.configure("mon_balancer_interval", "3");
        fleet.configure("mon_balancer_max_moves_per_osd", "64");
        fleet.configure("mon_balancer_max_moving_ratio", "1");
        fleet.settle();
        fleet
    }

    pub fn configure(&mut self, name: &str, value: &str) {
        self.world
            .ok(json!({"prefix": "config set", "who": "global", "name": name, "value": value}));
    }

    pub fn map(&self) -> OsdMap {
        self.world.mon(0).osdmap().clone()
    }

    pub fn bytes(&self, pg: PgId) -> u64 {
        self.pg_bytes[pg.pool.0 as usize - 1] / 1000 * Rng::new(pg.as_u64()).range(800, 1201)
    }

    pub fn stored(&self, osd: u32) -> u64 {
        let own = self.placement.iter().filter(|(_, osds)| osds.contains(&OsdId(osd)));
        own.map(|(&pg, _)| self.bytes(pg)).sum()
    }

    /// Finishes the moves that have started, reports, and lets a second pass.
    pub fn step(&mut self) {
        let (map, mut reports) = (self.map(), BTreeMap::<OsdId, OsdStats>::new());
        for pg in map.pgs() {
            let (members, bytes) = (map.pg_members(pg), self.bytes(pg));
            let old = self.placement.insert(pg, members.to_vec());
            for osd in members {
                let report = reports.entry(*osd).or_default();
                report.used_bytes += bytes;
                report.replica_bytes.insert(pg.as_u64(), bytes);
                if old.as_ref().is_some_and(|old| !old.contains(osd)) {
                    *self.received.entry(osd.0).or_default() += bytes;
                }
            }
            let up = Vec::from_iter(map.pg(pg).unwrap().up.iter().map(|osd| osd.0));
            reports.entry(OsdId(up[0])).or_default().pgs.push(PgStat {
                pg: pg.as_u64(),
                state: "active+clean".into(),
                reported_epoch: map.epoch().0,
                acting: up.clone(),
                up,
                bytes: bytes * self.sparseness.get(&pg.pool.0).unwrap_or(&1),
                objects: 100,
                ..PgStat::default()
            });
        }
        for (id, info) in map.osds().filter(|(_, info)| info.up) {
            let report = reports.remove(&id).unwrap_or_default();
            let report = OsdStats {
                osd: id.0,
                instance: info.instance,
                total_bytes: self.usable_bytes,
                ..report
            };
            self.send(id, report);
        }
        self.world.run(Duration::from_secs(1));
    }

    pub fn send(&mut self, from: OsdId, message: impl Into<Message>) {
        let session =
            self.sessions.entry(from).or_insert_with(|| self.world.connect(&from.to_string(), 0));
        self.world.send(*session, Packet::new(Epoch(0), message));
    }

    /// Runs until the balancer has had a review and moved nothing. Returns the bytes by receiver.
    pub fn settle(&mut self) -> BTreeMap<u32, u64> {
        for _ in 0..200 {
            let epoch = self.map().epoch();
            self.step();
            if self.progress().is_some() {
                continue;
            }
            self.world.run(Duration::from_millis(3100));
            if self.progress().is_none() && self.map().epoch() == epoch {
                return std::mem::take(&mut self.received);
            }
        }
        panic!("still moving: {:?}", self.progress());
    }

    pub fn restart_monitor(&mut self) {
        self.world.crash(0);
        self.world.start(0);
        self.world.hear_osds();
        self.sessions.clear();
    }

    pub fn progress(&mut self) -> Option<Progress> {
        serde_json::from_value(self.world.ok(json!({"prefix": "status"}))["movement"].clone())
            .unwrap()
    }

    pub fn plan(&mut self, command: &Value) -> Forecast {
        serde_json::from_value(self.world.ok(plan_of(command))).unwrap()
    }

    /// The command fails with these words, and nothing moves.
    #[track_caller]
    pub fn refuses(&mut self, command: Value, words: &str) {
        let (epoch, reply) = (self.map().epoch(), self.world.command(command));
        assert!(reply.code != 0 && reply.message.contains(words), "{reply:?}");
        assert_eq!(self.map().epoch(), epoch);
    }
}

pub fn plan_of(command: &Value) -> Value {
    json!({"prefix": "plan", "command": command.to_string()})
}

pub fn apply(id: u64) -> Value {
    json!({"prefix": "plan apply", "id": id})
}

pub fn revert(id: impl Into<Option<u64>>) -> Value {
    json!({"prefix": "plan revert", "id": id.into()})
}
