//! From one host to three, five and back, while PGs split, daemons are killed and clients verify.

use crate::growth::clients::{Clients, TIMEOUT};
use anyhow::{Context as _, Result, ensure};
use nacre_admin::mon::Counts;
use nacre_admin::osd::Map;
use nacre_admin::pg::Pg;
use nacre_tests::cluster::{alone, fails, says, wait_for};
use nacre_tests::machines::Machines;
use nacre_tests::mounts::can_mount;
use nacre_tests::tool::{nacre, run};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

const STAGE_TIMEOUT: Duration = Duration::from_secs(900);

struct Site {
    /// Before the machines, so that they stop first.
    clients: Clients,
    machines: Machines,
    hosts: usize,
    kills: usize,
    /// Besides the kill at the start of each stage.
    kill_period: Duration,
    began: Instant,
}

impl Site {
    /// `h1` has osd.0 to osd.2. Host N will have osd.N+1.
    fn start(subnet: &str, kill_period: Duration) -> Result<Site> {
        let (began, mut machines) = (Instant::now(), Machines::with_hosts(&nacre(), subnet, 5)?);
        machines.types("1", "truncate -s 2G b c; nacre init --disk h1.disk --disk b --disk c")?;
        let mds = format!("nacre mds create a --dir h1/mds.a --address {subnet}.1:6900");
        machines.types("1", &format!("{mds}; nacre host start --dir h1"))?;
        let mut clients = Clients::start(&mut machines)?;
        clients.wait_progress()?;
        Ok(Site { clients, machines, hosts: 1, kills: 0, kill_period, began })
    }

    fn nacre(&self, line: &str) -> Result<String> {
        run(&mut self.machines.shell("1", &format!("nacre {line}")))
    }

    fn pgs(&self) -> Result<Vec<Pg>> {
        Ok(serde_json::from_str(&self.nacre("pg ls --json")?)?)
    }

    fn split(&self, pools: &[&str], pg_num: u32) -> Result<()> {
        let set = |pool| self.nacre(&format!("pool set {pool} pg_num {pg_num}")).map(drop);
        pools.iter().try_for_each(set)
    }

    /// Kills all daemons of the next host in turn, and starts them again.
    fn kill(&mut self) -> Result<()> {
        self.kills += 1;
        let host = (self.kills % self.hosts + 1).to_string();
        self.machines.power_off(&host)?;
        self.machines.types(&host, &format!("nacre host start --dir h{host}"))?;
        self.clients.wait_progress()
    }

    /// Kills hosts until `check` passes.
    fn stage(&mut self, what: &str, check: impl Fn(&Site) -> Result<()>) -> Result<()> {
        self.kill().context(what.to_string())?;
        let (began, mut killed) = (Instant::now(), Instant::now());
        while let Err(error) = check(self) {
            ensure!(
                began.elapsed() < STAGE_TIMEOUT,
                "{what}: {error:#}\n{}",
                self.nacre("status")?
            );
            if killed.elapsed() >= self.kill_period {
                println!("{:.0?}: {error:#}", self.began.elapsed());
                self.kill().context(what.to_string())?;
                killed = Instant::now();
            }
            std::thread::sleep(Duration::from_millis(500));
        }
        println!("{:.0?}: {what}, after {} kills", self.began.elapsed(), self.kills);
        Ok(())
    }

    /// All `pg_count` PGs are clean and on as many hosts as can be. Each host has data, and votes.
    fn check(&self, pg_count: usize) -> Result<()> {
        let (pgs, mut used) = (self.pgs()?, BTreeSet::new());
        ensure!(pgs.len() == pg_count, "{} of {pg_count} PGs exist", pgs.len());
        for pg in pgs {
            let hosts = BTreeSet::from_iter(pg.acting.iter().map(|osd| osd.saturating_sub(2)));
            let is_placed = pg.acting.len() == 3 && hosts.len() == self.hosts.min(3);
            ensure!(is_placed && pg.is("clean"), "{} is {} on {:?}", pg.pgid, pg.state, pg.acting);
            used.extend(hosts);
        }
        ensure!(used.len() == self.hosts, "only {} hosts have data", used.len());
        let quorum: Counts = serde_json::from_str(&self.nacre("mon stat --json")?)?;
        ensure!(quorum.quorum.len() == self.hosts, "{quorum:?}");
        Ok(())
    }

    fn add_two_hosts(&mut self, pg_count: usize) -> Result<()> {
        for host in [self.hosts + 1, self.hosts + 2] {
            self.machines.types("1", "nacre host add")?;
            let monitor = if host > 3 { "--monitor" } else { "" };
            let join = format!("nacre join TOKEN --disk /dev/nvme1n1 {monitor}");
            self.machines.types(&host.to_string(), &join)?;
        }
        self.hosts += 2;
        self.stage(&format!("grown to {} hosts", self.hosts), |site| site.check(pg_count))
    }

    fn remove_two_hosts(&mut self, options: &str) -> Result<()> {
        let (first, last) = (self.hosts - 1, self.hosts);
        self.nacre(&format!("host drain h{first} h{last} {options}"))?;
        let is_empty = format!("osd safe-to-destroy {} {}", first + 1, last + 1);
        self.stage("drained", |site| site.nacre(&is_empty).map(drop))?;
        self.nacre(&format!("mon rm h{first} h{last}"))?;
        for host in [first, last] {
            self.nacre(&format!("host stop --dir h{host}"))?;
            // It asks for a confirmation while the balancer has a move under way.
            wait_for("removal", TIMEOUT, || self.nacre(&format!("host rm h{host}")).map(|_| true))?;
        }
        self.hosts -= 2;
        self.clients.wait_progress()
    }

    fn return_to_one_host(mut self, pg_count: usize) -> Result<()> {
        says(&fails(&mut self.machines.shell("1", "nacre host drain h3"))?, &["needs 3 hosts"])?;
        self.remove_two_hosts("--allow-shared-hosts")?;
        wait_for("one host", TIMEOUT, || self.check(pg_count).map(|()| true))?;
        let map: Map = serde_json::from_str(&self.nacre("osd dump --json")?)?;
        ensure!(map.osds.len() == 3, "{:?}", map.osds);
        self.clients.verify(&mut self.machines)?;
        self.machines.types("1", "! grep -A5 'panicked at' h?/log/* *.log").map(drop)
    }
}

#[test]
fn one_host_becomes_three_and_one_again() -> Result<()> {
    let _alone = alone();
    if !can_mount() {
        return Ok(());
    }
    let mut site = Site::start("127.0.44", Duration::from_secs(60))?;
    site.split(&["rbd"], 16)?;
    site.add_two_hosts(16 + 3 * 8)?;
    site.return_to_one_host(16 + 3 * 8)
}

#[test]
#[ignore = "long"]
fn one_host_becomes_three_five_and_one_again_while_8_pgs_become_256() -> Result<()> {
    let _alone = alone();
    if !can_mount() {
        return Ok(());
    }
    let mut site = Site::start("127.0.57", Duration::from_secs(25))?;
    site.split(&["rbd", "files.meta", "files.data", "s3"], 16)?;
    site.stage("split on one host", |site| site.check(4 * 16))?;
    site.split(&["rbd"], 64)?;
    site.add_two_hosts(64 + 3 * 16)?;
    site.split(&["rbd"], 256)?;
    let pg_count = 256 + 3 * 16;
    site.add_two_hosts(pg_count)?;
    site.remove_two_hosts("")?;
    site.stage("shrunk to 3 hosts", |site| site.check(pg_count))?;
    site.return_to_one_host(pg_count)
}
