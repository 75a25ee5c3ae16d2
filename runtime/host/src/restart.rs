//! `nacre host restart`: restarts this machine's daemons while the cluster keeps serving.
//!
//! Each step waits until the cluster can do without the daemon, and afterwards until the daemon has
//! caught up. It uses only commands that monitors of 0.1.0 know.

use super::machine::members;
use super::services;
use super::turn::Turn;
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use nacre_admin::pg::Pg;
use nacre_admin::{fs, mon, osd};
use nacre_client::{ErrorCode, OpError};
use nacre_console::output::{self, progress};
use nacre_console::{Context, times};
use nacre_daemon::Settings;
use nacre_procedures::pg;
use nacre_process::background::{DaemonName, FOLDER, Folder, daemons};
use nacre_runtime::driver::{DirLock, DirectoryError};
use nacre_runtime::tls::{Credentials, MonAddress};
use nacre_types::OsdId;
use serde_json::json;
use std::fs::File;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const POLL_PERIOD: Duration = Duration::from_millis(250);
/// How long a restarted monitor gets for each attempt to pass a question on to the leader.
const MONITOR_TIMEOUT: Duration = Duration::from_secs(2);
/// A wait that takes longer is reported.
const REPORT_AFTER: Duration = Duration::from_secs(3);

#[derive(Args)]
pub struct RestartArgs {
    /// Parent directory of the daemons' directories.
    #[arg(long, value_name = "D", default_value = FOLDER)]
    dir: PathBuf,
    /// How long each step waits for the cluster before the command fails. A bare number means
    /// seconds.
    #[arg(long, value_name = "DURATION", default_value = "10m")]
    #[arg(value_parser = times::seconds_in(0..=u32::MAX.into(), Some(times::SECONDS)))]
    wait: u64,
    /// Also restart OSDs of a pool that has no copy to spare, whose I/O then pauses.
    #[arg(long)]
    force: bool,
}

/// What a step still waits for; `None` if nothing.
type Obstacle = anyhow::Result<Option<String>>;

struct Restart<'a> {
    context: &'a Context,
    args: &'a RestartArgs,
    folder: Folder,
    turn: Turn<'a>,
}

pub fn run(context: &Context, args: &RestartArgs) -> anyhow::Result<()> {
    let dir = args.dir.canonicalize();
    let folder = Folder(dir.with_context(|| format!("cannot open {}", args.dir.display()))?);
    let shown = folder.0.display().to_string();
    let all = daemons(&folder)?;
    let label = all.first().with_context(|| format!("no daemon has its directory in {shown}"))?;
    let lock =
        File::create(folder.0.join("lock")).with_context(|| format!("cannot write in {shown}"))?;
    lock.try_lock().with_context(|| format!("another nacre command works on {shown}"))?;
    let fsid = context.credentials()?.fsid;
    for (daemon, own) in members(&folder)? {
        ensure!(own == fsid, "{daemon} is of cluster {own}, and your credential of {fsid}");
    }
    let turn = Turn::new(context, label.to_string());
    let (running, stopped): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|daemon| services::is_running(&folder, daemon));
    let is_in_use = |daemon: &&DaemonName| {
        matches!(DirLock::take(&folder.dir(daemon)), Err(DirectoryError::InUse { .. }))
    };
    let foreign: Vec<String> = stopped.iter().filter(is_in_use).map(ToString::to_string).collect();
    ensure!(
        foreign.is_empty(),
        "{} was not started by `nacre host start` or a unit such as nacre-osd@0, so this command \
         cannot restart it. Stop it first, or move its directory out of {shown}. Nothing was restarted",
        foreign.join(", ")
    );
    ensure!(!running.is_empty(), "no daemon of {shown} is running: start them instead");
    Restart { context, args, folder, turn }.all(&running)?;
    let names = |list: &[DaemonName]| list.iter().map(DaemonName::to_string).collect::<Vec<_>>();
    let (running, stopped) = (names(&running), names(&stopped));
    output::print(context.format, &json!({"restarted": running, "stopped": stopped}), |_| {
        let left = format!(" Not running, and left so: {}.", stopped.join(", "));
        format!("Restarted {}.{}", running.join(", "), if stopped.is_empty() { "" } else { &left })
    });
    Ok(())
}

impl Restart<'_> {
    fn all(&mut self, running: &[DaemonName]) -> anyhow::Result<()> {
        let (mut mons, mut osds, mut servers) = (Vec::new(), Vec::new(), Vec::new());
        for daemon in running {
            match daemon {
                DaemonName::Mon(name) => mons.push(name.as_str()),
                DaemonName::Osd(id) => osds.push(*id),
                DaemonName::Mds(name) => servers.push(name.as_str()),
            }
        }
        self.wait(|this| {
            let other = this.turn.take()?;
            Ok(other.map(|other| format!("the machine of {other} is restarting")))
        })?;
        // Before anything is restarted, so that a refusal leaves the machine as it is.
        self.groups(&osds)?;
        mons.into_iter().try_for_each(|name| self.monitor(name))?;
        for group in self.groups(&osds)? {
            self.osds(&group)?;
        }
        let status = self.context.ask(&fs::Status::default())?;
        // Standbys first, so that a file system moves only once.
        servers.sort_by_key(|name| {
            status.filesystems.iter().any(|fs| fs.mds.as_deref() == Some(name))
        });
        servers.into_iter().try_for_each(|name| self.metadata_server(name))
    }

    fn wait(&mut self, mut obstacle: impl FnMut(&mut Self) -> Obstacle) -> anyhow::Result<()> {
        let (began, mut is_reported) = (Instant::now(), false);
        let bar = progress::waiting("waiting");
        while let Some(reason) = obstacle(self)? {
            bar.set_message(nacre_admin::text::printable(&reason, 200));
            let seconds = self.args.wait;
            ensure!(
                began.elapsed().as_secs() < seconds,
                "gave up after {seconds} s, because {reason}. See `nacre health detail`, then run \
                 this command again"
            );
            if bar.is_hidden() && !is_reported && began.elapsed() >= REPORT_AFTER {
                eprintln!("waiting: {reason}");
                is_reported = true;
            }
            self.turn.renew()?;
            std::thread::sleep(POLL_PERIOD);
        }
        Ok(())
    }

    fn restart(&mut self, daemons: &[DaemonName]) -> anyhow::Result<()> {
        self.turn.renew()?;
        for daemon in daemons {
            eprintln!("restarting {daemon}");
        }
        let (folder, turn) = (&self.folder, &mut self.turn);
        let _progress = progress::waiting("restarting");
        std::thread::scope(|scope| {
            let restarting = scope.spawn(|| services::restart(folder, daemons));
            // An OSD can take minutes to start. A turn that is lost fails the next step.
            while !restarting.is_finished() {
                let _ = turn.renew();
                std::thread::sleep(POLL_PERIOD);
            }
            restarting.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn monitor(&mut self, name: &str) -> anyhow::Result<()> {
        self.wait(|this| {
            let quorum = this.context.ask(&mon::QuorumStatus {})?;
            let others = quorum.quorum_names.iter().filter(|other| *other != name).count();
            let voters = quorum.monmap.mons.len() - quorum.learners.len();
            // One or two monitors never have a quorum without this one. I/O goes on meanwhile.
            let is_safe = others * 2 > voters || quorum.outside_quorum.is_empty();
            let absent = quorum.outside_quorum.join(", ");
            Ok((!is_safe).then(|| format!("the quorum needs mon.{name} while it lacks {absent}")))
        })?;
        self.restart(&[DaemonName::Mon(name.into())])?;
        // The leader counts a stopped monitor as in the quorum for some seconds. A reply through
        // the new process shows that it follows the leader.
        let dir = self.folder.dir(&DaemonName::Mon(name.into()));
        let mut own = Credentials::load(&dir.join("keyring.nacre"))?;
        if own.key_pem == Credentials::SEALED_KEY {
            own = Credentials { monitors: own.monitors, ..self.context.credentials()? };
        }
        let listen = Settings::load(&dir)?.listen;
        own.monitors.retain(|mon| mon.name == name);
        if own.monitors.is_empty() || !listen.ip().is_unspecified() {
            own.monitors = vec![MonAddress { name: name.into(), address: listen.to_string() }];
        }
        self.wait(|_| {
            let quorum = match services::ask_as(own.clone(), &mon::QuorumStatus {}, MONITOR_TIMEOUT)
            {
                Ok(quorum) => quorum,
                Err(error) => return Ok(Some(format!("mon.{name} does not serve yet: {error}"))),
            };
            let is_in = quorum.outside_quorum.iter().all(|other| other != name);
            Ok((!is_in).then(|| format!("mon.{name} is not in the quorum")))
        })
    }

    /// The OSDs as one group if they can stop together, else one by one.
    fn groups(&mut self, ids: &[u32]) -> anyhow::Result<Vec<Vec<u32>>> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        self.wait(|this| this.unsettled_pgs(ids, 0))?;
        if self.refusal(ids)?.is_none() {
            return Ok(vec![ids.to_vec()]);
        }
        let is_forced = self.args.force;
        for &id in ids.iter().filter(|_| !is_forced) {
            // A peer that had just died is down by now, and waiting for it is better than --force.
            self.wait(|this| this.unsettled_pgs(ids, 0))?;
            self.turn.renew()?;
            if let Some(refusal) = self.refusal(&[id])? {
                bail!(
                    "{refusal}. Their pools have no copy to spare. To accept a pause of their I/O, \
                     add --force"
                );
            }
        }
        Ok(ids.iter().map(|&id| vec![id]).collect())
    }

    fn osds(&mut self, ids: &[u32]) -> anyhow::Result<()> {
        self.wait(|this| match this.unsettled_pgs(ids, 0)? {
            None if !this.args.force => this.refusal(ids),
            obstacle => Ok(obstacle),
        })?;
        let before = self.context.ask(&osd::Dump::default())?.epoch;
        self.restart(&ids.iter().copied().map(DaemonName::Osd).collect::<Vec<_>>())?;
        self.wait(|this| {
            let osds = this.context.ask(&osd::Dump::default())?.osds;
            let own = osds.iter().filter(|osd| ids.contains(&osd.osd));
            if let Some(osd) = own.clone().find(|osd| osd.up == 0 || osd.up_from <= before) {
                return Ok(Some(format!("osd.{} is not up", osd.osd)));
            }
            let back = own.map(|osd| osd.up_from).max().unwrap_or(0);
            this.unsettled_pgs(ids, back)
        })
    }

    /// What `osd ok-to-stop` has against it.
    fn refusal(&self, ids: &[u32]) -> Obstacle {
        let question = osd::OkToStop { ids: ids.iter().map(|&id| OsdId(id).into()).collect() };
        let Err(error) = self.context.ask(&question) else { return Ok(None) };
        match error.downcast_ref::<OpError>() {
            Some(OpError { code: ErrorCode::Busy, message, .. }) => {
                let pgs = message.trim_start_matches("no: ");
                Ok(Some(format!("without osd.{}, {pgs}", ids[0])))
            }
            _ => Err(error),
        }
    }

    /// PGs of these OSDs that lack a current copy, or were last reported before `epoch`.
    fn unsettled_pgs(&self, ids: &[u32], epoch: u64) -> Obstacle {
        let is_own = |pg: &Pg| pg.up.iter().chain(&pg.acting).any(|id| ids.contains(id));
        let map = self.context.ask(&osd::Dump::default())?;
        let are_all_up = map.osds.iter().all(|osd| osd.up == 1 || osd.is_in == 0);
        let is_settled = |pg: &Pg| {
            let lacks = pg.is("degraded") || pg.is("undersized");
            // With fewer machines than copies, waiting brings no further copy. Shard pools are
            // not listed.
            let is_at_its_best = are_all_up
                && pg.is("undersized")
                && pg.up.len() == pg.acting.len()
                && map.pools.iter().all(|pool| {
                    pool.pool_id != pg.pgid.0.pool.0 || pg.up.len() < pool.size as usize
                })
                && !["recover", "backfill"].iter().any(|word| pg.state.contains(word));
            let is_current = !pg.is("stale") && !pg.is("surveying") && pg.reported_epoch >= epoch;
            is_current && (is_at_its_best || pg.is("active") && !lacks)
        };
        let mut pgs = pg::list(self.context, None)?;
        pgs.retain(|pg| is_own(pg) && !is_settled(pg));
        let count = pgs.len();
        Ok(pgs
            .first()
            .map(|pg| format!("{count} PGs lack a copy, such as {} ({})", pg.pgid, pg.state)))
    }

    fn metadata_server(&mut self, name: &str) -> anyhow::Result<()> {
        let instance = |status: &fs::Standing| {
            status.servers.iter().find(|server| server.name == name).map(|own| own.client.clone())
        };
        let status = self.context.ask(&fs::Status::default())?;
        if status.servers.len() == 1 && !status.filesystems.is_empty() {
            eprintln!("there is no other metadata server: mounts wait until mds.{name} is back");
        }
        let before = instance(&status);
        self.restart(&[DaemonName::Mds(name.into())])?;
        self.wait(|this| {
            let status = this.context.ask(&fs::Status::default())?;
            if instance(&status).is_none() || instance(&status) == before {
                return Ok(Some(format!("mds.{name} has not registered")));
            }
            let unserved = status.filesystems.iter().find(|fs| fs.mds.is_none());
            Ok(unserved.map(|fs| format!("file system '{}' has no server", fs.name)))
        })
    }
}
