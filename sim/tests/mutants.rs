//! The bugs on purpose that are caught in a moment, so that the suite itself stays in order. All of
//! them: `cargo xtask sim --mutants`.

#![cfg(feature = "mutants")]

use nacre_sim::mutants::{control, trial};
use nacre_types::mutant::Mutant;

/// Seeds that a bug may take here: how many it does take is luck, and falls anew with each change
/// of what is simulated.
const SEEDS: u64 = 40;

const QUICK: &[&str] = &[
    "up-thru-skipped",
    "activated-before-durable",
    "pg-temp-kept",
    "old-version-pushed",
    "lease-ignored",
    "prior-lease-ignored",
    "lease-forgotten-at-restart",
    "series-not-entered",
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
    "answered-early",
    "undurable-shown",
    "redo-reversed",
    "redo-not-awaited",
    "lease-overrun",
    "reclaim-skipped",
    "sync-skips-recall",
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
    "commit-before-flush",
    "checkpoint-early",
    "replay-stops-early",
    "patch-dropped",
    "clone-uncounted",
    "omap-clear-forgotten",
    "omap-lost-in-replay",
    "one-reporter",
    "siblings-unchecked",
    "siblings-acting",
    "maps-believed",
    "rights-unchecked",
    "flood-taken",
    "numbers-shared",
    "level-unchecked",
    "superblock-unmarked",
    "monitor-unmarked",
    "survivor-behind",
    "removal-forgotten",
    "monmap-ignored",
    "crash-reposted",
    "worse-stays-muted",
];

#[test]
fn quick_ones_are_caught() {
    let mut missed = Vec::new();
    for name in QUICK {
        let bug = Mutant::parse(name).expect("a mutant's name");
        let caught = (1..=SEEDS).any(|seed| {
            trial(bug, seed, &[], false).caught.is_some()
                && control(bug, seed, &[], false).caught.is_none()
        });
        if !caught {
            missed.push(*name);
        }
    }
    assert!(missed.is_empty(), "no checker caught {}", missed.join(", "));
}
