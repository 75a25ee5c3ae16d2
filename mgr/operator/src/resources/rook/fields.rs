//! Rook's fields that Nacre lacks.
//!
//! A field is ignored only if that cannot weaken durability, confidentiality or a quota, and cannot
//! change which disks are used. Every other field is refused unless it is switched off.

use crate::resources::Kind;
use Rule::{Ignored, Optional, Refused, Section, Translated};

#[derive(Clone, Copy)]
pub(crate) enum Rule {
    /// The field is named in the status, with this reason.
    Ignored(&'static str),
    /// The spec is invalid for this reason, unless the field is switched off.
    Refused(&'static str),
    /// Nacre has the field too, but Rook writes its absence as 0 or an empty string.
    Optional,
    /// An object that the earlier rules must have emptied.
    Section,
    /// Other code translates the field.
    Translated,
}

/// Rules in the order of their application, each with its paths. A path passes through lists.
pub(crate) type Table = &'static [(Rule, &'static str)];

/// The tables of a kind, each with the prefix of its paths.
pub(in crate::resources) fn of(kind: Kind) -> &'static [(&'static str, Table)] {
    match kind {
        Kind::Cluster => &[
            ("", CLUSTER),
            ("storage.", DISKS),
            ("storage.devices.", DISKS),
            ("storage.nodes.", DISKS),
            ("storage.nodes.devices.", DISKS),
        ],
        Kind::BlockPool => &[("", BLOCK_POOL), ("", POOL)],
        Kind::Filesystem => &[
            ("", FILESYSTEM),
            ("metadataPool.", POOL),
            ("dataPools.", POOL),
            ("metadataServer.", PODS),
        ],
        Kind::ObjectStore => {
            &[("metadataPool.", POOL), ("", OBJECT_STORE), ("dataPool.", POOL), ("gateway.", PODS)]
        }
        Kind::ObjectStoreUser => &[("", OBJECT_STORE_USER)],
    }
}

const POD_SETTINGS: Rule = Ignored("the operator sets the pods' metadata, priority and probes");
const POLLING: Rule = Ignored("the operator checks health at its own interval");
const DATA_IS_KEPT: Rule = Ignored("deleting the resource never deletes its data");
const NO_MIRRORING: Rule = Refused("the operator mirrors only block pools");
const BY_HOST: Rule = Ignored("the replicas within a zone are always on different hosts");

const CLUSTER: Table = &[
    (Optional, "disruptionManagement.osdMaintenanceTimeout"),
    (Refused("the operator always watches the OSDs"), "healthCheck.daemonHealth.osd.disabled"),
    (Ignored("daemons use the primary address family"), "network.ipFamily network.dualStack"),
    (Ignored("Nacre runs its own image; set spec.image to choose it"), "cephVersion"),
    (
        Ignored("an upgrade always waits until a daemon can stop safely"),
        "waitTimeoutForHealthyOSDInMinutes upgradeOSDRequiresHealthyPGs
         storage.osdMaxUpdatesInParallel",
    ),
    (Ignored("the monitors do the work of Ceph's manager"), "mgr placement.mgr resources.mgr"),
    (Ignored("daemons record their own crashes"), "crashCollector resources.crashcollector"),
    (Ignored("daemons log to the pods' output"), "logCollector resources.logcollector"),
    (
        Ignored("Nacre has no such pod"),
        "resources.mgr-sidecar resources.prepareosd resources.cleanup resources.exporter
         resources.cmd-reporter monitoring.exporter placement.cleanup",
    ),
    (
        Ignored("the dashboard is at / on port 8443, or 7000 without ssl"),
        "dashboard.port dashboard.urlPrefix",
    ),
    (
        Ignored("the dashboard does not query Prometheus"),
        "dashboard.prometheusEndpoint dashboard.prometheusEndpointSSLVerify",
    ),
    (Ignored("the rules are created in the cluster's namespace"), "monitoring.rulesNamespace"),
    (Ignored("only monitoring.enabled applies"), "monitoring.metricsDisabled monitoring.interval"),
    (Ignored("connections are always encrypted, and never compressed"), "network.connections"),
    (
        Ignored("the operator always manages pod disruption budgets, and no others"),
        "disruptionManagement.managePodBudgets disruptionManagement.pgHealthCheckTimeout
         disruptionManagement.manageMachineDisruptionBudgets
         disruptionManagement.machineDisruptionBudgetNamespace",
    ),
    (Ignored("Nacre's CSI driver has no such options"), "csi"),
    (
        Ignored("the operator does not change the class or weight of an OSD"),
        "storage.allowDeviceClassUpdate storage.allowOsdCrushWeightUpdate",
    ),
    (Ignored("spec.resources applies to all nodes"), "storage.nodes.resources"),
    (POD_SETTINGS, "labels priorityClassNames healthCheck.livenessProbe healthCheck.startupProbe"),
    (
        POLLING,
        "healthCheck.daemonHealth.mon.interval healthCheck.daemonHealth.osd
         healthCheck.daemonHealth.status",
    ),
    (
        Refused("monitor failover is always on, with a timeout that you can raise"),
        "healthCheck.daemonHealth.mon.disabled",
    ),
    (
        Ignored("cleanup erases the disks' signatures, and does not overwrite their data"),
        "cleanupPolicy.sanitizeDisks",
    ),
    (Refused("deletion always waits for the volumes"), "cleanupPolicy.allowUninstallWithVolumes"),
    (Refused("only blank disks are used"), "cleanupPolicy.wipeDevicesFromOtherClusters"),
    (Ignored("Nacre authenticates with certificates"), "security.cephx.csi.keyType"),
    (Refused("replace a credential with `nacre auth rotate`"), "security.cephx"),
    (Ignored("mute a health check with `nacre health mute`"), "healthCheck.muteHealthWarning"),
    (
        Ignored("only the annotations for all, mon and osd apply"),
        "annotations.mgr annotations.cleanup annotations.prepareosd annotations.crashcollector
         annotations.exporter annotations.cmdreporter annotations.clusterMetadata
         annotations.dashboard annotations.keyrotation",
    ),
    (Optional, "rbdMirroring.workers"),
    (Ignored(super::NO_MIRROR_DAEMON), "rbdMirroring"),
    (Refused("the monitors keep the keys of disks"), "security.kms"),
    (Refused("replace the keys of disks with `nacre osd rotate-key`"), "security.keyRotation"),
    (Translated, "storage.storageClassDeviceSets.encrypted"),
    (
        Ignored("an OSD needs no tuning for its kind of disk"),
        "storage.storageClassDeviceSets.tuneDeviceClass
         storage.storageClassDeviceSets.tuneFastDeviceClass",
    ),
    (BY_HOST, "mon.stretchCluster.subFailureDomain"),
    (
        Refused("spec.mon.volumeClaimTemplate applies to all zones"),
        "mon.zones.volumeClaimTemplate mon.stretchCluster.zones.volumeClaimTemplate",
    ),
    (Refused("a monitor does not move between replicated disks"), "mon.floatingMon"),
    (
        Ignored("it only tunes Ceph's daemons, or their warnings"),
        "cephConfig.global.bdev_flock_retry cephConfig.global.bluefs_buffered_io
         cephConfig.global.mon_data_avail_warn cephConfig.global.mon_max_pg_per_osd
         cephConfig.global.mon_warn_on_pool_no_redundancy cephConfig.global.osd_memory_target
         cephConfig.global.rgw_data_log_num_shards cephConfig.global.rgw_md_log_max_shards",
    ),
    (Ignored("each pool has the size of its resource"), "cephConfig.global.osd_pool_default_size"),
    (
        Refused("Ceph's settings do not apply: use `nacre config set`"),
        "cephConfig cephConfigFromSecret",
    ),
    (
        Refused("daemons use the primary address of their pod or node"),
        "network.provider network.selectors network.addressRanges network.multiClusterService",
    ),
    (
        Refused("placement.all and placement.osd choose the nodes of OSDs"),
        "placement.prepareosd storage.onlyApplyOSDPlacement storage.scheduleAlways",
    ),
    (Section, "healthCheck.daemonHealth.mon healthCheck.daemonHealth healthCheck security"),
];

const DISKS: Table = &[
    (Optional, "deviceFilter devicePathFilter"),
    (Refused("an OSD's class follows from its disk"), "config.deviceClass"),
    (Refused("an OSD's location follows from the labels of its node"), "location"),
    (Refused("use storageClassDeviceSets"), "volumeClaimTemplates"),
    (Refused("an OSD keeps everything on one disk"), "config.metadataDevice directories"),
    (
        Ignored("each disk gets one OSD, which lays out its own store"),
        "config.osdsPerDevice config.storeType config.databaseSizeMB config.walSizeMB
         config.journalSizeMB",
    ),
    (Section, "config"),
];

const POOL: Table = &[
    (
        Ignored("Nacre has one Reed-Solomon code, and sizes each stripe by its data"),
        "erasureCoded.algorithm erasureCoded.stripeUnit",
    ),
    (Refused("a pool has one device class"), "replicated.hybridStorage"),
    (BY_HOST, "replicated.subFailureDomain"),
    (Ignored("a pool's application follows from its resource"), "application"),
    (Refused("set a pool's quota with `nacre pool set`"), "quotas"),
    (
        Ignored("only a replicated data pool is compressed, with the mode aggressive or force"),
        "compressionMode parameters.compression_mode parameters.compression_algorithm",
    ),
    (
        Ignored("the number of PGs follows the OSDs, the data and the load"),
        "replicated.targetSizeRatio parameters.target_size_ratio parameters.bulk
         parameters.pg_num parameters.pg_autoscale_mode",
    ),
    (Ignored("the operator does not change a pool's CRUSH rule"), "enableCrushUpdates"),
    (POLLING, "statusCheck"),
    (Section, "parameters"),
];

const BLOCK_POOL: Table = &[
    (Ignored("only the interval applies"), "mirroring.snapshotSchedules.startTime"),
    (Refused("a pool has the name of its resource"), "name"),
    (Ignored("metrics are not configured by pool"), "enableRBDStats"),
    (Ignored("a pool has no pods to annotate"), "annotations"),
];

const PODS: Table = &[
    (POD_SETTINGS, "annotations labels priorityClassName livenessProbe startupProbe"),
    (
        Ignored("the operator spreads the pods over nodes"),
        "placement.podAntiAffinity placement.topologySpreadConstraints",
    ),
];

const FILESYSTEM: Table = &[
    (DATA_IS_KEPT, "preservePoolsOnDelete preserveFilesystemOnDelete"),
    (
        Ignored("a file system has one active metadata server and one standby"),
        "metadataServer.activeCount metadataServer.activeStandby",
    ),
    (Refused("the pools' names start with that of the file system"), "preservePoolNames"),
    (NO_MIRRORING, "mirroring metadataPool.mirroring dataPools.mirroring"),
    (POLLING, "statusCheck"),
];

const OBJECT_STORE: Table = &[
    (NO_MIRRORING, "zone metadataPool.mirroring dataPool.mirroring"),
    (Refused("name the settings of the store's pool as dataPool"), "sharedPools"),
    (Refused("the operator runs the gateways of its own cluster"), "gateway.externalRgwEndpoints"),
    (Optional, "gateway.port gateway.securePort gateway.sslCertificateRef"),
    (DATA_IS_KEPT, "preservePoolsOnDelete"),
    (
        Ignored("metadata is in the data pool; only a coded one takes a larger size from here"),
        "metadataPool",
    ),
    (Ignored("the gateway serves S3"), "gateway.type"),
    (POD_SETTINGS, "healthCheck"),
    (Refused("gateway.instances sets the number of gateways"), "gateway.allNodes"),
    (Refused("the gateway keeps its own encryption keys: see `nacre s3 kms`"), "security"),
];

const OBJECT_STORE_USER: Table = &[
    (Ignored("an account is displayed by its name"), "displayName"),
    (Refused("set an account's quota with `nacre s3 quota`"), "quotas"),
    (Ignored("the gateway has no administration API"), "capabilities"),
];
