//! Combined runs: restores, partitions, dead disks, erasure coding and growth act beside each
//! other, the workloads and the nemesis (`--set combined=1`, or any two modes).
//!
//! ```text
//!  restores ──┐
//!  cuts ──────┤                 may it strike now?
//!  dead disk ─┼──> budget <──── nemesis
//!  growth ────┘
//! ```
//!
//! The [`Budget`] keeps a run within what the product promises to survive without an operator's
//! choice. So all ordinary checkers apply: nothing acknowledged may be lost.

mod budget;
mod cuts;
mod dead_disk;
mod meetings;
mod restores;
mod turn;

pub(crate) use budget::{Actor, Allowed, Budget, is_calm, losses_max};
pub use meetings::Meetings;

use crate::cluster::SimCluster;
use crate::options::{Options, Work};
use crate::run::ask;
use crate::script::Script;
use nacre_admin::status::Health;
use nacre_types::{Instant, Rng, fnv1a64};
use std::time::Duration;
use turn::Turn;

/// Each choice has a generator of its own, so that it changes nothing else of a seed.
pub(crate) fn rng(options: &Options, purpose: &str) -> Rng {
    Rng::new(options.seed ^ fnv1a64(purpose.as_bytes()))
}

/// Draws the modes, and a cluster and load that suit them. The faults and the kinds of work are
/// those of the seed. A sweep needs many seeds more than busy ones, so the clients think longer.
pub(crate) fn draw(mut options: Options) -> Options {
    let mut modes = rng(&options, "modes");
    if options.combined {
        let drawn = std::iter::repeat_with(|| [2, 2, 2, 2, 3].map(|of| modes.chance(1, of)));
        let mut drawn = drawn.filter(|all| all.iter().filter(|is_on| **is_on).count() > 1);
        let [restores, partitions, dead_disk, erasure, growth] = drawn.next().expect("no end");
        options.restores |= restores;
        options.partitions |= partitions;
        options.dead_disk |= dead_disk;
        options.erasure |= erasure;
        options.growth |= growth;
    }

    let mut rng = rng(&options, "shape");
    let shapes = [(3, 3, 3), (3, 4, 3), (3, 5, 3), (3, 6, 3), (5, 5, 3), (1, 4, 3), (3, 3, 2)];
    let &(mons, osds, size) = rng.pick(&shapes).expect("the list is not empty");

    // These cost the most and do not follow `think`, so they come a third as often as elsewhere.
    let mut keep = |is_drawn: bool| rng.chance(1, 3) && is_drawn;
    options.faults.hostile = keep(options.faults.hostile);
    options.work.lifecycle = keep(options.work.lifecycle);
    options.work.quotas = keep(options.work.quotas);
    options.work.subvolumes = keep(options.work.subvolumes);

    Options {
        mons,
        osds,
        size,
        min_size: if rng.chance(1, 5) { 1 } else { 2 },
        pg_num: rng.range(2, 7) as u32,
        clients: options.clients.min(2),
        tasks: options.tasks.min(2),
        think: Duration::from_millis(rng.range(150, 600)),
        safety: Duration::from_secs(if options.growth { 75 } else { 60 }),
        fault_interval: Duration::from_millis(rng.range(1500, 6000)),
        work: Work { registers: true, ..options.work },
        ..options
    }
}

/// Starts the modes that are faults. None of them strikes after `until`.
pub(crate) fn begin(cluster: &mut SimCluster, until: Instant) -> Vec<Script> {
    let options = cluster.world.options.clone();
    let mut scripts = Vec::new();
    if options.restores {
        // As many hosts can be restored at once as the budget has losses.
        for number in 0..losses_max(&options) {
            scripts.push(Turn::script(&options, Actor::Restores(number), until, restores::run));
        }
    }
    if options.partitions {
        cluster.world.network.leaves_silent_monitors = true;
        scripts.push(Turn::script(&options, Actor::Cuts, until, cuts::run));
    }
    if options.dead_disk {
        scripts.push(Turn::script(&options, Actor::DeadDisk, until, dead_disk::run));
    }
    scripts
}

/// No restore within the budget may leave a history to choose.
pub(crate) fn check_health(cluster: &mut SimCluster) -> Result<(), String> {
    if !cluster.world.options.restores {
        return Ok(());
    }
    let checks = ask(cluster, Health::default())?.checks;
    match crate::restores::ERRORS.into_iter().find(|code| checks.contains_key(*code)) {
        Some(code) => Err(format!("restores: {code} remains, although all was healed")),
        None => Ok(()),
    }
}
