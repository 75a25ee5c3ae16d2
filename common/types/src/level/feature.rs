//! The table of features: what each level allows.
//!
//! Code asks for a feature by name and never compares a level with a number, so a new level changes
//! the meaning of no existing check. `cargo xtask tidy` enforces that. The list in
//! `docs/operations/upgrade.md` is generated from this table.

use super::Level;

macro_rules! features {
    ($($(#[$attribute:meta])* $level:literal $name:ident $description:literal)*) => {
        /// Something that needs a level, because earlier releases would get it wrong.
        #[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
        #[non_exhaustive]
        pub enum Feature {
            $(#[doc = $description] $(#[$attribute])* $name,)*
        }

        impl Feature {
            /// Every feature, ordered by level.
            pub const ALL: &[Feature] = &[$(Feature::$name),*];

            /// The level that introduces it. This never changes once it is released.
            pub const fn level(self) -> Level {
                match self {
                    $(Feature::$name => Level($level),)*
                }
            }

            /// One line for users, in Markdown.
            pub const fn description(self) -> &'static str {
                match self {
                    $(Feature::$name => $description,)*
                }
            }
        }
    };
}

features! {
    2 Levels "Refusing old daemons and clients"
    2 PgSplit "PG splitting and the autoscaler"
    2 Balancer "The balancer"
    2 Plans "Planning and reverting changes of placement"
    2 Drain "Draining OSDs and replacing disks"
    2 FailureDomainWidening "Pools that spread over hosts as the cluster grows"
    2 WholeDisks "OSDs on whole disks"
    2 SharedDisks "Several OSDs on one disk"
    2 DiskGrowth "OSDs that grow with their device"
    2 SlowDisks "Detecting and isolating slow disks"
    2 SpareReplicas "Keeping a spare replica until its replacement is complete"
    2 FullReplicaBypass "Writing without a full OSD that lacks objects"
    2 PartialPgRecreation "Recreating a lost PG of which a partial copy is left"
    2 SiblingRecovery "Recovery that keeps blocks shared between clones"
    2 CloneFamilies "Spreading the clones of one snapshot over more OSDs"
    2 Subvolumes "Subvolumes and shared volumes"
    2 FsSnapshots "File system snapshots"
    2 FsQuotas "File system quotas and ACLs"
    2 FsScrub "File system scrub"
    2 WriteBehind "Write-behind mounts"
    2 SizeStamps "Recovering file sizes after a client crashes"
    2 SuspendedSessions "Suspended mounts that survive a metadata server's restart"
    2 S3Controls "S3 encryption, lifecycle rules, quotas, rate limits and limited keys"
    2 FastIndexSplit "Unthrottled splitting of S3 bucket indexes"
    2 SnapshotSchedules "Snapshot schedules"
    2 ClientAudit "Clients' changes in the audit log"
    2 CrashReports "Crash reports stored by the monitors"
    2 HealthMutes "Muting health checks"
    2 DaemonMetrics "Metrics collected from each OSD"
    2 RecoveryCopies "Copies of the monitors' state on OSDs"
    2 IssueNumbers "Revoking certificates by issue number"
    2 StrictMonitorLog "Monitors that stop at an unreadable log entry"
    2 StoredScrubErrors "Scrub errors that survive a restart"
    2 ScrubHandover "Scrubs that survive a change of primary"
    2 StoredDiskErrors "Counts of checksum errors that survive a restart"
    2 StoredWatchers "Watches that survive a change of primary"
    2 OmapUsage "Omap bytes in usage figures"
    2 LegacyNameRemoval "Removing old objects whose names contain the character 0x1e"
    3 RestoredStores "Detecting and rebuilding stores that have gone back in time"
    3 FaultGroups "Keeping one replica on another host or disk in small clusters"
    3 PartialPartitions "Serving through a cut link between hosts"
    3 TwoSites "Two sites with a witness"
    3 FullPools "Full OSDs that stop only the pools which use them"
    3 HostMaintenance "Host maintenance"
    3 ChosenDeviceClass "Choosing the device class when a disk joins"
    3 StoredLockGrace "Locks of a failed NFS server that outlast a metadata server's restart"
    3 ErasureCoding "Erasure coding"
    3 ImageManagement "Moving and grouping images, clones across pools, users' metadata, and protecting or limiting snapshots"
    3 Jobs "Scheduled backups, and other jobs that keep a second copy"
    3 Mirroring "Mirroring images and subvolumes"
    3 BucketReplication "Bucket replication"
    3 SnapshotControl "Limits and schedules for directory snapshots, and rolling back or flattening subvolumes"
    3 Encryption "Encrypted disks and volumes, sealed monitors, and OSDs that store no usable secret"
    3 KeyRotation "Replacing the CA and credentials while they are in use"
    3 Qos "Limits on IOPS and bandwidth"
    3 S3Teams "S3 users, roles, single sign-on, notifications and websites"
    3 ReplicaReads "Reading from the nearest replica"
    3 SubvolumeWriteBehind "Write-behind mounts of subvolumes"
    #[doc(hidden)]
    4 SharedShards "Snapshots that take index space only for what has changed"
    #[doc(hidden)]
    4 StoredFreeSpace "OSDs that start without reading their whole index"
    #[doc(hidden)]
    4 IndexSpill "An index that grows into the data area"
    #[doc(hidden)]
    4 ResumableScrub "Scrubs that go on after a restart, and read while clients write"
    #[doc(hidden)]
    4 Compression "Compression, and reports of fragmentation"
    #[doc(hidden)]
    4 CodedUpkeep "Coded pools that free space when they are full, and keep snapshots shared when they return to replicas"
    #[doc(hidden)]
    4 Salvage "Recovering an unfound object from a copy with unacknowledged writes, and reverting a snapshot whose trim was lost"
    #[doc(hidden)]
    4 LeaseBarrier "Taking over images from dead clients without the blocklist, and snapshots of their images"
    #[doc(hidden)]
    4 SlowLinks "Detecting links that are slow or lose packets, and isolating their host"
    #[doc(hidden)]
    4 ConfirmedReads "Pools that confirm each read with the other replicas, and trust no lease"
    #[doc(hidden)]
    4 DoubtfulLogs "PGs that wait for another replica if a crash has left a last write unreadable"
    #[doc(hidden)]
    4 VmGenerations "Noticing a restored virtual machine by its generation ID"
    #[doc(hidden)]
    4 DiskReservations "Reserving a SCSI or NVMe disk that is taken from a host which may be alive"
    #[doc(hidden)]
    4 AtomicResize "Changing a pool's size and min_size in one step"
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEGIN: &str = "<!-- Generated from the table of features. -->\n";
    const END: &str = "<!-- End of the generated part. -->";

    #[test]
    fn a_feature_is_allowed_from_its_level_on() {
        assert!(Feature::ALL.is_sorted_by_key(|feature| feature.level()));
        for &feature in Feature::ALL {
            let number = u64::from(feature.level().get());
            assert!(!Level::new(number - 1).has(feature), "{feature:?}");
            assert!(Level::new(number + 1).has(feature), "{feature:?}");
            assert!(feature.level().has(feature) && Level::NEWEST.has(feature), "{feature:?}");
        }
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the test can rewrite the page")]
    fn the_upgrade_page_is_current() {
        let mut list = String::new();
        for group in Feature::ALL.chunk_by(|a, b| a.level() == b.level()) {
            let level = group[0].level();
            list += &format!("\nLevel {level} ({}) allows:\n\n", level.release());
            for feature in group {
                list += &format!("- {}\n", feature.description());
            }
        }
        let path = "../../docs/operations/upgrade.md";
        let old = std::fs::read_to_string(path).unwrap();
        let (head, rest) = old.split_once(BEGIN).expect("the page has the opening marker");
        let (_, tail) = rest.split_once(END).expect("the page has the closing marker");
        let page = format!("{head}{BEGIN}{list}\n{END}{tail}");
        if std::env::var("NACRE_UPDATE_DOCS").is_ok() {
            std::fs::write(path, &page).unwrap();
        }
        let is_current = std::fs::read_to_string(path).unwrap() == page;
        assert!(is_current, "run `NACRE_UPDATE_DOCS=1 cargo test -p nacre-types`");
    }
}
