//! Says how each bug is looked for.

use super::{
    buckets, files, full_cluster, generations, last_copy, last_write, moved_clones, open_image,
    probes, qos, returning_pg,
};
use crate::ageing;
use crate::slow_disks::{self, Case};
use nacre_types::mutant::Mutant;

/// How a bug is looked for.
pub enum Way {
    /// By luck: seeds under [`options`].
    Sweep,
    /// It needs a certain sequence.
    Scenario(&'static str),
    /// It needs somebody who looks.
    Probe(fn(bool) -> Result<(), String>),
}

pub fn way(bug: Mutant) -> Way {
    match bug {
        Mutant::LeaseIgnored => {
            Way::Scenario(include_str!("../../../scenarios/f20-stale-read.txt"))
        }
        Mutant::ReplicaLeaseIgnored | Mutant::ReplicaLeaseUnkept => {
            Way::Scenario(include_str!("../../../scenarios/f20-replica-cut-off.txt"))
        }
        Mutant::ReplicaLeaseForgotten => {
            Way::Scenario(include_str!("../../../scenarios/f20-replica-outlasts-a-restart.txt"))
        }
        Mutant::ReplicaPassesFence => {
            Way::Scenario(include_str!("../../../scenarios/f20-replica-behind-a-fence.txt"))
        }
        Mutant::ReplicaReadsUncommitted => {
            Way::Scenario(include_str!("../../../scenarios/f20-replica-uncommitted.txt"))
        }
        Mutant::LimitPerOsd | Mutant::LimitAwaitsDead => Way::Probe(qos::limit_holds),
        Mutant::SharesIgnored => Way::Probe(qos::tenants_take_turns),
        Mutant::UnseenShown => {
            Way::Scenario(include_str!("../../../scenarios/f20-shown-before-it-is-everywhere.txt"))
        }
        Mutant::OldVersionPushed => {
            Way::Scenario(include_str!("../../../scenarios/f17-whole-copy-goes-before-resync.txt"))
        }
        Mutant::SurvivorBehind => {
            Way::Scenario(include_str!("../../../scenarios/f10-forced-quorum-behind.txt"))
        }
        Mutant::LoneWitnessTrusted => {
            Way::Scenario(include_str!("../../../scenarios/f38-lone-witness-has-forgotten.txt"))
        }
        Mutant::RemovalForgotten => {
            Way::Scenario(include_str!("../../../scenarios/f10-removed-monitors-stay-down.txt"))
        }
        Mutant::MonmapIgnored => {
            Way::Scenario(include_str!("../../../scenarios/f10-rival-quorum.txt"))
        }
        Mutant::ReadUnconfirmed => {
            Way::Scenario(include_str!("../../../scenarios/f20-stopped-clock.txt"))
        }
        Mutant::PriorLeaseIgnored => Way::Scenario(include_str!("prior-lease.txt")),
        Mutant::LeaseForgottenAtRestart => Way::Scenario(include_str!("lease-forgotten.txt")),
        Mutant::BarrierIgnored => {
            Way::Scenario(include_str!("../../../scenarios/f90-silent-owner-is-replaced.txt"))
        }
        Mutant::BarrierUnconfirmed | Mutant::MissedSnapshotIgnored => {
            Way::Scenario(include_str!("../../../scenarios/f90-silent-owner-misses-a-snapshot.txt"))
        }
        Mutant::BlocklistIgnored => Way::Scenario(include_str!("fenced.txt")),
        Mutant::CommitOfChangeUnwritten => Way::Scenario(include_str!(
            "../../../scenarios/f05-power-cut-after-reconfiguration.txt"
        )),
        Mutant::ScrubErrorsUnstored => {
            Way::Scenario(include_str!("../../../scenarios/scrub-errors-outlast-restarts.txt"))
        }
        Mutant::IndexReadsBlock => {
            Way::Probe(|print| ageing::run(ageing::Shape::SHORT, 1, print).map(drop))
        }
        Mutant::ScrubResumesPastError => Way::Probe(ageing::scrubs::resume_after_power_cut),
        Mutant::FullPoolStuck => Way::Probe(crate::erasure::drills::idle_and_full),
        Mutant::LostBlocksRescued => Way::Probe(crate::erasure::drills::lost_rows),
        Mutant::UnpackedUnchecked => Way::Probe(ageing::damage::compressed_data_rots),
        Mutant::ScrubPassUnrepeated => Way::Probe(ageing::scrubs::beside_writes),
        Mutant::SiblingsActing => Way::Scenario(include_str!("siblings.txt")),
        Mutant::SiblingsUnchecked => Way::Scenario(include_str!("siblings-pinned.txt")),
        Mutant::OneReporter => Way::Scenario(include_str!("one-reporter.txt")),
        Mutant::CrashReposted | Mutant::WorseStaysMuted => {
            Way::Probe(|print| crate::support::run(1, print))
        }
        Mutant::SplitDropsDups => {
            Way::Scenario(include_str!("../../../scenarios/f27-split-resend.txt"))
        }
        Mutant::SplitDropsLease => {
            Way::Scenario(include_str!("../../../scenarios/f27-split-lease.txt"))
        }
        Mutant::SplitCompletesBackfill => {
            Way::Scenario(include_str!("../../../scenarios/f27-split-in-backfill.txt"))
        }
        Mutant::SlowPeersIgnored => Way::Probe(|print| slow_disks::probe(Case::AllSlow, print)),
        Mutant::SlowOsdNotSpared => Way::Probe(|print| slow_disks::probe(Case::NoSpare, print)),
        Mutant::SlowOsdKeptDown => {
            Way::Probe(|print| slow_disks::probe(Case::SecondFailure, print))
        }
        Mutant::SlowProbesIgnored => Way::Probe(|print| slow_disks::probe(Case::ReadOnly, print)),
        Mutant::WrongEndIsolated => Way::Probe(|print| slow_disks::probe(Case::SlowPort, print)),
        Mutant::RecoveryTrusted => Way::Probe(last_copy::stays_during_recovery),
        Mutant::SilentReplicaTrusted => Way::Probe(last_copy::stays_when_its_peer_dies),
        Mutant::LockNotChecked => Way::Probe(probes::locks),
        Mutant::WatchersForgotten => Way::Probe(open_image::stays_in_use),
        Mutant::RecreatedUnheard => {
            Way::Scenario(include_str!("../../../scenarios/f37-older-copy-before-force-create.txt"))
        }
        Mutant::DivergedCopyActing => {
            Way::Scenario(include_str!("../../../scenarios/f37-lost-replica-returns.txt"))
        }
        Mutant::RecreatedWithObjects => {
            Way::Scenario(include_str!("../../../scenarios/f37-source-lost-in-backfill.txt"))
        }
        Mutant::SpareReplacedEarly => {
            Way::Scenario(include_str!("../../../scenarios/f19-small-pg-moves.txt"))
        }
        Mutant::LateSpareIgnored => {
            Way::Scenario(include_str!("../../../scenarios/f19-out-copy-returns.txt"))
        }
        Mutant::IdleJournalUnsealed => Way::Probe(last_write::survives_a_later_crash),
        Mutant::DamageTakenForTear => Way::Probe(last_write::waits_for_another_replica),
        Mutant::GenerationIgnored => Way::Probe(generations::restore_is_noticed),
        Mutant::StoppedJournalUnsealed => Way::Probe(last_write::survives_a_stop),
        Mutant::FullRecoveryKeepsSlots | Mutant::FullMemberActs => {
            Way::Probe(full_cluster::recovers_with_new_disks)
        }
        Mutant::ClonesSentInFull | Mutant::ClonesBeforeParent | Mutant::OriginNotHeld => {
            Way::Probe(moved_clones::stay_shared)
        }
        Mutant::RemovalAwaited | Mutant::RemovedCopyComplete => {
            Way::Probe(returning_pg::serves_at_once)
        }
        Mutant::NotifyLost => Way::Probe(probes::watches),
        Mutant::SnapsetDropped => Way::Probe(probes::whiteouts),
        Mutant::OmapClearForgotten | Mutant::OmapLostInReplay => Way::Probe(probes::omaps),
        Mutant::UndurableShown => Way::Probe(files::server_and_maker_lost),
        Mutant::AnsweredEarly | Mutant::RedoReversed | Mutant::RedoNotAwaited => {
            Way::Probe(files::maker_comes_late)
        }
        Mutant::QueueLeftBehind
        | Mutant::QueueOvertaken
        | Mutant::DelegationIgnored
        | Mutant::WhiteoutNumberReused => Way::Probe(files::queued_changes_are_seen),
        Mutant::QuotaOverDelegation => Way::Probe(files::quota_meets_queued_changes),
        Mutant::LeaseOverrun => Way::Probe(files::reader_cut_off),
        Mutant::ReclaimSkipped => Way::Probe(files::reader_misses_failover),
        Mutant::JournalCutEarly => Way::Probe(files::failover_after_settling),
        Mutant::ClosedInUse => Way::Probe(files::opened_beside_removal),
        Mutant::GrownUncut => Way::Probe(files::writer_lost),
        Mutant::WriterUnnoted => Way::Probe(files::server_and_writer_lost),
        Mutant::HoldWithoutEpoch => Way::Probe(files::evicted_writer_goes_on),
        Mutant::RefusedDropped => Way::Probe(files::refused_write_is_kept),
        Mutant::LateRecallIgnored => Way::Probe(files::recall_after_the_lease),
        Mutant::SyncSkipsRecall => Way::Probe(files::sync_during_recall),
        Mutant::CachedNamesKept
        | Mutant::CachedAttributesKept
        | Mutant::LookupNotAwaited
        | Mutant::RenameNotFollowed => Way::Probe(files::cached_names_follow_changes),
        Mutant::CachedPastLease | Mutant::AttachedUnrevoked => {
            Way::Probe(files::cached_names_end_with_the_session)
        }
        Mutant::TakeoverIgnoresCache => Way::Probe(files::cached_names_end_before_a_takeover),
        Mutant::MappedShared | Mutant::RefillIgnored => Way::Probe(files::mappings_on_two_mounts),
        Mutant::OutageCounted => Way::Probe(files::cluster_outages),
        Mutant::ReclaimExpired => Way::Probe(files::lock_holder_comes_late),
        Mutant::TakeoverRepeats | Mutant::TakeoverDropsWrites => {
            Way::Probe(files::killed_in_every_call)
        }
        Mutant::TakeoverUnfenced => Way::Probe(files::predecessor_writes_late),
        Mutant::StampIgnored => Way::Probe(files::stamps::synced_sizes_survive),
        Mutant::StampOutlivesTruncation => Way::Probe(files::stamps::truncation_voids_stamps),
        Mutant::StampBeforeData => Way::Probe(files::stamps::half_an_append_is_not_shown),
        Mutant::StampCrossesReport => Way::Probe(files::stamps::report_crosses_stamp),
        Mutant::StampInSnapshot => Way::Probe(files::stamps::sync_during_snapshot),
        Mutant::StampAbandoned => Way::Probe(files::stamps::successor_is_read_only),
        Mutant::MarginIgnored => Way::Probe(files::margin::room_is_kept),
        Mutant::MarginUntold => Way::Probe(files::margin::queue_ends_in_time),
        Mutant::FsmapNotSought => Way::Probe(files::monitor_fails_with_server),
        Mutant::CloseOutlastsSync => Way::Probe(files::closes_do_not_wait),
        Mutant::StampPunched => Way::Probe(files::stamps::punch_keeps_synced_size),
        Mutant::ReaderOverlooked => Way::Probe(buckets::long_download),
        Mutant::SplitThrottles | Mutant::BacklogTruncated => Way::Probe(buckets::puts_during_split),
        Mutant::SentReadJoined => Way::Probe(buckets::revoked_during_read),
        Mutant::PrefetchUnvalidated => Way::Probe(buckets::published_during_lookup),
        Mutant::ConditionJudgedEarly => Way::Probe(buckets::overtaken_put),
        Mutant::PartsDroppedEarly | Mutant::UploadsOverlooked => {
            Way::Probe(buckets::upload_goes_on)
        }
        Mutant::QuotaEpochsNotMoved => Way::Probe(buckets::stale_grant_after_split),
        _ => Way::Sweep,
    }
}
