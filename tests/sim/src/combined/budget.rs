//! The fault budget of a combined run: who may destroy what, and when.
//!
//! Faults that end by themselves are not limited. A *loss* is a restored host or a dead disk. It
//! lasts until the cluster is whole again, and these rules hold:
//!
//! 1. A loss may strike a degraded cluster only if every write is acknowledged with two copies.
//! 2. A second loss may follow before the first is repaired only if the first struck a whole
//!    cluster that survives two: three replicas, and two parity shards in every stripe.
//! 3. A disk that spoils its data is a loss that nobody sees, so only that disk's host is lost.
//! 4. The nemesis replaces no store during a loss, and no loss begins while it does.
//!
//! A mode can also *hold* the run: nobody else begins a fault, so that those under way end.

use super::rng;
use crate::checkers::splits;
use crate::cluster::SimCluster;
use crate::nemesis::Nemesis;
use crate::network::NodeId;
use crate::options::Options;
use crate::world::Node as _;
use nacre_maps::Flag;
use nacre_types::OsdId;

/// Who can hold the run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Actor {
    Restores(usize),
    Cuts,
    DeadDisk,
    Growth,
}

/// What the cluster survives at its present stage of growth.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Allowed {
    pub restores: bool,
    pub dead_disks: bool,
    /// The placement stands still, so an oracle can say what must serve.
    pub verdicts: bool,
}

impl Allowed {
    pub const ALL: Allowed = Allowed { restores: true, dead_disks: true, verdicts: true };
    pub const NOTHING: Allowed = Allowed { restores: false, dead_disks: false, verdicts: false };
    /// One host has several replicas of a PG, or the only vote. Its restore would lose data.
    pub const SHARED_HOSTS: Allowed = Allowed { dead_disks: true, ..Allowed::NOTHING };
    pub const GROWING: Allowed = Allowed { verdicts: false, ..Allowed::ALL };
    /// Replacing a dead disk cancels its drain, for which the administrator waits.
    pub const DRAINING: Allowed = Allowed { restores: true, ..Allowed::NOTHING };
}

pub(crate) struct Budget {
    /// The only OSD whose disk may spoil its data. `None` leaves the choice to the nemesis.
    pub spoilt_osd: Option<usize>,
    /// The host whose snapshots can have memory.
    pub twinned_host: usize,
    pub allowed: Allowed,
    /// Links between hosts are cut.
    pub is_cut: bool,
    /// The holder has found the cluster calm, and judges its reaction to one fault.
    pub is_judging: bool,
    holder: Option<Actor>,
    /// The losses since the cluster was last whole.
    losses: usize,
    /// The hosts of those that the monitors do not know of yet, or whose disk is not replaced.
    open: Vec<usize>,
    /// How many losses the cluster survives until it is whole again.
    tolerated: usize,
    nemesis: NemesisState,
}

#[derive(Clone, Copy, Default)]
struct NemesisState {
    is_idle: bool,
    /// It has a rule of its own that nothing else may break for now.
    is_held: bool,
    is_destroying: bool,
    /// What it has destroyed may not be rebuilt yet.
    has_loss: bool,
}

/// The most losses at a time that a run has.
pub(crate) fn losses_max(options: &Options) -> usize {
    let can_lose = options.is_combined() && (options.restores || options.dead_disk);
    let has_three_copies = options.size >= 3 && options.min_size >= 2 && !options.faults.resize;
    // The smallest profile with two parity shards is 2+2.
    let survives_two = has_three_copies && options.osds >= 4 && !options.faults.spoils();
    if can_lose && survives_two && rng(options, "losses").chance(2, 3) { 2 } else { 1 }
}

impl Budget {
    pub fn new(options: &Options) -> Budget {
        // A sole monitor cannot be restored, so its host would keep restores from ever acting.
        let first = usize::from(options.mons < 3 && !options.growth).min(options.osds - 1);
        let osd = rng(options, "frail host").range(first as u64, options.osds as u64) as usize;
        Budget {
            spoilt_osd: (options.is_combined() && options.faults.spoils()).then_some(osd),
            twinned_host: crate::growth::host_of(options, osd),
            allowed: Allowed::ALL,
            is_cut: false,
            is_judging: false,
            holder: None,
            losses: 0,
            open: Vec::new(),
            tolerated: 0,
            nemesis: NemesisState::default(),
        }
    }

    /// Takes in what the nemesis does, and forgets the losses that are repaired.
    pub fn review(cluster: &mut SimCluster, nemesis: &Nemesis) {
        let is_destroying = nemesis.is_destroying();
        cluster.budget.nemesis = NemesisState {
            is_idle: nemesis.is_idle(cluster),
            is_held: nemesis.is_held(cluster.world.now),
            is_destroying,
            has_loss: is_destroying || cluster.budget.nemesis.has_loss,
        };

        let budget = &cluster.budget;
        let awaits_repair = budget.has_losses() || budget.nemesis.has_loss;
        if awaits_repair && budget.open.is_empty() && !is_destroying && is_whole(cluster) {
            cluster.budget.losses = 0;
            cluster.budget.nemesis.has_loss = false;
        }
    }

    pub fn has_losses(&self) -> bool {
        self.losses > 0
    }

    pub fn is_held(&self) -> bool {
        self.holder.is_some()
    }

    /// Whether the actor may begin a fault that destroys nothing.
    pub fn is_free_for(&self, actor: Actor) -> bool {
        self.holder.is_none_or(|holder| holder == actor) && !self.nemesis.is_held
    }

    /// Returns whether the actor holds the run now.
    pub fn try_hold(&mut self, actor: Actor) -> bool {
        *self.holder.get_or_insert(actor) == actor
    }

    /// Does nothing unless the actor holds the run.
    pub fn release(&mut self, actor: Actor) {
        if self.holder == Some(actor) {
            self.holder = None;
            self.is_judging = false;
        }
    }

    /// Whether a store of this host could be given up now, as far as the host itself goes.
    pub fn is_intact(&self, host: usize) -> bool {
        !self.open.contains(&host) && !self.nemesis.is_destroying
    }

    /// Counts a loss on this host, if the rules allow one now. It is open until `close_loss`.
    pub fn try_lose(cluster: &mut SimCluster, actor: Actor, host: usize) -> bool {
        let budget = &cluster.budget;
        if !budget.is_free_for(actor) || !budget.is_intact(host) || budget.nemesis.has_loss {
            return false;
        }
        if !budget.has_losses() {
            let options = &cluster.world.options;
            let has_two_copies = options.min_size >= 2 && !options.faults.resize;
            let most = losses_max(options);
            cluster.budget.tolerated = if is_whole(cluster) { most } else { has_two_copies.into() };
        }
        if cluster.budget.losses >= cluster.budget.tolerated {
            return false;
        }

        if cluster.budget.has_losses() {
            cluster.world.mark("met: a loss before the last was repaired");
        } else if !is_whole(cluster) {
            cluster.world.mark("met: a loss in a degraded cluster");
        }
        if cluster.budget.is_cut {
            cluster.world.mark("met: a loss while hosts were cut");
        }
        cluster.budget.losses += 1;
        cluster.budget.open.push(host);
        true
    }

    /// From now on, the state of the PGs shows whether this host's loss is repaired.
    pub fn close_loss(&mut self, host: usize) {
        assert!(self.open.contains(&host), "host {host} has no open loss");
        self.open.retain(|&other| other != host);
    }

    /// Growth has replaced a disk of a calm cluster.
    pub fn note_replaced_disk(&mut self) {
        assert!(!self.has_losses(), "a disk was replaced during another loss");
        self.losses = 1;
        self.tolerated = 1;
    }
}

/// Whether every replica and shard is in its place. A PG stays clean for a while after one of its
/// replicas has died, so each OSD that is up must also still run.
fn is_whole(cluster: &mut SimCluster) -> bool {
    let Some(map) = cluster.newest_map() else { return false };
    let runs = |id: OsdId, instance| {
        let slot = cluster.world.nodes.get(&NodeId::Osd(id.0 as usize));
        let osd = slot.and_then(|slot| slot.node.machine());
        osd.is_some_and(|osd| osd.is_up() && osd.config().instance == instance)
    };
    map.osds().all(|(id, info)| !info.up || runs(id, info.instance)) && cluster.is_clean()
}

/// Whether nothing at all is broken, and no flag keeps the cluster from reacting to a fault.
pub(crate) fn is_calm(cluster: &mut SimCluster) -> bool {
    let budget = &cluster.budget;
    if !budget.nemesis.is_idle || budget.has_losses() || budget.is_cut {
        return false;
    }
    let Some(map) = cluster.newest_map() else { return false };
    let flags = [Flag::NoOut, Flag::NoDown, Flag::NoRecover, Flag::NoBackfill, Flag::Pause];
    !flags.into_iter().any(|flag| map.flags().contains(flag))
        && (0..cluster.mons).all(|at| cluster.mon_is_up(at))
        && cluster.osds.iter().all(|&at| map.is_up(OsdId(at as u32)))
        && is_whole(cluster)
        && splits::are_done(cluster)
}
