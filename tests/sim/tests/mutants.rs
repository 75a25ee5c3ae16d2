//! The bugs on purpose that are caught in a moment, so that the suite itself stays in order. All of
//! them: `cargo xtask sim --mutants`.

#![cfg(feature = "mutants")]

use nacre_sim::mutants::{control, trial};
use nacre_types::mutant::Mutant;

/// Seeds that a bug may take here: how many it does take is luck, and falls anew with each change
/// of what is simulated.
const SEEDS: u64 = 80;

const QUICK: &[&str] = &[
    "disks-share-image",
    "barrier-ignored",
    "barrier-unconfirmed",
    "missed-snapshot-ignored",
    "move-skips-last-writes",
    "stored-objects-stale",
    "mirror-point-unchecked",
    "mirror-keeps-partial",
    "mirror-skips-last-point",
    "mirror-ignores-lineage",
    "mirror-prunes-base",
    "up-thru-skipped",
    "activated-before-durable",
    "pg-temp-kept",
    "upmap-dropped-whole",
    "revert-replans",
    "stale-plan-applied",
    "old-version-pushed",
    "lease-ignored",
    "prior-lease-ignored",
    "lease-forgotten-at-restart",
    "series-not-entered",
    "removal-awaited",
    "removed-copy-complete",
    "recreated-unheard",
    "recreated-with-objects",
    "diverged-copy-acting",
    "spare-replaced-early",
    "late-spare-ignored",
    "full-recovery-keeps-slots",
    "full-member-acts",
    "idle-journal-unsealed",
    "stopped-journal-unsealed",
    "damage-taken-for-tear",
    "generation-ignored",
    "read-unconfirmed",
    "clones-sent-in-full",
    "clones-before-parent",
    "origin-not-held",
    "split-drops-dups",
    "split-completes-backfill",
    "split-drops-lease",
    "split-parent-first",
    "split-listing-rewinds",
    "source-not-awaited",
    "rollback-ignored",
    "discarded-removed",
    "family-base-empty",
    "hold-ignored",
    "snapshot-untold",
    "clone-not-made",
    "snapset-dropped",
    "blocklist-ignored",
    "lock-not-checked",
    "notify-lost",
    "watchers-forgotten",
    "repetition-unseen",
    "intent-kept",
    "last-notes-lost",
    "end-ignored",
    "receipt-forgotten",
    "shared-removed",
    "reader-overlooked",
    "split-throttles",
    "backlog-truncated",
    "sent-read-joined",
    "prefetch-unvalidated",
    "condition-judged-early",
    "parts-dropped-early",
    "uploads-overlooked",
    "replaced-expired",
    "current-expired",
    "locked-expired",
    "live-marker-expired",
    "stale-grant-spent",
    "quota-epochs-not-moved",
    "growth-unchecked",
    "parts-uncounted",
    "events-not-moved",
    "answered-early",
    "undurable-shown",
    "redo-reversed",
    "redo-not-awaited",
    "lease-overrun",
    "reclaim-skipped",
    "sync-skips-recall",
    "late-recall-ignored",
    "scrub-errors-unstored",
    "journal-cut-early",
    "closed-in-use",
    "repeated-anew",
    "grown-uncut",
    "writer-unnoted",
    "hold-without-epoch",
    "refused-dropped",
    "mapped-shared",
    "refill-ignored",
    "queue-left-behind",
    "queue-overtaken",
    "delegation-ignored",
    "whiteout-number-reused",
    "quota-over-delegation",
    "cached-names-kept",
    "cached-attributes-kept",
    "cached-past-lease",
    "lookup-not-awaited",
    "rename-not-followed",
    "attached-unrevoked",
    "takeover-ignores-cache",
    "outage-counted",
    "reclaim-expired",
    "exchange-uncounted",
    "quota-unreserved",
    "default-acl-ignored",
    "snapshot-cut-late",
    "snapshot-unflushed",
    "snapshot-journal-skipped",
    "snapshots-forgotten",
    "snapshot-unpaused",
    "inherited-shows-through",
    "mounted-subvolume-closed",
    "cloned-snapshot-trimmed",
    "shrink-unchecked",
    "takeover-unfenced",
    "takeover-repeats",
    "takeover-drops-writes",
    "stamp-ignored",
    "stamp-outlives-truncation",
    "stamp-before-data",
    "stamp-crosses-report",
    "stamp-in-snapshot",
    "stamp-punched",
    "stamp-abandoned",
    "margin-ignored",
    "margin-untold",
    "fsmap-not-sought",
    "close-outlasts-sync",
    "commit-before-flush",
    "checkpoint-early",
    "replay-stops-early",
    "patch-dropped",
    "clone-uncounted",
    "omap-clear-forgotten",
    "omap-lost-in-replay",
    "one-reporter",
    "slow-peers-ignored",
    "slow-osd-not-spared",
    "slow-osd-kept-down",
    "slow-probes-ignored",
    "siblings-unchecked",
    "siblings-acting",
    "learner-votes-alone",
    "widened-early",
    "drain-unchecked",
    "replace-unchecked",
    "recovery-trusted",
    "silent-replica-trusted",
    "maps-believed",
    "rights-unchecked",
    "flood-taken",
    "numbers-shared",
    "level-unchecked",
    "superblock-unmarked",
    "monitor-unmarked",
    "restored-osd-trusted",
    "lone-witness-trusted",
    "osds-unheard",
    "fork-ignored",
    "resumed-writes-kept",
    "survivor-behind",
    "removal-forgotten",
    "monmap-ignored",
    "crash-reposted",
    "cut-ignored",
    "cut-host-readmitted",
    "smaller-side-kept",
    "flapping-undamped",
    "out-without-room",
    "recovery-fills-disk",
    "worse-stays-muted",
    "shard-clones-ignored",
    "shard-siblings-ignored",
    "shard-barrier-skipped",
    "stripe-incomplete",
    "shard-id-reused",
    "half-move-committed",
    "parity-wrong",
    "coded-block-kept",
    "recode-ignores-writes",
    "absent-shard-zeroes",
    "stripes-not-inherited",
    "coded-extents-omitted",
    "lost-shard-unnoticed",
    "limit-per-osd",
    "limit-awaits-dead",
    "shares-ignored",
    "replica-lease-ignored",
    "replica-lease-unkept",
    "replica-lease-forgotten",
    "replica-reads-uncommitted",
    "replica-passes-fence",
];

/// Defines one test for each share of `QUICK`, so that the shares run in parallel.
macro_rules! shares {
    ($($test:ident)*) => {
        const SHARES: &[&str] = &[$(stringify!($test)),*];
        $(
            #[test]
            fn $test() -> Result<(), String> {
                catch_share(stringify!($test))
            }
        )*
    };
}

shares! {
    quick_ones_are_caught_1 quick_ones_are_caught_2 quick_ones_are_caught_3 quick_ones_are_caught_4
    quick_ones_are_caught_5 quick_ones_are_caught_6 quick_ones_are_caught_7 quick_ones_are_caught_8
}

/// Returns an error rather than panicking: a trial in another thread silences the panic hook.
fn catch_share(share: &str) -> Result<(), String> {
    let first = SHARES.iter().position(|name| *name == share).expect("a share's name");
    let mut missed = Vec::new();
    for name in QUICK.iter().skip(first).step_by(SHARES.len()) {
        let bug = Mutant::parse(name).expect("a mutant's name");
        let caught = (1..=SEEDS).any(|seed| {
            trial(bug, seed, &[], false).caught.is_some()
                && control(bug, seed, &[], false).caught.is_none()
        });
        if !caught {
            missed.push(*name);
        }
    }
    if missed.is_empty() { Ok(()) } else { Err(format!("no checker caught {}", missed.join(", "))) }
}

#[test]
fn the_checkers_of_each_mode_bite_in_combined_runs() -> Result<(), String> {
    let settings = ["combined=1".to_string()];
    for bug in [Mutant::CutIgnored, Mutant::RestoredOsdTrusted, Mutant::ParityWrong] {
        let caught = (1..=SEEDS).any(|seed| {
            trial(bug, seed, &settings, false).caught.is_some()
                && control(bug, seed, &settings, false).caught.is_none()
        });
        if !caught {
            return Err(format!("no checker caught {}", bug.name()));
        }
    }
    Ok(())
}
