//! Hosts are restored from snapshots while clients append to objects (`--set restores=1`).
//!
//! Nothing that was acknowledged may be lost, unless health is in error and stays so. One command
//! must then lead to a clean cluster with equal replicas. A single restored host must need none.

use crate::checkers::history::{Action, Answer};
use crate::cluster::{SimCluster, Snapshot};
use crate::network::NodeId;
use crate::options::{Faults, Options, Work};
use crate::run::{POOL, admin, ask};
use crate::workload::Units;
use bytes::Bytes;
use nacre_admin::history::{Keep, Side};
use nacre_admin::mon::RecoveryCopy;
use nacre_admin::status::Health;
use nacre_admin::{Command as _, auth, pg};
use nacre_types::{Instant, Rng};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const OBJECTS: u64 = 8;
const UNITS: Units = Units(8);
pub(crate) const ERRORS: [&str; 2] = ["MON_ROLLED_BACK", "OSD_ROLLED_BACK"];
/// A restore to less than this long before the last recorded mark cannot be noticed.
const NOTICED_AFTER_MS: u64 = 3_000;
const SETTLE: Duration = Duration::from_secs(45);

/// The numbers whose appends were acknowledged, with the time. A number determines its object.
type Acknowledged = Rc<RefCell<BTreeMap<u64, Instant>>>;

/// Host `n` has OSD `n`, and monitor `n` if there is one.
pub fn shape(options: Options) -> Options {
    let mut rng = Rng::new(options.seed ^ 0x7265_7374);
    let shapes: [(usize, usize, u32); 7] =
        [(3, 3, 3), (3, 3, 3), (1, 3, 3), (3, 2, 2), (3, 6, 3), (5, 5, 3), (1, 2, 2)];
    let &(mons, osds, size) = rng.pick(&shapes).expect("the list is not empty");
    Options {
        mons,
        osds,
        size,
        min_size: size.div_ceil(2),
        clients: 2,
        pg_num: 4,
        shared_disks: 0,
        upgrade: false,
        near: false,
        faults: Faults::default(),
        work: Work::REGISTERS,
        conditions: options.calm(),
        disk_bytes: 64 << 20,
        ..options
    }
}

struct Drill<'a> {
    cluster: &'a mut SimCluster,
    rng: Rng,
    hosts: Vec<usize>,
    acknowledged: Acknowledged,
}

/// What a round has done.
struct Round {
    first_snapshot: Instant,
    restored_at: Instant,
    /// Only one host was restored, and the others have a quorum and all writes.
    is_minor: bool,
    /// A host with a monitor and all PGs has run up to the restore, and was not restored.
    has_survivor: bool,
    revoked: String,
}

pub fn run(cluster: &mut SimCluster) -> Result<(), String> {
    let (options, rng) = (&cluster.world.options, cluster.world.rng.fork());
    let hosts = (0..options.mons.max(options.osds)).collect();
    let mut drill = Drill { cluster, rng, hosts, acknowledged: Rc::default() };
    drill.copy_state()?;
    for number in 0..2 {
        drill.start_writers(number);
        let round = drill.restore_hosts(number)?;
        drill.judge(&round)?;
    }
    drill.check_monitors_wait()?;
    drill.cluster.fsck_all().into_iter().next().map_or(Ok(()), Err)
}

impl Drill<'_> {
    fn wait(&mut self, from_ms: u64, to_ms: u64) {
        self.cluster.run_for(Duration::from_millis(self.rng.range(from_ms, to_ms)));
    }

    fn restart_client(&mut self, client: NodeId) {
        self.cluster.world.kill(client, true);
        self.cluster.start_client(client);
    }

    fn start_writers(&mut self, round: u64) {
        for task in 0..4 {
            let (client, acknowledged) = (NodeId::Client(task % 2), self.acknowledged.clone());
            let first = round << 32 | (task as u64 + 1) << 24;
            self.cluster.as_client(client, async move |handle| {
                let Ok(pool) = handle.pool(POOL).await else { return };
                let pool = pool.with_timeout(Some(Duration::from_secs(1 + task as u64)));
                for number in first + task as u64..u64::MAX {
                    let (object, action) =
                        (format!("o{}", number % OBJECTS), Action::Append(number));
                    if UNITS.perform(&pool, &object, &action).await == Answer::Done {
                        acknowledged.borrow_mut().insert(number, handle.now());
                    }
                    handle.sleep(Duration::from_millis(400)).await;
                }
            });
        }
    }

    fn power_off(&mut self, host: usize) {
        self.cluster.crash_mon(host);
        self.cluster.crash_osd(host, true);
    }

    fn restore_hosts(&mut self, number: u64) -> Result<Round, String> {
        let Options { mons, osds, size, .. } = self.cluster.world.options;
        let revoked = format!("client.round{number}");
        let order = |words: &str| format!(r#"{{"prefix":"auth {words}","entity":"{revoked}"}}"#);
        crate::run::command(self.cluster, order("get-or-create"))?;
        self.wait(1_000, 4_000);
        self.rng.shuffle(&mut self.hosts);
        let hosts = self.hosts.clone();
        let count = self.rng.range(1, hosts.len() as u64 + 1) as usize;
        let (restored, first_snapshot) = (&hosts[..count], self.cluster.world.now);
        let mut snapshots: BTreeMap<usize, Vec<Snapshot>> = BTreeMap::new();
        let (with_memory, apart_ms) = (self.rng.chance(1, 2), self.rng.below(2) * 4_000 + 1);
        for &host in restored {
            let nodes = [NodeId::Mon(host), NodeId::Osd(host)].into_iter();
            let taken = nodes.filter_map(|node| self.cluster.snapshot(node, with_memory));
            snapshots.insert(host, taken.collect());
            self.wait(0, apart_ms);
        }
        let stale = hosts.get(count).copied().filter(|&host| mons > 1 || host > 0);
        let stale = stale.filter(|_| self.rng.chance(1, 2));
        if let Some(host) = stale {
            self.power_off(host);
            self.wait(12_000, 20_000);
        }
        crate::run::command(self.cluster, order("rm"))?;
        self.wait(NOTICED_AFTER_MS, 10_000);
        self.copy_state()?;

        let (is_blackout, restored_at) = (self.rng.chance(1, 2), self.cluster.world.now);
        hosts[..if is_blackout { hosts.len() } else { count }]
            .iter()
            .for_each(|&at| self.power_off(at));
        let survivors = || hosts[count..].iter().filter(|&&host| Some(host) != stale);
        if survivors().next().is_some() && self.rng.chance(1, 2) {
            // The daemons must then notice it without the clients' help.
            (0..3).for_each(|client| self.restart_client(NodeId::Client(client)));
            self.start_writers(number + 8);
        }
        self.rng.shuffle(&mut self.hosts);
        let apart_ms = *self.rng.pick(&[300, 3_000, 40_000]).expect("the list is not empty");
        for host in self.hosts.clone() {
            self.wait(0, apart_ms);
            snapshots.remove(&host).into_iter().flatten().for_each(|it| self.cluster.restore(it));
            self.cluster.start_mon(host);
            self.cluster.start_osd(host);
        }
        Ok(Round {
            first_snapshot,
            restored_at,
            is_minor: count == 1 && stale.is_none() && (mons > 1 || hosts[0] > 0),
            has_survivor: osds == size as usize && survivors().any(|&host| host < osds),
            revoked,
        })
    }

    /// Does for the OSDs what their daemons do every few seconds.
    fn copy_state(&mut self) -> Result<(), String> {
        let copy = admin(self.cluster, SETTLE, "copy", async |handle| {
            let reply = handle.command(RecoveryCopy::default().to_json(), Bytes::new()).await;
            reply.map(|reply| reply.output).map_err(|error| error.to_string())
        })?;
        for osd in self.cluster.world.nodes.values_mut().filter_map(|slot| slot.node.osd()) {
            osd.set_state_copy(&copy);
        }
        Ok(())
    }

    fn error(&mut self) -> Result<Option<&'static str>, String> {
        let health = ask(self.cluster, Health::default())?;
        Ok(ERRORS.into_iter().find(|code| health.checks.contains_key(*code)))
    }

    fn judge(&mut self, round: &Round) -> Result<(), String> {
        self.cluster.run_for(SETTLE);
        let mut kept_until = Instant::MAX;
        // Each host can have a history of its own.
        for _ in 0..=self.hosts.len() {
            let Some(code) = self.error()? else { break };
            if round.is_minor {
                return Err(format!("restores: one restored host has caused {code}"));
            }
            self.check_error_stays(code)?;
            let wants_other = code == ERRORS[0] && self.rng.chance(2, 3);
            let is_other = wants_other && ask(self.cluster, Keep::new(Side::Other, true)).is_ok();
            if !is_other {
                if wants_other && round.has_survivor && kept_until == Instant::MAX {
                    return Err("restores: the survivor's history cannot be chosen".into());
                }
                ask(self.cluster, Keep::new(Side::Current, true))?;
            }
            self.cluster.world.mark(if is_other { "restores: other" } else { "restores: current" });
            let is_whole = is_other && round.has_survivor;
            kept_until =
                kept_until.min(if is_whole { round.restored_at } else { round.first_snapshot });
            self.cluster.run_for(SETTLE);
        }
        (0..3).for_each(|client| self.restart_client(NodeId::Client(client)));
        self.check_clean()?;
        let map = self.cluster.newest_map().ok_or("no map")?;
        if let Some((osd, _)) = map.osds().find(|(_, info)| info.lost_at() > info.up_from()) {
            return Err(format!("restores: {osd} takes writes that nobody would wait for"));
        }
        self.check_contents(kept_until)?;
        let entities = serde_json::json!(ask(self.cluster, auth::Ls {})?).to_string();
        if kept_until >= round.restored_at && entities.contains(&round.revoked) {
            return Err(format!("restores: {} was revoked, and is back", round.revoked));
        }
        self.copy_state()
    }

    fn check_monitors_wait(&mut self) -> Result<(), String> {
        self.hosts.clone().into_iter().for_each(|host| self.power_off(host));
        self.hosts.iter().for_each(|&host| self.cluster.start_mon(host));
        let change = admin(self.cluster, SETTLE / 3, "a change", async |handle| {
            let json = r#"{"prefix":"osd set","key":"noout"}"#.to_string();
            handle.command(json, Bytes::new()).await.map_err(|error| error.to_string())
        });
        self.cluster.start_everything();
        match change {
            Ok(_) => Err("restores: the monitors made a change before they heard an OSD".into()),
            Err(_) => self.check_clean(),
        }
    }

    fn check_error_stays(&mut self, code: &str) -> Result<(), String> {
        self.hosts.iter().for_each(|&host| self.cluster.crash_mon(host));
        self.cluster.start_everything();
        self.cluster.run_for(SETTLE / 2);
        self.error()?.map(drop).ok_or_else(|| format!("restores: {code} has not stayed"))
    }

    fn check_clean(&mut self) -> Result<(), String> {
        let is_whole = |cluster: &mut SimCluster| {
            let (mut states, mut are_up) = (Vec::new(), true);
            for slot in cluster.world.nodes.values_mut() {
                states.extend(slot.node.mon().map(|mon| mon.mon().applied()));
                are_up &= slot.node.osd().is_none_or(|osd| osd.osd().is_up());
            }
            are_up && states.iter().all(|state| *state == states[0]) && cluster.is_clean()
        };
        if !self.cluster.run_while(SETTLE * 3, |cluster| !is_whole(cluster)) {
            let health = serde_json::json!(ask(self.cluster, Health { detail: true })?);
            return Err(format!("restores: not clean: {:?}; {health}", self.cluster.why_pgs()));
        }
        for pg in ask(self.cluster, pg::Ls::default())?.pg_stats.into_iter().map(|pg| pg.pgid.0) {
            admin(self.cluster, SETTLE, "deep-scrub", async move |handle| {
                handle.pg_admin(pg, "deep-scrub", "{}").await.map_err(|e| e.to_string())
            })?;
        }
        self.cluster.run_for(SETTLE / 3);
        let pgs = ask(self.cluster, pg::Ls::default())?.pg_stats;
        match pgs.iter().find(|pg| pg.stat_sum.num_scrub_errors > 0 || pg.last_deep_scrub_ms == 0) {
            Some(pg) => Err(format!("restores: the scrub of {} is not clean", pg.pgid)),
            None => Ok(()),
        }
    }

    fn check_contents(&mut self, kept_until: Instant) -> Result<(), String> {
        let stored = admin(self.cluster, SETTLE, "reading", async move |handle| {
            let (pool, mut stored) = (handle.pool(POOL).await.map_err(|e| e.to_string())?, vec![]);
            for object in 0..OBJECTS {
                match UNITS.perform(&pool, &format!("o{object}"), &Action::Read).await {
                    Answer::Content(numbers) => stored.extend(numbers.unwrap_or_default()),
                    answer => return Err(format!("o{object} is {answer:?}")),
                }
            }
            Ok(stored)
        })?;
        let mut acknowledged = self.acknowledged.borrow_mut();
        let mut lost = acknowledged.extract_if(.., |number, _| !stored.contains(number));
        match lost.find(|(_, at)| *at < kept_until) {
            Some((number, at)) => Err(format!("restores: write {number:x} of {at:?} is lost")),
            None => Ok(()),
        }
    }
}
