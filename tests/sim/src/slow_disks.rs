//! One of twelve disks, or the network port of its host, gets slow under 32 verifying clients.
//!
//! Checked in simulated time: the disk is named within 30 s, the clients' p99 is within twice its
//! usual value after 60 s, no other OSD is blamed, no PG loses `min_size`, and the OSD returns when
//! it is fast or needed.

mod links;

use crate::cluster::SimCluster;
use crate::network::{Conditions, NodeId};
use crate::options::{Faults, Options};
use crate::run::{POOL, admin, ask, command, start};
use crate::trace::Trace;
use nacre_admin::status::Status;
use nacre_client::{Cluster, OpError};
use nacre_explain::{Cause, Question, explain};
use nacre_maps::OsdMap;
use nacre_types::{OsdId, PgId, PoolId, Rng};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

const OSDS: usize = 12;
const TASKS: usize = 32;
const OBJECTS_PER_TASK: usize = 4;
/// Too large for the journal, from whose memory reads would be served.
const OBJECT_BYTES: usize = 64 << 10;
const PAUSE_MS_MAX: u64 = 1200;
const DISK_LATENCY: Duration = Duration::from_millis(1);

/// What happens to the disks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Case {
    /// One takes this many milliseconds for each request, and later recovers.
    Delayed(u32),
    /// The same with 200 ms, while clients only read.
    ReadOnly,
    /// One alternates between 200 ms and its usual speed, every 1 to 5 s.
    Flapping,
    /// All take 60 ms.
    AllSlow,
    /// One is isolated, and then another OSD of one of its PGs loses its power.
    SecondFailure,
    /// One is slow in a pool whose `min_size` is its size.
    NoSpare,
    /// All are fast, but one is behind a slow network port.
    SlowPort,
}

impl Case {
    /// Every case that tests run.
    pub const ALL: [Case; 8] = [
        Case::Delayed(200),
        Case::Delayed(500),
        Case::ReadOnly,
        Case::Flapping,
        Case::AllSlow,
        Case::SecondFailure,
        Case::NoSpare,
        Case::SlowPort,
    ];
}

/// What the clients share with the test.
#[derive(Default)]
struct Load {
    is_read_only: bool,
    is_paused: bool,
    in_flight: usize,
    /// Of reads and of writes.
    latencies: [Vec<Duration>; 2],
    failure: Option<String>,
}

struct Lab {
    cluster: SimCluster,
    load: Rc<RefCell<Load>>,
    case: Case,
    /// The acting set of one PG. Its primary gets slow.
    acting: Vec<OsdId>,
    /// The OSDs that may be down.
    faulty: Vec<OsdId>,
    flap_seconds: Option<u64>,
    /// The delay of the primary's port, once links are being probed.
    port_delay: Option<Duration>,
}

/// Runs one case. Returns its figures in words.
pub fn run(case: Case, seed: u64, print: bool) -> Result<String, String> {
    Lab::new(case, seed, print)?.run().map_err(|why| format!("slow disks: {case:?}: {why}"))
}

/// Runs one case for the mutation suite.
pub fn probe(case: Case, print: bool) -> Result<(), String> {
    run(case, 1, print).map(drop)
}

fn require(holds: bool, otherwise: &str) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| otherwise.into())
}

impl Lab {
    fn new(case: Case, seed: u64, print: bool) -> Result<Lab, String> {
        let (drawn, hop) = (Options::draw(seed), Duration::from_micros(100));
        let options = Options {
            mons: 1,
            osds: OSDS,
            size: 3,
            min_size: if case == Case::NoSpare { 3 } else { 2 },
            clients: 1,
            pg_num: 16,
            disk_latency_mean: DISK_LATENCY,
            faults: Faults::default(),
            conditions: Conditions { latency_min: hop, latency_mean: hop, ..drawn.calm() },
            ..drawn
        };
        let mut cluster = SimCluster::new(options, Trace::new(print));
        start(&mut cluster)?;
        let load = Rc::<RefCell<Load>>::default();
        for task in 0..TASKS {
            let (load, rng) = (load.clone(), cluster.world.rng.fork());
            cluster.as_client(NodeId::Client(0), move |handle| async move {
                if let Err(error) = work(handle, task, rng, &load).await {
                    load.borrow_mut().failure = Some(error.to_string());
                }
            });
        }
        Ok(Lab {
            cluster,
            load,
            case,
            acting: Vec::new(),
            faulty: Vec::new(),
            flap_seconds: None,
            port_delay: None,
        })
    }

    fn run(&mut self) -> Result<String, String> {
        let seed = self.cluster.world.options.seed;
        self.wait(5)?;
        self.load.borrow_mut().is_read_only = self.case == Case::ReadOnly;
        let usual = self.p99(15)?;
        let pg = PgId::new(PoolId(1), seed as u32 % 16);
        self.acting = self.map()?.pg(pg).ok_or("no PG")?.acting.clone();
        let slow = self.acting[0];
        match self.case {
            Case::AllSlow => return self.slow_down_all(),
            Case::SlowPort => return self.slow_down_port(usual),
            Case::Delayed(ms) => self.delay(slow, ms),
            Case::Flapping => self.flap_seconds = Some(1 + seed % 5),
            _ => self.delay(slow, 200),
        }
        self.faulty.extend((self.case != Case::NoSpare).then_some(slow));
        let found = self.until(30, "OSD_SLOW", Lab::is_reported)?;
        let health = command(&mut self.cluster, r#"{"prefix":"health","detail":true}"#.into())?;
        require(health.contains(&format!("{slow} on ")), &health)?;
        if self.case == Case::NoSpare {
            self.wait(5)?;
            return require(health.contains("fewer than 3 replicas"), &health)
                .map(|()| "up".into());
        }
        let down =
            found + self.until(55 - found, "isolation", |lab| Ok(!lab.map()?.is_up(slow)))?;
        // The lease of its PGs has to expire.
        self.wait(5)?;
        let now = self.p99(15)?;
        let figures =
            format!("found after {found} s, down after {down} s, p99 {usual:?} -> {now:?}");
        require(now[0] <= 2 * usual[0] && now[1] <= 2 * usual[1], &figures)?;
        match self.case {
            Case::SecondFailure => self.fail_another()?,
            _ => self.stay_isolated_then_recover()?,
        }
        self.drain_clients().map(|()| figures)
    }

    fn slow_down_all(&mut self) -> Result<String, String> {
        (0..OSDS as u32).for_each(|osd| self.delay(OsdId(osd), 60));
        for _ in 0..35 {
            self.wait(1)?;
            require(!self.is_reported()?, "a disk is blamed")?;
        }
        Ok("no disk is blamed".into())
    }

    fn fail_another(&mut self) -> Result<(), String> {
        let (slow, other) = (self.acting[0], self.acting[1]);
        self.faulty.push(other);
        self.cluster.crash_osd(other.0 as usize, true);
        self.until(15, "the return of the needed OSD", |lab| Ok(lab.map()?.is_up(slow)))?;
        self.faulty = vec![other];
        self.wait(30)
    }

    fn stay_isolated_then_recover(&mut self) -> Result<(), String> {
        let slow = self.acting[0];
        self.drain_clients()?;
        admin(&mut self.cluster, Duration::from_secs(20), "explain", async move |handle| {
            let answer = explain(&handle, &Question::Osd(slow)).await;
            require(answer.cause == Cause::DiskSlow, &answer.to_string())
        })?;
        self.cluster.crash_mon(0);
        self.cluster.start_mon(0);
        for _ in 0..70 {
            self.wait(1)?;
            require(!self.map()?.is_up(slow), "the OSD is up while its disk is slow")?;
        }
        self.flap_seconds = None;
        self.delay(slow, 1);
        self.until(75, "the release", |lab| Ok(lab.map()?.is_up(slow)))?;
        self.faulty.clear();
        self.load.borrow_mut().is_paused = false;
        self.until(30, "clean PGs", |lab| Ok(lab.cluster.is_clean() && !lab.is_reported()?))?;
        self.wait(5)
    }

    fn drain_clients(&mut self) -> Result<(), String> {
        self.load.borrow_mut().is_paused = true;
        self.until(60, "the last replies", |lab| Ok(lab.load.borrow().in_flight == 0)).map(drop)
    }

    fn map(&mut self) -> Result<OsdMap, String> {
        self.cluster.newest_map().ok_or_else(|| "no monitor runs".into())
    }

    fn is_reported(&mut self) -> Result<bool, String> {
        self.has_check("OSD_SLOW")
    }

    fn has_check(&mut self, code: &str) -> Result<bool, String> {
        Ok(ask(&mut self.cluster, Status {})?.health.checks.contains_key(code))
    }

    fn delay(&mut self, osd: OsdId, ms: u32) {
        self.cluster.world.with_node(NodeId::Osd(osd.0 as usize), |node, _, _, _| {
            node.osd().into_iter().for_each(|osd| osd.slow(ms));
        });
    }

    /// Lets time pass, and checks what must always hold.
    fn wait(&mut self, seconds: u64) -> Result<(), String> {
        for _ in 0..seconds {
            if let Some(period) = self.flap_seconds {
                let is_slow =
                    (self.cluster.world.now.as_millis() / 1000 / period).is_multiple_of(2);
                self.delay(self.acting[0], if is_slow { 200 } else { 1 });
            }
            if let Some(delay) = self.port_delay {
                self.probe_links(delay);
            }
            let before = self.map()?.epoch();
            self.cluster.run_for(Duration::from_secs(1));
            let failure = self.load.borrow_mut().failure.take();
            failure.or(self.cluster.world.failure.take()).map_or(Ok(()), Err)?;
            for (osd, _) in self.map()?.osds().filter(|(_, info)| info.down_at() > before) {
                require(self.faulty.contains(&osd), &format!("{osd} was marked down"))?;
            }
        }
        Ok(())
    }

    /// Returns the seconds that it took.
    fn until(
        &mut self,
        seconds_max: u64,
        what: &str,
        is_done: impl Fn(&mut Lab) -> Result<bool, String>,
    ) -> Result<u64, String> {
        for seconds in 0..=seconds_max {
            if is_done(self)? {
                return Ok(seconds);
            }
            self.wait(1)?;
        }
        Err(format!("waited {seconds_max} s for {what}"))
    }

    fn p99(&mut self, seconds: u64) -> Result<[Duration; 2], String> {
        self.load.borrow_mut().latencies = Default::default();
        self.wait(seconds)?;
        let latencies = std::mem::take(&mut self.load.borrow_mut().latencies);
        require(latencies[0].len() >= 200, "the clients are stuck")?;
        Ok(latencies.map(|mut all| {
            all.sort();
            all.get(all.len() * 99 / 100).copied().unwrap_or_default()
        }))
    }
}

/// Writes and reads objects of its own, and checks each read against the last write.
async fn work(
    handle: Cluster,
    task: usize,
    mut rng: Rng,
    load: &RefCell<Load>,
) -> Result<(), OpError> {
    let pool = handle.pool(POOL).await?;
    let mut contents = [const { Vec::new() }; OBJECTS_PER_TASK];
    for at in (0..OBJECTS_PER_TASK).cycle() {
        handle.sleep(Duration::from_millis(rng.below(PAUSE_MS_MAX))).await;
        if load.borrow().is_paused {
            continue;
        }
        let (name, content) = (format!("{task}-{at}"), &mut contents[at]);
        let is_write = content.is_empty() || (!load.borrow().is_read_only && rng.chance(1, 2));
        let (object, start) = (pool.object(name.clone()), handle.now());
        load.borrow_mut().in_flight += 1;
        if is_write {
            *content = rng.next_u64().to_le_bytes().repeat(OBJECT_BYTES / 8);
            object.write_full(content.clone()).await?;
        } else if object.read(0, 4096).await? != content[..4096] {
            load.borrow_mut().failure = Some(format!("object {name} lacks its last write"));
        }
        let mut load = load.borrow_mut();
        load.in_flight -= 1;
        load.latencies[usize::from(is_write)].push(handle.now().since(start));
    }
    Ok(())
}
