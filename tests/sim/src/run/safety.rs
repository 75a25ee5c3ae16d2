//! The safety phase: faults strike while the clients work, and in the end everything heals.

use super::workers::{self, Shift};
use crate::checkers::audit;
use crate::cluster::SimCluster;
use crate::combined::{self, Budget};
use crate::nemesis::Nemesis;
use crate::nemesis::files::FileTrouble;
use crate::operator::Operator;
use crate::options::Mode;
use crate::script::Script;
use crate::upgrade::Upgrade;
use crate::workload::Shared;
use std::time::Duration;

const STEP: Duration = Duration::from_millis(100);
/// Steps between two looks at all machines.
const AUDIT_STEPS: u32 = 5;

pub(super) fn run(cluster: &mut SimCluster, history: &Shared) -> Result<(), String> {
    let options = cluster.world.options.clone();
    let until = cluster.world.now + options.safety;
    let shift = Shift { history: history.clone(), think: options.think, until };
    workers::spawn(cluster, &shift);
    if options.drill() == Some(Mode::Growth) {
        return crate::growth::run(cluster, until);
    }

    let mut safety = Safety {
        shift,
        trouble: options.work.has_file_system().then(|| FileTrouble::new(options.seed)),
        nemesis: Nemesis::new(cluster),
        upgrade: options.upgrade.then(|| Upgrade::new(cluster)),
        modes: combined::begin(cluster, until),
        steps: 0,
        is_healed: false,
        operator: None,
    };
    if options.growth {
        crate::growth::run_beside(cluster, &mut safety, combined::rng(&options, "growth"))?;
    }
    // A mode gives up a wait after `liveness`, but a command can go without an answer for ever.
    let deadline = until.max(cluster.world.now) + 2 * options.liveness;
    while !(safety.is_healed && safety.modes.is_empty()) && cluster.world.failure.is_none() {
        if cluster.world.now >= deadline {
            return Err(format!("a mode is without an answer: {}", cluster.waiting().join("; ")));
        }
        safety.step(cluster)?;
    }
    safety.operator.into_iter().for_each(|operator| operator.end(cluster));
    cluster.world.failure.clone().map_or(Ok(()), Err)
}

/// All that injects faults.
pub(crate) struct Safety {
    shift: Shift,
    trouble: Option<FileTrouble>,
    nemesis: Nemesis,
    upgrade: Option<Upgrade>,
    /// The modes of a combined run that have not ended.
    modes: Vec<Script>,
    steps: u32,
    is_healed: bool,
    /// In a combined run, the modes go on after the healing. A dead disk cannot be replaced while
    /// an object waits for a write that only it had, although no client has seen that write.
    operator: Option<Operator>,
}

impl Safety {
    /// Whether the workloads and the faults have ended.
    pub fn is_healed(&self) -> bool {
        self.is_healed
    }

    /// Lets at least that much time pass.
    pub fn run_for(&mut self, cluster: &mut SimCluster, duration: Duration) -> Result<(), String> {
        let end = cluster.world.now + duration;
        while cluster.world.now < end && cluster.world.failure.is_none() {
            self.step(cluster)?;
        }
        Ok(())
    }

    fn step(&mut self, cluster: &mut SimCluster) -> Result<(), String> {
        cluster.run_for(STEP);

        // The modes go first, so that they see a daemon's last state before the nemesis kills it.
        if cluster.world.options.is_combined() {
            Budget::review(cluster, &self.nemesis);
            let modes = std::mem::take(&mut self.modes).into_iter();
            self.modes = modes.filter_map(|mode| mode.poll(cluster)).collect();
        }
        if !self.is_healed {
            self.strike(cluster)?;
        }

        self.steps += 1;
        if self.steps.is_multiple_of(AUDIT_STEPS) {
            audit::audit(cluster)?;
        }

        // Healing would end the very fault that a mode is judging.
        if !self.is_healed && cluster.world.now >= self.shift.until && !cluster.budget.is_judging {
            self.heal(cluster)?;
        }
        Ok(())
    }

    fn strike(&mut self, cluster: &mut SimCluster) -> Result<(), String> {
        self.nemesis.act(cluster);
        self.upgrade.iter_mut().try_for_each(|upgrade| upgrade.act(cluster))?;
        if let Some(mount) = self.trouble.as_mut().and_then(|trouble| trouble.act(cluster)) {
            workers::spawn_files(cluster, &self.shift, mount);
        }
        Ok(())
    }

    fn heal(&mut self, cluster: &mut SimCluster) -> Result<(), String> {
        self.is_healed = true;
        if let Some(trouble) = &mut self.trouble {
            trouble.heal(cluster);
        }
        self.upgrade.iter_mut().for_each(|upgrade| upgrade.install_everywhere(cluster));
        self.nemesis.heal(cluster)?;
        self.operator = cluster.world.options.is_combined().then(|| Operator::begin(cluster));
        Ok(())
    }
}
