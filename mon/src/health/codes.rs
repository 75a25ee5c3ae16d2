//! Every health code. `docs/reference/health-checks.md` is generated from this table.

use nacre_admin::status::Severity;

/// One kind of finding.
#[derive(Debug)]
pub struct Code {
    /// Ceph's name, where it has one.
    pub name: &'static str,
    pub severity: Severity,
    /// The page of the manual, relative to `docs/`; empty if there is none.
    pub page: &'static str,
    pub meaning: &'static str,
    /// What it costs users, now or soon.
    pub cost: &'static str,
    /// As `nacre health detail` prints it.
    pub fix: &'static str,
}

macro_rules! codes {
    ($($name:ident $severity:ident $page:literal $meaning:literal $cost:literal $fix:literal;)*) => {
        $(pub(super) const $name: Code = Code {
            name: stringify!($name),
            severity: Severity::$severity,
            page: $page,
            meaning: $meaning,
            cost: $cost,
            fix: $fix,
        };)*

        /// All codes, sorted by name.
        pub const ALL: &[Code] = &[$($name),*];
    };
}

codes! {
    BACKUP_FAILED Warning "operations/jobs.md#failures"
        "The last run of a scheduled backup or verification failed"
        "Recent changes are in no backup, or the repository is damaged"
        "read the cause with `nacre job ls`";
    BACKUP_LATE Warning "operations/jobs.md#failures"
        "The last good backup or verification is older than one and a half intervals"
        "A restore would lose more changes than planned"
        "see whether the job is paused, slow or failing with `nacre job ls`";
    BLOCKLIST_NEAR_FULL Warning "operations/filesystem-clients.md#blocklist-limits"
        "The blocklist, or one entity's share of it, is half full"
        "At the limit, takeovers and evictions fail"
        "find out why clients keep failing (`nacre osd blocklist ls`); fences expire after 24 \
         hours, and `nacre osd blocklist rm` removes those of clients that are certainly dead";
    CERT_EXPIRES Warning "operations/maintenance.md#renew-certificates"
        "The certificate of a daemon or a connected client expires within 90 days. It has not \
         renewed itself, usually because its file is read-only"
        "That daemon or client can then no longer connect"
        "replace its credential file with one from `nacre auth get ENTITY -o FILE`, and restart it";
    CLUSTER_NETWORK_DOWN Warning "operations/network.md#add-a-cluster-network"
        "OSDs cannot reach each other at their cluster addresses"
        "Replication shares the public network with clients"
        "check the second network between the hosts that `nacre health detail` names";
    DAEMON_BELOW_LEVEL Warning "operations/upgrade.md"
        "A daemon tries to join with a release that is too old for the cluster"
        "It stays down"
        "install the release that the other daemons run, and restart the daemon";
    DAEMON_UNREACHABLE Warning "operations/install.md#before-you-start"
        "A daemon is marked up, but a monitor cannot open a new connection to it"
        "New clients cannot use it"
        "if the daemon is not running, run `nacre host start` on its host. Otherwise open the UDP port that `nacre health detail` names in that host's firewall";
    FS_DAMAGED Error "operations/filesystem-scrub.md"
        "A file system or subvolume has damage that is not repaired"
        "Some files may be unreachable or fail with I/O errors"
        "list the damage with `nacre fs scrub status FS`, then repair it with \
         `nacre fs scrub start FS --repair`";
    FS_DATA_LOST Warning "operations/filesystem-clients.md#lost-data"
        "A mount lost buffered data within the last three days"
        "The named files are incomplete"
        "check the files that `nacre health detail` names, then run `nacre fs client \
         clear-losses`; a report also expires after 3 days";
    FS_DEGRADED Warning ""
        "A file system is changing its metadata server"
        "Mounts pause for a few seconds"
        "none needed if there is another metadata server: it takes over within seconds";
    FS_FAILED Error ""
        "A metadata server cannot serve its file system"
        "Mounts wait"
        "fix the cause that `nacre health detail` names; the server keeps retrying, and mounts \
         wait";
    HOST_IN_MAINTENANCE Warning "operations/maintenance.md#reboot-a-host"
        "A host is set aside"
        "Its data is not rebuilt elsewhere, however long it is down"
        "when it is back, run `nacre host maintenance exit HOST`";
    KEY_ROTATION_UNFINISHED Warning "operations/keys.md#replace-the-ca"
        "A key has a successor, and the old one is still valid"
        "A leaked key keeps working"
        "run the listed command, which says who still uses the old key";
    LIMIT_NEAR_FULL Warning "reference/limits.md"
        "The number of entities, pools, subvolumes or snapshots is at 80 % of a limit"
        "At the limit, no more can be created"
        "remove some of what `nacre health detail` names";
    LINK_DOWN Warning "operations/network.md#a-cut-link"
        "Two hosts run, but cannot reach each other"
        "The OSDs of one of them are kept down, and clients on it may wait"
        "check the cables, switches and firewalls between them. The OSDs return by themselves";
    LINK_SLOW Warning "operations/network.md#a-slow-or-lossy-link"
        "A link between two hosts loses packets, or is much slower than the others"
        "An isolated host's PGs lack a replica until it is rebuilt. Otherwise clients wait for the link"
        "check the cables, ports and switches of the hosts that `nacre health detail` names";
    MDS_ALL_DOWN Error "operations/install-manual.md#3-metadata-servers"
        "A file system has no metadata server"
        "Mounts wait"
        "start a metadata server with `nacre host start` on its host, or create one first with \
         `nacre mds create NAME --dir /var/lib/nacre/mds.NAME --address IP:6900`";
    MDS_CLIENT_LATE_RELEASE Warning "operations/filesystem-clients.md#evict-a-client"
        "A client is not releasing its inode capabilities"
        "Other clients wait for those files"
        "check that the client can write to the OSDs and that the pool has space; `nacre fs \
         client evict FS ID` frees its files and drops its buffered data";
    MDS_EVICTION_BLOCKED Warning "operations/filesystem-clients.md#evict-a-client"
        "A metadata server cannot fence a client"
        "That client's files and locks stay blocked"
        "fence the client with an administrator's rights: `nacre fs client evict FS ID`; until \
         then its files and locks are blocked";
    MDS_INSUFFICIENT_STANDBY Warning ""
        "There are fewer standby metadata servers than `mon_mds_standby_wanted`"
        "If the active one fails, mounts wait until it is back"
        "start another metadata server with `nacre host start` on its host, or create one first \
         with `nacre mds create NAME --dir /var/lib/nacre/mds.NAME --address IP:6900`; to run \
         without a standby: `nacre config set mon mon_mds_standby_wanted 0`";
    MIRROR_FAILED Warning "operations/jobs.md#failures"
        "The last run of a mirror or of bucket replication failed"
        "The second copy falls behind"
        "read the cause with `nacre job ls`";
    MIRROR_LAGGING Warning "operations/jobs.md#failures"
        "A mirror or a replicated bucket lags by more than one and a half intervals and two minutes"
        "A forced failover would lose more changes than planned"
        "see whether the job is paused, slow or failing with `nacre job ls`";
    MIRROR_SPLIT_BRAIN Warning "operations/jobs.md#failures"
        "Two clusters have changed their copies of an image or subvolume independently"
        "It is not mirrored until you choose a side"
        "compare both sides with `nacre mirror status`";
    MON_AWAITS_OSDS Warning "operations/restored-machines.md#when-the-monitors-wait"
        "The monitors have restarted, and the OSDs have not yet confirmed their state"
        "The monitors accept no changes"
        "start the OSDs with `nacre host start`. If none can start, run `nacre history keep current`";
    MON_DISK_LOW Warning ""
        "The file system of a monitor's store has less than 20 % and less than 5 GiB free"
        "The monitor exits when it is full"
        "free space on the file system that `nacre health detail` names";
    MON_DOWN Warning "operations/maintenance.md#replace-a-monitor"
        "A monitor is not responding, or has lost its log"
        "Without a majority of monitors, no failover happens and no new client connects"
        "if it does not respond, check its network, or start it with `nacre host start` on its \
         host. If it has a new address, run `nacre host renumber OLD=NEW` there. If it must be \
         replaced, or its machine or its store is gone, run `nacre mon rm NAME`, then add another with `nacre host add` and \
         `nacre join TOKEN`";
    MON_ROLLED_BACK Error "operations/restored-machines.md#choose-a-history"
        "A daemon or client has seen changes that the quorum lacks, usually because machines were \
         restored from snapshots"
        "The monitors accept no changes, and the OSDs that follow them serve no I/O"
        "start every machine that still exists. If the error stays, choose a history with \
         `nacre history keep other` or `nacre history keep current`";
    MON_SEAL_FAILING Warning "operations/encryption.md#seal-the-monitors"
        "A sealed monitor runs, but cannot get its key from its key server or TPM"
        "It would stay sealed after a restart"
        "repair the key server, or put a valid token into the monitor's token file";
    MON_TOO_FEW Warning "operations/maintenance.md#replace-a-monitor"
        "The cluster has or has lost several monitors, and fewer than three vote"
        "It does not survive the failure of a voting monitor"
        "add monitors with `nacre host add` and `nacre join TOKEN`; the machine needs no disk";
    MON_UNSEALED Warning "operations/encryption.md#seal-the-monitors"
        "Some monitors are sealed, and others are not"
        "Anyone who takes the disk of such a monitor has the keys of the CA and of all disks"
        "stop that monitor, and run `nacre mon seal` on its host";
    OBJECT_MISPLACED Warning ""
        "Data is moving to other OSDs"
        "Client I/O can be slower"
        "none needed while data moves. `nacre balancer status` lists moves that are blocked";
    OBJECT_UNFOUND Warning "operations/troubleshooting.md#lost-data"
        "No reachable OSD has the newest version of some objects, or too few have their shards"
        "I/O to those objects is blocked"
        "`nacre explain pg PG` names the OSDs that may have them, and what can be given up. `nacre losses` \
         names the images, files and S3 keys";
    OSDMAP_FLAGS Warning ""
        "A flag such as `noout` is set"
        "The cluster does not do what the flag turns off"
        "run `nacre osd unset FLAG` after the maintenance";
    OSDMAP_HISTORY_NEAR_FULL Warning "operations/disks.md#replace-a-disk"
        "An OSD has been down for 8,000 osdmap epochs, or for 51 MiB of them"
        "Beyond the limit, PGs that only such OSDs have wait for every OSD that is down"
        "start the OSD with `nacre host start` on its host, or remove it with `nacre osd rm osd.N`";
    OSD_BACKFILLFULL Warning ""
        "An OSD's device or index is 90 % full"
        "It accepts no backfill"
        "delete data, add OSDs, or move PGs away with `nacre osd reweight`; deletes work even \
         when full";
    OSD_DOWN Warning "operations/disks.md#replace-a-disk"
        "An OSD is down but still `in`"
        "Its PGs have one replica fewer"
        "run `nacre explain osd N`. If its disk has failed or was pulled, run `nacre device \
         eject osd.N` on its host, and for a failed one `nacre osd replace osd.N`, or `nacre osd \
         rm osd.N` to rebuild its data elsewhere. Add a new \
         disk, or one that was moved, with `nacre host add` and `nacre join TOKEN --disk DEVICE`";
    OSD_FULL Error ""
        "An OSD's device or index is 95 % full"
        "Writes that need space are refused in the pools that use it"
        "delete data, add OSDs, or move PGs away with `nacre osd reweight`; deletes work even \
         when full. If health also shows a low index disk, free that first";
    OSD_HOST_DOWN Warning "operations/maintenance.md#remove-a-host"
        "All OSDs of a host are down"
        "Their PGs have one replica fewer"
        "check the machine and its network, and run `nacre host start` there. If it was \
         reinstalled, run `nacre host add` and `nacre join TOKEN --disk DEVICE`. If it has a new \
         address, run `nacre host renumber OLD=NEW` there. If it is gone, run `nacre host rm HOST`";
    OSD_INDEX_DISK_LOW Warning "reference/hardware.md#system-disk"
        "The file system of an OSD's index is 80 % of the way to full"
        "When it is full, writes are refused in its pools. If only one host's system disk is \
         full, its OSDs are kept down instead"
        "remove other files from that file system. If there are none, delete snapshots, small \
         objects or files. Below level 4, `nacre upgrade finish` lets the index use data blocks";
    OSD_NEARFULL Warning ""
        "An OSD's device or index is 85 % full"
        "At 95 %, writes are refused"
        "delete data, add OSDs, or move PGs away with `nacre osd reweight`; deletes work even \
         when full";
    OSD_ORPHAN Warning ""
        "The CRUSH map names an OSD that does not exist"
        "PGs that map to it lack a replica"
        "run `nacre crush rm osd.N`";
    OSD_ROLLED_BACK Error "operations/restored-machines.md#when-pgs-wait"
        "PGs are down, and an OSD's store has gone back in time"
        "These PGs serve no I/O, because they may lack acknowledged writes"
        "start the OSDs that are down. If all replicas were restored, give up the later writes with \
         `nacre history keep current`";
    OSD_SCRUB_ERRORS Error "operations/maintenance.md#scrub-and-repair"
        "A scrub found damaged replicas that are not repaired"
        "Those objects have fewer good replicas"
        "run `nacre pg repair PG` for the PGs listed under PG_DAMAGED";
    OSD_SLOW Warning "operations/disks.md#slow-disks"
        "A disk takes much longer than the others of its class"
        "An isolated OSD's PGs lack a replica until it is rebuilt. Otherwise clients wait for the disk"
        "check the disk and its cable, and replace it if it stays slow";
    OSD_TOO_MANY_REPAIRS Warning "operations/disks.md#replace-a-disk"
        "Reads of an OSD's disk have failed their checksums `mon_osd_warn_num_repaired` times"
        "The disk is probably failing"
        "replace the disk: `nacre osd out osd.N`, wait for `nacre osd safe-to-destroy osd.N`, \
         `nacre device eject osd.N` on its host, `nacre osd rm osd.N`, then `nacre host add` and \
         `nacre join TOKEN --disk DEVICE`. To keep it, run `nacre osd clear-errors osd.N`";
    OSD_UNENCRYPTED Warning "operations/encryption.md#encrypt-an-existing-cluster"
        "Some OSDs are encrypted, and others are not"
        "Anyone who takes such a disk can read its replicas"
        "run `nacre device encrypt` on its host";
    OSD_UNPLACED Warning ""
        "An OSD is up and `in`, but in no bucket of the CRUSH map"
        "It stores nothing"
        "place it with `nacre crush move osd.N host=HOST root=default`, or remove it; `nacre \
         log` has the cause";
    OSD_UNRESPONSIVE Warning "operations/troubleshooting.md#stuck-requests"
        "An OSD is marked up, but a peer gets no heartbeats from it, or the monitors no reports"
        "I/O to its PGs waits until it responds or is marked down"
        "run `nacre explain osd N`";
    OSD_UNUSED Warning "operations/growing.md#choose-a-class-and-a-location"
        "No pool's rule chooses an OSD, because of its location or its class"
        "It stores nothing"
        "run `nacre crush move HOST TYPE=NAME` or `nacre crush set-device-class CLASS osd.N`, or \
         create a pool for it";
    PG_AVAILABILITY Warning "operations/troubleshooting.md#stuck-requests"
        "Some PGs are inactive"
        "I/O to them is blocked"
        "run `nacre explain pg PG`, and start the OSDs that it names";
    PG_DAMAGED Error "operations/maintenance.md#scrub-and-repair"
        "Some PGs are inconsistent, or failed a repair"
        "Those objects have fewer good replicas, or none"
        "run `nacre pg repair PG`; if the PG stays damaged, `nacre explain pg PG`";
    PG_DEGRADED Warning ""
        "Some objects have fewer replicas than the pool's `size`, or lack shards"
        "Fewer further failures are survived"
        "start the OSDs that are down, or wait for recovery; it needs as many failure domains \
         as replicas or shards";
    PG_NOT_DEEP_SCRUBBED Warning "operations/maintenance.md#scrub-and-repair"
        "Some PGs have had no deep scrub for twice the deep and the shallow interval together"
        "Damage to rarely read data goes unnoticed"
        "unset `noscrub` and `nodeep-scrub`, bring the PGs to `active+clean`, or run `nacre pg \
         deep-scrub PG`";
    PG_UPMAP_BREAKS_RULE Warning "operations/placement.md#your-own-upmaps"
        "An upmap that you set does not fit its pool's CRUSH rule or size"
        "The PG may survive fewer failures than the rest of its pool"
        "run `nacre pg rm-upmap PG` or `nacre pg rm-upmap-items PG`";
    POOL_APP_NOT_ENABLED Warning ""
        "A pool has data but no application label"
        "None"
        "run `nacre pool application POOL rbd`, or use cephfs, rgw or another label";
    POOL_DATA_LOST Error "operations/troubleshooting.md#lost-data"
        "Stripes have too few intact shards, even with the OSDs that are down"
        "Reads of their lost blocks fail"
        "`nacre losses` names the images, files and S3 keys. Restore, overwrite or remove them";
    POOL_DEAD_SPACE Warning "operations/erasure.md#watch-the-space"
        "An OSD of a coded pool is nearly full, and 1 % of the pool is overwritten data or waits for coding"
        "Recoding frees that space. Close to the full ratio, writes wait for it"
        "if the figures do not fall, start the OSDs that are down and unset `norecover`; otherwise add OSDs";
    POOL_FULL Warning ""
        "A pool has reached its quota, or has a full OSD"
        "Writes to it are refused"
        "delete data and the snapshots that keep it, add OSDs, or raise the quota with `nacre pool set POOL quota_max_bytes N` or `quota_max_objects N`";
    POOL_NEAR_FULL Warning ""
        "A pool is at 80 % of its quota"
        "At 100 %, writes to it are refused"
        "delete data, or raise the quota with `nacre pool set POOL quota_max_bytes N` or `quota_max_objects N`";
    POOL_NO_REDUNDANCY Warning "operations/maintenance.md#manage-pools"
        "A pool's `size` or `min_size` is 1"
        "One failed disk can lose acknowledged writes"
        "run `nacre pool set POOL size 3` and `nacre pool set POOL min_size 2`. With one host in each of \
         two sites, add hosts or mute the check";
    POOL_SHARED_DISK Warning "operations/growing.md#start-on-one-host"
        "All OSDs of some PGs have their data or index on one physical disk"
        "These PGs are lost with that disk"
        "add disks. If it is the system disk, run `nacre device convert` for the OSDs. If it is a hardware \
         RAID, mute the check";
    POOL_SHARED_HOST Warning "operations/maintenance.md#manage-pools"
        "Some PGs have several replicas on one host, although there are other hosts"
        "They stop when that host fails, and are lost with it if it has all their replicas"
        "add hosts, or disks to the smaller ones, if the pool was created on one host, or else run \
         `nacre crush create-rule hosts --type host` and `nacre pool set POOL rule hosts`. If `nacre osd \
         tree` shows an OSD under the wrong host, use `nacre crush move`";
    RECENT_CRASH Warning "operations/support.md#crash-reports"
        "A daemon or gateway reported a crash within the last 14 days, and the report is not archived"
        "It can crash again"
        "read the report with `nacre crash show ID`, then run `nacre crash archive ID`";
    RECOVERY_NO_ROOM Warning "operations/disks.md#room-for-a-failure"
        "The data of a disk or host would not fit on the others below the backfillfull ratio"
        "If it fails, it is not marked out, and its PGs stay degraded until it is replaced"
        "add disks, or delete data. With as many hosts as replicas, the room must be on the same host";
    SITE_AT_RISK Warning "operations/two-sites.md"
        "The monitors, the metadata servers or a pool depend on one of two sites"
        "They stop when that site fails"
        "add or start what `nacre health detail` names. For a pool, repeat `nacre stretch`";
    SNAPSHOT_SCHEDULE_FAILED Warning "guide/snapshots.md#failures"
        "A snapshot schedule's last run failed or is overdue, or its owner can no longer run it"
        "Recent changes may be in no snapshot"
        "read the cause with `nacre schedule ls`";
    RECOVERY_COPY_STALE Warning "operations/disaster-recovery.md#recover-from-the-loss-of-all-monitors"
        "An OSD cannot fetch or store its copy of the monitors' state"
        "If all monitors are lost, recovery from that OSD fails or misses recent changes"
        "fix the cause that `nacre health detail` names; the OSD retries every 10 seconds";
    S3_CERTIFICATE Warning "operations/s3.md#tls"
        "An S3 gateway's HTTPS certificate expires within 14 days, or its new files cannot be used"
        "Once it has expired, clients refuse to connect"
        "write a valid certificate and key to the files of `--tls-cert` and `--tls-key`; the gateway reloads them";
    S3_EVENTS_DELAYED Warning "guide/s3-events.md#when-a-receiver-fails"
        "A webhook refuses the events of a bucket, or does not reply"
        "They are kept in the bucket's index, which grows until they are delivered"
        "repair the receiver, or drop its events with `nacre s3 webhook rm`";
    S3_GC_FAILED Warning "operations/s3.md#garbage-collection"
        "The last pass of garbage collection or of lifecycle rules failed in some buckets"
        "Space is not freed, and objects do not expire, in those buckets"
        "repair the PGs or objects that the message names, then run `nacre s3 gc`";
    S3_GC_STALE Warning "operations/s3.md#garbage-collection"
        "S3 gateways run, but none has finished a pass of garbage collection for 6 hours"
        "Space is not freed, and objects do not expire"
        "run `nacre s3 gc`, and read the gateways' logs";
    S3_MANY_VERSIONS Warning "operations/s3.md#garbage-collection"
        "One S3 key has more than 100,000 versions"
        "They are all in one index object, whose scrub and recovery stall its PG"
        "add a lifecycle rule with NoncurrentVersionExpiration to the bucket";
    S3_QUOTA_NEAR_FULL Warning "operations/s3.md#quotas"
        "An S3 account or bucket was at 80 % of its quota in the last pass of garbage collection"
        "At 100 %, its uploads are refused"
        "delete objects, or raise the quota with `nacre s3 quota set`; then run `nacre s3 gc`";
    SLOW_OPS Warning "operations/troubleshooting.md#stuck-requests"
        "Requests have waited for longer than `osd_op_complaint_time_ms`"
        "Clients are blocked"
        "run `nacre explain op`; one slow disk is the usual cause";
    TOO_FEW_OSDS Warning "operations/maintenance.md#add-a-disk-or-a-host"
        "Fewer OSDs are `in` than a pool has replicas"
        "Its PGs stay undersized"
        "add OSDs, or reduce the pool's `size`";
    UDP_BLOCKED Warning "operations/network.md#firewalls"
        "A monitor reaches a daemon over TCP, but not over UDP"
        "Connections take a little longer to open, and failures to notice"
        "open the same ports for UDP, or run `nacre config set mon mon_warn_on_udp_blocked false`";
    VOLUME_MOUNT_DEAD Warning "guide/kubernetes-volumes.md#dead-mounts"
        "A Kubernetes pod has a mount of a volume whose device or session has ended"
        "The pod gets I/O errors until it is created again"
        "delete the pod; its replacement gets a new mount";
}
