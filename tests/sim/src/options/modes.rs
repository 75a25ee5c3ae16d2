//! The five modes, and what each of them and their combinations demand of the other options.
//!
//! A limit silently changes what a seed has drawn. If it would undo a setting, the setting is
//! refused with the limit's reason.

use super::{Faults, Options};
use crate::{combined, dead_disk, erasure, growth, movement, partitions, restores};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Mode {
    Restores,
    Partitions,
    DeadDisk,
    Erasure,
    Growth,
}

impl Mode {
    pub const ALL: [Mode; 5] =
        [Mode::Restores, Mode::Partitions, Mode::DeadDisk, Mode::Erasure, Mode::Growth];

    /// The key of its setting.
    pub fn name(self) -> &'static str {
        match self {
            Mode::Restores => "restores",
            Mode::Partitions => "partitions",
            Mode::DeadDisk => "dead_disk",
            Mode::Erasure => "erasure",
            Mode::Growth => "growth",
        }
    }
}

pub(super) struct Limit {
    reason: &'static str,
    pub apply: fn(Options) -> Options,
}

const DRILL: &str = "a single mode is a drill with its own cluster, work and faults. Add \
                     combined=1 to run the mode beside the others";

impl Options {
    /// The modes that are on.
    pub fn modes(&self) -> impl Iterator<Item = Mode> + use<> {
        let are_on = [self.restores, self.partitions, self.dead_disk, self.erasure, self.growth];
        Mode::ALL.into_iter().zip(are_on).filter_map(|(mode, is_on)| is_on.then_some(mode))
    }

    /// Whether the modes act beside each other, the workloads and the nemesis.
    pub fn is_combined(&self) -> bool {
        self.combined || self.modes().count() > 1
    }

    /// The mode that runs alone. It can go further than a combined run, as far as losing data.
    pub fn drill(&self) -> Option<Mode> {
        self.modes().next().filter(|_| !self.is_combined())
    }

    /// Applies `KEY=VALUE` settings and the fault budget. The error says why a setting cannot hold.
    pub fn with(mut self, settings: &[impl AsRef<str>]) -> Result<Options, String> {
        let settings = Vec::from_iter(settings.iter().map(AsRef::as_ref));
        settings.iter().try_for_each(|setting| self.set(setting))?;
        if self.is_combined() {
            self = combined::draw(self);
            settings.iter().try_for_each(|setting| self.set(setting))?;
        }
        settings.iter().try_for_each(|setting| self.check_setting(setting))?;
        Ok(self.within_budget())
    }

    /// Fails if a limit would undo a setting that these options have.
    pub(crate) fn check_setting(&self, setting: &str) -> Result<(), String> {
        let holds = |options: &Options| {
            let mut again = options.clone();
            again.set(setting).is_ok() && again == *options
        };
        let mut options = self.clone();
        for limit in self.limits() {
            let held = holds(&options);
            options = (limit.apply)(options);
            if held && !holds(&options) {
                let modes = Vec::from_iter(self.modes().map(|mode| format!("{}=1", mode.name())));
                let modes =
                    if modes.is_empty() { "the other settings".into() } else { modes.join(" ") };
                return Err(format!("{setting} does not go with {modes}: {}", limit.reason));
            }
        }
        Ok(())
    }

    /// The limits that apply, in order.
    pub(super) fn limits(&self) -> Vec<Limit> {
        let mut limits = Vec::new();
        let mut limit = |applies: bool, reason, apply: fn(Options) -> Options| {
            limits.extend(applies.then_some(Limit { reason, apply }));
        };
        let is_combined = self.is_combined();
        let has_mode = is_combined || self.drill().is_some();

        limit(has_mode, "the measurement needs a replicated pool that stands still", |options| {
            Options { movement: false, ..options }
        });
        limit(is_combined, "the modes need level 3 from the start", |options| Options {
            upgrade: false,
            ..options
        });
        limit(is_combined, "the budget counts each host as one failure domain", |options| {
            Options { racks: false, shared_disks: 0, ..options }
        });
        limit(
            self.erasure,
            "coding needs level 3 and three OSDs, and racks=1 has six OSDs and no faults",
            erasure::shape,
        );

        limit(self.drill() == Some(Mode::Growth), DRILL, growth::shape);
        limit(self.drill() == Some(Mode::Partitions), DRILL, partitions::shape);
        limit(self.drill() == Some(Mode::DeadDisk), DRILL, dead_disk::shape);
        limit(self.drill() == Some(Mode::Restores), DRILL, restores::shape);
        limit(
            self.movement && !has_mode,
            "movement=1 has its own cluster, work and faults",
            movement::shape,
        );

        limit(
            is_combined && self.growth,
            "growth begins with one monitor and three replicas on one host. Set growth=0",
            growth::first_host,
        );
        limit(
            is_combined && self.growth,
            "a second administrator would undo the placement, monitors and OSD numbers that growth \
             checks. Set growth=0, or leave out reweight, upmap, resize, crush, plans, mons, \
             replace, gone and lie",
            without_second_administrator,
        );
        limit(
            is_combined && (self.restores || self.dead_disk),
            "a single replica does not survive the loss of its disk",
            |options| Options { size: options.size.max(2), osds: options.osds.max(2), ..options },
        );
        limit(
            is_combined,
            "a disk that spoils data needs a min_size of 2 and excludes replace and gone, and full \
             has its own disk size and excludes subvolumes and mirrors. Name the faults that you \
             want",
            Options::survivable,
        );
        limits
    }
}

/// A store that does not open after `lie` is replaced under a new number.
fn without_second_administrator(options: Options) -> Options {
    let faults = Faults {
        reweight: false,
        upmap: false,
        resize: false,
        crush: false,
        plans: false,
        mons: false,
        replace: false,
        gone: false,
        lie: false,
        ..options.faults
    };
    Options { faults, ..options }
}
