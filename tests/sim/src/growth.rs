//! `growth=1`: an administrator takes a cluster from one host to three, five, three and one, and
//! replaces a disk, while clients work and one host after another loses power.
//!
//! Checked: each PG always has a place for all its replicas; the failure domain widens; a second
//! monitor does not vote; unsafe drains and replacements are refused; a replaced disk stays out.
//!
//! In a combined run, the nemesis and the other modes strike in place of the power cuts. Each stage
//! then tells the budget what the cluster survives in it.

use crate::checkers::audit;
use crate::cluster::SimCluster;
use crate::combined::{Actor, Allowed, is_calm};
use crate::network::mon_name;
use crate::options::{Faults, Options, Work};
use crate::run::Safety;
use nacre_admin::growth::{HostDrain, OsdDrain, OsdReplace, OsdUndrain};
use nacre_admin::{Command, Word, mon, osd};
use nacre_client::{ErrorCode, OpError};
use nacre_maps::OsdMap;
use nacre_types::{Instant, OsdId, PgId, Rng};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// The first host has so many OSDs, and each other host one. Monitor N runs on host N.
const FIRST_OSDS: usize = 3;
const STEP: Duration = Duration::from_millis(200);
/// In a combined run, the administrator changes nothing for this long at three and at five hosts.
const REST: Duration = Duration::from_secs(8);
const SURVEY_MAX: Duration = Duration::from_secs(30);
const STAGE_TIMEOUT: Duration = Duration::from_secs(300);

type Checked<T = ()> = Result<T, String>;

/// The cluster that the first host has.
pub(crate) fn first_host(options: Options) -> Options {
    Options { mons: 1, osds: FIRST_OSDS, size: 3, min_size: 2, ..options }
}

/// The options of the drill, with a light load that lasts through all stages.
pub(crate) fn shape(options: Options) -> Options {
    let Work { compound, snapshots, .. } = options.work;
    Options {
        clients: options.clients.min(2),
        tasks: 1,
        images: false,
        think: Duration::from_millis(300),
        safety: Duration::from_secs(120),
        faults: Faults { buggify: options.faults.buggify, ..Faults::default() },
        work: Work { compound, snapshots, ..Work::REGISTERS },
        disk_bytes: 64 << 20,
        ..first_host(options)
    }
}

pub(crate) fn host_of(options: &Options, osd: usize) -> usize {
    if options.growth { osd.saturating_sub(FIRST_OSDS - 1) } else { osd }
}

/// The only OSD of a later host.
fn osd_of(host: usize) -> usize {
    host + FIRST_OSDS - 1
}

fn word(osd: usize) -> Word<OsdId> {
    OsdId(osd as u32).into()
}

/// Takes the nemesis's place in the safety phase. Clients work `until` then.
pub(crate) fn run(cluster: &mut SimCluster, until: Instant) -> Checked {
    cluster.world.following.is_on = true;
    let (rng, next_fault) = (cluster.world.rng.fork(), Some(cluster.world.now));
    let mut growth = Growth { cluster, rng, hosts: 1, next_fault, victim: None, beside: None };
    growth.stages().map_err(|why| format!("growth: {why}"))?;
    growth.pause_faults()?;
    if cluster.world.now < until {
        cluster.world.mark("met: growth and its way back under load");
    }
    let calm = cluster.world.options.calm();
    cluster.world.network.calm(calm);
    Ok(())
}

/// Goes through the same stages beside the faults of a combined run.
pub(crate) fn run_beside(cluster: &mut SimCluster, safety: &mut Safety, rng: Rng) -> Checked {
    cluster.world.following.is_on = true;
    let beside = Some(safety);
    let mut growth = Growth { cluster, rng, hosts: 1, next_fault: None, victim: None, beside };
    growth.stages().map_err(|why| format!("growth: {why}"))
}

struct Growth<'a> {
    cluster: &'a mut SimCluster,
    rng: Rng,
    hosts: usize,
    /// When a host loses power, or the victim returns. `None` while faults are paused.
    next_fault: Option<Instant>,
    victim: Option<usize>,
    /// The faults of a combined run.
    beside: Option<&'a mut Safety>,
}

impl Growth<'_> {
    fn stages(&mut self) -> Checked {
        self.allow(Allowed::SHARED_HOSTS)?;
        self.add_host()?;
        self.check_voters(1)?;
        self.add_host()?;
        self.wait("one replica per host", |growth| {
            // The monitors do not spread a pool that has scrub errors.
            growth.order_repairs();
            growth.is_spread()
        })?;
        self.check_voters(3)?;
        if self.beside.as_ref().is_some_and(|safety| !safety.is_healed()) {
            self.cluster.world.mark("growth: spread over three hosts under faults");
        }
        self.check_refusals()?;
        self.rest()?;

        self.add_host()?;
        self.add_host()?;
        self.check_voters(5)?;
        self.rest()?;
        self.replace_disk()?;

        self.allow(Allowed::DRAINING)?;
        let ids = vec![word(self.rng.below(self.cluster.osds.len() as u64) as usize)];
        self.insist(OsdDrain { ids: ids.clone() })?;
        (0..self.rng.below(10)).try_for_each(|_| self.step())?;
        self.insist(OsdUndrain { ids })?;
        self.remove_two_hosts(false)?;
        self.wait("one replica per host", Self::is_spread)?;
        self.check_voters(3)?;

        self.remove_two_hosts(true)?;
        self.check_voters(1)?;
        self.allow(Allowed::SHARED_HOSTS)
    }

    /// Tells the other modes what they may do from now on, and waits for what they may not.
    fn allow(&mut self, allowed: Allowed) -> Checked {
        let before = std::mem::replace(&mut self.cluster.budget.allowed, allowed);
        let is_less =
            (before.restores && !allowed.restores) || (before.dead_disks && !allowed.dead_disks);
        self.wait("the repair of a loss", |growth| {
            let budget = &growth.cluster.budget;
            Ok(!(budget.is_judging || (is_less && budget.has_losses())))
        })
    }

    /// Gives the other modes a cluster whose placement stands still.
    fn rest(&mut self) -> Checked {
        if self.beside.is_none() {
            return Ok(());
        }
        self.allow(Allowed::ALL)?;
        let end = self.cluster.world.now + REST;
        self.wait("the end of a rest", |growth| {
            Ok(growth.cluster.world.now >= end && !growth.cluster.budget.is_held())
        })?;
        self.allow(Allowed::GROWING)
    }

    fn add_host(&mut self) -> Checked {
        let host = self.hosts;
        let add = mon::Add { name: mon_name(host), address: format!("10.0.0.{host}:6789") };
        let monmap = self.add_monitor(add)?.monmap().ok_or("a malformed monmap")?;
        self.cluster.add_mon(host, &monmap);
        let (osd, uuid) = (osd_of(host), format!("disk-of-{host}"));
        self.insist(osd::New { uuid: uuid.clone(), id: Some(word(osd)) })?;
        self.cluster.add_osd(osd, &uuid);
        self.hosts += 1;
        self.cluster.mons = self.hosts;
        Ok(())
    }

    /// If a power cut takes the answer, the monmap has a monitor that nobody has started. A restarted
    /// quorum waits 10 s for that one, and the drill's next cut always comes sooner.
    fn add_monitor(&mut self, add: mon::Add) -> Checked<<mon::Add as Command>::Answer> {
        if self.beside.is_some() {
            return self.insist(add);
        }
        if let Ok(answer) = self.ask(add.clone())? {
            return Ok(answer);
        }

        self.pause_faults()?;
        let answer = self.insist(add);
        self.resume_faults();
        answer
    }

    fn remove_two_hosts(&mut self, allow_shared_hosts: bool) -> Checked {
        let hosts = [self.hosts - 1, self.hosts - 2];
        let names = hosts.map(|host| format!("h{host}")).to_vec();
        self.insist(HostDrain { names, allow_shared_hosts })?;
        let ids = hosts.map(|host| word(osd_of(host))).to_vec();
        self.insist(osd::SafeToDestroy { ids: ids.clone() })?;
        if self.cluster.budget.allowed.restores && self.beside.is_some() {
            // A restore since the answer could have made it wrong.
            self.allow(Allowed::NOTHING)?;
            self.insist(osd::SafeToDestroy { ids: ids.clone() })?;
        }
        hosts.iter().for_each(|&host| self.cluster.destroy_osd(osd_of(host)));
        self.wait("the OSDs' removal", |growth| {
            let _ = growth.ask(osd::Down { ids: ids.clone() })?;
            growth
                .ask(osd::Rm { ids: ids.clone(), force: true }.destroy_last_copy(true))
                .map(is_removed)
        })?;
        for host in hosts {
            let rm = mon::Rm { name: mon_name(host) };
            self.wait("a monitor's removal", |growth| growth.ask(rm.clone()).map(is_removed))?;
            self.cluster.drop_mon(host);
            self.hosts -= 1;
            self.cluster.mons = self.hosts;
        }
        Ok(())
    }

    /// With three hosts, none can be drained. Nor can a disk be replaced while its PG is down.
    fn check_refusals(&mut self) -> Checked {
        self.pause_faults()?;
        self.wait("one replica per host", Self::is_spread)?;
        let drain = HostDrain { names: vec!["h2".into()], allow_shared_hosts: false };
        self.expect_refusal(drain, "needs 3 hosts")?;
        if self.beside.is_some() {
            // The balancer may have begun a move meanwhile, and the PG then acts on another OSD.
            self.wait("one replica per host", Self::is_spread)?;
        }
        let map = self.map()?;
        let members = map.pg_members(map.pgs().next().ok_or("no PG")?);
        members.iter().for_each(|osd| self.cluster.crash_osd(osd.0 as usize, true));
        self.insist(osd::Down { ids: members.iter().map(|&id| id.into()).collect() })?;
        self.expect_refusal(OsdReplace { id: members[0].into(), yes: true }, "last copy")?;
        self.cluster.start_everything();
        self.resume_faults();
        Ok(())
    }

    fn replace_disk(&mut self) -> Checked {
        self.pause_faults()?;
        self.wait("one replica per host", Self::is_spread)?;
        self.repair()?;
        let osd = self.rng.below(self.cluster.osds.len() as u64) as usize;
        let osd = self.cluster.budget.spoilt_osd.unwrap_or(osd);
        let id = OsdId(osd as u32);
        // Shard PGs come and go with the pool's profile.
        let pgs_on = |map: &OsdMap| -> Vec<PgId> {
            let replicated = map.pgs().filter(|&pg| map.coded_pg(pg).is_none());
            replicated.filter(|&pg| map.pg_members(pg).contains(&id)).collect()
        };
        // An OSD that has never started cannot be replaced.
        self.wait("the OSD's first start", |growth| Ok(growth.map()?.is_up(id)))?;
        self.cluster.crash_osd(osd, true);
        self.insist(osd::Down { ids: vec![id.into()] })?;
        let before = pgs_on(&self.map()?);
        self.insist(OsdReplace { id: id.into(), yes: true })?;
        self.cluster.start_osd(osd);
        self.insist(osd::New { uuid: "spare".into(), id: Some(id.into()) })?;
        (0..10).try_for_each(|_| self.step())?;
        let map = self.map()?;
        if map.is_up(id) {
            return Err(format!("the replaced disk of {id} is up"));
        }
        if pgs_on(&map) != before {
            return Err(format!("the replaced {id} has {:?}, but had {before:?}", pgs_on(&map)));
        }
        self.cluster.destroy_osd(osd);
        self.cluster.add_osd(osd, "spare");
        if self.beside.is_some() {
            self.cluster.budget.note_replaced_disk();
        }
        self.resume_faults();
        Ok(())
    }

    fn order_repairs(&mut self) {
        for pg in self.cluster.inconsistent_pgs() {
            self.cluster
                .as_admin(async move |handle| drop(handle.pg_admin(pg, "repair", "{}").await));
        }
    }

    /// A disk of a PG with scrub errors cannot be replaced, because it may have the good copy.
    fn repair(&mut self) -> Checked {
        self.order_repairs();
        self.wait("the repair of scrub errors", |growth| {
            Ok(growth.cluster.inconsistent_pgs().is_empty() && growth.is_spread()?)
        })
    }

    /// Fails at once if more monitors vote.
    fn check_voters(&mut self, wanted: usize) -> Checked {
        let mut seen = 0;
        self.wait("the monitors", |growth| {
            let quorum = growth.insist(mon::QuorumStatus {})?;
            let voters = quorum.monmap.mons.len() - quorum.learners.len();
            if voters > wanted {
                return Err(format!("{voters} monitors vote instead of {wanted}"));
            }
            // A learner gets time to catch up.
            seen += usize::from(voters == wanted && quorum.outside_quorum.is_empty());
            Ok(seen > 10 * quorum.learners.len())
        })
    }

    fn is_spread(&mut self) -> Checked<bool> {
        let Some(map) = self.cluster.newest_map() else { return Ok(false) };
        let host = |osd: &OsdId| host_of(&self.cluster.world.options, osd.0 as usize);
        let hosts = |pg| map.pg_members(pg).iter().map(host).collect::<BTreeSet<_>>().len();
        let is_wide = map.pools().all(|(_, pool)| pool.rule == 0);
        Ok(is_wide && map.pgs().all(|pg| hosts(pg) == 3) && self.cluster.is_clean())
    }

    fn map(&mut self) -> Checked<OsdMap> {
        self.cluster.newest_map().ok_or_else(|| "no monitor runs".into())
    }

    fn ask<C: Command>(&mut self, command: C) -> Checked<Result<C::Answer, OpError>> {
        let world = &mut self.cluster.world;
        world.trace.note(world.now, format_args!("{}", command.to_json()));
        let answer = Rc::new(RefCell::new(None));
        let slot = answer.clone();
        self.cluster
            .as_admin(async move |handle| drop(slot.replace(Some(handle.ask(&command).await))));
        self.wait(C::WORDS, |_| Ok(answer.borrow().is_some()))?;
        Ok(answer.take().expect("it was awaited"))
    }

    /// Repeats a command until it succeeds.
    fn insist<C: Command + Clone>(&mut self, command: C) -> Checked<C::Answer> {
        let deadline = self.cluster.world.now + STAGE_TIMEOUT;
        loop {
            match self.ask(command.clone())? {
                Ok(answer) => return Ok(answer),
                Err(_) if self.cluster.world.now < deadline => self.step()?,
                Err(error) => return Err(format!("{}: {error}; {}", C::WORDS, self.why())),
            }
        }
    }

    fn expect_refusal<C: Command + Clone>(&mut self, command: C, reason: &str) -> Checked {
        // A survey of shards that cannot end while the OSDs are down is a reason too.
        let survey_ends_by = self.cluster.world.now + SURVEY_MAX;
        self.wait(reason, |growth| match growth.ask(command.clone())? {
            Ok(_) => Err(format!("'{}' was not refused with '{reason}'", C::WORDS)),
            Err(error) if error.message.contains("is still locating its shards") => {
                Ok(growth.cluster.world.now >= survey_ends_by)
            }
            Err(error) => Ok(error.message.contains(reason)),
        })
    }

    fn wait(&mut self, what: &str, mut holds: impl FnMut(&mut Self) -> Checked<bool>) -> Checked {
        let deadline = self.cluster.world.now + STAGE_TIMEOUT;
        while !holds(self)? {
            if self.cluster.world.now >= deadline {
                return Err(format!("waited {STAGE_TIMEOUT:?} for {what}; {}", self.why()));
            }
            self.step()?;
        }
        Ok(())
    }

    fn why(&mut self) -> String {
        format!("{} hosts; {}", self.hosts, self.cluster.why_pgs().join("; "))
    }

    fn step(&mut self) -> Checked {
        match &mut self.beside {
            Some(safety) => safety.run_for(self.cluster, STEP)?,
            None => self.cluster.run_for(STEP),
        }
        if let Some(failure) = &self.cluster.world.failure {
            return Err(failure.clone());
        }
        // While a dead disk waits for its successor, the monitors may mark OSDs out.
        if let Some(map) = self.cluster.newest_map()
            && !(self.cluster.world.options.dead_disk && has_failed_osd(&map))
            && let Some(pg) = map.pgs().find(|&pg| map.pg_members(pg).len() < 3)
        {
            return Err(format!("epoch {} places {pg} on {:?}", map.epoch(), map.pg_members(pg)));
        }
        if self.next_fault.is_none_or(|at| at > self.cluster.world.now) {
            return Ok(());
        }
        audit::audit(self.cluster)?;
        if self.victim.is_some() {
            self.pause_faults()?;
            self.resume_faults();
        } else {
            self.kill_host();
        }
        Ok(())
    }

    fn kill_host(&mut self) {
        let (host, power) = (self.rng.below(self.hosts as u64) as usize, self.rng.chance(1, 2));
        self.cluster.world.mark("fault: a host killed during growth");
        self.cluster.crash_mon(host);
        for osd in self.cluster.osds.clone() {
            if host_of(&self.cluster.world.options, osd) == host {
                self.cluster.crash_osd(osd, power);
            }
        }
        self.victim = Some(host);
        self.schedule_fault(5_000);
    }

    /// Ends all faults, for a check that needs every daemon.
    fn pause_faults(&mut self) -> Checked {
        if self.beside.is_none() {
            self.cluster.start_everything();
            (self.victim, self.next_fault) = (None, None);
            return Ok(());
        }
        self.wait("its turn", |growth| Ok(growth.cluster.budget.try_hold(Actor::Growth)))?;
        // The budget learns of the nemesis's last fault in the next step.
        self.step()?;
        self.wait("the other faults to end", |growth| Ok(is_calm(growth.cluster)))?;
        self.cluster.budget.is_judging = true;
        Ok(())
    }

    fn resume_faults(&mut self) {
        match self.beside {
            Some(_) => self.cluster.budget.release(Actor::Growth),
            None => self.schedule_fault(5_000),
        }
    }

    fn schedule_fault(&mut self, delay_ms_max: u64) {
        let delay = Duration::from_millis(self.rng.below(delay_ms_max));
        self.next_fault = Some(self.cluster.world.now + delay);
    }
}

/// Whether an OSD is out because it has failed. Nothing else marks one out during growth.
fn has_failed_osd(map: &OsdMap) -> bool {
    map.osds().any(|(_, info)| !info.is_in() && !info.up)
}

/// The reply to an earlier attempt may have been lost.
fn is_removed(result: Result<(), OpError>) -> bool {
    result.err().is_none_or(|error| error.code == ErrorCode::NotFound)
}
