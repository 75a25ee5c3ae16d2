//! Crash reports, mutes, schedules, audit entries and a follower of the log, while monitors crash in
//! the middle of the commands. The checker compares the monitors' replies with a model after every
//! command.

use crate::cluster::SimCluster;
use crate::options::{Faults, Options};
use crate::run::{ask, start};
use crate::trace::Trace;
use nacre_admin::follow::{Cursor, Event};
use nacre_admin::mute::Mute;
use nacre_admin::status::{Health, Log};
use nacre_admin::{Command, Word, audit, crash, osd, schedule};
use nacre_types::Rng;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const ROUNDS: u64 = 60;
const MONS: usize = 3;
const CODE: &str = "OSDMAP_FLAGS";
const COMMAND_TIME_MAX: Duration = Duration::from_secs(120);

#[derive(Default, PartialEq, Debug)]
struct Model {
    /// Whether each report is archived.
    crashes: BTreeMap<String, bool>,
    is_muted: bool,
    /// The interval of each schedule.
    schedules: BTreeMap<String, u64>,
    audit: Vec<String>,
    log: Vec<String>,
}

struct Run {
    cluster: SimCluster,
    rng: Rng,
    cursor: Cursor,
    expected: Model,
    seen: Model,
}

/// Runs one seed. `print` shows its trace.
pub fn run(seed: u64, print: bool) -> Result<(), String> {
    let mut options = Options {
        mons: MONS,
        osds: 3,
        size: 3,
        min_size: 2,
        pg_num: 1,
        upgrade: false,
        ..Options::draw(seed)
    };
    (options.faults, options.conditions) = (Faults::default(), options.calm());
    let mut cluster = SimCluster::new(options, Trace::new(print));
    start(&mut cluster)?;
    let (cursor, expected, seen) = Default::default();
    let mut run = Run { cluster, rng: Rng::new(seed), cursor, expected, seen };
    run.change(osd::Set { key: "noout".into() })?;
    for round in 0..ROUNDS {
        run.act(round)?;
        run.observe()?;
        if run.seen != run.expected {
            return Err(format!("support: expected {:?}, found {:?}", run.expected, run.seen));
        }
    }
    run.cluster.world.failure.take().map_or(Ok(()), Err)
}

impl Run {
    /// Runs a command to its end, with any number of monitors crashing while it is in flight.
    fn change(&mut self, command: impl Command) -> Result<(), String> {
        let outcome = Rc::new(RefCell::new(None));
        let (slot, cluster) = (outcome.clone(), &mut self.cluster);
        cluster.as_admin(async move |handle| {
            slot.replace(Some(handle.ask(&command).await.map(drop)));
        });
        cluster.run_for(Duration::from_millis(self.rng.below(60)));
        (0..MONS).filter(|_| self.rng.chance(1, 4)).for_each(|at| cluster.crash_mon(at));
        cluster.run_for(Duration::from_millis(self.rng.below(2_000)));
        cluster.start_everything();
        cluster.run_while(COMMAND_TIME_MAX, |_| outcome.borrow().is_none());
        outcome.take().ok_or("no answer within two minutes")?.map_err(|error| error.to_string())
    }

    fn act(&mut self, round: u64) -> Result<(), String> {
        let (expected, text) = (&mut self.expected, round.to_string());
        match self.rng.below(8) {
            // A daemon that dies before it has marked a report submits it again.
            0 | 1 => {
                let crash_id = self.rng.below(5).to_string();
                expected.crashes.entry(crash_id.clone()).or_insert(false);
                self.change(crash::Report { crash_id, ..crash::Report::default() })
            }
            2 => {
                expected.crashes.values_mut().for_each(|archived| *archived = true);
                self.change(crash::ArchiveAll {})
            }
            3 => {
                expected.is_muted = true;
                self.change(Mute { code: CODE.into(), seconds: 86_400 })
            }
            4 => {
                expected.is_muted = false;
                self.change(osd::Set { key: "noscrub".into() })?;
                self.cluster.run_for(Duration::from_secs(10));
                self.change(osd::Unset { key: "noscrub".into() })
            }
            5 => {
                expected.audit.push(text.clone());
                self.change(audit::Report { command: "image rm".into(), arguments: text })
            }
            6 => {
                let name = format!("subvolume/f/{}", self.rng.below(2));
                let (target, every_minutes) = (Word(name.parse()?), round + 1);
                if expected.schedules.remove(&name).is_some() && self.rng.chance(1, 2) {
                    return self.change(schedule::Rm { target });
                }
                expected.schedules.insert(name.clone(), every_minutes);
                self.change(schedule::Add {
                    target,
                    name,
                    every_minutes,
                    keep: 1,
                    keep_daily: 0,
                    keep_weekly: 0,
                    keep_monthly: 0,
                })
            }
            _ => {
                expected.log.push(text.clone());
                self.change(Log { text })
            }
        }
    }

    fn observe(&mut self) -> Result<(), String> {
        let (cluster, seen) = (&mut self.cluster, &mut self.seen);
        let crashes = ask(cluster, crash::Ls::default())?.0.into_iter();
        seen.crashes = crashes.map(|crash| (crash.report.crash_id, crash.archived)).collect();
        let schedules = ask(cluster, schedule::Ls {})?.0.into_iter();
        seen.schedules = schedules.map(|one| (one.rules.name, one.rules.every_minutes)).collect();
        seen.is_muted = ask(cluster, Health::default())?.mutes == [CODE];
        let entries =
            ask(cluster, audit::Ls { num: Some(audit::ENTRIES_MAX), ..audit::Ls::default() })?.0;
        seen.audit = entries
            .into_iter()
            .filter(|entry| entry.reported)
            .map(|entry| entry.arguments)
            .collect();
        for event in self.cursor.advance(ask(cluster, self.cursor.request())?) {
            match event {
                Event::Line(line) if line.who.starts_with("client.") => seen.log.push(line.message),
                Event::Line(_) => {}
                gap => return Err(format!("support: the log's follower met {gap:?}")),
            }
        }
        Ok(())
    }
}
