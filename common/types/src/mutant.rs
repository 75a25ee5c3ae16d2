//! Bugs on purpose: each is one line at the place where it would be made, `if mutant!(AckBeforeAll)
//! { ... }`, and does nothing unless the simulator asks for it. `cargo xtask sim --mutants` runs
//! them one by one and says which checker caught each.
//!
//! **Architecture Invariant:** without the feature `mutants`, which only the simulator's mutation
//! suite turns on, [`active`] is a constant `false`: nothing of a mutant is left in a production
//! binary.

macro_rules! mutants {
    ($($(#[$only:meta])? $variant:ident $name:literal $breaks:literal,)*) => {
        /// A bug that can be switched on.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Mutant {
            $($(#[$only])? #[doc = $breaks] $variant,)*
        }

        impl Mutant {
            /// Every mutant, in the order of the table.
            pub const ALL: &[Mutant] = &[$($(#[$only])? Mutant::$variant,)*];

            /// As on the command line.
            pub fn name(self) -> &'static str {
                match self {
                    $($(#[$only])? Mutant::$variant => $name,)*
                }
            }

            /// What it does wrong.
            pub fn breaks(self) -> &'static str {
                match self {
                    $($(#[$only])? Mutant::$variant => $breaks,)*
                }
            }

            /// The mutant that has this name on the command line, such as `ack-before-all`.
            pub fn parse(name: &str) -> Option<Mutant> {
                Mutant::ALL.iter().copied().find(|mutant| mutant.name() == name)
            }
        }
    };
}

mutants! {
    // Replication.
    AckBeforeAll "ack-before-all" "a write is acknowledged when one replica has it, not all",
    PrimaryAckBeforeCommit "primary-ack-before-commit" "the primary counts its own copy before it is durable",
    ReplicaAckBeforeCommit "replica-ack-before-commit" "a replica acknowledges before its journal has the write",
    DupsDroppedAtTrim "dups-dropped-at-trim" "requests are forgotten when the log is trimmed",
    DupsNotSent "dups-not-sent" "a member that is filled anew does not get the dup table",
    GapAccepted "gap-accepted" "a replica takes a write although the one before it is missing",
    PieceMissed "piece-missed" "a log is put together although a piece of it was lost",
    MinSizeIgnored "min-size-ignored" "writes are accepted by fewer members than min_size",
    ReadsUncommitted "reads-uncommitted" "a read does not wait for the write before it to commit",
    LeaseIgnored "lease-ignored" "a primary reads without a lease of its members",
    PriorLeaseIgnored "prior-lease-ignored" "a new primary does not wait out the old one's lease",
    LeaseForgottenAtRestart "lease-forgotten-at-restart" "an OSD forgets at a restart that it had granted leases",
    // Peering.
    UpThruSkipped "up-thru-skipped" "a primary activates without up_thru in the map",
    PastIntervalForgotten "past-interval-forgotten" "an interval that took writes is not remembered",
    DownIgnored "down-ignored" "a primary does not wait for the only OSD that knows what was written",
    IncompleteLeads "incomplete-leads" "a copy in the middle of its backfill may lead",
    IntervalUnchecked "interval-unchecked" "messages of former intervals are taken for this one's",
    ActivatedBeforeDurable "activated-before-durable" "a member reports the activation before it is durable",
    DivergentKept "divergent-kept" "objects of discarded log entries keep what those entries wrote",
    RewoundLogKept "rewound-log-kept" "discarded entries come back from disk at the next start",
    MissingNotNoted "missing-not-noted" "entries taken over by a merge are not noted as missing",
    PgTempKept "pg-temp-kept" "a recovered PG never gives the temporary acting set back",
    UnseenShown "unseen-shown" "what was never acknowledged is read while one member alone has it",
    MapSkipped "map-skipped" "a PG does not look at every epoch",
    // Recovery, backfill, scrub.
    LackingNotNoted "lacking-not-noted" "a copy does not note that it lacks what a write it got no data of did",
    LackingShipped "lacking-shipped" "a write goes in full to a copy that misses what it changes",
    OldVersionPushed "old-version-pushed" "a copy that misses an object itself serves it to others",
    ExecutingNotWritten "executing-not-written" "a write that reads first does not count as under way, and its object is pushed",
    BackfillMarkOff "backfill-mark-off" "writes to the object at the backfill mark are not shipped",
    BelowMarkNotShipped "below-mark-not-shipped" "writes below the backfill mark are not shipped",
    CommonKept "common-kept" "a write does not note that the head differs from its newest clone now",
    SlotsRenewedAtOnce "slots-renewed-at-once" "slots for recovery are renewed as soon as they are granted",
    ScrubTakesBadCopy "scrub-takes-bad-copy" "a scrub does not see that a copy cannot be read",
    SeriesNotEntered "series-not-entered" "recovery does not enter what it brings into the index of series",
    RemovalAwaited "removal-awaited" "a PG that returns to an OSD waits until its old copy is removed",
    RemovedCopyComplete "removed-copy-complete" "a partly removed copy returns with its old log, as complete",
    RecreatedUnheard "recreated-unheard" "force-create does not wait for an OSD that is down and may have a copy",
    RecreatedWithObjects "recreated-with-objects" "force-create takes the primary's partial copy for a complete one",
    DivergedCopyActing "diverged-copy-acting" "a lost OSD that returns is chosen to act, though its log cannot be merged",
    SpareReplacedEarly "spare-replaced-early" "a small PG that moves gives up a complete replica for an empty one",
    LateSpareIgnored "late-spare-ignored" "a PG below min_size ignores a complete copy that returns outside its up set",
    IdleJournalUnsealed "idle-journal-unsealed" "damage to an idle OSD's last write undoes it after a crash",
    StoppedJournalUnsealed "stopped-journal-unsealed" "damage to an OSD's last write undoes it after a clean stop",
    FullRecoveryKeepsSlots "full-recovery-keeps-slots" "a recovery that waits for room keeps the slots that other PGs need",
    FullMemberActs "full-member-acts" "a member without room for its missing objects stays in the acting set, and blocks them",
    ClonesSentInFull "clones-sent-in-full" "a move gives each cloned image its own copy of the blocks that they shared",
    ClonesBeforeParent "clones-before-parent" "a move sends cloned images before their parent, so they share less",
    OriginNotHeld "origin-not-held" "writes change the image that a moving clone is made of, so the clone is sent in full",
    // PG splitting.
    SplitDropsDups "split-drops-dups" "a child PG does not get its parent's dup table",
    SplitCompletesBackfill "split-completes-backfill" "a split marks a copy in backfill as complete",
    SplitDropsLease "split-drops-lease" "a child PG does not get its parent's lease promises",
    SplitParentFirst "split-parent-first" "a split stores the parent before its children",
    SplitListingRewinds "split-listing-rewinds" "a listing does not say where its PG ended",
    // Snapshots, locks, fencing.
    SourceNotAwaited "source-not-awaited" "an object is made of one that a member does not have yet",
    DiscardedRemoved "discarded-removed" "a clone's discarded object goes instead of staying, empty",
    FamilyBaseEmpty "family-base-empty" "the clone that starts a family gets none of its snapshot's data",
    RollbackIgnored "rollback-ignored" "an object that was written before a rollback stays as it was",
    CloneNotMade "clone-not-made" "a write with a newer snapshot context does not clone the head",
    TrimTakesClone "trim-takes-clone" "trimming one snapshot removes a clone that serves another",
    SnapsetDropped "snapset-dropped" "a head that is removed takes its snapshot set along",
    BlocklistIgnored "blocklist-ignored" "operations of a blocklisted client run",
    LockNotChecked "lock-not-checked" "a write that asserts a lost lock is not refused",
    WatchersForgotten "watchers-forgotten" "a PG forgets its watchers when its interval changes",
    NotifyLost "notify-lost" "a notification is not sent, and nobody is said to have missed it",
    // Rows of an index.
    RepetitionUnseen "repetition-unseen" "a put that its sender repeats is judged as a new one",
    IntentKept "intent-kept" "an object's content still counts as being written, and is given up later",
    LastNotesLost "last-notes-lost" "what changed last while keys moved does not come along",
    EndIgnored "end-ignored" "a range lists keys that it has handed over",
    ReceiptForgotten "receipt-forgotten" "who completes an upload once more is told that there is none",
    SharedRemoved "shared-removed" "the first of several copies that goes takes their content along",
    ReaderOverlooked "reader-overlooked" "garbage goes although a long download holds it",
    SplitThrottles "split-throttles" "puts wait for the mover of a range split",
    BacklogTruncated "backlog-truncated" "a range is opened with only a part of the rows that changed during its split",
    SentReadJoined "sent-read-joined" "a request shares a read of its access key that was sent before it arrived",
    PrefetchUnvalidated "prefetch-unvalidated" "a prefetched object is used although its bucket's record has changed",
    ConditionJudgedEarly "condition-judged-early" "a put's condition is judged before its content comes, and not again",
    PartsDroppedEarly "parts-dropped-early" "parts that were not chosen go before the upload has become an object",
    UploadsOverlooked "uploads-overlooked" "a bucket is removed although uploads to it go on",
    // Lifecycle and quotas.
    ReplacedExpired "replaced-expired" "an expiry hits the object that has replaced the one that was due",
    CurrentExpired "current-expired" "a noncurrent version expires although it has become current again",
    LockedExpired "locked-expired" "a version expires although it is under retention or legal hold",
    LiveMarkerExpired "live-marker-expired" "a delete marker expires although it hides versions",
    StaleGrantSpent "stale-grant-spent" "a range takes a put whose quota grant a recount has cancelled",
    QuotaEpochsNotMoved "quota-epochs-not-moved" "a split or merge forgets which quota grants are cancelled",
    GrowthUnchecked "growth-unchecked" "a put may add more than was charged to the quota",
    PartsUncounted "parts-uncounted" "a recount leaves out the parts of open uploads",
    // Doors.
    MapsBelieved "maps-believed" "whoever sends a map is believed, also that a pool is gone",
    EpochsBelieved "epochs-believed" "a client's epoch is waited for, whatever it is",
    RightsUnchecked "rights-unchecked" "operations run whatever their sender's caps say",
    FloodTaken "flood-taken" "requests that wait may take all memory",
    NumbersShared "numbers-shared" "a client's number is taken for the client, whoever uses it",
    // Store.
    CommitBeforeFlush "commit-before-flush" "a transaction commits when its record is written, before the flush",
    CheckpointEarly "checkpoint-early" "a checkpoint covers records whose data is not written back",
    CheckpointUnflushed "checkpoint-unflushed" "the journal's tail moves before the data is flushed",
    FreedReused "freed-reused" "freed blocks are reused before a checkpoint",
    DiscardedInUse "discarded-in-use" "blocks are given out while their discard is under way",
    ReplayStopsEarly "replay-stops-early" "replay leaves the last record out",
    ReplayUnchecked "replay-unchecked" "replay takes a last record whose data is not all there",
    ReadUnchecked "read-unchecked" "blocks read from disk are not compared with their checksums",
    PatchDropped "patch-dropped" "merging a partly written block loses the oldest of its patches",
    CloneUncounted "clone-uncounted" "blocks that a clone shares are not counted as shared",
    OmapClearForgotten "omap-clear-forgotten" "a cleared omap comes back",
    OmapLostInReplay "omap-lost-in-replay" "replay forgets removed omap keys",
    // Monitors.
    VoteUnpersisted "vote-unpersisted" "a monitor sends promises before they are on its disk",
    CommitOfChangeUnwritten "commit-of-change-unwritten" "a monitor forgets at a restart that its members have changed",
    OneReporter "one-reporter" "one OSD's word is enough to mark another down",
    // Shared disks.
    SiblingsUnchecked "siblings-unchecked" "the monitors accept a placement with two replicas on one disk",
    SiblingsActing "siblings-acting" "two OSDs of one disk both count towards min_size",
    // Movement.
    UpmapDroppedWhole "upmap-dropped-whole" "a PG with a member that is out returns to CRUSH's choice",
    RevertReplans "revert-replans" "a revert restores the weights, but not each PG's OSDs",
    StalePlanApplied "stale-plan-applied" "a plan is applied although the maps have changed",
    // Growth.
    LearnerVotesAlone "learner-votes-alone" "a second monitor votes before a third is ready",
    WidenedEarly "widened-early" "a pool's failure domain becomes the host while there are too few hosts",
    DrainUnchecked "drain-unchecked" "a drain is accepted although its replicas have nowhere to go",
    ReplaceUnchecked "replace-unchecked" "a disk is replaced although it may have the last copy",
    // Slow disks.
    SlowPeersIgnored "slow-peers-ignored" "a disk counts as slow although its peers are as slow",
    SlowOsdNotSpared "slow-osd-not-spared" "a slow OSD is isolated although its PGs fall below min_size",
    SlowOsdKeptDown "slow-osd-kept-down" "a slow OSD stays isolated although a PG needs it",
    SlowProbesIgnored "slow-probes-ignored" "an isolated OSD is released while its disk is still slow",
    // Levels.
    LevelUnchecked "level-unchecked" "a daemon below the cluster's level is given maps",
    SuperblockUnmarked "superblock-unmarked" "an OSD stores maps of a new level on a device that the old release opens",
    MonitorUnmarked "monitor-unmarked" "a monitor confirms a level that it has not written to its store",
    // Crash reports and mutes.
    CrashReposted "crash-reposted" "an archived crash report that is submitted again counts as new",
    WorseStaysMuted "worse-stays-muted" "a mute is kept although its finding got worse",
    // Forced quorums.
    SurvivorBehind "survivor-behind" "a forced quorum starts from an older osdmap than the OSDs have",
    RemovalForgotten "removal-forgotten" "a monitor that a forced quorum has removed starts again",
    MonmapIgnored "monmap-ignored" "daemons and clients keep dialing the monitors that they started with",
    // Files.
    AnsweredEarly "answered-early" "a metadata server calls durable what its journal does not have",
    UndurableShown "undurable-shown" "a client sees another's change that is not durable",
    RedoReversed "redo-reversed" "early answers are carried out again in another order",
    RedoNotAwaited "redo-not-awaited" "a new metadata server goes on without a client that has early answers",
    HoldWithoutEpoch "hold-without-epoch" "a file changes hands without the osdmap that shuts its last writer out",
    WriterUnnoted "writer-unnoted" "a client may write a file before that is durable",
    GrownUncut "grown-uncut" "a file grows over what a lost writer left past its end",
    RepeatedAnew "repeated-anew" "a metadata server carries out once more what a client asks again",
    ReclaimSkipped "reclaim-skipped" "a new metadata server does not wait for what clients hold from the old one",
    JournalCutEarly "journal-cut-early" "the journal loses its beginning although one object is not in place",
    LeaseOverrun "lease-overrun" "a client relies on what it holds of files when its lease is over",
    GivenUnflushed "given-unflushed" "a file is given back before its data is at the OSDs",
    ClosedInUse "closed-in-use" "a file is removed as closed while somebody begins to use it",
    OutageCounted "outage-counted" "a metadata server counts its own outage as its clients' silence",
    ReclaimExpired "reclaim-expired" "a lock is granted before its holder could reclaim it after a failover",
    RefusedDropped "refused-dropped" "buffered data that a full cluster refuses is dropped",
    ScrubErrorsUnstored "scrub-errors-unstored" "the errors that a scrub found are kept only in memory",
    SyncSkipsRecall "sync-skips-recall" "a sync of the whole mount ignores dirty pages that a recall is dropping",
    MappedShared "mapped-shared" "pages of a file that is open for writing are filled under a shared capability",
    QueueLeftBehind "queue-left-behind" "a request is sent ahead of the changes that were queued before it",
    QueueOvertaken "queue-overtaken" "a request runs while an earlier queued change waits",
    DelegationIgnored "delegation-ignored" "a delegated directory is read without a recall",
    WhiteoutNumberReused "whiteout-number-reused" "a queued creation takes the inode number of a whiteout",
    QuotaOverDelegation "quota-over-delegation" "a delegated directory comes under a quota",
    CachedNamesKept "cached-names-kept" "a capability is released while the kernel has names under it",
    CachedAttributesKept "cached-attributes-kept" "a capability is released while the kernel has its attributes",
    CachedPastLease "cached-past-lease" "the kernel may cache names and attributes for longer than the lease",
    LookupNotAwaited "lookup-not-awaited" "a name is expired before the kernel has applied the reply to its lookup",
    RenameNotFollowed "rename-not-followed" "a cached name is expired where it was before a rename",
    AttachedUnrevoked "attached-unrevoked" "a mount attaches again while the kernel has names and attributes",
    TakeoverIgnoresCache "takeover-ignores-cache" "a successor does not wait for what its predecessor let the kernel cache",
    RefillIgnored "refill-ignored" "a capability is released although pages were filled while others were dropped",
    // Quotas, ACLs, snapshots and subvolumes.
    ExchangeUncounted "exchange-uncounted" "a rename that exchanges two names leaves recursive totals wrong",
    QuotaUnreserved "quota-unreserved" "a quota check ignores what writers have reserved",
    DefaultAclIgnored "default-acl-ignored" "a new inode does not inherit its directory's default ACL",
    SnapshotCutLate "snapshot-cut-late" "a snapshot includes a change made after it was acknowledged",
    SnapshotUnflushed "snapshot-unflushed" "a snapshot does not wait for writers to flush",
    SnapshotJournalSkipped "snapshot-journal-skipped" "a snapshot is read without its journal",
    SnapshotsForgotten "snapshots-forgotten" "a new metadata server writes without the current snapshot context",
    SnapshotUnpaused "snapshot-unpaused" "a snapshot does not wait for writes in flight",
    InheritedShowsThrough "inherited-shows-through" "a clone removes a truncated object, which exposes its source's data",
    MountedSubvolumeClosed "mounted-subvolume-closed" "a subvolume is closed and removed although it is mounted",
    ClonedSnapshotTrimmed "cloned-snapshot-trimmed" "a removed snapshot is freed although clones need it",
    ShrinkUnchecked "shrink-unchecked" "a subvolume is resized below its usage",
    TakeoverUnfenced "takeover-unfenced" "a mount's successor does not have its dead predecessor fenced",
    TakeoverRepeats "takeover-repeats" "a call that is repeated after a takeover takes effect again",
    TakeoverDropsWrites "takeover-drops-writes" "a mount's successor does not restore buffered writes",
    StampIgnored "stamp-ignored" "an eviction does not recover sizes from stamps",
    StampOutlivesTruncation "stamp-outlives-truncation" "a size stamp still counts after a truncation",
    StampBeforeData "stamp-before-data" "a size is stamped while earlier data is still being written",
    StampCrossesReport "stamp-crosses-report" "fsync relies on a stamp that a size report has voided",
    StampInSnapshot "stamp-in-snapshot" "fsync relies on a stamp while a snapshot is being taken",
    StampPunched "stamp-punched" "a hole punch removes the stamp of an unreported size",
    StampAbandoned "stamp-abandoned" "only an eviction reads the stamps of a file that has lost its writer",
    FsmapNotSought "fsmap-not-sought" "a mount without a server waits for its lost monitor to send an fsmap",
    CloseOutlastsSync "close-outlasts-sync" "fsync of a directory does not wait for files closed with write-behind",
    // Clients.
    SnapshotUntold "snapshot-untold" "a snapshot is shown before the image's owner knows of it",
    HoldIgnored "hold-ignored" "a writer goes on while snapshots of several images are taken",
    ResentAsNew "resent-as-new" "a request sent again has a new id",
    AnsweredTooFar "answered-too-far" "a client says that it has answers it still waits for",
    DroppedAtMapChange "dropped-at-map-change" "an operation under way is forgotten when its PG moves",
    // Release 0.2.0 has this enum as an exhaustive one, so later variants exist only with the feature.
    #[cfg(feature = "mutants")]
    RecoveryTrusted "recovery-trusted" "an OSD is removed although the running replicas lack objects",
    #[cfg(feature = "mutants")]
    SilentReplicaTrusted "silent-replica-trusted" "a replica that has just died counts as a copy",
    #[cfg(feature = "mutants")]
    LateRecallIgnored "late-recall-ignored" "a mount past its lease replies while a recall still drops pages",
    #[cfg(feature = "mutants")]
    RestoredOsdTrusted "restored-osd-trusted" "an OSD that is behind its mark stays a witness",
    #[cfg(feature = "mutants")]
    LoneWitnessTrusted "lone-witness-trusted" "one restarted OSD of three answers for an interval",
    #[cfg(feature = "mutants")]
    OsdsUnheard "osds-unheard" "restarted monitors make changes before they have heard the OSDs",
    #[cfg(feature = "mutants")]
    ForkIgnored "fork-ignored" "monitors take every history for their own",
    #[cfg(feature = "mutants")]
    NeededCopyDeleted "needed-copy-deleted" "an OSD of a discarded history deletes PGs that only it has",
    #[cfg(feature = "mutants")]
    ResumedWritesKept "resumed-writes-kept" "an OSD that was restored with its memory keeps writes with reused versions",
    #[cfg(feature = "mutants")]
    CutIgnored "cut-ignored" "the monitors never choose between hosts that cannot reach each other",
    #[cfg(feature = "mutants")]
    SmallerSideKept "smaller-side-kept" "the monitors keep the worst set of connected hosts",
    #[cfg(feature = "mutants")]
    CutHostReadmitted "cut-host-readmitted" "an OSD is marked up although its link is still cut",
    #[cfg(feature = "mutants")]
    FlappingUndamped "flapping-undamped" "an OSD returns as soon as a flapping link works",
    #[cfg(feature = "mutants")]
    OutWithoutRoom "out-without-room" "an OSD is marked out although its data does not fit elsewhere",
    #[cfg(feature = "mutants")]
    RecoveryFillsDisk "recovery-fills-disk" "recovery by log ignores the backfillfull ratio",
    #[cfg(feature = "mutants")]
    ShardPinIgnored "shard-pin-ignored" "a shard is deleted while it is being uploaded",
    #[cfg(feature = "mutants")]
    ShardMissingIgnored "shard-missing-ignored" "a shard is deleted although an object that may name it is missing",
    #[cfg(feature = "mutants")]
    ShardClonesIgnored "shard-clones-ignored" "a shard is deleted although a snapshot names it",
    #[cfg(feature = "mutants")]
    ShardSiblingsIgnored "shard-siblings-ignored" "a shard is deleted although a cloned image names it",
    #[cfg(feature = "mutants")]
    ShardBarrierSkipped "shard-barrier-skipped" "a shard is deleted before the write that dropped it has committed",
    #[cfg(feature = "mutants")]
    StripeIncomplete "stripe-incomplete" "a stripe is used as soon as k shards are durable",
    #[cfg(feature = "mutants")]
    ShardAckBeforeCommit "shard-ack-before-commit" "a shard is acknowledged before it is durable",
    #[cfg(feature = "mutants")]
    ParityWrong "parity-wrong" "the parity of a stripe is wrong",
    #[cfg(feature = "mutants")]
    CodedBlockKept "coded-block-kept" "an overwritten block is still read from its stripe",
    #[cfg(feature = "mutants")]
    RecodeIgnoresWrites "recode-ignores-writes" "a stripe replaces blocks that were written since it was read",
    #[cfg(feature = "mutants")]
    AbsentShardZeroes "absent-shard-zeroes" "an absent shard reads as zeroes",
    #[cfg(feature = "mutants")]
    StripesNotInherited "stripes-not-inherited" "an object that is made of another lacks its stripes",
    #[cfg(feature = "mutants")]
    CodedBlocksSame "coded-blocks-same" "recovery takes equal content to be stored equally",
    #[cfg(feature = "mutants")]
    CodedExtentsOmitted "coded-extents-omitted" "coded blocks are reported as holes",
    #[cfg(feature = "mutants")]
    LostShardUnnoticed "lost-shard-unnoticed" "an OSD that is up is taken to have its shards",
    #[cfg(feature = "mutants")]
    ShardIdReused "shard-id-reused" "the copy of a shard has the ID of the original",
    #[cfg(feature = "mutants")]
    HalfMoveCommitted "half-move-committed" "the shards of a stripe move one at a time",
    #[cfg(feature = "mutants")]
    DisksShareImage "disks-share-image" "a disk writes without waiting for the image's owner",
    #[cfg(feature = "mutants")]
    MoveSkipsLastWrites "move-skips-last-writes" "a move copies nothing after its last snapshot",
    #[cfg(feature = "mutants")]
    StoredObjectsStale "stored-objects-stale" "block status misses the objects that others create",
    #[cfg(feature = "mutants")]
    MirrorPointUnchecked "mirror-point-unchecked" "a point that was removed while it was copied counts as complete",
    #[cfg(feature = "mutants")]
    MirrorKeepsPartial "mirror-keeps-partial" "a forced promotion keeps a half-copied point",
    #[cfg(feature = "mutants")]
    MirrorSkipsLastPoint "mirror-skips-last-point" "a demotion takes no last point",
    #[cfg(feature = "mutants")]
    MirrorIgnoresLineage "mirror-ignores-lineage" "a copy follows a peer whose history has parted from its own",
    #[cfg(feature = "mutants")]
    MirrorPrunesBase "mirror-prunes-base" "retention removes the last common point",
    #[cfg(feature = "mutants")]
    LimitPerOsd "limit-per-osd" "each OSD allows the whole of a QoS limit",
    #[cfg(feature = "mutants")]
    LimitAwaitsDead "limit-awaits-dead" "an OSD waits for a QoS grant that was lost",
    #[cfg(feature = "mutants")]
    SharesIgnored "shares-ignored" "a busy OSD serves tenants in the order of arrival",
    #[cfg(feature = "mutants")]
    EventsNotMoved "events-not-moved" "a range that a split creates records no events",
    #[cfg(feature = "mutants")]
    MarginIgnored "margin-ignored" "a writer takes the room that queued creations need in a subvolume",
    #[cfg(feature = "mutants")]
    MarginUntold "margin-untold" "clients queue creations until their subvolume is full",
    #[cfg(feature = "mutants")]
    ReplicaLeaseIgnored "replica-lease-ignored" "a replica serves reads without a lease",
    #[cfg(feature = "mutants")]
    ReplicaLeaseUnkept "replica-lease-unkept" "members do not remember a promise to a replica",
    #[cfg(feature = "mutants")]
    ReplicaLeaseForgotten "replica-lease-forgotten" "an OSD forgets at a restart that replicas may have leases",
    #[cfg(feature = "mutants")]
    ReplicaReadsUncommitted "replica-reads-uncommitted" "a replica shows a write that is not committed",
    #[cfg(feature = "mutants")]
    ReplicaPassesFence "replica-passes-fence" "a replica serves before it has the writes that preceded a fence",
    #[cfg(feature = "mutants")]
    TrimSkipsMissing "trim-skips-missing" "clones that the primary recovers after a pass of trimming stay for good",
    #[cfg(feature = "mutants")]
    SharedShardChanged "shared-shard-changed" "a write changes an extent map shard that a clone uses too",
    #[cfg(feature = "mutants")]
    ShardUserUncounted "shard-user-uncounted" "a clone is not counted as a user of its source's shards",
    #[cfg(feature = "mutants")]
    SpaceLogCutEarly "space-log-cut-early" "a lap of the free map also deletes the log of what changed during it",
    #[cfg(feature = "mutants")]
    RewriteUndoesWrite "rewrite-undoes-write" "a window is rewritten as it was read, although a write has come since",
    #[cfg(feature = "mutants")]
    RewriteMissesUser "rewrite-misses-user" "a block moves although an object of another name maps it too",
    #[cfg(feature = "mutants")]
    SpillUnclaimed "spill-unclaimed" "a mount counts the blocks of the index's tables as free",
    #[cfg(feature = "mutants")]
    UnpackedUnchecked "unpacked-unchecked" "compressed data is trusted if it decompresses",
    #[cfg(feature = "mutants")]
    FullPoolStuck "full-pool-stuck" "a full OSD refuses the shards of a job that would free space",
    #[cfg(feature = "mutants")]
    LostBlocksRescued "lost-blocks-rescued" "a rescue takes unreadable blocks for zeroes",
    #[cfg(feature = "mutants")]
    IndexReadsBlock "index-reads-block" "the reactor waits for the rows that the index does not have in memory",
    #[cfg(feature = "mutants")]
    ScrubResumesPastError "scrub-resumes-past-error" "a scrub goes on after a restart from beyond an error that it has not reported",
    #[cfg(feature = "mutants")]
    ScrubPassUnrepeated "scrub-pass-unrepeated" "a chunk is compared although it was written while the members read it",
    #[cfg(feature = "mutants")]
    BarrierIgnored "barrier-ignored" "an OSD takes a write from before the pool's lease barrier",
    #[cfg(feature = "mutants")]
    BarrierUnconfirmed "barrier-unconfirmed" "an owner writes past a lease barrier without renewing its lock",
    #[cfg(feature = "mutants")]
    MissedSnapshotIgnored "missed-snapshot-ignored" "an owner that returns writes without the snapshots that it has missed",
    #[cfg(feature = "mutants")]
    ReadUnconfirmed "read-unconfirmed" "a pool that confirms its reads trusts a promise from before the read",
    #[cfg(feature = "mutants")]
    WrongEndIsolated "wrong-end-isolated" "of the two ends of a slow link, the one with the sound port is isolated",
    #[cfg(feature = "mutants")]
    DamageTakenForTear "damage-taken-for-tear" "a copy whose last write was unreadable answers alone for its interval",
    #[cfg(feature = "mutants")]
    GenerationIgnored "generation-ignored" "an OSD trusts its store although the VM generation ID has changed",
}

/// Whether this is the bug that runs.
#[cfg(not(feature = "mutants"))]
#[inline(always)]
pub const fn active(_: Mutant) -> bool {
    false
}

#[cfg(feature = "mutants")]
mod switch {
    use super::Mutant;
    use std::cell::Cell;

    thread_local! {
        static ACTIVE: Cell<Option<Mutant>> = const { Cell::new(None) };
    }

    /// Whether this is the bug that runs.
    #[inline]
    pub fn active(mutant: Mutant) -> bool {
        ACTIVE.get() == Some(mutant)
    }

    /// Switches one on, or all off, in this thread.
    pub fn set(mutant: Option<Mutant>) {
        ACTIVE.set(mutant);
    }
}

#[cfg(feature = "mutants")]
pub use switch::{active, set};

/// Whether the bug of this name runs; `false` in everything but the mutation suite.
#[cfg(not(feature = "mutants"))]
#[macro_export]
macro_rules! mutant {
    ($name:ident) => {
        false
    };
}

/// Whether the bug of this name runs.
#[cfg(feature = "mutants")]
#[macro_export]
macro_rules! mutant {
    ($name:ident) => {
        $crate::mutant::active($crate::mutant::Mutant::$name)
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_nothing_is_on() {
        for &mutant in Mutant::ALL {
            assert_eq!(Mutant::parse(mutant.name()), Some(mutant));
            assert!(!active(mutant));
        }
    }
}
