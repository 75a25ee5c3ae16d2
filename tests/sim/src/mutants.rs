//! The mutation suite: each bug of [`Mutant`] runs under options that give it a chance, seed after
//! seed, until a checker catches it. One that no checker catches stands for a real bug that none
//! would catch either.

mod buckets;
mod files;
mod full_cluster;
mod generations;
mod last_copy;
mod last_write;
mod moved_clones;
mod open_image;
mod probes;
mod qos;
mod returning_pg;
mod ways;

use crate::network::Conditions;
use crate::options::{Faults, Options, Work};
use crate::run::run;
use crate::scenario;
use nacre_types::mutant::{self, Mutant};
use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;
use ways::{Way, way};

/// How one seed ended.
#[derive(Clone, Debug)]
pub struct Trial {
    /// What failed and who says so; `None` if nobody noticed anything.
    pub caught: Option<Caught>,
    pub operations: u64,
}

/// How a bug showed: which checker failed, and what it said.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Caught {
    /// In a word or two: `linearizability`, `scrub`.
    pub checker: &'static str,
    pub failure: String,
}

/// Runs one seed with a bug switched on; `settings` (`KEY=VALUE`) change its options.
pub fn trial(bug: Mutant, seed: u64, settings: &[String], print: bool) -> Trial {
    run_with(Some(bug), bug, seed, settings, print)
}

/// The same seed and options without the bug: what fails here says nothing about the bug.
pub fn control(bug: Mutant, seed: u64, settings: &[String], print: bool) -> Trial {
    run_with(None, bug, seed, settings, print)
}

fn run_with(
    active: Option<Mutant>,
    bug: Mutant,
    seed: u64,
    settings: &[String],
    print: bool,
) -> Trial {
    mutant::set(active);
    let result = quietly(|| match way(bug) {
        Way::Scenario(text) => {
            (scenario::run(text, print).err().map(|why| format!("scenario {why}")), 0)
        }
        Way::Probe(probe) => (probe(print).err(), 0),
        Way::Sweep => {
            let options = searched(bug, seed, settings).unwrap_or_else(|why| panic!("{why}"));
            let outcome = run(options, print);
            (outcome.failure, outcome.operations)
        }
    });
    mutant::set(None);
    let (failure, operations) = match result {
        Ok((failure, operations)) => {
            (failure.map(|failure| (checker_of(&failure), failure)), operations)
        }
        Err(panic) => (Some(("machine invariant", panic)), 0),
    };
    let caught = failure.map(|(checker, failure)| Caught { checker, failure });
    Trial { caught, operations }
}

/// The options of one seed of a search. `combined=1` searches among the ordinary combined runs that
/// have the bug's mode, in place of the tuned ones.
pub fn searched(bug: Mutant, seed: u64, settings: &[String]) -> Result<Options, String> {
    let tuned = options(bug, seed);
    if !settings.iter().any(|setting| setting == "combined=1") {
        return tuned.with(settings);
    }
    let modes = tuned.modes().map(|mode| format!("{}=1", mode.name()));
    Options::sweep(seed).with(&Vec::from_iter(modes.chain(settings.iter().cloned())))
}

thread_local! {
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs something that may panic; the error is what it said.
fn quietly<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    PANIC.set(Some(String::new()));
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(|info| {
        PANIC.with_borrow_mut(|panic| {
            if let Some(text) = panic {
                *text = info.to_string().replace('\n', " ");
            }
        });
    }));
    let result = catch_unwind(AssertUnwindSafe(work));
    std::panic::set_hook(before);
    let text = PANIC.take().unwrap_or_default();
    result.map_err(|_| text)
}

/// Whether a failure says something about the bug. A bug changes what happens next, too, so
/// whatever fails now and then without any would seem to catch all of them. Known to: the members'
/// counts, which therefore count only for bugs that leave or bring objects behind the log's back,
/// and a cluster that is not as it should be though no PG is at fault.
pub fn is_evidence(bug: Mutant, caught: &Caught) -> bool {
    match caught.checker {
        "space accounting" => matches!(bug, Mutant::DivergentKept | Mutant::MissingNotNoted),
        "liveness: clean" => !caught.failure.contains("PGs: ; "),
        _ => true,
    }
}

/// Who speaks, by how they say it.
fn checker_of(failure: &str) -> &'static str {
    let signs = [
        ("restores: ", "restores"),
        ("ageing: ", "ageing"),
        ("qos: ", "qos"),
        ("shards: ", "shards"),
        ("ranges: ", "ranges"),
        ("partitions: ", "partitions"),
        ("dead disk: ", "dead disk"),
        ("growth: ", "growth"),
        ("last copy: ", "last copy"),
        ("slow disks: ", "slow disks"),
        ("shared disks: ", "shared disks"),
        ("movement: ", "movement"),
        ("subvolumes: ", "subvolumes"),
        ("support: ", "support model"),
        ("lifecycle: ", "lifecycle"),
        ("quotas: ", "quotas"),
        ("levels: ", "levels"),
        ("splits: ", "splits"),
        ("listing of client", "listings"),
        ("files: ", "files"),
        ("series: ", "series index"),
        ("lease safety: ", "lease safety"),
        ("doors: ", "doors"),
        ("bounds: ", "bounds"),
        ("chatter: ", "chatter"),
        ("accounts: ", "space accounting"),
        ("log prefixes: ", "log prefixes"),
        ("scenario ", "scenario"),
        ("bucket: ", "buckets"),
        ("rows of key-", "buckets"),
        ("locks: ", "locks"),
        ("watches: ", "watches"),
        ("snapshots: ", "snapshots"),
        ("omaps: ", "omaps"),
        ("rows of range-", "index rows"),
        ("acknowledges a write of", "one writer"),
        ("inconsistent", "scrub"),
        ("no order of its", "linearizability"),
        ("fsck:", "fsck"),
        ("the last deep scrub found", "scrub"),
        ("does not come back", "restart"),
        ("without an answer", "liveness: answers"),
        ("waited", "liveness: clean"),
        ("osdmap ", "map hash"),
        ("no answer within", "liveness: answers"),
        ("image ", "images"),
        ("snapshot", "snapshots"),
        ("acknowledged as", "one writer"),
    ];
    signs.iter().find(|(sign, _)| failure.contains(sign)).map_or("other", |(_, checker)| checker)
}

/// Whether one run tells everything: others would be the same.
pub fn is_certain(bug: Mutant) -> bool {
    !matches!(way(bug), Way::Sweep)
}

/// A small busy cluster, in which things happen often.
fn busy(seed: u64) -> Options {
    let options = Options::draw(seed);
    Options {
        images: false,
        think: Duration::from_millis(5),
        clients: 2,
        tasks: 3,
        fault_interval: Duration::from_secs(2),
        safety: Duration::from_secs(20),
        ..options
    }
}

fn faults(names: &str) -> Faults {
    Faults::parse(names).expect("faults by their names")
}

/// The `nth` seed, counted from 1, in whose run a `buggify` site acts.
fn nth_seed_arming(site: &'static str, nth: u64) -> u64 {
    let acts = |&seed: &u64| {
        nacre_types::arm(seed, true);
        let acts = (0..100).any(|_| nacre_types::buggify(site));
        nacre_types::disarm();
        acts
    };
    (1..).filter(acts).nth(nth.saturating_sub(1) as usize).expect("seeds do not end")
}

/// Where a bug has a chance to show.
fn options(bug: Mutant, seed: u64) -> Options {
    use Mutant::*;
    let seed = match bug {
        // Only then can the power go between two transactions of one split.
        SplitParentFirst => nth_seed_arming("store: short record", seed),
        RewriteUndoesWrite | RewriteMissesUser => nth_seed_arming("store: needless rewrites", seed),
        SpaceLogCutEarly => nth_seed_arming("store: one lap after another", seed),
        SpillUnclaimed => nth_seed_arming("osd: spilled index", seed),
        _ => seed,
    };
    let busy = busy(seed);
    // Two copies, one of which is enough: whoever comes back alone decides what is true.
    let pair = Options { size: 2, min_size: 1, osds: 2, ..busy.clone() };
    let crashing = Options { faults: faults("crash,power"), ..busy.clone() };
    let short_log = Options { log_entries: 12, ..busy.clone() };
    let refilling = Options { size: 2, min_size: 1, osds: 4, ..short_log.clone() };
    let slow_network = Conditions { latency_mean: Duration::from_millis(5), ..busy.conditions };
    let resets = Conditions { reset_per_100k: 500, ..busy.conditions };
    let subvolumes = |seconds| Options {
        faults: faults("none"),
        mons: 1,
        pg_num: 1,
        safety: Duration::from_secs(seconds),
        work: Work { registers: false, subvolumes: true, ..Work::REGISTERS },
        ..pair.clone()
    };
    let coded =
        |names| Options { erasure: true, faults: faults(names), mons: 1, tasks: 0, ..busy.clone() };
    match bug {
        ShardClonesIgnored | ShardSiblingsIgnored | ShardBarrierSkipped | CodedBlockKept
        | RecodeIgnoresWrites | StripesNotInherited | CodedExtentsOmitted => coded("none"),
        ParityWrong | AbsentShardZeroes | StripeIncomplete => coded("crash,reweight"),
        ShardMissingIgnored => Options {
            lag_max: 1000,
            pg_num: 1,
            clients: 4,
            log_entries: 1000,
            disk_latency_mean: Duration::from_millis(20),
            ..coded("crash")
        },
        CodedBlocksSame => Options {
            osds: 7,
            size: 2,
            min_size: 1,
            pg_num: 1,
            clients: 8,
            log_entries: 1000,
            safety: Duration::from_secs(8),
            fault_interval: Duration::from_secs(3),
            ..coded("crash,upmap")
        },
        ShardPinIgnored => coded("sluggish,orders,slow"),
        ShardAckBeforeCommit => Options {
            osds: 8,
            size: 2,
            min_size: 2,
            pg_num: 1,
            clients: 4,
            disk_latency_mean: Duration::from_millis(10),
            ..coded("blackout,sluggish")
        },
        ShardIdReused | HalfMoveCommitted => Options { racks: true, ..coded("none") },
        LostShardUnnoticed => coded("replace"),
        RestoredOsdTrusted | OsdsUnheard | ForkIgnored | NeededCopyDeleted | ResumedWritesKept => {
            Options { restores: true, ..busy }
        }
        CutIgnored | SmallerSideKept | CutHostReadmitted | FlappingUndamped => {
            Options { partitions: true, ..busy }
        }
        OutWithoutRoom | RecoveryFillsDisk => Options { dead_disk: true, ..busy },
        LearnerVotesAlone | WidenedEarly | DrainUnchecked | ReplaceUnchecked => {
            Options { growth: true, ..busy }
        }
        AckBeforeAll
        | DivergentKept
        | RewoundLogKept
        | ActivatedBeforeDurable
        | MissingNotNoted => crashing,
        ReadsUncommitted => Options {
            faults: faults("partition"),
            clients: 3,
            tasks: 6,
            objects: 12,
            pg_num: 1,
            conditions: slow_network,
            ..busy
        },
        PrimaryAckBeforeCommit | ReplicaAckBeforeCommit => Options {
            faults: faults("blackout"),
            disk_latency_mean: Duration::from_millis(10),
            fault_interval: Duration::from_secs(5),
            tasks: 8,
            objects: 24,
            ..pair
        },
        DupsDroppedAtTrim | ResentAsNew => {
            Options { faults: faults("crash,partition,pause"), pg_num: 1, ..short_log }
        }
        DupsNotSent => Options {
            faults: faults("partition,reweight"),
            pg_num: 1,
            objects: 4,
            fault_interval: Duration::from_secs(1),
            ..refilling
        },
        GapAccepted | AnsweredTooFar => {
            Options { faults: faults("pause"), conditions: resets, ..busy }
        }
        PieceMissed => Options {
            faults: faults("crash,partition,buggify"),
            conditions: resets,
            pg_num: 1,
            fault_interval: Duration::from_secs(1),
            ..busy
        },
        UpThruSkipped | PastIntervalForgotten | DownIgnored => {
            Options { faults: faults("crash,power"), ..pair }
        }
        MinSizeIgnored => Options { size: 3, min_size: 2, osds: 3, ..crashing },
        IntervalUnchecked => Options {
            faults: faults("crash,power,partition"),
            conditions: slow_network,
            fault_interval: Duration::from_secs(1),
            ..busy
        },
        // To two at once: each answer makes two more.
        SlotsRenewedAtOnce => {
            Options { faults: faults("crash"), size: 3, log_entries: 1000, ..refilling }
        }
        PgTempKept | MapSkipped => Options { faults: faults("crash,reweight"), ..refilling },
        CommonKept => Options {
            faults: faults("crash"),
            size: 3,
            min_size: 1,
            osds: 3,
            pg_num: 1,
            images: true,
            fault_interval: Duration::from_secs(1),
            ..busy
        },
        // What is at the mark matters only while the next window is listed: often among few
        // objects, for long in a slow network.
        BackfillMarkOff => Options {
            faults: faults("crash,reweight,buggify"),
            objects: 24,
            pg_num: 1,
            think: Duration::from_millis(1),
            tasks: 6,
            conditions: slow_network,
            ..refilling
        },
        IncompleteLeads | BelowMarkNotShipped => Options {
            faults: faults("crash,reweight,buggify"),
            objects: 150,
            pg_num: 1,
            think: Duration::from_millis(1),
            tasks: 6,
            ..refilling
        },
        MapsBelieved | EpochsBelieved | RightsUnchecked | FloodTaken | NumbersShared => Options {
            faults: faults("crash,hostile"),
            conditions: slow_network,
            // The one that may do something, in its own namespace.
            seed: seed * 3 + 2,
            ..busy
        },
        // Two pieces, the second of which a write overtakes that began to read before the first was
        // read.
        ExecutingNotWritten => Options {
            faults: faults("crash,reweight,buggify"),
            pg_num: 1,
            unit: 300_000,
            objects: 24,
            think: Duration::from_millis(1),
            tasks: 3,
            disk_latency_mean: Duration::from_millis(10),
            conditions: Conditions { latency_mean: Duration::from_millis(20), ..busy.conditions },
            fault_interval: Duration::from_secs(1),
            work: Work { registers: false, compound: true, ..Work::REGISTERS },
            ..refilling
        },
        LackingNotNoted | LackingShipped => Options {
            faults: faults("crash"),
            size: 3,
            min_size: 2,
            osds: 3,
            pg_num: 1,
            log_entries: 1000,
            lag_max: 0,
            ..busy
        },
        ScrubTakesBadCopy | ReadUnchecked => Options {
            faults: faults("rot,crash"),
            size: 3,
            min_size: 2,
            osds: 3,
            unit: 520,
            ..busy
        },
        CloneNotMade | TrimTakesClone | CloneUncounted | SharedShardChanged
        | ShardUserUncounted => Options { faults: faults("crash"), images: true, ..busy },
        // On a small disk, a lap has several segments, and writes return to those that it has passed.
        SpaceLogCutEarly => Options {
            faults: faults("crash,buggify"),
            images: true,
            unit: 40_960,
            fault_interval: Duration::from_millis(700),
            disk_bytes: 20 << 20,
            ..busy
        },
        SpillUnclaimed => Options { faults: faults("crash,buggify"), images: true, ..busy },
        // A write has to come while the rewrite waits for the disk.
        RewriteUndoesWrite => Options {
            faults: faults("buggify"),
            images: true,
            work: Work { clones: true, ..Work::REGISTERS },
            disk_latency_mean: Duration::from_millis(5),
            think: Duration::from_millis(1),
            ..busy
        },
        RewriteMissesUser => {
            Options { faults: faults("buggify"), ..options(RollbackIgnored, seed) }
        }
        TrimSkipsMissing => Options {
            fault_interval: Duration::from_millis(700),
            think: Duration::from_millis(1),
            work: Work { registers: false, snapshots: true, clones: true, ..Work::REGISTERS },
            log_entries: 1000,
            lag_max: 1000,
            ..options(RollbackIgnored, seed)
        },
        SourceNotAwaited => Options {
            faults: faults("crash,reweight,buggify"),
            fault_interval: Duration::from_secs(1),
            ..options(RollbackIgnored, seed)
        },
        RollbackIgnored | DiscardedRemoved | SeriesNotEntered => Options {
            faults: faults("crash"),
            images: true,
            work: Work { registers: false, clones: true, discards: true, ..Work::REGISTERS },
            ..refilling
        },
        FamilyBaseEmpty => Options {
            faults: faults("buggify"),
            images: true,
            work: Work { registers: false, clones: true, ..Work::REGISTERS },
            ..busy
        },
        CommitBeforeFlush | CheckpointUnflushed | ReplayStopsEarly | ReplayUnchecked => Options {
            faults: faults("power,blackout"),
            unit: 20_480,
            disk_latency_mean: Duration::from_millis(3),
            fault_interval: Duration::from_millis(1500),
            ..busy
        },
        // The allocator must come round to the blocks that are being discarded, so large writes
        // hurry through a small disk.
        DiscardedInUse => Options {
            faults: faults("none"),
            unit: 200_000,
            objects: 24,
            tasks: 8,
            think: Duration::from_millis(1),
            ..options(FreedReused, seed)
        },
        FreedReused => Options {
            faults: faults("crash,blackout,buggify"),
            // Some of each write goes straight to fresh blocks, some through the journal.
            unit: 40_000,
            objects: 6,
            disk_bytes: 16 << 20,
            disk_latency_mean: Duration::from_millis(3),
            ..busy
        },
        CheckpointEarly => Options {
            faults: faults("crash,blackout"),
            unit: 20_480,
            disk_latency_mean: Duration::from_millis(3),
            ..busy
        },
        PatchDropped => Options { faults: faults("crash"), unit: 8, ..busy },
        VoteUnpersisted => Options {
            faults: faults("crash,blackout"),
            mons: 3,
            disk_latency_mean: Duration::from_millis(20),
            fault_interval: Duration::from_millis(500),
            ..busy
        },
        RepetitionUnseen => {
            Options { work: Work { registers: false, index: true, ..Work::REGISTERS }, ..busy }
        }
        IntentKept | LastNotesLost | EndIgnored | ReceiptForgotten | SharedRemoved => Options {
            faults: faults("none"),
            work: Work { registers: false, buckets: true, ..Work::REGISTERS },
            ..busy
        },
        // One gateway: a second would expire the version while the first one stalls.
        ReplacedExpired | CurrentExpired | LockedExpired | LiveMarkerExpired => Options {
            faults: faults("none"),
            clients: 1,
            work: Work { registers: false, lifecycle: true, ..Work::REGISTERS },
            ..busy
        },
        StaleGrantSpent | GrowthUnchecked | PartsUncounted | EventsNotMoved => Options {
            faults: faults("none"),
            safety: Duration::from_secs(10),
            work: Work { registers: false, quotas: true, ..Work::REGISTERS },
            ..busy
        },
        RepeatedAnew | GivenUnflushed => Options {
            faults: faults("crash,partition,partial,clog"),
            clients: 3,
            objects: 3,
            tasks: 3,
            think: Duration::from_millis(2),
            conditions: slow_network,
            work: Work { registers: false, files: true, ..Work::REGISTERS },
            ..busy
        },
        ExchangeUncounted
        | QuotaUnreserved
        | DefaultAclIgnored
        | SnapshotCutLate
        | SnapshotUnflushed
        | SnapshotJournalSkipped
        | SnapshotsForgotten
        | MountedSubvolumeClosed
        | ShrinkUnchecked => subvolumes(30),
        SnapshotUnpaused | InheritedShowsThrough | ClonedSnapshotTrimmed => subvolumes(90),
        DisksShareImage | MoveSkipsLastWrites | StoredObjectsStale => Options {
            faults: faults("none"),
            safety: Duration::from_secs(10),
            work: Work { registers: false, disks: true, ..Work::REGISTERS },
            ..busy
        },
        MirrorPointUnchecked | MirrorKeepsPartial | MirrorSkipsLastPoint | MirrorIgnoresLineage
        | MirrorPrunesBase => Options {
            faults: faults("none"),
            safety: Duration::from_secs(30),
            work: Work { registers: false, mirrors: true, ..Work::REGISTERS },
            ..busy
        },
        HoldIgnored | SnapshotUntold => Options {
            faults: faults("none"),
            think: Duration::from_micros(100),
            safety: Duration::from_secs(5),
            work: Work { registers: false, groups: true, ..Work::REGISTERS },
            ..busy
        },
        LevelUnchecked | SuperblockUnmarked | MonitorUnmarked => {
            Options { upgrade: true, faults: faults("none"), ..busy }
        }
        SplitParentFirst => Options {
            faults: faults("split,power,buggify"),
            pg_num: 1,
            objects: 100,
            think: Duration::from_millis(50),
            fault_interval: Duration::from_secs(600),
            ..pair
        },
        SplitListingRewinds => Options {
            faults: faults("split"),
            pg_num: 1,
            think: Duration::from_micros(100),
            conditions: slow_network,
            work: Work { registers: false, listings: true, ..Work::REGISTERS },
            ..busy
        },
        UpmapDroppedWhole | RevertReplans | StalePlanApplied => Options { movement: true, ..busy },
        DroppedAtMapChange => Options { images: true, ..crashing },
        _ => busy,
    }
}
